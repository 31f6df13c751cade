//! Secret parameters from files, environment variables and standard input, never from the command
//! line itself.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use kit_compiler::{Inputs, Sources};
use kit_lang::{Diagnostic, Span};

use crate::data_sources::without_line_break;
use crate::{codes, files};

/// Maximum size of a secret. A certificate with its chain and key needs a tenth of it; Docker Swarm
/// accepts up to 500 kB.
const MAX_SECRET_BYTES: usize = 64 << 10;

/// Source of a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Secret<'t> {
    File(&'t Path),
    Variable(&'t str),
    StandardInput,
}

impl<'t> Secret<'t> {
    /// Parses `@FILE`, `env:VARIABLE` or `@-`.
    fn read(text: &'t str) -> Option<Self> {
        match (text.strip_prefix('@'), text.strip_prefix("env:")) {
            (Some("-"), _) => Some(Self::StandardInput),
            (Some(path), _) if !path.is_empty() => Some(Self::File(Path::new(path))),
            (_, Some(name)) if !name.is_empty() => Some(Self::Variable(name)),
            _ => None,
        }
    }
}

/// Reads the secrets of all `--secret` options. Returns the errors of all of them.
pub(super) fn read(
    flags: &[String],
    inputs: &mut Inputs,
    sources: &mut Sources,
) -> Vec<Diagnostic> {
    let mut found = Vec::new();
    let mut input_taken_by: Option<&str> = None;
    let mut refuse = |sources: &mut Sources, label: &str, why: String| {
        let source = sources.add("--secret", label);
        found.push(Diagnostic::error(
            codes::SECRET_UNREADABLE,
            Span::from_bytes(source, 0..label.len()),
            why,
        ));
    };
    for flag in flags {
        let (name, from) = flag.split_once('=').unwrap_or_default();
        let Some(secret) = Secret::read(from).filter(|_| !name.is_empty()) else {
            // The argument may be the secret itself. In Base64 it ends with `=` and looks like a
            // name.
            let label = if from.bytes().all(|one| one == b'=') {
                "…".to_owned()
            } else {
                format!("{name}=…")
            };
            let why = "expected NAME=@FILE, NAME=env:VARIABLE, or NAME=@- for standard input";
            refuse(sources, &label, why.to_owned());
            continue;
        };
        let text = match (secret, input_taken_by) {
            (Secret::StandardInput, Some(other)) => Err(SecretError::InputTaken(other.to_owned())),
            (secret, _) => text_of(secret),
        };
        if secret == Secret::StandardInput {
            input_taken_by = input_taken_by.or(Some(name));
        }
        match text {
            Ok(text) => inputs.secret(sources, flag, name, text),
            Err(error) => refuse(sources, flag, error.to_string()),
        }
    }
    found
}

/// Reason why a secret cannot be read. No variant contains a part of the secret.
#[derive(Debug, thiserror::Error)]
enum SecretError {
    #[error("environment variable {0} is not set")]
    NotSet(String),
    #[error("standard input can be read only once, and secret `{0}` already uses it")]
    InputTaken(String),
    #[error("standard input cannot be read: {0}")]
    StandardInput(#[source] std::io::Error),
    #[error("`{path}` cannot be read: {1}", path = files::display_path(.0))]
    File(PathBuf, #[source] std::io::Error),
    #[error("the secret is not valid UTF-8")]
    NotUtf8,
    #[error("the secret is larger than {MAX_SECRET_BYTES} bytes")]
    TooLarge,
}

/// Reads a secret and removes one line break at its end.
fn text_of(secret: Secret<'_>) -> Result<String, SecretError> {
    let bytes = match secret {
        Secret::Variable(name) => {
            let value =
                std::env::var_os(name).ok_or_else(|| SecretError::NotSet(name.to_owned()))?;
            value.into_encoded_bytes()
        }
        Secret::StandardInput => {
            // It can be read only once, but a command may compile its file again.
            static READ: OnceLock<Vec<u8>> = OnceLock::new();
            let bytes = match READ.get() {
                Some(_) => Vec::new(),
                None => read_limited(std::io::stdin()).map_err(SecretError::StandardInput)?,
            };
            READ.get_or_init(|| bytes).clone()
        }
        Secret::File(path) => std::fs::File::open(path)
            .and_then(read_limited)
            .map_err(|error| SecretError::File(path.to_owned(), error))?,
    };
    let text = String::from_utf8(bytes).map_err(|_| SecretError::NotUtf8)?;
    let text = without_line_break(&text);
    if text.len() > MAX_SECRET_BYTES {
        return Err(SecretError::TooLarge);
    }
    Ok(text.to_owned())
}

/// Reads at most the largest secret, a line break and one more byte.
fn read_limited(input: impl Read) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    input
        .take(MAX_SECRET_BYTES as u64 + 3)
        .read_to_end(&mut bytes)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secret_flag_takes_a_source_not_a_value() {
        assert_eq!(Secret::read("@-"), Some(Secret::StandardInput));
        assert_eq!(Secret::read("@a b"), Some(Secret::File(Path::new("a b"))));
        assert_eq!(Secret::read("env:TOKEN"), Some(Secret::Variable("TOKEN")));
        for text in ["hunter2", "", "@", "env:", "-", "file:x"] {
            assert_eq!(Secret::read(text), None, "{text:?}");
        }
    }
}
