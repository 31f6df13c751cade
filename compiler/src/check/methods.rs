//! Methods of built-in types.

use kit_lang::Diagnostic;

use super::json::{JSON, text_type, without_notation};
use super::secrets::COMPUTED;
use super::{Checker, ValueContext};
use crate::hir::{ExprId, Program, Target, Ty};
use crate::names::Name;
use crate::report::suggest;
use crate::types::{base, general};
use crate::{codes, diagnostics};

/// The signature of a method.
pub(crate) struct Method {
    pub(crate) params: Vec<Ty>,
    pub(crate) result: Ty,
}

/// The names of the methods of a [`base`] type.
pub(crate) fn method_names(ty: &Ty) -> &'static [&'static str] {
    match ty {
        Ty::Int | Ty::Bytes | Ty::Duration => &["div", "max", "min", "mod"],
        Ty::Percent => &["of"],
        Ty::Cidr => &["contains", "host", "overlaps", "subnet"],
        Ty::Str => &[
            "contains",
            "ends_with",
            "is_time_zone",
            "is_http_url",
            "is_ssh_key",
            "is_age_recipient",
            "lower",
            "replace",
            "split",
            "starts_with",
            "trim",
            "upper",
        ],
        Ty::List(_) => &["distinct", "join", JSON, "reverse", "sum"],
        Ty::Map(_) => &["get", JSON],
        _ => &[],
    }
}

/// The signature of a method of a [`base`] type.
pub(crate) fn method_of(program: &Program, ty: &Ty, name: &str) -> Option<Method> {
    let (params, result) = match (ty, name) {
        (Ty::Int | Ty::Bytes | Ty::Duration, "div") => (vec![Ty::Int], ty.clone()),
        (Ty::Int | Ty::Bytes | Ty::Duration, "mod" | "min" | "max") => {
            (vec![ty.clone()], ty.clone())
        }
        (Ty::Percent, "of") => (vec![Ty::Int], Ty::Int),
        (Ty::Cidr, "contains") => (vec![Ty::Union([Ty::Ip, Ty::Cidr].into())], Ty::Bool),
        (Ty::Cidr, "overlaps") => (vec![Ty::Cidr], Ty::Bool),
        (Ty::Cidr, "host") => (vec![Ty::Int], Ty::Ip),
        (Ty::Cidr, "subnet") => (vec![Ty::Int, Ty::Int], Ty::Cidr),
        (Ty::Str, "contains" | "starts_with" | "ends_with") => (vec![Ty::Str], Ty::Bool),
        (Ty::Str, "is_time_zone" | "is_http_url" | "is_ssh_key" | "is_age_recipient") => {
            (vec![], Ty::Bool)
        }
        (Ty::Str, "lower" | "upper" | "trim") => (vec![], Ty::Str),
        (Ty::Str, "replace") => (vec![Ty::Str, Ty::Str], Ty::Str),
        (Ty::Str, "split") => (vec![Ty::Str], Ty::list(Ty::Str)),
        (Ty::List(element), "distinct") if !program.comparable(element, element) => return None,
        (Ty::List(_), "distinct" | "reverse") => (vec![], ty.clone()),
        (Ty::List(element), "join")
            if program.is_scalar(element) || matches!(**element, Ty::Error | Ty::Never) =>
        {
            (vec![Ty::Str], Ty::Str)
        }
        (Ty::List(element), "sum") if program.fits(element, &Ty::Int) => (vec![], Ty::Int),
        (Ty::Map(value), "get") => (vec![Ty::Str], Ty::Opt(value.clone())),
        (_, JSON) if without_notation(program, ty).is_none() => {
            (vec![], text_type(program.holds_secret(ty)))
        }
        _ => return None,
    };
    Some(Method { params, result })
}

impl Checker<'_> {
    pub(super) fn method(
        &mut self,
        expr: ExprId,
        receiver: ExprId,
        name: Name,
        name_start: u32,
        args: &[ExprId],
    ) -> Ty {
        let program = self.program;
        let text = program.names.text(name);
        let span = self.name_span(name, name_start);
        if text == JSON && args.is_empty() {
            program.record_use(span, Target::Method);
            return text_type(self.encoded(receiver));
        }
        let receiver_ty = self.infer(receiver);
        let receiver_ty = base(program.strip(&receiver_ty));
        let uses_secrets = match &receiver_ty {
            Ty::Secret(_) => true,
            Ty::List(element) => {
                matches!(text, "distinct" | "join" | "sum") && program.holds_secret(element)
            }
            _ => false,
        };
        let method = method_of(program, &receiver_ty, text).filter(|_| !uses_secrets);
        let Some(method) = method else {
            for arg in args {
                self.infer(*arg);
            }
            match &receiver_ty {
                Ty::Error => {}
                _ if uses_secrets => drop(self.secret_used(expr, span, COMPUTED)),
                Ty::Opt(_) | Ty::None => return self.field_of_none(receiver, text),
                other => {
                    let message =
                        format!("{} has no method `{text}`", program.show(&general(other)));
                    let error = Diagnostic::error(codes::UNKNOWN_METHOD, span, message);
                    let is_attribute = super::attributes_of(other)
                        .iter()
                        .any(|(known, _)| *known == text);
                    self.report.push(match is_attribute {
                        true => error.with_help(format!("use `.{text}` without parentheses")),
                        false => {
                            suggest(error, text, method_names(other).iter().copied(), "methods")
                        }
                    });
                }
            }
            return Ty::Error;
        };
        program.record_use(span, Target::Method);
        for (index, arg) in args.iter().enumerate() {
            match method.params.get(index) {
                Some(param) => self.check(*arg, param, ValueContext::Named(name)),
                None => drop(self.infer(*arg)),
            }
        }
        if method.params.len() != args.len() {
            let (expected, found) = (method.params.len(), args.len());
            return self.reject(expr, |span| {
                diagnostics::method_argument_count(span, text, expected..=expected, found)
            });
        }
        method.result
    }
}
