//! Random values from the operating system.

use std::io;

use kit_model::ClusterUid;

/// Returns `N` random bytes.
///
/// # Errors
/// If the operating system does not return them.
pub fn bytes<const N: usize>() -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|error| io::Error::other(error.to_string()))?;
    Ok(bytes)
}

/// Returns an ID for a new cluster: a UUID with 122 random bits.
///
/// # Errors
/// As [`bytes`].
pub fn random_uid() -> io::Result<ClusterUid> {
    Ok(ClusterUid::new(
        uuid::Builder::from_random_bytes(bytes()?)
            .into_uuid()
            .to_string(),
    ))
}
