//! Random numbers from a seed. They are part of the state, so the same seed and the same requests
//! give the same result.

use serde::{Deserialize, Serialize};

/// SplitMix64 generator. Its numbers never change between versions, so a reported seed always gives
/// the same run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Random(u64);

/// Mixes the bits of a number. Different numbers give different results.
pub(crate) const fn mix(number: u64) -> u64 {
    let number = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let number = (number ^ (number >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ (number >> 31)
}

impl Random {
    /// Creates the generator for `seed`.
    #[must_use]
    pub const fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Returns the next number.
    pub const fn number(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        mix(self.0)
    }

    /// Returns a number below `end`, or 0 if `end` is 0.
    pub const fn below(&mut self, end: u64) -> u64 {
        if end == 0 { 0 } else { self.number() % end }
    }

    /// Returns true with this probability. Does not use the generator if the result is certain.
    pub const fn chance(&mut self, permille: u32) -> bool {
        permille > 0 && (permille >= 1000 || self.below(1000) < permille as u64)
    }
}
