//! Destruction of a cluster. It is committed first, which ends all repairs. Then the machines, the
//! resources and the cluster's name are deleted. A volume is deleted only if the operator lists its
//! ID.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use itertools::Itertools as _;
use kit_model::{
    Address, ClusterUid, Inventory, LeaseState, Machine, MachineId, Outcome, SnapshotId, Spec,
    VolumeId, VolumeState,
};
use kit_planner::{RetryTracker, host_problem};
use kit_system::{OperatorError, codes};
use tokio::time::{Instant, sleep};

use crate::apply::check_not_fatal;
use crate::{Operator, Progress, Route};

/// Timeout of a destruction. Machines may take some minutes to terminate.
const TIME_LIMIT: Duration = Duration::from_secs(1800);

/// Timeout for the deletion of all resources. A NAT gateway or a load balancer keeps its subnet in
/// use for some minutes. After that, something outside of the cluster uses it.
const RESOURCES_TIME_LIMIT: Duration = Duration::from_secs(600);

/// Advice after an error in the middle of a destruction.
const CONTINUE: &str = "correct this, and run the same command again to continue";

/// Interval between checks.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Number of complete listings that prove that no manager runs.
const CONFIRMING_LISTINGS: u32 = 2;

/// Result of a destruction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Destroyed {
    /// Number of terminated machines.
    pub machines: usize,
    /// Deleted volumes, which the operator listed.
    pub removed: Vec<VolumeId>,
    /// Volumes that were kept.
    pub kept: Vec<VolumeId>,
}

/// Plan of a destruction.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DestroyPlan {
    /// Machines to terminate, with their members.
    pub machines: Vec<(Address, MachineId)>,
    /// Resources to delete.
    pub resources: Vec<Address>,
    /// Volumes to delete with their data, with their members.
    pub removed: Vec<(Address, VolumeId)>,
    /// Volumes to keep, with their members.
    pub kept: Vec<(Address, VolumeId)>,
    /// Retired volumes, which no longer belong to a member.
    pub retired: BTreeSet<VolumeId>,
    /// Snapshots that stay, by member, the newest first.
    pub snapshots: BTreeMap<Address, Vec<SnapshotId>>,
    /// Volumes in `removed` whose snapshots the provider deletes with them.
    pub lose_snapshots: BTreeSet<VolumeId>,
    /// Reason why `snapshots` may lack some.
    pub snapshots_unknown: Option<String>,
}

impl Operator {
    /// Plans [`Operator::destroy`]. Changes nothing.
    ///
    /// # Errors
    /// If the cluster does not exist, one of `volumes` does not belong to it, or the provider does
    /// not answer.
    pub async fn plan_destruction(
        &self,
        spec: &Spec,
        volumes: &BTreeSet<VolumeId>,
    ) -> Result<DestroyPlan, OperatorError> {
        let (uid, inventory) = self.check_destruction(spec, volumes).await?;

        let machines = inventory
            .live_machines()
            .map(|machine| (machine.ownership.address.clone(), machine.id.clone()));
        let resources = inventory
            .resources
            .iter()
            .map(|resource| resource.address.clone());
        let (removed, kept) = inventory
            .all_volumes()
            .map(|volume| (volume.ownership.address.clone(), volume.id.clone()))
            .sorted()
            .partition(|(_, id)| volumes.contains(id));
        let mut planned = DestroyPlan {
            machines: machines.sorted().collect(),
            resources: resources.sorted().collect(),
            removed,
            kept,
            retired: inventory
                .retired
                .iter()
                .map(|volume| volume.id.clone())
                .collect(),
            ..DestroyPlan::default()
        };
        self.plan_snapshots(&uid, spec, &inventory, &mut planned)
            .await;
        Ok(planned)
    }

