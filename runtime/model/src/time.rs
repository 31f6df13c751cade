//! Times as values, with one type for each clock. Spans are [`Duration`]s.

use std::ops::{Add, AddAssign, Sub};
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Current time of one machine.
///
/// Leases and timeouts use the boot clock:
///
/// ```
/// use std::time::Duration;
/// use kit_model::{BootInstant, Now, Timestamp};
///
/// let now = Now {
///     boot: BootInstant::from_millis(5_000),
///     wall: Timestamp::from_millis(1_700_000_000_000),
/// };
/// let expiry = now.boot + Duration::from_secs(10);
/// assert_eq!(expiry - now.boot, Duration::from_secs(10));
/// assert_eq!(now.boot - expiry, Duration::ZERO);
/// ```
///
/// Code that mixes the two clocks does not compile:
///
/// ```compile_fail,E0277
/// let now = kit_model::Now::default();
/// let elapsed = now.wall - now.boot;
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Now {
    /// Time for leases and timeouts.
    pub boot: BootInstant,
    /// Time for logs, and for records that must survive a reboot.
    pub wall: Timestamp,
}

impl Now {
    /// Returns the time since `earlier`; zero if that is in the future.
    #[must_use]
    #[inline]
    pub fn since(&self, earlier: BootInstant) -> Duration {
        self.boot - earlier
    }
}

/// Returns the whole milliseconds of `duration`, at most `u64::MAX`.
#[must_use]
#[inline]
pub const fn millis(duration: Duration) -> u64 {
    duration
        .as_secs()
        .saturating_mul(1000)
        .saturating_add(duration.subsec_millis() as u64)
}

macro_rules! instant {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        ///
        /// It counts whole milliseconds, and is serialized as their number. All arithmetic
        /// saturates: an instant minus a later one is zero.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
        #[derive(Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(u64);

        impl $name {
            /// Start of the clock.
            pub const ZERO: Self = Self(0);
            /// Time that never comes.
            pub const MAX: Self = Self(u64::MAX);

            /// Returns the instant that many milliseconds after the start of the clock.
            #[must_use]
            #[inline]
            pub const fn from_millis(millis: u64) -> Self {
                Self(millis)
            }

            /// Returns the milliseconds since the start of the clock.
            #[must_use]
            #[inline]
            pub const fn as_millis(self) -> u64 {
                self.0
            }
        }

        impl Add<Duration> for $name {
            type Output = Self;

            #[inline]
            fn add(self, duration: Duration) -> Self {
                Self(self.0.saturating_add(millis(duration)))
            }
        }

        impl AddAssign<Duration> for $name {
            #[inline]
            fn add_assign(&mut self, duration: Duration) {
                *self = *self + duration;
            }
        }

        impl Sub<Duration> for $name {
            type Output = Self;

            #[inline]
            fn sub(self, duration: Duration) -> Self {
                Self(self.0.saturating_sub(millis(duration)))
            }
        }

        impl Sub for $name {
            type Output = Duration;

            #[inline]
            fn sub(self, earlier: Self) -> Duration {
                Duration::from_millis(self.0.saturating_sub(earlier.0))
            }
        }
    };
}

instant! {
    /// Time of CLOCK_BOOTTIME, which continues during sleep and never jumps. It means nothing on
    /// another machine or after a reboot.
    BootInstant
}

instant! {
    /// Time of a wall clock, since the Unix epoch. The clock may jump, and differs between
    /// machines.
    Timestamp
}

impl Timestamp {
    /// Returns the time since the start of the clock.
    #[must_use]
    #[inline]
    pub const fn since_epoch(self) -> Duration {
        Duration::from_millis(self.0)
    }

    /// Returns the time of a clock that is `ahead_ms` ahead, or behind if that is negative.
    #[must_use]
    #[inline]
    pub const fn with_skew(self, ahead_ms: i64) -> Self {
        Self(self.0.saturating_add_signed(ahead_ms))
    }
}

/// Serializes a [`Duration`] as a number of milliseconds: `#[serde(with = "serde_millis")]`.
pub mod serde_millis {
    use std::time::Duration;

    use serde::{Deserialize, Deserializer, Serializer};

    pub fn serialize<S: Serializer>(duration: &Duration, out: S) -> Result<S::Ok, S::Error> {
        out.serialize_u64(super::millis(*duration))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(input: D) -> Result<Duration, D::Error> {
        u64::deserialize(input).map(Duration::from_millis)
    }

    /// The same for an `Option`. A field that may be missing also needs `#[serde(default)]`.
    pub mod option {
        use std::time::Duration;

        use serde::{Deserialize, Deserializer, Serialize, Serializer};

        pub fn serialize<S: Serializer>(
            duration: &Option<Duration>,
            out: S,
        ) -> Result<S::Ok, S::Error> {
            duration.map(crate::millis).serialize(out)
        }

        pub fn deserialize<'de, D: Deserializer<'de>>(
            input: D,
        ) -> Result<Option<Duration>, D::Error> {
            Ok(Option::deserialize(input)?.map(Duration::from_millis))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_serialized_as_milliseconds() {
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        struct Times(
            (BootInstant, Timestamp),
            #[serde(with = "serde_millis")] Duration,
            #[serde(with = "serde_millis::option")] Option<Duration>,
            #[serde(with = "serde_millis::option")] Option<Duration>,
        );

        let now = (BootInstant::from_millis(1), Timestamp::from_millis(2));
        let duration = Duration::from_millis(1_500);
        let times = Times(now, duration, Some(duration), None);
        let json = r#"[[1,2],1500,1500,null]"#;
        assert_eq!(serde_json::to_string(&times).unwrap(), json);
        assert_eq!(serde_json::from_str::<Times>(json).unwrap(), times);
    }
}
