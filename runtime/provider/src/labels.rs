//! Labels that identify the objects of a cluster. Running clusters have them, so their names and
//! values never change their meaning.

use std::collections::BTreeMap;

use kit_model::{
    Address, ClusterUid, ContentHash, Difference, Generation, MachineChange, MachineRequest,
    OwnershipTags, Setting, Spec, Token, labels_of,
};

/// Labels by name, such as `kit.uid`. A provider may add a prefix that its cloud requires.
pub type Labels = BTreeMap<String, String>;

/// New values of labels. `None` removes one.
pub type LabelChanges = BTreeMap<String, Option<String>>;

/// Prefix of all labels of Kit.
pub const PREFIX: &str = "kit.";
/// The cluster's random ID.
pub const UID: &str = "kit.uid";
/// On a claim: the cluster's name.
pub const CLUSTER: &str = "kit.cluster";
const ADDRESS: &str = "kit.address";
const GENERATION: &str = "kit.generation";
const CONTENT: &str = "kit.content";
const TOKEN: &str = "kit.token";
/// Hash of the request that created the object.
pub(crate) const REQUEST: &str = "kit.request";
/// On a machine: its private IP address.
pub const IP: &str = "kit.ip";
/// On a machine: the public SSH host key from its user data.
pub(crate) const HOST_KEY: &str = "kit.host_key";
/// On a machine: its field `ssh_port`. An operator needs it before it can read the revision.
pub(crate) const SSH_PORT: &str = "kit.ssh_port";
/// Flag of a volume that has had the state of an initialized Swarm.
pub const FORMED: &str = "kit.formed";
/// Flag of a volume that no longer belongs to a member.
pub const RETIRED: &str = "kit.retired";
/// Flag of a new volume, until a second request shows that the first one was not late. A cloud
/// whose labels cannot change leaves it out.
pub const UNFINISHED: &str = "kit.unfinished";

/// Returns the labels of a claim.
#[must_use]
pub fn of_claim(cluster: &str, uid: &ClusterUid) -> Labels {
    Labels::from(
        [(CLUSTER, cluster), (UID, uid.as_str())]
            .map(|(name, value)| (name.to_owned(), value.to_owned())),
    )
}

/// Returns the labels of a new object, with the hash of its request.
#[must_use]
pub fn from_ownership(ownership: &OwnershipTags, request: &ContentHash) -> Labels {
    let labels = [
        (UID, ownership.uid.to_string()),
        (ADDRESS, ownership.address.to_string()),
        (GENERATION, ownership.generation.to_string()),
        (CONTENT, ownership.content.to_string()),
        (TOKEN, ownership.token.to_string()),
        (REQUEST, request.to_string()),
    ];
    Labels::from(labels.map(|(name, value)| (name.to_owned(), value)))
}

/// Returns the labels of a new machine, without those of the file.
#[must_use]
pub fn of_machine(ownership: &OwnershipTags, request: &MachineRequest) -> Labels {
    let mut labels = from_ownership(ownership, &request.hash);
    let port = crate::own_ssh_port(&request.machine.properties);
    labels.extend(port.map(|port| (SSH_PORT.to_owned(), port.to_string())));
    labels
}

/// Reads the ownership of an object of the cluster `uid`. None if it belongs to another cluster, or
/// a label is missing or invalid.
#[must_use]
pub fn ownership(labels: &Labels, uid: &ClusterUid) -> Option<OwnershipTags> {
    let value = |name: &str| labels.get(name).map(String::as_str);
    if value(UID) != Some(uid.as_str()) {
        return None;
    }
    Some(OwnershipTags {
        uid: uid.clone(),
        address: Address::from(value(ADDRESS)?),
        generation: Generation(value(GENERATION)?.parse().ok()?),
        content: ContentHash::from(value(CONTENT)?),
        token: Token::from(value(TOKEN)?),
    })
}

