//! `kitc restore`: gives a member a new volume with the data of a snapshot, or one of its retired
//! volumes.

use std::io::Write as _;

use clap::Args;
use kit_model::{Snapshot, Volume, VolumeSource};
use kit_operator::Order;

use crate::cluster::change::ChangeArgs;
use crate::cluster::{ClusterOfCommand, first_address, instead_of_file};
use crate::output::timestamp;
use crate::{Console, Exit, Failure};

/// Restore a member's volume from a snapshot
#[derive(Debug, Args)]
#[command(
    after_help = "The member gets a new machine and a new volume with the data of the snapshot. Its present volume is retired: it
is kept, but no longer used. Snapshots are taken if the volume in the file has `snapshots`. All managers need this
version of kitc: see `kitc upgrade`.

Examples:
  kitc restore db.a --list              show the snapshots and the retired volumes
  kitc restore db.a                     restore the last snapshot
  kitc restore db.a/data                restore the last one of its data volume
  kitc restore db.a snap-0123456789     restore this one
  kitc restore db.a --volume vol-0123   give the member this retired volume back"
)]
pub(crate) struct Restore {
    /// Member to restore, such as db.a
    address: String,

    /// Snapshot to restore [default: the last complete one]
    snapshot: Option<String>,

    /// Give the member this retired volume back, instead of restoring a snapshot
    #[arg(long, value_name = "ID", conflicts_with = "snapshot")]
    volume: Option<String>,

    /// Show the member's snapshots and retired volumes, and change nothing
    #[arg(long, conflicts_with_all = ["snapshot", "volume"])]
    list: bool,

    #[command(flatten)]
    cluster: ClusterOfCommand,
    #[command(flatten)]
    change: ChangeArgs,
}

impl Restore {
    /// Finds the snapshot or volume, prompts, and commits the order.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let operator = self.cluster.operator(console).await?;
        let address = first_address(&operator, &self.address, console).await;
        let (snapshots, retired) = operator
            .restore_sources(&address)
            .await
            .map_err(|error| instead_of_file(error.into(), Some(&self.address)))?;
        if self.list {
            for snapshot in &snapshots {
                let (id, at) = (&snapshot.id, timestamp::date_and_second(snapshot.at));
                let state = if snapshot.complete {
                    ""
                } else {
                    ", not complete yet"
                };
                writeln!(
                    console.out(),
                    "{id}  {at}  of volume {}{state}",
                    snapshot.volume
                )?;
            }
            for volume in &retired {
                writeln!(
                    console.out(),
                    "{}  retired volume of generation {}",
                    volume.id,
                    volume.ownership.generation
                )?;
            }
            return Ok(Exit::Success);
        }
        let (source, data) = self.source(&snapshots, &retired)?;
        let question = format!(
            "{} returns to {data}. If it has a volume now, that is kept, but no longer used.",
            self.address
        );
        let order = Order::Replace(address.clone(), Some(source.clone()));
        let Some(consent) = self
            .change
            .confirm_order(&operator, &order, &self.address, &question, console)
            .await?
        else {
            return Ok(Exit::Success);
        };
        // A person may take hours to answer, and a newer snapshot replaces the oldest one.
        let (snapshots, retired) = operator.restore_sources(&address).await?;
        let (kind, id, exists) = match &source {
            VolumeSource::Snapshot(id) => (
                "snapshot",
                id.as_str(),
                snapshots.iter().any(|snapshot| snapshot.id == *id),
            ),
            VolumeSource::Retired(id) => (
                "retired volume",
                id.as_str(),
                retired.iter().any(|volume| volume.id == *id),
            ),
        };
        if !exists {
            return Err(refused(format!(
                "{kind} {id} does not exist any more; nothing was changed"
            )));
        }
        let changed = operator.order(&order, &consent).await?;
        let effect = format!("{address} will be restored from {id}");
        self.change
            .finish_order(&effect, &operator, &changed, &self.cluster.args, console)
            .await
    }

    /// Returns the source that the arguments select, and its description for the confirmation.
    fn source(
        &self,
        snapshots: &[Snapshot],
        retired: &[Volume],
    ) -> Result<(VolumeSource, String), Failure> {
        let Some(id) = &self.volume else {
            let snapshot = self.chosen(snapshots)?;
            let time = timestamp::date_and_second(snapshot.at);
            return Ok((
                VolumeSource::Snapshot(snapshot.id.clone()),
                format!("the data of {time} ({})", snapshot.id),
            ));
        };
        if !retired.iter().any(|volume| volume.id.as_str() == id) {
            return Err(refused(format!(
                "{} has no retired volume {id}; `--list` shows its retired volumes",
                self.address
            )));
        }
        Ok((
            VolumeSource::Retired(id.as_str().into()),
            format!("the old data on its retired volume {id}"),
        ))
    }

    /// Returns the snapshot that was named, or the last complete one.
    fn chosen<'s>(&self, snapshots: &'s [Snapshot]) -> Result<&'s Snapshot, Failure> {
        let address = &self.address;
        match &self.snapshot {
            Some(named) => match snapshots
                .iter()
                .find(|snapshot| snapshot.id.as_str() == named)
            {
                Some(snapshot) if snapshot.complete => Ok(snapshot),
                Some(_) => Err(refused(format!("snapshot {named} is not complete yet"))),
                None => Err(refused(format!(
                    "{address} has no snapshot {named}; `--list` shows its snapshots"
                ))),
            },
            None => {
                let last = snapshots.iter().find(|snapshot| snapshot.complete);
                last.ok_or_else(|| {
                    refused(format!(
                        "{address} has no complete snapshot; `--list` shows what it has"
                    ))
                })
            }
        }
    }
}

fn refused(why: String) -> Failure {
    Failure::new(kit_system::codes::CHANGE_REFUSED, why)
}
