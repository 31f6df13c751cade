//! Boot decisions of a machine: whether its disk may be formatted, whether Docker may start on its
//! volume, and how it joins the Swarm.

use kit_graph::sha256_hex;
use kit_model::{
    Address, BootDisk, BootDocument, ClusterState, ClusterUid, Generation, NewNodeReason, NodeId,
};
use serde::{Deserialize, Serialize};

/// Owner of a volume. This record is the first file on the volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeRecord {
    pub uid: ClusterUid,
    /// Member or slot.
    pub address: Address,
    /// Its node in the Swarm, once it has joined.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeId>,
    /// Generation of the machine that discarded the Swarm state of a removed node. Each machine
    /// does so at most once.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub discarded_by: Option<Generation>,
}

/// State of a machine before Docker starts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Found {
    /// True if a volume is mounted in the state directory.
    pub mounted: bool,
    /// Owner of the volume.
    pub record: FoundRecord,
    /// A file on the volume that does not belong to Docker or Kit.
    pub other: Option<String>,
    /// Swarm state on the disk.
    pub swarm: FoundSwarm,
    /// Current time in seconds since 1970.
    pub now_s: u64,
}

/// Record of a volume's owner.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FoundRecord {
    /// The volume has no record.
    None,
    /// The record.
    Valid(VolumeRecord),
    /// The record cannot be read, with the error.
    Unreadable(String),
}

/// Swarm state on a disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FoundSwarm {
    None,
    /// State of a node.
    Node {
        /// Node ID in its certificate.
        node: NodeId,
        /// Expiry of the certificate, in seconds since 1970.
        expires_s: u64,
        /// True if a manager's Raft state is missing.
        raft_lost: bool,
    },
    /// Unreadable state, with the error.
    Unreadable(String),
}

/// Next step of a boot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BootStep {
    /// Starts Docker, and joins the Swarm as `entry` says.
    Start {
        /// Record to write to the volume first.
        record: Option<VolumeRecord>,
        /// Way of joining the Swarm.
        entry: SwarmEntry,
    },
    /// Removes only the Swarm state on the volume, writes this record, and decides again.
    DiscardSwarm(VolumeRecord),
    /// Does not start Docker, because the node cannot return.
    StayOff(NewNodeReason),
    /// Does not start Docker, because the volume does not belong to the machine.
    Refuse(BootRefusal),
}

/// Way in which a machine joins the Swarm.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SwarmEntry {
    /// Returns as this node.
    As(NodeId),
    /// Initializes the Swarm.
    Init,
    /// Restarts the Swarm from the Raft state on its volume, as this node and the only manager.
    /// Only an operator requests it.
    ForceNewCluster(NodeId),
    /// Joins as a new node with its ticket.
    Join,
    /// Does not join a Swarm.
    NoSwarm,
}

/// Reason why Docker must not start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BootRefusal {
    /// The machine's volume is not mounted.
    NoVolume,
    /// The volume belongs to another member or cluster.
    Another(VolumeRecord),
    /// The volume has files but no owner.
    Unclaimed(String),
    /// The record of the owner cannot be read.
    Unreadable(String),
    /// The volume has the state of another node than recorded.
    AnotherNode {
        /// Recorded node.
        record: NodeId,
        /// Node on the volume.
        found: NodeId,
    },
}

/// Returns true if a quorum recovery may use the cached cluster state of a volume. One from before
/// the removal of its node is too old.
#[must_use]
pub fn may_restore(document: &BootDocument, state: &ClusterState) -> bool {
    !document.new_node || state.epoch.0 >= document.generation.0
}

