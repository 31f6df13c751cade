//! Evaluator: computes each value once, when it is needed. Values that are not yet known stay
//! unknown.

mod access;
mod coerce;
mod collections;
mod definitions;
mod eval_stack;
pub(crate) mod expand;
mod files;
mod graph_values;
mod instances;
mod joined_scripts;
mod json;
mod lookups;
mod loop_cache;
mod methods;
mod operators;
mod recorded_values;
mod resource_configs;
mod scripts;
mod secrets;
mod text_formats;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use indexmap::IndexMap;
use kit_graph::SecretText;
use kit_lang::{Code, Diagnostic, Span};

pub(crate) use self::coerce::ErrorSite;
use self::eval_stack::{Frame, Task};
use self::expand::GroupState;
pub(crate) use self::instances::Instance;
pub(crate) use self::lookups::PendingLookup;
use self::loop_cache::{Invariants, LoopCache};
pub(crate) use self::recorded_values::RecordedValues;
use crate::check::Checked;
use crate::hir::{
    Arm, DefKind, DefRef, Expr, ExprId, MAX_DEPENDENCY_DEPTH, Pattern, Piece, Program, UnaryOp,
};
use crate::input_values::{InputValue, ParamBinding, input_params};
use crate::inputs::{Answer, Inputs};
use crate::names::{FxIndexMap, Name};
use crate::report::{Cause, Report};
pub(crate) use crate::value::MAX_ELEMENTS;
use crate::value::{
    Data, Origin, OriginKind, Resource, ResourceConfig, RuntimeValue, Script, Value, write_scalar,
};
use crate::{codes, diagnostics};

/// The maximum number of evaluation steps. 10,000 members need about a million.
const MAX_STEPS: u64 = 10_000_000;

/// The maximum number of values in a value. A value that contains another one twice doubles it, and
/// the graph has both.
pub(crate) const MAX_PARTS: usize = 1_000_000;

/// Visiting so many parts of a value costs one step.
const PARTS_OF_A_STEP: u64 = 16;

/// The maximum length of a computed string, in bytes. The limit of user data is a quarter of it.
pub(crate) const MAX_TEXT_BYTES: usize = 64 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Parameters without a value are unknown.
    Check,
    /// Parameters without a value are errors.
    Compile,
    /// Required parameters without a value are unknown, and no rule of a policy may need them.
    Policy,
}

/// The group that leads the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum LeaderGroup {
    /// The `cluster` block is missing or has an error.
    #[default]
    Unknown,
    None,
    /// The group, and the place that names it.
    Group(DefRef, Origin),
}

/// Expressions with their modules, and the last value of each. None if it was not evaluated.
type Watched = FxIndexMap<(u16, ExprId), Option<Value>>;

