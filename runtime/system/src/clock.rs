//! Clock of this machine.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use kit_model::{BootId, BootInstant, Now, Timestamp};
use rustix::time::{ClockId, clock_gettime};

/// The clock that also advances while the machine sleeps, so that leases expire.
#[cfg(target_os = "linux")]
const SINCE_BOOT: ClockId = ClockId::Boottime;
#[cfg(not(target_os = "linux"))]
const SINCE_BOOT: ClockId = ClockId::Monotonic;

/// Source of the time. Tests replace it.
pub trait Clock: Send + Sync {
    /// Returns the current time.
    fn now(&self) -> Now;
}

/// Clocks of the kernel.
#[derive(Debug, Clone, Copy, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn now(&self) -> Now {
        let boot = Duration::try_from(clock_gettime(SINCE_BOOT));
        let wall = SystemTime::now().duration_since(UNIX_EPOCH);
        Now {
            boot: BootInstant::ZERO + boot.unwrap_or_default(),
            wall: Timestamp::ZERO + wall.unwrap_or_default(),
        }
    }
}

/// Returns the kernel's ID of this boot.
///
/// # Errors
/// If the kernel does not return it.
pub fn boot_id() -> std::io::Result<BootId> {
    let text = std::fs::read_to_string("/proc/sys/kernel/random/boot_id")?;
    Ok(BootId::new(text.trim()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clocks_advance_and_boot_id_is_constant() {
        let first = SystemClock.now();
        std::thread::sleep(Duration::from_millis(5));
        let second = SystemClock.now();
        assert!(second.boot >= first.boot + Duration::from_millis(4));
        assert!(first.wall > Timestamp::from_millis(1_600_000_000_000));
        assert_eq!(boot_id().unwrap(), boot_id().unwrap());
    }
}
