//! Commands that an operator runs as root on a machine, over SSH or through the API of a cloud.

use std::path::Path;

use super::is_plain;
use crate::own_program::{INSTALL, KITC};
use crate::ssh::{AS_ROOT, SshError};

/// Maximum size of a backup that is read from a manager, in bytes. Docker's Raft log grows in files
/// of 64 MB.
const MAX_BACKUP_BYTES: u64 = 1 << 30;

const READ_FILE: &str = r#"test ! -e "$1" || exec cat "$1""#;

/// Standard input of a command. It may be secret, and is never written to a disk.
#[derive(Clone, Copy)]
pub enum Input<'a> {
    Bytes(&'a [u8]),
    /// A file of this computer.
    File(&'a Path),
}

/// A command for another machine.
#[must_use]
pub struct RootCommand<'a> {
    /// Shell code that gets `words` as its arguments. Without it, the first word is a program.
    script: Option<&'static str>,
    words: Vec<&'a str>,
    pub input: Input<'a>,
    /// Replaces the transport's limit for the output, in bytes.
    pub output_limit: Option<u64>,
}

impl<'a> RootCommand<'a> {
    /// Runs a program with its arguments.
    pub fn new(words: &[&'a str]) -> Self {
        Self {
            script: None,
            words: words.to_vec(),
            input: Input::Bytes(&[]),
            output_limit: None,
        }
    }

    /// Runs shell code.
    ///
    /// # Panics
    /// If it has a single quote: a login shell gets it between them.
    pub fn script(script: &'static str, arguments: &[&'a str]) -> Self {
        assert!(!script.contains('\''), "single quote in {script}");
        Self {
            script: Some(script),
            ..Self::new(arguments)
        }
    }

    /// Runs the machine's `kitc`.
    pub fn kitc(arguments: &[&'a str]) -> Self {
        Self::new(&[&[KITC], arguments].concat())
    }

    /// Runs a mode of `kitc boot`, which prints its error as JSON.
    pub fn boot(mode: &'a str) -> Self {
        Self::kitc(&["boot", mode, "--format", "json"])
    }

    /// Prints the archive of a new backup. It is not encrypted.
    pub fn backup() -> Self {
        Self {
            output_limit: Some(MAX_BACKUP_BYTES),
            ..Self::boot("--backup")
        }
    }

    /// Prints a file, or nothing if it does not exist.
    pub fn read_file(path: &'a str) -> Self {
        Self::script(READ_FILE, &[path])
    }

    /// Prints the machine's architecture.
    pub fn architecture() -> Self {
        Self::new(&["uname", "-m"])
    }

    /// Installs the `kitc` at `program`, with this SHA-256. On a machine with a controller, waits
    /// until that runs it. See [`INSTALL`].
    pub fn install_kitc(program: &'a Path, sha256: &'a str, has_controller: bool) -> Self {
        let mut command = Self::script(INSTALL, &[KITC, sha256]);
        command.input = Input::File(program);
        if !has_controller {
            command.words.push("no-controller");
        }
        command
    }

    /// Sets the standard input.
    pub fn with_input(mut self, bytes: &'a [u8]) -> Self {
        self.input = Input::Bytes(bytes);
        self
    }

    /// True if the machine must have a `kitc` that works.
    pub fn runs_kitc(&self) -> bool {
        self.arguments().starts_with(&[KITC])
    }

    pub(crate) fn reads_file(&self) -> bool {
        self.script == Some(READ_FILE)
    }

    /// Returns the program and its arguments.
    pub fn arguments(&self) -> Vec<&str> {
        match self.script {
            Some(script) => [&["sh", "-c", script, "sh"], &self.words[..]].concat(),
            None => self.words.clone(),
        }
    }

    /// Returns the line for a login shell. Shells differ in their quoting, so a word that would need
    /// quotes is an error.
    pub(crate) fn shell_line(&self) -> Result<String, SshError> {
        for &word in &self.words {
            if !is_plain(word.trim_start_matches('-'), "/") {
                return Err(SshError::UnsupportedWord(word.to_owned()));
            }
        }
        let words = self.words.join(" ");
        Ok(match self.script {
            Some(script) => format!("{AS_ROOT} sh -c '{script}' sh {words}"),
            None => format!("{AS_ROOT} {words}"),
        })
    }
}
