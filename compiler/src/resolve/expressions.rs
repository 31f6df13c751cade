//! Expressions.

use kit_lang::ast::{self, LiteralValue, PatternAlternative};
use kit_lang::to_u32;

use super::data_sources::path_in_meta;
use super::{Found, Resolver, types};
use crate::hir::{Arm, DefRef, Expr, ExprId, Pattern, SymbolKind, Target, TextSpan};
use crate::{codes, diagnostics};

/// The maximum depth of an expression, including chains of operators and fields. Later passes are
/// recursive.
const MAX_EXPRESSION_DEPTH: u32 = 100;

/// Expressions.
impl Resolver<'_> {
    pub(super) fn expr(&mut self, expr: &ast::Expr) -> ExprId {
        let span = Self::text_span(expr);
        if self.depth >= MAX_EXPRESSION_DEPTH {
            let message = format!("the expression has more than {MAX_EXPRESSION_DEPTH} levels");
            self.fail(
                codes::TOO_MUCH,
                span,
                message,
                Some("name parts of it with `let`"),
            );
            return self.error_expr(span);
        }
        self.depth += 1;
        // Parentheses have no expression of their own.
        let id = match expr {
            ast::Expr::Paren(paren) => self.expr_or_error(paren.inner(), span),
            _ => {
                let expr = self.read_expr(expr, span);
                self.push(expr, span)
            }
        };
        self.depth -= 1;
        id
    }

    fn read_expr(&mut self, expr: &ast::Expr, span: TextSpan) -> Expr {
        match expr {
            ast::Expr::Literal(literal) => literal
                .value()
                .map_or(Expr::Error, |value| self.literal(value, span)),
            ast::Expr::String(text) => self.string(text),
            ast::Expr::Script(script) => self.script(script, span),
            ast::Expr::Name(name) => name.name().map_or(Expr::Error, |name| self.name(&name)),
            ast::Expr::Record(record) => Expr::Record(self.block(record.block()).into()),
            ast::Expr::List(list) => Expr::List(self.elements(&mut list.elements()).into()),
            ast::Expr::Paren(_) => Expr::Error,
            ast::Expr::Construct(construct) if construct.block().is_none() => Expr::Error,
            ast::Expr::Construct(construct) => {
                let expected = "a resource type or a component";
                let found = construct
                    .type_path()
                    .and_then(|path| self.type_path(&path, expected));
                let items = self.block(construct.block());
                match found {
                    Some((def, SymbolKind::ResourceType | SymbolKind::Component)) => {
                        Expr::Construct {
                            def,
                            items: items.into(),
                        }
                    }
                    Some((def, kind)) => self.wrong_definition(span, expected, def, kind),
                    None => Expr::Error,
                }
            }
            ast::Expr::Unary(unary) => {
                let operand = self.expr_or_error(unary.operand(), span);
                unary
                    .op()
                    .map_or(Expr::Error, |op| Expr::Unary { op, operand })
            }
            ast::Expr::Binary(binary) => {
                let left = self.expr_or_error(binary.left(), span);
                let right = self.expr_or_error(binary.right(), span);
                binary
                    .op()
                    .map_or(Expr::Error, |op| Expr::Binary { op, left, right })
            }
            ast::Expr::Field(field) => self.field_expr(field, None, span),
            ast::Expr::Call(call) if self.reads_file(call) => self.file(call, span),
            ast::Expr::Call(call) => self.call(call, span),
            ast::Expr::Index(index) => Expr::Index {
                base: self.expr_or_error(index.base(), span),
                index: self.expr_or_error(index.index(), span),
            },
            ast::Expr::With(with) => Expr::With {
                base: self.expr_or_error(with.base(), span),
                items: self.block(with.block()).into(),
            },
            ast::Expr::If(conditional) => Expr::If {
                condition: self.expr_or_error(conditional.condition(), span),
                then: self.expr_or_error(conditional.then_value(), span),
                otherwise: self.expr_or_error(conditional.else_value(), span),
            },
            ast::Expr::Match(matched) => Expr::Match {
                value: self.expr_or_error(matched.scrutinee(), span),
                arms: matched.arms().map(|arm| self.arm(&arm)).collect(),
            },
        }
    }

    fn arm(&mut self, arm: &ast::MatchArm) -> Arm {
        let span = Self::text_span(arm);
        let mut patterns = Vec::new();
        let mut is_rest = false;
        for alternative in arm
            .pattern()
            .into_iter()
            .flat_map(|pattern| pattern.alternatives())
        {
            match alternative {
                PatternAlternative::Value(value) => {
                    patterns.push(Pattern::Value(self.expr(&value)))
                }
                PatternAlternative::Rest(name) if name.text() == "_" => is_rest = true,
                PatternAlternative::Rest(name) => {
                    let span = Self::name_span(&name);
                    patterns.push(match types::scalar(name.text()) {
                        Some(ty) => Pattern::Type(ty, span),
                        None => {
                            let message = format!(
                                "expected a literal, a range, a scalar type or `_`, found `{}`",
                                name.text()
                            );
                            self.fail(codes::MATCH_ARMS, span, message, None);
                            Pattern::Value(self.error_expr(span))
                        }
                    });
                }
            }
        }
        if is_rest {
            patterns.clear();
        } else if patterns.is_empty() {
            patterns.push(Pattern::Value(self.error_expr(span)));
        }
        let value = self.expr_or_error(arm.value(), span);
        Arm {
            patterns,
            span,
            value,
        }
    }

    fn literal(&mut self, value: LiteralValue, span: TextSpan) -> Expr {
        let quantity = |quantity: u64, make: fn(i64) -> Expr| i64::try_from(quantity).map(make);
        let expr = match value {
            LiteralValue::None => Ok(Expr::None),
            LiteralValue::Bool(value) => Ok(Expr::Bool(value)),
            LiteralValue::Int(number) => Ok(Expr::Int(number)),
            LiteralValue::Ip(ip) => Ok(Expr::Ip(ip)),
            LiteralValue::Cidr(cidr) => Ok(Expr::Cidr(cidr)),
            LiteralValue::Bytes(bytes) => quantity(bytes, Expr::Bytes),
            LiteralValue::DurationMs(duration_ms) => quantity(duration_ms, Expr::Duration),
            LiteralValue::Percent(percent) => Ok(Expr::Percent(i64::from(percent))),
        };
        expr.unwrap_or_else(|_| {
            self.fail(codes::ARITHMETIC, span, "the value exceeds 64 bits", None)
        })
    }

    pub(super) fn name(&mut self, written: &ast::Name) -> Expr {
        let name = self.intern(written);
        if let Some(slot) = self.scope.iter().rposition(|(known, _)| *known == name) {
            let declared = self.scope[slot].1;
            if let Some((_, is_used)) = self.variables.get_mut(&declared) {
                *is_used = true;
            }
            self.record(
                written,
                Target::Variable {
                    module: self.module,
                    span: declared,
                },
            );
            return Expr::Local(to_u32(slot));
        }
        let found = self.find_definition(written, "a value");
        found.map_or(Expr::Error, |(def, kind)| {
            self.definition_as_value(def, kind, Self::name_span(written))
        })
    }

    /// The definition that a name refers to. Reports other names: `expected` is for the message.
    pub(super) fn find_definition(
        &mut self,
        written: &ast::Name,
        expected: &str,
    ) -> Option<(DefRef, SymbolKind)> {
        let name = self.intern(written);
        match self.find(name) {
            Some(Found::Def(def, kind)) => {
                self.record(written, Target::Def(def));
                return Some((def, kind));
            }
            Some(Found::Module(Some(_))) => {
                self.wrong_kind(
                    Self::name_span(written),
                    expected,
                    SymbolKind::Module,
                    written.text(),
                );
            }
            Some(Found::Module(None)) => {}
            None => self.undefined(written, name),
        }
        None
    }

    fn definition_as_value(&mut self, def: DefRef, kind: SymbolKind, span: TextSpan) -> Expr {
        if !self.check_visible(def, kind, span) {
            return Expr::Error;
        }
        match kind {
            SymbolKind::Param | SymbolKind::Resource | SymbolKind::Group if self.only_constants => {
                let path = self.path_of(def);
                self.report.push(diagnostics::not_visible(
                    self.span(span),
                    false,
                    (kind, &path),
                    None,
                ));
                Expr::Error
            }
            SymbolKind::Param | SymbolKind::Let | SymbolKind::Resource | SymbolKind::Group => {
                Expr::Def(def)
            }
            _ => self.wrong_definition(span, "a value", def, kind),
        }
    }

    /// `a.b` is a definition of a module, a data source, or a field of a value. With `args`, it
    /// is called.
    fn field_expr(
        &mut self,
        field: &ast::FieldExpr,
        args: Option<Vec<ExprId>>,
        span: TextSpan,
    ) -> Expr {
        let (Some(base), Some(written)) = (field.base(), field.field()) else {
            return Expr::Error;
        };
        if let Some(path) = path_in_meta(field) {
            return self.data_source(&path, args, span);
        }
        if let Some(module) = self.module_of(&base) {
            let found = module.and_then(|module| self.find_in_module(module, &written));
            let at = Self::name_span(&written);
            return found.map_or(Expr::Error, |(def, kind)| match args {
                Some(args) => self.call_of(def, kind, args, at),
                None => self.definition_as_value(def, kind, at),
            });
        }
        let base = self.expr(&base);
        self.access(base, &written, args)
    }

    /// A field of `base`, or with `args` a call of its method.
    pub(super) fn access(
        &mut self,
        base: ExprId,
        written: &ast::Name,
        args: Option<Vec<ExprId>>,
    ) -> Expr {
        let (name, name_start) = (self.intern(written), Self::name_span(written).start);
        match args {
            Some(args) => Expr::CallMethod {
                base,
                name,
                name_start,
                args: args.into(),
            },
            None => Expr::Field {
                base,
                name,
                name_start,
            },
        }
    }

    /// The module that an expression names. `Some(None)` if the module was not found.
    fn module_of(&self, expr: &ast::Expr) -> Option<Option<u16>> {
        let ast::Expr::Name(name) = expr else {
            return None;
        };
        let written = name.name()?;
        let name = self.program.names.find(written.text())?;
        if self.is_variable(name) {
            return None;
        }
        match self.find(name)? {
            Found::Module(module) => {
                if let Some(module) = module {
                    self.record(&written, Target::Module(module));
                }
                Some(module)
            }
            Found::Def(..) => None,
        }
    }

    fn call(&mut self, call: &ast::CallExpr, span: TextSpan) -> Expr {
        let args: Vec<ExprId> = call.args().map(|arg| self.expr(&arg)).collect();
        match call.callee() {
            Some(ast::Expr::Name(name)) => {
                let Some(written) = name.name() else {
                    return Expr::Error;
                };
                let at = Self::name_span(&written);
                let name = self.intern(&written);
                if self.is_variable(name) {
                    return self.wrong_kind(at, "a function", SymbolKind::Variable, written.text());
                }
                let found = self.find_definition(&written, "a function");
                found.map_or(Expr::Error, |(def, kind)| self.call_of(def, kind, args, at))
            }
            Some(ast::Expr::Field(field)) => self.field_expr(&field, Some(args), span),
            _ => self.fail(
                codes::WRONG_PLACE,
                span,
                "only functions and methods can be called",
                None,
            ),
        }
    }

    fn call_of(&mut self, def: DefRef, kind: SymbolKind, args: Vec<ExprId>, at: TextSpan) -> Expr {
        if kind == SymbolKind::Fn {
            return Expr::CallFn {
                function: def,
                args: args.into(),
            };
        }
        self.wrong_definition(at, "a function", def, kind)
    }
}
