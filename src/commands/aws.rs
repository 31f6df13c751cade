//! `kitc aws`: commands that only clusters on EC2 have.

mod export;
pub(crate) mod iam;

use std::fmt::Display;

use clap::{Args, Subcommand};

use crate::{Console, Exit, Failure};

/// Print IAM policies, or export a CloudFormation template
#[derive(Args)]
pub(crate) struct Aws {
    #[command(subcommand)]
    command: AwsCommand,
}

#[derive(Subcommand)]
enum AwsCommand {
    /// Print the IAM policies that a cluster needs, or create its managers' role
    Iam(iam::Iam),
    /// Print a CloudFormation template that creates the cluster
    Export(export::Export),
}

/// Returns the error of a command that cannot do its work on EC2.
fn cannot(why: impl Display) -> Failure {
    Failure::new(kit_system::codes::CANNOT_APPLY, why)
}

impl Aws {
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        match self.command {
            AwsCommand::Iam(command) => command.run(console).await,
            AwsCommand::Export(command) => command.run(console).await,
        }
    }
}
