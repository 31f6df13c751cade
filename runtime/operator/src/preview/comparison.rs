//! Comparison of two revisions without a cluster, as `kitc diff` shows it.

use kit_graph::Graph;
use kit_model::{
    Address, ClusterState, ClusterUid, ContentHash, Generation, Inventory, LiveResource, Machine,
    MachineState, OwnershipTags, Spec, Token, Volume, VolumeState,
};
use kit_provider::{Registry, Revision};

use super::state_after_commit;
use super::values::changed_values;
use crate::{DryRun, Result};

/// The ID of the cluster that a comparison assumes.
const UID: &str = "assumed";

/// Returns the part of a plan that follows from two revisions alone: the changes that `new` makes
/// to a healthy cluster that is up to date with `old`, or that does not exist. An autoscaled group
/// has its minimum. A refused plan has no changes.
///
/// # Errors
/// If a graph cannot be applied.
pub fn compare(old: Option<&Graph>, new: &Graph, providers: &Registry) -> Result<DryRun> {
    let (new, old) = (Revision::of(new)?, old.map(Revision::of).transpose()?);
    let mut inventory = old
        .as_ref()
        .map(|old| inventory_of(&old.spec))
        .unwrap_or_default();
    inventory.self_reported = providers.has_hosts(&new.spec.provider.kind);
    let Some(old) = old else {
        return Ok(DryRun::new(&new.spec, None, &inventory).at_current_addresses());
    };
    let state = ClusterState::first(UID.into(), old.spec.revision.clone());
    let next = state_after_commit(&state, &old.spec, &new.spec);
    let scaled = new.spec.scaled(next.as_ref().unwrap_or(&state));
    let mut plan = DryRun::new(&scaled, Some((&state, &old.spec)), &inventory);
    plan.values = changed_values(&old, &new);
    if let Err(error) = next {
        plan.refuse(error);
        plan.changes.clear();
    }
    Ok(plan.at_current_addresses())
}

/// Returns the listing of a cluster that is up to date with `spec`. Each ID is an address.
fn inventory_of(spec: &Spec) -> Inventory {
    let uid = ClusterUid::from(UID);
    let tags = |address: &Address, content: &ContentHash| OwnershipTags {
        uid: uid.clone(),
        address: address.clone(),
        generation: Generation(0),
        content: content.clone(),
        token: Token::of_generation(&uid, address, Generation(0)),
    };
    let addresses = spec.groups.values().flat_map(|group| group.addresses());
    let machines = addresses.filter_map(|address| {
        Some(Machine {
            id: address.as_str().into(),
            ownership: tags(&address, spec.content_of(&address)?),
            state: MachineState::Running,
            ip: spec.ip_of(&address),
        })
    });
    let volumes = spec.volumes().map(|volume| Volume {
        id: volume.address.as_str().into(),
        ownership: tags(&volume.address, &volume.member.content),
        state: VolumeState::Available,
        formed: true,
    });
    let resources = spec.resources.iter().map(|resource| LiveResource {
        id: resource.address.as_str().into(),
        address: resource.address.clone(),
        content: resource.content.clone(),
        ready: true,
    });
    Inventory {
        machines: machines.collect(),
        volumes: volumes.collect(),
        resources: resources.collect(),
        complete: true,
        ..Inventory::default()
    }
}
