//! Backup of a Swarm: the Raft state and the certificates of one manager, as a tar archive.
//!
//! It contains all secrets of the Swarm and their key. The caller encrypts it.

mod copy;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fs::{DirBuilder, File};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::time::Duration;

use kit_graph::{Graph, Secrets, sha256_hex};
use kit_model::{Address, ClusterUid, Epoch, NodeId, Spec, StoreError, Timestamp};
use kit_system::PathError;
use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::sign::CertifiedKey;
use serde::{Deserialize, Serialize};
use thiserror::Error;
use zeroize::Zeroizing;

pub(crate) use self::copy::copy_files;
use crate::engine::EngineError;
use crate::on_disk::{CERTIFICATE, parse_node};
use crate::raft_log::{self, LOG, RaftError};

/// Format of the archive.
const FORMAT: u32 = 1;

const MANIFEST: &str = "manifest.json";

/// The committed revision.
const REVISION: &str = "revision.json";

/// The secrets of the manager's `setup` script, which runs before Docker.
const SETUP_SECRETS: &str = "setup-secrets.json";

/// The node's private key. Its headers have the key of the Raft log.
pub(crate) const NODE_KEY: &str = "swarm/certificates/swarm-node.key";

/// The certificate of the Swarm's CA.
const ROOT_CA: &str = "swarm/certificates/swarm-root-ca.crt";

/// Files of Docker's data directory that each backup has.
const NODE_FILES: [&str; 5] = [
    CERTIFICATE,
    NODE_KEY,
    ROOT_CA,
    "swarm/docker-state.json",
    "swarm/state.json",
];

/// Directory of the Raft snapshots.
const SNAPSHOTS: &str = "swarm/raft/snap-v3-encrypted";

/// Contents of files by their path in the archive.
pub(crate) type Files = BTreeMap<String, Vec<u8>>;

/// Reason why a backup cannot be taken, read or unpacked.
#[derive(Debug, Error)]
pub enum BackupError {
    /// A file of Docker cannot be read or written.
    #[error(transparent)]
    File(#[from] PathError),
    /// A request to Docker failed.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// The cluster's configs cannot be read or written.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// Docker replaced a file during the copy.
    #[error("Docker changed its Raft files during each attempt to copy them")]
    Changed,
    /// The node's key is encrypted.
    #[error(
        "the Swarm has autolock, so Kit could not restore it; `docker swarm update --autolock=false` turns that off"
    )]
    Autolock,
    /// The bytes are not a tar archive. The parser's message is dropped, because it quotes bytes
    /// that may be a private key.
    #[error("its content is not a complete tar archive")]
    NotAnArchive,
    /// A file does not fit into a tar archive.
    #[error("cannot write its archive: {0}")]
    Archive(#[source] io::Error),
    /// A newer version wrote the archive.
    #[error("it has format {0}, and this kitc reads only format {FORMAT}: upgrade kitc")]
    TooNew(u32),
    /// The archive lacks this file.
    #[error("it lacks the file {0}")]
    Missing(String),
    /// The archive has a file that no backup has.
    #[error("it has the unexpected file {0:?}")]
    Unexpected(String),
    /// This file does not match its checksum or the manifest.
    #[error("its file {0} is damaged")]
    Damaged(String),
    /// The node's key file has no Raft key, or another one.
    #[error("its file {NODE_KEY} does not have the key of its Raft state")]
    NoRaftKey,
    /// Docker would refuse the node's certificate.
    #[error("the CA in its file {ROOT_CA} did not issue the certificate of its node")]
    OtherCa,
    /// The certificate does not have the Swarm's ID from the manifest.
    #[error("its manifest names the Swarm {0:?}, but its node belongs to another one")]
    OtherSwarm(String),
    /// The Raft state does not have the cluster's ID from the manifest.
    #[error("its manifest and its Raft state are from different clusters")]
    OtherCluster,
    /// Docker could not start from the Raft state, or would lose changes.
    #[error(transparent)]
    Raft(#[from] RaftError),
}

/// Origin of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupOrigin {
    pub uid: ClusterUid,
    /// Docker's ID of the Swarm.
    pub swarm: String,
    /// The manager that it was copied from. Only this member can restore it.
    pub member: Address,
    pub node: NodeId,
    /// Its host name. Backups of earlier versions lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host_name: Option<String>,
    /// Start of the backup by that manager's clock. It has each change that was confirmed before.
    #[serde(rename = "taken_wall_ms")]
    pub taken_at: Timestamp,
    /// Index up to which its Raft log must be committed.
    pub raft_index: u64,
    /// Epoch of the cluster state.
    pub epoch: Epoch,
    /// Reason of a pause, if the cluster was paused.
    pub paused: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct Manifest {
    format: u32,
    origin: BackupOrigin,
    /// SHA-256 of each other file.
    files: BTreeMap<String, String>,
}

#[derive(Deserialize)]
struct ManifestFormat {
    format: u32,
}

/// A verified backup. It has no `Debug`, because it contains secrets.
pub struct Backup {
    pub origin: BackupOrigin,
    /// The revision that was committed.
    pub graph: Graph,
    /// Secrets of the manager's `setup` script, by name.
    pub setup_secrets: Secrets,
    files: Files,
}

/// Returns the private `key`, if it is that of `certificate`. Both are PEM.
fn key_of(certificate: &[u8], key: &[u8]) -> Option<CertifiedKey> {
    // A manager stores other keys in the headers of this file.
    let lines = key
        .split_inclusive(|byte| *byte == b'\n')
        .filter(|line| !line.contains(&b':'));
    let bare = Zeroizing::new(Vec::from_iter(lines.flatten().copied()));
    let chain = vec![CertificateDer::from_pem_slice(certificate).ok()?];
    CertifiedKey::from_der(
        chain,
        PrivateKeyDer::from_pem_slice(&bare).ok()?,
        &kit_system::tls::provider(),
    )
    .ok()
}

/// Returns the Swarm's ID in a node's `certificate`, if `ca` has issued that. Both are PEM. An old
/// backup is not damaged, so the certificate may have expired since `taken_at`.
fn swarm_of(certificate: &[u8], ca: &[u8], taken_at: Timestamp) -> Option<String> {
    let chain = Vec::from_iter(CertificateDer::pem_slice_iter(certificate).map_while(Result::ok));
    let (own, intermediates) = chain.split_first()?;
    let (_, parsed) = x509_parser::parse_x509_certificate(own).ok()?;
    let validity = parsed.validity();
    let [first, last] = [validity.not_before, validity.not_after]
        .map(|time| Duration::from_secs(time.timestamp().try_into().unwrap_or(0)));
    let at = UnixTime::since_unix_epoch(taken_at.since_epoch().max(first).min(last));
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(ca).map_while(Result::ok));
    let provider = kit_system::tls::provider().into();
    let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), provider);
    verifier
        .build()
        .ok()?
        .verify_client_cert(own, intermediates, at)
        .ok()?;
    let swarm = parsed.subject().iter_organization().next()?;
    swarm.as_str().ok().map(str::to_owned)
}

