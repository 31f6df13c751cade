//! `kitc resume`: ends a pause, retries failed members, and records approvals.

use std::io::Write as _;

use clap::Args;
use itertools::Itertools as _;
use kit_model::Address;
use kit_operator::Order;

use crate::cluster::change::ConsentArgs;
use crate::cluster::{ClusterOfCommand, instead_of_file, notices};
use crate::output::plan;
use crate::{Console, Exit, Failure};

/// End a pause, or retry after repeated failures
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  kitc resume                                       end the pause of the cluster
  kitc resume workers.3                             retry one node after repeated failures
  kitc resume --rejoin managers.m2                  Swarm state lost: join as a new node
  kitc resume --replace-volume managers.m2          volume lost: create an empty one
  kitc resume --allow-outage managers.m1            allow the replacement of the only manager")]
pub(crate) struct Resume {
    /// Paused member, or machine to retry after repeated failures, such as workers.3; a pause of the
    /// cluster continues
    #[arg(value_name = "ADDRESS")]
    member: Option<Address>,

    #[command(flatten)]
    cluster: ClusterOfCommand,

    /// If this member's volume is lost or unusable, give it a new, empty one; the old one is kept.
    /// A healthy member keeps its volume
    #[arg(long, value_name = "ADDRESS")]
    replace_volume: Vec<Address>,

    /// Let this member join as a new node; only the Swarm state on its volume is discarded
    #[arg(long, value_name = "ADDRESS")]
    rejoin: Vec<Address>,

    /// Allow the replacement of this only manager, which stops the Swarm for some minutes. For
    /// another node, allow drains that may end a service permanently
    #[arg(long, value_name = "ADDRESS")]
    allow_outage: Vec<Address>,
    /// Continue a change that is on hold, and give up the data of these services or containers
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', conflicts_with_all = ["member", "replace_volume", "rejoin", "allow_outage"])]
    allow_data_loss: Vec<String>,
    /// Skip the confirmation prompt of --allow-data-loss
    #[arg(long, short, requires = "allow_data_loss")]
    yes: bool,
}

impl Resume {
    /// Updates the cluster state.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let operator = self.cluster.operator(console).await?;
        console.moves = operator.moves().await;
        let first = |address: &Address| address.first(&console.moves);
        let what = kit_planner::Resume {
            address: self.member.as_ref().map(first),
            replace_volumes: self.replace_volume.iter().map(first).collect(),
            outages: self.allow_outage.iter().map(first).collect(),
            rejoins: self.rejoin.iter().map(first).collect(),
        };
        let changed = if self.allow_data_loss.is_empty() {
            operator.resume(None, &what).await.map_err(|error| {
                instead_of_file(error.into(), what.address.as_ref().map(Address::as_str))
            })?
        } else {
            let review = operator.review_order(&Order::Continue).await?;
            plan::write_review(&review, console.out())?;
            let arguments = ConsentArgs {
                yes: self.yes,
                allow_data_loss: self.allow_data_loss,
                ..ConsentArgs::default()
            };
            let consent = arguments.confirm(&review, "Give up this data?", console)?;
            operator
                .order(&Order::Continue, &consent.unwrap_or_default())
                .await?
        };
        let paused = changed.now.value.paused_members.keys();
        let paused = paused
            .map(|member| member.current(&console.moves))
            .join(", ");
        let text = match (changed.unchanged, paused.is_empty()) {
            (true, true) => "nothing to resume".to_owned(),
            (true, false) => {
                format!("nothing was resumed; to end the pause of {paused}, add its address")
            }
            (false, _) => "resumed".to_owned(),
        };
        writeln!(console.out(), "{text}")?;
        notices::warn_if_on_hold(
            &operator,
            changed.now.value.paused.as_deref(),
            &self.cluster.args,
            console,
        )
        .await?;
        Ok(Exit::Success)
    }
}
