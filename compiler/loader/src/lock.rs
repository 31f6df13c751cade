//! `kit.lock`: hashes of the remote modules.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{self, Deserializer, MapAccess, Visitor};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use url::Url;

/// Name of the lock file, in the directory of the root file.
pub const LOCK_NAME: &str = "kit.lock";

/// Maximum size of a lock file in bytes, enough for thousands of the longest entries.
pub const MAX_LOCK_BYTES: usize = 16 * 1024 * 1024;

/// Supported format version.
const VERSION: u64 = 1;

/// SHA-256 hash of a module: `sha256:` and 64 hexadecimal digits.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, derive_more::Display)]
pub struct Pin(String);

impl Pin {
    const PREFIX: &str = "sha256:";

    /// Computes the hash of a module.
    #[must_use]
    pub fn of(bytes: &[u8]) -> Pin {
        Pin(format!(
            "{}{}",
            Self::PREFIX,
            hex::encode(Sha256::digest(bytes))
        ))
    }

    /// Returns the 64 hexadecimal digits.
    #[must_use]
    pub fn digits(&self) -> &str {
        &self.0[Self::PREFIX.len()..]
    }

    fn read(text: &str) -> Option<Pin> {
        let digits = text.strip_prefix(Self::PREFIX)?;
        let is_digit = |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        (digits.len() == 64 && digits.bytes().all(is_digit)).then(|| Pin(text.to_owned()))
    }
}

/// Contents of a lock file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Lock {
    version: u64,
    /// Hashes by module address.
    #[serde(deserialize_with = "pins")]
    pub modules: BTreeMap<String, Pin>,
}

impl Default for Lock {
    fn default() -> Self {
        Self {
            version: VERSION,
            modules: BTreeMap::new(),
        }
    }
}

/// Read first, because other versions may have other fields.
#[derive(Deserialize)]
struct VersionHeader {
    version: u64,
}

/// Error when parsing a lock file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoLock {
    /// The reason, to follow "kit.lock is".
    pub reason: String,
    /// Byte offset of the error.
    pub at: usize,
}

impl NoLock {
    fn new(reason: impl Into<String>, at: usize) -> Self {
        Self {
            reason: reason.into(),
            at,
        }
    }

    /// Converts a JSON error and finds its byte offset.
    fn read(bytes: &[u8], error: &serde_json::Error) -> Self {
        let before = bytes
            .split_inclusive(|byte| *byte == b'\n')
            .take(error.line().saturating_sub(1));
        let at = before.map(<[u8]>::len).sum::<usize>() + error.column().saturating_sub(1);
        let reply = error.to_string();
        let reason = reply.split(" at line ").next().unwrap_or_default();
        // The reported position is after the wrong token. If the message quotes the token, use its
        // last occurrence instead.
        let quoted = reason
            .strip_prefix('"')
            .and_then(|rest| Some(&reason[..rest.find('"')? + 2]));
        let is_quoted = |window: &[u8]| quoted.is_some_and(|quoted| window == quoted.as_bytes());
        let found = bytes
            .windows(quoted.map_or(1, str::len))
            .rposition(is_quoted);
        Self::new(
            format!("not a lock file: {reason}"),
            found.unwrap_or(at).min(bytes.len()),
        )
    }
}

impl Lock {
    /// Parses a lock file.
    ///
    /// # Errors
    /// If the file is invalid, with the position.
    pub fn parse(bytes: &[u8]) -> Result<Lock, NoLock> {
        let position = |wanted: &[u8]| {
            bytes
                .windows(wanted.len())
                .position(|window| window == wanted)
        };
        if bytes.len() > MAX_LOCK_BYTES {
            return Err(NoLock::new(
                format!("larger than {MAX_LOCK_BYTES} bytes"),
                0,
            ));
        }
        if let Some(at) = position(b"<<<<<<< ") {
            return Err(NoLock::new(
                "not valid: it contains merge conflict markers",
                at,
            ));
        }
        let of_any: VersionHeader =
            serde_json::from_slice(bytes).map_err(|error| NoLock::read(bytes, &error))?;
        if of_any.version != VERSION {
            let reason = format!(
                "of the unsupported version {}; this kitc supports version {VERSION}",
                of_any.version
            );
            return Err(NoLock::new(reason, position(b"\"version\"").unwrap_or(0)));
        }
        serde_json::from_slice(bytes).map_err(|error| NoLock::read(bytes, &error))
    }

    /// Serializes the lock file: sorted, one line per module, so that branches that add modules
    /// merge.
    #[must_use]
    pub fn to_text(&self) -> String {
        // Cannot fail: contains only numbers and strings.
        serde_json::to_string_pretty(self).unwrap_or_default() + "\n"
    }
}

fn pins<'de, D: Deserializer<'de>>(deserializer: D) -> Result<BTreeMap<String, Pin>, D::Error> {
    deserializer.deserialize_map(Pins)
}

