//! Protocol between new machines and managers: TLS 1.3 with the certificates of the Swarm's nodes.
//!
//! User data contains a join ticket and the digest of the Swarm's CA, but no Swarm token. The
//! machine sends its ticket only to a server that proves three facts: its certificate comes from
//! that CA, it is a manager, and it belongs to that Swarm. The [`JoinHandler`] decides about
//! requests. This module stores nothing.

mod certificate;
mod client;
mod pin;
mod program;
mod server;
mod wire;

pub use client::{JoinRequestError, ask};
pub use kit_system::machine::JOIN_PORT as PORT;
pub use server::{JoinHandler, Rejected, serve};
pub use wire::{Answer, JoinGrant, Request};

#[cfg(test)]
#[expect(dead_code, reason = "other crates use `write_certificates`")]
#[path = "../tests/support/certificates.rs"]
mod certificates;
#[cfg(test)]
mod tests;
