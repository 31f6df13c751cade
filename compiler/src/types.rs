//! Rules of types: which values fit, and common types of several values.

use std::rc::Rc;

use itertools::Itertools as _;

use crate::hir::{FieldTy, Lit, Program, RecordTy, Ty};

/// The maximum number of literals in an inferred union. A type with more becomes a plain string or
/// integer.
const MAX_INFERRED_ALTERNATIVES: usize = 16;

/// The maximum number of parts of a type, including nested ones. The size can double with each
/// nesting level.
pub(crate) const MAX_TYPE_PARTS: usize = 10_000;

impl Program {
    /// The number of parts of a type, up to a limit.
    pub(crate) fn parts_of(&self, ty: &Ty) -> usize {
        fn count(program: &Program, ty: &Ty, parts: &mut usize) {
            *parts += 1;
            if *parts > MAX_TYPE_PARTS {
                return;
            }
            for inner in program.strip(ty).inner_types() {
                count(program, inner, parts);
            }
        }
        let mut parts = 0;
        count(self, ty, &mut parts);
        parts
    }

    /// The type without its aliases.
    pub(crate) fn strip<'a>(&'a self, mut ty: &'a Ty) -> &'a Ty {
        // Cycles are removed earlier. The limit is a second safeguard.
        for _ in 0..64 {
            match ty {
                Ty::Alias(def) => ty = self.alias_target(*def),
                _ => return ty,
            }
        }
        &Ty::Error
    }

    /// The type without its aliases and without `?`.
    pub(crate) fn strip_optional<'a>(&'a self, ty: &'a Ty) -> &'a Ty {
        match self.strip(ty) {
            Ty::Opt(inner) => self.strip(inner),
            other => other,
        }
    }

    /// The type without its aliases and without `secret<…>`.
    pub(crate) fn strip_secret<'a>(&'a self, ty: &'a Ty) -> &'a Ty {
        match self.strip(ty) {
            Ty::Secret(inner) => self.strip(inner),
            other => other,
        }
    }

    pub(crate) fn is_optional(&self, ty: &Ty) -> bool {
        matches!(self.strip(ty), Ty::Opt(_))
    }

    pub(crate) fn is_secret(&self, ty: &Ty) -> bool {
        matches!(self.strip(ty), Ty::Secret(_))
    }

    /// True if a value of type `from` is accepted where `to` is expected.
    pub(crate) fn fits(&self, from: &Ty, to: &Ty) -> bool {
        if let (Ty::Alias(a), Ty::Alias(b)) = (from, to)
            && a == b
        {
            return true;
        }
        let (from, to) = (self.strip(from), self.strip(to));
        match (from, to) {
            (Ty::Error | Ty::Never, _) | (_, Ty::Error | Ty::Any) => true,
            (Ty::Union(alternatives), _) => alternatives.iter().all(|one| self.fits(one, to)),
            (Ty::None, Ty::Opt(_) | Ty::None) => true,
            (Ty::Opt(inner), Ty::Opt(wanted)) => self.fits(inner, wanted),
            (_, Ty::Opt(wanted)) => self.fits(from, wanted),
            (_, Ty::Union(alternatives)) => alternatives.iter().any(|one| self.fits(from, one)),
            (Ty::Lit(a), Ty::Lit(b)) => a == b,
            (Ty::Lit(Lit::Str(_)), Ty::Str) | (Ty::Lit(Lit::Int(_)), Ty::Int) => true,
            (Ty::List(a), Ty::List(b))
            | (Ty::Map(a), Ty::Map(b))
            | (Ty::Secret(a), Ty::Secret(b)) => self.fits(a, b),
            (Ty::Record(a), Ty::Record(b)) => {
                a.fields.iter().all(|field| {
                    b.field(field.name)
                        .is_some_and(|wanted| self.fits(&field.ty, &wanted.ty))
                }) && b
                    .fields
                    .iter()
                    .all(|wanted| a.field(wanted.name).is_some() || wanted.may_be_absent())
            }
            (Ty::Record(a), Ty::Map(wanted)) => {
                a.fields.iter().all(|field| self.fits(&field.ty, wanted))
            }
            (Ty::Record(a), Ty::Config(def)) => {
                let schema = self.schema(*def);
                a.fields.iter().all(|field| {
                    schema.field(field.name).is_some_and(|wanted| {
                        !wanted.is_runtime && self.fits(&field.ty, &wanted.ty)
                    })
                })
            }
            (Ty::Config(def), Ty::Config(wanted)) => self.is_config_of(*def, *wanted),
            (a, b) => a == b,
        }
    }

