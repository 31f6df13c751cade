//! Join tickets of new machines, and how a machine verifies the managers.

pub(crate) mod creation;

use std::net::IpAddr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit as _, Mac as _};
use kit_graph::{ClusterKey, KEY_BYTES, SecretText};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use sha2::{Digest as _, Sha256};
use subtle::ConstantTimeEq as _;

use crate::identity::{Address, ClusterUid, Generation, NodeId};
use crate::swarm::NodeRole;

/// Length of a ticket in hexadecimal digits.
const TICKET_DIGITS: usize = 64;

/// Length of a nonce in hexadecimal digits: 128 random bits.
const NONCE_DIGITS: usize = 32;

/// Length of a digest in base 36, with leading zeros.
const DIGEST_DIGITS: usize = 50;

/// Bytes in a line of PEM, which has 64 characters as Docker writes it.
const PEM_LINE_BYTES: usize = 48;

/// Key for the join tickets of a cluster. It is not the key of the secrets, which operators have.
#[derive(Debug, Clone)]
pub struct TicketKey(ClusterKey);

impl TicketKey {
    /// Creates a key from random bytes.
    #[must_use]
    pub fn new(bytes: [u8; KEY_BYTES]) -> Self {
        Self(ClusterKey::new(bytes))
    }

    /// Returns the bytes, for the store.
    #[must_use]
    pub fn expose(&self) -> &[u8; KEY_BYTES] {
        self.0.expose()
    }
}

/// Join ticket of one machine. It works once, in time, and from its IP address. It is never
/// printed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ticket(HexSecret<TICKET_DIGITS>);

impl Ticket {
    /// Returns the ticket for a machine.
    #[must_use]
    pub fn of(
        key: &TicketKey,
        uid: &ClusterUid,
        address: &Address,
        generation: Generation,
    ) -> Self {
        let parts = [
            b"kit ticket",
            uid.as_bytes(),
            address.as_bytes(),
            &generation.0.to_be_bytes(),
        ];
        Self(sign(key.expose(), &parts))
    }

    /// Returns true if the ticket belongs to the machine, in constant time.
    #[must_use]
    pub fn is_of(
        &self,
        key: &TicketKey,
        uid: &ClusterUid,
        address: &Address,
        generation: Generation,
    ) -> bool {
        self.matches(&Self::of(key, uid, address, generation))
    }

    /// Compares two tickets in constant time.
    #[must_use]
    pub fn matches(&self, other: &Self) -> bool {
        self.0.expose().ct_eq(other.0.expose()).into()
    }
}

/// Returns the HMAC of a list of parts.
fn sign(key: &[u8], parts: &[&[u8]]) -> HexSecret<TICKET_DIGITS> {
    let mut mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC takes any key");
    for part in parts {
        // The length prevents collisions between different lists of parts.
        mac.update(&(part.len() as u64).to_be_bytes());
        mac.update(part);
    }
    HexSecret::new(&mac.finalize().into_bytes())
}

/// Random number that identifies a machine when it repeats a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Nonce(HexSecret<NONCE_DIGITS>);

impl Nonce {
    /// Creates a nonce from random bytes.
    #[must_use]
    pub fn new(bytes: [u8; NONCE_DIGITS / 2]) -> Self {
        Self(HexSecret::new(&bytes))
    }

