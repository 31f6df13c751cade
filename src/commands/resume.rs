//! `kitc resume`: ends a pause, or retries what has failed.

use clap::Args;
use itertools::Itertools as _;
use kit_model::{Address, Kitc};

use crate::cluster::addresses::first_address;
use crate::cluster::{ClusterOfCommand, notices};
use crate::{Console, Exit, Failure};

/// End a pause, or retry after repeated failures
#[derive(Args)]
#[command(after_help = "Examples:
  kitc resume                end the pause of the cluster
  kitc resume workers.3      retry one node after repeated failures
  kitc resume db.d1 --restored shop_db
                             let a member that had lost its disk take tasks again")]
pub(crate) struct Resume {
    /// Paused member, or machine to retry after repeated failures, such as workers.3; a pause of the
    /// cluster continues
    #[arg(value_name = "ADDRESS")]
    member: Option<Address>,

    /// Confirm that you have restored the data of these services on a member that had lost its disk
    #[arg(
        long,
        value_name = "SERVICE,...",
        value_delimiter = ',',
        requires = "member"
    )]
    restored: Vec<String>,

    #[command(flatten)]
    cluster: ClusterOfCommand,
}

impl Resume {
    /// Updates the cluster state.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let operator = self.cluster.announced(console).await?;
        console.moves = operator.moves().await;
        let first = match &self.member {
            Some(member) => Some(first_address(&operator, member.as_str(), console).await?),
            None => None,
        };
        if let Some((member, first)) = self.member.as_ref().zip(first.as_ref())
            && !self.restored.is_empty()
        {
            let (changed, left) = operator
                .confirm_restored(first, &self.restored, None)
                .await?;
            console.print(&match left.is_empty() {
                true => {
                    format!("{member} waits for no more data. A task that runs on another node stays there")
                }
                false => format!("{member} still waits for the data of {}", left.join(", ")),
            })?;
            notices::warn_if_on_hold(&operator, changed.now.value.paused.as_deref(), console)
                .await?;
            return Ok(Exit::Success);
        }
        let what = kit_planner::Resume {
            address: first,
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
        if let Some(member) = what.address.as_ref().filter(|member| state.is_held(member)) {
            let member = member.current(&console.moves);
            console.warn(&format!(
                "{member} still takes no task, because it has lost data; `{}` has the command",
                Kitc::Status
            ));
        }
        notices::warn_if_on_hold(&operator, state.paused.as_deref(), console).await?;
        Ok(Exit::Success)
    }
}