    /// True if a value of type `from` must be converted to `to`: a record can become a map, a
    /// resource configuration, or a record with more fields.
    pub(crate) fn is_less(&self, from: &Ty, to: &Ty) -> bool {
        if from == to {
            return false;
        }
        match (self.strip(from), self.strip(to)) {
            (Ty::Record(_), Ty::Map(_) | Ty::Config(_)) => true,
            (Ty::Record(a), Ty::Record(b)) => {
                a.fields.len() != b.fields.len()
                    || a.fields
                        .iter()
                        .zip(&b.fields)
                        .any(|(a, b)| a.name != b.name || self.is_less(&a.ty, &b.ty))
            }
            (Ty::List(a), Ty::List(b)) | (Ty::Map(a), Ty::Map(b)) | (Ty::Opt(a), Ty::Opt(b)) => {
                self.is_less(a, b)
            }
            (a, Ty::Opt(b)) => self.is_less(a, b),
            _ => false,
        }
    }

    /// The common type of two values.
    pub(crate) fn join(&self, a: &Ty, b: &Ty) -> Option<Ty> {
        match (a, b) {
            (Ty::Error, _) | (_, Ty::Error) => return Some(Ty::Error),
            (Ty::None, Ty::Opt(_) | Ty::None) => return Some(b.clone()),
            (Ty::Opt(_), Ty::None) => return Some(a.clone()),
            (Ty::None, other) | (other, Ty::None) => return Some(Ty::optional(other.clone())),
            (Ty::Opt(x), Ty::Opt(y)) => return self.join(x, y).map(Ty::optional),
            _ => {}
        }
        if a != b
            && matches!((a, b), (Ty::Alias(_), _) | (_, Ty::Alias(_)))
            && self.fits(a, b)
            && self.fits(b, a)
        {
            // A named type may have conditions, which the other value does not have.
            return self.join(self.strip(a), self.strip(b));
        }
        if self.fits(a, b) {
            return Some(b.clone());
        }
        if self.fits(b, a) {
            return Some(a.clone());
        }
        match (a, b) {
            (Ty::Opt(x), y) | (y, Ty::Opt(x)) => {
                return self.join(x, y).map(Ty::optional);
            }
            (Ty::List(x), Ty::List(y)) => return self.join(x, y).map(Ty::list),
            (Ty::Map(x), Ty::Map(y)) => return self.join(x, y).map(|ty| Ty::Map(Rc::new(ty))),
            (Ty::Record(x), Ty::Record(y)) => return self.join_records(x, y),
            _ => {}
        }
        let mut alternatives: Vec<Ty> = Vec::new();
        for side in [a, b] {
            match self.strip(side) {
                Ty::Union(inner) => alternatives.extend(inner.iter().cloned()),
                other => alternatives.push(other.clone()),
            }
        }
        let first = widen(alternatives.first()?);
        if !alternatives
            .iter()
            .all(|one| self.is_scalar(one) && widen(one) == first)
        {
            return None;
        }
        if alternatives.len() > MAX_INFERRED_ALTERNATIVES {
            return Some(first);
        }
        alternatives.dedup();
        Some(Ty::Union(alternatives.into()))
    }

    /// The common type of two records with the same fields.
    fn join_records(&self, a: &RecordTy, b: &RecordTy) -> Option<Ty> {
        if a.fields.len() != b.fields.len() {
            return None;
        }
        let joined = |field: &FieldTy| {
            let other = b.field(field.name)?;
            Some(FieldTy {
                ty: self.join(&field.ty, &other.ty)?,
                ..field.clone()
            })
        };
        let fields = a.fields.iter().map(joined).collect::<Option<_>>()?;
        Some(Ty::record(fields))
    }

