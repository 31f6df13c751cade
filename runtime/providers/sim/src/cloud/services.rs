//! Stateful services on simulated machines. They behave like etcd: members that start with the same list form a cluster, a change of the members needs
//! its quorum, and a member with an empty disk knows nothing.

use std::collections::{BTreeMap, BTreeSet};

use kit_model::{Address, BootReport, Membership, ServiceReport};
use serde::{Deserialize, Serialize};

use super::SimCloud;
use crate::records::{Key, SimMachine};

/// Data of a member on its volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceDisk {
    /// The members at the first start. They identify the cluster that has the data.
    cluster: BTreeSet<Address>,
    /// The present members, as this member knows them.
    members: BTreeSet<Address>,
    /// Number of changes of the members.
    changes: u64,
}

/// One cluster of a service, with its members that run.
#[derive(Debug, Clone, Default)]
pub(super) struct ServiceCluster {
    running: BTreeSet<Address>,
    newest: Option<ServiceDisk>,
}

impl ServiceCluster {
    fn members(&self) -> impl Iterator<Item = &Address> {
        self.newest.iter().flat_map(|newest| &newest.members)
    }

    /// Number of members that run.
    fn healthy(&self) -> usize {
        self.members().filter(|member| self.running.contains(member)).count()
    }

    fn has_quorum(&self) -> bool {
        self.healthy() > self.members().count() / 2
    }
}

impl SimCloud {
    /// Lets the machines of stateful services follow the orders of the Swarm leader.
    pub fn order_services(&mut self, orders: &BTreeMap<Address, Membership>, now_ms: u64) {
        self.advance(now_ms);
        for (address, membership) in orders {
            let Some((key, volume)) = self.service_machine(address) else { continue };
            let disk = self.volumes.get(&volume).and_then(|volume| volume.disk.service.clone());
            match disk {
                None if membership.is_member => {
                    let of_group = |id: &String| Address::new(format!("{}.{id}", address.group()));
                    let members: BTreeSet<Address> = membership.members.keys().map(of_group).collect();
                    self.write_service(volume, ServiceDisk { cluster: members.clone(), members, changes: 0 });
                }
                None => {
                    let clusters = self.service_clusters(address.group());
                    let Some(cluster) = clusters.into_values().find(ServiceCluster::has_quorum) else { continue };
                    self.change_service(&cluster, |members| _ = members.insert(address.clone()));
                    let joined = cluster.newest.map(|newest| ServiceDisk {
                        members: newest.members.iter().chain([address]).cloned().collect(),
                        changes: newest.changes + 1,
                        ..newest
                    });
                    joined.into_iter().for_each(|joined| self.write_service(volume, joined));
                }
                Some(disk) => {
                    let Some((target, member)) = &membership.remove else { continue };
                    let cluster = self.service_clusters(address.group()).remove(&disk.cluster);
                    if let Some(cluster) = cluster.filter(ServiceCluster::has_quorum) {
                        self.change_service(&cluster, |members| _ = members.remove(target));
                        if let Some(machine) = self.machines.get_mut(&key) {
                            machine.removed = Some((target.clone(), member.since));
                        }
                    }
                }
            }
        }
        let groups: BTreeSet<&str> = orders.keys().map(Address::group).collect();
        for group in groups {
            let clusters = self.service_clusters(group);
            if clusters.values().filter(|cluster| cluster.has_quorum()).count() > 1 {
                self.history.violated("I28", format!("{group} has two clusters with a quorum"));
            }
        }
    }

    /// Writes a change of the members to all members that run.
    fn change_service(&mut self, cluster: &ServiceCluster, change: impl Fn(&mut BTreeSet<Address>)) {
        let Some(newest) = &cluster.newest else { return };
        let mut next = ServiceDisk { changes: newest.changes + 1, ..newest.clone() };
        change(&mut next.members);
        if next.members == newest.members {
            return;
        }
        for member in &cluster.running {
            if let Some((_, volume)) = self.service_machine(member) {
                self.write_service(volume, next.clone());
            }
        }
    }

    fn write_service(&mut self, volume: Key, disk: ServiceDisk) {
        if let Some(volume) = self.volumes.get_mut(&volume) {
            volume.disk.service = Some(disk);
        }
        self.touch();
    }

    /// True if the machine runs a stateful service, and reaches the managers.
    fn runs_service(&self, machine: &SimMachine) -> bool {
        let home = self.swarm.as_ref().map_or(0, |swarm| swarm.home);
        machine.boot.data.is_some() && machine.runs() && machine.broken.is_none() && machine.island == home
    }

    /// Returns the running machine of a member with its volume.
    fn service_machine(&self, address: &Address) -> Option<(Key, Key)> {
        let runs = |machine: &SimMachine| self.runs_service(machine) && machine.ownership.address == *address;
        let key = self.by_address.get(address)?.iter().find(|key| self.machines.get(key).is_some_and(runs))?;
        Some((*key, self.attached_volume(*key)?))
    }

    /// Returns the clusters of a service with members that run.
    fn service_clusters(&self, group: &str) -> BTreeMap<BTreeSet<Address>, ServiceCluster> {
        let mut clusters: BTreeMap<BTreeSet<Address>, ServiceCluster> = BTreeMap::new();
        let machines = self.machines.values().filter(|machine| self.runs_service(machine));
        for address in machines.map(|machine| &machine.ownership.address).filter(|address| address.group() == group) {
            let disk =
                self.service_machine(address).and_then(|(_, volume)| self.volumes.get(&volume)?.disk.service.clone());
            let Some(disk) = disk else { continue };
            let cluster = clusters.entry(disk.cluster.clone()).or_default();
            cluster.running.insert(address.clone());
            if cluster.newest.as_ref().is_none_or(|newest| newest.changes < disk.changes) {
                cluster.newest = Some(disk);
            }
        }
        clusters
    }

    /// Returns the reports of the machines of stateful services.
    pub(crate) fn service_reports(&self) -> Vec<(Address, BootReport)> {
        let machines = self.machines.values().filter(|machine| self.runs_service(machine));
        let report = |machine: &SimMachine| {
            let address = &machine.ownership.address;
            let clusters = self.service_clusters(address.group());
            let own = clusters.values().find(|cluster| cluster.running.contains(address));
            let is_healthy = own.is_some_and(|own| own.has_quorum() && own.members().any(|member| member == address));
            let failure = (!is_healthy).then(|| "the script `health` failed: exit status: 1".to_owned());
            let removed = machine.removed.clone();
            let report = ServiceReport { generation: machine.boot.generation, failure, removed };
            (address.clone(), BootReport::Service(report))
        };
        machines.map(report).collect()
    }

    /// Returns the number of members of the service of `address`, and how many of the others are healthy. `None` if the member itself is not healthy.
    #[must_use]
    pub fn service_of(&self, address: &Address) -> Option<(usize, usize)> {
        let clusters = self.service_clusters(address.group());
        let cluster = clusters.values().find(|cluster| cluster.running.contains(address) && cluster.has_quorum())?;
        cluster.members().find(|member| *member == address)?;
        Some((cluster.members().count(), cluster.healthy() - 1))
    }
}
