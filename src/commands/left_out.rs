//! Commands that a build with `--no-default-features` leaves out.

use clap::Args;

use crate::{Console, Exit, Failure, codes};

/// Message for each command and provider that this build lacks.
pub(crate) const BUILT_TO_SIMULATE: &str = "this kitc was built with --no-default-features, which only checks files and simulates clusters of std/sim: in Kit's source directory, run `cargo install --locked --path .`";

// Accepts all arguments, so that the user learns why the command is missing.
#[derive(Args)]
#[command(disable_help_flag = true)]
pub(crate) struct LeftOut {
    #[arg(allow_hyphen_values = true, trailing_var_arg = true)]
    arguments: Vec<String>,
}

impl LeftOut {
    pub(crate) async fn run(self, _: &mut Console) -> Result<Exit, Failure> {
        Err(refusal())
    }
}

/// Returns the error for a command that needs the feature `full`.
pub(super) fn refusal() -> Failure {
    Failure::wrong_usage(codes::WRONG_USAGE, BUILT_TO_SIMULATE)
}
