//! `kitc completions`: prints completion scripts for shells.

use std::io::Write as _;

use clap::Args;
use clap_complete::{Shell, generate};

use crate::{Console, Exit, Failure, command_line};

/// Print shell completions
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  kitc completions bash > /etc/bash_completion.d/kitc
  kitc completions zsh > ~/.zfunc/_kitc
  kitc completions fish > ~/.config/fish/completions/kitc.fish")]
pub(crate) struct Completions {
    /// Shell: bash, zsh or fish
    #[arg(value_parser = ["bash", "zsh", "fish"])]
    shell: String,
}

impl Completions {
    /// Prints the completion script.
    pub(crate) fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let shell = match self.shell.as_str() {
            "zsh" => Shell::Zsh,
            "fish" => Shell::Fish,
            _ => Shell::Bash,
        };
        // `generate` panics if its writer fails, so it writes to memory.
        let mut script = Vec::new();
        generate(shell, &mut command_line::definition(), "kitc", &mut script);
        console.out().write_all(&script)?;
        Ok(Exit::Success)
    }
}