/// Evaluator of a program.
pub(crate) struct Evaluator<'a> {
    pub(crate) program: &'a Program,
    checked: &'a Checked,
    pub(crate) report: &'a mut Report,
    mode: Mode,
    /// Parameters by the index of their definition.
    params: BTreeMap<u32, ParamBinding>,
    /// Answers of data sources by key. None in the first pass, which uses no data sources.
    pub(crate) answers: Option<&'a BTreeMap<String, Answer>>,
    /// Parameters of the current test, by the index of their definition.
    given_by_test: BTreeMap<u32, ExprId>,
    /// The module of the current test.
    test_body: Option<u16>,
    /// The data sources that the program uses, by key.
    pub(crate) lookups: IndexMap<String, PendingLookup>,
    /// The last key that each expression used.
    pub(crate) lookup_keys: BTreeMap<(u16, u32), String>,
    /// Values of secrets by name.
    pub(crate) secrets: BTreeMap<String, SecretText>,
    /// The values of the definitions that are evaluated, by module and index.
    slots: Vec<Vec<Option<Value>>>,
    groups: FxIndexMap<DefRef, GroupState<'a>>,
    /// Fields of roles that were needed before the rest of their group.
    role_fields: FxIndexMap<(DefRef, Name), Value>,
    /// Existence of each group inside of an `if`.
    existence: FxIndexMap<DefRef, Result<bool, Value>>,
    /// Variables. Those of the current body begin at `base`.
    stack: Vec<Value>,
    base: usize,
    /// Default values of fields. They are constants.
    defaults: FxIndexMap<(u16, ExprId), Value>,
    /// Values of data files, with the defaults of their types.
    file_values: FxIndexMap<(u16, ExprId), Value>,
    /// Origins that are not expressions.
    spans: Vec<Span>,
    /// Cache of the current loop.
    loop_cache: Option<LoopCache>,
    /// Cache for all members that a `for` creates.
    member_cache: LoopCache,

    pub(crate) instances: Vec<Instance>,
    /// Instances by the resource that declares them.
    instance_of: BTreeMap<Resource, u16>,
    /// Tasks that are being evaluated, each for the one before it.
    frames: Vec<Frame>,
    /// The last expression of the current task.
    at: Option<(u16, ExprId)>,
    /// The current module or instance.
    current: u16,
    leads: LeaderGroup,

    /// Values that do not meet a rule of the standard library, and the first such rule.
    rejected: BTreeMap<Span, Cause>,
    /// The last valid machine configuration of a group with a `count`. Other groups may share it.
    counted: Option<Rc<ResourceConfig>>,
    /// Modules of other providers that are reported.
    reported_providers: BTreeSet<u16>,
    /// Declared subnets, for the rules that compare them.
    subnets: Vec<expand::subnets::Subnet>,
    /// Values for editors.
    recorded: Option<RecordedValues>,
    /// Values for the labels of a diagnostic. Empty unless one is being written.
    watched: Watched,
    /// The first error value that had no diagnostic: a bug in the compiler.
    unexplained: Option<Span>,
    /// Conditions may fail because of values that are known only at run time.
    is_quiet: bool,
    /// The current field is compared with `none`.
    is_presence_test: bool,
    /// A resource depends on a runtime field of a group.
    uses_runtime_field_of_group: bool,
    steps: u64,
    is_out_of_steps: bool,
    is_too_deep: bool,
    depth: u32,
}

impl<'a> Evaluator<'a> {
    pub(crate) fn new(
        program: &'a Program,
        checked: &'a Checked,
        report: &'a mut Report,
        mode: Mode,
        inputs: &'a Inputs,
    ) -> Self {
        program.forget_instances();
        let slots = program
            .modules
            .iter()
            .map(|module| vec![None; module.defs.len()])
            .collect();
        Self {
            program,
            checked,
            params: input_params(program, inputs, report),
            report,
            mode,
            answers: Some(&inputs.answers),
            given_by_test: BTreeMap::new(),
            test_body: None,
            lookups: IndexMap::new(),
            lookup_keys: BTreeMap::new(),
            secrets: BTreeMap::new(),
            slots,
            groups: FxIndexMap::default(),
            role_fields: FxIndexMap::default(),
            existence: FxIndexMap::default(),
            stack: Vec::new(),
            base: 0,
            defaults: FxIndexMap::default(),
            file_values: FxIndexMap::default(),
            spans: Vec::new(),
            loop_cache: None,
            member_cache: LoopCache::default(),

            instances: Vec::new(),
            instance_of: BTreeMap::new(),
            frames: Vec::new(),
            at: None,
            current: 0,
            leads: LeaderGroup::Unknown,

            rejected: BTreeMap::new(),
            counted: None,
            reported_providers: BTreeSet::new(),
            subnets: Vec::new(),
            recorded: program.is_recording().then(RecordedValues::default),
            watched: Watched::default(),
            unexplained: None,
            is_quiet: false,
            is_presence_test: false,
            uses_runtime_field_of_group: false,
            steps: 0,
            is_out_of_steps: false,
            is_too_deep: false,
            depth: 0,
        }
    }

