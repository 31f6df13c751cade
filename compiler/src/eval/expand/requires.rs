//! `require`: rules of resource types, roles, components and files.

use kit_lang::{Diagnostic, Span};

use super::super::{Evaluator, Watched};
use crate::hir::{
    DefKind, DefRef, Expr, ExprId, FieldTy, Item, Program, ROLE_VARIABLES, RequireDecl,
};
use crate::names::Name;
use crate::value::{Data, Origin, OriginKind, Value, show_value};
use crate::walk::{descendants, parts_of_expr};
use crate::{codes, diagnostics};

/// A value of the user that a condition uses.
pub(crate) struct Mention {
    pub(crate) span: Span,
    pub(crate) text: String,
    is_default: bool,
    /// The module or instance of the value.
    pub(super) module: u16,
}

/// Adds a label for each value, except the one at the place of the error.
pub(super) fn with_mentions(mut error: Diagnostic, mentions: Vec<Mention>) -> Diagnostic {
    for mention in mentions {
        if mention.span != error.span {
            error = error.with_label(mention.span, mention.text);
        }
    }
    error
}

impl<'a> Evaluator<'a> {
    /// Checks a resource: no field is missing, and the rules of its type are met.
    pub(crate) fn complete(
        &mut self,
        fields: &[Value],
        def: DefRef,
        origin: Origin,
        used: Option<Span>,
    ) {
        self.missing_fields(fields, def, origin, used);

        let (requires, names) = self.requires_of(def);
        let outer_quiet = self.is_quiet;
        self.is_quiet |= fields.iter().any(Value::has_runtime_value);
        self.with_variables(fields.iter().cloned(), |evaluator| {
            evaluator.requires(def.module, requires, &names, Some(origin))
        });
        self.is_quiet = outer_quiet;
    }

    /// The rules of a resource type or a role, and the names of the variables that they use.
    pub(crate) fn requires_of(&self, def: DefRef) -> (&'a [Item], Vec<Name>) {
        let program = self.program;
        let (schema, requires, variables): (_, _, &[&str]) = match &program.def(def).kind {
            DefKind::ExternResource { schema, requires } => (schema, requires, &[]),
            DefKind::ExternRole {
                schema, requires, ..
            } => (schema, requires, &ROLE_VARIABLES),
            _ => return (&[], Vec::new()),
        };
        let variables = variables.iter().filter_map(|text| program.names.find(text));
        (
            requires,
            variables
                .chain(schema.fields.iter().map(|field| field.name))
                .collect(),
        )
    }

    /// Reports missing fields at the configuration that lacks them. `used` is the place that makes
    /// a resource of it.
    pub(crate) fn missing_fields(
        &mut self,
        fields: &[Value],
        def: DefRef,
        origin: Origin,
        used: Option<Span>,
    ) {
        let program = self.program;
        let is_missing =
            |(field, value): &(&FieldTy, &Value)| !field.may_be_absent() && value.is_missing();
        let mut missing = program
            .schema(def)
            .fields
            .iter()
            .zip(fields)
            .filter(is_missing)
            .peekable();
        let Some((_, first)) = missing.peek() else {
            return;
        };
        // Without `with`, this is the origin of the resource.
        let span = self.origin_span(first.origin);
        let used = used.unwrap_or_else(|| self.origin_span(origin));
        let kind = program.path_of(def);
        let missing = missing.map(|(field, _)| field);
        self.report.push(
            diagnostics::missing_fields(program, span, &kind, missing)
                .maybe_label((used != span).then_some((used, "used here"))),
        );
    }

    /// Checks rules, with their variables on the stack. Rules with unknown values are checked when
    /// these are known.
    pub(crate) fn requires(
        &mut self,
        module: u16,
        items: &'a [Item],
        names: &[Name],
        fallback: Option<Origin>,
    ) {
        for item in items {
            match item {
                Item::Require(require) => self.require(module, require, names, fallback),
                Item::For(repeated) => {
                    let _ = self.repeat(module, repeated, |evaluator| {
                        evaluator.requires(module, &repeated.items, names, fallback);
                        Ok(())
                    });
                }
                Item::If(conditional) => {
                    if matches!(self.holds(module, conditional.condition), Ok(true)) {
                        self.requires(module, &conditional.items, names, fallback);
                    }
                }
                _ => {}
            }
        }
    }

