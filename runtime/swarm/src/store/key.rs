//! Keys of a cluster: for its secrets, and for its join tickets. Each is a config that is written
//! once. Only managers can read configs.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kit_graph::KEY_BYTES;
use kit_model::StoreError;

use super::inspect;
use crate::engine::Engine;

/// Reads the key in a config.
pub(crate) async fn read(
    engine: &Engine,
    name: &str,
) -> Result<Option<[u8; KEY_BYTES]>, StoreError> {
    let Some(config) = inspect(engine, name).await? else {
        return Ok(None);
    };
    let bytes = STANDARD
        .decode(&config.data)
        .ok()
        .and_then(|bytes| <[u8; KEY_BYTES]>::try_from(bytes).ok());
    // The error must not repeat the data.
    bytes.map(Some).ok_or_else(|| {
        StoreError::Corrupt(format!("config {name} has no key of {KEY_BYTES} bytes"))
    })
}

/// Stores a key. Returns false if there is another one.
pub(crate) async fn store(
    engine: &Engine,
    name: &str,
    key: &[u8; KEY_BYTES],
) -> Result<bool, StoreError> {
    match super::create(engine, name, None, key).await {
        Ok(_) => Ok(true),
        Err(error) if error.is_conflict() => Ok(read(engine, name)
            .await?
            .is_some_and(|stored| stored == *key)),
        Err(error) => Err(error.into()),
    }
}
