//! Variables of scripts.

use std::rc::Rc;

use kit_lang::Diagnostic;

use super::Evaluator;
use crate::hir::{ExprId, Item};
use crate::value::{Data, ResourceKind, RuntimeValue, Script, Value, ValueMap};
use crate::{codes, diagnostics};

/// The maximum number of variables of a script.
pub(super) const MAX_VARIABLES: usize = 1_000;

impl<'a> Evaluator<'a> {
    /// Sets variables of a script, or of each part of a joined script.
    pub(super) fn script_with(
        &mut self,
        module: u16,
        expr: ExprId,
        script: &Script,
        items: &'a [Item],
    ) -> Result<Data, Value> {
        let mut new = ValueMap::default();
        self.entries(module, items, &mut new)?;
        if script.parts.is_empty() {
            return self.set_variables(script, new).map(Data::Script);
        }
        let parts = script.parts.iter();
        let parts = parts.map(|part| self.set_variables(part, new.clone()));
        let parts: Vec<_> = parts.collect::<Result<_, _>>()?;
        Ok(self.script_of_parts(module, expr, &parts).data)
    }

    /// Returns the name of a secret in `value` that the standard library reads from the operator's computer.
    fn credential_in<'v>(&self, value: &'v Value) -> Option<&'v str> {
        value
            .pieces()
            .iter()
            .find_map(|piece| match piece.as_runtime()? {
                RuntimeValue::Secret(name) if self.program.is_credential(name) => Some(&**name),
                _ => None,
            })
    }

    fn set_variables(&mut self, script: &Script, new: ValueMap) -> Result<Rc<Script>, Value> {
        let mut variables = script.variables.clone();
        for (name, value) in new {
            if value.is_error() {
                return Err(value);
            }
            let span = self.origin_span(value.origin);
            let error = if holds_nul(&value) {
                let message =
                    format!("the value of `{name}` has a NUL character, which no shell supports");
                Some(Diagnostic::error(codes::SCRIPT_VALUE, span, message))
            } else if let Some(field) = field_of_member(&value) {
                let message = format!(
                    "`{field}` cannot be a script variable: it changes when Kit replaces its machine or volume"
                );
                let help = "use the member's `ip`, which never changes. A script can ask its own machine for other values";
                Some(Diagnostic::error(codes::SCRIPT_VALUE, span, message).with_help(help))
            } else if let Some(secret) = self.credential_in(&value) {
                let message = format!(
                    "`{secret}` cannot be a script variable: it is the operator's credential for the provider"
                );
                let help = "declare a parameter of type `secret<string>`, and give it a credential of its own";
                Some(Diagnostic::error(codes::SCRIPT_VALUE, span, message).with_help(help))
            } else if variables.len() >= MAX_VARIABLES {
                Some(Diagnostic::error(
                    codes::TOO_MUCH,
                    span,
                    format!("more than {MAX_VARIABLES} script variables"),
                ))
            } else {
                // The checker has checked constant names.
                diagnostics::script_variable_name(&name, span)
            };
            if let Some(error) = error {
                self.report.push(error);
                return Err(Value::error(value.origin));
            }
            variables.insert(name, value);
        }
        Ok(Rc::new(Script {
            variables,
            ..Script::new(script.text.clone())
        }))
    }
}

/// Returns the first runtime field of a member's machine or volume in `value`.
fn field_of_member(value: &Value) -> Option<&str> {
    value
        .pieces()
        .iter()
        .find_map(|piece| match piece.as_runtime()? {
            RuntimeValue::Field(resource, address)
                if matches!(resource.kind, ResourceKind::Machine | ResourceKind::Volume) =>
            {
                Some(address.as_str())
            }
            _ => None,
        })
}

fn holds_nul(value: &Value) -> bool {
    value
        .pieces()
        .iter()
        .any(|piece| matches!(&piece.data, Data::Str(text) if text.contains('\0')))
}
