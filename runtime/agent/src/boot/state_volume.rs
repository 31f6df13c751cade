//! Docker's data directory: checks if a volume is mounted there, and to which member it belongs.

use std::path::{Path, PathBuf};
use std::{fs, io};

use itertools::Itertools as _;
use kit_model::BootDocument;
use kit_planner::{Found, FoundRecord, FoundSwarm, VolumeRecord};
use kit_swarm::node_on_disk;
use kit_system::atomic_file;
use kit_system::atomic_file::if_exists;
use kit_system::clock::{Clock as _, SystemClock};
use kit_system::mounts::is_mounted;

use crate::error::{BootError, ErrorKind, ResultExt as _};

/// File on a volume with its member.
pub(crate) const RECORD: &str = "kit/volume.json";

/// Maximum size of this file, in bytes. It has three names.
const MAX_RECORD_BYTES: usize = 16 << 10;

/// File that a volume has from its first record until its first node.
const BLANK: &str = "kit/blank";

/// File that a volume has from a join as a drained node until its first task. The Swarm may return
/// to a backup from before that hold.
const HELD: &str = "kit/held";

/// The record of a host after Kit has moved its Swarm state aside. All other data stays in use.
pub(super) const RETIRED_RECORD: &str = "kit/volume.retired.json";

/// Names that an empty volume may have: that of a new file system, and Kit's own.
const NOTHING: [&str; 2] = ["lost+found", "kit"];

pub(crate) struct StateVolume {
    state: PathBuf,
}

impl StateVolume {
    pub(crate) fn at(state: &Path) -> Self {
        Self {
            state: state.to_owned(),
        }
    }

    /// Returns the state of the directory.
    pub(crate) fn observe(&self) -> Result<Found, BootError> {
        let mounted = is_mounted(&self.state).with_kind(ErrorKind::File)?;
        let other = self.other().at_path(&self.state)?;
        let record = match self.record() {
            Ok(None) => FoundRecord::None,
            Ok(Some(record)) => FoundRecord::Valid(record),
            Err(error) => {
                FoundRecord::Unreadable(format!("{}: {error}", self.state.join(RECORD).display()))
            }
        };
        let swarm = match node_on_disk(&self.state) {
            Ok(None) => FoundSwarm::None,
            Ok(Some(found)) => FoundSwarm::Node {
                raft_lost: found.is_manager && !found.has_raft,
                node: found.node,
                expires_s: found.expires_s,
            },
            Err(error) => FoundSwarm::Unreadable(error.to_string()),
        };
        let now_s = SystemClock.now().wall.since_epoch().as_secs();
        Ok(Found {
            mounted,
            record,
            other,
            swarm,
            now_s,
        })
    }

    /// True if the volume belongs to the machine with this boot document.
    pub(crate) fn belongs_to(&self, document: &BootDocument) -> bool {
        let is_own =
            |record: VolumeRecord| record.uid == document.uid && record.address == document.address;
        self.record().is_ok_and(|record| record.is_some_and(is_own))
    }

    /// True if the volume lacks the data of services: no node of the member has run on it, or only a
    /// held one.
    pub(super) fn is_blank(&self) -> bool {
        self.state.join(BLANK).exists() || self.is_held()
    }

    pub(crate) fn is_held(&self) -> bool {
        self.state.join(HELD).exists()
    }

    /// Records that the member waits for its data, or no longer does.
    pub(crate) fn set_held(&self, is_held: bool) -> Result<(), BootError> {
        let path = self.state.join(HELD);
        match is_held {
            true => atomic_file::create_parent(&path)
                .and_then(|()| atomic_file::replace(&path, b""))
                .at_path(&path),
            false => atomic_file::remove(&path).with_kind(ErrorKind::File),
        }
    }

    /// Writes the volume's member. Returns false if it is up to date.
    pub(crate) fn write(&self, record: &VolumeRecord) -> Result<bool, BootError> {
        let path = self.state.join(RECORD);

        let (former, blank) = (self.record().at_path(&path)?, self.state.join(BLANK));
        if record.node.is_some() {
            if_exists(fs::remove_file(&blank)).at_path(&blank)?;
        } else if former.is_none() && !self.state.join(RETIRED_RECORD).exists() {
            atomic_file::create_parent(&blank)
                .and_then(|()| atomic_file::replace(&blank, b""))
                .at_path(&blank)?;
        }
        if former.as_ref() == Some(record) {
            return Ok(false);
        }
        let bytes = serde_json::to_vec(record).at_path(&path)?;
        atomic_file::create_parent(&path)
            .and_then(|()| atomic_file::replace(&path, &bytes))
            .at_path(&path)?;
        Ok(true)
    }

