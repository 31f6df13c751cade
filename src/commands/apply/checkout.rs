//! Tells the operator's edits from the files of another commit, for `--watch`. A plan reads
//! variables and sends requests, so it is not safe for a branch without a review.

use std::path::{Path, PathBuf};

use kit_loader::Project;

/// The state of the Git repository of a file at one time.
pub(super) struct Checkout {
    directory: PathBuf,
    /// Hash of `HEAD`. Empty without a commit or a repository.
    commit: String,
    /// Number of entries in the reflog of `HEAD`.
    moves: usize,
}

impl Checkout {
    pub(super) fn of(file: &Path) -> Self {
        let directory = file.with_file_name(".");
        Self {
            commit: head(&directory),
            moves: reflog(&directory).lines().count(),
            directory,
        }
    }

    /// True if `HEAD` is still that commit, or one that `git commit` has added to it since.
    pub(super) fn is_current(&self) -> bool {
        let log = reflog(&self.directory);
        let (mut own, mut previous) = (vec![&*self.commit], &*self.commit);
        for entry in log.lines().rev().skip(self.moves) {
            let (commit, action) = entry.split_once(' ').unwrap_or((entry, ""));
            let is_edit = matches!(
                action.split(':').next(),
                Some("commit" | "commit (amend)" | "commit (initial)")
            );
            if is_edit && own.contains(&previous) {
                own.push(commit);
            }
            previous = commit;
        }
        own.contains(&head(&self.directory).as_str())
    }
}

fn head(directory: &Path) -> String {
    git(directory, &["rev-parse", "--quiet", "--verify", "HEAD"])
}

/// Returns a line `HASH ACTION: TEXT` for each move of `HEAD`, the latest first.
fn reflog(directory: &Path) -> String {
    git(
        directory,
        &[
            "log",
            "--walk-reflogs",
            "--no-show-signature",
            "--format=%H %gs",
        ],
    )
}

/// Returns the output of Git, which is empty after an error.
fn git(directory: &Path, arguments: &[&str]) -> String {
    let output = Project::git(directory).args(arguments).output();
    let bytes = output.map(|output| output.stdout).unwrap_or_default();
    String::from_utf8_lossy(&bytes).trim().to_owned()
}
