//! Listings: all resources with a cluster's tags, possibly delayed, and unmanaged resources at its
//! IP addresses.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use kit_model::{
    Address, Attachment, ClusterClaim, ClusterUid, Details, Inventory, LiveResource, Machine,
    MachineState, Now, OwnershipTags, ProviderError, Snapshot, Timestamp, UnmanagedResource,
    Volume, VolumeId, VolumeState, millis,
};

use super::SimCloud;
use crate::random::mix;
use crate::records::{
    IpHolder, Key, Sender, SimMachine, SimVolume, SimVolumeState, machine_id, snapshot_id,
    volume_key,
};

/// Share of resources missing in an incomplete listing, in percent.
const MISSING_PERCENT: u64 = 40;

impl SimCloud {
    /// Returns the claim on the cluster name `cluster`, if any.
    #[must_use]
    pub fn cluster_claim(&self, cluster: &str) -> Option<ClusterClaim> {
        self.claims.get(cluster).cloned()
    }

    /// Claims a cluster name. If it is already claimed, the existing claim is returned.
    pub fn claim_cluster(&mut self, cluster: &str, uid: ClusterUid) -> ClusterClaim {
        self.touch();
        let claim = self.claims.entry(cluster.to_owned());
        claim.or_insert(ClusterClaim { uid }).clone()
    }

