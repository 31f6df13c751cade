//! Type checker.

mod access;
mod blocks;
mod calls;
mod cluster_tests;
mod components;
mod data_files;
mod data_sources;
mod declarations;
mod expressions;
mod files;
mod json;
mod literals;
mod methods;
mod mismatch;
mod operators;
mod params_files;
mod patterns;
mod recorded_types;
mod scope;
mod scripts;
mod secrets;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use indexmap::IndexMap;
use kit_lang::{Code, Diagnostic, SourceId, Span};

pub(crate) use self::access::attributes_of;
use self::blocks::Owner;
pub(crate) use self::files::FileUse;
pub(crate) use self::json::JSON;
pub(crate) use self::literals::literal_hint;
pub(crate) use self::methods::{method_names, method_of};
pub(crate) use self::recorded_types::RecordedTypes;
use crate::hir::{
    BinaryOp, DefKind, DefRef, Expr, ExprId, FieldTy, Item, MAX_DEPENDENCY_DEPTH, MemberDecl,
    MemberId, Program, Target, TextSpan, Ty, UnaryOp,
};
use crate::names::{FxIndexMap, Name, own};
use crate::report::Report;
use crate::value::Value;
use crate::walk::nested;
use crate::{codes, cycles, diagnostics};

/// Results of the checker that the evaluator needs.
#[derive(Debug, Default)]
pub(crate) struct Checked {
    /// Expressions with a reported error, by module and expression. Their values are errors.
    errors: Vec<Vec<bool>>,
    /// Expressions whose value must be converted to a type: `{ port = 80 }` for a record with
    /// defaults, or for a map.
    completed: FxIndexMap<(u16, ExprId), Ty>,
    /// Records that a `for` uses as maps.
    iterated: FxIndexMap<(u16, ExprId), Ty>,
    groups: IndexMap<DefRef, Rc<GroupInfo>>,
    /// Definitions that depend on themselves.
    cyclic: BTreeSet<DefRef>,
    /// Resources that exist only under a condition.
    optional_resources: BTreeSet<DefRef>,
    /// The meaning of each call of `file`.
    files: FxIndexMap<(u16, ExprId), FileUse>,
    /// The places of the values in data files.
    pub(crate) file_spans: Vec<Span>,
    /// Files that are read as scripts.
    pub(crate) script_files: BTreeSet<SourceId>,
    /// Types for editors.
    pub(crate) recorded: Option<RecordedTypes>,
}

impl Checked {
    #[inline]
    pub(crate) fn has_error(&self, module: u16, expr: ExprId) -> bool {
        self.errors[module as usize][expr.0 as usize]
    }

    /// The map type of a record that a `for` uses as a map.
    pub(crate) fn iterated_as(&self, module: u16, expr: ExprId) -> Option<&Ty> {
        self.iterated.get(&(module, expr))
    }

    /// The type that the value of an expression must be converted to.
    #[inline]
    pub(crate) fn completed_by(&self, module: u16, expr: ExprId) -> Option<&Ty> {
        self.completed.get(&(module, expr))
    }

    pub(crate) fn file_use(&self, module: u16, expr: ExprId) -> Option<&FileUse> {
        self.files.get(&(module, expr))
    }

    pub(crate) fn is_cyclic(&self, def: DefRef) -> bool {
        self.cyclic.contains(&def)
    }

    pub(crate) fn is_optional_resource(&self, def: DefRef) -> bool {
        self.optional_resources.contains(&def)
    }

    pub(crate) fn group(&self, def: DefRef) -> Option<&GroupInfo> {
        self.groups.get(&def).map(Rc::as_ref)
    }
}

