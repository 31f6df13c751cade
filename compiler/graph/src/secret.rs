//! Secret strings that cannot be printed by accident.

use std::collections::BTreeMap;
use std::fmt;

use zeroize::Zeroizing;

/// A secret string. It has no `Display` or `Serialize`, `Debug` hides it, and its memory is
/// overwritten on drop.
#[derive(Clone, PartialEq, Eq)]
pub struct SecretText(Zeroizing<String>);

impl SecretText {
    /// Wraps a string without copying it.
    #[must_use]
    pub fn new(text: String) -> Self {
        Self(Zeroizing::new(text))
    }

    /// Returns the string. Never put it into a message, a log or a world-readable file.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for SecretText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretText(…)")
    }
}

/// Secrets by name or fingerprint. Only [`Secrets::to_json`] serializes them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Secrets(BTreeMap<String, SecretText>);

/// Position of an error in the JSON of secrets. It has no source, because the parser's error may
/// quote a secret.
#[derive(Debug, thiserror::Error)]
#[error("invalid JSON at line {line}, column {column}")]
pub struct InvalidSecrets {
    line: usize,
    column: usize,
}

impl Secrets {
    /// Returns a secret by name.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&SecretText> {
        self.0.get(name)
    }

    /// Iterates over names and secrets.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &SecretText)> {
        self.0.iter().map(|(name, text)| (name.as_str(), text))
    }

    /// Returns true if there are no secrets.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Serializes the secrets, for a file that only root can read or for an encrypted connection.
    #[must_use]
    pub fn to_json(&self) -> Zeroizing<Vec<u8>> {
        // Allocate the full size: growing the buffer would leave copies in memory. JSON needs up to
        // 6 bytes per byte.
        let room = self
            .0
            .iter()
            .map(|(name, text)| 6 * (name.len() + text.expose().len()) + 6)
            .sum::<usize>();
        let mut bytes = Zeroizing::new(Vec::with_capacity(room + 2));
        let exposed: BTreeMap<&str, &str> = self
            .iter()
            .map(|(name, text)| (name, text.expose()))
            .collect();
        // Cannot fail: writes strings to memory.
        let _ = serde_json::to_writer(&mut *bytes, &exposed);
        bytes
    }

    /// Parses the output of [`Secrets::to_json`].
    ///
    /// # Errors
    /// If the JSON is invalid. The error contains no part of the input.
    pub fn from_json(bytes: &[u8]) -> Result<Self, InvalidSecrets> {
        let read: BTreeMap<String, String> =
            serde_json::from_slice(bytes).map_err(|error| InvalidSecrets {
                line: error.line(),
                column: error.column(),
            })?;
        Ok(read
            .into_iter()
            .map(|(name, text)| (name, SecretText::new(text)))
            .collect())
    }
}

impl FromIterator<(String, SecretText)> for Secrets {
    fn from_iter<I: IntoIterator<Item = (String, SecretText)>>(secrets: I) -> Self {
        Self(secrets.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_json_round_trip() {
        let text = "hunter2 \"\u{1}\n".repeat(50);
        let secrets: Secrets = [("token".to_owned(), SecretText::new(text))]
            .into_iter()
            .collect();
        let json = secrets.to_json();
        assert_eq!(Secrets::from_json(&json).unwrap(), secrets);
        assert!(!format!("{secrets:?}").contains("hunter2"));
        let torn = Secrets::from_json(b"{\"token\":\"hunter2")
            .unwrap_err()
            .to_string();
        assert!(!torn.contains("hunter2"), "{torn}");
        let number = Secrets::from_json(b"{\"token\":48613}")
            .unwrap_err()
            .to_string();
        assert!(!number.contains("48613"), "{number}");
    }

    #[test]
    fn secret_debug_output_is_redacted() {
        let secret = SecretText::new("hunter2".to_owned());
        assert_eq!(secret.expose(), "hunter2");
        assert!(!format!("{secret:?} {:#?}", Some(&secret)).contains("hunter2"));
    }
}
