//! The first manager that a creation waits for.
//!
//! A user whose `setup` fails may correct the file while the first `kitc apply` still waits. That
//! command must not create its first manager again once the second one has ended it.

use std::collections::BTreeSet;

use kit_model::{Action, Address, ContentHash, Inventory, Machine, MachineId, MachineState, Plan};
use kit_system::{OperatorError, codes};

use crate::Result;

/// Machines of the first manager, as one command has seen them.
#[derive(Default)]
pub(super) struct FirstManager {
    /// Its last machine with the configuration of this command.
    awaited: Option<MachineId>,
    /// Machines that this command ends itself.
    given_up: BTreeSet<MachineId>,
}

impl FirstManager {
    /// Reads a listing and its plan, for the member with this address and configuration.
    /// `has_failed` says that the last boot has failed.
    ///
    /// # Errors
    /// If another command has ended the awaited machine. A cloud can also lose a machine by itself,
    /// so there it must have failed before, or have a successor with another configuration.
    pub(super) fn check(
        &mut self,
        (address, content): (&Address, &ContentHash),
        inventory: &Inventory,
        plan: &Plan,
        has_failed: bool,
    ) -> Result<()> {
        for step in &plan.steps {
            if let Action::TerminateMachine { machine } = &step.action
                && self.awaited.is_none()
            {
                self.given_up.insert(machine.clone());
            }
        }
        let stays = |it: &&Machine| {
            it.state != MachineState::ShuttingDown && !self.given_up.contains(&it.id)
        };
        let staying = Vec::from_iter(inventory.live_machines_of(address).filter(stays));
        if let Some(own) = staying.iter().find(|it| it.ownership.content == *content) {
            self.awaited = Some(own.id.clone());
            return Ok(());
        }
        let Some(awaited) = &self.awaited else {
            return Ok(());
        };
        // A listing that lacks the machine may only lag.
        let has_ended = inventory.machines.iter().any(|it| it.id == *awaited);
        if staying.is_empty() && !(has_ended && (inventory.self_reported || has_failed)) {
            return Ok(());
        }
        let why = format!(
            "{address} was ended before it initialized the Swarm, probably by another command that creates or destroys this cluster"
        );
        Err(OperatorError::new(codes::BASE_MOVED, why)
            .with_help("let that command finish; if there is none, run the same command again"))
    }
}

#[cfg(test)]
mod tests {
    use kit_model::MachineState::{Running, ShuttingDown, Terminated};
    use kit_model::{Generation, OwnershipTags, Token};

    use super::*;

    #[derive(Clone, Copy, PartialEq)]
    enum Platform {
        Hosts,
        Cloud,
        CloudWithFailedBoot,
    }

    /// True if a command with the configuration `own` continues after listings with one machine
    /// each. The configuration of a machine is also its ID.
    fn continues(platform: Platform, listings: [(&str, MachineState); 2]) -> bool {
        let (uid, address) = ("u".into(), Address::from("managers.m1"));
        let content = |name: &str| ContentHash::of(&[name.as_bytes()]);
        let mut first = FirstManager::default();
        listings.into_iter().all(|(name, state)| {
            let ownership = OwnershipTags {
                token: Token::of_generation(&uid, &address, Generation(0)),
                uid: uid.clone(),
                address: address.clone(),
                generation: Generation(0),
                content: content(name),
            };
            let inventory = Inventory {
                machines: vec![Machine {
                    id: name.into(),
                    ownership,
                    state,
                    ip: None,
                }],
                self_reported: platform == Platform::Hosts,
                ..Inventory::default()
            };
            let has_failed = platform == Platform::CloudWithFailedBoot;
            let seed = (&address, &content("own"));
            first
                .check(seed, &inventory, &Plan::default(), has_failed)
                .is_ok()
        })
    }

    #[test]
    fn command_ends_when_another_one_has_ended_its_first_manager() {
        let ended = [("own", Running), ("own", ShuttingDown)];
        assert!(!continues(Platform::Hosts, ended));
        assert!(!continues(Platform::CloudWithFailedBoot, ended));
        assert!(!continues(
            Platform::Cloud,
            [("own", Running), ("corrected", Running)]
        ));
    }

    #[test]
    fn machine_that_a_cloud_has_lost_is_created_again() {
        assert!(continues(
            Platform::Cloud,
            [("own", Running), ("own", Terminated)]
        ));
    }

    #[test]
    fn corrected_file_replaces_the_machine_of_an_earlier_one() {
        assert!(continues(
            Platform::Hosts,
            [("earlier", Running), ("earlier", Terminated)]
        ));
    }
}
