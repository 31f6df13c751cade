//! Facts that a machine reports about itself. Kit shows them. The planner uses only
//! [`NodeContents`], to protect the data on that machine.

use serde::{Deserialize, Serialize};

use crate::{FloatingIpFacts, MeshFacts, NetworkFacts, NodeContents};

/// Share of a disk's space or inodes from which Kit warns, in percent.
pub const DISK_WARNING_PERCENT: u32 = 80;

/// Free space below which a disk counts as full, in bytes: the size of a small image, or of four
/// files of the Raft log.
const FULL_BELOW_BYTES: u64 = 256 << 20;

/// The same for inodes. A small image has several thousand files.
const FULL_BELOW_INODES: u64 = 1000;

/// Maximum number of disks: that of Docker, and that of containerd.
const MAX_DISKS: usize = 2;

/// Maximum length of a version or a path.
const MAX_TEXT_CHARS: usize = 64;

/// Facts of one machine. Unknown fields are ignored, so that newer machines can add some.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MachineFacts {
    /// File systems with Docker's data.
    pub disks: Vec<DiskFacts>,
    /// Release of the running kernel.
    pub kernel: String,
    /// Hash of the operators' SSH keys that it has. `None` until the leader has sent them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub authorized_keys: Option<crate::ContentHash>,
    /// Version of Docker. None if Docker does not answer.
    pub docker: Option<String>,
    /// Version of `kitc`.
    pub kitc: String,
    /// MTU of the interface through which the machine reaches the managers.
    pub mtu: Option<u32>,
    /// True if the package manager asks for a reboot, or has replaced the running Docker.
    pub reboot_required: bool,
    /// True if Docker does not use the store that has its earlier images and containers.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub hides_images: bool,
    /// True if its last boot could not install the declared Docker, and started the former one.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_failed_installation: bool,
    /// True if Docker runs as a manager, and its Raft directory is gone.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub lacks_raft_state: bool,
    /// Bytes of its volumes that lie beyond the end of their file systems: a volume has grown, and
    /// its file system has not. 0 if the machine mounts no disk, and from earlier versions.
    pub unused_volume_bytes: u64,
    /// Results of its probes. None from earlier versions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub network: Option<NetworkFacts>,
    pub mesh: MeshFacts,
    /// Results of the probes of its work. None from earlier versions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub probes: Option<crate::ProbeFacts>,
    /// A manager keeps this only in its memory. None from earlier versions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub witness: Option<crate::WitnessReport>,
    /// None unless it knows a floating IP of its group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub floating_ip: Option<FloatingIpFacts>,
    /// Those after the first one, which earlier versions do not know.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub other_floating_ips: Vec<FloatingIpFacts>,
    /// Its containers and volumes. None until Docker has answered, and from earlier versions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub contents: Option<NodeContents>,
    /// Backups of its services. None from earlier versions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backups: Option<crate::BackupFacts>,
}

/// Usage of one file system.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskFacts {
    /// Directory of Docker or containerd on it.
    pub path: String,
    pub bytes: Usage,
    /// The total is 0 on file systems without a fixed number of inodes, such as Btrfs.
    pub inodes: Usage,
}

/// Total and free amount of bytes or inodes. Blocks that only root may use are part of neither.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    pub total: u64,
    pub free: u64,
}

impl Usage {
    /// Returns the used share in percent, rounded up as by `df`.
    #[must_use]
    pub fn percent(self) -> u32 {
        let used = u128::from(self.total.saturating_sub(self.free));
        u32::try_from((used * 100).div_ceil(self.total.max(1).into())).unwrap_or(100)
    }

    fn is_nearly_gone(self, limit: u64) -> bool {
        self.percent() >= DISK_WARNING_PERCENT && self.free < limit
    }
}

impl DiskFacts {
    /// Returns the used share of its space or of its inodes, whichever is larger.
    #[must_use]
    pub fn percent(&self) -> u32 {
        self.bytes.percent().max(self.inodes.percent())
    }

    /// True if Docker may fail to start a container.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.bytes.is_nearly_gone(FULL_BELOW_BYTES) || self.inodes.is_nearly_gone(FULL_BELOW_INODES)
    }
}

impl MachineFacts {
    /// Returns its report about each floating IP.
    pub fn floating_ips(&self) -> impl Iterator<Item = &FloatingIpFacts> {
        self.floating_ip.iter().chain(&self.other_floating_ips)
    }

    /// Returns the disk that needs attention first.
    #[must_use]
    pub fn fullest_disk(&self) -> Option<&DiskFacts> {
        self.disks
            .iter()
            .max_by_key(|disk| (disk.is_full(), disk.percent()))
    }

    /// Limits the size, and keeps only the characters of versions and paths. The texts are
    /// untrusted, and reach terminals, chats and the labels of metrics.
    #[must_use]
    pub fn sanitized(mut self) -> Self {
        self.disks.truncate(MAX_DISKS);
        self.other_floating_ips
            .truncate(crate::floating_ip::MAX_FLOATING_IPS);
        let paths = self.disks.iter_mut().map(|disk| &mut disk.path);
        let versions = [&mut self.kernel, &mut self.kitc];
        for text in paths.chain(versions).chain(&mut self.docker) {
            text.retain(|one| one.is_ascii_alphanumeric() || "./-_+~".contains(one));
            text.truncate(MAX_TEXT_CHARS);
        }
        self.disks.dedup_by(|one, other| one.path == other.path);
        self.network = self.network.map(NetworkFacts::sanitized);
        self.authorized_keys
            .take_if(|hash| hash.as_str().len() > MAX_TEXT_CHARS);
        self.mesh = self.mesh.sanitized();
        self.probes = self.probes.map(crate::ProbeFacts::sanitized);
        self.witness = self.witness.map(crate::WitnessReport::sanitized);
        self.backups = self.backups.map(crate::BackupFacts::sanitized);
        self.contents = self.contents.map(NodeContents::sanitized);
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    fn disk(bytes: (u64, u64), inodes: (u64, u64)) -> DiskFacts {
        let usage = |(free, total)| Usage { total, free };
        DiskFacts {
            path: "/var/lib/docker".to_owned(),
            bytes: usage(bytes),
            inodes: usage(inodes),
        }
    }

    #[test]
    fn disk_is_full_without_space_or_without_inodes() {
        assert!(disk((0, 20 * GIB), (5000, 9000)).is_full());
        assert!(disk((19 * GIB, 20 * GIB), (3, 9000)).is_full());
        let large = disk((10 * GIB, 1000 * GIB), (5000, 9000));
        assert_eq!((large.percent(), large.is_full()), (99, false));
    }

    #[test]
    fn file_system_without_a_number_of_inodes_is_not_full() {
        let btrfs = disk((15 * GIB, 20 * GIB), (0, 0));
        assert_eq!((btrfs.percent(), btrfs.is_full()), (25, false));
    }

    #[test]
    fn impossible_numbers_give_a_share() {
        assert_eq!(disk((u64::MAX, 1), (0, u64::MAX)).percent(), 100);
    }

    #[test]
    fn sanitized_facts_are_small_and_have_no_markup() {
        let facts = MachineFacts {
            disks: vec![disk((1, 2), (1, 2)); 30],
            kernel: "6.12\u{1b}[2J <!here>\n".to_owned(),
            docker: Some("é9".repeat(500)),
            ..MachineFacts::default()
        }
        .sanitized();
        assert_eq!(facts.disks.len(), 1);
        assert_eq!(facts.kernel, "6.122Jhere");
        assert_eq!(facts.docker, Some("9".repeat(MAX_TEXT_CHARS)));
    }
}
