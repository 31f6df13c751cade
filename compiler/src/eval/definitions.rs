//! Values of definitions, and conditions after `where`.

use std::rc::Rc;

use kit_lang::Diagnostic;

use super::{ErrorSite, Evaluator, InputValue, Mode, ParamBinding, Slot, Task};
use crate::hir::{DefKind, DefRef, Expr, ExprId, ExprRef, FieldTy, Refinement, Ty};
use crate::value::{Data, Origin, OriginKind, Unknown, Value, show_value};
use crate::{codes, diagnostics};

impl Evaluator<'_> {
    /// The value of a parameter, constant or output. The value of a resource is its configuration,
    /// or a map of configurations.
    pub(crate) fn def_value(&mut self, def: DefRef) -> Value {
        match &self.slots[def.module as usize][def.index as usize] {
            Slot::Done(value) => return value.clone(),
            Slot::Open => {
                self.cycle(Task::Def(def));
                return Value::error(Origin::def(def));
            }
            Slot::New => {}
        }
        self.slots[def.module as usize][def.index as usize] = Slot::Open;
        let outer = self.begin(Task::Def(def));
        let value = self.compute_def(def);
        self.end(outer);
        self.slots[def.module as usize][def.index as usize] = Slot::Done(value.clone());
        value
    }

    fn compute_def(&mut self, def: DefRef) -> Value {
        let program = self.program;
        match &program.def(def).kind {
            DefKind::Param {
                ty,
                default,
                refinement,
            } => {
                let refinement = refinement.as_ref();
                if let Some(index) = program.instance_index(def.module) {
                    return self.instance_param(index, def, *default, ty, refinement);
                }
                if let Some(test_value) = self
                    .given_by_test
                    .get(&def.index)
                    .copied()
                    .filter(|_| def.module == 0)
                {
                    return self.param_of_test(def, test_value, ty, refinement);
                }
                if let Some(binding) = self.params.get(&def.index).filter(|_| def.module == 0) {
                    return self.param_of_input(def, binding, ty, refinement);
                }
                if self.mode != Mode::Check && program.policies.contains(&def.module) {
                    return self.selected(def, ty);
                }
                self.unset_param(def, *default, ty, refinement)
            }
            DefKind::Let { ty, value } | DefKind::Output { ty, value } => {
                self.eval_as(def.module, *value, ty.as_ref())
            }
            DefKind::Resource { value } => {
                let value = self.eval(def.module, *value);
                // A record of configurations is a map.
                match &value.data {
                    Data::Record(fields) => {
                        Value::new(Data::Map(Rc::new(self.as_entries(fields))), value.origin)
                    }
                    _ => value,
                }
            }
            _ => Value::error(Origin::def(def)),
        }
    }

    /// Returns the value of a parameter that the command line or a parameter file sets.
    fn param_of_input(
        &mut self,
        def: DefRef,
        binding: &ParamBinding,
        ty: &Ty,
        refinement: Option<&Refinement>,
    ) -> Value {
        let program = self.program;
        // Values of a parameter file have origins of their own.
        let is_written = matches!(binding.value, InputValue::Written(..));
        let site = ErrorSite {
            mismatch: codes::PARAM_TYPE,
            refinement: codes::PARAM_REFINED,
            span: (!is_written).then_some(binding.span),
            parts: binding.parts.clone(),
            declared: Some(program.def_span(def)),
        };
        let name = program.def_name(def);
        let value = match &binding.value {
            InputValue::Known(value) => value.clone(),
            InputValue::Written(module, value) => Value {
                origin: Origin::param(def),
                ..self.eval(*module, *value)
            },
        };
        let value = self.hide_secrets(value, ty, name, &site);
        let value = self.coerce(value, ty, &site);
        self.refined(value, refinement, &site, name)
    }

    /// Returns the default or a placeholder for a parameter without a value, or reports it.
    fn unset_param(
        &mut self,
        def: DefRef,
        default: Option<ExprId>,
        ty: &Ty,
        refinement: Option<&Refinement>,
    ) -> Value {
        let program = self.program;
        let (name, origin) = (program.def_name(def), Origin::def(def));
        // A check has no secrets, but the apply may have this one.
        if self.mode == Mode::Policy && program.is_optional(ty) && program.holds_secret(ty) {
            return Value::new(Data::Unknown(Unknown::Param(def)), origin);
        }
        let value = match default {
            Some(default) => self.eval_as(def.module, default, Some(ty)),
            None if self.mode == Mode::Check => {
                return Value::new(Data::Unknown(Unknown::Param(def)), origin);
            }
            // No value depends on a secret, so tests and policies use placeholders.
            None if program.is_secret(ty)
                && (self.test_body.is_some() || self.mode == Mode::Policy) =>
            {
                return Value::new(Data::secret(name), origin);
            }
            None if program.is_optional(ty) => Value::new(Data::None, origin),
            None if self.mode == Mode::Policy => {
                return Value::new(Data::Unknown(Unknown::Param(def)), origin);
            }
            None => {
                self.report.push(|_| {
                    let help = if program.is_secret(ty) {
                        format!("use --secret {name}=@FILE")
                    } else {
                        format!(
                            "use --set {name}=… ({}), or --params FILE",
                            program.show(ty)
                        )
                    };
                    diagnostics::missing_parameter(program.def_span(def), name).with_help(help)
                });
                return Value::error(origin);
            }
        };
        let value = self.refined(value, refinement, &ErrorSite::default(), name);
        self.as_default(value)
    }

    /// Marks a value as a default value.
    pub(crate) fn as_default(&self, mut value: Value) -> Value {
        if value.origin.kind == OriginKind::Expr {
            value.origin.kind = OriginKind::Default;
        }
        value
    }

    /// The default value of a field, after its condition is checked.
    pub(crate) fn field_default(&mut self, default: ExprRef, field: &FieldTy) -> Value {
        let value = self.default_value(default.module, default.expr, &field.ty);
        self.refined_field(value, field)
    }

    /// Checks the condition of a field.
    #[inline]
    pub(super) fn refined_field(&mut self, value: Value, field: &FieldTy) -> Value {
        let Some(refinement) = &field.refinement else {
            return value;
        };
        let name = self.program.names.text(field.name);
        self.refined(value, Some(refinement), &ErrorSite::default(), name)
    }

    /// The default value of a field or an argument. It is a constant and evaluated once.
    pub(super) fn default_value(&mut self, module: u16, default: ExprId, ty: &Ty) -> Value {
        let module = self.home(module);
        let key = (module, default);
        if let Some(value) = self.defaults.get(&key) {
            return value.clone();
        }
        let outer_context = self.isolate(module);
        let value = self.eval_as(module, default, Some(ty));
        self.restore(outer_context);
        let value = self.as_default(value);
        self.defaults.insert(key, value.clone());
        value
    }

    /// Checks the condition after `where`. `subject` is the name of the value, or empty.
    pub(crate) fn refined(
        &mut self,
        value: Value,
        refinement: Option<&Refinement>,
        site: &ErrorSite,
        subject: &str,
    ) -> Value {
        let Some(refinement) = refinement else {
            return value;
        };
        let is_policy_rule = self.is_policy_rule(refinement);
        if !is_policy_rule
            && (value.first_unresolved().is_some() || matches!(value.data, Data::Runtime(_)))
        {
            return value;
        }
        let outer = self.enter_body();
        self.stack.push(value.clone());
        let home = self.home(refinement.module);
        let outer_quiet = self.is_quiet;
        self.is_quiet |= !is_policy_rule && value.has_runtime_value();
        let verdict = self.eval(home, refinement.condition);
        if is_policy_rule && verdict.is_opaque() {
            self.report_undecided(&verdict, (home, refinement.condition));
        }
        let is_met = !matches!(verdict.data, Data::Bool(false));
        self.is_quiet = outer_quiet;
        let message = match refinement
            .message
            .filter(|_| !is_met)
            .map(|message| self.eval(home, message).data)
        {
            Some(Data::Str(text)) => text,
            _ => "the condition is not met".into(),
        };
        self.leave_body(outer);
        if is_met {
            return value;
        }
        let span = self.error_span(site, value.origin);
        let condition = self.program.span(refinement.module, refinement.span);
        let is_own = !self.program.module(refinement.module).is_std;
        let value_text = show_value(self.program, &value);
        let is_computed = value.origin.as_expr().is_some_and(|(module, expr)| {
            matches!(self.program.expr(module, expr), Expr::Binary { .. })
        });
        self.report.push(|_| {
            let text = match subject {
                "" if is_computed => {
                    format!("the result of this calculation is {value_text}: {message}")
                }
                "" if message.contains(&value_text) => message.to_string(),
                "" => format!("{value_text}: {message}"),
                subject => format!("`{subject}` is {value_text}: {message}"),
            };
            Diagnostic::error(site.refinement, span, text)
                .maybe_label(is_own.then_some((condition, "condition")))
        });
        Value::error(value.origin)
    }
}
