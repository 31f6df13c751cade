//! `kitc aws` in a build without EC2.

use clap::Args;

use crate::providers::BUILT_WITHOUT_EC2;
use crate::{Console, Exit, Failure};

/// Not in this build of kitc, which has no EC2
#[derive(Args)]
pub(crate) struct Aws {
    #[arg(allow_hyphen_values = true, trailing_var_arg = true, hide = true)]
    arguments: Vec<String>,
}

impl Aws {
    pub(crate) async fn run(self, _: &mut Console) -> Result<Exit, Failure> {
        Err(Failure::new(
            kit_system::codes::CANNOT_APPLY,
            BUILT_WITHOUT_EC2,
        ))
    }
}
