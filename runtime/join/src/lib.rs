//! Protocol between new machines and managers: TLS 1.3 with the certificates of the Swarm's nodes.
//!
//! User data contains a join ticket and the digest of the Swarm's CA, but no Swarm token. The
//! machine sends its ticket only to a server that proves three facts: its certificate comes from
//! that CA, it is a manager, and it belongs to that Swarm. The [`JoinHandler`] decides about
//! requests. This module stores nothing.
//!
//! A node that has joined uses [`ask_as_node`], with its own certificate instead of a ticket.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() {
//! use kit_join::Request;
//! use kit_model::{Generation, Nonce, SwarmPin, Ticket, TicketKey};
//!
//! let pin = SwarmPin { swarm: "id".into(), ca: vec![], managers: vec![], ips: vec![] };
//! let (uid, slot, generation) = ("uid".into(), "workers.1".into(), Generation(1));
//! let ticket = Ticket::of(&TicketKey::new([1; 32]), &uid, &slot, generation);
//! let request = Request::new(uid, slot, generation, ticket, Nonce::new([2; 16]));
//! // No manager listens here, so the ticket stays on this machine.
//! assert!(kit_join::ask(([127, 0, 0, 1], 1).into(), None, &pin, &request).await.is_err());
//! # }
//! ```

mod certificate;
mod client;
mod node;
mod pin;
mod program;
mod relay;
mod server;
mod voucher;
mod wire;

pub use client::{JoinRequestError, ask};
pub use kit_system::machine::JOIN_PORT as PORT;
pub use node::{NodeAnswer, NodeIdentity, NodeRequest, ask_as_node, ask_managers};
pub use program::{own_program, serve_own_program};
pub use relay::connect_to_peer;
pub use server::{JoinHandler, Rejected, serve};
pub use voucher::exchange_voucher;
pub use wire::{Answer, JoinGrant, Request};

#[cfg(test)]
#[expect(dead_code, reason = "other crates use `write_certificates`")]
#[path = "../tests/support/certificates.rs"]
mod certificates;
#[cfg(test)]
mod tests;
