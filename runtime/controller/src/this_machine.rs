//! The machine on which a controller runs, if it is a real one.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::{fs, io};

use async_trait::async_trait;
use kit_graph::{Graph, sha256_hex};
use kit_model::{
    Address, BootDocument, BootId, BootReport, Host, HostState, NodeContents, NodeId, RevisionId,
    TrafficPlan, TrafficReport, TransferReport,
};
use kit_system::clock::boot_id;
use kit_system::machine::{self, boot_document_at};
use kit_system::{OperatorError, codes};

use crate::join_service::{BootReports, TransferReports};
use crate::traffic_board::TrafficBoard;

#[derive(Debug, Clone)]
pub struct ThisMachine {
    document: PathBuf,
    /// Boot errors that other machines reported to this one.
    pub(crate) findings: BootReports,
    pub(crate) traffic: TrafficBoard,
    pub(crate) transfers: TransferReports,
}

impl ThisMachine {
    /// Returns the machine on which this process runs, with its boot document at `document`.
    #[must_use]
    pub fn new(document: impl Into<PathBuf>) -> Self {
        Self {
            document: document.into(),
            findings: BootReports::default(),
            traffic: TrafficBoard::default(),
            transfers: TransferReports::default(),
        }
    }

    /// Returns the boot document.
    ///
    /// # Errors
    /// If Kit did not create this machine, or the document cannot be read.
    pub fn read_boot_document(&self) -> Result<BootDocument, OperatorError> {
        machine::read_boot_document(&self.document).map_err(|error| {
            let code = match error {
                machine::BootDocumentError::Missing(_) => codes::NOT_A_MANAGER,
                machine::BootDocumentError::Unreadable(..) => codes::BAD_BOOT_DOCUMENT,
            };
            OperatorError::from_source(code, error)
        })
    }

    /// Returns the first revision from the boot files, if it is `revision`.
    #[must_use]
    pub fn boot_revision(&self, revision: &RevisionId) -> Option<Graph> {
        machine::boot_revision(&self.document, revision)
    }
}

#[async_trait]
impl Host for ThisMachine {
    async fn state(&self) -> HostState {
        match boot_of_machine() {
            Ok(boot) => HostState::Running(boot),
            Err(error) => {
                HostState::Down(format!("cannot read the boot ID of this machine: {error}"))
            }
        }
    }

    async fn boot_document(&self) -> Option<BootDocument> {
        boot_document_at(&self.document).ok()?
    }

    async fn boot_reports(&self) -> Vec<(Address, BootReport)> {
        // Each machine that does not start Docker reports that to the Swarm leader.
        self.findings.all()
    }

    fn node_contents(&self) -> BTreeMap<NodeId, NodeContents> {
        crate::PublishedMonitor::read(machine::MONITOR_FILE.as_ref()).contents()
    }

    fn traffic_reports(&self) -> Option<BTreeMap<NodeId, TrafficReport>> {
        Some(self.traffic.reports())
    }

    fn transfer_reports(&self) -> BTreeMap<NodeId, TransferReport> {
        self.transfers.recent()
    }

    fn set_traffic_plan(&self, plan: Option<&TrafficPlan>) {
        self.traffic.set_plan(plan);
    }
}

/// Returns an ID of this boot of this machine. Containers share the kernel's boot ID, also after a
/// restart, so the start time of the first process is included.
fn boot_of_machine() -> io::Result<BootId> {
    let stat = fs::read_to_string("/proc/1/stat")?;
    let began =
        start_of(&stat).ok_or_else(|| io::Error::other("/proc/1/stat has no start time"))?;
    let namespace = fs::read_link("/proc/self/ns/pid")
        .map(|link| link.display().to_string())
        .unwrap_or_default();
    let whole = sha256_hex(format!("{} {began} {namespace}", boot_id()?).as_bytes());
    Ok(BootId::new(&whole["sha256:".len()..][..32]))
}

/// Returns the 22nd field, the start time. The name of the process before it is in parentheses and
/// may have any characters.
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
}
