//! Data sources. The evaluator records the queries, and never performs them.

use std::fmt::Write as _;

use kit_graph::Value as GraphValue;
use kit_lang::{Diagnostic, Span};

use super::{ErrorSite, Evaluator};
use crate::disclosure::{is_local, is_sent, refused};
use crate::hir::{Expr, ExprId, FnParam, MetaPath, Ty};
use crate::inputs::Answer;
use crate::places::Places;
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
        if is_secret && answer.is_some_and(|answer| answer.places.is_some()) {
            let help = "remove it: snapshots can be shared, and no value depends on a secret";
            let message = format!("the snapshot has the secret `{key}`");
            return self.fail(codes::SECRET_IN_SNAPSHOT, module, expr, message, Some(help));
        }
        let span = program.expr_span(module, expr);
        let places = answer.and_then(|answer| answer.places.clone());
        let value = answer.map(|answer| self.read_answer(answer, (path, ty), &key, span, origin));
        let data = match &value {
            Some(value) if !is_secret => value
                .first_unresolved()
                .is_none()
                .then(|| self.to_stored(value, ty)),
            _ => None,
        };
        self.lookup_keys.insert((module, expr.0), key.clone());
        self.lookups
            .entry(key.clone())
            .or_insert_with(|| PendingLookup {
                path: path.clone(),
                args: argument_values,
                span,
                answered: value.is_some(),
                data,
            });
        let site = ErrorSite {
            code: codes::METADATA_TYPE,
            places: places.or(Some(Places::at(span))),
        };
        if is_secret {
            let name = format!("meta.{key}");
            return match value {
                Some(value) => self.hide_secrets(value, ty, &name, &site),
                None => Value::new(Data::secret(name), origin),
            };
        }
        let Some(value) = value else {
            return Value::new(Data::Unknown(Unknown::Lookup(module, expr)), origin);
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
                let source = program.meta_name(path);
                return Err(
                    match self.local_source(&open).filter(|_| is_sent(&source)) {
                        Some(local) => self.reject(codes::LOCAL_DATA_SENT, module, expr, |span| {
                            refused(&source, &format!("`meta.{local}`"), span)
                        }),
                        None => self.undecided(module, expr, open, origin),
                    },
                );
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

    /// The data source of this machine that an unknown argument depends on.
    fn local_source(&self, argument: &Value) -> Option<String> {
        let Data::Unknown(Unknown::Lookup(module, expr)) = argument.data else {
            return None;
        };
        let Expr::Meta(path, _) = self.program.expr(module, expr) else {
            return None;
        };
        Some(self.program.meta_name(path)).filter(|source| is_local(source))
    }

    /// Converts an answer to the type of its data source. `query` is the place of the lookup.
    fn read_answer(
        &mut self,
        answer: &Answer,
        (path, ty): (&MetaPath, &Ty),
        key: &str,
        query: Span,
        origin: Origin,
    ) -> Value {
        let program = self.program;
        let problems = match convert::from_input(program, &answer.value, ty, origin, false) {
            Ok(value) => return value,
            Err(problems) => problems,
        };
        let declared = program
            .meta_entry(path)
            .map(|entry| program.span(path.module, entry.span));
        let subject = format!("meta.{key}");
        let places = answer.places.clone().unwrap_or(Places::at(query));
        let errors = if program.is_secret(ty) {
            // A secret is not shown.
            let message = format!("`{subject}`: expected {}", program.show(ty));
            vec![Diagnostic::error(
                codes::METADATA_TYPE,
                places.span,
                message,
            )]
        } else {
            problems.into_diagnostics(codes::METADATA_TYPE, &places, &subject)
        };
        for mut error in errors {
            if answer.places.is_none() && !answer.by.is_empty() {
                error.message.push_str(&format!(" (from {})", answer.by));
            }
            let used = (error.span != query).then_some((query, "used here"));
            self.report.push(
                error
                    .maybe_label(declared.map(|span| (span, "declared here")))
                    .maybe_label(used),
            );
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
