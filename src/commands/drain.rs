//! `kitc drain`: moves the tasks of a node to other nodes.

use std::time::Duration;

use clap::Args;
use kit_model::Availability;

use crate::cluster::change::ConsentArgs;
use crate::cluster::{ClusterOfCommand, first_address};
use crate::input::arguments::shell_word;
use crate::output::plan;
use crate::{Console, Exit, Failure};

/// Move the tasks of a node to other nodes, and give it no new ones
#[derive(Args)]
#[command(
    after_help = "A service with data on the node waits for it. Kit still repairs a drained node. Run `kitc pause` before you stop its machine or Docker.

Examples:
  kitc drain workers.3
  kitc drain workers.3 --undo"
)]
pub(crate) struct Drain {
    /// Node to drain, such as workers.3
    address: String,

    /// Let the node accept tasks again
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
    /// Sets the node's availability, and waits until its tasks run elsewhere.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let operator = self.cluster.announced(console).await?;
        let address = first_address(&operator, &self.address, console).await;
        let wanted = if self.undo {
            Availability::Active
        } else {
            Availability::Drain
        };
        let data_loss = self.consent.data_loss();
        if !self.undo {
            let review = operator.review_drain(&address, &data_loss).await?;
            plan::write_review(&review, console.out())?;
            if self
                .consent
                .confirm(&review, &format!("Drain {}?", self.address), console)?
                .is_none()
            {
                return Ok(Exit::Success);
            }
        }
        let unplaced = operator
            .set_availability(&address, wanted, &data_loss, self.timeout)
            .await?;
        let address = &self.address;
        for shortage in unplaced {
            console.warn(&shortage.to_string());
        }
        console.print(&match self.undo {
            true => format!("{address} accepts tasks"),
            false => format!(
                "{address} is drained; it accepts tasks again after `kitc drain {} --undo`",
                shell_word(address)
            ),
        })?;
        Ok(Exit::Success)
    }
}
