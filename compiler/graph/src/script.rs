//! Scripts: constant shell code, with values passed as shell variables.
//!
//! Values are never inserted into the code. They are assigned to variables with quoting, so that
//! every value arrives byte for byte. Values that a shell cannot represent are errors.

use std::collections::BTreeSet;

use crate::fingerprint::secrets_in;
use crate::secret::{SecretText, Secrets};
use crate::value::{Properties, Value};

/// A script with its variables.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
pub struct Script {
    /// Shell code, exactly as in the source file.
    pub text: String,
    /// Variables by name: scalars, `$ref`, `$concat` and `$secret`.
    #[serde(skip_serializing_if = "Properties::is_empty")]
    pub variables: Properties,
}

/// Shell that runs a script.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shell {
    /// `sh`, the system's default shell.
    Sh,
    /// `dash`.
    Dash,
    /// `bash`.
    Bash,
}

impl Shell {
    /// Returns the name of the program.
    #[must_use]
    pub fn program(self) -> &'static str {
        match self {
            Self::Sh => "sh",
            Self::Dash => "dash",
            Self::Bash => "bash",
        }
    }
}

/// A script that is ready to run, with the secrets in a separate file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rendered {
    /// Shell code with variable assignments. If there are secrets, it reads them from their file,
    /// and exits if the file cannot be read.
    pub script: String,
    /// Contents of the secrets file, if there are secrets. The file must be owned by root with mode
    /// 0600, in a directory that only root can write to. It can be deleted after the script has
    /// ended.
    pub secrets: Option<SecretText>,
}

/// Reason why a script cannot run. Contains names of variables, never values.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ScriptError {
    /// Invalid shell code, with the reason.
    #[error("{0}")]
    Text(String),
    /// Reserved or invalid variable name.
    #[error("variable {name}: {why}")]
    Name {
        /// Name of the variable.
        name: String,
        why: String,
    },
    /// The value contains a NUL character, which shell variables cannot hold.
    #[error("variable {name} contains a NUL character")]
    Nul {
        /// Name of the variable.
        name: String,
    },
    /// The value is not a scalar.
    #[error("variable {name} must be a single value")]
    NotSingle {
        /// Name of the variable.
        name: String,
    },
    /// A part of the value is not yet known.
    #[error("variable {name} depends on {what}, which is not known yet")]
    NotKnown {
        /// Name of the variable.
        name: String,
        /// Address of the runtime field, or name of the secret.
        what: String,
    },
}

/// Maximum size of a script in bytes. Four times the usual limit for user data, because some
/// scripts reach their machines by another way.
pub const MAX_SCRIPT_BYTES: usize = 64 << 10;

/// Reserved variable names with the reason: they control the shell or the dynamic loader.
const MEANINGFUL: [(&str, &[&str]); 5] = [
    (
        "it selects the programs that run",
        &["PATH", "CDPATH", "EXECIGNORE", "GLOBIGNORE", "SHELL"],
    ),
    ("the shell splits words with it", &["IFS"]),
    (
        "the shell executes it",
        &[
            "ENV",
            "BASH",
            "PS0",
            "PS1",
            "PS2",
            "PS3",
            "PS4",
            "PROMPT_COMMAND",
            "FCEDIT",
        ],
    ),
    (
        "it changes the behaviour of the shell",
        &[
            "SHELLOPTS",
            "BASHOPTS",
            "POSIXLY_CORRECT",
            "TMOUT",
            "FUNCNEST",
            "LANG",
            "LANGUAGE",
            "GLIBC_TUNABLES",
        ],
    ),
    (
        "the shell sets it",
        &[
            "_",
            "UID",
            "EUID",
            "GROUPS",
            "PPID",
            "BASHPID",
            "LINENO",
            "OPTIND",
            "OPTARG",
            "OPTERR",
            "RANDOM",
            "SRANDOM",
            "SECONDS",
            "EPOCHSECONDS",
            "EPOCHREALTIME",
            "FUNCNAME",
            "DIRSTACK",
            "PIPESTATUS",
            "REPLY",
            "PWD",
            "OLDPWD",
            "SHLVL",
            "HISTCMD",
        ],
    ),
];