    /// Adds the snapshots of all members that have or had a volume. An error does not prevent the
    /// destruction.
    async fn plan_snapshots(
        &self,
        uid: &ClusterUid,
        spec: &Spec,
        inventory: &Inventory,
        planned: &mut DestroyPlan,
    ) {
        let listed = inventory
            .all_volumes()
            .map(|volume| volume.ownership.address.clone());
        let addresses: BTreeSet<Address> = listed
            .chain(spec.volumes().map(|volume| volume.address))
            .collect();
        let capability = self.provider().snapshots();
        let outlive = capability.is_some_and(|it| it.outlive_their_volume());
        for address in addresses {
            match self.snapshots_of(uid, &address).await {
                Ok(snapshots) => {
                    for snapshot in snapshots {
                        let mut removed = planned.removed.iter();
                        if !outlive && removed.any(|(_, id)| *id == snapshot.volume) {
                            planned.lose_snapshots.insert(snapshot.volume);
                        } else {
                            let staying = planned.snapshots.entry(address.clone());
                            staying.or_default().push(snapshot.id);
                        }
                    }
                }
                Err(error) => {
                    // A policy from an earlier version allows this only with snapshots in the file.
                    let has_snapshots = spec.volumes().any(|volume| volume.snapshots.is_some());
                    planned.snapshots_unknown = has_snapshots.then_some(error.message);
                    return;
                }
            }
        }
    }

    /// Returns a complete listing. A resource that it lacks would stay without a cluster.
    async fn list_complete(
        &self,
        uid: &ClusterUid,
        spec: &Spec,
    ) -> Result<Inventory, OperatorError> {
        let deadline = Instant::now() + self.time_limit();
        loop {
            let inventory = self.list(uid, Some(spec)).await?;
            if inventory.complete {
                return Ok(inventory);
            }
            if Instant::now() >= deadline {
                return Err(not_all_is_seen(self.cluster(), &inventory.unclear));
            }
            self.wait_to_list(POLL_INTERVAL).await;
        }
    }

    /// Checks that the provider has something of the cluster to destroy. Returns the cluster's ID.
    ///
    /// # Errors
    /// If it has nothing, or does not answer.
    pub async fn check_exists(&self) -> Result<ClusterUid, OperatorError> {
        let claim = self.cluster_claim().await?.ok_or_else(|| {
            let why = format!("cluster {} does not exist", self.cluster());
            OperatorError::new(codes::NO_CLUSTER, why)
                .with_help("it was destroyed with its volumes, or never created")
        })?;
        Ok(claim.uid)
    }

    /// Checks that the cluster exists and has `volumes`. Returns its ID and a complete listing.
    async fn check_destruction(
        &self,
        spec: &Spec,
        volumes: &BTreeSet<VolumeId>,
    ) -> Result<(ClusterUid, Inventory), OperatorError> {
        let uid = self.check_exists().await?;
        let inventory = self.list_complete(&uid, spec).await?;
        check_volumes(volumes, &inventory)?;
        Ok((uid, inventory))
    }

    /// Destroys the cluster. May be interrupted and repeated.
    ///
    /// # Errors
    /// If one of `volumes` does not belong to the cluster, the provider refuses, or after a
    /// timeout.
    pub async fn destroy(
        &self,
        spec: &Spec,
        volumes: &BTreeSet<VolumeId>,
        progress: &dyn Progress,
    ) -> Result<Destroyed, OperatorError> {
        let (uid, _) = self.check_destruction(spec, volumes).await?;
        let managers = self.stop_healing(&uid, spec, progress).await?;
        let machines = managers + self.tear_down(&uid, spec, progress).await?;
        let (removed, retained) = self.remove_volumes(&uid, spec, volumes, progress).await?;
        if retained.is_empty() {
            // While a volume exists, the name stays claimed: a new cluster with this name could not
            // use the volume.
            self.call_provider(self.provider().release_cluster(self.cluster(), &uid))
                .await?;
        }
        Ok(Destroyed {
            machines,
            removed,
            kept: retained,
        })
    }

