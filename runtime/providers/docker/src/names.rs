//! Names of containers, volumes and networks. They depend only on the cluster and the address, so
//! all controllers use the same ones.

use kit_model::{Address, ClusterUid, ContentHash, Generation, MachineId, VolumeId};

/// Length of the cluster's ID in names: unique, and still readable.
const UID_CHARACTERS: usize = 12;

/// Maximum length of an address in a name. Docker uses the names of volumes as directories, whose
/// names have 255 bytes at most.
const MAX_PLAIN_BYTES: usize = 120;

/// Returns the name of the record that claims the name `cluster`.
pub(crate) fn cluster_claim(cluster: &str) -> String {
    format!("kit-anchor-{}", plain(cluster))
}

/// Returns the name of the container of a member.
pub(crate) fn machine(uid: &ClusterUid, address: &Address) -> String {
    resource_name(uid, address)
}

/// Returns the name of a new container. A slot has no lock, so that its successor can run next to
/// the former machine.
pub(crate) fn new_machine(uid: &ClusterUid, address: &Address, generation: Generation) -> String {
    match address.slot() {
        Some(_) => format!("{}-g{generation}", resource_name(uid, address)),
        None => machine(uid, address),
    }
}

/// Returns the name of the network `address`.
pub(crate) fn network(uid: &ClusterUid, address: &Address) -> String {
    resource_name(uid, address)
}

/// Returns the name of the volume of `address` that was created in `generation`.
pub(crate) fn volume(uid: &ClusterUid, address: &Address, generation: Generation) -> String {
    format!("{}-v{generation}", resource_name(uid, address))
}

/// Returns the name of the record that `volume` has had the state of a node.
pub(crate) fn formed(volume: &VolumeId) -> String {
    format!("{volume}-formed")
}

/// Returns the name of the record that `volume` is retired.
pub(crate) fn retired(volume: &VolumeId) -> String {
    format!("{volume}-retired")
}

/// Returns the name of the record that `machine` was terminated.
pub(crate) fn ended(uid: &ClusterUid, machine: &MachineId) -> String {
    format!("kit-{}-ended-{machine}", short(uid))
}

/// Returns the host name of the machine of `address`.
pub(crate) fn host(address: &Address) -> String {
    /// Maximum length of a host name in Linux.
    const MAX_HOST_BYTES: usize = 63;
    let mut name: String = address
        .as_str()
        .chars()
        .map(|letter| {
            if letter.is_ascii_alphanumeric() {
                letter.to_ascii_lowercase()
            } else {
                '-'
            }
        })
        .collect();
    name.truncate(MAX_HOST_BYTES);
    name.trim_matches('-').to_owned()
}

fn resource_name(uid: &ClusterUid, address: &Address) -> String {
    format!("kit-{}-{}", short(uid), plain(address.as_str()))
}

fn short(uid: &ClusterUid) -> String {
    uid.as_str()
        .chars()
        .filter(char::is_ascii_alphanumeric)
        .take(UID_CHARACTERS)
        .collect()
}

/// Converts `text` to a valid name. If it changes, a hash keeps it unique.
fn plain(text: &str) -> String {
    let fits = |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '.' | '-' | '_');
    if text.len() <= MAX_PLAIN_BYTES && text.chars().all(fits) {
        return text.to_owned();
    }
    let readable: String = text
        .chars()
        .map(|letter| if fits(letter) { letter } else { '-' })
        .take(MAX_PLAIN_BYTES / 2)
        .collect();
    format!("{readable}-{}", ContentHash::of(&[text.as_bytes()]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_readable_and_unique() {
        let uid = ClusterUid::from("1b4e28ba-2fa1-11d2-883f-0016d3cca427");
        assert_eq!(
            machine(&uid, &"managers.m1".into()),
            "kit-1b4e28ba2fa1-managers.m1"
        );
        assert_eq!(
            volume(&uid, &"managers.m1".into(), Generation(3)),
            "kit-1b4e28ba2fa1-managers.m1-v3"
        );
        assert_eq!(host(&"a.managers.M1".into()), "a-managers-m1");
        let odd = [
            machine(&uid, &"nets.a b".into()),
            machine(&uid, &"nets.a/b".into()),
        ];
        assert_ne!(odd[0], odd[1]);
        let long = Address::new("x".repeat(5000));
        for name in odd.into_iter().chain([
            volume(&uid, &long, Generation(u64::MAX)),
            cluster_claim(&"é".repeat(500)),
        ]) {
            assert!(
                name.len() < 200
                    && name
                        .chars()
                        .all(|letter| letter.is_ascii_graphic() && letter != '/'),
                "{name}"
            );
        }
        assert!(host(&long).len() <= 63);
    }
}
