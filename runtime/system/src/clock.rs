//! Clock of this machine.

use std::time::{SystemTime, UNIX_EPOCH};

use kit_model::{BootId, Now};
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
        let boot = clock_gettime(SINCE_BOOT);
        let seconds = u64::try_from(boot.tv_sec).unwrap_or(0);
        let milliseconds = u64::try_from(boot.tv_nsec).unwrap_or(0) / 1_000_000;
        let wall = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default()
            .as_millis();
        Now {
            boot_ms: seconds.saturating_mul(1000).saturating_add(milliseconds),
            wall_ms: u64::try_from(wall).unwrap_or(u64::MAX),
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
        std::thread::sleep(std::time::Duration::from_millis(5));
        let second = SystemClock.now();
        assert!(second.boot_ms >= first.boot_ms + 4);
        assert!(first.wall_ms > 1_600_000_000_000);
        assert_eq!(boot_id().unwrap(), boot_id().unwrap());
    }
}
