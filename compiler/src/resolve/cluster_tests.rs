//! `test` declarations.

use std::rc::Rc;

use kit_lang::ast::{self, TestItem};

use super::Resolver;
use crate::diagnostics;
use crate::hir::{TestDecl, TestLet, TextSpan};

/// The only field of a test.
const FAILS_WITH: &str = "fails_with";

impl Resolver<'_> {
    pub(super) fn test(&mut self, test: &ast::Test) -> Option<TestDecl> {
        let written = test.name()?;
        let name_span = Self::text_span(&written);
        let name = self.test_name(&written, name_span);
        let parameters = self.block(test.given());
        let mut lets = Vec::new();
        let mut items = Vec::new();
        let mut fails_with = None;
        // A test has no order: its variables come first.
        for item in test.items() {
            if let TestItem::Let(declared) = item {
                lets.extend(self.test_let(&declared));
            }
        }
        for item in test.items() {
            match item {
                TestItem::Let(_) => {}
                TestItem::Require(require) => items.push(self.require(&require)),
                TestItem::For(repeated) => items.push(self.for_block(&repeated)),
                TestItem::If(conditional) => items.push(self.if_block(&conditional)),
                TestItem::Field(_) if self.built.errors.touches(test) => {}
                TestItem::Field(field) => self.test_field(&field, &mut fails_with),
            }
        }
        Some(TestDecl {
            name: name?,
            name_span,
            parameters,
            lets,
            items,
            fails_with,
        })
    }

    fn test_name(&mut self, written: &ast::StringExpr, span: TextSpan) -> Option<Rc<str>> {
        let Some(text) = written.plain_text().filter(|text| !text.trim().is_empty()) else {
            self.error(span, diagnostics::invalid_test_name);
            return None;
        };
        if let Some(first) = self.built.tests.iter().find(|other| *other.name == *text) {
            let first = self.span(first.name_span);
            self.error(span, |at| diagnostics::test_twice(at, first, &text));
            return None;
        }
        Some(Rc::from(text))
    }

    fn test_let(&mut self, declared: &ast::Let) -> Option<TestLet> {
        let written = declared.name()?;
        let ty = declared.ty().map(|ty| self.read_type(&ty));
        let value = self.expr_or_error(declared.value(), Self::text_span(declared));
        self.enter(&written);
        Some(TestLet {
            name: self.intern(&written),
            ty,
            value,
        })
    }

    fn test_field(&mut self, field: &ast::Field, fails_with: &mut Option<(Rc<str>, TextSpan)>) {
        let span = Self::text_span(field);
        let Some(key) = field
            .key()
            .filter(|_| !self.built.errors.touches(field))
            .and_then(|key| key.plain_text())
        else {
            return;
        };
        let (at, Some(value)) = (self.span(span), field.value()) else {
            return;
        };
        if key != FAILS_WITH {
            self.report
                .push(|names| diagnostics::unknown_test_field(names, at, &key, FAILS_WITH));
            return;
        }
        if let Some((_, first)) = fails_with {
            let first = self.span(*first);
            self.report
                .push(|_| diagnostics::field_twice(at, first, FAILS_WITH));
            return;
        }
        let text = match value {
            ast::Expr::String(text) => text.plain_text().filter(|text| !text.trim().is_empty()),
            _ => None,
        };
        match text {
            Some(text) => *fails_with = Some((Rc::from(text), span)),
            None => self
                .report
                .push(|_| diagnostics::invalid_expected_error(at, FAILS_WITH)),
        }
    }
}
