//! Comparison of two revisions without a cluster, as `kitc diff` shows it.

use kit_graph::Graph;
use kit_model::{
    Address, ClusterState, ClusterUid, ContentHash, Generation, Inventory, LiveResource, Machine,
    MachineState, OwnershipTags, Plan, Spec, Token, Volume, VolumeState, Wording,
};
use kit_planner::ChangeRefused;
use kit_provider::{Registry, Revision};
use kit_system::OperatorError;

use crate::apply::refused;
use crate::dry_run::{DryRun, Refusal, changed_values, dry_run_of};

/// The ID of the cluster that a comparison assumes.
const UID: &str = "assumed";

/// Returns the part of a plan that follows from two revisions alone: the changes that `new` makes
/// to a healthy cluster that is up to date with `old`, or that does not exist. An autoscaled group
/// has its minimum. A refused plan has no changes.
///
/// # Errors
/// If a graph cannot be applied.
pub fn compare(
    old: Option<&Graph>,
    new: &Graph,
    providers: &Registry,
) -> Result<DryRun, OperatorError> {
    let revision = Revision::of(new)?;
    let has_hosts = providers.has_hosts(&revision.spec.provider.kind);
    let committed = old.map(Revision::of).transpose()?.map(|old| old.spec);
    let committed = committed.as_deref();
    let state = committed.map(|spec| ClusterState::first(UID.into(), spec.revision.clone()));
    let next = state.as_ref().zip(committed).map(|(state, committed)| {
        kit_planner::commit_revision(state, &state.revision, committed, &revision.spec)
    });
    let revision = match &next {
        Some(Ok(next)) => Revision {
            spec: revision.spec.scaled(next),
            ..revision
        },
        _ => revision,
    };
    let inventory = committed.map(inventory_of).unwrap_or_default();
    let mut plan = dry_run_of(
        &revision,
        state.as_ref(),
        committed,
        &inventory,
        Plan::default(),
        has_hosts,
    );
    plan.values = old.map(|old| changed_values(old, new)).unwrap_or_default();
    match next {
        None | Some(Ok(_) | Err(ChangeRefused::NothingChanged)) => {}
        Some(Err(refusal)) => {
            plan.refused = Some(Refusal::new(refused(refusal), &plan.missing_moves));
            plan.changes.clear();
        }
    }
    for change in plan.changes.iter_mut().filter(|_| has_hosts) {
        change.why = Wording::Hosts.translate(&change.why);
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
