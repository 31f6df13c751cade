//! Text of an identifier. Plans clone and compare identifiers far more often than they create or
//! print them.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use serde::{Deserialize, Serialize, Serializer};

/// Number of bytes in [`Inner::prefix`].
const PREFIX_BYTES: usize = size_of::<u128>();

/// Shared, immutable text with the order of `str`. `Arc` tests for equal pointers first.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize)]
#[serde(from = "String")]
pub(crate) struct Text(Arc<Inner>);

#[derive(Default, Eq, PartialOrd, Ord)]
struct Inner {
    /// The first bytes as a big-endian number, padded with zeros. It decides most comparisons.
    prefix: u128,
    text: String,
}

impl PartialEq for Inner {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        self.prefix == other.prefix
            && self.text.len() == other.text.len()
            && (self.text.len() <= PREFIX_BYTES || self.text == other.text)
    }
}

impl Hash for Inner {
    #[inline]
    fn hash<H: Hasher>(&self, state: &mut H) {
        match self.text.len() {
            ..=PREFIX_BYTES => state.write(&self.prefix.to_ne_bytes()),
            _ => self.text.hash(state),
        }
    }
}

impl From<String> for Text {
    fn from(text: String) -> Self {
        let mut prefix = [0; PREFIX_BYTES];
        let length = text.len().min(PREFIX_BYTES);
        prefix[..length].copy_from_slice(&text.as_bytes()[..length]);
        Self(Arc::new(Inner {
            prefix: u128::from_be_bytes(prefix),
            text,
        }))
    }
}

impl Text {
    #[inline]
    pub(crate) fn as_str(&self) -> &str {
        &self.0.text
    }
}

impl fmt::Debug for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.as_str().fmt(f)
    }
}

impl Serialize for Text {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::Text;

    #[test]
    fn texts_compare_like_strings() {
        let texts = [
            "",
            "\0",
            "a",
            "a\0",
            "b",
            "ä",
            "0123456789abcdef",
            "0123456789abcdef0",
            "0123456789abcdef1",
        ];
        for one in texts {
            for other in texts {
                let (left, right) = (Text::from(one.to_owned()), Text::from(other.to_owned()));
                assert_eq!(left.cmp(&right), one.cmp(other), "{one:?} and {other:?}");
                assert_eq!(left == right, one == other, "{one:?} and {other:?}");
            }
        }
    }
}