/// Reserved prefixes of variable names with the reason.
const MEANINGFUL_BEGINNINGS: [(&str, &[&str]); 3] = [
    ("it configures the dynamic linker", &["LD_", "DYLD_"]),
    ("it configures the shell", &["BASH_", "LC_"]),
    ("the prefix `KIT_` is reserved", &["KIT_"]),
];

/// Maximum length of a variable name in bytes.
const MAX_NAME_BYTES: usize = 200;

/// Returns the reason why a script variable cannot have this name, or `None` if the name is valid.
#[must_use]
pub fn why_no_variable(name: &str) -> Option<String> {
    let mut bytes = name.bytes();
    let begins = bytes
        .next()
        .is_some_and(|first| first.is_ascii_alphabetic() || first == b'_');
    if !begins || !bytes.all(|byte| byte.is_ascii_alphanumeric() || byte == b'_') {
        return Some(
            "a name has letters, digits and underscores, and does not begin with a digit"
                .to_owned(),
        );
    }
    if name.len() > MAX_NAME_BYTES {
        return Some(format!("it is longer than {MAX_NAME_BYTES} bytes"));
    }
    let whole = MEANINGFUL.iter().find(|(_, names)| names.contains(&name));
    let begins = MEANINGFUL_BEGINNINGS
        .iter()
        .find(|(_, all)| all.iter().any(|beginning| name.starts_with(beginning)));
    whole.or(begins).map(|(why, _)| (*why).to_owned())
}

/// Like [`shell_of`], for a script in a file that is being written. A committed revision may have
/// one that this refuses.
///
/// # Errors
/// Also for a document of cloud-init, whose lines a shell would run as commands.
pub fn check_script(text: &str) -> Result<(), ScriptError> {
    if text.trim_start().starts_with("#cloud-config") {
        return Err(ScriptError::Text(
            "expected a shell script, found a document of cloud-init: write its steps as commands"
                .to_owned(),
        ));
    }
    shell_of(text).map(drop)
}

/// Returns the shell selected by the first line of a script (`#!/bin/bash -eu`), and the length of
/// that line. The default is `sh`.
///
/// # Errors
/// If the first line selects another program than sh, dash and bash, or options other than `-e` and
/// `-u`; if the script contains a NUL character or is too long. The error is a message for the
/// user.
pub fn shell_of(text: &str) -> Result<(Shell, usize), ScriptError> {
    if text.len() > MAX_SCRIPT_BYTES {
        return Err(ScriptError::Text(format!(
            "the script has {} bytes; the maximum is {MAX_SCRIPT_BYTES}",
            text.len()
        )));
    }
    if text.contains('\0') {
        return Err(ScriptError::Text(
            "the script has a NUL character, which no shell supports".to_owned(),
        ));
    }
    let Some(rest) = text.strip_prefix("#!") else {
        return Ok((Shell::Sh, 0));
    };
    let line = rest.split('\n').next().unwrap_or_default();
    let mut words = line.split([' ', '\t']).filter(|word| !word.is_empty());
    let mut program = words.next().unwrap_or_default();
    if program.ends_with("/env") {
        program = words.next().unwrap_or_default();
    }
    let shell = match program.rsplit('/').next().unwrap_or_default() {
        "sh" => Shell::Sh,
        "dash" => Shell::Dash,
        "bash" => Shell::Bash,
        other => {
            return Err(ScriptError::Text(format!(
                "expected a script for sh, dash or bash, found one for `{other}`"
            )));
        }
    };
    for option in words {
        // -x and -v would print secrets.
        let allowed = option
            .strip_prefix('-')
            .is_some_and(|letters| letters.bytes().all(|one| matches!(one, b'e' | b'u')));
        if !allowed {
            return Err(ScriptError::Text(format!(
                "unsupported option `{option}` in the first line: use only -e and -u"
            )));
        }
    }
    Ok((shell, 2 + line.len()))
}