/// Returns the next boot step of a machine.
#[must_use]
pub fn boot(document: &BootDocument, found: &Found) -> BootStep {
    if document.has_volume && !found.mounted {
        return BootStep::Refuse(BootRefusal::NoVolume);
    }
    let recorded = match &found.record {
        FoundRecord::Unreadable(why) => {
            return BootStep::Refuse(BootRefusal::Unreadable(why.clone()));
        }
        FoundRecord::Valid(record)
            if record.uid != document.uid || record.address != document.address =>
        {
            return BootStep::Refuse(BootRefusal::Another(record.clone()));
        }
        FoundRecord::Valid(record) => Some(record),
        FoundRecord::None => {
            // Only an empty volume may be taken over.
            let content = match &found.swarm {
                // Without a volume, the state is on the disk of the image.
                FoundSwarm::None => found.other.clone().filter(|_| document.has_volume),
                FoundSwarm::Node { node, .. } => Some(format!("the state of the node {node}")),
                FoundSwarm::Unreadable(_) => Some("the state of a Swarm".to_owned()),
            };
            match content {
                Some(what) => return BootStep::Refuse(BootRefusal::Unclaimed(what)),
                None => None,
            }
        }
    };
    let known = recorded.and_then(|record| record.node.as_ref());
    let record = |node: Option<&NodeId>| VolumeRecord {
        uid: document.uid.clone(),
        address: document.address.clone(),
        node: node.cloned(),
        discarded_by: recorded.and_then(|record| record.discarded_by),
    };
    if document.new_node
        && recorded.is_some_and(|record| record.discarded_by != Some(document.generation))
    {
        return BootStep::DiscardSwarm(VolumeRecord {
            discarded_by: Some(document.generation),
            ..record(None)
        });
    }
    match &found.swarm {
        FoundSwarm::Unreadable(why) => BootStep::Refuse(BootRefusal::Unreadable(why.clone())),
        FoundSwarm::Node { node, .. }
            if let Some(known) = known
                && known != node =>
        {
            BootStep::Refuse(BootRefusal::AnotherNode {
                record: known.clone(),
                found: node.clone(),
            })
        }
        // Docker would fail at every start.
        FoundSwarm::Node {
            raft_lost: true, ..
        } => BootStep::StayOff(NewNodeReason::RaftLost),
        FoundSwarm::Node { expires_s, .. } if *expires_s <= found.now_s => {
            BootStep::StayOff(NewNodeReason::CertificateExpired)
        }
        FoundSwarm::Node { node, .. } => BootStep::Start {
            // It was interrupted after joining.
            record: known.is_none().then(|| record(Some(node))),
            entry: SwarmEntry::As(node.clone()),
        },
        FoundSwarm::None => BootStep::Start {
            record: recorded.is_none().then(|| record(None)),
            // Never initializes another Swarm on a volume that had a node.
            entry: match document.seed && known.is_none() {
                true => SwarmEntry::Init,
                false if document.manager || !document.manager_ips.is_empty() => SwarmEntry::Join,
                false => SwarmEntry::NoSwarm,
            },
        },
    }
}

/// Returns the boot step of a manager that restarts the Swarm with `--force-new-cluster`. Docker
/// gives its node a new certificate.
#[must_use]
pub fn boot_new_cluster(document: &BootDocument, found: &Found) -> BootStep {
    let step = boot(document, found);
    let returns = matches!(
        step,
        BootStep::StayOff(NewNodeReason::CertificateExpired)
            | BootStep::Start {
                entry: SwarmEntry::As(_),
                ..
            }
    );
    match &found.swarm {
        FoundSwarm::Node { node, .. } if returns && document.manager => BootStep::Start {
            record: None,
            entry: SwarmEntry::ForceNewCluster(node.clone()),
        },
        _ => step,
    }
}

/// Label and UUID of a file system that Kit creates. They identify the member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DiskName {
    /// Label of at most 16 bytes.
    pub label: String,
    pub uuid: String,
}

impl DiskName {
    /// Returns the name for the volume of `address` in the cluster `uid`.
    #[must_use]
    pub fn of(uid: &ClusterUid, address: &Address) -> Self {
        let hash = sha256_hex(format!("{uid} {address}").as_bytes());
        let digits = hash.trim_start_matches("sha256:");
        let part = |from: usize, to: usize| digits.get(from..to).unwrap_or_default();
        // Version 8: a UUID with custom content.
        let uuid = format!(
            "{}-{}-8{}-8{}-{}",
            part(0, 8),
            part(8, 12),
            part(13, 16),
            part(17, 20),
            part(20, 32)
        );
        Self {
            label: format!("kit-{}", part(0, 12)),
            uuid,
        }
    }
}