    /// Evaluates an expression. An expression with an error has the error value.
    pub(crate) fn eval(&mut self, module: u16, expr: ExprId) -> Value {
        let origin = Origin::expr(module, expr);
        self.steps += 1;
        self.at = Some((module, expr));
        let written = self.program.written(module);
        if self.checked.has_error(written, expr) {
            self.expect_error(origin);
            return Value::error(origin);
        }
        if self.steps >= MAX_STEPS || self.depth >= MAX_DEPENDENCY_DEPTH {
            return self.limit_exceeded(module, expr);
        }
        self.depth += 1;
        let mut value = self.eval_inner(module, expr, origin);
        if let Expr::With { .. } | Expr::Record(_) | Expr::Construct { .. } | Expr::List(_) =
            self.program.expr(module, expr)
        {
            value = self.limited(module, expr, value);
        }
        if let Some(ty) = self.checked.completed_by(written, expr) {
            value = self.convert(value, ty);
        }
        self.depth -= 1;
        if value.is_error() {
            self.expect_error(origin);
        }
        if let Some(recorded) = &mut self.recorded {
            recorded.note(written, expr, &value);
        }
        if let Some(watched) = self.watched.get_mut(&(module, expr)) {
            *watched = Some(value.clone());
        }
        value
    }

    /// Counts the steps of visiting all parts of a value.
    fn visit(&mut self, value: &Value) -> usize {
        let parts = value.parts(MAX_PARTS);
        self.count_parts(parts);
        parts
    }

    fn count_parts(&mut self, parts: usize) {
        self.steps += parts as u64 / PARTS_OF_A_STEP;
    }

    /// Checks the size of a new value.
    fn limited(&mut self, module: u16, expr: ExprId, value: Value) -> Value {
        if self.visit(&value) <= MAX_PARTS {
            return value;
        }
        self.fail(
            codes::TOO_MUCH,
            module,
            expr,
            format!("the value has more than {MAX_PARTS} parts"),
            None,
        )
    }

    /// Counts the step of a loop iteration.
    pub(crate) fn next_iteration(&mut self, module: u16, iterated: ExprId) -> Result<(), Value> {
        self.steps += 1;
        if self.steps < MAX_STEPS {
            Ok(())
        } else {
            Err(self.limit_exceeded(module, iterated))
        }
    }

    #[cold]
    fn limit_exceeded(&mut self, module: u16, expr: ExprId) -> Value {
        let span = self.program.expr_span(module, expr);
        if self.steps < MAX_STEPS {
            if !std::mem::replace(&mut self.is_too_deep, true) {
                self.report.push(diagnostics::too_deep(span));
            }
        } else if !std::mem::replace(&mut self.is_out_of_steps, true) {
            self.report.error(
                codes::TOO_MUCH,
                span,
                format!("the file needs more than {MAX_STEPS} evaluation steps"),
            );
        }
        Value::error(Origin::expr(module, expr))
    }

    /// Records an error value, or a resource without a place in the graph, if no error is reported:
    /// a bug in the compiler.
    pub(crate) fn expect_error(&mut self, origin: Origin) {
        if self.unexplained.is_none() && !self.is_quiet && !self.report.has_errors() {
            self.unexplained = Some(self.origin_span(origin));
        }
    }

    /// True if there is an error value, and no error is reported.
    pub(crate) fn has_unexplained(&self) -> bool {
        self.unexplained.is_some() && !self.report.has_errors()
    }

    /// Returns true if each error value has a diagnostic. Otherwise the graph would lack a machine,
    /// which would be terminated.
    pub(crate) fn all_explained(&mut self) -> bool {
        let Some(span) = self.unexplained.filter(|_| !self.report.has_errors()) else {
            return true;
        };
        self.report.push(
            Diagnostic::error(
                codes::UNEXPLAINED,
                span,
                "internal error: this value could not be computed",
            )
            .with_help("this is a bug in kitc; a `let` with a type may avoid it"),
        );
        false
    }

