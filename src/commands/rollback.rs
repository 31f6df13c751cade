//! `kitc rollback`: commits an earlier revision again.

use std::io::Write as _;

use clap::Args;

use crate::cluster::change::ChangeArgs;
use crate::cluster::committed::Committed;
use crate::cluster::{ClusterOfCommand, instead_of_file, notices};
use crate::output::plan;
use crate::output::progress::ProgressLine;
use crate::{Console, Exit, Failure};

/// Commit an earlier revision again
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  kitc rollback                   to the previous revision
  kitc rollback 3f9a01            to a revision in `kitc history`")]
pub(crate) struct Rollback {
    /// Revision to commit; the first digits of its hash are enough [default: the previous one]
    #[arg(value_name = "REVISION")]
    to: Option<String>,

    #[command(flatten)]
    cluster: ClusterOfCommand,

    #[command(flatten)]
    change: ChangeArgs,
}

impl Rollback {
    /// Shows the plan, prompts and commits the revision.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let operator = self.cluster.find(console).await?;
        let target = operator
            .rollback_target(self.to.as_deref())
            .await
            .map_err(|error| instead_of_file(error.into(), self.to.as_deref()))?;
        let older = operator.stored_revision(&target).await?;
        let former_parameters = Committed::read(&older)?.parameters();
        let planned = operator.dry_run(&older).await?;
        let complete = |command: &str| self.cluster.args.complete(command, &planned.cluster, None);
        plan::write(&planned, &former_parameters, &complete, console)?;
        plan::check_allowed(&planned)?;
        let base = planned.base.clone().ok_or_else(|| operator.not_formed())?;
        let question = format!("Go back to revision {}?", target.short());
        let Some(consent) = self
            .change
            .consent
            .confirm(&planned.review, &question, console)?
        else {
            return Ok(Exit::Success);
        };
        notices::update_permissions(&operator, &older.spec, console).await;
        let changed = operator
            .commit(
                &base,
                &older,
                &consent,
                &ProgressLine::new(&older.spec.moves),
            )
            .await?;

        writeln!(
            console.out(),
            "committed revision {} again (was {})",
            changed.now.value.revision.short(),
            base.short()
        )?;
        self.change
            .finish(
                &operator,
                planned.paused.as_deref(),
                &self.cluster.args,
                console,
            )
            .await
    }
}
