//! Keys of a cluster: for its secrets, and for its join tickets. Each is an encrypted config that is
//! written once.

use kit_graph::{KEY_BYTES, sha256_hex};
use kit_model::StoreError;

use super::sealed::{self, DIGEST_LABEL};
use crate::engine::Engine;
use crate::names::Names;

/// Reads the key in a config.
pub(crate) async fn read(
    engine: &Engine,
    names: &Names,
    name: &str,
) -> Result<Option<[u8; KEY_BYTES]>, StoreError> {
    let Some(config) = sealed::find(engine, names, name).await? else {
        return Ok(None);
    };
    let bytes = sealed::open(engine, names, &config).await?;
    // The error must not repeat the data.
    let invalid = |_| StoreError::Corrupt(format!("config {name} has no key of {KEY_BYTES} bytes"));
    bytes.as_slice().try_into().map(Some).map_err(invalid)
}

/// Stores a key. Returns false if there is another one.
pub(crate) async fn store(
    engine: &Engine,
    names: &Names,
    name: &str,
    key: &[u8; KEY_BYTES],
) -> Result<bool, StoreError> {
    let digest = sha256_hex(key);
    let labels = [(DIGEST_LABEL.to_owned(), digest.clone())].into();
    if sealed::find(engine, names, name).await?.is_none()
        && sealed::create(engine, names, name, labels, key).await?
    {
        return Ok(true);
    }
    Ok(match sealed::find(engine, names, name).await? {
        Some(config) if names.is_sealed(&config.name) => {
            config.labels.get(DIGEST_LABEL) == Some(&digest)
        }
        Some(config) => *sealed::open(engine, names, &config).await? == key,
        None => false,
    })
}
