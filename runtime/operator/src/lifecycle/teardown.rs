//! Steps of a destruction: end the repairs, then delete machines, resources and named volumes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kit_model::{Address, ClusterState, Inventory, Kitc, LeaseState, Machine, Spec, VolumeId};
use kit_planner::TeardownPlan;
use kit_system::{OperatorError, codes};
use tokio::time::{Instant, sleep};

use crate::driver::{CONTINUE, Driver, is_fatal};
use crate::hosts::describe_host_problem;
use crate::{Destroyed, Result, Route};

/// Timeout for the deletion of all resources. A NAT gateway or a load balancer keeps its subnet in
/// use for some minutes. After that, something outside of the cluster uses it.
const RESOURCES_TIME_LIMIT: Duration = Duration::from_secs(600);

const SECOND_CHECK: &str = "a second check that no manager runs";

impl Driver<'_> {
    /// Terminates the machines, and then deletes the resources.
    pub(super) async fn tear_down(&mut self) -> Result<()> {
        // A resource that is still in use is deleted again after a pause.
        let pause = self.operator.policy().backoff;
        let mut requested_at: BTreeMap<Address, Instant> = BTreeMap::new();

        let mut last_error = Vec::new();
        loop {
            let inventory = self.list().await?;
            let left = kit_planner::plan_teardown(self.spec, &inventory);
            if left == TeardownPlan::default() {
                return Ok(());
            }
            check_hosts_answer(&inventory)?;
            // All other requests of the round are sent first, so that one protected machine does
            // not keep the others running.
            let mut permanent = Vec::new();
            for step in &left.machines.steps {
                let sent = self.send(step, is_fatal).await;
                permanent.extend(sent.err().map(|error| error.message));
            }
            for address in &left.resources {
                if requested_at
                    .get(address)
                    .is_some_and(|at| at.elapsed() < pause)
                {
                    continue;
                }
                if requested_at.is_empty() {
                    self.poller = self.operator.poller(RESOURCES_TIME_LIMIT);
                }
                requested_at.insert(address.clone(), Instant::now());
                self.progress.step(&format!("{address}: delete"));
                let provider = self.operator.provider();
                if let Err(error) = self
                    .operator
                    .within_time_limit(provider.remove_resource(self.uid, address))
                    .await
                {
                    let message = format!("{address}: cannot delete: {error}");
                    self.progress.step(&message);
                    permanent.extend(error.is_permanent.then(|| message.clone()));
                    last_error = vec![message];
                }
            }
            if !permanent.is_empty() {
                let why = format!(
                    "the provider refuses to destroy a part of {}",
                    self.operator.cluster()
                );
                return Err(OperatorError::new(codes::PROVIDER_FAILED, why)
                    .with_causes(permanent)
                    .with_help(CONTINUE));
            }
            let waits = match (left.machines.blocked.first(), left.resources.first()) {
                (Some(blocked), _) => blocked.reason.message_in(inventory.wording()),
                (None, Some(address)) => format!("the deletion of {address}"),
                (None, None) => "the termination of its machines".to_owned(),
            };
            self.wait_for(&waits, "not finished", CONTINUE)
                .await
                .map_err(|error| error.with_causes(last_error.clone()))?;
        }
    }

    /// Commits the destruction, and waits until the last lease has expired. If no manager runs,
    /// nothing can be committed or repaired. If none answers, they are terminated.
    pub(super) async fn stop_healing(&mut self) -> Result<()> {
        let policy = self.operator.policy();
        let has_no_manager = |inventory: &Inventory| {
            inventory.complete && managers_of(self.spec, inventory).next().is_none()
        };
        let mut inventory = self.list().await?;
        // One listing may lack a manager whose controller would repair the cluster during its
        // destruction.
        if has_no_manager(&inventory) && !inventory.strong {
            self.progress.waits_for(SECOND_CHECK);
            sleep(policy.absence_interval).await;
            inventory = self.list().await?;
        }
        if has_no_manager(&inventory) {
            return Ok(());
        }
        let managers = managers_of(self.spec, &inventory)
            .map(|machine| machine.id.clone())
            .collect();
        let begin = |state: &ClusterState| Ok(kit_planner::destroy(state, &managers));
        let changed = match self
            .operator
            .change_state(Some(self.spec), None, &begin)
            .await
        {
            Ok(changed) => changed,
            Err(error) => {
                // Before the Swarm is initialized, there is no cluster state, and no controller
                // that repairs.
                let inventory = self.list().await?;
                if inventory.complete && !kit_planner::is_formed(&inventory) {
                    self.progress
                        .step("the Swarm was never initialized, so there are no repairs to stop");
                    return Ok(());
                }
                if inventory.self_reported || error.code != codes::NO_MANAGER_ANSWERS {
                    return Err(error);
                }
                self.progress.step(&format!(
                    "{}; terminating the managers first, so that none repairs the cluster",
                    error.message
                ));
                return self.terminate_managers().await;
            }
        };
        self.progress
            .step("destruction committed; repairs have ended");
        if changed.now.value.lease == LeaseState::Open {
            self.progress.waits_for("the controller's lease to expire");
            sleep(policy.takeover_wait).await;
        } else if self.operator.route() != Route::Simulated {
            // A controller that loses the quorum before it has read this state would recover it.
            sleep(3 * policy.standby_every).await;
        }
        Ok(())
    }

    /// Terminates managers until listings prove that none is left. A controller can create one
    /// until its own machine has ended.
    async fn terminate_managers(&mut self) -> Result<()> {
        let mut none_since = None;
        loop {
            let inventory = self.operator.list_complete(self.uid, self.spec).await?;
            let managers = BTreeSet::from_iter(
                managers_of(self.spec, &inventory).map(|machine| &machine.ownership.address),
            );
            let mut steps = kit_planner::plan_teardown(self.spec, &inventory)
                .machines
                .steps;
            steps.retain(|step| managers.contains(&step.address));
            self.send_all(&steps).await?;
            none_since = managers
                .is_empty()
                .then(|| none_since.unwrap_or_else(Instant::now));
            let waits_for = match none_since {
                Some(since) if since.elapsed() >= self.absence_interval(&inventory) => {
                    return Ok(());
                }
                Some(_) => SECOND_CHECK,
                None => "the termination of the managers",
            };
            self.wait_for(waits_for, "the managers were not terminated", CONTINUE)
                .await?;
        }
    }

    /// Deletes the `named` volumes, and releases the name of a cluster that keeps none. `machines`
    /// have ended before.
    pub(super) async fn remove_volumes(
        &self,
        named: &BTreeSet<VolumeId>,
        machines: usize,
    ) -> Result<Destroyed> {
        let (operator, provider) = (self.operator, self.operator.provider());
        let (mut removed, mut kept) = (Vec::new(), Vec::new());
        let inventory = operator.list_complete(self.uid, self.spec).await?;
        for volume in inventory.all_volumes() {
            if !named.contains(&volume.id) {
                kept.push(volume.id.clone());
                continue;
            }
            self.progress.step(&format!(
                "{}: delete volume {}",
                volume.ownership.address, volume.id
            ));
            // The volume may still be attached to the terminated machine.
            let mut poller = operator.poller(operator.time_limit());
            while let Err(error) = operator
                .within_time_limit(provider.remove_volume(self.uid, &volume.id))
                .await
            {
                if error.is_permanent || volume.holder().is_none() || !poller.wait().await {
                    let what = format!("the deletion of volume {} is not confirmed", volume.id);
                    return Err(
                        OperatorError::caused_by(codes::PROVIDER_FAILED, what, error).with_help(
                            format!("`{}` shows which volumes still exist", Kitc::StatusOfAll),
                        ),
                    );
                }
            }
            removed.push(volume.id.clone());
        }
        if kept.is_empty() {
            // While a volume exists, the name stays claimed: a new cluster with this name could not
            // use the volume.
            operator
                .call_provider(provider.release_cluster(operator.cluster(), self.uid))
                .await?;
        }

        Ok(Destroyed {
            machines,
            removed,
            kept,
        })
    }
}

/// Fails if the only machines that are left are on hosts that do not answer. Kit cannot stop those.
pub(super) fn check_hosts_answer(inventory: &Inventory) -> Result<()> {
    let left = || inventory.live_machines();
    if left().next().is_none() || !left().all(|machine| inventory.is_unreachable(&machine.id)) {
        return Ok(());
    }
    let members = left().map(|machine| &machine.ownership.address);
    let problems = members.filter_map(|member| describe_host_problem(inventory, member));
    Err(OperatorError::new(
        codes::NOT_ALL_SEEN,
        "Docker is stopped on all hosts, except those that do not answer",
    )
    .with_causes(problems.collect())
    .with_help("if these hosts return, run the same command again to stop Docker there"))
}

/// Returns the machines of managers that are not terminated. `spec` may be outdated, so a member
/// with a formed volume counts, too.
fn managers_of<'a>(spec: &'a Spec, inventory: &'a Inventory) -> impl Iterator<Item = &'a Machine> {
    let is_manager = |address: &Address| match spec.group_of(address) {
        Some(group) => spec.leader.as_ref() == Some(&group.name),
        None => inventory.has_joined(address),
    };
    inventory
        .live_machines()
        .filter(move |machine| is_manager(&machine.ownership.address))
}
