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
    BuiltIn(BuiltIn),
}

/// A built-in name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum BuiltIn {
    /// An attribute of a built-in type: `net.prefix`.
    Attribute,
    Method,
    OfGroup,
    MemberVolume,
    FieldOfGroup,
    FieldOfCluster,
}

/// A name in a source text, and its target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NameUse {
    pub(crate) span: Span,
    pub(crate) target: Target,
    pub(crate) declares: bool,
}
