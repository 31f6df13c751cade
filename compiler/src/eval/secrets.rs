//! Values of secrets. They are checked, and then replaced by their names.

use std::rc::Rc;

use kit_graph::SecretText;
use kit_lang::Diagnostic;

use super::{ErrorSite, Evaluator};
use crate::hir::{DefKind, Expr, Lit, Ty};
use crate::value::{Data, Value, write_scalar};
use crate::{codes, places};

impl Evaluator<'_> {
    /// Replaces each secret in a value by its name: the parameter and the path from there, such as
    /// `login.password` or `tokens[0]`.
    pub(crate) fn hide_secrets(
        &mut self,
        value: Value,
        ty: &Ty,
        path: &str,
        site: &ErrorSite,
    ) -> Value {
        let program = self.program;
        if !program.holds_secret(ty) || value.is_opaque() {
            return value;
        }
        let origin = value.origin;
        match (program.strip(ty), &value.data) {
            (Ty::Opt(_), Data::None) => value,
            (Ty::Opt(inner), _) => self.hide_secrets(value, inner, path, site),
            (Ty::Secret(inner), _) => self.hidden(value, inner, path, site),
            (Ty::List(element), Data::List(items)) => {
                let hide = |(index, item): (usize, &Value)| {
                    let site = site.inside(&places::element(index));
                    self.hide_secrets(item.clone(), element, &format!("{path}[{index}]"), &site)
                };
                Value::new(Data::list(items.iter().enumerate().map(hide)), origin)
            }
            (Ty::Map(of), Data::Map(entries)) => {
                let hide = |(key, entry): (&Rc<str>, &Value)| {
                    let site = site.inside(key);
                    (
                        key.clone(),
                        self.hide_secrets(entry.clone(), of, &format!("{path}[{key:?}]"), &site),
                    )
                };
                Value::new(Data::map(entries.iter().map(hide)), origin)
            }
            (Ty::Map(_), Data::Record(fields)) => {
                let map = Data::Map(Rc::new(self.as_entries(fields)));
                self.hide_secrets(Value::new(map, origin), ty, path, site)
            }
            (Ty::Record(record), Data::Record(fields)) => {
                let hide = |(name, field): &(_, Value)| {
                    let text = program.names.text(*name);
                    let ty = record.field(*name).map_or(&Ty::Error, |field| &field.ty);
                    (
                        *name,
                        self.hide_secrets(
                            field.clone(),
                            ty,
                            &format!("{path}.{text}"),
                            &site.inside(text),
                        ),
                    )
                };
                Value::new(Data::record(fields.iter().map(hide)), origin)
            }
            // A wrong type, which is reported already.
            _ => Value::error(origin),
        }
    }

    /// Replaces one secret. Messages about its value are dropped, because they may show it.
    fn hidden(&mut self, value: Value, inner: &Ty, path: &str, site: &ErrorSite) -> Value {
        let origin = value.origin;
        let outer = std::mem::take(self.report);
        // The condition of a type sees the text, so its queries may have it in their arguments.
        let lookups = std::mem::take(&mut self.lookups);
        let lookup_keys = std::mem::take(&mut self.lookup_keys);
        let checked = match self.program.secrecy.skips_conditions {
            true => value,
            false => self.convert(value, inner),
        };
        let is_valid = !std::mem::replace(self.report, outer).has_errors() && !checked.is_error();
        let span = self.error_span(site, origin);
        self.lookup_keys = lookup_keys;
        if !std::mem::replace(&mut self.lookups, lookups).is_empty() {
            let message = format!(
                "the type of the secret `{path}` has a condition that queries a data source"
            );
            let error = Diagnostic::error(codes::SECRET_USED, span, message);
            self.report
                .push(error.with_help("remove the query: it could reveal the secret"));
            return Value::error(origin);
        }
        if !is_valid {
            let reason = self
                .constant_message(inner)
                .map_or_else(String::new, |message| format!(": {message}"));
            self.report.error(
                site.code,
                span,
                format!("invalid value of the secret `{path}`{reason}"),
            );
            return Value::error(origin);
        }
        let mut text = String::new();
        if write_scalar(&checked.data, &mut text) {
            // A command that fails in a pipe gives an empty text, or only a line break.
            if text.trim().is_empty() && !self.lists_empty_string(inner) {
                let help = "check the file, variable or command that gives it; if it may be empty, declare it as `secret<string | \"\">`";
                let error =
                    Diagnostic::error(site.code, span, format!("the secret `{path}` is empty"));
                self.report.push(error.with_help(help));
                return Value::error(origin);
            }
            self.secrets.insert(path.to_owned(), SecretText::new(text));
        }
        Value::new(Data::secret(path), origin)
    }

    /// True if `""` is one of the alternatives of a type.
    fn lists_empty_string(&self, ty: &Ty) -> bool {
        match self.program.strip(ty) {
            Ty::Lit(Lit::Str(text)) => text.is_empty(),
            Ty::Union(alternatives) => alternatives.iter().any(|one| self.lists_empty_string(one)),
            _ => false,
        }
    }

    /// The message of the condition of a named type, if it does not contain the value.
    fn constant_message(&self, ty: &Ty) -> Option<&str> {
        let Ty::Alias(def) = ty else { return None };
        let DefKind::Type {
            refinement: Some(refinement),
            ..
        } = &self.program.def(*def).kind
        else {
            return None;
        };
        match self.program.expr(refinement.module, refinement.message?) {
            Expr::Str(text) => Some(text),
            _ => None,
        }
    }
}
