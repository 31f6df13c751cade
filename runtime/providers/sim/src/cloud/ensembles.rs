//! Ensembles on simulated machines. They behave like etcd: members that start with the same
//! list form a cluster, a change of the members needs its quorum, and a member with an empty disk
//! knows nothing.

use std::collections::{BTreeMap, BTreeSet};

use kit_model::{Address, BootReport, EnsembleReport, Membership};
use serde::{Deserialize, Serialize};

use super::SimCloud;
use crate::records::{Key, SimMachine};

/// Data of a member on its volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnsembleDisk {
    /// The members at the first start. They identify the cluster that has the data.
    cluster: BTreeSet<Address>,
    /// The present members, as this member knows them.
    members: BTreeSet<Address>,
    /// Number of changes of the members.
    changes: u64,
}

/// One cluster of an ensemble, with its members that run.
#[derive(Debug)]
struct EnsembleCluster<'a> {
    running: Vec<&'a Address>,
    newest: &'a EnsembleDisk,
}

impl EnsembleCluster<'_> {
    /// Number of members that run.
    fn healthy(&self) -> usize {
        self.newest
            .members
            .iter()
            .filter(|member| self.running.contains(member))
            .count()
    }

    fn has_quorum(&self) -> bool {
        self.healthy() > self.newest.members.len() / 2
    }

    /// True if `address` runs as a member of this cluster, and the cluster has a quorum.
    fn is_served_by(&self, address: &Address) -> bool {
        self.running.contains(&address)
            && self.newest.members.contains(address)
            && self.has_quorum()
    }
}

impl SimCloud {
    /// Lets the machines of ensembles follow the orders of the Swarm leader.
    pub fn order_ensembles(&mut self, orders: &BTreeMap<Address, Membership>) {
        for (address, membership) in orders {
            let Some((key, volume)) = self.ensemble_machine(address) else {
                continue;
            };
            match self.volumes[&volume].disk.ensemble.clone() {
                None if membership.is_member => {
                    let of_group = |id: &String| Address::new(format!("{}.{id}", address.group()));
                    let members: BTreeSet<Address> =
                        membership.members.keys().map(of_group).collect();
                    self.write_ensemble(
                        volume,
                        EnsembleDisk {
                            cluster: members.clone(),
                            members,
                            changes: 0,
                        },
                    );
                }
                None => {
                    let add = |members: &mut BTreeSet<Address>| _ = members.insert(address.clone());
                    if let Some(joined) = self.change_ensemble(address.group(), None, add) {
                        self.write_ensemble(volume, joined);
                    }
                }
                Some(disk) => {
                    let Some((target, member)) = &membership.remove else {
                        continue;
                    };
                    let remove = |members: &mut BTreeSet<Address>| _ = members.remove(target);
                    if self
                        .change_ensemble(address.group(), Some(&disk.cluster), remove)
                        .is_some()
                    {
                        let machine = self.machine_mut(key);
                        let removed = Some((target.clone(), member.since));
                        if std::mem::replace(&mut machine.removed, removed) != machine.removed {
                            self.touch();
                        }
                    }
                }
            }
        }
        let groups: BTreeSet<&str> = orders.keys().map(Address::group).collect();
        for group in groups {
            if self
                .ensemble_clusters(group)
                .iter()
                .filter(|cluster| cluster.has_quorum())
                .count()
                > 1
            {
                self.history
                    .violated("I28", format!("{group} has two clusters with a quorum"));
            }
        }
    }