/// Static facts about a group.
#[derive(Clone, Debug, Default)]
pub(crate) struct GroupInfo {
    /// The type of the machine is known, or known to be wrong.
    has_machine: bool,
    pub(crate) machine: Option<DefRef>,
    /// The type of the machine, if it has a name and therefore perhaps a condition.
    pub(crate) machine_named: Option<Ty>,
    /// Members with a written ID.
    pub(crate) members: FxIndexMap<Name, MemberInfo>,
    /// Has members with computed IDs.
    pub(crate) has_generated: bool,
    /// Has unknown fields or syntax errors, so that nothing is reported as missing.
    pub(crate) has_errors: bool,
    /// Set by each member.
    own: MemberInfo,
    /// Set by the machine of the group.
    of_machine: MemberInfo,
}

impl GroupInfo {
    /// True if a member certainly has an IP, or a volume.
    pub(crate) fn owns(&self, member: Option<Name>, field: Name) -> bool {
        let own = member
            .and_then(|member| self.members.get(&member))
            .copied()
            .unwrap_or_default();
        let has = self.of_machine.or(self.own).or(own);
        if field == own::IP {
            has.has_ip
        } else {
            has.has_volume
        }
    }
}

/// The optional fields that a member has.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct MemberInfo {
    has_ip: bool,
    has_volume: bool,
}

impl MemberInfo {
    fn and(self, other: Self) -> Self {
        Self {
            has_ip: self.has_ip && other.has_ip,
            has_volume: self.has_volume && other.has_volume,
        }
    }

    fn or(self, other: Self) -> Self {
        Self {
            has_ip: self.has_ip || other.has_ip,
            has_volume: self.has_volume || other.has_volume,
        }
    }
}

#[derive(Debug, Clone)]
enum State {
    New,
    Open,
    Done(Ty),
}

/// The place of a value, for messages.
#[derive(Debug, Clone, Copy)]
pub(crate) enum ValueContext {
    /// A field, parameter, argument, constant or output.
    Named(Name),
    /// An element, a key, a message, a result.
    Unnamed,
    /// A condition or an operand. No secret is allowed there.
    Computed,
}

/// Type checker of a program.
pub(crate) struct Checker<'a> {
    pub(crate) program: &'a Program,
    pub(crate) report: &'a mut Report,
    states: Vec<Vec<State>>,
    checked: Checked,
    /// The module of the expressions that are being checked.
    module: u16,
    /// Types of variables. Those of the current body begin at `base`.
    locals: Vec<Ty>,
    base: usize,
    /// Indexes of the variables of `for`s.
    loop_variables: Vec<usize>,
    /// Paths that are not `none` here.
    present: Vec<(u16, ExprId)>,
    /// Paths matched by a `match`, and their types in the current arm.
    matched: Vec<(u16, ExprId, Ty)>,
    /// Definitions that are being checked, each with the expression that uses it.
    open: Vec<(DefRef, Option<Span>)>,
    /// Groups whose machine is being checked.
    open_groups: Vec<DefRef>,
    /// Constants that are only encoded as JSON. They are found at the first need.
    documents: Option<BTreeSet<DefRef>>,
    open_components: Vec<DefRef>,

    /// The values of each data file, with their types.
    decoded_files: BTreeMap<SourceId, Vec<(Ty, Value)>>,
    depth: u32,
}

impl<'a> Checker<'a> {
    pub(crate) fn new(program: &'a Program, report: &'a mut Report) -> Self {
        let states = program
            .modules
            .iter()
            .map(|module| vec![State::New; module.defs.len()])
            .collect();
        let errors = program
            .modules
            .iter()
            .map(|module| vec![false; module.exprs.len()])
            .collect();
        let recorded = program.is_recording().then(|| RecordedTypes::new(program));
        Self {
            program,
            report,
            states,
            checked: Checked {
                errors,
                recorded,
                ..Checked::default()
            },
            module: 0,
            locals: Vec::new(),
            base: 0,
            loop_variables: Vec::new(),
            present: Vec::new(),
            matched: Vec::new(),
            open: Vec::new(),
            open_groups: Vec::new(),
            documents: None,
            open_components: Vec::new(),

            decoded_files: BTreeMap::new(),
            depth: 0,
        }
    }