    /// Terminates the machines, and then deletes the resources. Returns the number of terminated
    /// machines.
    async fn tear_down(
        &self,
        uid: &ClusterUid,
        spec: &Spec,
        progress: &dyn Progress,
    ) -> Result<usize, OperatorError> {
        let mut attempts = RetryTracker::default();
        // A resource that is still in use is deleted again after a pause.
        let pause = self.connection.policy().backoff;
        let mut requested_at: BTreeMap<Address, Instant> = BTreeMap::new();
        let mut deadline = Instant::now() + TIME_LIMIT;
        let mut ended = BTreeSet::new();
        let mut last_error = None;
        loop {
            let inventory = self.list(uid, Some(spec)).await?;
            let left = kit_planner::plan_teardown(spec, &inventory);
            if left.steps.is_empty() && left.blocked.is_empty() && left.resources.is_empty() {
                return Ok(ended.len());
            }
            check_hosts_answer(&inventory)?;
            // All other requests of the round are sent first, so that one protected machine does
            // not keep the others running.
            let mut permanent = Vec::new();
            for step in &left.steps {
                let outcome = self.send(uid, step, &mut attempts, progress).await;
                permanent.extend(
                    check_not_fatal(step, outcome.as_ref())
                        .err()
                        .map(|error| error.message),
                );
                if outcome == Some(Outcome::Done) {
                    ended.insert(step.address.clone());
                }
            }
            for address in &left.resources {
                if requested_at
                    .get(address)
                    .is_some_and(|at| at.elapsed() < pause)
                {
                    continue;
                }
                requested_at.insert(address.clone(), Instant::now());
                deadline = deadline.min(Instant::now() + RESOURCES_TIME_LIMIT);
                progress.step(&format!("{address}: delete"));
                let provider = self.provider();
                if let Err(error) = self
                    .within_time_limit(provider.remove_resource(uid, address))
                    .await
                {
                    let message = format!("{address}: cannot delete: {error}");
                    progress.step(&message);
                    permanent.extend(error.is_permanent.then(|| message.clone()));
                    last_error = Some(message);
                }
            }
            if !permanent.is_empty() {
                let why = format!(
                    "the provider refuses to destroy a part of {}",
                    self.cluster()
                );
                return Err(OperatorError::new(codes::PROVIDER_SILENT, why)
                    .with_causes(permanent)
                    .with_help(CONTINUE));
            }
            let waits = match (left.blocked.first(), left.resources.first()) {
                (Some(blocked), _) => blocked.reason.to_string(),
                (None, Some(address)) => format!("the deletion of {address}"),
                (None, None) => "the termination of its machines".to_owned(),
            };
            progress.waits_for(&self.translate(&waits));
            if Instant::now() >= deadline {
                return Err(OperatorError::new(
                    codes::NOT_CONVERGED,
                    format!("not finished in time; waiting for {waits}"),
                )
                .with_causes(last_error.into_iter().collect())
                .with_help(CONTINUE));
            }
            self.wait_to_list(POLL_INTERVAL).await;
        }
    }

    /// Commits the destruction, and waits until the last lease has expired. If no manager runs,
    /// nothing can be committed or repaired. If none answers, they are terminated; returns their
    /// number.
    async fn stop_healing(
        &self,
        uid: &ClusterUid,
        spec: &Spec,
        progress: &dyn Progress,
    ) -> Result<usize, OperatorError> {
        let mut managers = BTreeSet::new();
        // One listing may lack a manager whose controller would repair the cluster during its
        // destruction.
        for listing in 0..CONFIRMING_LISTINGS {
            if listing > 0 {
                progress.waits_for("a second check that no manager runs");
                sleep(self.connection.policy().absence_interval).await;
            }
            let inventory = self.list(uid, Some(spec)).await?;
            managers.extend(managers_of(spec, &inventory).map(|machine| machine.id.clone()));
            if !inventory.complete || managers_of(spec, &inventory).next().is_some() {
                break;
            }
            if inventory.strong || listing + 1 == CONFIRMING_LISTINGS {
                return Ok(0);
            }
        }
        let changed = match self.begin_destruction(Some(spec), &managers).await {
            Ok(changed) => changed,
            Err(error) => {
                // Before the Swarm is initialized, there is no cluster state, and no controller
                // that repairs.
                let inventory = self.list(uid, Some(spec)).await?;
                if inventory.complete && !kit_planner::is_formed(&inventory) {
                    progress
                        .step("the Swarm was never initialized, so there are no repairs to stop");
                    return Ok(0);
                }
                if inventory.self_reported || error.code != codes::NO_MANAGER_ANSWERS {
                    return Err(error);
                }
                progress.step(&format!(
                    "{}; terminating the managers first, so that none repairs the cluster",
                    error.message
                ));
                return self.terminate_managers(uid, spec, progress).await;
            }
        };
        progress.step("destruction committed; repairs have ended");
        if changed.now.value.lease == LeaseState::Open {
            progress.waits_for("the controller's lease to expire");
            sleep(self.connection.policy().takeover_wait).await;
        } else if self.route() != Route::Simulated {
            // A controller that loses the quorum before it has read this state would recover it.
            sleep(3 * self.connection.policy().standby_every).await;
        }
        Ok(0)
    }

