//! The logins that `--with-registry-auth` has stored with services.
//!
//! Docker's API never returns them, and without them a private image looks like one that no node can
//! pull. So a manager reads them from its own Raft files. The numbers are those of the fields in
//! SwarmKit's `api/raft.proto`, `snapshot.proto`, `objects.proto` and `specs.proto`.

use std::collections::BTreeMap;
use std::path::Path;

use itertools::Itertools as _;
use kit_graph::SecretText;
use kit_model::RegistryLogins;

use crate::raft_data;
use crate::raft_log::{bytes_field, bytes_fields, number_field};

/// `Snapshot.store`, and its `services`.
const STORE: u64 = 3;
const SERVICES: u64 = 2;

/// `InternalRaftRequest.action`, its kind and its service, and the kind that removes.
const ACTIONS: u64 = 2;
const KIND: u64 = 1;
const SERVICE: u64 = 3;
const REMOVE: u64 = 3;

/// Paths in a service. The last two begin with `spec.task.container`.
const ID: &[u64] = &[1];
const IMAGE: &[u64] = &[3, 2, 1, 1];
const LOGIN: &[u64] = &[3, 2, 1, 10, 64];

/// Returns the logins in Docker's data directory. Empty on a worker, and if the files cannot be
/// decrypted, as with FIPS. Of services with the same image, the one that was written last counts.
pub async fn registry_logins(directory: &Path) -> RegistryLogins {
    let directory = directory.to_owned();
    let read = move || {
        let mut replay = Replay::default();
        let _ = raft_data::find_map(&directory, |record| {
            replay.apply(record);
            None::<()>
        });
        replay.logins()
    };
    tokio::task::spawn_blocking(read).await.unwrap_or_default()
}

/// State of the services after the records so far.
#[derive(Default)]
struct Replay {
    writes: usize,
    /// Number of the last write, image and login, by the ID of the service.
    services: BTreeMap<String, (usize, String, SecretText)>,
}

impl Replay {
    /// Applies a snapshot, or an entry of the log.
    fn apply(&mut self, record: &[u8]) {
        if let Some(store) = bytes_field(record, STORE) {
            return bytes_fields(store, SERVICES).for_each(|service| self.write(service, true));
        }
        for action in bytes_fields(record, ACTIONS) {
            if let Some(service) = bytes_field(action, SERVICE) {
                self.write(service, number_field(action, KIND) != Some(REMOVE));
            }
        }
    }

    fn write(&mut self, service: &[u8], exists: bool) {
        let text = |path: &[u64]| {
            let bytes = path
                .iter()
                .try_fold(service, |message, number| bytes_field(message, *number))?;
            String::from_utf8(bytes.to_vec()).ok()
        };
        let id = text(ID).unwrap_or_default();
        self.writes += 1;
        match text(IMAGE)
            .zip(text(LOGIN).map(SecretText::new))
            .filter(|_| exists)
        {
            Some((image, login)) => self.services.insert(id, (self.writes, image, login)),
            None => self.services.remove(&id),
        };
    }

    fn logins(self) -> RegistryLogins {
        let services = self
            .services
            .into_values()
            .sorted_by_key(|(write, ..)| *write);
        RegistryLogins(services.map(|(_, image, login)| (image, login)).collect())
    }
}
