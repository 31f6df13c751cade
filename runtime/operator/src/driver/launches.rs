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
        let is_first_listing = seen.0.is_none();
        let seen = seen.0.get_or_insert_default();
        for machine in &inventory.machines {
            if let Some(reason) = inventory.termination_reason(machine)
                && seen.insert(machine.id.clone())
                && !is_first_listing
            {
                let message = format!(
                    "{}: the provider terminated machine {}: {reason}",
                    machine.ownership.address, machine.id
                );
                if let Some(remedy) = self.provider().remedy(&reason.code) {
                    return Err(
                        OperatorError::new(codes::PROVIDER_FAILED, message).with_help(remedy)
                    );
                }
                progress.step(&message);
            }
        }
        Ok(())
    }
}
