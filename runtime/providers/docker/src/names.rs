//! Names of containers, volumes and networks. They depend only on the cluster and the address, so
//! all controllers use the same ones.

use kit_model::{Address, ClusterUid, ContentHash, Generation};

/// Length of the cluster's ID in names: unique, and still readable.
const UID_CHARACTERS: usize = 12;

/// Maximum length of an address in a name. Docker uses the names of volumes as directories, whose
/// names have 255 bytes at most.
const MAX_PLAIN_BYTES: usize = 120;

/// Returns the name of the record that claims the name `cluster`.
pub(crate) fn cluster_claim(cluster: &str) -> String {
    format!("kit-anchor-{}", plain(cluster))
}

/// Returns the name of a container. That of a member is a lock. A slot has none, so that its successor can run next to
/// the former machine.
pub(crate) fn machine(uid: &ClusterUid, address: &Address, generation: Generation) -> String {
    match address.slot() {
        Some(_) => format!("{}-g{generation}", resource(uid, address)),
        None => resource(uid, address),
    }
}

/// Returns the name of the volume of `address` that was created in `generation`.
pub(crate) fn volume(uid: &ClusterUid, address: &Address, generation: Generation) -> String {
    format!("{}-v{generation}", resource(uid, address))
}

/// Returns the name of the record of this kind about a volume.
pub(crate) fn record(volume: &str, kind: &str) -> String {
    format!("{volume}-{kind}")
}

/// Returns the name of a resource, such as a network. Other names begin with it.
pub(crate) fn resource(uid: &ClusterUid, address: &Address) -> String {
    let letters = uid.as_str().chars().filter(char::is_ascii_alphanumeric);
    let short: String = letters.take(UID_CHARACTERS).collect();
    format!("kit-{short}-{}", plain(address.as_str()))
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
            machine(&uid, &"managers.m1".into(), Generation(1)),
            "kit-1b4e28ba2fa1-managers.m1"
        );
        assert_eq!(
            volume(&uid, &"managers.m1".into(), Generation(3)),
            "kit-1b4e28ba2fa1-managers.m1-v3"
        );
        let odd = [
            machine(&uid, &"nets.a b".into(), Generation(1)),
            machine(&uid, &"nets.a/b".into(), Generation(1)),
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
    }
}
