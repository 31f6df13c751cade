//! The snapshots and retired volumes to which a member can return.

use clap::Args;
use kit_model::{Address, VolumeSource};
use kit_operator::Operator;

use crate::output::timestamp::date_and_second;
use crate::{Console, Exit, Failure};

/// Options that select the data of a member's next volume.
#[derive(Args)]
pub(super) struct VolumeArgs {
    /// Give the member a volume with the data of this snapshot [default: the last complete one]
    #[arg(long, value_name = "ID", require_equals = true, group = "part")]
    snapshot: Option<Option<String>>,

    /// Give the member this retired volume back
    #[arg(long, value_name = "ID", group = "part")]
    volume: Option<String>,

    /// List the member's snapshots and retired volumes, and change nothing
    #[arg(long, group = "part")]
    pub(super) snapshots: bool,
}

impl VolumeArgs {
    /// Returns the selected data with its description. None if the member keeps its volume.
    pub(super) async fn source(
        &self,
        operator: &Operator,
        address: &Address,
    ) -> Result<Option<(VolumeSource, String)>, Failure> {
        if self.snapshot.is_none() && self.volume.is_none() {
            return Ok(None);
        }
        let (snapshots, retired) = operator.restore_sources(address).await?;
        let lacks = |what: String| {
            refused(format!(
                "{address} has no {what}; `--snapshots` shows what it has"
            ))
        };
        if let Some(id) = &self.volume {
            let volume = retired.iter().find(|volume| volume.id.as_str() == id);
            let volume = volume.ok_or_else(|| lacks(format!("retired volume {id}")))?;
            let data = format!("the old data on its retired volume {id}");
            return Ok(Some((VolumeSource::Retired(volume.id.clone()), data)));
        }
        let named = self.snapshot.clone().flatten();
        let mut complete = snapshots.iter().filter(|snapshot| snapshot.complete);
        let snapshot = complete
            .find(|snapshot| named.iter().all(|id| snapshot.id.as_str() == id))
            .ok_or_else(|| {
                lacks(
                    format!("complete snapshot {}", named.unwrap_or_default())
                        .trim_end()
                        .to_owned(),
                )
            })?;
        let data = format!(
            "the data of {} ({})",
            date_and_second(snapshot.at),
            snapshot.id
        );
        Ok(Some((VolumeSource::Snapshot(snapshot.id.clone()), data)))
    }
}

/// Prints the snapshots and the retired volumes.
pub(super) async fn list(
    operator: &Operator,
    address: &Address,
    console: &mut Console,
) -> Result<Exit, Failure> {
    let (snapshots, retired) = operator.restore_sources(address).await?;
    for snapshot in snapshots {
        let (id, at) = (snapshot.id, date_and_second(snapshot.at));
        let state = if snapshot.complete {
            ""
        } else {
            ", not complete yet"
        };
        console.print(&format!("{id}  {at}  of volume {}{state}", snapshot.volume))?;
    }
    for volume in retired {
        console.print(&format!(
            "{}  retired volume of generation {}",
            volume.id, volume.ownership.generation
        ))?;
    }
    Ok(Exit::Success)
}

pub(super) fn refused(why: String) -> Failure {
    Failure::new(kit_system::codes::CHANGE_REFUSED, why)
}
