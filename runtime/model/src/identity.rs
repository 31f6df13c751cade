//! Identifiers. The ID of a machine is not its identity: that is the member in its ownership tags.

use derive_more::Display;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::text::Text;

macro_rules! text_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[derive(Default, Display)]
        #[display("{}", self.as_str())]
        #[serde(transparent)]
        pub struct $name(Text);

        impl $name {
            /// Creates an identifier.
            #[must_use]
            pub fn new(text: impl Into<String>) -> Self {
                Self(Text::from(text.into()))
            }

            /// Returns the text.
            #[must_use]
            #[inline]
            pub fn as_str(&self) -> &str {
                self.0.as_str()
            }

            /// Returns the text as the input of a hash.
            #[inline]
            pub fn as_bytes(&self) -> &[u8] {
                self.0.as_str().as_bytes()
            }
        }

        impl From<&str> for $name {
            fn from(text: &str) -> Self {
                Self::new(text)
            }
        }
    };
}

text_id!(
    /// Address of a member (`managers.m1`), a slot (`workers.7`, counted from 1) or a resource
    /// (`net`).
    Address
);
text_id!(
    /// Random ID of a cluster, from the claim of its name.
    ClusterUid
);
text_id!(
    /// Provider's ID of a machine.
    MachineId
);
text_id!(
    /// Provider's ID of a volume.
    VolumeId
);
text_id!(
    /// Provider's ID of a volume's snapshot.
    SnapshotId
);
text_id!(
    /// Provider's ID of another resource.
    ResourceId
);
text_id!(
    /// Swarm's ID of a node.
    NodeId
);
text_id!(
    /// Kernel's random ID of one boot.
    BootId
);
text_id!(
    /// Revision: the hash of its graph (`sha256:…`).
    RevisionId
);

impl RevisionId {
    /// Returns the hash without `sha256:`.
    pub fn digits(&self) -> &str {
        self.as_str().trim_start_matches("sha256:")
    }

    /// Returns the first digits, for messages.
    #[must_use]
    pub fn short(&self) -> &str {
        let digits = self.digits();
        digits.get(..12).unwrap_or(digits)
    }
}
text_id!(
    /// Hash of the configuration of a machine or resource. A different hash requires a replacement.
    ContentHash
);
text_id!(
    /// Idempotency token of a creation. The same token never creates two resources.
    Token
);

/// Fencing token: the number of the write that opened a lease. It only grows.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Default,
    Serialize,
    Deserialize,
    Display,
)]
#[serde(transparent)]
pub struct Epoch(pub u64);

/// Number of one creation of a machine or volume: the epoch of the write that started it, or 0 for
/// the operator.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Default,
    Serialize,
    Deserialize,
    Display,
)]
#[serde(transparent)]
pub struct Generation(pub u64);

fn digest(parts: &[&[u8]]) -> String {
    let mut hasher = Sha256::new();
    for part in parts {
        // The length prevents collisions between different lists of parts.
        hasher.update((part.len() as u64).to_be_bytes());
        hasher.update(part);
    }
    let first_half = hasher
        .finalize()
        .iter()
        .take(16)
        .fold(0, |number, byte| number << 8 | u128::from(*byte));
    format!("{first_half:032x}")
}

/// Number of the 32 digits of a token that [`Token::in_revision`] keeps.
const STEM_DIGITS: usize = 24;

/// Number of digits that [`Token::with_mark`] keeps.
const UNMARKED_DIGITS: usize = 16;

/// The digits that follow them in a marked token. The last eight identify the key.
const MARK: &str = "00000000";

impl Token {
    /// Returns the token for the machine of `address`.
    #[must_use]
    pub fn of_generation(uid: &ClusterUid, address: &Address, generation: Generation) -> Self {
        Self::new(digest(&[
            b"kit generation",
            uid.as_bytes(),
            address.as_bytes(),
            &generation.0.to_be_bytes(),
        ]))
    }

    /// Returns the token for the volume of `address`.
    #[must_use]
    pub fn of_volume(uid: &ClusterUid, address: &Address, generation: Generation) -> Self {
        Self::new(digest(&[
            b"kit volume",
            uid.as_bytes(),
            address.as_bytes(),
            &generation.0.to_be_bytes(),
        ]))
    }

    /// Returns the token for the machine that replaces `dead` without a committed write. Every
    /// process arrives at the same one for the same `content`.
    #[must_use]
    pub fn of_recovery(
        uid: &ClusterUid,
        address: &Address,
        dead: &MachineId,
        content: &ContentHash,
    ) -> Self {
        Self::new(digest(&[
            b"kit rescue",
            uid.as_bytes(),
            address.as_bytes(),
            dead.as_bytes(),
            content.as_bytes(),
        ]))
    }

