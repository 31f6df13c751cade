//! Secrets of the machines that an operator creates before the Swarm exists. No join ticket and no
//! CA exist then, so each machine gets a voucher, which it later exchanges for its ticket.

use kit_graph::KEY_BYTES;
use serde::{Deserialize, Serialize};

use super::{HexSecret, SwarmPin, TICKET_DIGITS, Ticket, sign};
use crate::identity::{Address, ClusterUid, RevisionId, Token};

/// The part of a boot document by which the first machines of a cluster recognize each other.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CreationSecret {
    /// For the first manager.
    Key(CreationKey),
    /// For each other machine.
    Voucher(Voucher),
}

/// Random key that the operator shares with the first manager. It is not the key of the join
/// tickets, because it stays in user data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreationKey(HexSecret<{ 2 * KEY_BYTES }>);

/// Secret that one machine shares with the first manager.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Voucher(HexSecret<TICKET_DIGITS>);

/// Step of the exchange of a voucher.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum VoucherStep {
    /// The machine asks a server that it cannot verify yet for a [`SignedPin`].
    Pin,
    /// The machine asks a server that matches this pin for its join ticket.
    Ticket,
}

/// The managers' certificates, signed with the voucher of one machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedPin {
    pin: SwarmPin,
    signature: Ticket,
}

impl CreationKey {
    /// Creates a key from random bytes.
    #[must_use]
    pub fn new(bytes: [u8; KEY_BYTES]) -> Self {
        Self(HexSecret::new(&bytes))
    }

    /// Returns the voucher for the first machine of `address`.
    #[must_use]
    pub fn voucher(&self, uid: &ClusterUid, address: &Address) -> Voucher {
        let parts = [b"kit voucher", uid.as_bytes(), address.as_bytes()];
        Voucher(sign(self.0.expose(), &parts))
    }

    /// Returns `token` for a first manager with this key and `revision`. A listing then shows
    /// whose vouchers that machine accepts. A marked token stays as it is.
    #[must_use]
    pub fn mark(&self, token: &Token, revision: &RevisionId) -> Token {
        token.with_mark(sign(self.0.expose(), &[b"kit mark", revision.as_bytes()]).expose())
    }
}

impl Voucher {
    /// Returns what a machine sends instead of a ticket. The proof for one step reveals neither
    /// the voucher nor the proof for the other step.
    #[must_use]
    pub fn proof(&self, step: VoucherStep) -> Ticket {
        let purpose: &[u8] = match step {
            VoucherStep::Pin => b"kit asks for pin",
            VoucherStep::Ticket => b"kit asks for ticket",
        };
        Ticket(sign(self.0.expose(), &[purpose]))
    }

    /// Signs the first manager's answer to [`VoucherStep::Pin`].
    #[must_use]
    pub fn sign(&self, pin: SwarmPin) -> SignedPin {
        let text = serde_json::to_vec(&pin).expect("a pin has only texts");
        let signature = Ticket(sign(self.0.expose(), &[b"kit pin", &text]));
        SignedPin { pin, signature }
    }

    /// Returns the pin, if it was signed with this voucher.
    #[must_use]
    pub fn verify(&self, signed: SignedPin) -> Option<SwarmPin> {
        let expected = self.sign(signed.pin);
        expected
            .signature
            .matches(&signed.signature)
            .then_some(expected.pin)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Generation;

    #[test]
    fn changed_or_foreign_pin_is_refused() {
        let voucher =
            |key, slot: &str| CreationKey::new([key; 32]).voucher(&"u".into(), &slot.into());
        let pin = SwarmPin {
            swarm: "s".to_owned(),
            ca: Vec::new(),
            managers: Vec::new(),
            ips: Vec::new(),
        };
        let mut signed = voucher(1, "workers.1").sign(pin.clone());
        assert_eq!(voucher(1, "workers.1").verify(signed.clone()), Some(pin));
        assert_eq!(voucher(2, "workers.1").verify(signed.clone()), None);
        assert_eq!(voucher(1, "workers.2").verify(signed.clone()), None);
        signed.pin.swarm.push('2');
        assert_eq!(voucher(1, "workers.1").verify(signed), None);
    }

    #[test]
    fn next_token_keeps_the_mark() {
        let (key, revision) = (CreationKey::new([1; 32]), "r".into());
        let plain = Token::of_generation(&"u".into(), &"managers.m1".into(), Generation(0));
        let marked = key.mark(&plain, &revision);
        assert!(marked.is_marked() && !plain.is_marked());
        assert!(marked.equals_without_mark(&plain) && !marked.after().equals_without_mark(&plain));
        assert_eq!(key.mark(&marked.after(), &revision), marked.after());
    }
}
