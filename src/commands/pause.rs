//! `kitc pause`: pauses the changes and repairs of a cluster, or of one member.

use clap::Args;
use kit_model::{Address, Kitc};

use crate::cluster::ClusterOfCommand;
use crate::cluster::addresses::first_address;
use crate::{Console, Exit, Failure};

/// Pause changes and repairs until `kitc resume`
#[derive(Args)]
#[command(after_help = "Examples:
  kitc pause --reason \"network work\"                pause the whole cluster
  kitc pause managers.m2                            leave one machine alone; `kitc resume managers.m2` ends that")]
pub(crate) struct Pause {
    /// Member to leave alone, such as managers.m2 [default: the whole cluster]
    member: Option<Address>,

    #[command(flatten)]
    cluster: ClusterOfCommand,

    /// Reason for the pause, which `kitc status` shows
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
}

impl Pause {
    /// Updates the cluster state.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let member = self.member;
        let operator = self.cluster.announced(console).await?;
        let reason = self.reason.as_deref();
        let first = match &member {
            Some(member) => Some(first_address(&operator, member.as_str(), console).await?),
            None => None,
        };
        let changed = operator.pause(first.as_ref(), reason).await?;
        console.print(&match member {
            Some(member) => format!(
                "paused: Kit leaves {member} alone until `{}`",
                Kitc::ResumeMember(member.as_str().into())
            ),
            None if changed.unchanged => "the cluster is already paused".to_owned(),
            None => format!("paused: no changes or repairs until `{}`", Kitc::Resume),
        })?;
        Ok(Exit::Success)
    }
}