    /// True for scalar types, including named ones.
    pub(crate) fn is_scalar(&self, ty: &Ty) -> bool {
        match self.strip(ty) {
            Ty::Union(alternatives) => alternatives.iter().all(|one| self.is_scalar(one)),
            other => other.is_scalar(),
        }
    }

    /// The alternatives of a type, including `none`.
    pub(crate) fn alternatives(&self, ty: &Ty) -> Vec<Ty> {
        match self.strip(ty) {
            Ty::Union(alternatives) => alternatives
                .iter()
                .flat_map(|one| self.alternatives(one))
                .collect(),
            Ty::Opt(inner) => [self.alternatives(inner), vec![Ty::None]].concat(),
            // A named type keeps its name, and so its condition.
            _ => vec![ty.clone()],
        }
    }

    /// The literals of a type that allows only literals, and perhaps `none`.
    pub(crate) fn literals(&self, ty: &Ty) -> Option<Vec<Lit>> {
        let literal = |one: &Ty| match self.strip(one) {
            Ty::Lit(literal) => Some(literal.clone()),
            _ => None,
        };
        self.alternatives(self.strip_optional(ty))
            .iter()
            .map(literal)
            .collect()
    }

    /// True if a value of this type is secret or contains a secret.
    pub(crate) fn holds_secret(&self, ty: &Ty) -> bool {
        match self.strip(ty) {
            Ty::Secret(_) => true,
            other => other.inner_types().any(|inner| self.holds_secret(inner)),
        }
    }

    /// The type without `secret`, for values in parameter files.
    pub(crate) fn without_secrets(&self, ty: &Ty) -> Ty {
        match self.strip(ty) {
            _ if !self.holds_secret(ty) => ty.clone(),
            Ty::Secret(of) => (**of).clone(),
            other => map_inner(other, |inner| self.without_secrets(inner)),
        }
    }

    /// An invalid secret type in this type, if any.
    pub(crate) fn secret_of_many(&self, ty: &Ty) -> bool {
        match self.strip(ty) {
            Ty::Secret(inner) => !matches!(self.strip(inner), Ty::Error) && !self.is_scalar(inner),
            Ty::Union(_) => false,
            other => other.inner_types().any(|inner| self.secret_of_many(inner)),
        }
    }

    /// True if two values of these types can be equal.
    pub(crate) fn comparable(&self, a: &Ty, b: &Ty) -> bool {
        let (a, b) = (self.strip(a), self.strip(b));
        match (a, b) {
            (Ty::Error | Ty::Never, _) | (_, Ty::Error | Ty::Never) => true,
            (Ty::None, Ty::Opt(_) | Ty::None | Ty::Any) | (Ty::Opt(_) | Ty::Any, Ty::None) => true,
            (Ty::Any, _) | (_, Ty::Any) => false,
            (Ty::Opt(inner), other) | (other, Ty::Opt(inner)) => self.comparable(inner, other),
            (Ty::Union(alternatives), other) | (other, Ty::Union(alternatives)) => {
                alternatives.iter().any(|one| self.comparable(one, other))
            }
            // Different literals can be compared, too.
            (Ty::Lit(_), _) | (_, Ty::Lit(_)) => base(a) == base(b),
            (Ty::List(x), Ty::List(y)) | (Ty::Map(x), Ty::Map(y)) => self.comparable(x, y),
            (Ty::Record(x), Ty::Record(y)) if x.fields.len() == y.fields.len() => {
                let same = |field: &FieldTy| {
                    y.field(field.name)
                        .is_some_and(|other| self.comparable(&field.ty, &other.ty))
                };
                x.fields.iter().all(same)
            }
            // Defaults are added when the instance is created.
            (Ty::Config(def), _) | (_, Ty::Config(def)) if self.component(*def).is_some() => false,
            // The values may have other fields than their type.
            (Ty::Config(def), _) | (_, Ty::Config(def)) if self.is_any(*def) => false,
            (a, b) => self.fits(a, b) || self.fits(b, a),
        }
    }