struct Pins;

impl<'de> Visitor<'de> for Pins {
    type Value = BTreeMap<String, Pin>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object with addresses and hashes")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut pins = BTreeMap::new();
        while let Some((address, pin)) = map.next_entry::<String, String>()? {
            if !is_address(&address) {
                return Err(de::Error::custom(format!(
                    "{address:?} is not a valid module address"
                )));
            }
            let pin = Pin::read(&pin)
                .ok_or_else(|| de::Error::custom(format!("{pin:?} is not a SHA-256 hash")))?;
            if pins.insert(address.clone(), pin).is_some() {
                return Err(de::Error::custom(format!("{address:?} is duplicated")));
            }
        }
        Ok(pins)
    }
}

/// Returns true if a text is the address of a module or of one of its files, in normalized form.
fn is_address(text: &str) -> bool {
    Url::parse(text).is_ok_and(|url| {
        let has_credentials = !url.username().is_empty() || url.password().is_some();
        url.as_str() == text
            && url.scheme() == "https"
            && url.fragment().is_none()
            && !has_credentials
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const EMPTY: &str = "sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

    #[test]
    fn lock_file_round_trip() {
        let mut lock = Lock::default();
        for name in ["b", "a", "c"] {
            lock.modules
                .insert(format!("https://example.com/{name}.kit"), Pin::of(b""));
        }
        let text = lock.to_text();
        assert_eq!(Lock::parse(text.as_bytes()), Ok(lock));
        let expected = format!(
            "{{\n  \"version\": 1,\n  \"modules\": {{\n    \"https://example.com/a.kit\": \"{EMPTY}\",\n"
        );
        assert!(text.starts_with(&expected), "{text}");
    }

    proptest::proptest! {
        /// A damaged file never causes a panic; if it can still be read, it round-trips.
        #[test]
        fn damaged_lock_file_does_not_panic(cut in 0usize..400, at in 0usize..400, junk in proptest::collection::vec(0u8.., 0..8)) {
            let mut lock = Lock::default();
            for name in ["a", "b"] {
                lock.modules.insert(format!("https://example.com/{name}.kit"), Pin::of(name.as_bytes()));
            }
            let mut bytes = lock.to_text().into_bytes();
            let at = at.min(bytes.len());
            bytes.splice(at..(at + junk.len()).min(bytes.len()), junk);
            bytes.truncate(cut.max(at));
            match Lock::parse(&bytes) {
                Ok(read) => proptest::prop_assert_eq!(Lock::parse(read.to_text().as_bytes()), Ok(read)),
                Err(no_lock) => {
                    proptest::prop_assert!(!no_lock.reason.is_empty() && no_lock.at <= bytes.len());
                }
            }
        }
    }

    #[test]
    fn invalid_lock_file_errors() {
        let with = |modules: &str| format!("{{\"version\": 1, \"modules\": {{{modules}}}}}");
        let address = "\"https://example.com/a.kit\"";
        let refused = |text: &str, reason: &str| {
            let error = Lock::parse(text.as_bytes()).expect_err(text);
            assert!(
                error.reason.contains(reason) && error.at <= text.len(),
                "{text}: {error:?}"
            );
        };
        refused("", "not a lock file");
        refused("garbage", "not a lock file");
        refused(
            "{\"version\": 1, \"modules\": {\"https://exa",
            "not a lock file",
        );
        refused("{\"version\": 2, \"others\": []}", "unsupported version 2");
        refused("{\"version\": 1}", "missing field");
        refused(
            "{\"version\": 1, \"modules\": {}, \"more\": 1}",
            "unknown field",
        );
        refused("<<<<<<< ours\n", "merge conflict");
        refused(
            &with(&format!("{address}: \"{EMPTY}\", {address}: \"{EMPTY}\"")),
            "is duplicated",
        );
        refused(
            &with(&format!("{address}: \"sha256:00\"")),
            "is not a SHA-256 hash",
        );
        refused(
            &with(&format!("{address}: \"{}\"", EMPTY.to_uppercase())),
            "is not a SHA-256 hash",
        );
        refused(
            &with(&format!("\"http://example.com/a.kit\": \"{EMPTY}\"")),
            "not a valid module address",
        );
        refused(
            &with(&format!("\"https://EXAMPLE.com/a.kit\": \"{EMPTY}\"")),
            "not a valid module address",
        );
        let cut = "{\n  \"version\": 1,\n  \"modules\": 3\n}\n";
        assert_eq!(
            Lock::parse(cut.as_bytes()).map_err(|error| error.at),
            Err(cut.find('3').expect("a place"))
        );
        let not_utf8 = b"{\"version\": 1, \"modules\": {\"\xff\": 1}}";
        assert!(Lock::parse(not_utf8).is_err());
    }
}
