//! Tests that every implementation of a store, a provider or a Swarm must pass.
//!
//! Each test is an async function. [`store_promises`], [`provider_promises`] and [`swarm_promises`]
//! create a `#[test]` for each.

mod lists;
pub mod provider;
pub mod store;
pub mod swarm;

pub use lists::{Promise, cloud_promises};
pub use provider::CloudWorld;
pub use store::StoreWorld;
pub use swarm::SwarmWorld;