    /// Reports the error of an expression, and returns the error value.
    pub(crate) fn fail(
        &mut self,
        code: Code,
        module: u16,
        expr: ExprId,
        message: impl Into<String>,
        help: Option<&str>,
    ) -> Value {
        self.reject(code, module, expr, |span| {
            Diagnostic::error(code, span, message).maybe_help(help.map(str::to_owned))
        })
    }

    /// Like [`Self::fail`], for any error with this code at the place of the expression.
    fn reject(
        &mut self,
        code: Code,
        module: u16,
        expr: ExprId,
        error: impl FnOnce(Span) -> Diagnostic,
    ) -> Value {
        if !self.is_quiet || code != codes::RUNTIME_VALUE_USED {
            let span = self.program.expr_span(module, expr);
            self.report
                .push_of(self.cause(module, expr), code, span, || error(span));
        }
        Value::error(Origin::expr(module, expr))
    }

    /// Reports an error at the origin of a value, and returns the error value.
    pub(crate) fn fail_at(
        &mut self,
        code: Code,
        origin: Origin,
        message: impl Into<String>,
    ) -> Value {
        let span = self.origin_span(origin);
        self.report.error(code, span, message);
        Value::error(origin)
    }

    /// An expression as the cause of a diagnostic. It is the same in each instance of a component.
    pub(crate) fn cause(&self, module: u16, expr: ExprId) -> Cause {
        Cause {
            module: self.program.written(module),
            expr: expr.0,
        }
    }

    pub(crate) fn origin_span(&self, origin: Origin) -> Span {
        let def = DefRef {
            module: origin.module,
            index: origin.index,
        };
        match origin.kind {
            OriginKind::Param => self
                .params
                .get(&origin.index)
                .map_or_else(|| self.program.def_span(def), |input| input.places.span),
            OriginKind::Place => self
                .spans
                .get(origin.index as usize)
                .copied()
                .unwrap_or_default(),
            OriginKind::File => self.checked.file_spans[origin.index as usize],
            OriginKind::Def => self.program.def_span(def),
            OriginKind::Expr | OriginKind::Default | OriginKind::Lookup => {
                self.program.expr_span(origin.module, ExprId(origin.index))
            }
        }
    }

    /// True if a value is from the user, not from the standard library or a plugin.
    pub(crate) fn is_own(&self, origin: Origin) -> bool {
        !self.program.module(origin.module).is_schema()
    }

    /// Evaluates a body that has variables of its own.
    fn with_variables<T>(
        &mut self,
        variables: impl IntoIterator<Item = Value>,
        evaluate: impl FnOnce(&mut Self) -> T,
    ) -> T {
        let outer = std::mem::replace(&mut self.base, self.stack.len());
        self.stack.extend(variables);
        let result = evaluate(self);
        self.stack.truncate(self.base);
        self.base = outer;
        result
    }
}

/// The result of an item. An error value or an unknown value stops the evaluation of the other
/// items.
pub(crate) type Flow = Result<(), Value>;

