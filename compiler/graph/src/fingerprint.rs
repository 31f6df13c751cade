//! Fingerprints of secrets. They make a changed secret change the graph without revealing it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::Sha256;
use zeroize::Zeroizing;

use crate::graph::{Graph, Group};
use crate::secret::SecretText;
use crate::value::{Properties, Value};

/// Key size in bytes, equal to the digest size of SHA-256.
pub const KEY_BYTES: usize = 32;

/// Fingerprint size in bytes. 128 bits are enough to make collisions negligible.
const FINGERPRINT_BYTES: usize = 16;

/// Secret key of one cluster, known to its operators and controllers. It is never in a graph.
/// Without a key, secrets could be guessed from their fingerprints with a dictionary.
#[derive(Clone)]
pub struct ClusterKey(Zeroizing<[u8; KEY_BYTES]>);

impl ClusterKey {
    /// Creates a key from random bytes.
    #[must_use]
    pub fn new(bytes: [u8; KEY_BYTES]) -> Self {
        Self(Zeroizing::new(bytes))
    }

    /// Returns the bytes, to store the key.
    #[must_use]
    pub fn expose(&self) -> &[u8; KEY_BYTES] {
        &self.0
    }

    /// Returns the fingerprint of a secret. Equal texts have different fingerprints under different
    /// names.
    fn fingerprint(&self, name: &str, secret: &SecretText) -> String {
        // Cannot fail: HMAC accepts keys of any length.
        let Ok(mut mac) = Hmac::<Sha256>::new_from_slice(&*self.0) else {
            return String::new();
        };
        // The length prefix separates name and text unambiguously.
        mac.update(&(name.len() as u64).to_be_bytes());
        mac.update(name.as_bytes());
        mac.update(secret.expose().as_bytes());
        let mut digits = hex::encode(mac.finalize().into_bytes());
        digits.truncate(2 * FINGERPRINT_BYTES);
        digits
    }
}

impl fmt::Debug for ClusterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClusterKey(…)")
    }
}

impl Graph {
    /// Returns the names of all secrets in the graph.
    #[must_use]
    pub fn secrets(&self) -> BTreeSet<&str> {
        let mut names = BTreeSet::new();
        secrets_in(&self.cluster.provider.properties, &mut names);
        secrets_in(&self.outputs, &mut names);
        for resource in &self.resources {
            secrets_in(&resource.properties, &mut names);
        }
        for properties in self.groups.iter().flat_map(Group::all_properties) {
            secrets_in(properties, &mut names);
        }
        names
    }

    /// Adds fingerprints for all secrets. A secret without a value in `known` keeps its fingerprint
    /// from `before`, so omitting it changes nothing.
    #[must_use]
    pub fn with_fingerprints(
        mut self,
        key: &ClusterKey,
        known: &BTreeMap<String, SecretText>,
        before: &BTreeMap<String, String>,
    ) -> Self {
        let of = |name: &str| match known.get(name) {
            Some(secret) => Some((name.to_owned(), key.fingerprint(name, secret))),
            None => Some((name.to_owned(), before.get(name)?.clone())),
        };
        let fingerprints = self.secrets().into_iter().filter_map(of).collect();
        self.fingerprints = fingerprints;
        self.sealed()
    }
}

/// Adds the names of all secrets in `properties` to `names`.
pub fn secrets_in<'g>(properties: &'g Properties, names: &mut BTreeSet<&'g str>) {
    for value in properties.values() {
        value.each_leaf(&mut |leaf| {
            if let Value::Secret(name) = leaf {
                names.insert(name);
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(byte: u8) -> ClusterKey {
        ClusterKey::new([byte; KEY_BYTES])
    }

    fn text(text: &str) -> SecretText {
        SecretText::new(text.to_owned())
    }

    #[test]
    fn fingerprint_depends_on_key_name_and_text() {
        let one = key(1).fingerprint("token", &text("hunter2"));
        assert_eq!(one.len(), 2 * FINGERPRINT_BYTES);
        assert_eq!(one, key(1).fingerprint("token", &text("hunter2")));
        for other in [
            key(2).fingerprint("token", &text("hunter2")),
            key(1).fingerprint("tokenh", &text("unter2")),
            key(1).fingerprint("token", &text("hunter3")),
        ] {
            assert_ne!(one, other);
        }
    }

    /// Expected value from `printf '\0\0\0\0\0\0\0\5tokenhunter2' | openssl dgst -sha256 -mac HMAC
    /// -macopt hexkey:0101…`.
    #[test]
    fn fingerprint_matches_openssl() {
        assert_eq!(
            key(1).fingerprint("token", &text("hunter2")),
            "986f49dc60257a338f4e3ca5b7db58a1"
        );
    }

    #[test]
    fn key_debug_output_is_redacted() {
        assert_eq!(format!("{:?}", key(7)), "ClusterKey(…)");
    }
}
