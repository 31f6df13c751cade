//! Swarm state on a disk, without a running Docker.

use std::path::Path;
use std::{fs, io};

use kit_model::NodeId;
use kit_system::{PathError, atomic_file};
use x509_parser::pem::parse_x509_pem;

/// The node's certificate, in Docker's data directory.
pub(crate) const CERTIFICATE: &str = "swarm/certificates/swarm-node.crt";

/// Directory of a manager's Raft state.
const RAFT: &str = "swarm/raft";

/// Maximum size of the certificate file. Real ones have about 2 KiB.
const MAX_CERTIFICATE_BYTES: usize = 64 << 10;

/// Organizational unit in a manager's certificate.
const MANAGER: &str = "swarm-manager";

/// The node whose state is on a disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeOnDisk {
    /// Its ID, from the certificate.
    pub node: NodeId,
    /// True for a manager.
    pub is_manager: bool,
    /// Expiry of its certificate, in seconds since 1970.
    pub expires_s: u64,
    /// True if there is Raft state.
    pub has_raft: bool,
}

/// Reads the node from Docker's data directory. None if there is none.
///
/// # Errors
/// If the certificate cannot be read.
pub fn node_on_disk(directory: &Path) -> Result<Option<NodeOnDisk>, PathError> {
    let path = directory.join(CERTIFICATE);
    let failed = PathError::at(&path);
    let Some(bytes) = atomic_file::read_limited(&path, MAX_CERTIFICATE_BYTES).map_err(failed)?
    else {
        return Ok(None);
    };
    let has_raft =
        fs::read_dir(directory.join(RAFT)).is_ok_and(|mut entries| entries.next().is_some());
    let invalid = || failed(io::Error::other("not the certificate of a node"));
    parse_node(&bytes, has_raft).map(Some).ok_or_else(invalid)
}

/// Returns the node of the first certificate, whether it is a manager, and when the certificate
/// expires.
pub(crate) fn parse_node(pem: &[u8], has_raft: bool) -> Option<NodeOnDisk> {
    let (_, pem) = parse_x509_pem(pem).ok()?;
    let certificate = pem.parse_x509().ok()?;
    let subject = certificate.subject();
    let node = subject
        .iter_common_name()
        .next()?
        .as_str()
        .ok()
        .filter(|name| !name.is_empty())?;
    let is_manager = subject
        .iter_organizational_unit()
        .any(|unit| unit.as_str() == Ok(MANAGER));
    let expires_s = u64::try_from(certificate.validity().not_after.timestamp()).ok()?;
    Some(NodeOnDisk {
        node: NodeId::from(node),
        is_manager,
        expires_s,
        has_raft,
    })
}

/// Returns the `--data-path-addr` in `docker-state.json` at `path`. Docker's API does not show it.
#[must_use]
pub fn data_path_on_disk(path: &Path) -> Option<std::net::IpAddr> {
    let state: serde_json::Value = serde_json::from_slice(&fs::read(path).ok()?).ok()?;
    state["DataPathAddr"].as_str()?.parse().ok()
}

#[cfg(test)]
pub(crate) mod tests;