    pub(crate) fn check_module(&mut self, module: u16) {
        let program = self.program;
        let outer = std::mem::replace(&mut self.module, module);
        let contents = program.module(module);
        self.data_sources();
        for (def, _) in program.defs(module) {
            self.def_type(def, None);
        }
        self.requires(&contents.requires);
        for cluster in &contents.clusters {
            self.cluster(cluster);
        }
        for test in &contents.tests {
            self.test(test);
        }
        self.module = outer;
    }

    pub(crate) fn finish(mut self) -> Checked {
        self.constants_of_cluster();
        self.params_files();
        self.checked
    }

    fn record_field(&self, written: Span, field: &FieldTy) {
        self.program.record_use(
            written,
            Target::Field {
                module: field.home,
                span: field.span,
            },
        );
    }

    /// The type of a definition. `from` is the expression that uses it.
    pub(crate) fn def_type(&mut self, def: DefRef, from: Option<Span>) -> Ty {
        match &self.states[def.module as usize][def.index as usize] {
            State::Done(ty) => return ty.clone(),
            State::Open => return self.cycle(def, from),
            // A group is checked later, because its members may use the current definition.
            State::New
                if from.is_some()
                    && matches!(self.program.def(def).kind, DefKind::Group { .. }) =>
            {
                return Ty::Group(def);
            }
            State::New => {}
        }
        if self.depth >= MAX_DEPENDENCY_DEPTH {
            self.report
                .push(diagnostics::too_deep(self.program.def_span(def)));
            return Ty::Error;
        }
        self.states[def.module as usize][def.index as usize] = State::Open;
        let outer = self.enter_body(def, from);
        let outer_present = std::mem::take(&mut self.present);
        let outer_matched = std::mem::take(&mut self.matched);
        let ty = self.definition(def);
        self.leave_body(outer);
        self.present = outer_present;
        self.matched = outer_matched;
        let state = &mut self.states[def.module as usize][def.index as usize];
        // A cycle may have set the error type.
        if let State::Done(error) = state {
            return error.clone();
        }
        *state = State::Done(ty.clone());
        if let Some(recorded) = &mut self.checked.recorded {
            recorded.definitions.insert(def, ty.clone());
        }
        ty
    }

    /// Begins to check a part of a definition. Returns the outer module and base, for `leave_body`.
    fn enter_body(&mut self, def: DefRef, from: Option<Span>) -> (u16, usize) {
        let outer = (self.module, self.base);
        self.open.push((def, from));
        (self.module, self.base) = (def.module, self.locals.len());
        outer
    }

    fn leave_body(&mut self, outer: (u16, usize)) {
        self.open.pop();
        self.locals.truncate(self.base);
        (self.module, self.base) = outer;
    }

    /// The type of a definition that is used while it is being checked.
    fn cycle(&mut self, def: DefRef, from: Option<Span>) -> Ty {
        let program = self.program;
        match &program.def(def).kind {
            // Their types do not depend on their bodies.
            DefKind::Group { .. } => return Ty::Group(def),
            DefKind::Param { ty, .. } => return ty.clone(),
            DefKind::Component { .. } => return self.component_cycle(def, from),
            _ => {}
        }
        self.states[def.module as usize][def.index as usize] = State::Done(Ty::Error);
        let begins = self
            .open
            .iter()
            .rposition(|(open, _)| *open == def)
            .unwrap_or_default();
        let cycle = &self.open[begins..];
        let is_reported = cycle
            .iter()
            .all(|(open, _)| self.checked.cyclic.contains(open));
        self.checked
            .cyclic
            .extend(cycle.iter().map(|(open, _)| *open));
        if is_reported {
            return Ty::Error;
        }
        let steps = Vec::from_iter(
            cycle
                .iter()
                .map(|(open, used)| (program.path_of(*open), *used)),
        );
        let message = format!("`{}` depends on itself", program.path_of(def));
        self.report
            .push(cycles::error(&message, &steps, from, program.def_span(def)));
        Ty::Error
    }

    fn mark_error(&mut self, expr: ExprId) {
        self.checked.errors[self.module as usize][expr.0 as usize] = true;
    }

