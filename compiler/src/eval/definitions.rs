//! Values of definitions, and conditions after `where`.

use std::rc::Rc;

use kit_lang::Diagnostic;

use super::{ErrorSite, Evaluator, InputValue, Mode, ParamBinding, Task};
use crate::codes;
use crate::hir::{DefKind, DefRef, ExprId, ExprRef, FieldTy, Refinement, Ty};
use crate::value::{Data, Origin, OriginKind, Unknown, Value, show_value};

impl Evaluator<'_> {
    /// The value of a parameter, constant or output. The value of a resource is its configuration,
    /// or a map of configurations.
    pub(crate) fn def_value(&mut self, def: DefRef) -> Value {
        let (module, index) = (def.module as usize, def.index as usize);
        if let Some(value) = &self.slots[module][index] {
            return value.clone();
        }
        match self.run(Task::Def(def), |evaluator| evaluator.compute_def(def)) {
            Ok(value) => self.slots[module][index].insert(value).clone(),
            Err(error) => error,
        }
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
                if def.module == 0
                    && let Some(&given) = self.given_by_test.get(&def.index)
                {
                    let site = ErrorSite::at(codes::PARAM_REFINED, program.expr_span(0, given));
                    let value = self.eval(0, given);
                    let value = self.coerce(value, ty, &site);
                    return self.refined(value, refinement, &site, program.def_name(def));
                }
                if let Some(binding) = self.params.get(&def.index).filter(|_| def.module == 0) {
                    return self.param_of_input(def, binding.clone(), ty, refinement);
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
        binding: ParamBinding,
        ty: &Ty,
        refinement: Option<&Refinement>,
    ) -> Value {
        let program = self.program;
        // Values of a parameter file have origins of their own.
        let is_written = matches!(binding.value, InputValue::Written(..));
        let site = ErrorSite {
            code: codes::PARAM_REFINED,
            places: (!is_written).then_some(binding.places),
        };
        let name = program.def_name(def);
        let value = match binding.value {
            InputValue::Known(value) => value,
            InputValue::Written(module, value) => Value {
                origin: Origin::param(def),
                ..self.eval(module, value)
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
        let unknown = Value::new(Data::Unknown(Unknown::Param(def)), origin);
        // A check has no secrets, but the apply may have this one.
        if self.mode == Mode::Policy && program.is_optional(ty) && program.holds_secret(ty) {
            return unknown;
        }
        let value = match default {
            Some(default) => self.eval_as(def.module, default, Some(ty)),
            None if self.mode == Mode::Check => return unknown,
            // No value depends on a secret, so tests and policies use placeholders.
            None if program.is_secret(ty)
                && (self.test_body.is_some() || self.mode == Mode::Policy) =>
            {
                return Value::new(Data::secret(name), origin);
            }
            None if program.is_optional(ty) => Value::new(Data::None, origin),
            None if self.mode == Mode::Policy => return unknown,
            None => {
                let help = match program.is_secret(ty) {
                    true => format!("use --secret {name}=@FILE"),
                    false => format!(
                        "use --set {name}=… ({}), or --params FILE",
                        program.show(ty)
                    ),
                };
                let message = format!("missing parameter `{name}`");
                self.report.push(
                    Diagnostic::error(codes::PARAM_MISSING, program.def_span(def), message)
                        .with_help(help),
                );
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
        let value = self.isolated(module, |evaluator| {
            evaluator.eval_as(module, default, Some(ty))
        });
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
        if !self.is_policy_rule(refinement)
            && (value.first_unresolved().is_some() || matches!(value.data, Data::Runtime(_)))
        {
            return value;
        }
        let Some(message) = self.with_variables([value.clone()], |evaluator| {
            evaluator.violation(&value, refinement)
        }) else {
            return value;
        };
        let value_text = show_value(self.program, &value);
        let message = match subject {
            "" if message.contains(&value_text) => message.to_string(),
            "" => format!("{value_text}: {message}"),
            subject => format!("`{subject}` is {value_text}: {message}"),
        };
        let condition = self.program.span(refinement.module, refinement.span);
        let is_own = !self.program.module(refinement.module).is_std;
        let error = Diagnostic::error(site.code, self.error_span(site, value.origin), message);
        self.report
            .push(error.maybe_label(is_own.then_some((condition, "condition"))));
        Value::error(value.origin)
    }

    /// Returns the message of a condition that `value` does not meet. The value is on the stack.
    fn violation(&mut self, value: &Value, refinement: &Refinement) -> Option<Rc<str>> {
        let (home, is_policy_rule) = (
            self.home(refinement.module),
            self.is_policy_rule(refinement),
        );
        let outer_quiet = self.is_quiet;
        self.is_quiet |= !is_policy_rule && value.has_runtime_value();
        let verdict = self.eval(home, refinement.condition);
        if is_policy_rule && verdict.is_opaque() {
            self.report_undecided(&verdict, (home, refinement.condition));
        }
        self.is_quiet = outer_quiet;
        (verdict.data == Data::Bool(false)).then(|| {
            match refinement
                .message
                .map(|message| self.eval(home, message).data)
            {
                Some(Data::Str(text)) => text,
                _ => "the condition is not met".into(),
            }
        })
    }
}
