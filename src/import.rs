//! `kitc import`: converts documents of other tools to cluster files, and adopts existing resources.

mod aws;
mod infrakit;
mod swarm;

pub(crate) use aws::adoption;

use clap::{Args, Subcommand};

use crate::console::Console;
use crate::exit::Exit;
use crate::failure::Failure;

/// Take over a running Swarm, adopt EC2 resources, or convert an InfraKit document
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
    /// Adopt existing EC2 resources into a cluster
    Aws(Box<aws::Aws>),
}

impl Import {
    /// Runs the import. Writes nothing if the document or the result has errors.
    pub(crate) fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        match self.from {
            ImportSource::Infrakit(command) => command.run(console),
            ImportSource::Swarm(command) => command.run(console),
            ImportSource::Aws(command) => command.run(console),
        }
    }
}