impl Script {
    /// Returns the names of the secrets in the variables.
    #[must_use]
    pub fn secrets(&self) -> BTreeSet<&str> {
        let mut names = BTreeSet::new();
        secrets_in(&self.variables, &mut names);
        names
    }

    /// Replaces runtime fields by their values, and keeps secrets as names. The target machine's
    /// own `kitc` then calls [`Script::render`].
    ///
    /// # Errors
    /// If [`Script::render`] would fail for any values of the secrets.
    pub fn resolve(&self, live: &dyn Fn(&str) -> Option<String>) -> Result<Self, ScriptError> {
        let variables = self
            .variables
            .iter()
            .map(|(name, value)| (name.clone(), with_live(value, live)))
            .collect();
        let resolved = Self {
            text: self.text.clone(),
            variables,
        };
        let empty = |name: &str| (name.to_owned(), SecretText::new(String::new()));
        let secrets: Secrets = self.secrets().into_iter().map(empty).collect();
        resolved.render("", &secrets)?;
        Ok(resolved)
    }

    /// Returns the complete shell script: the `#!` line if there is one, an assignment for each
    /// variable, a command that reads `secrets_file` if a variable is secret, and the script's own
    /// code. The variables are not exported to child processes.
    ///
    /// # Errors
    /// If the shell code or a variable is invalid, a secret is missing, or a runtime field is not
    /// resolved.
    pub fn render(&self, secrets_file: &str, secrets: &Secrets) -> Result<Rendered, ScriptError> {
        let (_, first_line) = shell_of(&self.text)?;
        let (head, body) = self.text.split_at(first_line);
        let body = if head.is_empty() {
            body
        } else {
            body.strip_prefix('\n').unwrap_or(body)
        };
        let mut open = String::new();
        let mut hidden: Vec<(&str, SecretText)> = Vec::new();
        if !head.is_empty() {
            open.push_str(head);
            open.push('\n');
        }
        for (name, value) in &self.variables {
            if let Some(why) = why_no_variable(name) {
                return Err(ScriptError::Name {
                    name: name.clone(),
                    why,
                });
            }
            let text = filled(name, value, secrets)?;
            if text.as_str().contains('\0') {
                return Err(ScriptError::Nul { name: name.clone() });
            }
            match text {
                Filled::Open(text) => assign(name, &text, &mut open),
                Filled::Hidden(text) => hidden.push((name, text)),
            }
        }
        let secrets = (!hidden.is_empty()).then(|| {
            // Allocate the full size: growing the string would leave copies of secrets in memory.
            let room = hidden
                .iter()
                .map(|(name, text)| name.len() + 4 + quoted_length(text.expose()))
                .sum();
            let mut file = String::with_capacity(room);
            hidden
                .iter()
                .for_each(|(name, text)| assign(name, text.expose(), &mut file));
            SecretText::new(file)
        });
        if secrets.is_some() {
            open.push_str(". ");
            quote(secrets_file, &mut open);
            // Some shells continue if the file does not exist.
            open.push_str(" || exit 1\n");
        }
        open.push_str(body);
        Ok(Rendered {
            script: open,
            secrets,
        })
    }
}

/// Replaces the runtime fields in a value, as far as they are known.
fn with_live(value: &Value, live: &dyn Fn(&str) -> Option<String>) -> Value {
    match value {
        Value::Ref(address) => live(address).map_or_else(|| value.clone(), Value::String),
        Value::Concat(parts) => {
            Value::Concat(parts.iter().map(|part| with_live(part, live)).collect())
        }
        other => other.clone(),
    }
}

/// Text of a variable.
enum Filled {
    Open(String),
    Hidden(SecretText),
}

impl Filled {
    fn as_str(&self) -> &str {
        match self {
            Self::Open(text) => text,
            Self::Hidden(text) => text.expose(),
        }
    }
}