    /// Releases a cluster name, unless another cluster has claimed it.
    ///
    /// # Errors
    /// When another UID has claimed the name.
    pub fn release_cluster(
        &mut self,
        cluster: &str,
        uid: &ClusterUid,
    ) -> Result<(), ProviderError> {
        match self.claims.get(cluster) {
            None => Ok(()),
            Some(cluster_claim) if cluster_claim.uid == *uid => {
                self.claims.remove(cluster);
                self.touch();
                Ok(())
            }
            Some(cluster_claim) => Err(ProviderError::new(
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
    ) -> Result<Inventory, ProviderError> {
        self.check_reachable(from)?;
        let now = self.now;
        if now < self.faults.throttled_until {
            return Err(ProviderError::new(
                "RequestLimitExceeded",
                "too many requests",
            ));
        }
        let complete = self.faults.partial_listings == 0;
        let mut draws = 0;
        if !complete {
            self.faults.partial_listings -= 1;
            draws = self.random.number();
            self.touch();
        }
        let is_listed = |key: Key| complete || mix(key ^ draws) % 100 >= MISSING_PERCENT;
        // True if a change at `since` is not visible in listings yet.
        let lag = |key: Key, since: Timestamp| now < self.visible_at(key, since);
        let machines = self
            .machines
            .iter()
            .filter(|(key, machine)| {
                machine.ownership.uid == *uid && is_listed(**key) && !lag(**key, machine.created_at)
            })
            .map(|(key, machine)| listed_machine(machine, now, lag(*key, machine.since)));
        let volumes = |retired: bool| {
            let found = self.volumes.iter().filter(move |(key, volume)| {
                let ours = volume.ownership.uid == *uid && volume.retired == retired;
                ours && is_listed(**key) && !lag(**key, volume.created_at)
            });
            found
                .map(|(key, volume)| self.listed_volume(volume, lag(*key, volume.since)))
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
                ready: now >= resource.ready_at,
            })
            .collect();
        let unmanaged = ips.iter().filter_map(|ip| {
            Some(UnmanagedResource {
                ip: *ip,
                what: self.unmanaged_at(*ip, uid)?,
            })
        });
        Ok(Inventory {
            machines: machines.collect(),
            unfinished: self.unfinished_machines().collect(),
            volumes: volumes(false),
            retired: volumes(true),
            resources,
            unmanaged: unmanaged.collect(),
            complete,
            strong: self.settings.strong_listings,
            creates_in_steps: self.settings.creates_in_steps,
            snapshots: self.last_snapshots(uid, at),
            at,
            ..Inventory::default()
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
                at: self.wall_time(snapshot.at, at),
                complete: true,
            })
            .collect();
        found.sort_by(|one, other| other.at.cmp(&one.at).then_with(|| one.id.cmp(&other.id)));
        found
    }

    /// Time of the last snapshot of each volume, or else of its creation.
    fn last_snapshots(&self, uid: &ClusterUid, at: Now) -> BTreeMap<VolumeId, Timestamp> {
        let volumes = self
            .volumes
            .values()
            .filter(|volume| volume.ownership.uid == *uid);
        let mut last: BTreeMap<_, _> = volumes
            .map(|volume| (volume.id.clone(), self.wall_time(volume.created_at, at)))
            .collect();
        for snapshot in self.snapshots.values() {
            if let Some(newest) = last.get_mut(&snapshot.volume) {
                *newest = self.wall_time(snapshot.at, at).max(*newest);
            }
        }
        last
    }

    /// Converts a time of the cloud to one of the wall clock at `at`, which is now.
    fn wall_time(&self, time: Timestamp, at: Now) -> Timestamp {
        at.wall - (self.now - time)
    }

    /// Returns [`Inventory::details`], which [`Self::list`] leaves out because no decision depends
    /// on them.
    #[must_use]
    pub fn details(&self, uid: &ClusterUid, at: Now) -> BTreeMap<String, Details> {
        let created = |time| Details {
            created_at: Some(self.wall_time(time, at)),
            ..Details::default()
        };
        let mut details = BTreeMap::new();
        for machine in self.machines().filter(|it| it.ownership.uid == *uid) {
            let type_name = machine.type_name.clone();
            details.insert(
                machine.id.to_string(),
                Details {
                    type_name,
                    ..created(machine.created_at)
                },
            );
        }
        for volume in self.volumes().filter(|it| it.ownership.uid == *uid) {
            let size = volume.size.clone();
            details.insert(
                volume.id.to_string(),
                Details {
                    size,
                    ..created(volume.created_at)
                },
            );
        }
        details
    }

    /// Returns the time from which listings show a change at `since`.
    fn visible_at(&self, key: Key, since: Timestamp) -> Timestamp {
        let lag = self.settings.listing_lag;
        if lag.is_zero() || self.settings.strong_listings || since + lag <= self.now {
            return Timestamp::ZERO;
        }
        // Each change has its own delay, which is the same for all clients.
        let extra = if self.now < self.faults.lag_until {
            lag
        } else {
            Duration::ZERO
        };
        let delay = mix(key ^ since.as_millis()) % (millis(lag) + 1);
        since + extra.max(Duration::from_millis(delay))
    }

    /// Calls `note` with each time at which listings change by themselves.
    pub(super) fn note_listing_changes(&self, note: &mut impl FnMut(Timestamp)) {
        note(self.faults.throttled_until);
        note(self.faults.lag_until);
        if self.faults.partial_listings > 0 {
            note(self.now + Duration::from_millis(1));
        }
        for (key, machine) in &self.machines {
            note(self.visible_at(*key, machine.created_at));
            note(self.visible_at(*key, machine.since));
            note(machine.unknown_until);
        }
        for (key, volume) in &self.volumes {
            note(self.visible_at(*key, volume.created_at));
            note(self.visible_at(*key, volume.since));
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
        let why = match self.newest_machine(member) {
            Some(machine) if machine.runs() && !machine.cloud_cut => return Ok(()),
            Some(machine) if machine.runs() => format!("{member} cannot reach the cloud"),
            _ => format!("the machine of {member} is not running"),
        };
        Err(ProviderError::new("EndpointUnreachable", why))
    }

    /// Removes a resource.
    ///
    /// # Errors
    /// When machines still use it.
    pub fn remove_resource(
        &mut self,
        uid: &ClusterUid,
        address: &Address,
    ) -> Result<(), ProviderError> {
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
            return Err(ProviderError::new(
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
    ) -> Result<(), ProviderError> {
        let found = volume_key(volume).zip(self.volume(volume));
        let Some((key, found)) = found.filter(|(_, found)| found.ownership.uid == *uid) else {
            return Err(ProviderError::new(
                "InvalidVolume.NotFound",
                format!("volume {volume} does not exist in this cluster"),
            ));
        };
        if let Some(holder) = found.state.holder()
            && self.is_live(holder)
        {
            return Err(ProviderError::new(
                "VolumeInUse",
                format!("volume {volume} is attached to {}", machine_id(holder)),
            ));
        }
        self.volumes.remove(&key);
        self.touch();
        Ok(())
    }
}

fn listed_machine(machine: &SimMachine, now: Timestamp, lags: bool) -> Machine {
    let state = if now < machine.unknown_until {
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
