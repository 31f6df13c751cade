//! Fields, attributes and indexes.

use kit_lang::{Diagnostic, Span};

use super::secrets::COMPUTED;
use super::{Checker, MemberInfo, ValueContext};
use crate::hir::{DefRef, Expr, ExprId, Target, Ty};
use crate::names::{Name, own};
use crate::report::suggest;
use crate::types::{base as base_of, general};
use crate::{codes, diagnostics};

/// Fields of every member.
const MEMBER_FIELDS: [&str; 4] = ["id", "ip", "machine", "volume"];

impl Checker<'_> {
    /// The type of a field of a value.
    pub(super) fn field_of(&mut self, base: ExprId, base_ty: &Ty, name: Name, span: Span) -> Ty {
        let program = self.program;
        let text = program.names.text(name);

        let (record, owner) = match program.strip(base_ty) {
            Ty::Error => return Ty::Error,
            Ty::Config(def) | Ty::Ref(def) if let Some(inside) = program.component(*def) => {
                let is_instance = matches!(program.strip(base_ty), Ty::Ref(_));
                return self.component_field(base, (*def, inside), is_instance, (name, span));
            }
            Ty::Record(record) => (&**record, "the record".to_owned()),
            Ty::Config(def)
                if program
                    .schema(*def)
                    .field(name)
                    .is_some_and(|field| field.is_runtime) =>
            {
                self.report.push(diagnostics::runtime_field_of_config(
                    span,
                    text,
                    &program.path_of(*def),
                ));
                return Ty::Error;
            }
            Ty::Config(def) | Ty::Ref(def) => {
                (program.schema(*def), format!("`{}`", program.path_of(*def)))
            }
            Ty::Group(def) => return self.group_field(*def, name, span),
            Ty::Member(def) => {
                let exact = self.named_member(*def, base);
                return self.member_field(*def, exact, name, span);
            }
            Ty::Secret(_) => return self.secret_used(base, span, COMPUTED),
            Ty::Opt(_) | Ty::None => return self.field_of_none(base, text),
            other => {
                let attributes = attributes_of(&base_of(other));
                if let Some((_, ty)) = attributes.iter().find(|(known, _)| *known == text) {
                    program.record_use(span, Target::BuiltInField);
                    return ty.clone();
                }
                let owner = program.show(&general(other));
                let by_key = matches!(base_of(other), Ty::Map(_) | Ty::Members(_));
                let help = by_key.then(|| format!("use a key: `[\"{text}\"]`"));
                self.report.push(diagnostics::unknown_field(
                    span,
                    &owner,
                    text,
                    attributes.iter().map(|(known, _)| *known),
                    help,
                ));
                return Ty::Error;
            }
        };
        match record.field(name) {
            Some(field) => {
                self.record_field(span, field);
                field.ty.clone()
            }
            None => {
                let known = program.field_names(record);
                self.report
                    .push_with(|| diagnostics::unknown_field(span, &owner, text, known, None));
                Ty::Error
            }
        }
    }

    /// Reports a field or a method of a value that may be `none`, and returns the error type.
    pub(super) fn field_of_none(&mut self, base: ExprId, name: &str) -> Ty {
        let written = self.quoted(base).unwrap_or("x");
        let message = format!("this may be `none`, which has no `{name}`");
        let help = format!(
            "use `if {written} != none then {written}.{name} else …`, or a default with `??`"
        );
        self.report.push(
            Diagnostic::error(codes::MAY_BE_NONE, self.expr_span(base), message).with_help(help),
        );
        Ty::Error
    }

    /// Facts about the member in `g.m1` or `g.members["m1"]`.
    fn named_member(&mut self, group: DefRef, member: ExprId) -> Option<MemberInfo> {
        let (base, name) = match self.expr(member) {
            Expr::Field { base, name, .. } => (*base, *name),
            Expr::Index { base, index } => match self.expr(*index) {
                Expr::Str(id) => (*base, self.program.names.find(id)?),
                _ => return None,
            },
            _ => return None,
        };
        if !self.is_path(base) {
            return None;
        }
        // Another value can have a field with the name of a member.
        let ty = self.infer(base);
        let is_group = matches!(self.program.strip(&ty), Ty::Group(_) | Ty::Members(_));
        self.group_info(group)
            .members
            .get(&name)
            .copied()
            .filter(|_| is_group)
    }

    pub(super) fn group_field(&mut self, def: DefRef, name: Name, span: Span) -> Ty {
        let program = self.program;
        let text = program.names.text(name);
        let built_in = match text {
            "count" => Some(Ty::Int),
            "members" => Some(Ty::Members(def)),
            "name" => Some(Ty::Str),
            _ => None,
        };
        if let Some(ty) = built_in {
            program.record_use(span, Target::BuiltInField);
            return ty;
        }
        let info = self.group_info(def);
        if info.members.contains_key(&name) {
            program.record_use(span, Target::Member { group: def, name });
            return Ty::Member(def);
        }
        if name == own::MACHINE {
            program.record_use(span, Target::BuiltInField);
            return self.machine_of_group(def, span);
        }
        let Some(role) = program.group_role(def) else {
            return Ty::Error;
        };

        if let Some(field) = program.schema(role).field(name) {
            self.record_field(span, field);
            return field.ty.clone();
        }
        if !info.has_errors {
            let group = program.path_of(def);
            let members = info
                .members
                .keys()
                .map(|name| program.names.text(*name))
                .chain(["count", "members", "name", "machine"])
                .chain(program.field_names(program.schema(role)));
            let message = format!("the group `{group}` has no member `{text}`");
            let error = Diagnostic::error(codes::UNKNOWN_FIELD, span, message);
            self.report.push_with(|| match info.has_generated {
                true => error.with_help(format!(
                    "members of a `for` are read by ID: `{group}.members[\"{text}\"]`"
                )),
                false => suggest(error, text, members, "members and fields"),
            });
        }
        Ty::Error
    }

    /// The type of `workers.machine`.
    fn machine_of_group(&mut self, def: DefRef, span: Span) -> Ty {
        if self.open_groups.contains(&def) {
            let group = self.program.path_of(def);
            self.report.error(
                codes::CYCLE,
                span,
                format!("`{group}.machine` depends on itself"),
            );
            return Ty::Error;
        }
        let machine = self.group_with_machine(def).machine;
        machine.map_or(Ty::Error, Ty::Config)
    }

    fn member_field(
        &mut self,
        def: DefRef,
        exact: Option<MemberInfo>,
        name: Name,
        span: Span,
    ) -> Ty {
        let program = self.program;
        let text = program.names.text(name);
        if !MEMBER_FIELDS.contains(&text) {
            let is_of_machine = self.group_with_machine(def).machine;
            let is_of_machine =
                is_of_machine.is_some_and(|machine| program.schema(machine).field(name).is_some());
            let help =
                is_of_machine.then(|| format!("it is a field of the machine: `.machine.{text}`"));
            self.report.push_with(|| {
                diagnostics::unknown_field(span, "a member", text, MEMBER_FIELDS, help)
            });
            return Ty::Error;
        }
        let own = self.group_info(def).own.or(exact.unwrap_or_default());
        // The ID and the written IP of a member do not depend on its machine.
        if text == "id" || name == own::IP && own.has_ip {
            program.record_use(span, Target::BuiltInField);
            return if text == "id" { Ty::Str } else { Ty::Ip };
        }
        if self.open_groups.contains(&def) {
            let group = program.path_of(def);
            let message = format!("the machine of `{group}` depends on its members");
            let help = "it can use only their `id`, and an `ip` that is set in the member";
            self.report
                .push(Diagnostic::error(codes::CYCLE, span, message).with_help(help));
            return Ty::Error;
        }
        program.record_use(span, Target::BuiltInField);
        let info = self.group_with_machine(def);
        let Some(machine) = info.machine else {
            return Ty::Error;
        };
        let has = info.of_machine.or(own);
        let (ty, is_present) = match text {
            "machine" => (Ty::Ref(machine), true),
            "ip" => (Ty::Ip, has.has_ip),
            _ => {
                let volume = program
                    .schema(machine)
                    .field(name)
                    .map(|field| program.strip_optional(&field.ty));
                let Some(Ty::Config(volume)) = volume else {
                    return Ty::Error;
                };
                (Ty::Ref(*volume), has.has_volume)
            }
        };
        if is_present { ty } else { Ty::optional(ty) }
    }

    pub(super) fn index(&mut self, base: ExprId, index: ExprId) -> Ty {
        let base_ty = self.infer(base);
        let (key, element) = match self.program.strip(&base_ty).clone() {
            Ty::List(element) => (Ty::Int, (*element).clone()),
            Ty::Map(value) => (Ty::Str, (*value).clone()),
            Ty::Members(def) => {
                self.member_id(def, index);
                return Ty::Member(def);
            }
            Ty::Error => (Ty::Error, Ty::Error),
            Ty::Secret(_) => {
                let span = self.expr_span(base);
                (Ty::Error, self.secret_used(base, span, COMPUTED))
            }
            other => (
                Ty::Error,
                self.unexpected(base, "", "a list or a map", &other),
            ),
        };
        self.check(index, &key, ValueContext::Unnamed);
        element
    }

    /// Checks the index of `members`. A number is a position, which quotes would not correct.
    fn member_id(&mut self, group: DefRef, index: ExprId) {
        let (program, found) = (self.program, self.infer(index));
        if program.fits(&found, &Ty::Str) {
            return;
        }
        if !program.fits(&found, &Ty::Int) {
            return self.mismatch(index, &Ty::Str, &found, ValueContext::Unnamed);
        }
        let help = format!("use `{}.members[\"ID\"]`", program.path_of(group));
        self.fail(
            codes::MISMATCH,
            index,
            "expected the ID of a member, found int",
            Some(&help),
        );
    }
}

/// The attributes of a built-in type, which are read without a call, with their types.
pub(crate) fn attributes_of(ty: &Ty) -> Vec<(&'static str, Ty)> {
    let count = ("count", Ty::Int);
    match ty {
        Ty::Cidr => vec![
            count,
            ("first", Ty::Ip),
            ("last", Ty::Ip),
            ("prefix", Ty::Int),
        ],
        Ty::List(element) => {
            let end = match **element {
                // `[]` has elements of no type.
                Ty::Never => Ty::None,
                _ => Ty::Opt(element.clone()),
            };
            vec![count, ("first", end.clone()), ("last", end)]
        }
        Ty::Map(value) => vec![
            count,
            ("keys", Ty::list(Ty::Str)),
            ("values", Ty::List(value.clone())),
        ],
        Ty::Str => vec![("length", Ty::Int)],
        Ty::Script => vec![("length", Ty::Int), ("compressed_length", Ty::Int)],
        Ty::Members(_) => vec![count],
        _ => Vec::new(),
    }
}