    /// Marks an expression as wrong, reports the error at its place, and returns the error type.
    fn reject(&mut self, expr: ExprId, error: impl FnOnce(Span) -> Diagnostic) -> Ty {
        self.mark_error(expr);
        self.report.push(error(self.expr_span(expr)));
        Ty::Error
    }

    /// Like [`Self::reject`], for an error without labels.
    fn fail(
        &mut self,
        code: Code,
        expr: ExprId,
        message: impl Into<String>,
        help: Option<&str>,
    ) -> Ty {
        self.reject(expr, |span| {
            Diagnostic::error(code, span, message).maybe_help(help.map(str::to_owned))
        })
    }

    /// Records that a value of type `found` must be converted to `ty`.
    fn complete(&mut self, expr: ExprId, found: &Ty, ty: &Ty) {
        let key = (self.module, expr);
        if self.program.is_less(found, ty) || self.checked.completed.contains_key(&key) {
            self.checked.completed.insert(key, ty.clone());
        }
    }

    fn local(&self, slot: u32) -> Ty {
        self.locals
            .get(self.base + slot as usize)
            .cloned()
            .unwrap_or(Ty::Error)
    }

    pub(crate) fn expr(&self, expr: ExprId) -> &'a Expr {
        self.program.expr(self.module, expr)
    }

    fn quoted(&self, expr: ExprId) -> Option<&'a str> {
        self.program.quoted(self.module, expr)
    }

    fn expr_span(&self, expr: ExprId) -> Span {
        self.program.expr_span(self.module, expr)
    }

    fn span(&self, span: TextSpan) -> Span {
        self.program.span(self.module, span)
    }

    fn name_span(&self, name: Name, start: u32) -> Span {
        self.span(TextSpan::at(start, self.program.names.text(name).len()))
    }

    /// Checks a condition, and runs `check` where it is true.
    fn under_condition<R>(&mut self, condition: ExprId, check: impl FnOnce(&mut Self) -> R) -> R {
        self.check(condition, &Ty::Bool, ValueContext::Computed);
        self.assuming(condition, true, check)
    }

    /// Checks the condition and the message of a `require` or a `where`.
    fn rule(&mut self, condition: ExprId, message: Option<ExprId>) {
        self.check(condition, &Ty::Bool, ValueContext::Computed);
        if let Some(message) = message {
            self.assuming(condition, false, |checker| {
                checker.check(message, &Ty::Str, ValueContext::Unnamed)
            });
        }
    }

    /// Checks a value against its declared type, or infers the type.
    fn declared_or_inferred(
        &mut self,
        declared: Option<&Ty>,
        value: ExprId,
        place: ValueContext,
    ) -> Ty {
        let Some(ty) = declared else {
            return self.infer(value);
        };
        self.check(value, ty, place);
        ty.clone()
    }

    /// Runs `check` where a condition is known to be `truth`: some paths are not `none` there.
    fn assuming<R>(
        &mut self,
        condition: ExprId,
        truth: bool,
        check: impl FnOnce(&mut Self) -> R,
    ) -> R {
        let present = self.present.len();
        self.assume(condition, truth);
        let result = check(self);
        self.present.truncate(present);
        result
    }

    fn assume(&mut self, condition: ExprId, truth: bool) {
        match self.expr(condition) {
            Expr::Unary {
                op: UnaryOp::Not,
                operand,
            } => self.assume(*operand, !truth),
            Expr::Binary {
                op: op @ (BinaryOp::And | BinaryOp::Or),
                left,
                right,
            } if (*op == BinaryOp::And) == truth => {
                self.assume(*left, truth);
                self.assume(*right, truth);
            }
            Expr::Binary {
                op: op @ (BinaryOp::Equal | BinaryOp::NotEqual),
                left,
                right,
            } => {
                if (*op == BinaryOp::NotEqual) != truth {
                    return;
                }
                match (self.expr(*left), self.expr(*right)) {
                    (_, Expr::None | Expr::Error) => self.present.push((self.module, *left)),
                    (Expr::None, _) => self.present.push((self.module, *right)),
                    _ => {}
                }
            }
            _ => {}
        }
    }

    fn is_present(&self, expr: ExprId) -> bool {
        self.present.iter().any(|(known_module, known)| {
            *known_module == self.module && self.program.same_path(self.module, *known, expr)
        })
    }

    /// The type of a path in the arm of a `match` of this path.
    fn matched_type(&self, expr: ExprId) -> Option<&Ty> {
        let mut inner_first = self.matched.iter().rev();
        let found = inner_first.find(|(of, path, _)| {
            *of == self.module && self.program.same_path(self.module, *path, expr)
        })?;
        Some(&found.2)
    }
}

