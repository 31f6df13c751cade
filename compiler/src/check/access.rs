//! Fields, attributes and indexes.

use std::rc::Rc;

use super::secrets::COMPUTED;
use super::{Checker, MemberInfo, ValueContext};
use crate::diagnostics;
use crate::hir::{BuiltIn, DefRef, Expr, ExprId, Target};
use crate::names::{Name, own};
use crate::types::{Lit, Ty, base as base_of, general, widen};

/// Fields of every member.
const MEMBER_FIELDS: [&str; 4] = ["id", "ip", "machine", "volume"];

impl Checker<'_> {
    /// The type of a field of a value.
    pub(super) fn field_of(
        &mut self,
        module: u16,
        base: ExprId,
        base_ty: &Ty,
        name: Name,
        name_start: u32,
    ) -> Ty {
        let program = self.program;
        let text = program.names.text(name);
        let span = self.name_span(module, name, name_start);
        let (fields, owner) = match program.strip(base_ty) {
            Ty::Error => return Ty::Error,
            Ty::Config(def) | Ty::Ref(def) if let Some(inside) = program.component(*def) => {
                let is_instance = matches!(program.strip(base_ty), Ty::Ref(_));
                return self.component_field(
                    module,
                    base,
                    (*def, inside),
                    is_instance,
                    (name, name_start),
                );
            }
            Ty::Record(record) => (&record.fields, "the record".to_owned()),
            Ty::Config(def) => {
                let schema = program.schema(*def);
                if schema.field(name).is_some_and(|field| field.is_runtime) {
                    let kind = program.path_of(*def);
                    self.report
                        .push(|_| diagnostics::runtime_field_of_config(span, text, &kind));
                    return Ty::Error;
                }
                (&schema.fields, format!("`{}`", program.path_of(*def)))
            }
            Ty::Ref(def) => (
                &program.schema(*def).fields,
                format!("`{}`", program.path_of(*def)),
            ),
            Ty::Group(def) => return self.group_field(module, *def, name, name_start),
            Ty::Member(def) => {
                let exact = self.named_member(module, *def, base);
                return self.member_field(module, *def, exact, name, name_start);
            }
            Ty::Secret(_) => return self.secret_used(module, base, span, COMPUTED),
            Ty::Opt(_) | Ty::None => {
                let written = program.quoted(module, base);
                let span = program.expr_span(module, base);
                self.report
                    .push(|_| diagnostics::field_of_none(span, text, written));
                return Ty::Error;
            }
            other => {
                if let Some(ty) = attribute(&base_of(other), text) {
                    self.record_access(
                        module,
                        name,
                        name_start,
                        Target::BuiltIn(BuiltIn::Attribute),
                    );
                    return ty;
                }
                let (owner, known) = (
                    program.show(&general(other)),
                    attributes_of(&base_of(other)),
                );
                let by_key = matches!(base_of(other), Ty::Map(_) | Ty::Members(_));
                self.report.push(|names| {
                    diagnostics::unknown_attribute(names, span, &owner, text, known, by_key)
                });
                return Ty::Error;
            }
        };
        match fields.iter().find(|field| field.name == name) {
            Some(field) => {
                self.record_access(
                    module,
                    name,
                    name_start,
                    Target::Field {
                        module: field.home,
                        span: field.span,
                    },
                );
                field.ty.clone()
            }
            None => {
                let known = fields.iter().map(|field| program.names.text(field.name));
                self.report.push(|names| {
                    diagnostics::unknown_field(names, span, &owner, text, known, None)
                });
                Ty::Error
            }
        }
    }

    /// Facts about the member in `g.m1` or `g.members["m1"]`.
    fn named_member(&mut self, module: u16, group: DefRef, member: ExprId) -> Option<MemberInfo> {
        let (base, name) = match self.expr(module, member) {
            Expr::Field { base, name, .. } => (*base, *name),
            Expr::Index { base, index } => match self.expr(module, *index) {
                Expr::Str(id) => (*base, self.program.names.find(id)?),
                _ => return None,
            },
            _ => return None,
        };
        if !self.is_path(module, base) {
            return None;
        }
        // Another value can have a field with the name of a member.
        let ty = self.infer(module, base);
        let is_group = matches!(self.program.strip(&ty), Ty::Group(_) | Ty::Members(_));
        self.group_info(group)
            .members
            .get(&name)
            .copied()
            .filter(|_| is_group)
    }

    pub(super) fn group_field(
        &mut self,
        module: u16,
        def: DefRef,
        name: Name,
        name_start: u32,
    ) -> Ty {
        let program = self.program;
        let text = program.names.text(name);
        let built_in = match text {
            "count" => Some(Ty::Int),
            "members" => Some(Ty::Members(def)),
            "name" => Some(Ty::Str),
            _ => None,
        };
        if let Some(ty) = built_in {
            self.record_access(module, name, name_start, Target::BuiltIn(BuiltIn::OfGroup));
            return ty;
        }
        let info = self.group_info(def);
        if info.members.contains_key(&name) {
            self.record_access(
                module,
                name,
                name_start,
                Target::Member { group: def, name },
            );
            return Ty::Member(def);
        }
        if !info.has_errors {
            let span = self.name_span(module, name, name_start);
            let group = program.path_of(def);
            let members = info
                .members
                .keys()
                .map(|name| program.names.text(*name))
                .chain(["count", "members", "name"]);
            let has_generated = info.has_generated;
            self.report.push(|names| {
                diagnostics::unknown_member(names, span, &group, text, members, has_generated)
            });
        }
        Ty::Error
    }

    fn member_field(
        &mut self,
        module: u16,
        def: DefRef,
        exact: Option<MemberInfo>,
        name: Name,
        name_start: u32,
    ) -> Ty {
        let program = self.program;
        let text = program.names.text(name);
        let span = self.name_span(module, name, name_start);
        if !MEMBER_FIELDS.contains(&text) {
            let is_of_machine = self.group_with_machine(def).machine;
            let is_of_machine =
                is_of_machine.is_some_and(|machine| program.schema(machine).field(name).is_some());
            let help =
                is_of_machine.then(|| format!("it is a field of the machine: `.machine.{text}`"));
            self.report.push(|names| {
                diagnostics::unknown_field(names, span, "a member", text, MEMBER_FIELDS, help)
            });
            return Ty::Error;
        }
        let own = self.group_info(def).own.or(exact.unwrap_or_default());
        // The ID and the written IP of a member do not depend on its machine.
        if text == "id" || name == own::IP && own.has_ip {
            self.record_access(
                module,
                name,
                name_start,
                Target::BuiltIn(BuiltIn::MemberVolume),
            );
            return if text == "id" { Ty::Str } else { Ty::Ip };
        }
        if self.open_groups.contains(&def) {
            let group = program.path_of(def);
            self.report
                .push(|_| diagnostics::machine_uses_members(span, &group));
            return Ty::Error;
        }
        self.record_access(
            module,
            name,
            name_start,
            Target::BuiltIn(BuiltIn::MemberVolume),
        );
        let info = self.group_with_machine(def);
        let Some(machine) = info.machine else {
            return Ty::Error;
        };
        let has = info.of_machine.or(own);
        let (ty, is_present) = match text {
            "machine" => (Ty::Ref(machine), true),
            "ip" => (Ty::Ip, has.has_ip),
            _ => {
                let volume = program.schema(machine).field(name).map(|field| {
                    match program.strip(&field.ty) {
                        Ty::Opt(inner) => program.strip(inner),
                        other => other,
                    }
                });
                let Some(Ty::Config(volume)) = volume else {
                    return Ty::Error;
                };
                (Ty::Ref(*volume), has.has_volume)
            }
        };
        if is_present { ty } else { Ty::Opt(Rc::new(ty)) }
    }

    pub(super) fn index(&mut self, module: u16, base: ExprId, index: ExprId) -> Ty {
        let base_ty = self.infer(module, base);
        let (key, element) = match self.program.strip(&base_ty).clone() {
            Ty::List(element) => (Ty::Int, (*element).clone()),
            Ty::Map(value) => (Ty::Str, (*value).clone()),
            Ty::Members(def) => {
                self.member_id(module, def, index);
                return Ty::Member(def);
            }
            Ty::Error => (Ty::Error, Ty::Error),
            Ty::Secret(_) => {
                let span = self.program.expr_span(module, base);
                (Ty::Error, self.secret_used(module, base, span, COMPUTED))
            }
            other => {
                let type_name = self.program.show(&widen(&other));
                let span = self.program.expr_span(module, base);
                self.mark_error(module, base);
                self.report
                    .push(|_| diagnostics::not_indexable(span, &type_name));
                (Ty::Error, Ty::Error)
            }
        };
        self.check(module, index, &key, ValueContext::Unnamed);
        element
    }

    /// Checks the index of `members`. A number is a position, which quotes would not correct.
    fn member_id(&mut self, module: u16, group: DefRef, index: ExprId) {
        let (program, found) = (self.program, self.infer(module, index));
        if program.fits(&found, &Ty::Str) {
            return;
        }
        if !program.fits(&found, &Ty::Int) {
            return self.mismatch(module, index, &Ty::Str, &found, ValueContext::Unnamed);
        }
        self.mark_error(module, index);
        let span = program.expr_span(module, index);
        self.report
            .push(|_| diagnostics::member_by_position(span, &program.path_of(group)));
    }
}

