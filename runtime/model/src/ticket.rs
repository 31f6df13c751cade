//! Join tickets of new machines, and how a machine verifies the managers.

use std::fmt;
use std::net::IpAddr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, Mac as _};
use kit_graph::{ClusterKey, KEY_BYTES, SecretText};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use sha2::{Digest as _, Sha256};

use crate::identity::{Address, ClusterUid, Generation, NodeId};
use crate::swarm::NodeRole;

/// Length of a ticket in hexadecimal digits.
const TICKET_DIGITS: usize = 64;

/// Length of a nonce in hexadecimal digits: 128 random bits.
const NONCE_DIGITS: usize = 32;

/// Length of a digest in base 36, with leading zeros.
const DIGEST_DIGITS: usize = 50;

/// Line length of PEM, as Docker writes it.
const PEM_LINE: usize = 64;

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

    /// Returns the keyed hash of a machine and its generation.
    fn hash(
        &self,
        uid: &ClusterUid,
        address: &Address,
        generation: Generation,
    ) -> Option<Hmac<Sha256>> {
        let mut mac = Hmac::<Sha256>::new_from_slice(self.expose()).ok()?;
        let generation = generation.0.to_be_bytes();
        for part in [
            b"kit ticket".as_slice(),
            uid.as_str().as_bytes(),
            address.as_str().as_bytes(),
            &generation,
        ] {
            // The length prevents collisions between different lists of parts.
            mac.update(&(part.len() as u64).to_be_bytes());
            mac.update(part);
        }
        Some(mac)
    }
}

/// Join ticket of one machine. It works once, in time, and from its IP address. It is never
/// printed.
#[derive(Clone, PartialEq, Eq)]
pub struct Ticket(SecretText);

impl Ticket {
    /// Returns the ticket for a machine.
    #[must_use]
    pub fn of(
        key: &TicketKey,
        uid: &ClusterUid,
        address: &Address,
        generation: Generation,
    ) -> Self {
        let hash = key
            .hash(uid, address, generation)
            .map(|mac| mac.finalize().into_bytes());
        Self(SecretText::new(
            hash.map(|hash| hex(&hash)).unwrap_or_default(),
        ))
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
        let (Some(mac), Some(presented)) = (
            key.hash(uid, address, generation),
            bytes_of(self.0.expose()),
        ) else {
            return false;
        };
        mac.verify_slice(&presented).is_ok()
    }
}

impl fmt::Debug for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Ticket(…)")
    }
}

/// Only for the boot document and the request to a manager.
impl Serialize for Ticket {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.0.expose())
    }
}

impl<'de> Deserialize<'de> for Ticket {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        secret_digits(deserializer, TICKET_DIGITS, "invalid join ticket").map(Self)
    }
}

/// Random number that identifies a machine when it repeats a request.
#[derive(Clone, PartialEq, Eq)]
pub struct Nonce(SecretText);

impl Nonce {
    /// Creates a nonce from random bytes.
    #[must_use]
    pub fn new(bytes: [u8; NONCE_DIGITS / 2]) -> Self {
        Self(SecretText::new(hex(&bytes)))
    }

    /// Returns the hash for the cluster state.
    #[must_use]
    pub fn hash(&self) -> NonceHash {
        let digest = Sha256::digest([b"kit nonce ", self.0.expose().as_bytes()].concat());
        NonceHash(hex(&digest[..NONCE_DIGITS / 2]))
    }
}

impl fmt::Debug for Nonce {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Nonce(…)")
    }
}

/// Only for the disk of the machine and the request to a manager.
impl Serialize for Nonce {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.0.expose())
    }
}

impl<'de> Deserialize<'de> for Nonce {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        secret_digits(deserializer, NONCE_DIGITS, "invalid nonce").map(Self)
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
        let text = STANDARD.encode(der);
        let mut rest = text.as_str();
        while !rest.is_empty() {
            let (line, after) = rest.split_at(rest.len().min(PEM_LINE));
            pem.push_str(line);
            pem.push('\n');
            rest = after;
        }
        pem.push_str("-----END CERTIFICATE-----\n");
        Self(in_base_36(Sha256::digest(pem).into()))
    }

    /// Returns the digits.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// Data with which a new machine joins.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinCredentials {
    pub ticket: Ticket,
    /// Expected managers.
    pub pin: SwarmPin,
    /// Host name of the member's node, if that is not [`Address::host_name`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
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

/// Reads a secret of this number of lowercase hexadecimal digits.
fn secret_digits<'de, D: Deserializer<'de>>(
    deserializer: D,
    digits: usize,
    error: &str,
) -> Result<SecretText, D::Error> {
    let secret = SecretText::new(String::deserialize(deserializer)?);
    let text = secret.expose();
    if text.len() != digits
        || !text
            .bytes()
            .all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
    {
        return Err(de::Error::custom(error));
    }
    Ok(secret)
}

fn bytes_of(hex: &str) -> Option<Vec<u8>> {
    (0..hex.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok())
        .collect()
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
        let hidden = entry.ticket.0.expose();
        assert!(text.contains(hidden) && !format!("{entry:?} {:?}", key(1)).contains(hidden));
        let nonce = Nonce::new([7; 16]);
        assert_eq!(format!("{nonce:?}"), "Nonce(…)");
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
            CaDigest::of_der(&der).as_str(),
            "1pkh3uq6nh55qxiplpkg1vm7anxv8osv921fpbwct0ydp1i5or"
        );
        assert_eq!(in_base_36([0; 32]), "0".repeat(50));
    }
}
