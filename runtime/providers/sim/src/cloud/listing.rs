//! Listings: all resources with a cluster's tags, possibly delayed, and unmanaged resources at its
//! IP addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use kit_model::{
    Address, Attachment, ClusterClaim, ClusterUid, Details, Inventory, LiveResource, Machine,
    MachineState, Now, OwnershipTags, ProviderError, Snapshot, UnmanagedResource, Volume, VolumeId,
    VolumeState,
};

use super::SimCloud;
use crate::random::mix;
use crate::records::{
    IpHolder, Key, Sender, SimMachine, SimVolume, SimVolumeState, machine_id, snapshot_id,
    volume_key,
};

/// Share of resources missing in an incomplete listing, in percent.
const MISSING_PERCENT: u64 = 40;

fn failed(code: &str, message: impl Into<String>) -> ProviderError {
    ProviderError::new(code, message)
}

impl SimCloud {
    /// Returns the claim on the cluster name `cluster`, if any.
    #[must_use]
    pub fn cluster_claim(&self, cluster: &str) -> Option<ClusterClaim> {
        self.claims.get(cluster).cloned()
    }

    /// Claims a cluster name. If it is already claimed, the existing claim is returned.
    pub fn claim_cluster(&mut self, cluster: &str, uid: ClusterUid, now_ms: u64) -> ClusterClaim {
        self.advance(now_ms);
        if let Some(cluster_claim) = self.claims.get(cluster) {
            return cluster_claim.clone();
        }
        self.touch();
        let cluster_claim = ClusterClaim { uid };
        self.claims
            .insert(cluster.to_owned(), cluster_claim.clone());
        cluster_claim
    }

    /// Releases a cluster name, unless another cluster has claimed it.
    ///
    /// # Errors
    /// When another UID has claimed the name.
    pub fn release_cluster(
        &mut self,
        cluster: &str,
        uid: &ClusterUid,
        now_ms: u64,
    ) -> Result<(), ProviderError> {
        self.advance(now_ms);
        match self.claims.get(cluster) {
            None => Ok(()),
            Some(cluster_claim) if cluster_claim.uid == *uid => {
                self.claims.remove(cluster);
                self.touch();
                Ok(())
            }
            Some(cluster_claim) => Err(failed(
                "AnchorConflict",
                format!("cluster name {cluster} is claimed by {}", cluster_claim.uid),
            )),
        }
    }

    /// Lists all resources with `uid`'s tags, and unmanaged ones at `ips`. `at` is the start time
    /// of the request.
    ///
    /// # Errors
    /// When the sender cannot reach the cloud, or the listing fails.
    pub fn list(
        &mut self,
        from: &Sender,
        uid: &ClusterUid,
        ips: &[IpAddr],
        at: Now,
        now_ms: u64,
    ) -> Result<Inventory, ProviderError> {
        self.advance(now_ms);
        self.check_reachable(from)?;
        let now = self.now_ms;
        if now < self.faults.throttled_until_ms {
            return Err(failed("RequestLimitExceeded", "too many requests"));
        }
        let complete = self.faults.partial_listings == 0;
        let mut draws = 0;
        if !complete {
            self.faults.partial_listings -= 1;
            draws = self.random.number();
            self.touch();
        }
        let is_listed = |key: Key| complete || mix(key ^ draws) % 100 >= MISSING_PERCENT;
        let lag = |key: Key, since_ms: u64| self.lags(key, since_ms);
        let listed_machines = self
            .machines
            .iter()
            .filter(|(key, machine)| {
                machine.ownership.uid == *uid && is_listed(**key) && !lag(**key, machine.made_ms)
            })
            .map(|(key, machine)| listed_machine(machine, now, lag(*key, machine.since_ms)));
        let mut machines = Vec::with_capacity(self.machines.len());
        machines.extend(listed_machines);
        let volumes = |retired: bool| {
            let found = self.volumes.iter().filter(move |(key, volume)| {
                let ours = volume.ownership.uid == *uid && volume.retired == retired;
                ours && is_listed(**key) && !lag(**key, volume.made_ms)
            });
            found
                .map(|(key, volume)| self.listed_volume(volume, lag(*key, volume.since_ms)))
                .collect()
        };
        let resources = self
            .resources
            .values()
            .filter(|resource| resource.uid == *uid)
            .map(|resource| LiveResource {
                id: resource.id.clone(),
                address: resource.address.clone(),
                content: resource.content.clone(),
                ready: now >= resource.ready_ms,
            })
            .collect();
        let unmanaged = ips.iter().filter_map(|ip| {
            Some(UnmanagedResource {
                ip: *ip,
                what: self.unmanaged_at(*ip, uid)?,
            })
        });
        Ok(Inventory {
            machines,
            unfinished: self.unfinished_machines().collect(),
            volumes: volumes(false),
            retired: volumes(true),
            resources,
            unmanaged: unmanaged.collect(),
            complete,
            unclear: Vec::new(),
            strong: self.settings.strong_listings,
            creates_in_steps: self.settings.creates_in_steps,
            self_reported: false,
            ending: BTreeSet::new(),
            load_balancers: BTreeMap::new(),
            snapshots: self.last_snapshots(uid, at),
            problems: BTreeMap::new(),
            busy: BTreeMap::new(),
            details: BTreeMap::new(),
            at,
        })
    }

