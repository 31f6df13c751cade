//! `kitc doc`: writes an HTML reference from the `##` comments in files.

mod page;
mod reference;

use std::path::PathBuf;

use clap::Args;
use reference::Module;

use crate::output::findings::Findings;
use crate::{Console, Exit, Failure, codes, files};

/// Write an HTML reference from the `##` comments in files
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  kitc doc cluster.kit -o cluster.html    parameters, outputs and resources of a cluster
  kitc doc --std -o std.html              the standard library
  kitc doc --codes -o codes.html          all errors and warnings

The page is a single HTML file without external resources.")]
pub(crate) struct Doc {
    /// Files to document
    #[arg(value_name = "FILE", required_unless_present_any = ["std", "codes"])]
    files: Vec<PathBuf>,

    /// Document the standard library
    #[arg(long)]
    std: bool,

    /// Document all codes of errors and warnings
    #[arg(long)]
    codes: bool,

    /// Write to this file instead of standard output
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
}

impl Doc {
    /// Reads the files and writes the page.
    pub(crate) fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let mut findings = Findings::default();
        let mut modules = Vec::new();
        for path in &self.files {
            let (source, unreadable) = crate::input::load::load(path, &mut findings.sources);
            findings.diagnostics.extend(unreadable);
            let parsed = findings.sources.parse(source);
            findings.diagnostics.extend(parsed.diagnostics(source));
            modules.push(Module::of(&files::display_path(path), &parsed.file()));
        }
        findings.fail_on_errors(console)?;
        if self.std {
            modules.extend(
                kit_compiler::stdlib::MODULES
                    .iter()
                    .map(|module| Module::of(module.path, &kit_lang::parse(module.text).file())),
            );
        }
        let title = match (self.files.first(), self.std) {
            (Some(first), _) => files::display_path(first),
            (None, true) => "Kit standard library".to_owned(),
            (None, false) => "Kit codes".to_owned(),
        };
        let pages = if self.codes {
            codes::all().collect()
        } else {
            Vec::new()
        };
        let html = page::html(&title, &modules, &pages);
        console.write_output(self.output.as_deref(), html.as_bytes())?;
        Ok(Exit::Success)
    }
}