/// Content of a disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FoundDisk {
    /// No signature, and only zeros in all samples.
    Blank,
    /// Data without a known signature.
    Written,
    /// An ext4 file system without its first superblock. A backup superblock identifies it.
    DamagedSuperblock { uuid: String },
    /// Data with a known signature.
    Signed {
        /// Type, such as ext4.
        kind: String,
        label: String,
        uuid: String,
    },
}

/// Next step for a disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DiskStep {
    /// Creates a file system and mounts it.
    Format,
    /// Mounts the existing file system.
    Mount,
    /// Does neither, for this reason.
    Refuse(String),
}

/// Returns the next step for `disk` with the content `found`. Only a new and blank disk of the
/// right size is formatted.
///
/// `name` belongs to the member, and `bytes` is the actual size. `was_mounted` is true if this
/// machine mounted the disk before: then it is not new, although the boot document still says so.
#[must_use]
pub fn disk(
    disk: &BootDisk,
    name: &DiskName,
    found: &FoundDisk,
    bytes: u64,
    was_mounted: bool,
) -> DiskStep {
    let why = match found {
        FoundDisk::Blank if was_mounted => {
            "it is blank, but this machine mounted its file system before".to_owned()
        }
        FoundDisk::Blank if !disk.is_new => {
            "it is blank, but had the state of this member before".to_owned()
        }
        FoundDisk::Blank => match disk.bytes {
            Some(expected) if expected != bytes => {
                format!("it is blank and has {bytes} bytes; the disk of this member has {expected}")
            }
            _ => return DiskStep::Format,
        },
        FoundDisk::Written => "it has data without a known file system".to_owned(),
        FoundDisk::DamagedSuperblock { uuid } if *uuid == name.uuid => {
            "its file system belongs to this member, but its first superblock is lost".to_owned()
        }
        FoundDisk::DamagedSuperblock { .. } => {
            "its ext4 file system does not belong to this member, and its first superblock is lost"
                .to_owned()
        }
        FoundDisk::Signed { kind, uuid, .. } if *uuid == name.uuid && kind == "ext4" => {
            return DiskStep::Mount;
        }
        FoundDisk::Signed { kind, label, .. } if label.starts_with("kit-") => {
            format!("it belongs to another member or cluster ({kind} with the label {label})")
        }
        FoundDisk::Signed { kind, label, .. } if label.is_empty() => {
            format!("it has {kind} data that Kit did not create")
        }
        FoundDisk::Signed { kind, label, .. } => {
            format!("it has {kind} data with the label {label} that Kit did not create")
        }
    };
    DiskStep::Refuse(why)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_S: u64 = 1_000;

    fn document(seed: bool) -> BootDocument {
        BootDocument {
            uid: "u".into(),
            address: "managers.m1".into(),
            generation: kit_model::Generation(3),
            revision: "sha256:1".into(),
            manager: true,
            manager_ips: Vec::new(),
            seed,
            has_volume: true,
            new_node: false,
            data: None,
            disk: None,
            data_disk: None,
            spot: false,
            maintenance: None,
            restores: false,
            docker_version: None,
            docker_source: None,
            health: false,
            join: None,
            creation: None,
        }
    }

    fn says(uid: &str, address: &str, node: Option<&str>) -> FoundRecord {
        let (uid, address, node) = (uid.into(), address.into(), node.map(NodeId::from));
        FoundRecord::Valid(VolumeRecord {
            uid,
            address,
            node,
            discarded_by: None,
        })
    }

    fn ours(node: Option<&str>) -> FoundRecord {
        says("u", "managers.m1", node)
    }

    fn node(id: &str, expires_s: u64, raft_lost: bool) -> FoundSwarm {
        FoundSwarm::Node {
            node: id.into(),
            expires_s,
            raft_lost,
        }
    }

    /// Describes a step, and whether a record is written first.
    fn describe(step: BootStep) -> String {
        let written = |record: &Option<VolumeRecord>| match record {
            None => String::new(),
            Some(VolumeRecord { node: None, .. }) => ", claimed".to_owned(),
            Some(VolumeRecord {
                node: Some(node), ..
            }) => format!(", written down as {node}"),
        };
        match step {
            BootStep::Start {
                record,
                entry: SwarmEntry::As(node),
            } => {
                format!("returns as {node}{}", written(&record))
            }
            BootStep::Start {
                record,
                entry: SwarmEntry::Init,
            } => {
                format!("begins{}", written(&record))
            }
            BootStep::Start {
                record,
                entry: SwarmEntry::Join,
            } => {
                format!("waits{}", written(&record))
            }
            BootStep::StayOff(reason) => format!("off: {reason}"),
            BootStep::Refuse(BootRefusal::NoVolume) => "refused: no volume".to_owned(),
            BootStep::Refuse(BootRefusal::Another(record)) => {
                format!("refused: of {} {}", record.uid, record.address)
            }
            BootStep::Refuse(BootRefusal::Unclaimed(what)) => {
                format!("refused: unclaimed with {what}")
            }
            BootStep::Refuse(BootRefusal::Unreadable(why)) => format!("refused: {why}"),
            BootStep::Refuse(BootRefusal::AnotherNode { record, found }) => {
                format!("refused: {record}, not {found}")
            }
            other => format!("{other:?}"),
        }
    }

    #[test]
    fn new_cluster_starts_only_from_own_raft_state() {
        let entered = |record: FoundRecord, swarm: FoundSwarm| {
            let found = Found {
                mounted: true,
                record,
                other: None,
                swarm,
                now_s: NOW_S,
            };
            match boot_new_cluster(&document(false), &found) {
                BootStep::Start { entry, .. } => format!("{entry:?}"),
                step => describe(step),
            }
        };
        let again = format!("{:?}", SwarmEntry::ForceNewCluster("n".into()));
        assert_eq!(entered(ours(Some("n")), node("n", NOW_S, false)), again);
        assert_eq!(entered(ours(Some("n")), node("n", NOW_S + 1, false)), again);
        assert_eq!(
            entered(ours(Some("n")), node("n", NOW_S, true)),
            "off: its Raft state is lost"
        );
        assert_eq!(
            entered(ours(Some("n")), node("o", NOW_S, false)),
            "refused: n, not o"
        );
        assert_eq!(entered(ours(None), FoundSwarm::None), "Join");
    }

    #[test]
    fn machine_without_manager_addresses_does_not_join() {
        let plain = BootDocument {
            manager: false,
            has_volume: false,
            ..document(false)
        };
        let found = Found {
            mounted: false,
            record: FoundRecord::None,
            other: None,
            swarm: FoundSwarm::None,
            now_s: NOW_S,
        };
        let enters = |document: &BootDocument| match boot(document, &found) {
            BootStep::Start { entry, .. } => entry,
            other => panic!("{other:?}"),
        };
        assert_eq!(enters(&plain), SwarmEntry::NoSwarm);
        let worker = BootDocument {
            manager_ips: vec![[10, 0, 0, 1].into()],
            ..plain
        };
        assert_eq!(enters(&worker), SwarmEntry::Join);
    }

    #[test]
    fn removed_node_state_is_discarded_once() {
        let document = BootDocument {
            new_node: true,
            ..document(false)
        };
        let found = |record, swarm| Found {
            mounted: true,
            record,
            other: None,
            swarm,
            now_s: NOW_S,
        };
        let states = [
            node("n", NOW_S + 1, false),
            node("n", NOW_S, false),
            node("n", NOW_S + 1, true),
            FoundSwarm::Unreadable("torn".to_owned()),
            // Interrupted after the removal.
            FoundSwarm::None,
        ];
        for state in states {
            let step = boot(&document, &found(ours(Some("n")), state.clone()));
            let BootStep::DiscardSwarm(record) = step else {
                panic!("{step:?} of {state:?}")
            };
            assert_eq!(
                (&record.node, record.discarded_by),
                (&None, Some(Generation(3)))
            );
            let record = FoundRecord::Valid(record);
            assert_eq!(
                describe(boot(&document, &found(record.clone(), FoundSwarm::None))),
                "waits"
            );
            // Later boots find the state of the new node.
            let again = boot(
                &document,
                &found(record.clone(), node("o", NOW_S + 1, false)),
            );
            assert_eq!(describe(again), "returns as o, written down as o");
        }
        // The volume of another cluster, or one without an owner, is not changed.
        assert_eq!(
            describe(boot(
                &document,
                &found(says("v", "managers.m1", None), FoundSwarm::None)
            )),
            "refused: of v managers.m1"
        );
        let unclaimed = boot(
            &document,
            &found(FoundRecord::None, node("n", NOW_S + 1, false)),
        );
        assert_eq!(
            describe(unclaimed),
            "refused: unclaimed with the state of the node n"
        );
    }

    #[test]
    fn boot_depends_on_volume_and_swarm_state() {
        use FoundRecord::None as Nothing;
        let (fresh, old) = (NOW_S + 1, NOW_S);
        let empty = FoundSwarm::None;
        let torn = |why: &str| FoundSwarm::Unreadable(why.to_owned());
        let table = [
            // owner, Swarm state, other files; the first manager, other machines
            (
                Nothing,
                empty.clone(),
                None,
                ["begins, claimed", "waits, claimed"],
            ),
            (ours(None), empty.clone(), None, ["begins", "waits"]),
            (
                ours(None),
                empty.clone(),
                Some("image"),
                ["begins", "waits"],
            ),
            (
                ours(Some("n")),
                empty.clone(),
                Some("image"),
                ["waits", "waits"],
            ),
            (
                ours(Some("n")),
                node("n", fresh, false),
                Some("image"),
                ["returns as n", "returns as n"],
            ),
            (
                ours(None),
                node("n", fresh, false),
                None,
                ["returns as n, written down as n"; 2],
            ),
            (
                ours(Some("n")),
                node("o", fresh, false),
                None,
                ["refused: n, not o"; 2],
            ),
            (
                ours(Some("n")),
                node("n", old, false),
                None,
                ["off: its certificate expired while it was away"; 2],
            ),
            (
                ours(Some("n")),
                node("n", fresh, true),
                None,
                ["off: its Raft state is lost"; 2],
            ),
            (
                ours(Some("n")),
                node("o", old, true),
                None,
                ["refused: n, not o"; 2],
            ),
            (ours(Some("n")), torn("torn"), None, ["refused: torn"; 2]),
            (
                Nothing,
                empty.clone(),
                Some("a.txt"),
                ["refused: unclaimed with a.txt"; 2],
            ),
            (
                Nothing,
                node("n", fresh, false),
                None,
                ["refused: unclaimed with the state of the node n"; 2],
            ),
            (
                Nothing,
                torn("torn"),
                None,
                ["refused: unclaimed with the state of a Swarm"; 2],
            ),
            (
                says("v", "managers.m1", Some("n")),
                node("n", fresh, false),
                None,
                ["refused: of v managers.m1"; 2],
            ),
            (
                says("u", "managers.m2", None),
                empty.clone(),
                None,
                ["refused: of u managers.m2"; 2],
            ),
            (
                FoundRecord::Unreadable("cut off".to_owned()),
                empty,
                None,
                ["refused: cut off"; 2],
            ),
        ];
        for (record, swarm, other, [seed, any]) in table {
            let other = other.map(str::to_owned);
            let found = Found {
                mounted: true,
                record,
                other,
                swarm,
                now_s: NOW_S,
            };
            assert_eq!(
                describe(boot(&document(true), &found)),
                seed,
                "a seed with {found:?}"
            );
            assert_eq!(describe(boot(&document(false), &found)), any, "{found:?}");
            // Without its volume, the machine refuses.
            let found = Found {
                mounted: false,
                ..found
            };
            assert_eq!(
                describe(boot(&document(true), &found)),
                "refused: no volume",
                "{found:?}"
            );
            let without = BootDocument {
                has_volume: false,
                ..document(false)
            };
            let any = if any == "refused: unclaimed with a.txt" {
                "waits, claimed"
            } else {
                any
            };
            assert_eq!(
                describe(boot(&without, &found)),
                any,
                "a machine without a volume, {found:?}"
            );
        }
    }
}

