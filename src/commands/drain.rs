//! `kitc drain`: moves the tasks of a node to other nodes.

use std::time::Duration;

use clap::Args;
use kit_model::Kitc;

use crate::cluster::addresses::first_address;
use crate::cluster::change::ConsentArgs;
use crate::cluster::{ClusterOfCommand, notices};
use crate::output::plan;
use crate::output::progress::ProgressDisplay;
use crate::{Console, Exit, Failure};

/// Move the tasks of a node to other nodes, and give it no new ones
#[derive(Args)]
#[command(
    after_help = "The Swarm leader drains the node with the rules of an update, also after this command has ended. A service with data on the node waits for it. Kit still repairs a drained node. Run `kitc pause` before you stop its machine or Docker.

Examples:
  kitc drain workers.3
  kitc drain workers.3 --undo"
)]
pub(crate) struct Drain {
    /// Node to drain, such as workers.3
    address: String,

    /// Cancel the drain, and let the node accept tasks again
    #[arg(long, conflicts_with_all = ["dry_run", "allow_outage", "allow_data_loss"])]
    undo: bool,

    /// Fail if its tasks do not run elsewhere after this time
    #[arg(long, value_name = "DURATION", default_value = "5min", value_parser = kit_graph::parse_duration)]
    timeout: Duration,

    #[command(flatten)]
    cluster: ClusterOfCommand,
    #[command(flatten)]
    consent: ConsentArgs,
}

impl Drain {
    /// Orders the drain, and waits until the node's tasks run elsewhere.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let operator = self.cluster.announced(console).await?;
        let address = first_address(&operator, &self.address, console).await?;
        let name = &self.address;
        if self.undo {
            operator.undo_drain(&address, self.timeout).await?;
            console.print(&format!("{name} accepts tasks"))?;
            return Ok(Exit::Success);
        }
        let review = operator
            .review_drain(&address, &self.consent.data_loss())
            .await?;
        plan::write_review(&review, console.out())?;
        let question = format!("Drain {name}?");
        let Some(consent) = self.consent.confirm(&review, &question, console)? else {
            return Ok(Exit::Success);
        };
        notices::warn_if_on_hold(&operator, None, console).await?;
        console.flush()?;
        let unplaced = ProgressDisplay::of(&console.moves, async |progress| {
            operator
                .drain(&address, &consent, self.timeout, progress)
                .await
        })
        .await?;
        for shortage in unplaced {
            console.warn(&shortage.to_string());
        }
        console.print(&format!(
            "{name} is drained; it accepts tasks again after `{}`",
            Kitc::UndoDrain(name.into())
        ))?;
        Ok(Exit::Success)
    }
}
