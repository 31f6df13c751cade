//! Rules of policies. Unlike other rules, they are never postponed.

use kit_lang::{Diagnostic, Span};

use super::super::{Evaluator, Mode};
use super::requires::with_mentions;
use crate::codes;
use crate::hir::{DefKind, ExprId, Item, Program, Refinement, RequireDecl, Ty};
use crate::suggested::FileCommand;
use crate::value::{Data, Origin, Unknown, Value};

impl<'a> Evaluator<'a> {
    /// Evaluates the cluster. If it has no errors, checks the rules of all policies.
    pub(crate) fn apply_policies(&mut self) {
        let program = self.program;
        self.expand();
        if self.report.has_errors() {
            return;
        }
        // Each warning was reported before, and would take the room of an error.
        self.report.retain_warnings(|_| false);
        for module in program.policy_modules.clone() {
            if !program.is_of_policy(module) || program.module(module).is_component {
                continue;
            }
            for (def, declared) in program.defs(module) {
                if matches!(declared.kind, DefKind::Let { .. }) {
                    self.def_value(def);
                }
            }
            self.policy_rules(module, &program.module(module).requires);
        }
        self.all_explained();
    }

    fn policy_rules(&mut self, module: u16, items: &'a [Item]) {
        for item in items {
            let (expr, flow) = match item {
                Item::Require(rule) => {
                    let holds = self.holds(module, rule.condition);
                    if matches!(holds, Ok(false)) {
                        self.report_violation(module, rule);
                    }
                    (rule.condition, holds.map(drop))
                }
                Item::For(repeated) => {
                    let flow = self.repeat(module, repeated, |evaluator| {
                        evaluator.policy_rules(module, &repeated.items);
                        Ok(())
                    });
                    (repeated.iterated, flow)
                }
                Item::If(conditional) => {
                    let holds = self.holds(module, conditional.condition);
                    if matches!(holds, Ok(true)) {
                        self.policy_rules(module, &conditional.items);
                    }
                    (conditional.condition, holds.map(drop))
                }
                _ => continue,
            };
            if let Err(value) = flow {
                self.report_undecided(&value, (module, expr));
            }
        }
    }

    /// Reports a rule that is not met, at a value of the cluster that it uses.
    fn report_violation(&mut self, module: u16, rule: &RequireDecl) {
        let message = self.rule_message(module, rule);
        let condition = self.program.expr_span(module, rule.condition);
        let mut mentions = self.mentions(module, rule.condition, &[]);
        mentions.retain(|mention| !self.program.is_of_policy(mention.module));
        // The variable of the innermost `for` is the subject of a rule that names no such value.
        let mut variables = self.stack[self.base..].iter().rev();
        let span = mentions
            .first()
            .map(|mention| mention.span)
            .or_else(|| variables.find_map(|variable| self.span_in_cluster(variable.origin)))
            .unwrap_or(condition);
        let error = Diagnostic::error(codes::REQUIRE_FAILED, span, message)
            .maybe_label((span != condition).then_some((condition, "rule of the policy")));
        self.report.push(with_mentions(error, mentions));
    }

    /// The place of a value in the files or inputs of the cluster.
    fn span_in_cluster(&self, origin: Origin) -> Option<Span> {
        if self.is_own(origin) {
            (!self.program.is_of_policy(origin.module)).then(|| self.origin_span(origin))
        } else {
            self.created_at(origin.module)
        }
    }

    /// Reports the parameter or data source for which the expression `rule` has no result.
    pub(in crate::eval) fn report_undecided(&mut self, value: &Value, rule: (u16, ExprId)) {
        let program = self.program;
        let unknown = match value.data {
            Data::Unknown(unknown) => unknown,
            Data::Runtime(_) => return drop(self.runtime_value_used(rule.0, rule.1)),
            _ => return self.expect_error(value.origin),
        };
        let (code, span, help) = match unknown {
            Unknown::Param(def) => (
                codes::PARAM_MISSING,
                program.def_span(def),
                match program.def_name(def) {
                    name if program.may_be_secret(name) => format!("use --secret {name}=@FILE"),
                    name => format!("use --set {name}=…, or --params FILE"),
                },
            ),
            Unknown::Lookup(module, expr) => (
                codes::NEEDED_EARLIER,
                program.expr_span(module, expr),
                format!(
                    "write the answers with `{}`, and pass them with --metadata",
                    FileCommand::Snapshot
                ),
            ),
        };
        let message = format!(
            "a rule of a policy needs {}, which has no value here",
            unknown.describe(program)
        );
        self.report.push(
            Diagnostic::error(code, span, message)
                .with_label(program.expr_span(rule.0, rule.1), "rule of the policy")
                .with_help(help),
        );
    }

    /// True for a condition after `where` that is a rule of a policy.
    pub(in crate::eval) fn is_policy_rule(&self, refinement: &Refinement) -> bool {
        self.mode == Mode::Policy && self.program.is_of_policy(refinement.module)
    }

    /// Reports a rule in a type that a value skips, because nothing of the value is known.
    #[cold]
    pub(in crate::eval) fn report_skipped_rule(&mut self, value: &Value, ty: &Ty) {
        if let Some(rule) = policy_rule_in(self.program, ty) {
            self.report_undecided(value, (rule.module, rule.condition));
        }
    }
}

/// The first condition in a type that a policy declares. The size of types is limited.
fn policy_rule_in<'p>(program: &'p Program, ty: &'p Ty) -> Option<&'p Refinement> {
    let is_rule = |refinement: &&Refinement| program.is_of_policy(refinement.module);
    let own = match ty {
        Ty::Alias(def) if let DefKind::Type { ty, refinement } = &program.def(*def).kind => {
            let own = refinement.as_ref().filter(is_rule);
            return own.or_else(|| policy_rule_in(program, ty));
        }
        Ty::Record(record) => record
            .fields
            .iter()
            .find_map(|field| field.refinement.as_ref().filter(is_rule)),
        _ => None,
    };
    own.or_else(|| {
        ty.inner_types()
            .find_map(|inner| policy_rule_in(program, inner))
    })
}