/// Values of expressions.
impl<'a> Evaluator<'a> {
    fn eval_inner(&mut self, module: u16, expr: ExprId, origin: Origin) -> Value {
        let program = self.program;
        let node = program.expr(module, expr);
        if matches!(
            node,
            Expr::Field { .. } | Expr::CallFn { .. } | Expr::CallMethod { .. }
        ) && let Some(value) = self.cached(module, expr, origin)
        {
            return value;
        }
        let data = match node {
            Expr::Error => Data::Error,
            Expr::None => Data::None,
            Expr::Bool(truth) => Data::Bool(*truth),
            Expr::Int(number) => Data::Int(*number),
            Expr::Str(text) => Data::Str(text.clone()),
            Expr::Ip(ip) => Data::Ip(*ip),
            Expr::Cidr(cidr) => Data::Cidr(*cidr),
            Expr::Bytes(bytes) => Data::Bytes(*bytes),
            Expr::Duration(duration_ms) => Data::Duration(*duration_ms),
            Expr::Percent(percent) => Data::Percent(*percent),
            Expr::Script(text) => Data::Script(Rc::new(Script::new(text.clone()))),
            Expr::File(file) => return self.file(module, expr, file),
            Expr::Interpolation(pieces) => return self.interpolation(module, expr, pieces, origin),
            Expr::Local(slot) => {
                return match self.stack.get(self.base + *slot as usize) {
                    Some(value) => value.clone(),
                    None => Value::error(origin),
                };
            }
            Expr::Def(def) => return self.named(self.here(module, *def), origin),
            Expr::Meta(path, args) => {
                return self.lookup(module, expr, path, args.as_deref(), origin);
            }
            Expr::Field { base, name, .. } => {
                return self.field(module, expr, *base, *name, origin);
            }
            Expr::Index { base, index } => return self.index(module, expr, *base, *index, origin),
            Expr::CallFn { function, args } => {
                return self.call(module, self.here(module, *function), args, origin);
            }
            Expr::CallMethod {
                base, name, args, ..
            } => return self.method(module, expr, *base, *name, args, origin),
            Expr::Unary { op, operand } => return self.unary(module, expr, *op, *operand, origin),
            Expr::Binary { op, left, right } => {
                return self.binary(module, expr, *op, *left, *right, origin);
            }
            Expr::With { base, items } => return self.with(module, expr, *base, items, origin),
            Expr::Record(items) => return self.braces(module, items, origin),
            Expr::Construct { def, items } => return self.construct(module, *def, items, origin),
            Expr::List(items) => return self.list(module, expr, items, origin),
            Expr::If {
                condition,
                then,
                otherwise,
            } => {
                let verdict = self.eval(module, *condition);
                return match verdict.data {
                    Data::Bool(true) => self.eval(module, *then),
                    Data::Bool(false) => self.eval(module, *otherwise),
                    _ => self.undecided(module, *condition, verdict, origin),
                };
            }
            Expr::Match { value, arms } => return self.matched(module, expr, *value, arms, origin),
        };
        Value::new(data, origin)
    }

    /// The result of a calculation with an unknown value, a runtime value or an error value.
    pub(crate) fn undecided(
        &mut self,
        module: u16,
        expr: ExprId,
        value: Value,
        origin: Origin,
    ) -> Value {
        match value.data {
            Data::Unknown(unknown) => Value::new(Data::Unknown(unknown), origin),
            Data::Runtime(_) => self.runtime_value_used(module, expr),
            _ => Value::error(origin),
        }
    }

    /// Reports a calculation with a value that is known only at run time.
    pub(crate) fn runtime_value_used(&mut self, module: u16, expr: ExprId) -> Value {
        self.fail(
            codes::RUNTIME_VALUE_USED,
            module,
            expr,
            "this value is known only at run time and cannot be used in a calculation".to_owned(),
            Some("pass it on, read a field, or put it in a string"),
        )
    }

    fn too_long(&mut self, module: u16, expr: ExprId) -> Value {
        self.fail(
            codes::TOO_MUCH,
            module,
            expr,
            format!("the string has more than {MAX_TEXT_BYTES} bytes"),
            None,
        )
    }