    /// Terminates managers until listings prove that none is left. A controller can create one
    /// until its own machine has ended.
    async fn terminate_managers(
        &self,
        uid: &ClusterUid,
        spec: &Spec,
        progress: &dyn Progress,
    ) -> Result<usize, OperatorError> {
        let deadline = Instant::now() + TIME_LIMIT;
        let mut attempts = RetryTracker::default();
        let (mut none_since, mut terminated) = (None, BTreeSet::new());
        while Instant::now() < deadline {
            let inventory = self.list_complete(uid, spec).await?;
            let managers: BTreeSet<&Address> = managers_of(spec, &inventory)
                .map(|it| &it.ownership.address)
                .collect();
            let steps = kit_planner::plan_teardown(spec, &inventory).steps;
            for step in steps.iter().filter(|step| managers.contains(&step.address)) {
                check_not_fatal(
                    step,
                    self.send(uid, step, &mut attempts, progress).await.as_ref(),
                )?;
                terminated.insert(step.address.clone());
            }
            none_since = managers
                .is_empty()
                .then(|| none_since.unwrap_or_else(Instant::now));
            let absence = if inventory.strong {
                Duration::ZERO
            } else {
                self.connection.policy().absence_interval
            };
            if none_since.is_some_and(|since| since.elapsed() >= absence) {
                return Ok(terminated.len());
            }
            progress.waits_for(if managers.is_empty() {
                "a second check that no manager runs"
            } else {
                "the termination of the managers"
            });
            sleep(self.connection.poll_interval()).await;
        }
        Err(OperatorError::new(
            codes::NOT_CONVERGED,
            "the managers were not terminated in time",
        )
        .with_help(CONTINUE))
    }

    async fn remove_volumes(
        &self,
        uid: &ClusterUid,
        spec: &Spec,
        named: &BTreeSet<VolumeId>,
        progress: &dyn Progress,
    ) -> Result<(Vec<VolumeId>, Vec<VolumeId>), OperatorError> {
        let (mut removed, mut retained) = (Vec::new(), Vec::new());
        let inventory = self.list_complete(uid, spec).await?;
        for volume in inventory.all_volumes() {
            if !named.contains(&volume.id) {
                retained.push(volume.id.clone());
                continue;
            }
            progress.step(&format!(
                "{}: delete volume {}",
                volume.ownership.address, volume.id
            ));
            // The volume may still be attached to the terminated machine.
            let deadline = Instant::now() + self.time_limit();
            loop {
                let may_retry =
                    matches!(volume.state, VolumeState::Held(_)) && Instant::now() < deadline;
                match self
                    .within_time_limit(self.provider().remove_volume(uid, &volume.id))
                    .await
                {
                    Ok(()) => break,
                    Err(error) if may_retry && !error.is_permanent => {
                        self.wait_to_list(POLL_INTERVAL).await
                    }
                    Err(error) => {
                        let why = format!(
                            "the deletion of volume {} is not confirmed: {error}",
                            volume.id
                        );
                        return Err(OperatorError::new(codes::PROVIDER_SILENT, why)
                            .with_help("`kitc status` shows which volumes still exist"));
                    }
                }
            }
            removed.push(volume.id.clone());
        }
        Ok((removed, retained))
    }
}