    /// Changes the members of a cluster with a quorum, on all members that run. `first_members`
    /// selects the cluster. Returns the data after the change, or `None` without such a cluster.
    fn change_ensemble(
        &mut self,
        group: &str,
        first_members: Option<&BTreeSet<Address>>,
        change: impl Fn(&mut BTreeSet<Address>),
    ) -> Option<EnsembleDisk> {
        let mut clusters = self
            .ensemble_clusters(group)
            .into_iter()
            .filter(EnsembleCluster::has_quorum);
        let cluster = clusters
            .find(|cluster| first_members.is_none_or(|first| *first == cluster.newest.cluster))?;
        let mut next = EnsembleDisk {
            changes: cluster.newest.changes + 1,
            ..cluster.newest.clone()
        };
        change(&mut next.members);
        if next.members != cluster.newest.members {
            let machines: Vec<_> = cluster
                .running
                .iter()
                .filter_map(|member| self.ensemble_machine(member))
                .collect();
            for (_, volume) in machines {
                self.write_ensemble(volume, next.clone());
            }
        }
        Some(next)
    }

    fn write_ensemble(&mut self, volume: Key, disk: EnsembleDisk) {
        if let Some(volume) = self.volumes.get_mut(&volume) {
            volume.disk.ensemble = Some(disk);
        }
        self.touch();
    }

    /// True if the machine runs an ensemble, and reaches the managers.
    fn runs_ensemble(&self, machine: &SimMachine) -> bool {
        machine.boot.data.is_some()
            && machine.runs()
            && machine.broken.is_none()
            && machine.island == self.swarm.home
    }

    /// Returns the running machine of a member with its volume.
    fn ensemble_machine(&self, address: &Address) -> Option<(Key, Key)> {
        let mut keys = self.live_keys_at(address);
        let key = keys.find(|key| self.runs_ensemble(&self.machines[key]))?;
        Some((key, self.attached_volume(key)?))
    }

    /// Returns the clusters of an ensemble with members that run.
    fn ensemble_clusters(&self, group: &str) -> Vec<EnsembleCluster<'_>> {
        let mut clusters: Vec<EnsembleCluster<'_>> = Vec::new();
        for (key, machine) in self
            .machines
            .iter()
            .filter(|(_, machine)| self.runs_ensemble(machine))
        {
            let address = &machine.ownership.address;
            let disk = self
                .volume_on(*key)
                .and_then(|volume| volume.disk.ensemble.as_ref());
            let Some(disk) = disk.filter(|_| address.group() == group) else {
                continue;
            };
            match clusters
                .iter_mut()
                .find(|cluster| cluster.newest.cluster == disk.cluster)
            {
                Some(cluster) => {
                    cluster.running.push(address);
                    if cluster.newest.changes < disk.changes {
                        cluster.newest = disk;
                    }
                }
                None => clusters.push(EnsembleCluster {
                    running: vec![address],
                    newest: disk,
                }),
            }
        }
        clusters
    }

    /// Returns the reports of the machines of ensembles.
    pub(crate) fn ensemble_reports(&self) -> Vec<(Address, BootReport)> {
        let machines = self
            .machines
            .values()
            .filter(|machine| self.runs_ensemble(machine));
        let mut groups = BTreeMap::new();
        let report = |machine: &SimMachine| {
            let address = &machine.ownership.address;
            let clusters = groups
                .entry(address.group().to_owned())
                .or_insert_with(|| self.ensemble_clusters(address.group()));
            let is_healthy = clusters.iter().any(|cluster| cluster.is_served_by(address));
            let failure =
                (!is_healthy).then(|| "the script `health` failed: exit status: 1".to_owned());
            let removed = machine.removed.clone();
            let report = EnsembleReport {
                generation: machine.boot.generation,
                failure,
                removed,
            };
            (address.clone(), BootReport::Ensemble(report))
        };
        machines.map(report).collect()
    }

    /// Returns the number of members of the ensemble of `address`, and how many of the others are
    /// healthy. `None` if the member itself is not healthy.
    #[must_use]
    pub fn ensemble_of(&self, address: &Address) -> Option<(usize, usize)> {
        self.ensemble_machine(address)?;
        let clusters = self.ensemble_clusters(address.group());
        let cluster = clusters
            .iter()
            .find(|cluster| cluster.is_served_by(address))?;
        Some((cluster.newest.members.len(), cluster.healthy() - 1))
    }
}
