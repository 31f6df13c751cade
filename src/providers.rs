//! The providers of this build.

use kit_provider::Registry;

#[cfg(not(feature = "full"))]
use crate::commands::left_out::BUILT_TO_SIMULATE;

/// Message of a build without EC2.
#[cfg(not(feature = "aws"))]
pub(crate) const BUILT_WITHOUT_EC2: &str = "this kitc was built without EC2: run `cargo install --locked --path . --features aws` in a clone of Kit's repository";

/// One line registers a provider.
#[cfg(feature = "full")]
pub(crate) static PROVIDERS: Registry = Registry {
    providers: &[
        kit_docker::DEFINITION,
        kit_hetzner::DEFINITION,
        kit_incus::DEFINITION,
        kit_ssh::DEFINITION,
        crate::plugins::DEFINITION,
        #[cfg(feature = "aws")]
        kit_aws::DEFINITION,
    ],
    left_out: &[
        #[cfg(not(feature = "aws"))]
        ("aws", BUILT_WITHOUT_EC2),
    ],
};

/// The simulator needs no provider.
#[cfg(not(feature = "full"))]
pub(crate) static PROVIDERS: Registry = Registry {
    providers: &[],
    left_out: &[
        ("aws", BUILT_WITHOUT_EC2),
        ("docker", BUILT_TO_SIMULATE),
        ("hetzner", BUILT_TO_SIMULATE),
        ("incus", BUILT_TO_SIMULATE),
        (kit_graph::PLUGIN, BUILT_TO_SIMULATE),
        ("ssh", BUILT_TO_SIMULATE),
    ],
};