    /// Returns the hash for the cluster state.
    #[must_use]
    pub fn hash(&self) -> NonceHash {
        let digest = Sha256::digest([b"kit nonce ", self.0.expose()].concat());
        NonceHash(hex(&digest[..NONCE_DIGITS / 2]))
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct NonceHash(String);

/// Redeemed join ticket.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Redemption {
    /// Generation of the machine.
    pub generation: Generation,
    /// Role of the node.
    pub role: NodeRole,
    /// Machine that redeemed it. All others are refused.
    pub nonce: NonceHash,
    /// True once a manager has got the Swarm's token, and not only the secrets of its `setup`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_turn: bool,
}

/// Digest of a CA certificate, as in the Swarm's join tokens: SHA-256 of its PEM text, in base 36.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct CaDigest(String);

impl CaDigest {
    /// Returns the digest of a DER certificate.
    #[must_use]
    pub fn of_der(der: &[u8]) -> Self {
        let mut pem = "-----BEGIN CERTIFICATE-----\n".to_owned();
        for line in der.chunks(PEM_LINE_BYTES) {
            STANDARD.encode_string(line, &mut pem);
            pem.push('\n');
        }
        pem.push_str("-----END CERTIFICATE-----\n");
        Self(in_base_36(Sha256::digest(pem).into()))
    }
}

/// Data with which a new machine joins.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinCredentials {
    pub ticket: Ticket,
    /// Expected managers.
    pub pin: SwarmPin,
    /// Host name of the member's node, if that is not [`Address::host_name`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub host_name: Option<String>,
}

/// Expected certificates of the managers. A new machine trusts no others.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwarmPin {
    /// ID of the Swarm: the organization in all its certificates.
    pub swarm: String,
    /// Digests of its CA certificates; several during a rotation.
    pub ca: Vec<CaDigest>,
    /// Node IDs of the managers when the machine was created. The certificate of a removed manager
    /// is valid for up to 90 days. Empty in boot documents of older versions, where every manager
    /// matches.
    #[serde(default)]
    pub managers: Vec<NodeId>,
    /// IP addresses that these managers advertise. They show where to ask, and prove nothing. The
    /// leader may be a manager that the revision no longer has.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ips: Vec<IpAddr>,
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Secret of this number of lowercase hexadecimal digits. It is serialized only for the boot
/// document, the disk of the machine and the request to a manager.
#[derive(Debug, Clone, PartialEq, Eq)]
struct HexSecret<const DIGITS: usize>(SecretText);

impl<const DIGITS: usize> HexSecret<DIGITS> {
    fn new(bytes: &[u8]) -> Self {
        Self(SecretText::new(hex(bytes)))
    }

    fn expose(&self) -> &[u8] {
        self.0.expose().as_bytes()
    }
}

impl<const DIGITS: usize> Serialize for HexSecret<DIGITS> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.0.expose())
    }
}

impl<'de, const DIGITS: usize> Deserialize<'de> for HexSecret<DIGITS> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let secret = Self(SecretText::new(String::deserialize(deserializer)?));
        let is_digit = |byte: &u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        if secret.expose().len() != DIGITS || !secret.expose().iter().all(is_digit) {
            return Err(de::Error::custom(format!(
                "invalid join ticket or nonce: expected {DIGITS} digits"
            )));
        }
        Ok(secret)
    }
}

