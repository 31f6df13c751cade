//! `kitc pause`: pauses all changes and repairs of a cluster.

use std::io::Write as _;

use clap::Args;

use crate::cluster::AnyCluster;
use crate::{Console, Exit, Failure};

/// Pause changes and repairs until `kitc resume`
#[derive(Debug, Args)]
pub(crate) struct Pause {
    #[command(flatten)]
    cluster: AnyCluster,

    /// Condition for the pause, which `kitc status` shows
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
}

impl Pause {
    /// Updates the cluster state.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let operator = self.cluster.operator(console).await?;
        let changed = operator.pause(self.reason.as_deref()).await?;
        let text = if changed.unchanged {
            "the cluster is already paused"
        } else {
            "paused: no changes or repairs until `kitc resume`"
        };
        writeln!(console.out(), "{text}")?;
        Ok(Exit::Success)
    }
}