/// Groups and their members.
impl Checker<'_> {
    /// Facts about a group from its items, without any types.
    pub(crate) fn group_info(&mut self, def: DefRef) -> Rc<GroupInfo> {
        if let Some(info) = self.checked.groups.get(&def) {
            return info.clone();
        }
        let program = self.program;
        let DefKind::Group { role, items, .. } = &program.def(def).kind else {
            return Rc::default();
        };
        let mut info = GroupInfo::default();

        for item in items {
            match item {
                Item::Field {
                    name: own::MACHINE,
                    value,
                    ..
                } => {
                    info.of_machine = MemberInfo {
                        has_ip: self.sets(def.module, *value, own::IP),
                        has_volume: self.sets(def.module, *value, own::VOLUME),
                    };
                }
                Item::Field { name, .. } => {
                    let is_known = *name == own::COUNT
                        || role.is_none_or(|role| program.schema(role).field(*name).is_some());
                    info.has_errors |= !is_known;
                }
                Item::Member(member) => {
                    let own = self.member_info(def.module, member);
                    match member.id {
                        MemberId::Name(name) => {
                            let target = Target::Member { group: def, name };
                            let place = program.span(def.module, member.span);
                            program.record_declaration(place, target);
                            info.members.entry(name).or_insert(own);
                        }
                        MemberId::Computed(_) => info.has_generated = true,
                    }
                }
                Item::For(_) | Item::If(_) => info.has_generated = true,
                Item::Error | Item::Entry { .. } | Item::Element(_) => info.has_errors = true,
                Item::Require(_) => {}
            }
        }
        let members = nested(items).into_iter().filter_map(|item| match item {
            Item::Member(member) => Some(self.member_info(def.module, member)),
            _ => None,
        });
        info.own = members.reduce(MemberInfo::and).unwrap_or_default();
        self.remember_group(def, info)
    }

    /// The same facts, and the type of the machine unless it is being checked.
    fn group_with_machine(&mut self, def: DefRef) -> Rc<GroupInfo> {
        let info = self.group_info(def);
        if info.has_machine || self.open_groups.contains(&def) {
            return info;
        }
        let program = self.program;
        let machine = program.group_field(def, own::MACHINE);
        let mut info = GroupInfo {
            has_machine: true,
            ..GroupInfo::clone(&info)
        };
        if let Some(machine) = machine {
            let ty = self.machine_type(def, machine);
            if let Ty::Config(of) = program.strip(&ty)
                && program.component(*of).is_none()
            {
                info.machine = Some(*of);
                info.machine_named = matches!(ty, Ty::Alias(_)).then(|| ty.clone());
            }
        }
        self.remember_group(def, info)
    }

    /// The type of the machine of a group. It cannot use the members of the group.
    fn machine_type(&mut self, def: DefRef, machine: ExprId) -> Ty {
        self.open_groups.push(def);
        let outer = self.enter_body(def, None);
        let conditions = self.program.group_conditions(def);
        let ty = self.assuming_all(conditions, |checker| checker.infer(machine));
        self.leave_body(outer);
        self.open_groups.pop();
        ty
    }

    /// Runs `check` where all conditions are true.
    fn assuming_all<R>(&mut self, conditions: &[ExprId], check: impl FnOnce(&mut Self) -> R) -> R {
        match conditions.split_first() {
            Some((first, rest)) => {
                self.assuming(*first, true, |checker| checker.assuming_all(rest, check))
            }
            None => check(self),
        }
    }

    fn member_info(&self, module: u16, member: &MemberDecl) -> MemberInfo {
        let sets = |wanted: Name| {
            Item::field(&member.items, wanted).is_some_and(|value| !self.is_optional(module, value))
        };
        MemberInfo {
            has_ip: sets(own::IP),
            has_volume: sets(own::VOLUME),
        }
    }

    /// True if an expression can be `none`, as far as literals and declared types show it.
    fn is_optional(&self, module: u16, expr: ExprId) -> bool {
        match self.program.expr(module, expr) {
            Expr::None => true,
            Expr::Def(def) => match &self.program.def(*def).kind {
                DefKind::Param { ty, .. } | DefKind::Let { ty: Some(ty), .. } => {
                    self.program.is_optional(ty)
                }
                DefKind::Let { value, .. } => {
                    matches!(self.program.expr(def.module, *value), Expr::None)
                }
                _ => false,
            },
            Expr::CallFn { function, .. } => match &self.program.def(*function).kind {
                DefKind::Fn { ret: Some(ret), .. } => self.program.is_optional(ret),
                _ => false,
            },
            Expr::If {
                then, otherwise, ..
            } => self.is_optional(module, *then) || self.is_optional(module, *otherwise),
            Expr::Match { arms, .. } => arms.iter().any(|arm| self.is_optional(module, arm.value)),
            _ => false,
        }
    }

    fn remember_group(&mut self, def: DefRef, info: GroupInfo) -> Rc<GroupInfo> {
        let info = Rc::new(info);
        self.checked.groups.insert(def, info.clone());
        info
    }

    /// True if a resource configuration sets a field, as far as its text shows it.
    fn sets(&self, module: u16, expr: ExprId, wanted: Name) -> bool {
        let sets = |items: &[Item]| Item::field(items, wanted).is_some();
        match self.program.expr(module, expr) {
            Expr::Construct { items, .. } => sets(items),
            Expr::With { base, items } => sets(items) || self.sets(module, *base, wanted),
            Expr::Def(def) => match &self.program.def(*def).kind {
                DefKind::Let { value, .. } if def.module == module => {
                    matches!(self.program.expr(module, *value), Expr::Construct { items, .. } if sets(items))
                }
                _ => false,
            },
            _ => false,
        }
    }

    fn group(&mut self, def: DefRef, role: Option<DefRef>, items: &[Item]) {
        let program = self.program;
        let info = self.group_with_machine(def);
        for item in items {
            let Item::Field { name, span, value } = item else {
                self.group_item(def, item, &info);
                continue;
            };
            let schema = role.map(|role| (role, program.schema(role)));
            if schema.is_none_or(|(_, schema)| schema.field(*name).is_none()) {
                program.record_use(self.span(*span), Target::BuiltInField);
            }
            match (*name, schema) {
                (own::MACHINE, _) => {
                    let ty = self.machine_type(def, *value);
                    let is_machine = matches!(program.strip(&ty), Ty::Config(of) if program.schema(*of).is_machine());
                    if !is_machine && !matches!(program.strip(&ty), Ty::Error) {
                        self.unexpected(*value, "machine", "a machine configuration", &ty);
                    }
                }
                (own::COUNT, _) => self.count(*value),
                (_, Some((role, schema))) => {
                    let owner = Owner::Group {
                        role,
                        machine: info.machine,
                    };
                    self.field((*name, *span, *value), schema, owner);
                }
                (_, None) => drop(self.infer(*value)),
            }
        }
    }

    /// Checks the `count` of a group: a number, a range, or an `if` that chooses between them.
    fn count(&mut self, expr: ExprId) {
        match self.expr(expr) {
            _ if self.program.is_range(self.module, expr) => drop(self.infer(expr)),
            Expr::If {
                condition,
                then,
                otherwise,
            } => {
                self.under_condition(*condition, |checker| checker.count(*then));
                self.assuming(*condition, false, |checker| checker.count(*otherwise));
            }
            _ => self.check(expr, &Ty::Int, ValueContext::Named(own::COUNT)),
        }
    }

    fn group_item(&mut self, group: DefRef, item: &Item, info: &GroupInfo) {
        self.each_item(
            std::slice::from_ref(item),
            "in the `for` or `if` of a group",
            &mut |checker, item| match item {
                Item::Member(member) => {
                    if let MemberId::Computed(id) = member.id {
                        checker.check(id, &Ty::Str, ValueContext::Unnamed);
                    }

                    match info.machine {
                        Some(machine) => {
                            let schema = checker.program.schema(machine);
                            checker.fields(&member.items, schema, Owner::Member { group, machine });
                        }
                        None => {
                            for (.., value) in member.items.iter().filter_map(Item::as_field) {
                                checker.infer(value);
                            }
                        }
                    }
                    true
                }
                Item::Field { name, span, value } => {
                    checker.infer(*value);
                    let (span, name) = (checker.span(*span), checker.program.names.text(*name));
                    let message = format!(
                        "the field `{name}` is not allowed in the `for` or `if` of a group"
                    );
                    let help = format!("use `{name} = if … then … else …`");
                    checker
                        .report
                        .push(Diagnostic::error(codes::WRONG_PLACE, span, message).with_help(help));
                    true
                }
                Item::Require(_) => {
                    checker.requires(std::slice::from_ref(item));
                    true
                }
                _ => false,
            },
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compile::{Step, evaluate_and_lower, load};
    use crate::inputs::Inputs;
    use crate::sources::Sources;

    const FILE: &str = "use std/sim\nuse std/plain\ncluster { name = \"demo\", provider = sim.Provider {} }\n\
        resource net = sim.Network { cidr = 10.0.0.0/16, subnet = 10.0.1.0/24 }\n\
        group nodes: plain.Node { machine = sim.Machine { image = \"a\", network = net }, count = 3 }\n";

    /// Simulates a bug in the compiler: an expression has no value, and nothing is reported.
    #[test]
    fn unreported_error_gives_no_graph() {
        let mut sources = Sources::new();
        let root = sources.add("lost.kit", FILE);
        let mut report = Report::default();
        let (program, mut checked) = load(&mut sources, root, &Inputs::new(), &mut report);
        let count = program
            .module(0)
            .exprs
            .iter()
            .position(|expr| matches!(expr, Expr::Int(3)))
            .expect("a count");
        checked.errors[0][count] = true;
        let Step::Failed(found) =
            evaluate_and_lower(&program, &checked, &sources, report, &Inputs::new(), None)
        else {
            panic!("a graph without the group");
        };
        assert_eq!(
            found
                .diagnostics
                .iter()
                .map(|found| found.code)
                .collect::<Vec<_>>(),
            [codes::UNEXPLAINED]
        );
    }

    #[test]
    fn resource_without_graph_entry_is_an_error() {
        let mut sources = Sources::new();
        let resources = "resource others = { a = sim.Network { cidr = 10.1.0.0/16, subnet = 10.1.0.0/24 }, \
            b = { cidr = 10.2.0.0/16, subnet = 10.2.0.0/24 } }\n";
        let root = sources.add("lost.kit", format!("{FILE}{resources}"));
        let mut report = Report::default();
        let (program, mut checked) = load(&mut sources, root, &Inputs::new(), &mut report);
        assert!(!checked.completed.is_empty());
        checked.completed.clear();
        let Step::Failed(found) =
            evaluate_and_lower(&program, &checked, &sources, report, &Inputs::new(), None)
        else {
            panic!("a graph without one of the networks");
        };
        assert_eq!(
            found
                .diagnostics
                .iter()
                .map(|found| found.code)
                .collect::<Vec<_>>(),
            [codes::UNEXPLAINED]
        );
    }
}
