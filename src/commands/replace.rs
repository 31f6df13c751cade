//! `kitc replace`: gives a node a new machine.

use clap::Args;
use kit_operator::Order;

use crate::cluster::change::ChangeArgs;
use crate::cluster::{ClusterOfCommand, first_address};
use crate::{Console, Exit, Failure};

/// Replace a machine, although it is up to date
#[derive(Debug, Args)]
#[command(
    after_help = "The tasks of a worker move to other nodes first. A member keeps its IP, its volume and its node. All managers need this
version of kitc: see `kitc upgrade`.

Examples:
  kitc replace workers.3
  kitc replace managers.m2"
)]
pub(crate) struct Replace {
    /// Node to replace, such as workers.3
    address: String,

    #[command(flatten)]
    cluster: ClusterOfCommand,
    #[command(flatten)]
    change: ChangeArgs,
}

impl Replace {
    /// Shows the forecast, prompts and commits the order.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let operator = self.cluster.operator(console).await?;
        let address = first_address(&operator, &self.address, console).await;
        let order = Order::Replace(address, None);
        let effect = format!(
            "{} {}",
            self.address,
            operator.wording().choose(
                "will get a new machine",
                "will be set up again, with a restart of Docker"
            )
        );
        let Some(consent) = self
            .change
            .confirm_order(
                &operator,
                &order,
                &self.address,
                &format!("{effect}."),
                console,
            )
            .await?
        else {
            return Ok(Exit::Success);
        };
        let changed = operator.order(&order, &consent).await?;
        self.change
            .finish_order(&effect, &operator, &changed, &self.cluster.args, console)
            .await
    }
}
