//! A switch to another version or ID of VRRP. Nodes get the order at different times, and would all
//! take the address while they do not hear each other. So the standbys leave the election, then the
//! holder switches, and then the standbys return.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

use tokio::time::Instant;

use super::config::Instance;

/// Time for a node to follow an order: two checks of a second each, and keepalived's stop.
const REACTION: Duration = Duration::from_secs(4);

/// The start of each switch that is under way.
#[derive(Default)]
pub(super) struct Switches(BTreeMap<Ipv4Addr, Instant>);

impl Switches {
    /// Returns the instances to run now, on the way from `running` to `wanted`.
    pub(super) fn step(
        &mut self,
        wanted: Vec<Instance>,
        running: &[Instance],
        report_every: Duration,
        holds: impl Fn(Ipv4Addr) -> bool,
    ) -> Vec<Instance> {
        let phase = report_every + REACTION;
        self.0.retain(|_, begun| begun.elapsed() < phase * 2);
        let next = |new: Instance| {
            let ip = new.address.ip;
            let Some(old) = running.iter().find(|old| old.address.ip == ip) else {
                return (!self.0.contains_key(&ip)).then_some(new);
            };
            if (old.address, old.is_legacy) == (new.address, new.is_legacy) {
                return Some(new);
            }
            let waits = self.0.entry(ip).or_insert_with(Instant::now).elapsed() < phase;
            holds(ip).then(|| if waits { old.clone() } else { new })
        };
        wanted.into_iter().filter_map(next).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::config::tests::instance;
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn standby_never_runs_another_version_than_the_holder() {
        for ordered_at in [[0, 0], [0, 5], [5, 0]] {
            let mut nodes =
                [true, false].map(|holds| (holds, Switches::default(), vec![instance(9, true)]));
            for second in 0..20 {
                for ((holds, switches, running), at) in nodes.iter_mut().zip(ordered_at) {
                    let wanted = vec![instance(9, second < at)];
                    *running = switches.step(wanted, running, Duration::from_secs(2), |_| *holds);
                }
                let [(.., holder), (.., standby)] = &nodes;
                assert!(holder.len() == 1 && (standby.is_empty() || standby == holder));
                tokio::time::advance(Duration::from_secs(1)).await;
            }
            assert!(nodes.iter().all(|node| node.2 == [instance(9, false)]));
        }
    }
}
