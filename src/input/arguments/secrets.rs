//! Secret parameters from files, environment variables and standard input, never from the command
//! line itself.

use std::io::Read as _;
use std::path::Path;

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
        let end = u32::try_from(label.len()).unwrap_or(u32::MAX);
        found.push(Diagnostic::error(
            codes::SECRET_UNREADABLE,
            Span {
                source,
                start: 0,
                end,
            },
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
            (Secret::StandardInput, Some(other)) => Err(format!(
                "standard input can be read only once, and secret `{other}` already uses it"
            )),
            (secret, _) => text_of(secret),
        };
        if secret == Secret::StandardInput {
            input_taken_by = input_taken_by.or(Some(name));
        }
        match text {
            Ok(text) => inputs.secret(sources, flag, name, text),
            Err(why) => refuse(sources, flag, why),
        }
    }
    found
}

/// Reads a secret and removes one line break at its end.
fn text_of(secret: Secret<'_>) -> Result<String, String> {
    let bytes = match secret {
        Secret::Variable(name) => {
            let Some(value) = std::env::var_os(name) else {
                return Err(format!("environment variable {name} is not set"));
            };
            std::os::unix::ffi::OsStringExt::into_vec(value)
        }
        Secret::StandardInput => {
            let mut bytes = Vec::new();
            let limited = std::io::stdin()
                .lock()
                .take(MAX_SECRET_BYTES as u64 + 3)
                .read_to_end(&mut bytes);
            limited.map_err(|error| format!("standard input cannot be read: {error}"))?;
            bytes
        }
        Secret::File(path) => {
            let unreadable = |error: &std::io::Error| {
                format!("`{}` cannot be read: {error}", files::display_path(path))
            };
            let file = std::fs::File::open(path).map_err(|error| unreadable(&error))?;
            if file
                .metadata()
                .map_err(|error| unreadable(&error))?
                .is_dir()
            {
                return Err(format!("`{}` is a directory", files::display_path(path)));
            }
            let mut bytes = Vec::new();
            file.take(MAX_SECRET_BYTES as u64 + 3)
                .read_to_end(&mut bytes)
                .map_err(|error| unreadable(&error))?;
            bytes
        }
    };
    let Ok(text) = String::from_utf8(bytes) else {
        return Err("the secret is not valid UTF-8".to_owned());
    };
    let text = without_line_break(&text);
    if text.len() > MAX_SECRET_BYTES {
        return Err(format!(
            "the secret is larger than {MAX_SECRET_BYTES} bytes"
        ));
    }
    Ok(text.to_owned())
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
