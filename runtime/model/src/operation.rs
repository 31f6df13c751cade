//! Open operations and their phases, as the cluster state stores them.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::{
    Address, Availability, ContentHash, Generation, MachineId, OwnershipTags, RevisionId, Timestamp,
};

/// Open operation of a member or slot, or of all slots of a [`Batch`]. Any leader continues it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Operation {
    /// Reason of its start. It never changes within a generation.
    pub kind: OperationKind,
    pub phase: Phase,
    /// Generation of the machine that it creates: the epoch of the write that started it.
    pub generation: Generation,
    /// Revision of the machine that it creates.
    pub revision: RevisionId,
    /// Hash of the creation, once it is planned. A controller that renders another request does not
    /// send it.
    #[serde(rename = "request", default, skip_serializing_if = "Option::is_none")]
    pub request_hash: Option<ContentHash>,
    /// Machines to terminate. No other machine is ever terminated or loses its volume.
    #[serde(
        default,
        rename = "condemned",
        skip_serializing_if = "BTreeSet::is_empty"
    )]
    pub pending_termination: BTreeSet<MachineId>,
    /// Availability of the node before it was drained.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub availability: Option<Availability>,
    /// Start by the clock of the controller.
    #[serde(rename = "begun_wall_ms")]
    pub begun_at: Timestamp,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum OperationKind {
    /// Creates a new member.
    Create,
    /// Repairs or replaces a member that is down.
    Repair,
    /// Replaces an outdated machine.
    #[serde(rename = "roll")]
    Update,
    /// Removes a member that the revision no longer has, or the second machine of a slot.
    #[serde(rename = "retire")]
    Remove,
}

/// Progress of an operation. A phase is committed before its requests are sent.
/// `docs/contributing/architecture.md` draws the transitions.
///
/// A *successor* has the operation's generation, and a *former machine* has a lower one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// Kit creates the successors next to the former machines. That of a member does not start yet.
    Surge,
    /// A manager that the revision removes loses its vote.
    Demote,
    /// Connections and tasks leave the former machine.
    Drain,
    /// Kit reboots the machine. The request may never have been sent.
    Reboot,
    /// The provider has confirmed the reboot, and Kit waits for the node.
    Rebooted,
    /// The former machine is pending termination.
    Terminate,
    /// No machine exists. Kit prepares the volume, and then requests a machine.
    Create,
    /// A machine is requested or runs. Kit waits until its node is ready and its tasks are back.
    Join,
    /// The former machine stays, and its node gets its availability back.
    #[serde(alias = "cancel")]
    Undo,
    /// The machine stays, and its node gets labels or an availability that stop some of its tasks.
    Evict,
}

/// One operation for many slots of a group, so that thousands of workers need a few bytes. The
/// batch of an update is a *wave*; a group has at most one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, derive_more::Deref)]
#[serde(deny_unknown_fields)]
pub struct Batch {
    #[deref]
    pub operation: Operation,
    pub group: String,
    /// Ascending ranges of slots that include both ends.
    pub slots: Vec<(u32, u32)>,
    /// Hash of the request for `request_slot`. The requests of a batch differ only in their slots.
    pub request: ContentHash,
    pub request_slot: u32,
}

impl Operation {
    /// Creates an operation without requests.
    #[must_use]
    pub const fn new(
        kind: OperationKind,
        phase: Phase,
        generation: Generation,
        revision: RevisionId,
        begun_at: Timestamp,
    ) -> Self {
        Self {
            kind,
            phase,
            generation,
            revision,
            request_hash: None,
            pending_termination: BTreeSet::new(),
            availability: None,
            begun_at,
        }
    }

    #[must_use]
    pub fn is_update(&self) -> bool {
        self.kind == OperationKind::Update
    }

    /// True from the decision to reboot the machine until the next phase.
    #[must_use]
    pub const fn reboots(&self) -> bool {
        matches!(self.phase, Phase::Reboot | Phase::Rebooted)
    }

    /// True if it reboots or terminates a machine.
    #[must_use]
    pub fn stops_machine(&self) -> bool {
        self.reboots() || !self.pending_termination.is_empty()
    }

    /// Returns the phase, if the machine with these tags is a former one.
    #[must_use]
    pub fn phase_of_former(&self, machine: &OwnershipTags) -> Option<Phase> {
        (machine.generation < self.generation).then_some(self.phase)
    }
}

impl Batch {
    #[must_use]
    pub fn is_wave(&self) -> bool {
        self.is_update()
    }

