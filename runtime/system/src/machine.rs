//! Files that Kit keeps on the machines of a cluster.

use std::io;
use std::path::{Path, PathBuf};

use kit_graph::Graph;
use kit_model::{Address, BootDocument, RevisionId};

use crate::atomic_file;
use crate::stack::{StackValues, UNKNOWN_UID};

/// Path of a machine's boot document.
pub const BOOT_DOCUMENT: &str = "/var/lib/kit/boot.json";

/// Docker's data directory, where the member's volume is mounted.
pub const ENGINE_STATE: &str = "/var/lib/docker";

/// Directory at which a provider may mount a member's volume. `kitc boot` binds it to its place, so
/// a Docker that the image starts earlier never sees it.
pub const PROVIDED_VOLUME: &str = "/var/lib/kit-volume";

/// Directory of a manager for the files of its cluster. It is on the member's volume, so that the
/// member's next machine has it, too.
pub const MANAGER_DIRECTORY: &str = "/var/lib/docker/kit";

/// Name and path of a controller's file with the facts of all nodes. It is in memory, because it
/// must show that the volume is full.
pub const MONITOR: &str = "monitor.json";
pub const MONITOR_FILE: &str = "/run/kit/monitor.json";

/// File of a manager's controller with the time of the backup that was last restored there.
pub const RESTORED_BACKUP: &str = "restored.json";

/// Returns the path of the file `name` of the controller of `member`, on its own machine.
pub fn controller_file_path(member: &Address, name: &str) -> String {
    if name == MONITOR {
        return MONITOR_FILE.to_owned();
    }
    format!("{MANAGER_DIRECTORY}/members/{member}/{name}")
}

/// Maximum size of a revision, in bytes. A graph of 10,000 members has about 6 MB.
pub const MAX_REVISION_BYTES: usize = 16 << 20;

/// Address at which a manager's controller serves HTTP. Only its own machine can reach it, so it
/// needs no password.
pub const CONTROLLER_LISTENS: &str = "127.0.0.1:24864";

/// Port of the managers for join requests. Docker does not use it.
pub const JOIN_PORT: u16 = kit_model::SwarmPort::Join.number(0);

/// Path at which managers serve a `kitc` program on [`JOIN_PORT`]; its SHA-256 follows in
/// hexadecimal digits.
pub const PROGRAM_PATH: &str = "/kitc/";

/// Maximum size of a boot document, in bytes. It has a few names and the addresses of the managers.
const MAX_DOCUMENT_BYTES: usize = 64 << 10;

/// File with the first revision, in the directory of the boot document. Only the first manager has
/// it.
pub const REVISION: &str = "revision.json";

/// File in the same directory with the join ticket that a machine got for its voucher. The boot
/// document cannot keep it, because user data writes that again at each start.
pub const TICKET: &str = "ticket.json";

/// Reason why this machine has no usable boot document at a path.
#[derive(Debug, thiserror::Error)]
pub enum BootDocumentError {
    #[error("this machine was not created by Kit: {} does not exist", .0.display())]
    Missing(PathBuf),
    #[error("{}: {}", .0.display(), .1)]
    Unreadable(PathBuf, #[source] io::Error),
}

/// Reads the boot document of this machine, at `document`.
///
/// # Errors
/// If Kit did not create this machine, or the document cannot be read.
pub fn read_boot_document(document: &Path) -> Result<BootDocument, BootDocumentError> {
    boot_document_at(document)
        .map_err(|error| BootDocumentError::Unreadable(document.to_owned(), error))?
        .ok_or_else(|| BootDocumentError::Missing(document.to_owned()))
}

/// Returns the first revision from the boot files, if it is `revision`. `document` is the path of
/// the boot document.
#[must_use]
pub fn boot_revision(document: &Path, revision: &RevisionId) -> Option<Graph> {
    let graph = first_revision(document).ok()?;
    (graph.hash == revision.as_str()).then_some(graph)
}

/// Reads the first revision, with the parameters of a stack.
fn first_revision(document: &Path) -> io::Result<Graph> {
    let bytes = atomic_file::read_limited(&document.with_file_name(REVISION), MAX_REVISION_BYTES)?;
    let graph =
        Graph::from_bytes(&bytes.ok_or(io::ErrorKind::NotFound)?).map_err(io::Error::other)?;
    match StackValues::read(document)? {
        Some(stack) => stack.apply_to(graph),
        None => Ok(graph),
    }
}

/// Reads the boot document at `path`, with the values of a stack and the [`TICKET`]. None if it
/// does not exist.
///
/// # Errors
/// If it cannot be read, or is invalid.
pub fn boot_document_at(path: &Path) -> io::Result<Option<BootDocument>> {
    let mut document: Option<BootDocument> = atomic_file::read_json(path, MAX_DOCUMENT_BYTES)?;
    if let Some(document) = document
        .as_mut()
        .filter(|it| it.uid.as_str() == UNKNOWN_UID)
    {
        let stack = StackValues::read(path)?
            .ok_or_else(|| io::Error::other("the values of its stack are missing"))?;
        document.uid = stack.record.uid;
        document.revision = RevisionId::new(first_revision(path)?.hash);
        if let Some(disk) = &mut document.disk {
            disk.serial = stack.record.serial;
        }
    }
    if let Some(document) = document.as_mut().filter(|it| it.voucher().is_some()) {
        document.join = atomic_file::read_json(&path.with_file_name(TICKET), MAX_DOCUMENT_BYTES)?;
    }
    Ok(document)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn boot_document_is_read_or_refused() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("boot.json");
        assert!(boot_document_at(&path).unwrap().is_none());
        std::fs::write(&path, "{").unwrap();
        boot_document_at(&path).unwrap_err();
        let document = BootDocument {
            uid: "u".into(),
            address: "managers.m1".into(),
            generation: kit_model::Generation(0),
            revision: "sha256:0".into(),
            manager: true,
            manager_ips: Vec::new(),
            seed: false,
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
        };
        std::fs::write(&path, serde_json::to_vec(&document).unwrap()).unwrap();
        assert_eq!(boot_document_at(&path).unwrap(), Some(document));
    }
}
