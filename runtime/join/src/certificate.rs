//! Certificate and key of this node in its Swarm. Docker stores and renews them.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};

use kit_system::{PathError, atomic_file};
use parking_lot::Mutex;
use rustls::pki_types::pem::{self, PemObject as _};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use thiserror::Error;
use zeroize::Zeroizing;

const CERTIFICATE: &str = "swarm-node.crt";
const KEY: &str = "swarm-node.key";
const CA: &str = "swarm-root-ca.crt";

/// Maximum size of each file. Real ones have 2 KiB at most.
const MAX_FILE_BYTES: usize = 64 << 10;

/// Maximum number of known CA certificates: two during a rotation, and earlier ones. Clients accept
/// one more, that of the node.
const MAX_CAS: usize = 4;

/// Reason why the node's certificate cannot be used.
#[derive(Debug, Error)]
pub(crate) enum CertificateError {
    #[error(transparent)]
    Read(#[from] PathError),
    #[error("{}: not a certificate", .0.display())]
    NotCertificate(PathBuf),
    #[error("{}: not a key, or the Swarm is locked: {source}", path.display())]
    NotKey { path: PathBuf, source: pem::Error },
    #[error(transparent)]
    Tls(#[from] rustls::Error),
    #[error("cannot use the Swarm's CA: {0}")]
    Ca(#[from] rustls::server::VerifierBuilderError),
}

/// Present and earlier CA certificates of the Swarm since this process started, the newest at the
/// end. During a rotation, Docker cross-signs the node's certificate with the earlier CA, so a
/// machine that was created before can still verify its managers.
#[derive(Default)]
pub(crate) struct KnownCas(Mutex<VecDeque<CertificateDer<'static>>>);

impl KnownCas {
    /// Adds the CA certificates that are in `directory` now, and returns all known ones.
    pub(crate) fn update(
        &self,
        directory: &Path,
    ) -> Result<Vec<CertificateDer<'static>>, CertificateError> {
        let now = certificates(&directory.join(CA))?;
        let mut known = self.0.lock();
        known.retain(|known| !now.contains(known));
        known.extend(now);
        while known.len() > MAX_CAS {
            known.pop_front();
        }
        Ok(known.iter().cloned().collect())
    }
}

/// The node's certificate, followed by those of the CA, and its key.
pub(crate) struct NodeCertificate {
    pub chain: Vec<CertificateDer<'static>>,
    pub key: PrivateKeyDer<'static>,
}

impl NodeCertificate {
    /// Reads the files in `directory`. Docker renews them from time to time.
    pub(crate) fn in_directory(directory: &Path, cas: &KnownCas) -> Result<Self, CertificateError> {
        let mut chain = certificates(&directory.join(CERTIFICATE))?;
        // Clients only know the digest of the CA.
        chain.extend(cas.update(directory)?);
        let path = directory.join(KEY);
        let text = read(&path)?;
        // A manager stores other keys in the headers of this file.
        let lines = text
            .split_inclusive(|byte| *byte == b'\n')
            .filter(|line| !line.contains(&b':'));
        let bare = Zeroizing::new(Vec::from_iter(lines.flatten().copied()));
        let key = PrivateKeyDer::from_pem_slice(&bare)
            .map_err(|source| CertificateError::NotKey { path, source })?;
        Ok(Self { chain, key })
    }
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, CertificateError> {
    let text = read(path)?;
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&text).collect();
    match found {
        Ok(found) if !found.is_empty() => Ok(found),
        _ => Err(CertificateError::NotCertificate(path.to_owned())),
    }
}

fn read(path: &Path) -> Result<Zeroizing<Vec<u8>>, PathError> {
    atomic_file::read_limited(path, MAX_FILE_BYTES)
        .and_then(|bytes| bytes.ok_or_else(|| io::Error::other("it does not exist")))
        .map(Zeroizing::new)
        .map_err(PathError::at(path))
}