/// The attributes of a built-in type, which are read without a call.
pub(crate) fn attributes_of(ty: &Ty) -> &'static [&'static str] {
    match ty {
        Ty::Cidr => &["first", "last", "prefix"],
        Ty::List(_) => &["count", "first", "last"],
        Ty::Map(_) => &["count", "keys", "values"],
        Ty::Str | Ty::Lit(Lit::Str(_)) => &["length"],
        Ty::Script => &["length", "compressed_length"],
        Ty::Members(_) => &["count"],
        _ => &[],
    }
}

pub(crate) fn attribute(ty: &Ty, name: &str) -> Option<Ty> {
    Some(match (ty, name) {
        (Ty::Cidr, "first" | "last") => Ty::Ip,
        (Ty::Cidr, "prefix") => Ty::Int,
        (Ty::List(_) | Ty::Map(_) | Ty::Members(_), "count") => Ty::Int,
        // `[]` has elements of no type.
        (Ty::List(element), "first" | "last") if matches!(**element, Ty::Never) => Ty::None,
        (Ty::List(element), "first" | "last") => Ty::Opt(element.clone()),
        (Ty::Map(_), "keys") => Ty::List(Rc::new(Ty::Str)),
        (Ty::Map(value), "values") => Ty::List(value.clone()),
        (Ty::Str | Ty::Lit(Lit::Str(_)), "length")
        | (Ty::Script, "length" | "compressed_length") => Ty::Int,
        _ => return None,
    })
}
