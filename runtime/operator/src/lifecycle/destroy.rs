//! Destruction of a cluster. It is committed first, which ends all repairs. Then the machines, the
//! resources and the cluster's name are deleted. A volume is deleted only if the operator lists its
//! ID.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use itertools::{Itertools as _, chain};
use kit_graph::Moves;
use kit_model::{Address, ClusterUid, Inventory, Kitc, MachineId, SnapshotId, Spec, VolumeId};
use kit_system::{OperatorError, codes};

use crate::driver::Driver;
use crate::{Operator, Progress, Result};

/// Timeout of a destruction. Machines may take some minutes to terminate.
const TIME_LIMIT: Duration = Duration::from_secs(1800);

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

impl DestroyPlan {
    /// Returns the plan for people, with the addresses of the file.
    #[must_use]
    pub fn at_current_addresses(mut self, moves: &Moves) -> Self {
        let machines = self.machines.iter_mut().map(|(address, _)| address);
        let volumes = chain(&mut self.removed, &mut self.kept).map(|(address, _)| address);
        for address in chain!(machines, volumes, &mut self.resources) {
            *address = address.current(moves);
        }
        self.snapshots = self
            .snapshots
            .into_iter()
            .map(|(address, ids)| (address.current(moves), ids))
            .collect();
        self
    }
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
    ) -> Result<DestroyPlan> {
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
        // The snapshots of all members that have or had a volume.
        let listed = inventory
            .all_volumes()
            .map(|volume| volume.ownership.address.clone());
        let outlive = self
            .provider()
            .snapshots()
            .is_some_and(|snapshots| snapshots.outlive_their_volume());
        for address in
            BTreeSet::from_iter(listed.chain(spec.volumes().map(|volume| volume.address)))
        {
            let snapshots = match self.snapshots_of(&uid, &address).await {
                Ok(snapshots) => snapshots,
                // It does not prevent the destruction. Without snapshots in the file, the operator
                // needs no right to list them.
                Err(error) => {
                    let has_snapshots = spec.volumes().any(|volume| volume.snapshots.is_some());
                    planned.snapshots_unknown = has_snapshots.then_some(error.message);
                    break;
                }
            };
            for snapshot in snapshots {
                if !outlive && volumes.contains(&snapshot.volume) {
                    planned.lose_snapshots.insert(snapshot.volume);
                } else {
                    planned
                        .snapshots
                        .entry(address.clone())
                        .or_default()
                        .push(snapshot.id);
                }
            }
        }
        Ok(planned)
    }

    /// Returns a complete listing. A resource that it lacks would stay without a cluster.
    pub(super) async fn list_complete(&self, uid: &ClusterUid, spec: &Spec) -> Result<Inventory> {
        let mut poller = self.poller(self.time_limit());
        loop {
            let inventory = self.list(uid, Some(spec)).await?;
            if inventory.complete {
                return Ok(inventory);
            }
            if !poller.wait().await {
                return Err(not_all_is_seen(self.cluster(), &inventory.unclear));
            }
        }
    }

    /// Checks that the provider has something of the cluster to destroy. Returns the cluster's ID.
    ///
    /// # Errors
    /// If it has nothing, or does not answer.
    pub async fn check_exists(&self) -> Result<ClusterUid> {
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
    ) -> Result<(ClusterUid, Inventory)> {
        let uid = self.check_exists().await?;
        if let Some(hosts) = self.direct_hosts() {
            self.call_provider(hosts.connect_to_all()).await?;
        }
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
    ) -> Result<Destroyed> {
        let (uid, inventory) = self.check_destruction(spec, volumes).await?;
        let mut driver = Driver::new(self, &uid, spec, TIME_LIMIT, progress);
        driver.stop_healing().await?;
        driver.poller = self.poller(TIME_LIMIT);
        driver.tear_down().await?;
        // The last listing has proved their end, also if a request got no answer.
        let machines = inventory.live_machines().count();
        driver.remove_volumes(volumes, machines).await
    }
}

/// Checks that volumes belong to the cluster, and that their hosts answer. The volume of a silent
/// host has a provisional ID.
fn check_volumes(volumes: &BTreeSet<VolumeId>, inventory: &Inventory) -> Result<()> {
    for id in volumes {
        let Some(volume) = inventory.all_volumes().find(|volume| volume.id == *id) else {
            return Err(OperatorError::new(
                codes::NOT_NAMED,
                format!("the cluster has no volume {id}"),
            )
            .with_help(format!(
                "`{}` shows the IDs of its volumes",
                Kitc::StatusOfAll
            )));
        };
        let address = &volume.ownership.address;
        if inventory
            .machines_of(address)
            .any(|machine| inventory.is_unreachable(&machine.id))
        {
            let why = format!("cannot delete the volume of {address}: its host does not answer");
            return Err(
                OperatorError::new(codes::NOT_ALL_SEEN, why).with_help(format!(
                    "nothing was changed; when the host answers, `{}` shows the ID of its volume",
                    Kitc::StatusOfAll
                )),
            );
        }
    }
    Ok(())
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

#[cfg(test)]
mod tests {
    use kit_model::{
        Generation, HostProblem, Machine, MachineState, OwnershipTags, Token, Volume, VolumeState,
    };

    use super::*;
    use crate::lifecycle::teardown::check_hosts_answer;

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
            is_running: false,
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
