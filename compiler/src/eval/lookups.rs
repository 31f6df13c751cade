//! Data sources. The evaluator records the queries, and never performs them.

use std::fmt::Write as _;

use kit_graph::Value as GraphValue;
use kit_lang::{Diagnostic, Span};

use super::{ErrorSite, Evaluator};
use crate::disclosure::{is_local, is_sent, refused};
use crate::hir::{Expr, ExprId, FnParam, MetaKind, MetaPath};
use crate::inputs::Answer;
use crate::value::{Data, Origin, OriginKind, Unknown, Value};
use crate::{codes, convert};

/// A query of a data source.
#[derive(Debug, Clone)]
pub(crate) struct PendingLookup {
    pub(crate) path: MetaPath,
    /// The arguments, with default values.
    pub(crate) args: Vec<(String, GraphValue)>,
    pub(crate) span: Span,
    pub(crate) answered: bool,
    /// The answer, unless it is secret.
    pub(crate) data: Option<GraphValue>,
}

impl Evaluator<'_> {
    pub(super) fn lookup(
        &mut self,
        module: u16,
        expr: ExprId,
        path: &MetaPath,
        args: Option<&[ExprId]>,
        origin: Origin,
    ) -> Value {
        let program = self.program;
        let Some((params, ty)) = program.meta_signature(path) else {
            return Value::error(origin);
        };
        let (key, argument_values) = match self.lookup_key(module, expr, path, params, args, origin)
        {
            Ok(evaluated) => evaluated,
            Err(result) => return result,
        };
        let origin = Origin {
            kind: OriginKind::Lookup,
            ..origin
        };
        let answer = self.answers.and_then(|answers| answers.get(&key));
        let is_secret = program.is_secret(ty);
        if is_secret && answer.is_some_and(|answer| answer.span.is_some()) {
            let help = "remove it: snapshots can be shared, and no value depends on a secret";
            let message = || format!("the snapshot has the secret `{key}`");
            return self.fail(codes::SECRET_IN_SNAPSHOT, module, expr, message, Some(help));
        }
        let value = answer.map(|answer| self.read_answer(module, expr, path, &key, answer, origin));
        let data = match &value {
            Some(value) if !is_secret => value
                .first_unresolved()
                .is_none()
                .then(|| convert::to_stored(program, value, ty, &|value| self.to_graph(value))),
            _ => None,
        };
        self.lookup_keys.insert((module, expr.0), key.clone());
        let span = program.expr_span(module, expr);
        self.lookups
            .entry(key.clone())
            .or_insert_with(|| PendingLookup {
                path: path.clone(),
                args: argument_values,
                span,
                answered: value.is_some(),
                data,
            });
        let site_at = |span| ErrorSite::new(codes::METADATA_TYPE, codes::METADATA_TYPE, Some(span));
        if is_secret {
            let name = format!("meta.{key}");
            return match value {
                Some(value) => self.hide_secrets(value, ty, &name, &site_at(span)),
                None => Value::new(Data::secret(name), origin),
            };
        }
        let Some(value) = value else {
            return Value::new(Data::Unknown(Unknown::Lookup(module, expr)), origin);
        };
        let span = answer.and_then(|answer| answer.span).unwrap_or(span);
        let declared = program
            .meta_entry(path)
            .map(|entry| program.span(path.module, entry.span));
        let parts = answer.and_then(|answer| answer.parts.clone());
        let site = ErrorSite {
            parts,
            declared,
            ..site_at(span)
        };
        self.coerce(value, ty, &site)
    }

    /// Evaluates the arguments of a lookup, and returns its key and their values. If an argument is
    /// unknown or wrong, the error is the value of the whole lookup.
    fn lookup_key(
        &mut self,
        module: u16,
        expr: ExprId,
        path: &MetaPath,
        params: Option<&[FnParam]>,
        args: Option<&[ExprId]>,
        origin: Origin,
    ) -> Result<(String, Vec<(String, GraphValue)>), Value> {
        let program = self.program;
        let mut key = program.meta_name(path);
        let is_of_pages = key.split('.').next() == Some(PAGES);
        let mut argument_values: Vec<(String, GraphValue)> = Vec::new();
        let Some(params) = params else {
            return Ok((key, argument_values));
        };
        let args = args.unwrap_or_default();
        let mut argument_texts: Vec<String> = Vec::new();
        for (index, param) in params.iter().enumerate() {
            let default = param
                .default
                .map(|default| self.default_value(path.module, default, &param.ty));
            let value = match (args.get(index), &default) {
                (Some(arg), _) => self.eval(module, *arg),
                (None, Some(default)) => default.clone(),
                (None, None) => return Err(Value::error(origin)),
            };
            if let Some(open) = value.first_unresolved() {
                let open = open.clone();
                if let Some(found) =
                    self.sends_local_data(path, &open, program.expr_span(module, expr))
                {
                    self.report
                        .push_of(self.cause(module, expr), found.code, found.span, |_| found);
                    return Err(Value::error(origin));
                }
                return Err(self.undecided(module, expr, open, origin));
            }
            if value.has_runtime_value() {
                return Err(self.runtime_value_used(module, *args.get(index).unwrap_or(&expr)));
            }
            let name = program.names.text(param.name).to_owned();
            let is_default = default.is_some_and(|default| default.data == value.data);
            let lowered = self.to_graph(&value);
            if !is_default {
                let text = key_text(&lowered, is_of_pages);
                argument_texts.push(if param.default.is_some() {
                    format!("{name} = {text}")
                } else {
                    text
                });
            }
            argument_values.push((name, lowered));
        }
        let _ = write!(key, "({})", argument_texts.join(", "));
        Ok((key, argument_values))
    }

    /// The error of a request with an argument that depends on local data.
    fn sends_local_data(
        &self,
        path: &MetaPath,
        argument: &Value,
        span: Span,
    ) -> Option<Diagnostic> {
        let Data::Unknown(Unknown::Lookup(module, expr)) = argument.data else {
            return None;
        };
        let Expr::Meta(unknown, _) = self.program.expr(module, expr) else {
            return None;
        };
        let (path, unknown) = (
            self.program.meta_name(path),
            self.program.meta_name(unknown),
        );
        (is_sent(&path) && is_local(&unknown))
            .then(|| refused(&path, &format!("`meta.{unknown}`"), span))
    }

    /// Converts an answer to the declared type.
    fn read_answer(
        &mut self,
        module: u16,
        expr: ExprId,
        path: &MetaPath,
        key: &str,
        answer: &Answer,
        origin: Origin,
    ) -> Value {
        let program = self.program;
        let Some((entry, MetaKind::Value { ty, .. })) =
            program.meta_entry(path).map(|entry| (entry, &entry.kind))
        else {
            return Value::error(origin);
        };
        let problems = match convert::from_input(program, &answer.value, ty, origin, false) {
            Ok(value) => return value,
            Err(problems) => problems,
        };
        let query_span = program.expr_span(module, expr);
        let declared = program.span(path.module, entry.span);
        let type_name = program.show(ty);
        let subject = format!("meta.{key}");
        let at = answer.span.unwrap_or(query_span);
        let found = if program.is_secret(ty) {
            // A secret is not shown.
            vec![Diagnostic::error(
                codes::METADATA_TYPE,
                at,
                format!("`{subject}`: expected {type_name}"),
            )]
        } else {
            problems.into_diagnostics(codes::METADATA_TYPE, answer.parts.as_ref(), at, &subject)
        };
        for mut found in found {
            if answer.span.is_none() && !answer.by.is_empty() {
                found.message.push_str(&format!(" (from {})", answer.by));
            }
            let at = found.span;
            self.report.push(|_| {
                found
                    .with_label(declared, "declared here")
                    .maybe_label((at != query_span).then_some((query_span, "used here")))
            });
        }
        Value::error(origin)
    }
}

/// The data source whose arguments are URLs.
const PAGES: &str = "http";

/// The length of the digest of a hidden query string.
const DIGITS: usize = 16;

/// An argument in the key of a query. Graphs and snapshots contain the key, so the query string of
/// a URL is replaced by a digest: it may be an access key.
fn key_text(value: &GraphValue, is_of_pages: bool) -> String {
    if is_of_pages
        && let GraphValue::String(text) = value
        && let Some((page, rest)) = text.find(['?', '#']).map(|at| text.split_at(at))
    {
        let digest = kit_graph::sha256_hex(rest.as_bytes());
        let digits = digest.rsplit(':').next().unwrap_or_default();
        let short_url = format!("{page}?…{}", &digits[..DIGITS.min(digits.len())]);
        return key_text(&GraphValue::String(short_url), false);
    }
    serde_json::to_string(value).unwrap_or_default()
}