/// Checks that volumes belong to the cluster, and that their hosts answer. The volume of a silent
/// host has a provisional ID.
fn check_volumes(volumes: &BTreeSet<VolumeId>, inventory: &Inventory) -> Result<(), OperatorError> {
    for id in volumes {
        let Some(volume) = inventory.all_volumes().find(|volume| volume.id == *id) else {
            return Err(OperatorError::new(
                codes::NOT_NAMED,
                format!("the cluster has no volume {id}"),
            )
            .with_help("`kitc status` shows the IDs of its volumes"));
        };
        let address = &volume.ownership.address;
        if inventory
            .machines_of(address)
            .any(|machine| inventory.is_unreachable(&machine.id))
        {
            let why = format!("cannot delete the volume of {address}: its host does not answer");
            return Err(OperatorError::new(codes::NOT_ALL_SEEN, why)
                .with_help("nothing was changed; when the host answers, `kitc status` shows the ID of its volume"));
        }
    }
    Ok(())
}

/// Fails if the only machines that are left are on hosts that do not answer. Kit cannot stop those.
fn check_hosts_answer(inventory: &Inventory) -> Result<(), OperatorError> {
    let left = || inventory.live_machines();
    if left().next().is_none() || !left().all(|machine| inventory.is_unreachable(&machine.id)) {
        return Ok(());
    }
    let members = left().map(|machine| &machine.ownership.address);
    let problems = members
        .filter_map(|member| Some(format!("{member}: {}", host_problem(inventory, member)?)));
    Err(OperatorError::new(
        codes::NOT_ALL_SEEN,
        "Docker is stopped on all hosts, except those that do not answer",
    )
    .with_causes(problems.collect())
    .with_help("if these hosts return, run the same command again to stop Docker there"))
}

/// Error for an incomplete listing.
fn not_all_is_seen(cluster: &str, unclear: &[String]) -> OperatorError {
    let (why, help) = match unclear {
        [] => (
            format!("the provider returned an incomplete list of the resources of {cluster}"),
            "nothing was changed; run the same command again",
        ),
        ids => (
            format!(
                "{} belongs to {cluster}, but other tags of Kit are missing or invalid",
                ids.join(", ")
            ),
            "restore the `kit:` tags, or remove them if the resource does not belong to the cluster",
        ),
    };
    OperatorError::new(codes::NOT_ALL_SEEN, why).with_help(help)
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

#[cfg(test)]
mod tests {
    use kit_model::{Generation, HostProblem, MachineState, OwnershipTags, Token, Volume};

    use super::*;

    #[test]
    fn silent_host_ends_the_destruction_and_keeps_its_volume() {
        let (uid, address, content) = ("u".into(), "managers.m1".into(), "c".into());
        let ownership = OwnershipTags {
            uid,
            address,
            generation: Generation(0),
            content,
            token: Token::new("t"),
        };
        let machine = Machine {
            id: "host".into(),
            ownership: ownership.clone(),
            state: MachineState::Unknown,
            ip: None,
        };
        let volume = Volume {
            id: "disk".into(),
            ownership,
            state: VolumeState::Unknown,
            formed: true,
        };
        let mut inventory = Inventory {
            machines: vec![machine],
            volumes: vec![volume],
            ..Inventory::default()
        };
        let named = ["disk".into()].into();
        assert!(
            check_volumes(&named, &inventory).is_ok(),
            "EC2 reports a failed volume like this"
        );

        let problem = HostProblem::Unreachable {
            why: "timeout".to_owned(),
            has_power: false,
        };
        inventory.problems.insert("host".into(), problem);
        assert_eq!(
            check_hosts_answer(&inventory).unwrap_err().causes,
            ["managers.m1: host does not answer (timeout)"]
        );
        let error = check_volumes(&named, &inventory).unwrap_err();
        assert_eq!(
            error.message,
            "cannot delete the volume of managers.m1: its host does not answer"
        );
    }
}