fn in_base_36(mut number: [u8; 32]) -> String {
    let mut digits = [b'0'; DIGEST_DIGITS];
    for digit in digits.iter_mut().rev() {
        let mut rest = 0u32;
        for byte in &mut number {
            let part = rest << 8 | u32::from(*byte);
            *byte = u8::try_from(part / 36).unwrap_or(u8::MAX);
            rest = part % 36;
        }
        *digit = b"0123456789abcdefghijklmnopqrstuvwxyz"[rest as usize];
    }
    digits.iter().map(|digit| char::from(*digit)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(byte: u8) -> TicketKey {
        TicketKey::new([byte; KEY_BYTES])
    }

    #[test]
    fn ticket_belongs_to_one_machine_and_generation() {
        let (uid, address) = ("u".into(), "managers.m2".into());
        let ticket = Ticket::of(&key(1), &uid, &address, Generation(4));
        assert_eq!(ticket, Ticket::of(&key(1), &uid, &address, Generation(4)));
        // Managers of other versions must accept it.
        assert_eq!(
            ticket.0.expose(),
            b"f3149a66d8cdc6d11e1398472b12fccfd4c5d9657e66c6611355fe947fbbd7f5"
        );
        assert!(ticket.is_of(&key(1), &uid, &address, Generation(4)));
        assert!(!ticket.is_of(&key(2), &uid, &address, Generation(4)));
        assert!(!ticket.is_of(&key(1), &"v".into(), &address, Generation(4)));
        assert!(!ticket.is_of(&key(1), &uid, &"managers.m3".into(), Generation(4)));
        assert!(!ticket.is_of(&key(1), &uid, &address, Generation(5)));
        // The parts of an address are not interchangeable.
        let one = Ticket::of(&key(1), &"ab".into(), &"c".into(), Generation(4));
        assert!(!one.is_of(&key(1), &"a".into(), &"bc".into(), Generation(4)));
    }

    #[test]
    fn secrets_are_not_printed_but_serialized() {
        let entry = JoinCredentials {
            host_name: None,
            ticket: Ticket::of(&key(1), &"u".into(), &"managers.m2".into(), Generation(4)),
            pin: SwarmPin {
                swarm: "s".to_owned(),
                ca: vec![CaDigest::of_der(b"x")],
                managers: vec!["n".into()],
                ips: Vec::new(),
            },
        };
        let text = serde_json::to_string(&entry).unwrap();
        assert_eq!(
            serde_json::from_str::<JoinCredentials>(&text).unwrap(),
            entry
        );
        let hidden = entry.ticket.0.0.expose();
        assert!(text.contains(hidden) && !format!("{entry:?} {:?}", key(1)).contains(hidden));
        let nonce = Nonce::new([7; 16]);
        assert_eq!(format!("{nonce:?}"), "Nonce(HexSecret(SecretText(…)))");
        assert_eq!(
            serde_json::from_str::<Nonce>(&serde_json::to_string(&nonce).unwrap()).unwrap(),
            nonce
        );
        assert!(!nonce.hash().0.contains("0707") && nonce.hash() != Nonce::new([8; 16]).hash());
        for wrong in [
            "",
            "00",
            &"g".repeat(64),
            &"A".repeat(64),
            &"é".repeat(32),
            &"0".repeat(66),
        ] {
            serde_json::from_value::<Ticket>(wrong.into()).unwrap_err();
            serde_json::from_value::<Nonce>(wrong.into()).unwrap_err();
        }
    }

    #[test]
    fn ca_digest_matches_docker_join_tokens() {
        // From a real Swarm and its join tokens.
        let certificate = "MIIBajCCARCgAwIBAgIUeCN5tIyPnsn/jEf0mdNVzyH3fZwwCgYIKoZIzj0EAwIw\
            EzERMA8GA1UEAxMIc3dhcm0tY2EwHhcNMjYxMTI4MTYwMTAwWhcNNDYxMTIzMTYwMTAwWjATMREwDwYDVQQDEwhzd2FybS1jYTBZMBMG\
            ByqGSM49AgEGCCqGSM49AwEHA0IABGa6jkh841aec4CDWKCL7HzD/msDHgtxQHhv4zY/8H9OCrWU7lhaKM5X+9BhmqEii+LJF3it8H+0\
            +ASeq8hvz42jQjBAMA4GA1UdDwEB/wQEAwIBBjAPBgNVHRMBAf8EBTADAQH/MB0GA1UdDgQWBBSBdJR0X5CL+l1rfAygfYNuG0epPzAK\
            BggqhkjOPQQDAgNIADBFAiB5DshCLIqhTqEmgNOu23PJJrbKtUCsn9kiX3wLWZeCDwIhAJsH+c0m7LUwPsrHVjQNMee53g9uu/ECT+p9\
            GdNYWHGz";
        let der = STANDARD.decode(certificate).unwrap();
        assert_eq!(
            CaDigest::of_der(&der).0,
            "1pkh3uq6nh55qxiplpkg1vm7anxv8osv921fpbwct0ydp1i5or"
        );
        assert_eq!(in_base_36([0; 32]), "0".repeat(50));
    }
}
