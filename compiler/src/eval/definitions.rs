//! Values of definitions, and conditions after `where`.

use std::rc::Rc;

use kit_lang::Diagnostic;

use super::{ErrorSite, Evaluator, InputValue, Mode, ParamBinding, Slot, Task};
use crate::codes;
use crate::hir::{DefKind, DefRef, Expr, ExprId, ExprRef, Refinement};
use crate::report::DiagnosticExt as _;
use crate::types::{FieldTy, Ty};
use crate::value::{Data, Origin, OriginKind, RuntimeValue, Unknown, Value, show_value};

impl Evaluator<'_> {
    /// The value of a parameter, constant or output. The value of a resource is its configuration,
    /// or a map of configurations.
    pub(crate) fn def_value(&mut self, def: DefRef) -> Value {
        match &self.slots[def.module as usize][def.index as usize] {
            Slot::Done(value) => return value.clone(),
            Slot::Open => {
                self.cycle(Task::Def(def));
                return Value::new(Data::Error, Self::def_origin(def));
            }
            Slot::New => {}
        }
        self.slots[def.module as usize][def.index as usize] = Slot::Open;
        self.begin(Task::Def(def));
        let outer_context = self.isolate(def.module);
        let value = self.compute_def(def);
        self.restore(outer_context);
        self.end();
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
                if let Some(index) = program.instance_index(def.module) {
                    return self.instance_param(index, def);
                }
                if let Some(test_value) = self
                    .given_by_test
                    .get(&def.index)
                    .copied()
                    .filter(|_| def.module == 0)
                {
                    return self.param_of_test(def, test_value);
                }
                if let Some(binding) = self.params.get(&def.index).filter(|_| def.module == 0) {
                    return self.param_of_input(def, binding, ty, refinement.as_ref());
                }
                self.unset_param(def, *default, ty, refinement.as_ref())
            }
            DefKind::Let { ty, value } | DefKind::Output { ty, value } => {
                let value = self.eval(def.module, *value);
                match ty {
                    Some(ty) => self.coerce(value, ty, &ErrorSite::default()),
                    None => value,
                }
            }
            DefKind::Resource { value } => {
                let value = self.eval(def.module, *value);
                // A record of configurations is a map.
                match &value.data {
                    Data::Record(fields) => {
                        let named = |(name, field): &(_, Value)| {
                            (program.names.shared(*name), field.clone())
                        };
                        Value::new(
                            Data::Map(Rc::new(fields.iter().map(named).collect())),
                            value.origin,
                        )
                    }
                    _ => value,
                }
            }
            _ => Value::new(Data::Error, Self::def_origin(def)),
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
        let name = program.names.text(program.def(def).name);
        let value = match &binding.value {
            InputValue::Known(value) => value.clone(),
            InputValue::Written(module, value) => {
                let origin = Origin {
                    kind: OriginKind::Param,
                    module: 0,
                    index: def.index,
                };
                Value {
                    origin,
                    ..self.eval(*module, *value)
                }
            }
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
        if let Ty::Secret(_) = program.strip(ty) {
            let name = program.names.shared(program.def(def).name);
            if default.is_none() && self.mode == Mode::Check {
                return Value::new(Data::Unknown(Unknown::Param(def)), Self::def_origin(def));
            }
            // No value depends on a secret, so tests use placeholders.
            if default.is_none() && self.in_test && def.module == 0 {
                return Value::new(
                    Data::Runtime(Rc::new(RuntimeValue::Secret(name))),
                    Self::def_origin(def),
                );
            }
        }
        match default {
            Some(default) => {
                let value = self.eval(def.module, default);
                let site = ErrorSite::default();
                let value = self.coerce(value, ty, &site);
                let value = self.refined(
                    value,
                    refinement,
                    &site,
                    program.names.text(program.def(def).name),
                );
                self.as_default(value)
            }
            None if self.mode == Mode::Check => {
                Value::new(Data::Unknown(Unknown::Param(def)), Self::def_origin(def))
            }
            None if matches!(program.strip(ty), Ty::Opt(_)) => {
                let absent = Value::new(Data::None, Self::def_origin(def));
                let name = program.names.text(program.def(def).name);
                self.refined(absent, refinement, &ErrorSite::default(), name)
            }
            None => {
                let name = program.names.text(program.def(def).name);
                let (span, type_name) = (program.def_span(def), program.show(ty));
                self.report.push(|_| {
                    let help = match program.strip(ty) {
                        Ty::Secret(_) => format!("use --secret {name}=@FILE"),
                        _ => format!("use --set {name}=… ({type_name}), or --params FILE"),
                    };
                    Diagnostic::error(
                        codes::PARAM_MISSING,
                        span,
                        format!("missing parameter `{name}`"),
                    )
                    .with_help(help)
                });
                Value::new(Data::Error, Self::def_origin(def))
            }
        }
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
        let value = self.default_value(default, &field.ty);
        self.refined(
            value,
            field.refinement.as_ref(),
            &ErrorSite::default(),
            self.program.names.text(field.name),
        )
    }

    /// The default value of a field or an argument. It is a constant and evaluated once.
    pub(super) fn default_value(&mut self, default: ExprRef, ty: &Ty) -> Value {
        let default = ExprRef {
            module: self.home(default.module),
            ..default
        };
        let key = (default.module, default.expr);
        if let Some(value) = self.defaults.get(&key) {
            return value.clone();
        }
        let outer_context = self.isolate(default.module);
        let value = self.eval(default.module, default.expr);
        let value = self.coerce(value, ty, &ErrorSite::default());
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
        if value.first_unresolved().is_some() || matches!(value.data, Data::Runtime(_)) {
            return value;
        }
        let outer = std::mem::replace(&mut self.base, self.stack.len());
        self.stack.push(value.clone());
        let home = self.home(refinement.module);
        let outer_quiet = self.is_quiet;
        self.is_quiet |= value.has_runtime_value();
        let is_met = !matches!(
            self.eval(home, refinement.condition).data,
            Data::Bool(false)
        );
        self.is_quiet = outer_quiet;
        let message = match refinement
            .message
            .filter(|_| !is_met)
            .map(|message| self.eval(home, message).data)
        {
            Some(Data::Str(text)) => text,
            _ => "the condition is not met".into(),
        };
        self.stack.truncate(self.base);
        self.base = outer;
        if is_met {
            return value;
        }
        let span = site.span.unwrap_or_else(|| self.origin_span(value.origin));
        let condition = self.program.span(refinement.module, refinement.span);
        let is_own = !self.program.module(refinement.module).is_std;
        let value_text = show_value(self.program, &value);
        let Origin {
            kind,
            module,
            index,
        } = value.origin;
        let is_computed = kind == OriginKind::Expr
            && matches!(
                self.program.expr(module, ExprId(index)),
                Expr::Binary { .. }
            );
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
                .maybe_label(is_own.then(|| (condition, "condition".to_owned())))
        });
        Value::new(Data::Error, value.origin)
    }
}