    /// Returns this token for the request of one revision. The requests of two revisions differ
    /// even if their machines do not, and a provider refuses a token with other parameters.
    #[must_use]
    pub fn in_revision(&self, revision: &RevisionId) -> Self {
        let end = digest(&[b"kit revision", revision.as_bytes()]);
        Self::new(format!("{}{}", self.stem(), &end[STEM_DIGITS..]))
    }

    /// True if two tokens are equal apart from [`Self::in_revision`]. Earlier versions of Kit did
    /// not use that.
    #[must_use]
    pub fn has_stem_of(&self, other: &Self) -> bool {
        self.stem() == other.stem()
    }

    fn stem(&self) -> &str {
        self.as_str().get(..STEM_DIGITS).unwrap_or(self.as_str())
    }

    /// Returns the next token, if the result of this one is lost.
    #[must_use]
    pub fn after(&self) -> Self {
        let next = Self::new(digest(&[b"kit after", self.as_bytes()]));
        match self.is_marked() {
            true => Self::new([next.split_at_mark().0, self.split_at_mark().1].concat()),
            false => next,
        }
    }

    pub(crate) fn with_mark(&self, fingerprint: &[u8]) -> Self {
        let end = digest(&[fingerprint]);
        Self::new([self.split_at_mark().0, MARK, &end[STEM_DIGITS..]].concat())
    }

    /// True for the token of a first manager with a key; see [`crate::CreationKey::mark`].
    #[must_use]
    pub fn is_marked(&self) -> bool {
        self.split_at_mark().1.starts_with(MARK)
    }

    /// True if this token is `plain`, with or without a mark.
    #[must_use]
    pub fn equals_without_mark(&self, plain: &Self) -> bool {
        self == plain || (self.is_marked() && self.split_at_mark().0 == plain.split_at_mark().0)
    }

    fn split_at_mark(&self) -> (&str, &str) {
        let text = self.as_str();
        text.split_at_checked(UNMARKED_DIGITS).unwrap_or((text, ""))
    }
}

impl ContentHash {
    /// Returns the hash of a list of parts.
    #[must_use]
    pub fn of(parts: &[&[u8]]) -> Self {
        Self::new(digest(parts))
    }
}

/// End of the address of a data volume. No member ID has a slash.
const DATA_VOLUME: &str = "/data";

/// Limit of a label in DNS.
const MAX_HOST_NAME_BYTES: usize = 63;

/// True if Kit may give a machine this name.
#[must_use]
pub fn is_host_name(name: &str) -> bool {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
    (1..=MAX_HOST_NAME_BYTES).contains(&name.len()) && name.chars().all(is_allowed)
}

impl Address {
    /// Returns the address of a slot, counted from 1.
    #[must_use]
    pub fn of_slot(group: &str, slot: u32) -> Self {
        let number = slot.to_string();
        let mut text = String::with_capacity(group.len() + 1 + number.len());
        text.extend([group, ".", &number]);
        Self::new(text)
    }

    /// Returns the parts before and after the last dot.
    #[inline]
    fn split(&self) -> Option<(&str, &str)> {
        // For short texts, this is several times faster than `rsplit_once`.
        let text = self.as_str();
        let dot = text.bytes().rposition(|byte| byte == b'.')?;
        Some((&text[..dot], &text[dot + 1..]))
    }

    /// Returns the group: the part before the last dot, or everything without one.
    #[must_use]
    #[inline]
    pub fn group(&self) -> &str {
        self.split().map_or(self.as_str(), |(group, _)| group)
    }

    /// Returns the ID of the member or the number of the slot.
    #[must_use]
    pub fn within_group(&self) -> Option<&str> {
        self.split().map(|(_, id)| id)
    }

    /// Returns the host name of a new member or slot: `managers-m1`.
    #[must_use]
    pub fn host_name(&self) -> String {
        let mut name = self
            .as_str()
            .replace(|letter: char| !letter.is_ascii_alphanumeric(), "-");
        name.truncate(MAX_HOST_NAME_BYTES);
        name.trim_matches('-').to_ascii_lowercase()
    }

    /// Returns the address of a member's data volume: `database.db/data`.
    #[must_use]
    pub fn data_volume(&self) -> Self {
        Self::new(format!("{self}{DATA_VOLUME}"))
    }

    /// Returns the member, if this is the address of its data volume.
    #[must_use]
    pub fn owner(&self) -> Option<Self> {
        self.as_str().strip_suffix(DATA_VOLUME).map(Self::from)
    }

    /// Returns the address that the file has now for this first one.
    #[must_use]
    pub fn current(&self, moves: &kit_graph::Moves) -> Self {
        Self::new(moves.current(self.as_str()))
    }

    /// Returns the first address, which the runtime uses, for one that a person has entered.
    #[must_use]
    pub fn first(&self, moves: &kit_graph::Moves) -> Self {
        Self::new(moves.first(self.as_str()))
    }

    /// Returns the number of a slot.
    #[must_use]
    pub fn slot(&self) -> Option<u32> {
        self.within_group().and_then(|id| id.parse().ok())
    }
}
