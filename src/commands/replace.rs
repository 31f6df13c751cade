//! `kitc replace`: gives a node a new machine.

use std::io::Write as _;

use clap::Args;

use crate::cluster::{ClusterArgs, first_address, instead_of_file, notices};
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
    cluster_args: ClusterArgs,
}

impl Replace {
    /// Commits the order.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let operator = self.cluster_args.operator().await?;
        let address = first_address(&operator, &self.address, console).await;
        let changed = operator
            .order(&address, None)
            .await
            .map_err(|error| instead_of_file(error.into(), Some(&self.address)))?;
        let status = self
            .cluster_args
            .complete("kitc status", operator.cluster(), None);
        let effect = operator.translate("will get a new machine");
        writeln!(
            console.out(),
            "{} {effect}; `{status}` shows the progress",
            self.address
        )?;
        notices::warn_if_on_hold(
            &operator,
            changed.now.value.paused.as_deref(),
            &self.cluster_args,
            console,
        )
        .await?;
        Ok(Exit::Success)
    }
}
