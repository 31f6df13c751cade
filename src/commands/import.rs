//! `kitc import`: takes over a running Swarm.

mod swarm;

use clap::{Args, Subcommand};

use crate::{Console, Exit, Failure};

/// Take over a running Swarm
#[derive(Args)]
pub(crate) struct Import {
    #[command(subcommand)]
    from: ImportSource,
}

/// Source of the import.
#[derive(Subcommand)]
enum ImportSource {
    /// Take over a running Swarm without downtime
    Swarm(swarm::Swarm),
}

impl Import {
    /// Runs the import.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        match self.from {
            ImportSource::Swarm(command) => command.run(console).await,
        }
    }
}