    /// True if a value of this type must be converted or checked: there may be a default, a
    /// condition or a resource configuration.
    pub(crate) fn needs_coercion(&self, ty: &Ty) -> bool {
        match ty {
            Ty::Alias(_) | Ty::Record(_) | Ty::Config(_) => true,
            Ty::List(inner) | Ty::Opt(inner) | Ty::Secret(inner) => self.needs_coercion(inner),
            // A record can become a map.
            Ty::Map(_) => true,
            Ty::Union(alternatives) => alternatives.iter().any(|one| self.needs_coercion(one)),
            _ => false,
        }
    }

    /// The source text of a type.
    pub(crate) fn show(&self, ty: &Ty) -> String {
        match ty {
            Ty::Error => "?".into(),
            Ty::Any => "any".into(),
            Ty::Never => "nothing".into(),
            Ty::None => "none".into(),
            Ty::Bool => "bool".into(),
            Ty::Int => "int".into(),
            Ty::Str => "string".into(),
            Ty::Ip => "ip".into(),
            Ty::Cidr => "cidr".into(),
            Ty::Bytes => "bytes".into(),
            Ty::Duration => "duration".into(),
            Ty::Percent => "percent".into(),
            Ty::Script => "script".into(),
            Ty::Lit(Lit::Str(text)) => format!("\"{text}\""),
            Ty::Lit(Lit::Int(number)) => number.to_string(),
            Ty::List(inner) => format!("list<{}>", self.show(inner)),
            Ty::Map(inner) => format!("map<{}>", self.show(inner)),
            Ty::Secret(inner) => format!("secret<{}>", self.show(inner)),
            Ty::Opt(inner) if matches!(**inner, Ty::Union(_)) => format!("({})?", self.show(inner)),
            Ty::Opt(inner) => format!("{}?", self.show(inner)),
            Ty::Union(alternatives) => alternatives.iter().map(|one| self.show(one)).join(" | "),
            Ty::Record(record) => {
                let show = |field: &FieldTy| {
                    format!("{}: {}", self.names.text(field.name), self.show(&field.ty))
                };
                format!("{{ {} }}", record.fields.iter().map(show).join(", "))
            }
            Ty::Alias(def) | Ty::Config(def) => self.path_of(*def),
            Ty::Ref(def) => format!("ref<{}>", self.path_of(*def)),
            Ty::Group(def) => format!("group {}", self.path_of(*def)),
            Ty::Members(def) => format!("the members of {}", self.path_of(*def)),
            Ty::Member(def) => format!("a member of {}", self.path_of(*def)),
        }
    }
}

/// The common base type of a union of literals.
pub(crate) fn base(ty: &Ty) -> Ty {
    match ty {
        Ty::Union(alternatives) => match alternatives.split_first() {
            Some((first, rest)) if rest.iter().all(|one| base(one) == base(first)) => base(first),
            _ => ty.clone(),
        },
        other => widen(other),
    }
}

/// The base type of a literal.
pub(crate) fn widen(ty: &Ty) -> Ty {
    match ty {
        Ty::Lit(Lit::Str(_)) => Ty::Str,
        Ty::Lit(Lit::Int(_)) => Ty::Int,
        other => other.clone(),
    }
}

/// The type without inferred literals, for messages.
pub(crate) fn general(ty: &Ty) -> Ty {
    base(&map_inner(ty, general))
}

/// Replaces the types in a list, a map, an optional type or a record.
fn map_inner(ty: &Ty, map: impl Fn(&Ty) -> Ty) -> Ty {
    match ty {
        Ty::List(of) => Ty::list(map(of)),
        Ty::Map(of) => Ty::Map(Rc::new(map(of))),
        Ty::Opt(of) => Ty::optional(map(of)),
        Ty::Record(record) => {
            let fields = record.fields.iter().map(|field| FieldTy {
                ty: map(&field.ty),
                ..field.clone()
            });
            Ty::record(fields.collect())
        }
        other => other.clone(),
    }
}
