//! Names of a cluster's configs and labels in its Swarm. The name of a config has 64 characters at
//! most.

use kit_graph::sha256_hex;
use kit_model::{ClusterUid, RevisionId};
use thiserror::Error;

/// Label of a Docker Engine with the ID of its cluster.
pub const UID_LABEL: &str = "kit.uid";

/// Label of a Docker Engine with its member or slot.
pub const ADDRESS_LABEL: &str = "kit.address";

/// Label of a Docker Engine with the generation of its machine.
pub const GENERATION_LABEL: &str = "kit.generation";

/// Maximum length of a cluster's ID in a name. It is the length of a UUID.
pub(crate) const MAX_UID_CHARS: usize = 36;

/// Hexadecimal digits of a revision's hash in a name: 64 bits. A label has the complete hash.
const HASH_DIGITS: usize = 16;

/// Hexadecimal digits of a secret's fingerprint in a name: 80 bits.
const FINGERPRINT_DIGITS: usize = 20;

/// Cluster ID that cannot be part of a name.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("invalid cluster ID \"{0}\": expected at most {MAX_UID_CHARS} letters, digits and hyphens")]
pub struct InvalidUid(pub(crate) String);

/// The names of one cluster's configs.
#[derive(Debug, Clone)]
pub(crate) struct Names {
    /// Common prefix.
    prefix: String,
}

impl Names {
    pub(crate) fn of(uid: &ClusterUid) -> Result<Self, InvalidUid> {
        let text = uid.as_str();
        let fits = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
        if text.is_empty() || text.len() > MAX_UID_CHARS || !text.bytes().all(fits) {
            return Err(InvalidUid(text.to_owned()));
        }
        Ok(Self {
            prefix: format!("kit-{text}-"),
        })
    }

    /// Returns the prefix of all names.
    pub(crate) fn prefix(&self) -> &str {
        &self.prefix
    }

    pub(crate) fn cluster_state(&self) -> String {
        format!("{}head", self.prefix)
    }

    /// Returns the name of the service that uses all configs.
    pub(crate) fn guard(&self) -> String {
        format!("{}guard", self.prefix)
    }

    pub(crate) fn key(&self) -> String {
        format!("{}key", self.prefix)
    }

    pub(crate) fn audit_log(&self) -> String {
        format!("{}audit", self.prefix)
    }

    /// Returns the name of the config that each backup writes.
    pub(crate) fn backup(&self) -> String {
        format!("{}backup", self.prefix)
    }

    pub(crate) fn tickets(&self) -> String {
        format!("{}tickets", self.prefix)
    }

    /// Returns the prefix of the names of all revisions and their parts.
    pub(crate) fn revisions(&self) -> String {
        format!("{}r-", self.prefix)
    }

    pub(crate) fn revision(&self, revision: &RevisionId) -> String {
        let digits = hash_digits(revision.as_str());
        // For an ID in another format, its own hash is used.
        let other = || {
            hash_digits(&sha256_hex(revision.as_str().as_bytes()))
                .unwrap_or_default()
                .to_owned()
        };
        format!(
            "{}{}",
            self.revisions(),
            digits.map_or_else(other, str::to_owned)
        )
    }

    /// Returns the prefix of the names of all secrets.
    pub(crate) fn secrets(&self) -> String {
        format!("{}s-", self.prefix)
    }

    pub(crate) fn secret(&self, fingerprint: &str) -> String {
        format!(
            "{}{}",
            self.secrets(),
            fingerprint.get(..FINGERPRINT_DIGITS).unwrap_or(fingerprint)
        )
    }

    /// Returns the name of the Swarm secret with the key of the encrypted configs.
    pub(crate) fn seal(&self) -> String {
        format!("{}seal", self.prefix)
    }

    /// Returns the name of the encrypted form of a config. Docker cannot change a config's data.
    pub(crate) fn sealed(&self, name: &str) -> String {
        name.replacen(&self.prefix, &format!("{}e", self.prefix), 1)
    }

    pub(crate) fn is_sealed(&self, name: &str) -> bool {
        name.starts_with(&self.sealed(&self.prefix))
    }

    /// Returns a random name for a further part of a revision.
    pub(crate) fn part(&self, revision: &RevisionId, random: u16) -> String {
        format!("{}-{random:04x}", self.revision(revision))
    }
}

/// Returns the cluster whose state has this name. None for other configs.
pub(crate) fn uid_of_state(name: &str) -> Option<ClusterUid> {
    let uid = ClusterUid::from(name.strip_prefix("kit-")?.strip_suffix("-head")?);
    Names::of(&uid).is_ok().then_some(uid)
}

fn hash_digits(id: &str) -> Option<&str> {
    let digits = id.strip_prefix("sha256:")?.get(..HASH_DIGITS)?;
    digits
        .bytes()
        .all(|byte| byte.is_ascii_hexdigit())
        .then_some(digits)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_fits_into_a_config() {
        let names = Names::of(&"0b5e6a52-7a2e-4a9c-9d36-3f0f2a8f1c77".into()).unwrap();
        let revision = RevisionId::new(sha256_hex(b"x"));
        assert_eq!(
            names.cluster_state(),
            "kit-0b5e6a52-7a2e-4a9c-9d36-3f0f2a8f1c77-head"
        );
        assert_eq!(
            names.revision(&revision),
            format!(
                "kit-0b5e6a52-7a2e-4a9c-9d36-3f0f2a8f1c77-r-{}",
                &sha256_hex(b"x")[7..23]
            )
        );
        assert_eq!(names.part(&revision, u16::MAX).len(), 64);
        assert_eq!(names.sealed(&names.secret(&"f".repeat(32))).len(), 64);
        assert!(
            names
                .revision(&"sha256:0".into())
                .starts_with(&names.revisions())
        );
    }

    #[test]
    fn uid_that_is_invalid_in_names_is_refused() {
        for unfit in ["", "a b", "a/b", "a_b", &"x".repeat(37)] {
            assert!(Names::of(&unfit.into()).is_err(), "{unfit}");
        }
    }
}
