//! Fake provider. It has all machines of a cluster except some workers, and never creates them, so
//! controllers request them again and again.

use std::io::Write as _;
use std::net::IpAddr;
use std::time::Duration;

use async_trait::async_trait;
use kit_model::{
    Address, Admission, Attachment, Authority, Call, CallError, ClusterClaim, ClusterUid,
    ContentHash, ErrorClass, Generation, Inventory, LiveResource, Machine, MachineId, MachineState,
    Outcome, OwnershipTags, Provider, ProviderError, ResourceId, Spec, Token, Volume, VolumeId,
    VolumeState,
};
use kit_system::clock::{Clock as _, SystemClock};
use tokio::time::sleep;

/// Maximum delay before a request is sent, in milliseconds. Longer than a lease.
const SLOWEST_MS: u64 = 12_000;

/// Provider of one cluster, as seen by one process.
pub(crate) struct Cloud {
    pub(crate) uid: ClusterUid,
    pub(crate) spec: Spec,
}

impl Cloud {
    fn ownership(&self, address: &Address, content: &ContentHash) -> OwnershipTags {
        let generation = Generation(0);
        let token = Token::of_generation(&self.uid, address, generation);
        OwnershipTags {
            uid: self.uid.clone(),
            address: address.clone(),
            generation,
            content: content.clone(),
            token,
        }
    }

    fn machine(&self, address: &Address, content: &ContentHash, ip: Option<IpAddr>) -> Machine {
        let id = MachineId::new(format!("i-{address}"));
        Machine {
            id,
            ownership: self.ownership(address, content),
            state: MachineState::Running,
            ip,
        }
    }
}

#[async_trait]
impl Provider for Cloud {
    async fn cluster_claim(&self, _: &str) -> Result<Option<ClusterClaim>, ProviderError> {
        Ok(Some(ClusterClaim {
            uid: self.uid.clone(),
        }))
    }

    async fn claim_cluster(&self, _: &str, uid: ClusterUid) -> Result<ClusterClaim, ProviderError> {
        Ok(ClusterClaim { uid })
    }

    async fn release_cluster(&self, _: &str, _: &ClusterUid) -> Result<(), ProviderError> {
        Ok(())
    }

    async fn list(&self, _: &ClusterUid, _: &[IpAddr]) -> Result<Inventory, ProviderError> {
        let mut found = Inventory {
            complete: true,
            strong: true,
            at: SystemClock.now(),
            ..Inventory::default()
        };
        for member in self.spec.members.values() {
            let machine = self.machine(&member.address, &member.content, member.ip);
            let held = VolumeState::Held(Attachment {
                machine: machine.id.clone(),
                attached: true,
            });
            let ownership = self.ownership(&member.address, &member.content);
            let id = VolumeId::new(format!("vol-{}", member.address));
            found.volumes.push(Volume {
                id,
                ownership,
                state: held,
                formed: true,
            });
            found.machines.push(machine);
        }
        let workers = &self.spec.groups["workers"];
        found
            .machines
            .push(self.machine(&Address::of_slot("workers", 1), &workers.content, None));
        for resource in &self.spec.resources {
            let (address, content) = (resource.address.clone(), resource.content.clone());
            found.resources.push(LiveResource {
                id: ResourceId::new("net-1"),
                address,
                content,
                ready: true,
            });
        }
        Ok(found)
    }

    /// Prints each request, and whether the lease allowed it.
    async fn send(&self, _: &ClusterUid, call: &Call, admission: Admission<'_>) -> Outcome {
        let Authority::Lease(epoch) = call.authority else {
            panic!("{call:?} without a lease")
        };
        // Simulates slow credentials, so that some requests check their lease after it has expired.
        sleep(Duration::from_millis(call.id.0 * 1_709 % SLOWEST_MS)).await;
        let admitted = admission();
        let at = SystemClock.now().boot;
        let verdict = if admitted.is_ok() { "SENT" } else { "HELD" };
        let _ = writeln!(
            std::io::stdout(),
            "{verdict} {epoch} {} {} {}",
            at.as_millis(),
            call.address,
            call.action.verb()
        );
        match admitted {
            Err(why) => Outcome::NotSent(why.to_string()),
            Ok(()) => Outcome::Refused(CallError {
                class: ErrorClass::NotYet,
                code: "Busy".to_owned(),
                message: "later".to_owned(),
            }),
        }
    }

    async fn remove_resource(&self, _: &ClusterUid, _: &Address) -> Result<(), ProviderError> {
        Ok(())
    }

    async fn remove_volume(&self, _: &ClusterUid, _: &VolumeId) -> Result<(), ProviderError> {
        Ok(())
    }
}
