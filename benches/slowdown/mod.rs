//! Speed of this machine relative to the reference machine, for time limits.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike as _;

/// Factor by which a fixed workload takes longer here than on the reference machine, at least 1.
/// The wall time grows more than the CPU time if other processes use the CPU.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Slowdown {
    pub(crate) cpu: f64,
    pub(crate) wall: f64,
}

/// CPU time of the workload on the idle reference machine, where `check` of the example takes 1.9
/// ms.
const REFERENCE: Duration = Duration::from_micros(22_000);

/// Runs the workload: strings, a B-tree and many allocations, as in a compiler. It is built with
/// the same options as `kitc`, so their effect on speed cancels out.
pub(crate) fn slowdown() -> Slowdown {
    let cpu = || {
        getrusage(UsageWho::RUSAGE_SELF).map_or(0, |used| {
            (used.user_time() + used.system_time()).num_microseconds()
        })
    };
    let (began, cpu_before) = (Instant::now(), cpu());
    let mut names = BTreeMap::new();
    for number in 0..50_000_u64 {
        // Fibonacci hashing scatters the keys.
        names.insert(
            format!("{:x}", number.wrapping_mul(0x9E37_79B9_7F4A_7C15)),
            number,
        );
    }
    let sum: u64 = names
        .range("7".to_owned()..)
        .map(|(name, number)| name.len() as u64 ^ number)
        .sum();
    std::hint::black_box(sum);
    drop(names);
    let reference = REFERENCE.as_secs_f64();
    let cpu = (cpu() - cpu_before) as f64 / 1e6;
    Slowdown {
        cpu: (cpu / reference).max(1.0),
        wall: (began.elapsed().as_secs_f64() / reference).max(1.0),
    }
}
