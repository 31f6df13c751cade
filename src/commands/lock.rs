//! `kitc lock`: fetches remote modules and pins their hashes.

use std::io::Write as _;
use std::path::PathBuf;

use clap::Args;
use kit_loader::{COPIES_NAME, Change, Fetcher, Files as _, LOCK_NAME, Limits, Locking, Project};

use crate::output::findings::Findings;
use crate::output::formats::counted;
use crate::output::printable::printable;
use crate::{Console, Exit, Failure, codes, files};

/// Fetch and pin the remote modules that a file uses
#[derive(Args)]
#[command(after_help = "Examples:
  kitc lock cluster.kit                               fetch and pin new modules
  kitc lock cluster.kit --update                      update all modules
  kitc lock cluster.kit --update=https://host/a.kit   update one module
  kitc lock cluster.kit --verify                      fetch all modules again and compare them
  kitc lock cluster.kit --offline                     check that all modules are pinned

Commit kit.lock and the copies in kit.modules to version control. They are in the directory of
FILE. No other command fetches modules. Trusted certificate authorities are those of this machine,
or those in SSL_CERT_FILE.")]
pub(crate) struct Lock {
    /// File whose modules are pinned, including indirect ones
    file: PathBuf,

    /// Update the module at this URL, or all modules without a URL; may be repeated
    #[arg(long, value_name = "URL", num_args = 0..=1, require_equals = true, default_missing_value = "", conflicts_with_all = ["verify", "offline"])]
    update: Vec<String>,

    /// Fetch all modules again and compare them with the pinned hashes; change nothing
    #[arg(long, conflicts_with = "offline")]
    verify: bool,

    /// Use no network; fail if a module is not pinned
    #[arg(long)]
    offline: bool,
}

impl Lock {
    /// Pins the modules of the file. Writes nothing unless all of them are available.
    pub(crate) fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        if files::is_stdio(&self.file) {
            return Err(Failure::wrong_usage(
                codes::NOT_FOUND,
                "cannot write a lock file for standard input",
            ));
        }
        let project = Project::of(&self.file);
        // Both are read and written.
        for path in [LOCK_NAME, COPIES_NAME].map(|name| self.file.with_file_name(name)) {
            if let Err(error) = project.identity(&path)
                && path.is_symlink()
            {
                return Err(files::not_written(&path, &error));
            }
        }
        let fetcher = (!self.offline).then(|| Fetcher::new(None, Limits::default()));
        let fetcher = fetcher.transpose().map_err(|error| refused(error.into()))?;
        let mut locking = Locking::for_root(&self.file, fetcher).map_err(refused)?;
        if self.verify {
            locking = locking.verifying();
        } else if !self.update.is_empty() {
            locking = locking.updating(
                self.update
                    .iter()
                    .filter(|address| !address.is_empty())
                    .cloned(),
            );
        }
        let mut findings = Findings::default();
        if let Some(root) = findings.load(&self.file) {
            let found = kit_loader::load(
                &mut findings.sources,
                root,
                Some(&self.file),
                &project,
                &mut locking,
            )
            .found;
            findings.add(found);
        }
        findings.fail_on_errors(console)?;
        locking.all_used().map_err(refused)?;
        for write in locking.writes() {
            if let Some(directory) = write.path.parent() {
                std::fs::create_dir_all(directory).map_err(|error| {
                    Failure::new(
                        codes::NOT_WRITTEN,
                        format!(
                            "directory `{}` cannot be created: {error}",
                            files::display_path(directory)
                        ),
                    )
                })?;
            }
            files::write_atomically(&write.path, &write.bytes)?;
        }
        report(&locking, console)
    }
}

fn refused(refusal: kit_loader::Refusal) -> Failure {
    let failure = Failure::new(refusal.code, refusal.message);
    refusal.help.into_iter().fold(failure, Failure::with_help)
}

fn report(locking: &Locking, console: &mut Console) -> Result<Exit, Failure> {
    let out = console.out();
    let mut same = 0;
    for (address, change) in locking.changes() {
        let address = printable(address);
        match change {
            Change::Added(pin) => writeln!(out, "added    {address} {pin}")?,
            Change::Updated { from, to } => writeln!(out, "updated  {address} {from} -> {to}")?,
            Change::Same => same += 1,
        }
    }
    match (locking.changes().len(), same) {
        (0, _) => writeln!(out, "the file uses no remote modules")?,
        (all, same) if all == same => writeln!(
            out,
            "{LOCK_NAME} is up to date: {}",
            counted(same, "module")
        )?,
        (_, 0) => {}
        (_, same) => writeln!(out, "unchanged: {}", counted(same, "module"))?,
    }
    Ok(Exit::Success)
}
