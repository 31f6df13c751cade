//! `kitc import`: converts documents of other tools to cluster files, and takes over a running
//! Swarm.

mod infrakit;
mod swarm;

use clap::{Args, Subcommand};

use crate::{Console, Exit, Failure};

/// Take over a running Swarm, or convert an InfraKit document
#[derive(Debug, Args)]
pub(crate) struct Import {
    #[command(subcommand)]
    from: ImportSource,
}

/// Source of the import.
#[derive(Debug, Subcommand)]
enum ImportSource {
    /// Take over a running Swarm without downtime
    Swarm(swarm::Swarm),
    /// Convert a rendered groups document (JSON) of InfraKit to a cluster file
    Infrakit(infrakit::Infrakit),
}

impl Import {
    /// Runs the import. Writes nothing if the document or the result has errors.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        match self.from {
            ImportSource::Infrakit(command) => command.run(console),
            ImportSource::Swarm(command) => command.run(console).await,
        }
    }
}