fn filled(name: &str, value: &Value, secrets: &Secrets) -> Result<Filled, ScriptError> {
    let not_known = |what: &str| ScriptError::NotKnown {
        name: name.to_owned(),
        what: what.to_owned(),
    };
    Ok(match value {
        Value::Bool(truth) => Filled::Open(truth.to_string()),
        Value::Int(number) => Filled::Open(number.to_string()),
        Value::String(text) => Filled::Open(text.clone()),
        Value::Ref(address) => return Err(not_known(address)),
        Value::Secret(secret) => Filled::Hidden(
            secrets
                .get(secret)
                .ok_or_else(|| not_known(secret))?
                .clone(),
        ),
        Value::Concat(parts) => {
            let parts = parts
                .iter()
                .map(|part| filled(name, part, secrets))
                .collect::<Result<Vec<_>, _>>()?;
            let is_hidden = parts.iter().any(|part| matches!(part, Filled::Hidden(_)));
            let mut whole =
                String::with_capacity(parts.iter().map(|part| part.as_str().len()).sum());
            parts.iter().for_each(|part| whole.push_str(part.as_str()));
            if is_hidden {
                Filled::Hidden(SecretText::new(whole))
            } else {
                Filled::Open(whole)
            }
        }
        Value::Null | Value::List(_) | Value::Map(_) | Value::Script(_) => {
            return Err(ScriptError::NotSingle {
                name: name.to_owned(),
            });
        }
    })
}

/// Appends `NAME='value'` and a newline.
fn assign(name: &str, text: &str, out: &mut String) {
    out.push_str(name);
    out.push('=');
    quote(text, out);
    out.push('\n');
}

/// Appends a text in single quotes. Only the single quote itself needs escaping.
fn quote(text: &str, out: &mut String) {
    out.push('\'');
    for (index, piece) in text.split('\'').enumerate() {
        if index > 0 {
            out.push_str("'\\''");
        }
        out.push_str(piece);
    }
    out.push('\'');
}

