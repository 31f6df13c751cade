//! Machines that the provider accepts, and then terminates by itself. The request succeeded, so
//! only a listing has the reason.

use std::collections::BTreeSet;

use kit_model::{Inventory, MachineId};
use kit_system::{OperatorError, codes};

use crate::{Operator, Progress, Result};

/// Terminated machines that a command has seen. None before its first listing.
#[derive(Debug, Default)]
pub(crate) struct SeenTerminations(Option<BTreeSet<MachineId>>);

impl Operator {
    /// Reports each machine that the provider has terminated since the first call. Earlier ones do
    /// not count: the operator may have removed the cause since.
    ///
    /// # Errors
    /// If only a person can remove the cause.
    pub(crate) fn check_launches(
        &self,
        inventory: &Inventory,
        seen: &mut SeenTerminations,
        progress: &dyn Progress,
    ) -> Result<()> {
        let mut terminated = inventory
            .machines
            .iter()
            .filter_map(|it| Some((it, inventory.termination_reason(it)?)));
        let seen = seen
            .0
            .get_or_insert_with(|| terminated.by_ref().map(|(it, _)| it.id.clone()).collect());
        for (machine, reason) in terminated.filter(|(machine, _)| seen.insert(machine.id.clone())) {
            let message = format!(
                "{}: the provider terminated machine {}: {reason}",
                machine.ownership.address, machine.id
            );
            match self.remedy_for(reason) {
                Some(remedy) => {
                    return Err(
                        OperatorError::new(codes::PROVIDER_SILENT, message).with_help(remedy)
                    );
                }
                None => progress.step(&message),
            }
        }
        Ok(())
    }
}
