//! Labels that identify the containers, volumes and networks of a cluster. Docker sets them at
//! creation, and they never change.

use std::collections::HashMap;

use kit_model::{Address, ClusterUid, ContentHash, Generation, OwnershipTags, Token};

/// Labels by name.
pub(crate) type Labels = HashMap<String, String>;

/// Prefix of all labels of Kit.
pub(crate) const PREFIX: &str = "kit.";

/// The cluster's random ID.
pub(crate) const UID: &str = "kit.uid";
/// The cluster's name, on the record that claims it.
pub(crate) const CLUSTER: &str = "kit.cluster";
/// Its address in the file.
pub(crate) const ADDRESS: &str = "kit.address";
/// Its generation: the operation that created it.
pub(crate) const GENERATION: &str = "kit.generation";
/// Hash of the configuration from which it was created.
pub(crate) const CONTENT: &str = "kit.content";
/// The idempotency token of its creation.
pub(crate) const TOKEN: &str = "kit.token";
/// The hash of the request that created it.
pub(crate) const REQUEST: &str = "kit.request";
/// A machine's private IP address.
pub(crate) const IP: &str = "kit.ip";
/// The machine's boot document.
pub(crate) const BOOT: &str = "kit.boot";
/// The machine's setup script with the values of its runtime fields. Secrets are only named.
pub(crate) const SETUP: &str = "kit.setup";
/// On a record: its kind.
pub(crate) const RECORD: &str = "kit.record";
/// On a record: the volume or machine that it describes.
pub(crate) const OF: &str = "kit.of";
/// On a record: its creation time, in seconds since 1970.
pub(crate) const AT_S: &str = "kit.at_s";

/// Returns the ownership labels for `marks`, with the hash of the request.
pub(crate) fn of_ownership(ownership: &OwnershipTags, request: &ContentHash) -> Labels {
    [
        (UID, ownership.uid.to_string()),
        (ADDRESS, ownership.address.to_string()),
        (GENERATION, ownership.generation.to_string()),
        (CONTENT, ownership.content.to_string()),
        (TOKEN, ownership.token.to_string()),
        (REQUEST, request.to_string()),
    ]
    .into_iter()
    .map(|(name, text)| (name.to_owned(), text))
    .collect()
}

/// Reads the ownership labels of `uid`. None if they belong to another cluster, or one is missing
/// or invalid.
pub(crate) fn ownership(labels: &Labels, uid: &ClusterUid) -> Option<OwnershipTags> {
    let text = |name: &str| labels.get(name).map(String::as_str);
    if text(UID) != Some(uid.as_str()) {
        return None;
    }
    Some(OwnershipTags {
        uid: uid.clone(),
        address: Address::from(text(ADDRESS)?),
        generation: Generation(text(GENERATION)?.parse().ok()?),
        content: ContentHash::from(text(CONTENT)?),
        token: Token::from(text(TOKEN)?),
    })
}

/// Returns the filter for listing everything with this label.
pub(crate) fn filter(name: &str, text: &str) -> HashMap<String, Vec<String>> {
    [("label".to_owned(), vec![format!("{name}={text}")])].into()
}