    /// Deletes the Swarm state of a removed node, and then writes `record`. All other data stays.
    /// May be interrupted and repeated.
    pub(crate) fn discard_swarm(&self, record: &VolumeRecord) -> Result<(), BootError> {
        let swarm = self.state.join("swarm");
        if_exists(fs::remove_dir_all(&swarm)).at_path(&swarm)?;
        self.write(record).map(drop)
    }

    fn record(&self) -> io::Result<Option<VolumeRecord>> {
        atomic_file::read_json(&self.state.join(RECORD), MAX_RECORD_BYTES)
    }

    /// Returns the first other name in the directory.
    fn other(&self) -> io::Result<Option<String>> {
        let entries = if_exists(fs::read_dir(&self.state))?.into_iter().flatten();
        let names: Vec<_> = entries.map_ok(|entry| entry.file_name()).try_collect()?;
        let other = names
            .into_iter()
            .filter(|name| !NOTHING.iter().any(|nothing| name == *nothing))
            .min();
        Ok(other.map(|name| name.display().to_string()))
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use kit_model::Generation;

    use super::*;

    #[test]
    fn volume_record_names_its_member() {
        let directory = tempfile::tempdir().unwrap();
        let state_volume = StateVolume::at(directory.path());
        let empty = state_volume.observe().unwrap();
        assert_eq!(
            (&empty.record, &empty.other, empty.mounted),
            (&FoundRecord::None, &None, false)
        );
        fs::create_dir(directory.path().join("lost+found")).unwrap();
        let (uid, address) = ("u".into(), "managers.m1".into());
        let record = VolumeRecord {
            uid,
            address,
            node: None,
            discarded_by: None,
        };
        assert!(state_volume.write(&record).unwrap());
        assert!(!state_volume.write(&record).unwrap());
        let found = state_volume.observe().unwrap();
        assert_eq!(
            (found.record, found.other),
            (FoundRecord::Valid(record.clone()), None)
        );
        assert!(
            state_volume
                .write(&VolumeRecord {
                    node: Some("n".into()),
                    ..record
                })
                .unwrap()
        );
        fs::write(directory.path().join("a file"), "x").unwrap();
        assert_eq!(
            state_volume.observe().unwrap().other.as_deref(),
            Some("a file")
        );
        fs::write(directory.path().join(RECORD), "{").unwrap();
        assert_matches!(
            state_volume.observe().unwrap().record,
            FoundRecord::Unreadable(_)
        );
    }

    #[test]
    fn volume_is_blank_only_until_its_first_node() {
        let directory = tempfile::tempdir().unwrap();
        let state_volume = StateVolume::at(directory.path());
        for (node, is_blank) in [
            (None, true),
            (None, true),
            (Some("n"), false),
            (None, false),
        ] {
            let record = VolumeRecord {
                uid: "u".into(),
                address: "db.d1".into(),
                node: node.map(Into::into),
                discarded_by: None,
            };
            state_volume.discard_swarm(&record).unwrap();
            assert_eq!(state_volume.is_blank(), is_blank);
        }
    }

    #[test]
    fn removed_node_loses_only_its_swarm_state() {
        let directory = tempfile::tempdir().unwrap();
        let state_volume = StateVolume::at(directory.path());
        let kept = [
            "volumes/db/_data/rows",
            "image/layer",
            "kit/members/managers.m1/key",
        ];
        let gone = ["swarm/certificates/swarm-node.crt", "swarm/raft/wal"];
        for file in kept.iter().chain(&gone) {
            let path = directory.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "x").unwrap();
        }
        let (uid, address) = ("u".into(), "managers.m1".into());
        let record = VolumeRecord {
            uid,
            address,
            node: None,
            discarded_by: Some(Generation(7)),
        };
        for _ in 0..2 {
            state_volume.discard_swarm(&record).unwrap();
            assert!(kept.iter().all(|file| directory.path().join(file).exists()));
            assert!(!gone.iter().any(|file| directory.path().join(file).exists()));
            assert_eq!(
                state_volume.observe().unwrap().record,
                FoundRecord::Valid(record.clone())
            );
        }
    }

    #[test]
    fn volume_of_a_held_node_stays_blank_for_its_next_join() {
        let directory = tempfile::tempdir().unwrap();
        let state_volume = StateVolume::at(directory.path());
        state_volume.set_held(true).unwrap();
        let record = VolumeRecord {
            uid: "u".into(),
            address: "db.d1".into(),
            node: Some("n".into()),
            discarded_by: None,
        };
        state_volume.discard_swarm(&record).unwrap();
        assert!(state_volume.is_blank());
        state_volume.set_held(false).unwrap();
        assert!(!state_volume.is_blank());
    }
}