fn quoted_length(text: &str) -> usize {
    2 + text.len() + 3 * text.bytes().filter(|byte| *byte == b'\'').count()
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn live(address: &str) -> Option<String> {
        (address == "net.id").then(|| "net-7".to_owned())
    }

    fn secrets() -> Secrets {
        Secrets::from_iter([("token".to_owned(), SecretText::new("hunt'er".to_owned()))])
    }

    fn script(text: &str, variables: &[(&str, Value)]) -> Script {
        let variables = variables
            .iter()
            .map(|(name, value)| ((*name).to_owned(), value.clone()))
            .collect();
        Script {
            text: text.to_owned(),
            variables,
        }
    }

    fn rendered(text: &str, variables: &[(&str, Value)]) -> Result<Rendered, ScriptError> {
        script(text, variables)
            .resolve(&live)?
            .render("/run/kit/it's", &secrets())
    }

    #[test]
    fn values_are_assigned_by_name_and_quoted() {
        let done = rendered(
            "echo\n",
            &[
                ("B", "it's".into()),
                ("A", Value::Int(-3)),
                ("C", Value::Bool(true)),
            ],
        )
        .unwrap();
        assert_eq!(
            done,
            Rendered {
                script: "A='-3'\nB='it'\\''s'\nC='true'\necho\n".to_owned(),
                secrets: None
            }
        );
        let live = Value::Concat(vec!["on ".into(), Value::Ref("net.id".to_owned())]);
        assert_eq!(
            rendered("echo", &[("A", live)]).unwrap().script,
            "A='on net-7'\necho"
        );
        assert_eq!(rendered("echo", &[]).unwrap().script, "echo");
    }

    #[test]
    fn shebang_stays_first_line() {
        let done = rendered("#!/bin/bash -eu\necho\n", &[("A", "1".into())]).unwrap();
        assert_eq!(done.script, "#!/bin/bash -eu\nA='1'\necho\n");
        assert_eq!(
            rendered("#!/bin/sh", &[("A", "1".into())]).unwrap().script,
            "#!/bin/sh\nA='1'\n"
        );
    }

    #[test]
    fn secrets_are_in_separate_file() {
        let bearer = Value::Concat(vec!["Bearer ".into(), Value::Secret("token".to_owned())]);
        let done = rendered("echo", &[("A", "1".into()), ("T", bearer)]).unwrap();
        assert_eq!(done.script, "A='1'\n. '/run/kit/it'\\''s' || exit 1\necho");
        assert_eq!(done.secrets.unwrap().expose(), "T='Bearer hunt'\\''er'\n");
    }

    #[test]
    fn resolve_replaces_runtime_fields_and_keeps_secrets() {
        let bearer = Value::Concat(vec!["Bearer ".into(), Value::Secret("token".to_owned())]);
        let at = Value::Concat(vec!["on ".into(), Value::Ref("net.id".to_owned())]);
        let whole = script("echo", &[("A", at), ("T", bearer)]);
        assert_eq!(whole.secrets(), BTreeSet::from(["token"]));
        let resolved = whole.resolve(&live).unwrap();
        assert_eq!(resolved.secrets(), whole.secrets());
        let done = resolved.render("/s", &secrets()).unwrap();
        assert_eq!(done.script, "A='on net-7'\n. '/s' || exit 1\necho");
        assert_matches!(
            whole.render("/s", &secrets()),
            Err(ScriptError::NotKnown { .. })
        );
        assert_matches!(whole.resolve(&|_| None), Err(ScriptError::NotKnown { .. }));
        assert_matches!(
            script("echo", &[("PATH", "x".into())]).resolve(&|_| None),
            Err(ScriptError::Name { .. })
        );
    }

    #[test]
    fn invalid_values_are_errors() {
        let nul = rendered("echo", &[("A", "x\0y".into())]).unwrap_err();
        assert_eq!(
            nul,
            ScriptError::Nul {
                name: "A".to_owned()
            }
        );
        for value in [
            Value::Null,
            Value::List(vec![]),
            Value::Map(Properties::new()),
        ] {
            assert_matches!(
                rendered("echo", &[("A", value)]),
                Err(ScriptError::NotSingle { .. })
            );
        }
        let unknown = rendered("echo", &[("A", Value::Secret("other".to_owned()))]).unwrap_err();
        assert_eq!(
            unknown.to_string(),
            "variable A depends on other, which is not known yet"
        );
        assert_matches!(
            rendered("echo", &[("PATH", "x".into())]),
            Err(ScriptError::Name { .. })
        );
        assert_matches!(rendered("a\0b", &[]), Err(ScriptError::Text(_)));
    }

    #[test]
    fn reserved_names_are_errors() {
        for name in [
            "PATH",
            "IFS",
            "LD_PRELOAD",
            "BASH_ENV",
            "ENV",
            "SHELLOPTS",
            "PS4",
            "BASHOPTS",
            "_",
            "UID",
            "KIT_X",
        ] {
            assert!(why_no_variable(name).is_some(), "{name}");
        }
        for name in ["", "1A", "a-b", "A B", "A=B", "ä", "A\n"] {
            assert!(
                why_no_variable(name).is_some_and(|why| why.starts_with("a name has letters")),
                "{name:?}"
            );
        }
        for name in ["A", "a_1", "NAME", "Path", "path", "_a", "PATHS", "TOKEN"] {
            assert_eq!(why_no_variable(name), None, "{name}");
        }
        assert!(why_no_variable(&"A".repeat(201)).is_some());
    }

    #[test]
    fn shebang_selects_shell() {
        let shell = |text: &str| shell_of(text).map(|(shell, _)| shell);
        assert_eq!(shell("echo"), Ok(Shell::Sh));
        assert_eq!(shell("#!/bin/sh\n"), Ok(Shell::Sh));
        assert_eq!(shell("#! /usr/bin/env bash\n"), Ok(Shell::Bash));
        assert_eq!(shell("#!/usr/bin/dash -e -u"), Ok(Shell::Dash));
        for wrong in [
            "#!/usr/bin/python3\n",
            "#!\n",
            "#!/bin/sh -x\n",
            "#!/bin/bash -c ls\n",
            "#!/usr/bin/env -S bash\n",
        ] {
            assert!(shell(wrong).is_err(), "{wrong}");
        }
        assert!(shell(&"#".repeat(MAX_SCRIPT_BYTES + 1)).is_err());
    }
}