    fn interpolation(
        &mut self,
        module: u16,
        expr: ExprId,
        pieces: &[Piece],
        origin: Origin,
    ) -> Value {
        let mut text = String::new();
        let mut parts: Vec<Value> = Vec::new();
        let mut unknown: Option<Data> = None;
        for piece in pieces {
            match piece {
                Piece::Text(piece) => text.push_str(piece),
                Piece::Value(inner) => {
                    let value = self.eval(module, *inner);
                    match &value.data {
                        Data::Runtime(_) => {
                            if !text.is_empty() {
                                let before = Data::Str(std::mem::take(&mut text).into());
                                parts.push(Value::new(before, origin));
                            }
                            parts.extend_from_slice(value.pieces());
                        }
                        data if write_scalar(data, &mut text) => {}
                        Data::Unknown(_) => unknown = unknown.or(Some(value.data)),
                        _ => unknown = Some(Data::Error),
                    }
                }
            }
            if text.len() > MAX_TEXT_BYTES {
                return self.too_long(module, expr);
            }
        }
        if let Some(unknown) = unknown {
            if parts.is_empty() || !matches!(unknown, Data::Unknown(_)) {
                return Value::new(unknown, origin);
            }
            parts.push(Value::new(unknown, origin));
        }
        if parts.is_empty() {
            return Value::new(Data::Str(text.into()), origin);
        }
        if parts.len() >= MAX_ELEMENTS {
            return self.fail(
                codes::TOO_MUCH,
                module,
                expr,
                "the string has too many parts",
                None,
            );
        }
        if !text.is_empty() {
            parts.push(Value::new(Data::Str(text.into()), origin));
        }
        Value::new(Data::Runtime(Rc::new(RuntimeValue::Concat(parts))), origin)
    }

    fn call(&mut self, module: u16, function: DefRef, args: &[ExprId], origin: Origin) -> Value {
        let program = self.program;
        let DefKind::Fn { params, ret, body } = &program.def(function).kind else {
            return Value::error(origin);
        };
        if self.checked.is_cyclic(program.written_def(function)) {
            return Value::error(origin);
        }
        let mut values = Vec::with_capacity(params.len());
        for (index, param) in params.iter().enumerate() {
            let value = match (args.get(index), param.default) {
                (Some(arg), _) => self.eval(module, *arg),
                (None, Some(default)) => self.default_value(function.module, default, &param.ty),
                (None, None) => Value::error(origin),
            };
            values.push(self.convert_if_needed(value, &param.ty));
        }
        let mut result = self.with_variables(values, |evaluator| {
            evaluator.in_module(function.module, |evaluator| {
                evaluator.eval(function.module, *body)
            })
        });
        if let Some(ret) = ret {
            result = self.convert_if_needed(result, ret);
        }
        // The origin of the result is the call.
        if result.origin.module != module && result.origin.kind == OriginKind::Expr {
            result.origin = origin;
        }
        result
    }

    fn unary(
        &mut self,
        module: u16,
        expr: ExprId,
        op: UnaryOp,
        operand: ExprId,
        origin: Origin,
    ) -> Value {
        let value = self.eval(module, operand);
        match (op, &value.data) {
            (UnaryOp::Not, Data::Bool(truth)) => Value::new(Data::Bool(!truth), origin),
            (UnaryOp::Negate, Data::Int(number)) => match number.checked_neg() {
                Some(number) => Value::new(Data::Int(number), origin),
                None => self.overflow(module, expr),
            },
            _ => self.undecided(module, operand, value, origin),
        }
    }

    fn matched(
        &mut self,
        module: u16,
        expr: ExprId,
        value: ExprId,
        arms: &[Arm],
        origin: Origin,
    ) -> Value {
        let found = self.eval(module, value);
        if found.first_unresolved().is_some() || matches!(found.data, Data::Runtime(_)) {
            return self.undecided(module, value, found, origin);
        }
        for arm in arms {
            if arm.patterns.is_empty() {
                return self.eval(module, arm.value);
            }
            for pattern in &arm.patterns {
                let hit = match pattern {
                    Pattern::Type(ty, _) => self.is_of(&found, ty),
                    Pattern::Value(pattern) => {
                        match (self.eval(module, *pattern).data, &found.data) {
                            (Data::Range(first, last), Data::Int(number)) => {
                                (first..=last).contains(number)
                            }
                            (pattern, found) => pattern == *found,
                        }
                    }
                };
                if hit {
                    return self.eval(module, arm.value);
                }
            }
        }
        // The checker has checked that each value has an arm.
        Value::error(Origin::expr(module, expr))
    }
}