    /// Returns the addresses of its slots.
    pub fn addresses(&self) -> impl Iterator<Item = Address> + '_ {
        self.slots
            .iter()
            .flat_map(|&(first, last)| first..=last)
            .map(|slot| Address::of_slot(&self.group, slot))
    }
}

/// Converts the operations of a cluster state from before format 12, which have no phase. A
/// cached copy may be converted already.
pub(crate) fn add_phases(state: &mut Value) {
    let operations = state.get_mut("operations").and_then(Value::as_object_mut);
    for operation in operations
        .into_iter()
        .flat_map(Map::values_mut)
        .filter_map(Value::as_object_mut)
    {
        let [reboots, is_confirmed] =
            ["rebooted", "reboot_confirmed"].map(|flag| operation.remove(flag).is_some());
        let phase = match operation.get("kind").and_then(Value::as_str) {
            _ if operation.contains_key("request") => "join",
            _ if is_confirmed => "rebooted",
            _ if reboots => "reboot",
            _ if operation.contains_key("condemned") => "terminate",
            Some("roll" | "retire") => "drain",
            _ => "join",
        };
        operation.entry("phase").or_insert(phase.into());
    }
    let batches = state.get_mut("waves").and_then(Value::as_array_mut);
    for batch in batches
        .into_iter()
        .flatten()
        .filter_map(Value::as_object_mut)
    {
        let fields = ["kind", "generation", "revision", "begun_wall_ms"];
        let mut operation = Map::from_iter(
            fields
                .into_iter()
                .filter_map(|field| batch.remove_entry(field)),
        );
        let stage = batch.remove("stage");
        if stage.as_ref().is_some_and(|stage| stage != "surge") {
            operation.insert("availability".to_owned(), "active".into());
        }
        operation.insert("phase".to_owned(), stage.unwrap_or("join".into()));
        batch.entry("operation").or_insert(operation.into());
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{ClusterState, LAYOUT_FORMAT};

    /// Reads a cluster state with these fields, as the versions before format 12 wrote it.
    fn former_state(fields: Value) -> ClusterState {
        let state = json!({"format": 8, "uid": "u", "epoch": 5, "permit": "open", "revision": "r"});
        ClusterState::from_bytes(merged(state, fields).to_string().as_bytes()).unwrap()
    }

    fn merged(mut base: Value, fields: Value) -> Value {
        base.as_object_mut()
            .unwrap()
            .extend(fields.as_object().unwrap().clone());
        base
    }

    fn update(fields: Value) -> Value {
        merged(
            json!({"kind": "roll", "generation": 5, "revision": "r", "begun_wall_ms": 1}),
            fields,
        )
    }

    #[test]
    fn open_operation_of_the_former_format_gets_its_phase() {
        for (fields, phase) in [
            (json!({"availability": "active"}), Phase::Drain),
            (json!({"condemned": ["i-1"]}), Phase::Terminate),
            (json!({"condemned": ["i-1"], "request": "h"}), Phase::Join),
            (json!({"kind": "repair", "rebooted": true}), Phase::Reboot),
            (
                json!({"rebooted": true, "reboot_confirmed": true}),
                Phase::Rebooted,
            ),
        ] {
            let state = former_state(json!({"operations": {"db.a": update(fields)}}));
            assert_eq!(state.intent(&"db.a".into()).unwrap().phase, phase);
        }
    }

    #[test]
    fn cancelled_wave_of_the_former_format_gives_its_nodes_back() {
        let wave = update(json!({
            "stage": "cancel", "group": "web", "slots": [[1, 2]], "request": "h", "request_slot": 1,
        }));
        let state =
            ClusterState::from_bytes(&former_state(json!({"waves": [wave]})).to_bytes().unwrap())
                .unwrap();
        let operation = state.intent(&"web.2".into()).unwrap();
        assert_eq!(
            (state.format, operation.phase, operation.availability),
            (LAYOUT_FORMAT, Phase::Undo, Some(Availability::Active))
        );
    }

    #[test]
    fn write_during_an_operation_keeps_format_16() {
        let operation = update(json!({"phase": "drain"}));
        let state = former_state(json!({"format": 16, "operations": {"db.a": operation}}));
        assert_eq!(
            ClusterState::from_bytes(&state.to_bytes().unwrap()).unwrap(),
            state
        );
    }

    #[test]
    fn pause_of_an_idle_cluster_keeps_the_former_format() {
        let bytes = former_state(json!({"paused": "upgrade"}))
            .to_bytes()
            .unwrap();
        assert_eq!(ClusterState::from_bytes(&bytes).unwrap().format, 8);
    }
}
