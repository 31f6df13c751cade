//! Log of the commands with which operators have changed a cluster.

use std::sync::atomic::{AtomicBool, Ordering};

use itertools::Itertools as _;
use kit_model::AuditEntry;
use kit_system::process::is_plain;
use kit_system::{ResultExt as _, codes};

use super::author::author;
use crate::connection::reach::Reached;
use crate::{Operator, Result};

/// Maximum length of a command in the log.
const MAX_CHARS: usize = 200;

/// True once the log has the command of this process, which may make several changes.
static IS_RECORDED: AtomicBool = AtomicBool::new(false);

/// Returns a command line for the log. It has no values of parameters, which may be secrets, and no
/// other argument that would need quotes.
fn command_line(arguments: impl Iterator<Item = String>) -> String {
    let redact = |argument: String| {
        let (word, value) = argument.split_once('=').unzip();
        let word = word.unwrap_or(&argument);
        match (is_plain(word.trim_start_matches('-'), "/:@,"), value) {
            (true, None) => word.to_owned(),
            (true, Some(_)) => format!("{word}=..."),
            (false, _) => "...".to_owned(),
        }
    };
    let line = format!("kitc {}", arguments.map(redact).join(" "));
    line.chars().take(MAX_CHARS).collect()
}

impl Operator {
    /// Adds the command of this process to the cluster's log, once. A change of the cluster state
    /// does this by itself. An error is ignored, because the command has succeeded.
    pub async fn record_command(&self) {
        if !IS_RECORDED.load(Ordering::Relaxed)
            && let Ok(reached) = self.reach_for(None).await
        {
            self.record_command_at(&reached).await;
        }
    }

    pub(crate) async fn record_command_at(&self, reached: &Reached) {
        if IS_RECORDED.swap(true, Ordering::Relaxed) {
            return;
        }
        let arguments = std::env::args_os().skip(1);
        let entry = AuditEntry {
            by: author(),
            at: self.now().wall,
            command: command_line(arguments.map(|it| it.to_string_lossy().into_owned())),
        };
        let _ = self.in_time(reached.engine.add_to_audit_log(&entry)).await;
    }

    /// Returns the last commands of operators, the newest first.
    ///
    /// # Errors
    /// If no manager answers.
    pub async fn audit_log(&self) -> Result<Vec<AuditEntry>> {
        let reached = self.reach_for(None).await?;
        let entries = reached.engine.audit_log().await;
        entries.with_code(codes::NO_MANAGER_ANSWERS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_line_has_no_value_of_a_parameter() {
        let arguments = [
            "apply",
            "prod/shop.kit",
            "--secret",
            "token=hunter2",
            "--set=password=hunter2",
            "--via",
            "ssh://bob@m1",
            "two words",
        ];
        assert_eq!(
            command_line(arguments.into_iter().map(str::to_owned)),
            "kitc apply prod/shop.kit --secret token=... --set=... --via ssh://bob@m1 ..."
        );
    }
}
