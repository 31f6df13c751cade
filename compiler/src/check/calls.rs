//! Calls of functions and data sources.

use super::{Checker, ValueContext};
use crate::diagnostics;
use crate::hir::{DefKind, DefRef, ExprId, FnParam, MetaKind, MetaPath};
use crate::types::Ty;

impl Checker<'_> {
    pub(super) fn call(
        &mut self,
        module: u16,
        expr: ExprId,
        function: DefRef,
        args: &[ExprId],
    ) -> Ty {
        let program = self.program;
        let DefKind::Fn { params, ret, .. } = &program.def(function).kind else {
            return Ty::Error;
        };
        // Checks the body, to find cycles of calls.
        let inferred = self.def_type(function, Some((module, expr)));
        self.arguments(module, expr, &program.path_of(function), params, args);
        ret.clone().unwrap_or(inferred)
    }

    fn arguments(
        &mut self,
        module: u16,
        expr: ExprId,
        name: &str,
        params: &[FnParam],
        args: &[ExprId],
    ) {
        for (param, arg) in params.iter().zip(args) {
            self.check(module, *arg, &param.ty, ValueContext::Named(param.name));
        }
        for extra in args.iter().skip(params.len()) {
            self.infer(module, *extra);
        }
        // Parameters before a required one are required, too.
        let required = params
            .iter()
            .rposition(|param| param.default.is_none())
            .map_or(0, |last| last + 1);
        if args.len() < required || args.len() > params.len() {
            let span = self.program.expr_span(module, expr);
            let names = params
                .iter()
                .map(|param| self.program.names.text(param.name));
            self.report
                .push(|_| diagnostics::argument_count(span, name, names, args.len()));
            self.mark_error(module, expr);
        }
    }

    pub(super) fn data_source(
        &mut self,
        module: u16,
        expr: ExprId,
        path: &MetaPath,
        args: Option<&[ExprId]>,
    ) -> Ty {
        let program = self.program;
        let Some(MetaKind::Value { params, ty, .. }) =
            program.meta_entry(path).map(|entry| &entry.kind)
        else {
            return Ty::Error;
        };
        let name = format!("meta.{}", program.meta_name(path));
        match (params, args) {
            (None, None) => {}
            (None, Some(_)) => {
                let span = program.expr_span(module, expr);
                self.report
                    .push(|_| diagnostics::data_source_called(span, &name));
                return Ty::Error;
            }
            (Some(params), Some(args)) => self.arguments(module, expr, &name, params, args),
            (params, args) => {
                let names = params
                    .iter()
                    .flatten()
                    .map(|param| program.names.text(param.name));
                let span = program.expr_span(module, expr);
                self.report.push(|_| {
                    diagnostics::argument_count(span, &name, names, args.map_or(0, <[_]>::len))
                });
                return Ty::Error;
            }
        }
        ty.clone()
    }
}