    fn listed_volume(&self, volume: &SimVolume, lags: bool) -> Volume {
        let state = volume.before.filter(|_| lags).unwrap_or(volume.state);
        let held_by = |machine, attached| {
            VolumeState::Held(Attachment {
                machine: self.machine_id(machine),
                attached,
            })
        };
        Volume {
            id: volume.id.clone(),
            ownership: volume.ownership.clone(),
            state: match state {
                SimVolumeState::Creating => VolumeState::Creating,
                SimVolumeState::Available => VolumeState::Available,
                SimVolumeState::Attached(machine) => held_by(machine, true),
                SimVolumeState::Attaching(machine) | SimVolumeState::Detaching(machine) => {
                    held_by(machine, false)
                }
            },
            formed: volume.formed,
        }
    }

    /// Returns the snapshots of a member's volumes, the newest first. `at` is the start time of the
    /// request.
    #[must_use]
    pub fn snapshots(&self, uid: &ClusterUid, address: &Address, at: Now) -> Vec<Snapshot> {
        let of_member =
            |ownership: &OwnershipTags| ownership.uid == *uid && ownership.address == *address;
        let found = self
            .snapshots
            .iter()
            .filter(|(_, snapshot)| of_member(&snapshot.ownership));
        let mut found: Vec<Snapshot> = found
            .map(|(key, snapshot)| Snapshot {
                id: snapshot_id(*key),
                volume: snapshot.volume.clone(),
                at_wall_ms: self.wall_ms(snapshot.at_ms, at),
                complete: true,
            })
            .collect();
        found.sort_by(|one, other| {
            other
                .at_wall_ms
                .cmp(&one.at_wall_ms)
                .then_with(|| one.id.cmp(&other.id))
        });
        found
    }

    /// Time of the last snapshot of each volume, or else of its creation.
    fn last_snapshots(&self, uid: &ClusterUid, at: Now) -> BTreeMap<VolumeId, u64> {
        let volumes = self
            .volumes
            .values()
            .filter(|volume| volume.ownership.uid == *uid);
        let mut last = BTreeMap::new();
        last.extend(volumes.map(|volume| (volume.id.clone(), self.wall_ms(volume.made_ms, at))));
        for snapshot in self.snapshots.values() {
            if let Some(last_ms) = last.get_mut(&snapshot.volume) {
                *last_ms = self.wall_ms(snapshot.at_ms, at).max(*last_ms);
            }
        }
        last
    }

    /// Converts a time of the cloud to one of the wall clock at `at`, which is now.
    fn wall_ms(&self, time_ms: u64, at: Now) -> u64 {
        at.wall_ms
            .saturating_sub(self.now_ms.saturating_sub(time_ms))
    }

    /// Returns [`Inventory::details`], which [`Self::list`] leaves out because no decision depends
    /// on them.
    #[must_use]
    pub fn details(&self, uid: &ClusterUid, at: Now) -> BTreeMap<String, Details> {
        let created = |made_ms: u64| Some(self.wall_ms(made_ms, at));
        let machines = self
            .machines
            .values()
            .filter(|machine| machine.ownership.uid == *uid)
            .map(|machine| {
                let (type_name, created_wall_ms) =
                    (machine.type_name.clone(), created(machine.made_ms));
                (
                    machine.id.to_string(),
                    Details {
                        type_name,
                        created_wall_ms,
                        ..Details::default()
                    },
                )
            });
        let volumes = self
            .volumes
            .values()
            .filter(|volume| volume.ownership.uid == *uid)
            .map(|volume| {
                let (size, created_wall_ms) = (volume.size.clone(), created(volume.made_ms));
                (
                    volume.id.to_string(),
                    Details {
                        size,
                        created_wall_ms,
                        ..Details::default()
                    },
                )
            });
        machines.chain(volumes).collect()
    }

    /// Returns true if a change at `since_ms` is not visible in listings yet.
    fn lags(&self, key: Key, since_ms: u64) -> bool {
        self.now_ms < self.visible_ms(key, since_ms)
    }

