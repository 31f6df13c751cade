//! `kitc rollback`: commits an earlier revision again.

use clap::Args;

use crate::cluster::change::ChangeArgs;
use crate::cluster::committed::Committed;
use crate::cluster::data_moves::with_sizes;
use crate::cluster::{ClusterOfCommand, notices};
use crate::output::plan;
use crate::output::progress::ProgressDisplay;
use crate::{Console, Exit, Failure};

/// Commit an earlier revision again
#[derive(Args)]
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
        let operator = self.cluster.operator(console).await?;
        let target = operator.rollback_target(self.to.as_deref()).await?;
        let older = operator.stored_revision(&target).await?;
        let planned = with_sizes(
            operator.dry_run(&older).await?,
            &operator,
            &self.cluster.cluster_args,
        )
        .await;
        plan::write(&planned, &Committed::new(older.graph()?).again(), console)?;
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
        let changed = ProgressDisplay::of(&older.spec.moves, async |progress| {
            notices::update_iam_policy(&operator, &older.spec, progress).await;
            operator
                .commit(&base, &older, &consent, &planned.differences, progress)
                .await
        })
        .await?;
        let effect = format!(
            "committed revision {} again (was {})",
            target.short(),
            base.short()
        );
        self.change
            .finish(&effect, &operator, &changed, console)
            .await
    }
}
