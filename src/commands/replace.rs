//! `kitc replace`: gives a member a new machine, another volume or a new Swarm node.

mod volume;

use clap::Args;
use kit_model::Address;
use kit_operator::{Operator, Order};

use self::volume::VolumeArgs;
use crate::cluster::ClusterOfCommand;
use crate::cluster::addresses::first_address;
use crate::cluster::change::ChangeArgs;
use crate::output::confirm;
use crate::{Console, Exit, Failure};

/// Replace a member's machine, its volume or its Swarm node
#[derive(Args)]
#[command(
    after_help = "The tasks of a worker move to other nodes first. By default, a member keeps its IP, its volume and
its node. A replaced volume is retired: it is kept, but no longer used.

Examples:
  kitc replace workers.3                    a new machine, although the old one is up to date
  kitc replace db.a --snapshots             list the snapshots and the retired volumes
  kitc replace db.a --snapshot              a new machine, and a volume from the last snapshot
  kitc replace db.a/data --snapshot         the same for its data volume
  kitc replace db.a --volume vol-0123       give the member this retired volume back
  kitc replace managers.m2 --new-volume     its volume is lost
  kitc replace managers.m2 --rejoin         its Swarm state is lost"
)]
pub(crate) struct Replace {
    /// Member or worker, such as workers.3
    address: String,

    #[command(flatten)]
    volume: VolumeArgs,

    /// Give the member's next machine an empty volume, even if its own still exists. A healthy member
    /// keeps its volume
    #[arg(long, group = "part", conflicts_with = "allow_outage")]
    new_volume: bool,

    /// If the member cannot rejoin the Swarm, let it join as a new node; only the Swarm state on its
    /// volume is discarded
    #[arg(long, group = "part", conflicts_with_all = ["allow_outage", "allow_data_loss"])]
    rejoin: bool,

    #[command(flatten)]
    change: ChangeArgs,
    #[command(flatten)]
    cluster: ClusterOfCommand,
}

impl Replace {
    /// Shows the forecast, prompts and commits the order.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let operator = self.cluster.announced(console).await?;
        let (address, name) = (
            first_address(&operator, &self.address, console).await?,
            &self.address,
        );
        if self.new_volume || self.rejoin {
            return self.approve(&operator, address, console).await;
        }
        if self.volume.snapshots {
            return volume::list(&operator, &address, console).await;
        }
        let source = self.volume.source(&operator, &address).await?;
        let effect = match &source {
            Some((_, data)) => format!(
                "{name} returns to {data}. If it has a volume now, that is kept, but no longer used"
            ),
            None if operator.has_hosts() => {
                format!("{name} will be set up again, with a restart of Docker")
            }
            None => format!("{name} will get a new machine"),
        };
        let source = source.map(|(source, _)| source);
        let order = Order::Replace(address.clone(), source.clone());
        let question = format!("{effect}.");
        let Some(consent) = self
            .change
            .confirm_order(&operator, &order, &question, console)
            .await?
        else {
            return Ok(Exit::Success);
        };
        // A person may take hours to answer, and a newer snapshot replaces the oldest one.
        if self
            .volume
            .source(&operator, &address)
            .await?
            .map(|(source, _)| source)
            != source
        {
            return Err(volume::refused(format!(
                "{name} has a newer snapshot now; nothing was changed"
            )));
        }
        let changed = operator.order(&order, &consent).await?;
        self.change
            .finish(&effect, &operator, &changed, console)
            .await
    }

    /// Allows the repair of a member that needs an empty volume or a new node.
    async fn approve(
        &self,
        operator: &Operator,
        address: Address,
        console: &mut Console,
    ) -> Result<Exit, Failure> {
        let mut approval = kit_planner::Resume::default();
        let (approved, effect) = match self.rejoin {
            true => (
                &mut approval.rejoins,
                "joins as a new node if its Swarm state is unusable",
            ),
            false if operator.has_hosts() => (
                &mut approval.replace_volumes,
                "joins as a new node, unless it is healthy before Kit sets it up again",
            ),
            false => (
                &mut approval.replace_volumes,
                "gets an empty volume with its next machine, unless it is healthy before that. If it \
                 has a volume then, that is kept, but no longer used",
            ),
        };
        approved.push(address.clone());
        let order = Order::NewVolume(address);
        let mut consent = None;
        if self.new_volume {
            match operator.review_order(&order).await {
                Ok(review) => {
                    if review.forecast.losses().next().is_some() {
                        crate::output::plan::write_review(&review, console.out())?;
                    }
                    consent = self.change.consent.check(&review, console)?;
                }
                // A recovery needs this approval before an upgrade, too. The member is held anyway.
                Err(_) if self.change.consent.allow_data_loss.is_empty() => {}
                Err(error) => return Err(error.into()),
            }
        }
        let effect = format!("{} {effect}", self.address);
        if self.change.consent.dry_run {
            return console.print(&effect).map(|()| Exit::Success);
        }
        confirm::confirm(console, &format!("{effect}."), self.change.consent.yes)?;
        let changed = match consent.filter(|consent| !consent.is_empty()) {
            Some(consent) => operator.order(&order, &consent).await?,
            None => operator.resume(None, &approval).await?,
        };
        self.change
            .finish(&effect, operator, &changed, console)
            .await
    }
}