#[cfg(test)]
mod disk_tests {
    use super::*;

    const BYTES: u64 = 1 << 30;

    fn describe(step: DiskStep) -> String {
        match step {
            DiskStep::Format => "format".to_owned(),
            DiskStep::Mount => "mount".to_owned(),
            DiskStep::Refuse(why) => why,
        }
    }

    #[test]
    fn only_new_blank_disks_are_formatted() {
        let name = DiskName::of(&"u".into(), &"managers.m1".into());
        let signed = |kind: &str, label: &str, uuid: &str| FoundDisk::Signed {
            kind: kind.into(),
            label: label.into(),
            uuid: uuid.into(),
        };
        let damaged_superblock = |uuid: &str| FoundDisk::DamagedSuperblock { uuid: uuid.into() };
        let other = DiskName::of(&"u".into(), &"managers.m2".into());
        let (blank, mounted) = (
            "it is blank, but had",
            "it is blank, but this machine mounted",
        );
        let table = [
            // content; the step for a new disk, a formed one, and one that this machine mounted
            // before
            (FoundDisk::Blank, ["format", blank, mounted]),
            (FoundDisk::Written, ["without a known file system"; 3]),
            (
                damaged_superblock(&name.uuid),
                ["belongs to this member, but"; 3],
            ),
            (
                damaged_superblock(&other.uuid),
                ["does not belong to this member"; 3],
            ),
            (signed("ext4", &name.label, &name.uuid), ["mount"; 3]),
            (
                signed("xfs", &name.label, &name.uuid),
                ["another member"; 3],
            ),
            (
                signed("ext4", &other.label, &other.uuid),
                ["another member"; 3],
            ),
            (signed("ext4", "", "x"), ["has ext4 data that"; 3]),
            (
                signed("ext4", "data", "x"),
                ["ext4 data with the label data"; 3],
            ),
            (signed("gpt", "", ""), ["has gpt data"; 3]),
        ];
        for (found, expected) in table {
            let ownership = [(true, false), (false, false), (true, true)];
            for ((is_new, was_mounted), expected) in ownership.into_iter().zip(expected) {
                let it = BootDisk {
                    serial: "s".into(),
                    device: None,
                    bytes: None,
                    is_new,
                };
                let step = describe(disk(&it, &name, &found, BYTES, was_mounted));
                assert!(step.contains(expected), "{found:?}, new: {is_new}: {step}");
            }
        }
    }

