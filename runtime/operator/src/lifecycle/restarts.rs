//! Machines that stop during the creation of a cluster.
//!
//! A command with a corrected file shuts the former machines down, and then deletes them. Between
//! the two, an earlier command that still waits sees only stopped machines, and must not start them.

use std::collections::BTreeMap;
use std::time::Duration;

use kit_model::{Action, Inventory, MachineId, MachineState};
use tokio::time::Instant;

/// Time that another command has for the deletion: a few of its listings.
const RESTART_AFTER: Duration = Duration::from_secs(15);

/// The machines that one command has seen running, each with the first listing that it was off in.
#[derive(Default)]
pub(super) struct Restarts(BTreeMap<MachineId, Option<Instant>>);

impl Restarts {
    pub(super) fn observe(&mut self, inventory: &Inventory, now: Instant) {
        for machine in &inventory.machines {
            if machine.state == MachineState::Running {
                self.0.insert(machine.id.clone(), None);
            } else if let Some(off_since) = self.0.get_mut(&machine.id) {
                off_since.get_or_insert(now);
            }
        }
    }

    /// True if `action` starts a machine that another command may be about to delete.
    pub(super) fn is_too_early(&self, action: &Action, now: Instant) -> bool {
        let Action::StartMachine { machine } = action else {
            return false;
        };
        let off_since = self.0.get(machine).copied().flatten();
        off_since.is_some_and(|since| now < since + RESTART_AFTER)
    }
}

#[cfg(test)]
mod tests {
    use kit_model::MachineState::{Running, Stopped};
    use kit_model::{Address, ContentHash, Generation, Machine, OwnershipTags, Token};

    use super::*;

    /// True if a machine is started after listings with these seconds and states.
    fn is_started(listings: &[(u64, MachineState)]) -> bool {
        let (uid, address) = ("u".into(), Address::from("managers.m1"));
        let ownership = OwnershipTags {
            token: Token::of_generation(&uid, &address, Generation(0)),
            uid,
            address,
            generation: Generation(0),
            content: ContentHash::of(&[]),
        };
        let (mut restarts, start) = (Restarts::default(), Instant::now());
        let mut now = start;
        for &(seconds, state) in listings {
            let machines = vec![Machine {
                id: "m".into(),
                ownership: ownership.clone(),
                state,
                ip: None,
            }];
            let inventory = Inventory {
                machines,
                ..Inventory::default()
            };
            now = start + Duration::from_secs(seconds);
            restarts.observe(&inventory, now);
        }
        let machine = "m".into();
        !restarts.is_too_early(&Action::StartMachine { machine }, now)
    }

    #[test]
    fn machine_that_was_created_stopped_starts_at_once() {
        assert!(is_started(&[(0, Stopped)]));
    }

    #[test]
    fn machine_that_has_run_starts_only_if_no_other_command_deletes_it() {
        assert!(!is_started(&[(0, Running), (60, Stopped), (74, Stopped)]));
        assert!(is_started(&[(0, Running), (60, Stopped), (75, Stopped)]));
    }
}
