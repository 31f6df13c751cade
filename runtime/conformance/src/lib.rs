//! Tests that every provider must pass.
//!
//! Each test is an async function. [`provider_promises`] creates a `#[test]` for each.

mod lists;
pub mod provider;

pub use lists::{Promise, cloud_promises};
pub use provider::CloudWorld;