impl Backup {
    /// Verifies `files`: the checksums and the completeness of the Raft state, the node's
    /// certificate with its keys and its CA, the IDs in `origin`, and the revision.
    fn new(origin: BackupOrigin, files: Files) -> Result<Self, BackupError> {
        if let Some(name) = files.keys().find(|name| !is_expected(name)) {
            return Err(BackupError::Unexpected(name.clone()));
        }
        let file = |name: &str| {
            files
                .get(name)
                .ok_or_else(|| BackupError::Missing(name.to_owned()))
        };
        let damaged = |name: &str| BackupError::Damaged(name.to_owned());
        for name in NODE_FILES {
            let bytes = file(name)?;
            let is_valid = match name.rsplit_once('.') {
                Some((_, "json")) => serde_json::from_slice::<serde::de::IgnoredAny>(bytes).is_ok(),
                Some((_, "crt")) => CertificateDer::from_pem_slice(bytes).is_ok(),
                _ => true,
            };
            if !is_valid {
                return Err(damaged(name));
            }
        }
        if String::from_utf8_lossy(file(NODE_KEY)?).contains("ENCRYPTED") {
            return Err(BackupError::Autolock);
        }
        parse_node(file(CERTIFICATE)?, true)
            .filter(|found| found.is_manager && found.node == origin.node)
            .ok_or_else(|| damaged(CERTIFICATE))?;
        key_of(file(CERTIFICATE)?, file(NODE_KEY)?).ok_or_else(|| damaged(NODE_KEY))?;
        let swarm = swarm_of(file(CERTIFICATE)?, file(ROOT_CA)?, origin.taken_at);
        if swarm.ok_or(BackupError::OtherCa)? != origin.swarm {
            return Err(BackupError::OtherSwarm(origin.swarm));
        }
        let in_directory = |directory: &'static str| {
            let found = files.iter().filter(move |it| it.0.starts_with(directory));
            found.map(|(_, bytes)| bytes.as_slice())
        };
        raft_log::verify(
            in_directory(SNAPSHOTS).next_back(),
            in_directory(LOG),
            origin.raft_index,
        )?;
        crate::raft_data::verify(&files, origin.uid.as_str())?;
        let has_manager = |spec: Spec| spec.managers().contains(&origin.member);
        let graph = Graph::from_bytes(file(REVISION)?)
            .ok()
            .filter(|graph| Spec::from_graph(graph).is_ok_and(has_manager))
            .ok_or_else(|| damaged(REVISION))?;
        let setup_secrets =
            Secrets::from_json(file(SETUP_SECRETS)?).map_err(|_| damaged(SETUP_SECRETS))?;
        Ok(Self {
            origin,
            graph,
            setup_secrets,
            files,
        })
    }

    /// Reads and verifies the result of [`Self::to_archive`].
    ///
    /// # Errors
    /// If it is damaged or incomplete, or has a newer format.
    pub fn from_archive(archive: &[u8]) -> Result<Self, BackupError> {
        let mut files = read_tar(archive).map_err(|_| BackupError::NotAnArchive)?;
        let manifest = files
            .remove(MANIFEST)
            .ok_or_else(|| BackupError::Missing(MANIFEST.to_owned()))?;
        let damaged = |_| BackupError::Damaged(MANIFEST.to_owned());
        let ManifestFormat { format } = serde_json::from_slice(&manifest).map_err(damaged)?;
        if format > FORMAT {
            return Err(BackupError::TooNew(format));
        }
        let manifest: Manifest = serde_json::from_slice(&manifest).map_err(damaged)?;
        if let Some(name) = files.keys().find(|it| !manifest.files.contains_key(*it)) {
            return Err(BackupError::Unexpected(name.clone()));
        }
        for (name, sha256) in manifest.files {
            match files.get(&name) {
                None => return Err(BackupError::Missing(name)),
                Some(bytes) if sha256_hex(bytes) != sha256 => {
                    return Err(BackupError::Damaged(name));
                }
                Some(_) => {}
            }
        }
        Self::new(manifest.origin, files)
    }

    /// Returns the tar archive. It is not compressed, because Docker encrypts the Raft state.
    ///
    /// # Errors
    /// If a name does not fit into the archive.
    pub fn to_archive(&self) -> Result<Vec<u8>, BackupError> {
        self.write_tar().map_err(BackupError::Archive)
    }

    fn write_tar(&self) -> io::Result<Vec<u8>> {
        let hash = |(name, bytes): (&String, &Vec<u8>)| (name.clone(), sha256_hex(bytes));
        let manifest = serde_json::to_vec_pretty(&Manifest {
            format: FORMAT,
            origin: self.origin.clone(),
            files: self.files.iter().map(hash).collect(),
        })?;
        let files = self.files.iter().map(|(name, it)| (name.as_str(), it));
        let mut archive = tar::Builder::new(Vec::new());
        for (name, bytes) in [(MANIFEST, &manifest)].into_iter().chain(files) {
            let mut header = tar::Header::new_gnu();
            header.set_size(bytes.len() as u64);
            header.set_mode(0o600);
            header.set_mtime(self.origin.taken_at.since_epoch().as_secs());
            archive.append_data(&mut header, name, bytes.as_slice())?;
        }
        archive.into_inner()
    }

    /// Writes the directory `swarm` into Docker's data directory, which must not have one.
    ///
    /// # Errors
    /// If a file exists, or cannot be written.
    pub fn unpack(&self, data_directory: &Path) -> Result<(), BackupError> {
        let create_directory = |path: &Path| {
            let created = DirBuilder::new().recursive(true).mode(0o700).create(path);
            created.map_err(PathError::at(path))
        };
        create_directory(&data_directory.join(SNAPSHOTS))?;
        for (name, bytes) in self.files.iter().filter(|it| it.0.starts_with("swarm/")) {
            let path = data_directory.join(name);
            path.parent().map_or(Ok(()), create_directory)?;
            let mut options = File::options();
            options.write(true).create_new(true).mode(0o600);
            options
                .open(&path)
                .and_then(|mut file| file.write_all(bytes).and_then(|()| file.sync_all()))
                .map_err(PathError::at(&path))?;
        }
        Ok(())
    }
}

fn read_tar(archive: &[u8]) -> io::Result<Files> {
    let mut files = Files::new();
    for entry in tar::Archive::new(archive).entries()?.raw(true) {
        let mut entry = entry?;
        let name = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
        entry.read_to_end(files.entry(name).or_default())?;
    }
    Ok(files)
}

/// True for the name of a file in a backup. Root unpacks them, so no other path is accepted.
fn is_expected(name: &str) -> bool {
    [REVISION, SETUP_SECRETS].contains(&name)
        || NODE_FILES.contains(&name)
        || is_raft_file(name, LOG, ".wal")
        || is_raft_file(name, SNAPSHOTS, ".snap")
}

/// True for a name such as `DIRECTORY/0000000000000002-0000000000002710.snap`.
fn is_raft_file(name: &str, directory: &str, extension: &str) -> bool {
    let numbers = name
        .strip_prefix(directory)
        .and_then(|name| name.strip_prefix('/')?.strip_suffix(extension));
    let is_digit = |byte: u8| byte.is_ascii_hexdigit() || byte == b'-';
    numbers.is_some_and(|numbers| numbers.len() == 33 && numbers.bytes().all(is_digit))
}
