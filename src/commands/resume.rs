//! `kitc resume`: ends a pause, or retries what has failed.

use clap::Args;
use itertools::Itertools as _;
use kit_model::Address;

use crate::cluster::{ClusterOfCommand, notices};
use crate::{Console, Exit, Failure};

/// End a pause, or retry after repeated failures
#[derive(Args)]
#[command(after_help = "Examples:
  kitc resume                end the pause of the cluster
  kitc resume workers.3      retry one node after repeated failures")]
pub(crate) struct Resume {
    /// Paused member, or machine to retry after repeated failures, such as workers.3; a pause of the
    /// cluster continues
    #[arg(value_name = "ADDRESS")]
    member: Option<Address>,

    #[command(flatten)]
    cluster: ClusterOfCommand,
}

impl Resume {
    /// Updates the cluster state.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let operator = self.cluster.announced(console).await?;
        console.moves = operator.moves().await;
        let what = kit_planner::Resume {
            address: self.member.map(|address| address.first(&console.moves)),
            ..kit_planner::Resume::default()
        };
        let changed = operator.resume(None, &what).await?;
        let state = &changed.now.value;
        let paused = state.paused_members.keys();
        let paused = paused
            .map(|member| member.current(&console.moves))
            .join(", ");
        console.print(&match (changed.unchanged, paused.is_empty()) {
            (true, true) => "nothing to resume".to_owned(),
            (true, false) => {
                format!("nothing was resumed; to end the pause of {paused}, add its address")
            }
            (false, _) => "resumed".to_owned(),
        })?;
        notices::warn_if_on_hold(&operator, state.paused.as_deref(), console).await?;
        Ok(Exit::Success)
    }
}