/// Returns the address of an object of the cluster `uid`, from its labels as the cloud lists them.
#[must_use]
pub fn address_in(listed: &Labels, uid: &ClusterUid) -> Option<Address> {
    let mut labels = listed.clone();
    decode(&mut labels);
    ownership(&labels, uid).map(|owner| owner.address)
}

/// Returns the labels that `change` sets and removes.
#[must_use]
pub fn changes(change: &MachineChange) -> LabelChanges {
    let content = change
        .content
        .iter()
        .map(|content| (CONTENT.to_owned(), content.to_string()));
    let new = labels_of(&change.machine)
        .into_iter()
        .chain(content)
        .map(|(name, value)| (name, Some(value)));
    change
        .removed_labels
        .iter()
        .map(|name| (name.clone(), None))
        .chain(new)
        .collect()
}

/// Returns the labels of the file that the machine of `address` lacks. Others may be those of other
/// programs.
#[must_use]
pub fn differences(spec: &Spec, address: &Address, actual: &Labels) -> Vec<Difference> {
    let wanted = spec
        .machine_of(address)
        .into_iter()
        .flat_map(|machine| labels_of(machine));
    // Incus stores no empty value.
    let missing =
        wanted.filter(|(name, value)| actual.get(name).map_or("", String::as_str) != value);
    Difference::between(
        address,
        missing.map(|(name, value)| Setting::Other(format!("the label {name}={value}"))),
        [],
    )
}

pub(crate) fn has_flag(labels: &Labels, flag: &str) -> bool {
    labels.get(flag).is_some_and(|value| value == "true")
}

/// Encodes values for a cloud with the rules of Kubernetes: at most `max_length` letters, digits,
/// `-`, `_` and `.`, with a letter or digit at each end. Any other value becomes hexadecimal digits
/// in the labels `NAME.0`, `NAME.1` and so on.
pub(crate) fn encode(labels: Labels, max_length: Option<usize>) -> Labels {
    let Some(max_length) = max_length else {
        return labels;
    };
    let mut encoded = Labels::new();
    for (name, value) in labels {
        let is_plain = |letter: char| letter.is_ascii_alphanumeric();
        if value.len() <= max_length
            && value.trim_matches(|letter| !is_plain(letter)) == value
            && value.chars().all(|it| is_plain(it) || "-_.".contains(it))
        {
            encoded.insert(name, value);
            continue;
        }
        for (index, part) in value.as_bytes().chunks(max_length / 2).enumerate() {
            encoded.insert(format!("{name}.{index}"), hex::encode(part));
        }
    }
    encoded
}

/// Removes the values that [`decode`] has added, for a request that replaces all labels.
#[must_use]
pub fn as_listed(labels: &Labels) -> Labels {
    let mut listed = labels.clone();
    listed
        .retain(|name, _| !(name.starts_with(PREFIX) && labels.contains_key(&format!("{name}.0"))));
    listed
}

/// Adds the values that Kit has split because of the cloud's limits.
pub(crate) fn decode(labels: &mut Labels) {
    let own = labels.keys().filter(|name| name.starts_with(PREFIX));
    let names = own.filter_map(|name| name.strip_suffix(".0"));
    for name in Vec::from_iter(names.map(str::to_owned)) {
        let parts = (0..).map_while(|index| labels.get(&format!("{name}.{index}")));
        let digits: String = parts.map(String::as_str).collect();
        if let Ok(Ok(value)) = hex::decode(digits).map(String::from_utf8) {
            labels.insert(name, value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_value_survives_the_limits_of_labels() {
        for value in [
            "m1",
            "db.m1/data",
            "zones[\"é\"].m1",
            "-a",
            &"a".repeat(200),
        ] {
            let mut labels = encode(Labels::from([(IP.to_owned(), value.to_owned())]), Some(63));
            for encoded in labels.values() {
                assert!(
                    encoded.len() <= 63 && encoded.chars().all(|it| it.is_ascii_alphanumeric())
                );
            }
            decode(&mut labels);
            assert_eq!(labels[IP], value);
        }
    }
}