    fn require(
        &mut self,
        module: u16,
        require: &RequireDecl,
        names: &[Name],
        fallback: Option<Origin>,
    ) {
        if !matches!(self.eval(module, require.condition).data, Data::Bool(false)) {
            return;
        }
        let message = self.rule_message(module, require);
        let condition = self.program.expr_span(module, require.condition);
        let mut mentions = self.mentions(module, require.condition, names);
        // The error is at the user's own condition, or at a value that does not meet the rule: a
        // value that the user sets rather than a default.
        let schema = self.program.module(module);
        // The rules at the top level of a plugin's schema have no value of the user.
        let is_own = !(schema.is_std || schema.is_plugin && fallback.is_some());
        let instance = self.created_at(module);
        let user = instance.or(fallback.map(|origin| self.origin_span(origin)));
        let span = if is_own && instance.is_none() {
            condition
        } else {
            let is_outside = |mention: &Mention| instance.is_none() || mention.module != module;
            let index = mentions
                .iter()
                .position(|mention| is_outside(mention) && !mention.is_default);
            match index.or_else(|| mentions.iter().position(is_outside)) {
                Some(index) => mentions.remove(index).span,
                None => user.unwrap_or(condition),
            }
        };
        let cause = self.cause(module, require.condition);
        // A value that breaks one rule of the standard library often breaks others, alone or with
        // other values.
        if mentions
            .iter()
            .any(|mention| mention.span != span && self.rejected.contains_key(&mention.span))
        {
            return;
        }
        if span != condition
            && !require.is_advice
            && *self.rejected.entry(span).or_insert(cause) != cause
            && !is_own
        {
            return;
        }
        let code = if require.is_advice {
            codes::ADVICE
        } else {
            codes::REQUIRE_FAILED
        };
        let library = if schema.is_std { "std/" } else { "the plugin " };
        let rule = (!is_own).then(|| format!("required by {library}{}", schema.name));
        // A value from the command line has no line for a comment that allows the warning.
        let file_of = |span: Span| {
            self.program
                .modules
                .iter()
                .find(|it| it.source == span.source)
        };
        let user = user
            .filter(|_| require.is_advice && file_of(span).is_none())
            .filter(|user| file_of(*user).is_some_and(|file| !file.is_std));
        self.report.push_of(cause, code, span, || {
            let diagnostic = match require.is_advice {
                true => Diagnostic::warning(code, span, message).with_help(format!(
                    "if this is intended, add a comment above: `# allow {code}: reason`"
                )),
                false => Diagnostic::error(code, span, message).maybe_help(rule),
            };
            let diagnostic = diagnostic
                .maybe_label((is_own && span != condition).then_some((condition, "requirement")))
                .maybe_label(user.map(|user| (user, "in this instance")));
            with_mentions(diagnostic, mentions)
        });
    }

    /// The message of a rule that is not met.
    pub(super) fn rule_message(&mut self, module: u16, rule: &RequireDecl) -> String {
        match rule.message.map(|message| self.eval(module, message).data) {
            Some(Data::Str(text)) => text.to_string(),
            _ => "the requirement is not met".to_owned(),
        }
    }

    /// The values of the user that an expression uses.
    pub(crate) fn mentions(&mut self, module: u16, expr: ExprId, names: &[Name]) -> Vec<Mention> {
        let mut paths = Vec::new();
        collect_paths(self.program, module, expr, &mut paths);
        let values = self.values_read(module, expr, &paths);
        let mut found: Vec<Mention> = Vec::new();
        for path in paths {
            let Some((value, at)) = self.own_value(module, path, &values) else {
                continue;
            };
            let span = self.origin_span(value.origin);
            if found.iter().any(|known| known.span == span) {
                continue;
            }
            let value_text = show_value(self.program, value);
            let text = match path_name(self.program, module, at, names) {
                Some(name) => format!("`{name}` is {value_text}"),
                None => format!("this is {value_text}"),
            };
            let is_default = value.origin.kind == OriginKind::Default;
            found.push(Mention {
                span,
                text,
                is_default,
                module: value.origin.module,
            });
        }
        found
    }

