//! Fields, members, rules and loops in a block.

use kit_lang::ast::{self, FieldKey};
use kit_lang::to_u32;

use super::Resolver;
use crate::diagnostics;
use crate::hir::{Expr, ForItem, IfItem, Item, MemberDecl, MemberId, RequireDecl, TextSpan};
use crate::names::FxIndexMap;

/// Items in braces and brackets.
impl Resolver<'_> {
    pub(super) fn block(&mut self, block: Option<ast::Block>) -> Vec<Item> {
        let Some(block) = block else {
            return vec![Item::Error];
        };
        let mut items = Vec::new();
        for item in block.items() {
            items.push(match item {
                ast::Item::Field(field) => self.field(&field),
                ast::Item::Member(member) => self.member(&member),
                ast::Item::For(repeated) => self.for_block(&repeated),
                ast::Item::If(conditional) => self.if_block(&conditional),
                ast::Item::Require(require) => self.require(&require),
            });
        }
        if self.built.errors.hides_items_of(&block) {
            items.push(Item::Error);
        }
        self.remove_duplicate_fields(&mut items);
        items
    }

    fn remove_duplicate_fields(&mut self, items: &mut Vec<Item>) {
        let mut seen = FxIndexMap::default();
        items.retain(|item| {
            let Some((name, span, _)) = item.as_field() else {
                return true;
            };
            let first = *seen.entry(name).or_insert(span);
            if first != span {
                self.conflict(name, span, first, diagnostics::field_twice);
            }
            first == span
        });
    }

    pub(super) fn field(&mut self, field: &ast::Field) -> Item {
        let Some(key) = field.key() else {
            return Item::Error;
        };
        let has_error = self.built.errors.touches(field);
        match key {
            // If only the value has an error, the rest of the block can be checked.
            FieldKey::Name(written) if !has_error || field.has_sign() => Item::Field {
                name: self.intern(&written),
                span: Self::name_span(&written),
                value: self.value_of(field.value(), field),
            },
            FieldKey::String(key) if !has_error => {
                let key = self.expr(&ast::Expr::String(key));
                Item::Entry {
                    key,
                    value: self.value_of(field.value(), field),
                }
            }
            _ => Item::Error,
        }
    }

    fn member(&mut self, member: &ast::Member) -> Item {
        let (id, span) = match member.id() {
            None => return Item::Error,
            Some(FieldKey::Name(written)) => (
                MemberId::Name(self.intern(&written)),
                Self::name_span(&written),
            ),
            Some(FieldKey::String(text)) => {
                let span = Self::text_span(&text);
                let id = self.expr(&ast::Expr::String(text));
                match &self.built.exprs[id.0 as usize] {
                    Expr::Str(text) => (
                        MemberId::Name(self.program.names.intern(&text.clone())),
                        span,
                    ),
                    _ => (MemberId::Computed(id), span),
                }
            }
        };
        Item::Member(Box::new(MemberDecl {
            id,
            span,
            items: self.block(member.block()),
        }))
    }

    pub(super) fn require(&mut self, require: &ast::Require) -> Item {
        let is_advice = require.is_advice();
        if is_advice && !self.built.is_schema() {
            let keyword = TextSpan::at(Self::text_span(require).start, "prefer".len());
            self.report
                .push(diagnostics::only_in_std(self.span(keyword), "prefer"));
            return Item::Error;
        }
        let condition = self.value_of(require.condition(), require);
        let message = require
            .message()
            .filter(|_| !self.built.errors.touches(require))
            .map(|message| self.expr(&message));
        Item::Require(Box::new(RequireDecl {
            is_advice,
            condition,
            message,
        }))
    }

    pub(super) fn for_block(&mut self, repeated: &ast::For) -> Item {
        self.for_item(repeated, |resolver| resolver.block(repeated.block()))
    }

    pub(super) fn if_block(&mut self, conditional: &ast::If) -> Item {
        let condition = self.value_of(conditional.condition(), conditional);
        if self.scope.is_empty() {
            self.conditions
                .insert(Self::text_span(conditional), condition);
        }
        let items = self.block(conditional.block());
        if self.built.errors.is_cut_short(conditional) {
            return Item::Error;
        }
        Item::If(Box::new(IfItem { condition, items }))
    }

    fn for_item(
        &mut self,
        repeated: &ast::For,
        resolve: impl FnOnce(&mut Self) -> Vec<Item>,
    ) -> Item {
        let span = Self::text_span(repeated);
        let iterated = self.value_of(repeated.iterable(), repeated);
        let slot = to_u32(self.scope.len());
        let names: Vec<ast::Name> = repeated.names().collect();
        for name in names.iter().take(2) {
            self.enter(name);
        }
        if names.is_empty() {
            // A syntax error. The evaluator needs the slot.
            let unnamed = self.program.names.intern("");
            self.scope.push((unnamed, span));
        }
        let pair = names.len() > 1;
        let condition = repeated.condition().map(|condition| self.expr(&condition));
        let items = resolve(self);
        self.scope.truncate(slot as usize);
        Item::For(Box::new(ForItem {
            slot,
            pair,
            iterated,
            condition,
            items,
        }))
    }

    /// The elements of a list.
    pub(super) fn elements(
        &mut self,
        elements: &mut dyn Iterator<Item = ast::Element>,
    ) -> Vec<Item> {
        let element = |element| match element {
            ast::Element::Expr(value) => Item::Element(self.value_of(Some(value.clone()), &value)),
            ast::Element::For(repeated) => self.for_item(&repeated, |resolver| {
                resolver.elements(
                    &mut repeated
                        .element_block()
                        .into_iter()
                        .flat_map(|block| block.elements()),
                )
            }),
            ast::Element::If(conditional) => {
                let condition =
                    self.expr_or_error(conditional.condition(), Self::text_span(&conditional));
                let block = conditional.element_block();
                let items =
                    self.elements(&mut block.into_iter().flat_map(|block| block.elements()));
                Item::If(Box::new(IfItem { condition, items }))
            }
        };
        elements.map(element).collect()
    }
}
