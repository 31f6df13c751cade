//! Hosts that Kit did not create: their checks and their setup. Other providers need neither.

pub(crate) mod evict;
mod removal;

use kit_model::{Address, Inventory, ProviderError, Spec};
use kit_planner::{Resume, host_problem};
use kit_system::{OperatorError, codes};

use crate::driver::CONTINUE;
use crate::status::engines::Engines;
use crate::{ChangeKind, Operator, PlannedChange, Progress, Result};

pub(crate) fn host_refused(error: ProviderError) -> OperatorError {
    OperatorError::new(codes::HOST_REFUSED, &error.message).with_source(error)
}

fn other_host(member: &Address) -> OperatorError {
    let why = format!("{member}: the host at its new `ip` does not have the disk of this member");
    OperatorError::new(codes::HOST_REFUSED, why)
        .with_help("check the address. Another host needs a member with another name")
}

/// Returns `MEMBER: PROBLEM` if the host of `member` has one.
pub(crate) fn describe_host_problem(inventory: &Inventory, member: &Address) -> Option<String> {
    Some(format!("{member}: {}", host_problem(inventory, member)?))
}

impl Operator {
    /// Checks the new hosts of `spec`, and describes in `changes` what happens to them. Returns
    /// warnings about their network, and the members whose hosts were installed again.
    /// Adds the versions of Docker that the hosts have or get to `engines`.
    pub(crate) async fn plan_hosts(
        &self,
        spec: &Spec,
        committed: Option<&Spec>,
        changes: &mut Vec<PlannedChange>,
        engines: &mut Engines,
    ) -> Result<(Vec<String>, Vec<Address>)> {
        let Some(hosts) = self.provider().hosts() else {
            return Ok(Default::default());
        };
        let plan = hosts.check_hosts(spec).await.map_err(host_refused)?;
        engines.extend(plan.engines);
        let mut reinstalled = Vec::new();
        for (address, host) in plan.new {
            let former = committed.and_then(|committed| committed.ip_of(&address));
            if !host.is_readdressed && former.is_some() && former != spec.ip_of(&address) {
                return Err(other_host(&address));
            }
            reinstalled.extend(host.is_reinstalled.then(|| address.clone()));
            let change = if host.is_adopted {
                ChangeKind::Adopt
            } else if host.is_readdressed {
                ChangeKind::Restart
            } else {
                ChangeKind::Create
            };
            changes.retain(|planned| planned.address != address);
            let at = changes.partition_point(|planned| planned.address < address);
            changes.insert(
                at,
                PlannedChange {
                    address,
                    change,
                    why: host.what,
                    under_way: false,
                },
            );
        }
        Ok((plan.warnings, reinstalled))
    }

    /// Installs Kit on the new hosts of `spec`.
    pub(crate) async fn prepare_hosts(&self, spec: &Spec, progress: &dyn Progress) -> Result<()> {
        let Some(hosts) = self.provider().hosts() else {
            return Ok(());
        };
        let prepared = hosts.prepare_hosts(spec, &|line| progress.step(line)).await;

        for address in prepared.map_err(|error| host_refused(error).with_help(CONTINUE))? {
            // The plan said that it joins as a new node. Without a leader, `kitc status` asks for
            // this approval later.
            let approval = Resume {
                address: Some(address.clone()),
                replace_volumes: vec![address],
                ..Resume::default()
            };
            let _ = self.resume(None, &approval).await;
        }
        Ok(())
    }
}
