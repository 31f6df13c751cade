//! Types. Their rules are in `crate::types`.

use std::rc::Rc;

use super::{DefRef, ExprRef, Refinement, TextSpan};
use crate::names::{Name, own};

/// A type. Large parts are shared, so clones are cheap.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Ty {
    /// The type of an expression with an error. It is accepted everywhere, so one mistake gives one
    /// error.
    Error,
    /// The type of fields that depend on the provider. It can only be compared with `none`.
    Any,
    /// The type of the elements of `[]`.
    Never,
    /// The type of `none`.
    None,
    Bool,
    Int,
    Str,
    Ip,
    Cidr,
    Bytes,
    Duration,
    Percent,
    Script,
    /// A single string or integer: `"t3.small"`.
    Lit(Lit),
    List(Rc<Ty>),
    Map(Rc<Ty>),
    Opt(Rc<Ty>),
    Union(Rc<[Ty]>),
    Record(Rc<RecordTy>),
    /// A named type.
    Alias(DefRef),
    /// A resource configuration.
    Config(DefRef),
    /// A declared resource.
    Ref(DefRef),
    Secret(Rc<Ty>),
    Group(DefRef),
    /// `managers.members`
    Members(DefRef),
    /// A member of a group.
    Member(DefRef),
}

impl Ty {
    pub(crate) fn list(element: Self) -> Self {
        Self::List(Rc::new(element))
    }

    pub(crate) fn optional(inner: Self) -> Self {
        Self::Opt(Rc::new(inner))
    }

    pub(crate) fn record(fields: Vec<FieldTy>) -> Self {
        Self::Record(Rc::new(RecordTy { fields }))
    }

    /// True for scalar types.
    pub(crate) fn is_scalar(&self) -> bool {
        matches!(
            self,
            Self::Bool
                | Self::Int
                | Self::Str
                | Self::Ip
                | Self::Cidr
                | Self::Bytes
                | Self::Duration
                | Self::Percent
                | Self::Lit(_)
        )
    }

    /// The types that this type contains directly.
    pub(crate) fn inner_types(&self) -> impl Iterator<Item = &Ty> {
        let (types, fields): (&[Ty], &[FieldTy]) = match self {
            Self::List(inner) | Self::Map(inner) | Self::Opt(inner) | Self::Secret(inner) => {
                (std::slice::from_ref(inner), &[])
            }
            Self::Union(alternatives) => (alternatives, &[]),
            Self::Record(record) => (&[], &record.fields),
            _ => (&[], &[]),
        };
        types.iter().chain(fields.iter().map(|field| &field.ty))
    }
}

/// A literal type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Lit {
    Str(Rc<str>),
    Int(i64),
}

impl Lit {
    /// The literal without quotes.
    pub(crate) fn text(&self) -> String {
        match self {
            Self::Str(text) => text.to_string(),
            Self::Int(number) => number.to_string(),
        }
    }
}

/// The type of a record. Also the fields of a resource type, a role or a component.
#[derive(Clone, Debug, Default)]
pub(crate) struct RecordTy {
    pub(crate) fields: Vec<FieldTy>,
}

/// A field of a record type.
#[derive(Clone, Debug)]
pub(crate) struct FieldTy {
    pub(crate) name: Name,
    pub(crate) ty: Ty,
    pub(crate) default: Option<ExprRef>,
    pub(crate) refinement: Option<Refinement>,
    /// True for fields that are known only at run time.
    pub(crate) is_runtime: bool,
    pub(crate) span: TextSpan,
    /// The module of the declaration.
    pub(crate) home: u16,
}

impl PartialEq for RecordTy {
    fn eq(&self, other: &Self) -> bool {
        self.fields.len() == other.fields.len()
            && self
                .fields
                .iter()
                .zip(&other.fields)
                .all(|(a, b)| a.name == b.name && a.ty == b.ty)
    }
}

impl RecordTy {
    /// True for machine types: they have an IP and a volume.
    pub(crate) fn is_machine(&self) -> bool {
        self.field(own::IP).is_some() && self.field(own::VOLUME).is_some()
    }

    /// The index of a field.
    pub(crate) fn position(&self, name: Name) -> Option<usize> {
        self.fields.iter().position(|field| field.name == name)
    }

    pub(crate) fn field(&self, name: Name) -> Option<&FieldTy> {
        self.fields.iter().find(|field| field.name == name)
    }
}

impl FieldTy {
    /// A field without a default and without a condition.
    pub(crate) fn plain(name: Name, ty: Ty, span: TextSpan, home: u16) -> Self {
        Self {
            name,
            ty,
            default: None,
            refinement: None,
            is_runtime: false,
            span,
            home,
        }
    }

    /// True if a record is complete without this field.
    pub(crate) fn may_be_absent(&self) -> bool {
        self.is_runtime || self.default.is_some() || matches!(self.ty, Ty::Opt(_) | Ty::Error)
    }
}
