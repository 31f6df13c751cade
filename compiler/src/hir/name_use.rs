//! Names in a source text and what they refer to, recorded for editors.

use kit_lang::Span;

use super::{DefRef, MetaPath, TextSpan};
use crate::names::Name;

/// The target of a name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Target {
    Def(DefRef),
    Module(u16),
    /// A variable, by the place of its declaration.
    Variable {
        module: u16,
        span: TextSpan,
    },
    /// A field, by the place of its declaration.
    Field {
        module: u16,
        span: TextSpan,
    },
    Member {
        group: DefRef,
        name: Name,
    },
    Metadata(MetaPath),
    /// A field or an attribute that no file declares: `net.prefix`, or `count` of a group.
    BuiltInField,
    Method,
}

/// The target of a name. Names with the same target are equal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SymbolId(pub(crate) Target);

/// A name in a source text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Use {
    /// The place of the name.
    pub span: Span,
    /// Its target.
    pub symbol: SymbolId,
    /// True if the name is declared here.
    pub declares: bool,
}
