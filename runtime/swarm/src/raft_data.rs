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

use crate::backup::{BackupError, NODE_KEY, copy_files};
use crate::raft_log::{LOG, bytes_field, entries};

/// Attempts to read files that Docker is replacing.
const MAX_TRIES: usize = 5;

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
    find: impl Fn(&[u8]) -> Option<T>,
) -> Result<Option<T>, RaftDataError> {
    let files = (0..MAX_TRIES)
        .map(|_| copy_files(directory))
        .find(|copy| !matches!(copy, Err(BackupError::Changed)))
        .unwrap_or(Err(BackupError::Changed))?;
    let ciphers = ciphers(&String::from_utf8_lossy(&files[NODE_KEY]));
    let records = files.iter().flat_map(|(name, bytes)| match name {
        _ if name.starts_with(LOG) => entries(bytes).collect(),
        _ if name.ends_with(".snap") => Vec::from_iter(snapshot_data(bytes)),
        _ => Vec::new(),
    });
    let mut decrypted = records
        .filter_map(|record| decrypt(&ciphers, record))
        .peekable();
    match decrypted.peek() {
        Some(_) => Ok(decrypted.find_map(|data| find(&data))),
        None => Err(RaftDataError::Undecryptable),
    }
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