    /// Returns the time from which listings show a change at `since_ms`.
    fn visible_ms(&self, key: Key, since_ms: u64) -> u64 {
        let lag = self.settings.listing_lag_ms;
        if lag == 0 || self.settings.strong_listings || since_ms + lag <= self.now_ms {
            return 0;
        }
        // Each change has its own delay, which is the same for all clients.
        let extra = if self.now_ms < self.faults.lag_until_ms {
            lag
        } else {
            0
        };
        since_ms + extra.max(mix(key ^ since_ms) % (lag + 1))
    }

    /// Calls `note` with each time at which listings change by themselves.
    pub(super) fn note_listing_changes(&self, note: &mut impl FnMut(u64)) {
        note(self.faults.throttled_until_ms);
        note(self.faults.lag_until_ms);
        if self.faults.partial_listings > 0 {
            note(self.now_ms + 1);
        }
        for (key, machine) in &self.machines {
            note(self.visible_ms(*key, machine.made_ms));
            note(self.visible_ms(*key, machine.since_ms));
            note(machine.unknown_until_ms);
        }
        for (key, volume) in &self.volumes {
            note(self.visible_ms(*key, volume.made_ms));
            note(self.visible_ms(*key, volume.since_ms));
        }
    }

    fn unmanaged_at(&self, ip: IpAddr, uid: &ClusterUid) -> Option<String> {
        match self.ips.get(&ip)? {
            IpHolder::UnmanagedResource(what) => Some(what.clone()),
            IpHolder::Machine(key) => self
                .machines
                .get(key)
                .filter(|machine| machine.ownership.uid != *uid)
                .map(|machine| machine.id.to_string()),
        }
    }

    /// Checks that the sender's machine runs and reaches the cloud.
    pub(crate) fn check_reachable(&self, sender: &Sender) -> Result<(), ProviderError> {
        let Sender::Member(member) = sender else {
            return Ok(());
        };
        let why = match self
            .machine_of(member)
            .and_then(|key| self.machines.get(&key))
        {
            Some(machine) if machine.runs() && !machine.cloud_cut => return Ok(()),
            Some(machine) if machine.runs() => format!("{member} cannot reach the cloud"),
            _ => format!("the machine of {member} is not running"),
        };
        Err(failed("EndpointUnreachable", why))
    }

    /// Removes a resource.
    ///
    /// # Errors
    /// When machines still use it.
    pub fn remove_resource(
        &mut self,
        uid: &ClusterUid,
        address: &kit_model::Address,
        now_ms: u64,
    ) -> Result<(), ProviderError> {
        self.advance(now_ms);
        if self
            .resources
            .get(address)
            .is_none_or(|resource| resource.uid != *uid)
        {
            return Ok(());
        }
        if self
            .machines
            .values()
            .any(|machine| machine.ownership.uid == *uid && !machine.state.is_terminal())
        {
            return Err(failed(
                "DependencyViolation",
                format!("{address} is still used by machines"),
            ));
        }
        self.resources.remove(address);
        self.touch();
        Ok(())
    }

    /// Removes a volume.
    ///
    /// # Errors
    /// When it is attached to a machine, or does not exist in this cluster.
    pub fn remove_volume(
        &mut self,
        uid: &ClusterUid,
        volume: &VolumeId,
        now_ms: u64,
    ) -> Result<(), ProviderError> {
        self.advance(now_ms);
        let found = volume_key(volume).filter(|key| {
            self.volumes
                .get(key)
                .is_some_and(|stored| stored.ownership.uid == *uid)
        });
        let Some(key) = found else {
            return Err(failed(
                "InvalidVolume.NotFound",
                format!("volume {volume} does not exist in this cluster"),
            ));
        };
        if let Some(holder) = self
            .volumes
            .get(&key)
            .and_then(|stored| stored.state.holder())
            && self
                .machines
                .get(&holder)
                .is_some_and(|machine| !machine.state.is_terminal())
        {
            return Err(failed(
                "VolumeInUse",
                format!("volume {volume} is attached to {}", machine_id(holder)),
            ));
        }
        self.volumes.remove(&key);
        self.touch();
        Ok(())
    }
}

fn listed_machine(machine: &SimMachine, now: u64, lags: bool) -> Machine {
    let state = if now < machine.unknown_until_ms {
        MachineState::Unknown
    } else {
        // `before` is an earlier true state, so a listing never shows a state that did not occur.
        machine.before.filter(|_| lags).unwrap_or(machine.state)
    };
    Machine {
        id: machine.id.clone(),
        ownership: machine.ownership.clone(),
        state,
        ip: machine.ip,
    }
}
