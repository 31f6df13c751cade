//! Decrypts the Raft files of a manager.
//!
//! SwarmKit encrypts each entry and snapshot with NaCl's secretbox. The key is a header of the
//! node's key file (`manager/deks.go` and `manager/encryption`; Docker Engine 20.10 to 28.5).

use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use crypto_secretbox::aead::Aead as _;
use crypto_secretbox::{KeyInit as _, XSalsa20Poly1305};
use zeroize::Zeroizing;

use crate::backup::{BackupError, Files, NODE_KEY, copy_files};
use crate::raft_log::{LOG, bytes_field, entries, number_field};

/// Attempts to read files that Docker is replacing.
const MAX_TRIES: usize = 5;

/// Number of secretbox among the algorithms of a record.
const SECRETBOX: u64 = 1;

/// Reason why the data in the Raft files cannot be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RaftDataError {
    #[error(transparent)]
    Unreadable(#[from] BackupError),
    #[error("Docker's Raft files cannot be decrypted, as with autolock or FIPS")]
    Undecryptable,
}

/// Returns the first result of `find` for the data of the newest snapshot, or of an entry of the
/// log. `directory` is Docker's data directory.
///
/// # Errors
/// If the files cannot be read, or nothing in them can be decrypted.
pub(crate) fn find_map<T>(
    directory: &Path,
    mut find: impl FnMut(&[u8]) -> Option<T>,
) -> Result<Option<T>, RaftDataError> {
    let files = (0..MAX_TRIES)
        .map(|_| copy_files(directory))
        .find(|copy| !matches!(copy, Err(BackupError::Changed)))
        .unwrap_or(Err(BackupError::Changed))?;
    let ciphers = ciphers(&String::from_utf8_lossy(&files[NODE_KEY]));
    let mut decrypted = snapshots(&files)
        .chain(log(&files))
        .filter_map(|record| decrypt(&ciphers, record))
        .peekable();
    match decrypted.peek() {
        Some(_) => Ok(decrypted.find_map(|data| find(&data))),
        None => Err(RaftDataError::Undecryptable),
    }
}

/// Checks that the node's key file decrypts the Raft state in `files`, and that this is the state of
/// the cluster `uid`. Early entries may have a former key. Of a Swarm in FIPS mode, which has
/// another cipher, only the presence of a key is checked.
pub(crate) fn verify(files: &Files, uid: &str) -> Result<(), BackupError> {
    let ciphers = ciphers(&String::from_utf8_lossy(&files[NODE_KEY]));
    if ciphers.is_empty() {
        return Err(BackupError::NoRaftKey);
    }
    for record in snapshots(files).last().into_iter().chain(log(files).last()) {
        if number_field(record, 1) != Some(SECRETBOX) {
            return Ok(());
        }
        decrypt(&ciphers, record).ok_or(BackupError::NoRaftKey)?;
    }
    let records = log(files).chain(snapshots(files));
    let mut decrypted = records.filter_map(|record| decrypt(&ciphers, record));
    match decrypted.any(|data| memchr::memmem::find(&data, uid.as_bytes()).is_some()) {
        true => Ok(()),
        false => Err(BackupError::OtherCluster),
    }
}

/// Returns the encrypted snapshots, the oldest first.
fn snapshots(files: &Files) -> impl Iterator<Item = &[u8]> {
    let files = files.iter().filter(|(name, _)| name.ends_with(".snap"));
    files.filter_map(|(_, bytes)| snapshot_data(bytes))
}

/// Returns the encrypted entries of the log, the oldest first.
fn log(files: &Files) -> impl Iterator<Item = &[u8]> {
    let files = files.iter().filter(|(name, _)| name.starts_with(LOG));
    files.flat_map(|(_, bytes)| entries(bytes))
}

/// Returns the ciphers for the keys in a node's key file. There are two during a rotation.
fn ciphers(key_file: &str) -> Vec<XSalsa20Poly1305> {
    let cipher = |line: &str| {
        let (header, value) = line.split_once(": ")?;
        ["raft-dek", "raft-dek-pending"]
            .contains(&header)
            .then_some(())?;
        let record = Zeroizing::new(STANDARD.decode(value).ok()?);
        XSalsa20Poly1305::new_from_slice(bytes_field(&record, 2)?).ok()
    };
    key_file.lines().filter_map(cipher).collect()
}

/// Decrypts a `MaybeEncryptedRecord`, whose fields are the algorithm, the data and the nonce.
fn decrypt(ciphers: &[XSalsa20Poly1305], record: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    let nonce: [u8; 24] = bytes_field(record, 3)?.try_into().ok()?;
    let data = bytes_field(record, 2)?;
    let decrypt = |cipher: &XSalsa20Poly1305| cipher.decrypt(&nonce.into(), data).ok();
    ciphers.iter().find_map(decrypt).map(Zeroizing::new)
}

fn snapshot_data(file: &[u8]) -> Option<&[u8]> {
    bytes_field(bytes_field(file, 2)?, 1)
}
