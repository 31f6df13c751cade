//! The machines that boot next to the first manager. They follow from the first revision alone, so
//! the operator can request them before the first cluster state records their operations (I11).

use kit_model::{
    Address, Batch, ClusterState, Generation, GroupSpec, Operation, OperationKind, Phase, Role,
    Spec, Timestamp,
};

use crate::repair::leader_request;

/// Maximum number of operations and batches of other groups than the managers. They must fit into
/// the cluster state, and leave room for repairs.
const MAX_RECORDS: usize = 16;

/// Maximum number of slots in one batch, as in a lease. Their tickets expire together.
const MAX_SLOTS: usize = 500;

/// Returns the members and slots whose first machine the operator requests, the managers first.
/// The leader creates all others. The `setup` of an ensemble needs the leader's orders.
pub(crate) fn first_machines(spec: &Spec) -> Vec<Address> {
    records(spec).flatten().collect()
}

/// Returns the addresses of each record: one member, or the first slots of a group.
fn records(spec: &Spec) -> impl Iterator<Item = Vec<Address>> {
    let alone = |member: &Address| vec![member.clone()];
    let of_group = move |group: &GroupSpec| match group.members.as_slice() {
        [] => vec![group.addresses().take(MAX_SLOTS).collect()],
        members => members.iter().map(alone).collect(),
    };
    let others = spec
        .groups
        .values()
        .filter(|group| matches!(group.role, Role::Worker | Role::Plain) && group.count > 0)
        .flat_map(of_group);
    spec.managers()
        .iter()
        .skip(1)
        .map(alone)
        .chain(others.take(MAX_RECORDS))
}

/// Adds the operations of these machines to the first cluster state. The leader then continues as
/// after another leader: it waits for those that exist, and repeats the requests of the others.
pub(crate) fn adopt_first_machines(state: &mut ClusterState, spec: &Spec, now: Timestamp) {
    let operation = Operation::new(
        OperationKind::Create,
        Phase::Join,
        Generation(0),
        spec.revision.clone(),
        now,
    );
    for addresses in records(spec) {
        let first = addresses.first();
        let Some(request) =
            first.and_then(|first| leader_request(&state.uid, spec, first, Generation(0)))
        else {
            continue;
        };
        let mut operation = operation.clone();
        if spec.members.contains_key(&request.address) {
            operation.request_hash = Some(request.hash);
            state.operations.insert(request.address, operation);
        } else if let Some(slots) = request
            .address
            .slot()
            .zip(addresses.last().and_then(Address::slot))
        {
            state.batches.push(Batch {
                operation,
                group: request.address.group().to_owned(),
                slots: vec![slots],
                request: request.hash,
                request_slot: slots.0,
            });
        }
    }
}
