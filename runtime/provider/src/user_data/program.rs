//! Download location of `kitc` for machines whose image does not contain it.

use std::sync::LazyLock;

use kit_graph::{Instance, Value};
use kit_system::machine_program::{Architecture, MachineProgram};

/// Length of a SHA-256 in hexadecimal digits.
const SHA256_DIGITS: usize = 64;

/// URL and hash of the `kitc` that a machine runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Program {
    url: String,
    sha256: String,
}

/// Field of a machine's `kitc` that is invalid, with its value.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidProgram {
    /// The field `url`.
    #[error("`kitc.url`: expected an http or https URL without spaces, found \"{0}\"")]
    Url(String),
    /// The field `sha256`.
    #[error("`kitc.sha256`: expected {SHA256_DIGITS} hexadecimal digits, found \"{0}\"")]
    Sha256(String),
}

/// Returns this version's `kitc` for each architecture for which this computer finds one.
#[must_use]
pub fn own_programs() -> &'static [MachineProgram] {
    static PROGRAMS: LazyLock<Vec<MachineProgram>> = LazyLock::new(|| {
        let architectures = ["amd64", "arm64"].map(Architecture::from_name);
        architectures
            .iter()
            .flat_map(MachineProgram::find)
            .collect()
    });
    &PROGRAMS
}

impl Program {
    /// Creates a program from its URL and the SHA-256 of the file.
    ///
    /// # Errors
    /// If the URL or the SHA-256 is invalid, with the message for the user.
    pub fn new(url: &str, sha256: &str) -> Result<Self, InvalidProgram> {
        let is_address = ["https://", "http://"]
            .iter()
            .any(|scheme| url.len() > scheme.len() && url.starts_with(scheme));
        if !is_address || !url.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(InvalidProgram::Url(url.to_owned()));
        }
        if sha256.len() != SHA256_DIGITS || !sha256.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(InvalidProgram::Sha256(sha256.to_owned()));
        }
        Ok(Self {
            url: url.to_owned(),
            sha256: sha256.to_ascii_lowercase(),
        })
    }

    /// Returns the program in the field `kitc` of a machine, if it has one. The field is part of the
    /// machine's configuration hash, so changing it replaces the machines.
    ///
    /// # Errors
    /// See [`Program::new`].
    pub fn of(machine: &Instance) -> Result<Option<Self>, InvalidProgram> {
        let Some(Value::Map(fields)) = machine.properties.get("kitc") else {
            return Ok(None);
        };
        let field = |name: &str| fields.get(name).and_then(Value::as_str).unwrap_or_default();
        Self::new(field("url"), field("sha256")).map(Some)
    }

    /// Returns the download URL.
    #[must_use]
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Returns the SHA-256 of the file in lower-case hexadecimal digits.
    #[must_use]
    pub fn sha256(&self) -> &str {
        &self.sha256
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn machine(url: &str, sha256: &str) -> Instance {
        let fields = [
            ("url".to_owned(), Value::from(url)),
            ("sha256".to_owned(), Value::from(sha256)),
        ]
        .into_iter()
        .collect();
        Instance {
            kind: "aws.Machine".to_owned(),
            properties: [("kitc".to_owned(), Value::Map(fields))]
                .into_iter()
                .collect(),
        }
    }

    #[test]
    fn program_needs_a_url_and_a_sha256() {
        let digest = "A0".repeat(32);
        let program = Program::of(&machine("https://example.com/kitc?key=1'2", &digest))
            .unwrap()
            .unwrap();
        assert_eq!(
            (program.url(), program.sha256()),
            ("https://example.com/kitc?key=1'2", "a0".repeat(32).as_str())
        );
        let none = Instance {
            kind: "aws.Machine".to_owned(),
            properties: [].into_iter().collect(),
        };
        assert_eq!(Program::of(&none).unwrap(), None);
        for (url, sha256, words) in [
            (
                "https://example.com/a b",
                digest.as_str(),
                "expected an http or https URL",
            ),
            (
                "https://example.com/\n",
                &digest,
                "expected an http or https URL",
            ),
            ("https://", &digest, "expected an http or https URL"),
            ("file:///kitc", &digest, "expected an http or https URL"),
            (
                "https://example.com/kitc",
                "0",
                "expected 64 hexadecimal digits",
            ),
            (
                "https://example.com/kitc",
                &"g".repeat(64),
                "expected 64 hexadecimal digits",
            ),
            (
                "https://example.com/kitc",
                &"é".repeat(32),
                "expected 64 hexadecimal digits",
            ),
        ] {
            let why = Program::of(&machine(url, sha256)).unwrap_err().to_string();
            assert!(why.contains(words), "{why}");
        }
    }
}
