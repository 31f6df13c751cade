//! Strings and scripts, and names of values in them that are not replaced.

use kit_lang::ast::{self, AstNode as _};
use kit_lang::{SyntaxKind, SyntaxToken};

use super::{Resolver, TextSpan};
use crate::codes;
use crate::hir::{Binding, Expr, InScript, Piece, SymbolKind};
use crate::names::{Name, is_word_char};

impl Resolver<'_> {
    pub(super) fn string(&mut self, text: &ast::StringExpr) -> Expr {
        let plain = text.plain_text();
        if plain
            .as_ref()
            .is_none_or(|plain| plain.contains(['$', '{']))
        {
            for element in text.syntax().children_with_tokens() {
                let token = element
                    .into_token()
                    .filter(|token| token.kind() == SyntaxKind::STRING_TEXT);
                let names = token.map(|token| self.names_in(&token, true));
                self.built.only_text.extend(names.into_iter().flatten());
            }
        }
        if let Some(plain) = plain {
            let name = self.program.names.intern(&plain);
            return Expr::Str(self.program.names.shared(name));
        }
        let piece = |part| match part {
            ast::StringPart::Text(text) => Piece::Text(text.into()),
            ast::StringPart::Interpolation(inner) => {
                Piece::Value(self.expr_or_error(inner.expr(), Self::text_span(&inner)))
            }
        };
        Expr::Interpolation(text.parts().map(piece).collect())
    }

    pub(super) fn script(&mut self, script: &ast::Script, span: TextSpan) -> Expr {
        let text = script.content().text;
        if let Err(reason) = kit_graph::check_script(&text) {
            return self.fail(codes::SCRIPT_TEXT, span, reason.to_string(), None);
        }
        if let Some(token) = script.text() {
            let mut names = self.names_in(&token, false);
            names.retain(|(name, _)| !is_shell_variable(&text, self.program.names.text(*name)));
            for (name, read) in names {
                self.built.in_scripts.push(InScript {
                    name,
                    span: read,
                    script: span.start,
                });
            }
        }
        Expr::Script(text.into())
    }

    /// Names of values after a `$`, and in braces if `in_braces`. In a script, they can be shell
    /// variables.
    fn names_in(&self, token: &SyntaxToken, in_braces: bool) -> Vec<(Name, TextSpan)> {
        let text = token.text();
        let mut found = Vec::new();
        for (at, sign) in text.match_indices(['$', '{']) {
            if text[..at].ends_with(['\\', '$', '{']) || (sign == "{" && !in_braces) {
                continue;
            }
            let rest = text[at + 1..].trim_start_matches(['{', ' ']);
            let end = rest.find(|c| !is_word_char(c)).unwrap_or(rest.len());
            let is_closed = sign == "$" || rest[end..].trim_start().starts_with(['}', '.']);
            let Some(name) = self
                .program
                .names
                .find(&rest[..end])
                .filter(|name| is_closed && self.is_value(*name))
            else {
                continue;
            };
            // Avoids a second warning.
            self.used.borrow_mut().insert(name);
            let offset =
                |at: usize| u32::from(token.text_range().start()) + u32::try_from(at).unwrap_or(0);
            // With the closing braces of `{name}` and `{{ name }}`.
            let after = rest[end..].trim_start();
            let after = if sign == "{" && after.starts_with('}') {
                after.trim_start_matches('}')
            } else {
                &rest[end..]
            };
            found.push((
                name,
                TextSpan {
                    start: offset(at),
                    end: offset(text.len() - after.len()),
                },
            ));
        }
        found
    }

    fn is_value(&self, name: Name) -> bool {
        let is_value = |index: &u32| {
            matches!(
                self.kinds[*index as usize],
                SymbolKind::Param | SymbolKind::Let | SymbolKind::Resource | SymbolKind::Group
            )
        };
        matches!(self.built.by_name.get(&name), Some(Binding::Def(index)) if is_value(index))
            || self.is_variable(name)
    }
}

/// True if a script has a word such as `name=` or `for name in`: it sets the variable itself.
fn is_shell_variable(script: &str, name: &str) -> bool {
    script.match_indices(name).any(|(at, _)| {
        script[..at].ends_with([' ', '\t', '\n', ';', '('])
            && script[at + name.len()..].starts_with(['=', ' ', '\n', ';', '+'])
    })
}
