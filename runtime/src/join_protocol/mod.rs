//! Protocol between new machines and managers: TLS 1.3 with the certificates of the Swarm's nodes.
//!
//! User data contains a join ticket and the digest of the Swarm's CA, but no Swarm token. The machine sends its ticket only to a server that
//! proves three facts: its certificate comes from that CA, it is a manager, and it belongs to that Swarm. The [`JoinHandler`] decides about
//! requests. This module stores nothing.

mod certificate;
mod client;
mod pin;
mod program;
mod server;
mod wire;

pub(crate) use client::{JoinRequestError, ask};
#[cfg(feature = "aws")]
pub(crate) use program::PROGRAM_PATH;
pub(crate) use server::{JoinHandler, Rejected, serve};
pub(crate) use wire::{Answer, JoinGrant, Request};

/// Port of the managers for join requests. Docker does not use it.
pub(crate) const PORT: u16 = 24865;

#[cfg(test)]
pub(crate) mod tests;