    /// Evaluates `expr` again, and returns the values that it reads for `paths` and their prefixes.
    ///
    /// A path may have no value by itself, such as `a.b` in `a != none && a.b`. Its error would turn
    /// the warning of a `prefer` into a failure.
    fn values_read(&mut self, module: u16, expr: ExprId, paths: &[ExprId]) -> Watched {
        let (program, in_scope) = (self.program, self.stack.len() - self.base);
        // The variable of a `for` inside of the expression has no single value.
        let has_one_value = |path: &&ExprId| {
            variables_in(program, module, vec![**path]).all(|slot| (slot as usize) < in_scope)
        };
        let watched = paths
            .iter()
            .filter(has_one_value)
            .flat_map(|path| prefixes(program, module, *path))
            .map(|path| ((module, path), None));
        let outer_watched = std::mem::replace(&mut self.watched, watched.collect());
        // A cached call would not read its arguments.
        let outer_loop = self.loop_cache.take();
        self.eval(module, expr);
        self.end_loop(outer_loop);
        std::mem::replace(&mut self.watched, outer_watched)
    }

    /// The value of a path, or of its beginning, that the user set.
    fn own_value<'v>(
        &self,
        module: u16,
        path: ExprId,
        values: &'v Watched,
    ) -> Option<(&'v Value, ExprId)> {
        let is_schema = self.program.module(module).is_schema();
        prefixes(self.program, module, path)
            .map_while(|at| Some((values.get(&(module, at))?.as_ref()?, at)))
            .take_while(|(value, _)| !value.is_unresolved())
            .find(|(value, at)| {
                let is_itself = value.origin == Origin::expr(module, *at);
                self.is_own(value.origin) && (is_schema || !is_itself)
            })
    }

    /// The fields that each rule of a type uses, as bits. All bits if there are more fields than
    /// bits.
    pub(crate) fn fields_of_requires(&self, def: DefRef) -> Vec<u64> {
        let program = self.program;
        let (requires, _) = self.requires_of(def);
        let fields = |item: &Item| {
            let Item::Require(require) = item else {
                return u64::MAX;
            };
            variables_in(program, def.module, vec![require.condition])
                .fold(0, |mask, slot| mask | bit(slot as usize))
        };
        requires.iter().map(fields).collect()
    }
}

/// The slots of the variables that some expressions use.
pub(super) fn variables_in(
    program: &Program,
    module: u16,
    exprs: Vec<ExprId>,
) -> impl Iterator<Item = u32> {
    descendants(program, module, exprs).filter_map(|expr| match expr {
        Expr::Local(slot) => Some(*slot),
        _ => None,
    })
}

/// Returns the mask of a field. A field beyond the width of a mask counts as all fields.
pub(super) fn bit(position: usize) -> u64 {
    if position < 64 {
        1 << position
    } else {
        u64::MAX
    }
}

/// Returns `a.b.c`, `a.b` and `a` for the path `a.b.c`.
fn prefixes(program: &Program, module: u16, path: ExprId) -> impl Iterator<Item = ExprId> {
    std::iter::successors(Some(path), move |at| match program.expr(module, *at) {
        Expr::Field { base, .. } => Some(*base),
        _ => None,
    })
}

/// Collects the paths (`a`, `a.b`) in an expression, in order.
fn collect_paths(program: &Program, module: u16, expr: ExprId, paths: &mut Vec<ExprId>) {
    let root = prefixes(program, module, expr).last().unwrap_or(expr);
    if matches!(
        program.expr(module, root),
        Expr::Local(_) | Expr::Def(_) | Expr::Meta(..)
    ) {
        paths.push(expr);
        return;
    }
    for part in parts_of_expr(program.expr(module, root)) {
        collect_paths(program, module, part, paths);
    }
}

/// A path as the user writes it. None for a variable of a `for`.
fn path_name(program: &Program, module: u16, path: ExprId, names: &[Name]) -> Option<String> {
    match program.expr(module, path) {
        Expr::Local(slot) => names
            .get(*slot as usize)
            .map(|name| program.names.text(*name).to_owned()),
        Expr::Def(def) => Some(program.path_of(*def)),
        Expr::Meta(meta, _) => Some(format!("meta.{}", program.meta_name(meta))),
        Expr::Field { base, name, .. } => {
            let field = program.names.text(*name);
            let base = path_name(program, module, *base, names);
            Some(base.map_or_else(|| field.to_owned(), |base| format!("{base}.{field}")))
        }
        _ => None,
    }
}
