//! Calls of `file`.

use kit_lang::ast;

use super::{Found, Resolver};
use crate::files::FILE_FUNCTION;
use crate::hir::{Expr, SymbolKind, TextSpan};
use crate::{codes, diagnostics};

impl Resolver<'_> {
    /// True for a call of `file`, unless the program has its own function with this name.
    pub(super) fn reads_file(&self, call: &ast::CallExpr) -> bool {
        let Some(ast::Expr::Name(callee)) = call.callee() else {
            return false;
        };
        if callee
            .name()
            .is_none_or(|name| name.text() != FILE_FUNCTION)
        {
            return false;
        }
        let name = self.program.names.find(FILE_FUNCTION);
        let declared = name.and_then(|name| self.find(name));
        !matches!(
            declared,
            Some(Found::Def(_, SymbolKind::Fn | SymbolKind::Error))
        )
    }

    pub(super) fn file(&mut self, call: &ast::CallExpr, span: TextSpan) -> Expr {
        let args: Vec<ast::Expr> = call.args().collect();
        let path = match &args[..] {
            [ast::Expr::String(path)] => path.plain_text(),
            [_] => None,
            _ => {
                self.report.push(diagnostics::argument_count(
                    self.span(span),
                    FILE_FUNCTION,
                    ["path"],
                    1,
                    args.len(),
                ));
                return Expr::Error;
            }
        };
        let Some(path) = path else {
            let message = "the path of `file` must be a string literal without `${…}`";
            let help = "Kit reads files before it computes values; choose between files with `if` or `match`";
            return self.fail(
                codes::UNSUPPORTED,
                Self::text_span(&args[0]),
                message,
                Some(help),
            );
        };
        match self.program.files.get(&(self.built.source, path)) {
            Some(Some(file)) => Expr::File(file.clone()),
            Some(None) => Expr::Error,
            None => {
                let message =
                    "`file` is supported only in the file of a cluster, its modules and its tests";
                self.fail(codes::UNSUPPORTED, span, message, None)
            }
        }
    }
}
