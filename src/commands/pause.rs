//! `kitc pause`: pauses the changes and repairs of a cluster, or of one member.

use std::io::Write as _;

use clap::Args;

use crate::cluster::{AnyCluster, first_address};
use crate::{Console, Exit, Failure};

/// Pause changes and repairs until `kitc resume`
#[derive(Debug, Args)]
#[command(
    mut_arg("file", |file| file.value_name("MEMBER|FILE").help("Member to leave alone, such as managers.m2; or the file of the cluster to pause")),
    after_help = "Examples:
  kitc pause --reason \"network work\"                pause the whole cluster
  kitc pause managers.m2                            leave one machine alone; `kitc resume managers.m2` ends that"
)]
pub(crate) struct Pause {
    #[command(flatten)]
    cluster: AnyCluster,

    /// Reason for the pause, which `kitc status` shows
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
}

impl Pause {
    /// Updates the cluster state.
    pub(crate) async fn run(mut self, console: &mut Console) -> Result<Exit, Failure> {
        let member = self.cluster.take_address();
        let operator = self.cluster.operator(console).await?;
        let reason = self.reason.as_deref();
        let first = match &member {
            Some(member) => Some(first_address(&operator, member.as_str(), console).await),
            None => None,
        };
        let changed = operator.pause(first.as_ref(), reason).await?;
        let text = match member {
            Some(member) => {
                format!("paused: Kit leaves {member} alone until `kitc resume {member}`")
            }
            None if changed.unchanged => "the cluster is already paused".to_owned(),
            None => "paused: no changes or repairs until `kitc resume`".to_owned(),
        };
        writeln!(console.out(), "{text}")?;
        Ok(Exit::Success)
    }
}
