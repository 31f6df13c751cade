//! Time as a value.

use serde::{Deserialize, Serialize};

/// Current time of one machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub struct Now {
    /// Milliseconds of CLOCK_BOOTTIME, which continues during sleep and never jumps. Leases and
    /// timeouts use it. It means nothing on another machine or after a reboot.
    pub boot_ms: u64,
    /// Milliseconds since 1970, for logs and for times that must survive a reboot. It may jump.
    pub wall_ms: u64,
}

impl Now {
    /// Milliseconds of the boot clock since `earlier_ms`; 0 if that is in the future.
    #[must_use]
    pub const fn since(&self, earlier_ms: u64) -> u64 {
        self.boot_ms.saturating_sub(earlier_ms)
    }
}
