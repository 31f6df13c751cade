//! Types of records, maps and lists, and their `for` and `if` items.

use std::rc::Rc;

use kit_lang::Diagnostic;

use super::{Checker, ValueContext};
use crate::hir::{DefRef, Expr, ExprId, FieldTy, ForItem, Item, RecordTy, Target, TextSpan, Ty};
use crate::names::{Name, is_word_char, own};
use crate::types::{MAX_TYPE_PARTS, general, widen};
use crate::walk::nested_fields;
use crate::{codes, diagnostics};

/// The common type of elements or entries.
#[derive(Debug)]
struct CommonType {
    ty: Ty,
    /// An element must be converted to the common type.
    is_less: bool,
}

impl Default for CommonType {
    fn default() -> Self {
        Self {
            ty: Ty::Never,
            is_less: false,
        }
    }
}

/// The owner of fields, for messages.
#[derive(Clone, Copy)]
pub(super) enum Owner {
    Record,
    /// A resource type or a component.
    Config(DefRef),
    /// A member, with the type of its machine.
    Member {
        group: DefRef,
        machine: DefRef,
    },
    /// A group, with its role and the type of its machine.
    Group {
        role: DefRef,
        machine: Option<DefRef>,
    },
}

impl Checker<'_> {
    /// Checks the fields of a resource configuration. Missing fields are reported later, because a
    /// member can add them.
    pub(super) fn config_fields(&mut self, items: &[Item], def: DefRef) {
        self.fields(items, self.program.schema(def), Owner::Config(def));
    }

    /// Checks the fields of a complete record.
    pub(super) fn record_fields(&mut self, expr: ExprId, items: &[Item], record: &RecordTy) {
        self.fields(items, record, Owner::Record);
        let program = self.program;
        let is_unknown = |item: &Item| match item {
            Item::Field { name, .. } => record.field(*name).is_none(),
            Item::If(_) => false,
            _ => true,
        };
        let is_missing = |field: &&FieldTy| {
            !field.may_be_absent() && nested_fields(items).all(|(name, ..)| name != field.name)
        };
        let missing: Vec<&FieldTy> = record.fields.iter().filter(is_missing).collect();
        if missing.is_empty() {
            return;
        }
        self.mark_error(expr);
        // An unknown field is probably a missing one with a wrong name.
        if !items.iter().any(is_unknown) {
            let span = self.expr_span(expr);
            self.report
                .push(diagnostics::missing_fields(program, span, "", missing));
        }
    }

    /// Reports fields that are set twice if the condition of an `if` is true.
    fn set_twice(&mut self, items: &[Item], plain: &[Item]) {
        for (name, span, _) in nested_fields(items) {
            if let Some(first) = Item::field_span(plain, name) {
                let name = self.program.names.text(name);
                self.report.push(diagnostics::field_twice(
                    self.span(span),
                    self.span(first),
                    name,
                ));
            }
        }
    }

    pub(super) fn fields(&mut self, items: &[Item], record: &RecordTy, owner: Owner) {
        for item in items {
            match item {
                Item::Field { name, span, value } => {
                    self.field((*name, *span, *value), record, owner)
                }
                Item::If(conditional) => {
                    self.set_twice(&conditional.items, items);
                    self.under_condition(conditional.condition, |checker| {
                        checker.fields(&conditional.items, record, owner);
                    });
                }
                other => self.misplaced(other, "in a record"),
            }
        }
    }

    pub(super) fn field(
        &mut self,
        (name, span, value): (Name, TextSpan, ExprId),
        record: &RecordTy,
        owner: Owner,
    ) {
        let program = self.program;
        let text = program.names.text(name);
        let at = self.span(span);
        let owner = match owner {
            Owner::Member { group, machine } => {
                if name == own::NODE
                    && let Some(nodes) = program.nodes_field(group, machine)
                    && let Ty::Map(node) = program.strip_optional(&nodes.ty)
                {
                    self.record_field(at, nodes);
                    return self.check(value, node, ValueContext::Named(name));
                }
                Owner::Config(machine)
            }
            other => other,
        };
        match record.field(name) {
            Some(field) => {
                self.record_field(at, field);
                self.check(value, &field.ty, ValueContext::Named(name));
                if field.is_runtime {
                    self.report.error(
                        codes::RUNTIME_FIELD_SET,
                        at,
                        format!("`{text}` is known only at run time and cannot be set"),
                    );
                }
            }
            None => {
                self.infer(value);
                if let Owner::Config(def) = owner
                    && program
                        .component(def)
                        .is_some_and(|inside| program.module(inside).may_declare(name, text))
                {
                    return;
                }
                let (owner_name, built_in): (String, &[&str]) = match owner {
                    Owner::Record => ("the record".to_owned(), &[]),
                    Owner::Config(def) | Owner::Member { machine: def, .. } => {
                        (format!("`{}`", program.path_of(def)), &[])
                    }
                    Owner::Group { role, .. } => (
                        format!("a group of `{}`", program.path_of(role)),
                        &["machine", "count"],
                    ),
                };
                let fields = record.fields.iter().filter(|field| !field.is_runtime);
                let known = built_in
                    .iter()
                    .copied()
                    .chain(fields.map(|field| program.names.text(field.name)));
                let help = self.right_owner(owner, name);
                self.report
                    .push_with(|| diagnostics::unknown_field(at, &owner_name, text, known, help));
            }
        }
    }

    /// Help for a field of a group that belongs to its machine or members, and the reverse.
    fn right_owner(&self, owner: Owner, name: Name) -> Option<String> {
        let program = self.program;
        let text = program.names.text(name);
        match owner {
            Owner::Config(def) if program.schema(def).is_machine() => {
                let is_of_group = name == own::COUNT
                    || program
                        .roles()
                        .any(|role| program.schema(role).field(name).is_some());
                if matches!(text, "availability" | "data_path_ip") {
                    return Some(format!(
                        "it is a setting of a member's Swarm node: `node = {{ {text} = … }}`"
                    ));
                }
                is_of_group.then(|| "it is a field of the group".to_owned())
            }
            Owner::Group {
                machine: Some(machine),
                ..
            } if program.schema(machine).field(name).is_some() => Some(match name {
                own::IP | own::VOLUME => {
                    format!("it is a field of a member: `member m1 {{ {text} = … }}`")
                }
                _ => {
                    format!("it is a field of the machine: `machine = node with {{ {text} = … }}`")
                }
            }),
            _ => None,
        }
    }

    pub(super) fn map_entries(&mut self, items: &[Item], value_ty: &Ty) {
        self.each_map_value(items, |checker, value| {
            checker.check(value, value_ty, ValueContext::Unnamed)
        });
    }

    /// Checks the keys of a map, and calls `check` with each value.
    pub(super) fn each_map_value(
        &mut self,
        items: &[Item],
        mut check: impl FnMut(&mut Self, ExprId),
    ) {
        self.each_item(items, "in a map", &mut |checker, item| {
            match item {
                Item::Field { value, .. } => check(checker, *value),
                Item::Entry { key, value } => {
                    checker.check(*key, &Ty::Str, ValueContext::Unnamed);
                    check(checker, *value);
                }
                _ => return false,
            }
            true
        });
    }

    /// Calls `check` with each item, also those in `for` and `if`. It returns false for items that
    /// are not allowed.
    pub(super) fn each_item(
        &mut self,
        items: &[Item],
        place: &str,
        check: &mut dyn FnMut(&mut Self, &Item) -> bool,
    ) {
        for item in items {
            match item {
                Item::For(repeated) => {
                    self.repeated(repeated, |checker| {
                        checker.each_item(&repeated.items, place, check)
                    });
                }
                Item::If(conditional) => {
                    self.under_condition(conditional.condition, |checker| {
                        checker.each_item(&conditional.items, place, check);
                    });
                }
                other => {
                    if !check(self, other) {
                        self.misplaced(other, place);
                    }
                }
            }
        }
    }

    /// Infers the type of `{ … }`: a record, or a map if it has keys or a `for`.
    pub(super) fn infer_braces(&mut self, expr: ExprId, items: &[Item]) -> Ty {
        if items.iter().any(|item| matches!(item, Item::Error)) {
            return Ty::Error;
        }
        if !items.iter().all(|item| matches!(item, Item::Field { .. })) {
            let mut values = CommonType::default();
            self.each_map_value(items, |checker, value| {
                checker.join_into(value, &mut values)
            });
            return self.collection(expr, values, Ty::Map);
        }
        let mut fields = Vec::with_capacity(items.len());
        for item in items {
            let Item::Field { name, span, value } = item else {
                continue;
            };
            let target = Target::Field {
                module: self.module,
                span: *span,
            };
            self.program.record_declaration(self.span(*span), target);
            let ty = self.infer(*value);
            fields.push(FieldTy::plain(*name, ty, *span, self.module));
        }
        let ty = Ty::record(fields);
        if self.program.parts_of(&ty) > MAX_TYPE_PARTS {
            return self.fail(
                codes::TOO_MUCH,
                expr,
                format!("the record has more than {MAX_TYPE_PARTS} parts"),
                None,
            );
        }
        ty
    }

    /// The type of a list or a map with this common type.
    fn collection(&mut self, expr: ExprId, values: CommonType, of: fn(Rc<Ty>) -> Ty) -> Ty {
        let ty = of(Rc::new(values.ty));
        if values.is_less {
            self.checked
                .completed
                .insert((self.module, expr), ty.clone());
        }
        ty
    }

    fn join_into(&mut self, value: ExprId, common: &mut CommonType) {
        let program = self.program;
        let ty = self.infer(value);
        match program.join(&common.ty, &ty) {
            Some(joined) => {
                common.is_less |=
                    program.is_less(&common.ty, &joined) || program.is_less(&ty, &joined);
                common.ty = joined;
            }
            None => {
                self.mark_error(value);
                self.report_mismatch(self.expr_span(value), &general(&common.ty), &general(&ty));
            }
        }
    }

    pub(super) fn infer_list(&mut self, expr: ExprId, items: &[Item]) -> Ty {
        let mut elements = CommonType::default();
        self.each_element(items, |checker, value| {
            checker.join_into(value, &mut elements)
        });
        self.collection(expr, elements, Ty::List)
    }

    /// Calls `check` with each element of a list.
    pub(super) fn each_element(
        &mut self,
        items: &[Item],
        mut check: impl FnMut(&mut Self, ExprId),
    ) {
        self.each_item(items, "in a list", &mut |checker, item| match item {
            Item::Element(value) => {
                check(checker, *value);
                true
            }
            _ => false,
        });
    }

    pub(super) fn requires(&mut self, items: &[Item]) {
        self.each_item(items, "in a condition", &mut |checker, item| match item {
            Item::Require(require) => {
                checker.rule(require.condition, require.message);
                true
            }
            _ => false,
        });
    }

    /// Checks a `for`: its values, its condition and, by `check`, its items.
    pub(super) fn repeated(&mut self, repeated: &ForItem, check: impl FnOnce(&mut Self)) {
        let program = self.program;
        let ty = self.infer(repeated.iterated);
        let error = (Ty::Error, repeated.pair.then_some(Ty::Error));
        let (first, second) = match program.strip(&ty) {
            Ty::List(element) if !repeated.pair => ((**element).clone(), None),
            Ty::List(element) => (Ty::Int, Some((**element).clone())),
            Ty::Map(value) if repeated.pair => (Ty::Str, Some((**value).clone())),
            // A record can be used as a map if its fields have a common type.
            Ty::Record(record)
                if repeated.pair
                    && let Some(value) = self.common_type(record) =>
            {
                self.checked.iterated.insert(
                    (self.module, repeated.iterated),
                    Ty::Map(Rc::new(value.clone())),
                );
                (Ty::Str, Some(value))
            }
            Ty::Members(def) if repeated.pair => (Ty::Str, Some(Ty::Member(*def))),
            Ty::Members(def) => (Ty::Member(*def), None),
            Ty::Error => error,
            Ty::Secret(_) => {
                self.secret_used(
                    repeated.iterated,
                    self.expr_span(repeated.iterated),
                    "be iterated",
                );
                error
            }
            other => {
                let expected = if repeated.pair {
                    "a list or a map"
                } else {
                    "a list or a range"
                };
                let message = diagnostics::expected("", expected, &program.show(&widen(other)));
                let help = matches!(other, Ty::Map(_))
                    .then_some("a map has two variables: `for key, value in …`");
                self.fail(codes::MISMATCH, repeated.iterated, message, help);
                error
            }
        };
        let (before, loops) = (self.locals.len(), self.loop_variables.len());
        self.locals.push(first);
        self.locals.extend(second);
        self.loop_variables.extend(before..self.locals.len());
        if let Some(condition) = repeated.condition {
            self.under_condition(condition, check);
        } else {
            check(self);
        }
        self.locals.truncate(before);
        self.loop_variables.truncate(loops);
    }

    /// The common type of the fields of a record.
    pub(super) fn common_type(&self, record: &RecordTy) -> Option<Ty> {
        record.fields.iter().try_fold(Ty::Never, |common, field| {
            self.program.join(&common, &field.ty)
        })
    }

    /// Reports an item that is not allowed in a place.
    pub(super) fn misplaced(&mut self, item: &Item, place: &str) {
        let program = self.program;
        let (expr, what) = match item {
            Item::Error => return,
            Item::Field { value, .. } => (*value, "a field"),
            Item::Entry { key, .. } => (*key, "an entry with a computed key"),
            Item::Element(value) => (*value, "a value without a name"),
            Item::Member(member) => {
                let span = self.span(member.span);
                return self.report.error(
                    codes::WRONG_PLACE,
                    span,
                    format!("a member is not allowed {place}"),
                );
            }
            Item::Require(require) => (require.condition, "`require`"),
            Item::For(repeated) => (repeated.iterated, "`for`"),
            Item::If(conditional) => (conditional.condition, "`if`"),
        };
        self.mark_error(expr);
        let span = match item {
            Item::Field { span, .. } => self.span(*span),
            _ => self.expr_span(expr),
        };
        self.report
            .push(match (item, program.expr(self.module, expr)) {
                (Item::Entry { .. }, Expr::Str(name)) => Diagnostic::error(
                    codes::WRONG_PLACE,
                    span,
                    "expected a field name without quotes",
                )
                .with_help(format!("remove the quotes: {name}"))
                .with_fix(span, &**name, name.chars().all(is_word_char)),
                _ => Diagnostic::error(
                    codes::WRONG_PLACE,
                    span,
                    format!("{what} is not allowed {place}"),
                ),
            });
    }
}
