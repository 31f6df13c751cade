//! Memory and CPUs: those of a node, and those that a task reserves.

use std::fmt;

use derive_more::{From, Into};
use serde::{Deserialize, Serialize};

/// Memory and CPUs, as Docker's scheduler counts them. The cluster state stores them as a pair, in
/// this order.
///
/// ```
/// let (node, task) = (kit_model::Resources::new(2, 4 << 30), kit_model::Resources::new(0, 1536 << 20));
/// assert_eq!(node.room_for(task), 2);
/// assert_eq!(node.without(task).to_string(), "2560MiB and 2 CPUs");
/// ```
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, From, Into,
)]
#[serde(from = "(u64, u64)", into = "(u64, u64)")]
pub struct Resources {
    /// Memory in bytes.
    pub memory: u64,
    /// Billionths of a CPU.
    pub nano_cpus: u64,
}

impl Resources {
    /// No reservation, or a node that has not reported its size.
    pub const NONE: Self = Self::new(0, 0);

    /// Value of [`Self::nano_cpus`] for one CPU.
    pub const CPU: u64 = 1_000_000_000;

    /// Returns whole CPUs with this memory in bytes.
    #[must_use]
    pub const fn new(cpus: u32, memory: u64) -> Self {
        Self {
            memory,
            nano_cpus: cpus as u64 * Self::CPU,
        }
    }

    /// Returns what is left after a reservation.
    #[must_use]
    pub const fn without(self, reserved: Self) -> Self {
        Self {
            memory: self.memory.saturating_sub(reserved.memory),
            nano_cpus: self.nano_cpus.saturating_sub(reserved.nano_cpus),
        }
    }

    /// Returns the number of such reservations that fit. Without any, there is no limit.
    #[must_use]
    pub fn room_for(self, reserved: Self) -> u32 {
        let by_memory = self.memory.checked_div(reserved.memory);
        let by_cpus = self.nano_cpus.checked_div(reserved.nano_cpus);
        let room = by_memory.into_iter().chain(by_cpus).min();
        room.and_then(|room| room.try_into().ok())
            .unwrap_or(u32::MAX)
    }
}

impl fmt::Display for Resources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let memory = kit_graph::format_bytes(self.memory >> 20 << 20);
        let cpus = self.nano_cpus as f64 / Self::CPU as f64;
        let unit = if self.nano_cpus == Self::CPU {
            "CPU"
        } else {
            "CPUs"
        };
        match (self.memory, self.nano_cpus) {
            (_, 0) => f.write_str(&memory),
            (0, _) => write!(f, "{cpus} {unit}"),
            _ => write!(f, "{memory} and {cpus} {unit}"),
        }
    }
}
