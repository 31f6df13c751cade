//! `kitc reboot`: patches and reboots hosts, by the rules of a rolling update.

use std::io::Write as _;

use clap::Args;
use kit_model::{Address, Consent, Maintenance, RebootPolicy};
use kit_operator::Order;

use crate::cluster::ClusterOfCommand;
use crate::cluster::addresses::first_address;
use crate::cluster::change::ChangeArgs;
use crate::{Console, Exit, Failure};

/// Patch and reboot hosts, with the drains and quorum rules of an update
#[derive(Args)]
#[command(
    after_help = "The managers do the work, and do not wait for a maintenance window.
Only hosts of std/ssh are rebooted; on other providers, use `kitc replace`.

Examples:
  kitc reboot workers.w1
  kitc reboot managers workers --if-required        only hosts with /run/reboot-required
  kitc reboot workers --patch --if-required         as in a maintenance window"
)]
pub(crate) struct Reboot {
    /// Groups or members, such as workers or managers.m2
    #[arg(required = true, value_name = "GROUP|MEMBER")]
    targets: Vec<Address>,

    /// Reboot only hosts whose package manager has asked for it
    #[arg(long)]
    if_required: bool,

    /// Run each host's `patch` script first, while its node is drained
    #[arg(long)]
    patch: bool,

    /// Cancel an earlier `kitc reboot`; a host that has begun its work completes it
    #[arg(long, conflicts_with_all = ["if_required", "patch", "dry_run", "wait"])]
    cancel: bool,

    #[command(flatten)]
    cluster: ClusterOfCommand,
    #[command(flatten)]
    change: ChangeArgs,
}

impl Reboot {
    /// Shows the forecast, prompts and commits the order.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let operator = self.cluster.announced(console).await?;
        let work = (!self.cancel).then_some(Maintenance {
            patch: self.patch,
            reboot: if self.if_required {
                RebootPolicy::IfRequired
            } else {
                RebootPolicy::Always
            },
        });
        let mut targets = Vec::new();
        for target in &self.targets {
            targets.push(first_address(&operator, target.as_str(), console).await?);
        }
        let order = Order::Reboot(targets, work);
        if self.cancel {
            let changed = operator.order(&order, &Consent::default()).await?;
            let text = if changed.unchanged {
                "nothing to cancel"
            } else {
                "cancelled"
            };
            writeln!(console.out(), "{text}")?;
            return Ok(Exit::Success);
        }
        let effect = format!(
            "Kit {}reboots {}{}",
            if self.patch { "patches and " } else { "" },
            Vec::from_iter(self.targets.iter().map(Address::as_str)).join(", "),
            if self.if_required {
                " where a reboot is required"
            } else {
                ""
            },
        );
        let Some(consent) = self
            .change
            .confirm_order(&operator, &order, &format!("{effect}."), console)
            .await?
        else {
            return Ok(Exit::Success);
        };
        let changed = operator.order(&order, &consent).await?;
        self.change
            .finish(&effect, &operator, &changed, console)
            .await
    }
}
