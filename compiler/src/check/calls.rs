//! Calls of functions and data sources.

use super::{Checker, ValueContext};
use crate::hir::{DefKind, DefRef, ExprId, FnParam, MetaPath, Ty};
use crate::{codes, diagnostics};

impl Checker<'_> {
    pub(super) fn call(&mut self, expr: ExprId, function: DefRef, args: &[ExprId]) -> Ty {
        let program = self.program;
        let DefKind::Fn { params, ret, .. } = &program.def(function).kind else {
            return Ty::Error;
        };
        // Checks the body, to find cycles of calls.
        let inferred = self.def_type(function, Some(self.expr_span(expr)));
        self.arguments(expr, &program.path_of(function), params, args);
        ret.clone().unwrap_or(inferred)
    }

    fn arguments(&mut self, expr: ExprId, name: &str, params: &[FnParam], args: &[ExprId]) {
        for (param, arg) in params.iter().zip(args) {
            self.check(*arg, &param.ty, ValueContext::Named(param.name));
        }
        for extra in args.iter().skip(params.len()) {
            self.infer(*extra);
        }
        if args.len() < required(params) || args.len() > params.len() {
            self.argument_count(expr, name, params, args.len());
        }
    }

    fn argument_count(&mut self, call: ExprId, name: &str, params: &[FnParam], found: usize) -> Ty {
        let program = self.program;
        let names = params.iter().map(|param| program.names.text(param.name));
        self.reject(call, |span| {
            diagnostics::argument_count(span, name, names, required(params), found)
        })
    }

    /// Checks the default values of the parameters of a function or a data source.
    pub(super) fn param_defaults(&mut self, params: &[FnParam]) {
        for param in params {
            if let Some(default) = param.default {
                self.check(default, &param.ty, ValueContext::Named(param.name));
            }
        }
    }

    pub(super) fn data_source(
        &mut self,
        expr: ExprId,
        path: &MetaPath,
        args: Option<&[ExprId]>,
    ) -> Ty {
        let program = self.program;
        let Some((params, ty)) = program.meta_signature(path) else {
            return Ty::Error;
        };
        let name = format!("meta.{}", program.meta_name(path));
        match (params, args) {
            (None, None) => {}
            (None, Some(_)) => {
                return self.fail(
                    codes::BAD_ARGUMENTS,
                    expr,
                    format!("`{name}` has no arguments"),
                    Some("remove the parentheses"),
                );
            }
            (Some(params), Some(args)) => self.arguments(expr, &name, params, args),
            (Some(params), None) => return self.argument_count(expr, &name, params, 0),
        }
        ty.clone()
    }
}

/// Returns the number of arguments that a call needs. Parameters before a required one are
/// required, too.
fn required(params: &[FnParam]) -> usize {
    let last = params.iter().rposition(|param| param.default.is_none());
    last.map_or(0, |last| last + 1)
}
