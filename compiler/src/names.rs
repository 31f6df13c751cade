//! Interned names.

use std::rc::Rc;

use indexmap::{IndexMap, IndexSet};
use kit_lang::to_u32;
use rustc_hash::FxBuildHasher;

/// A map in the order of insertion, with a fast hasher.
pub(crate) type FxIndexMap<K, V> = IndexMap<K, V, FxBuildHasher>;

/// Names that every file has: data sources, and the value of a condition after `where`.
pub const BUILT_IN_NAMES: [&str; 2] = ["meta", "it"];

/// The types of the language. Scalar types come first.
pub const BUILT_IN_TYPES: &[&str] = &[
    "bool", "int", "string", "ip", "cidr", "bytes", "duration", "percent", "script", "list", "map",
    "ref", "secret",
];

/// Data sources that the file of a cluster declares. The standard library declares all others.
pub(crate) const DECLARED_BY_FILES: [&str; 4] = ["env", "file", "http", "terraform"];

/// An interned name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Name(u32);

/// Names with a meaning for the compiler. They are interned first, in this order.
pub(crate) mod own {
    use super::Name;

    pub(crate) const ALL: [&str; 10] = [
        "count", "id", "ip", "it", "machine", "members", "name", "volume", "node", "nodes",
    ];
    pub(crate) const COUNT: Name = Name(0);
    pub(crate) const ID: Name = Name(1);
    pub(crate) const IP: Name = Name(2);
    pub(crate) const MACHINE: Name = Name(4);
    pub(crate) const VOLUME: Name = Name(7);
    pub(crate) const NODE: Name = Name(8);
    pub(crate) const NODES: Name = Name(9);
}

/// All interned names.
#[derive(Debug, Default)]
pub(crate) struct Names {
    // The hasher has a fixed seed, so results are reproducible.
    texts: IndexSet<Rc<str>, FxBuildHasher>,
}

impl Names {
    /// Interns a name.
    pub(crate) fn intern(&mut self, text: &str) -> Name {
        let index = match self.texts.get_index_of(text) {
            Some(index) => index,
            None => self.texts.insert_full(Rc::from(text)).0,
        };
        // A source has less than 4 GiB, so the number fits.
        Name(to_u32(index))
    }

    /// The number of an interned name.
    pub(crate) fn find(&self, text: &str) -> Option<Name> {
        self.texts
            .get_index_of(text)
            .and_then(|index| u32::try_from(index).ok())
            .map(Name)
    }

    /// The text of a name.
    pub(crate) fn text(&self, name: Name) -> &str {
        self.texts
            .get_index(name.0 as usize)
            .map_or("", |text| text)
    }

    /// The shared text of a name.
    pub(crate) fn shared(&self, name: Name) -> Rc<str> {
        self.texts
            .get_index(name.0 as usize)
            .cloned()
            .unwrap_or_else(|| Rc::from(""))
    }
}

/// True for the characters of names.
pub(crate) fn is_word_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

/// The parts of a text that may be names.
pub(crate) fn words_of(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c| !is_word_char(c))
        .filter(|word| !word.is_empty())
}