    #[test]
    fn blank_disk_of_another_size_is_refused() {
        let name = DiskName::of(&"u".into(), &"managers.m1".into());
        let it = BootDisk {
            serial: "s".into(),
            device: None,
            bytes: Some(BYTES),
            is_new: true,
        };
        assert_eq!(
            disk(&it, &name, &FoundDisk::Blank, BYTES, false),
            DiskStep::Format
        );
        let step = describe(disk(&it, &name, &FoundDisk::Blank, BYTES - 1, false));
        assert!(
            step.contains("1073741823 bytes; the disk of this member has 1073741824"),
            "{step}"
        );
        // A file system with the member's name is mounted, even if an operator enlarged the volume.
        let own = FoundDisk::Signed {
            kind: "ext4".into(),
            label: name.label.clone(),
            uuid: name.uuid.clone(),
        };
        assert_eq!(disk(&it, &name, &own, 2 * BYTES, false), DiskStep::Mount);
    }

    #[test]
    fn disk_name_identifies_member_and_cluster() {
        let name = DiskName::of(&"u".into(), &"managers.m1".into());
        assert_eq!((name.label.len(), name.uuid.len()), (16, 36));
        assert_ne!(name, DiskName::of(&"v".into(), &"managers.m1".into()));
        assert_ne!(name, DiskName::of(&"u".into(), &"managers.m2".into()));
    }
}
