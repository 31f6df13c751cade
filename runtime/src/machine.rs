//! The machine on which a controller runs, if it is a real one.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use async_trait::async_trait;
use kit_graph::{Graph, sha256_hex};
use kit_model::{Address, BootDocument, BootId, BootReport, RevisionId};

use crate::clock::boot_id;
use crate::controller::{Host, HostState};
use crate::error::OperatorError;
use crate::file_store::MAX_REVISION_BYTES;
use crate::join_service::BootReports;
use crate::{atomic_file, codes};

/// Path of a machine's boot document.
pub const BOOT_DOCUMENT: &str = "/var/lib/kit/boot.json";

/// Docker's data directory, where the member's volume is mounted.
pub const ENGINE_STATE: &str = "/var/lib/docker";

/// Directory of a manager for the files of its cluster. It is on the member's volume, so that the member's next machine has it, too.
pub const MANAGER_DIRECTORY: &str = "/var/lib/docker/kit";

/// Returns the path of the file `name` of the controller of `member`, on its own machine.
pub(crate) fn controller_file_path(member: &Address, name: &str) -> String {
    format!("{MANAGER_DIRECTORY}/members/{member}/{name}")
}

/// Maximum size of a boot document, in bytes. It has a few names and the addresses of the managers.
const MAX_DOCUMENT_BYTES: usize = 64 << 10;

/// File with the first revision, in the directory of the boot document. Only the first manager has it.
pub(crate) const REVISION: &str = "revision.json";

/// File with the parameters of a CloudFormation stack, in the same directory. [`Graph::with_values`] reads it.
const PARAMETERS: &str = "parameters";

/// This machine.
#[derive(Debug, Clone)]
pub struct ThisMachine {
    document: PathBuf,
    /// Boot errors that other machines reported to this one.
    findings: BootReports,
}

impl ThisMachine {
    /// Returns the machine on which this process runs, with its boot document at `document`.
    #[must_use]
    pub fn new(document: impl Into<PathBuf>) -> Self {
        Self { document: document.into(), findings: BootReports::default() }
    }

    /// Returns the boot document.
    ///
    /// # Errors
    /// If Kit did not create this machine, or the document cannot be read.
    pub fn read_boot_document(&self) -> Result<BootDocument, OperatorError> {
        let path = self.document.display();
        match boot_document_at(&self.document) {
            Ok(Some(document)) => Ok(document),
            Ok(None) => {
                let why = format!("this machine was not created by Kit: {path} does not exist");
                Err(OperatorError::new(codes::NOT_A_MANAGER, why))
            }
            Err(error) => Err(OperatorError::new(codes::STATE_UNREADABLE, format!("{path}: {error}"))),
        }
    }

    /// Returns the errors of machines that did not start Docker.
    pub(crate) const fn findings(&self) -> &BootReports {
        &self.findings
    }

    /// Returns the first revision from the boot files, if it is `revision`.
    pub(crate) fn boot_revision(&self, revision: &RevisionId) -> Option<Graph> {
        first_revision(&self.document).ok().filter(|graph| graph.hash == revision.as_str())
    }
}

/// Reads the first revision, with the parameters of a stack. `document` is the path of the boot document.
fn first_revision(document: &Path) -> io::Result<Graph> {
    let read = |name| atomic_file::read_limited(&document.with_file_name(name), MAX_REVISION_BYTES);
    let graph = Graph::from_bytes(&read(REVISION)?.ok_or(io::ErrorKind::NotFound)?).map_err(io::Error::other)?;
    let parameters = read(PARAMETERS)?.unwrap_or_default();
    let graph = graph.with_values(&String::from_utf8_lossy(&parameters));
    graph.map_err(|why| io::Error::other(format!("invalid parameters of the stack: {why}")))
}

/// Reads the boot document at `path`. None if it does not exist.
///
/// # Errors
/// If it cannot be read, or is invalid.
pub fn boot_document_at(path: &Path) -> io::Result<Option<BootDocument>> {
    let Some(bytes) = atomic_file::read_limited(path, MAX_DOCUMENT_BYTES)? else { return Ok(None) };
    let mut document: BootDocument = serde_json::from_slice(&bytes)?;
    if document.seed && path.with_file_name(PARAMETERS).exists() {
        // CloudFormation cannot compute the hash.
        document.revision = RevisionId::new(first_revision(path)?.hash);
    }
    Ok(Some(document))
}

#[async_trait]
impl Host for ThisMachine {
    async fn state(&self) -> HostState {
        match boot_of_machine() {
            Ok(boot) => HostState::Running(boot),
            Err(error) => HostState::Down(format!("cannot read the boot ID of this machine: {error}")),
        }
    }

    async fn boot_document(&self) -> Option<BootDocument> {
        boot_document_at(&self.document).ok()?
    }

    async fn boot_reports(&self) -> Vec<(Address, BootReport)> {
        // Each machine that does not start Docker reports that to the Swarm leader.
        self.findings.all()
    }
}

/// Returns an ID of this boot of this machine. Containers share the kernel's boot ID, also after a restart, so the start time of the first
/// process is included.
fn boot_of_machine() -> io::Result<BootId> {
    let stat = fs::read_to_string("/proc/1/stat")?;
    let began = start_of(&stat).ok_or_else(|| io::Error::other("/proc/1/stat has no start time"))?;
    let namespace = fs::read_link("/proc/self/ns/pid").map(|link| link.display().to_string()).unwrap_or_default();
    let whole = sha256_hex(format!("{} {began} {namespace}", boot_id()?).as_bytes());
    Ok(BootId::new(&whole["sha256:".len()..][..32]))
}

/// Returns the 22nd field, the start time. The name of the process before it is in parentheses and may have any characters.
fn start_of(stat: &str) -> Option<u64> {
    let (_, after_name) = stat.rsplit_once(')')?;
    after_name.split_whitespace().nth(19)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn process_start_is_read_for_any_name() {
        let stat = "1 (a) b) (c) S 0 1 1 0 -1 4194560 1 2 3 4 5 6 7 8 20 0 1 0 9876 1000 2";
        assert_eq!(start_of(stat), Some(9876));
        assert_eq!(start_of("1 (tini) S 0"), None);
        assert_eq!(boot_of_machine().unwrap(), boot_of_machine().unwrap());
    }

    #[test]
    fn boot_document_is_read_or_refused() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("boot.json");
        assert!(boot_document_at(&path).unwrap().is_none());
        fs::write(&path, "{").unwrap();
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
            health: false,
            join: None,
        };
        fs::write(&path, serde_json::to_vec(&document).unwrap()).unwrap();
        assert_eq!(boot_document_at(&path).unwrap(), Some(document));
    }
}
