//! Comments that allow a warning in a line, with a reason: `# allow KIT6001: used by the next
//! release`.

use std::rc::Rc;

use kit_lang::{Diagnostic, NodeOrToken, Parse, Span, SyntaxKind, SyntaxToken, TextRange, to_u32};

use super::WARNINGS;
use crate::codes;
use crate::hir::{Allowance, Program, TextSpan};
use crate::report::{Report, suggest};
use crate::sources::line_start;

/// The start of such a comment after `#`.
const BEGINNING: &str = "allow KIT";

/// Returns the allowed warnings of a file.
pub(crate) fn allowances_in(text: &str, parsed: &Parse) -> Vec<Allowance> {
    if !text.contains(BEGINNING) {
        return Vec::new();
    }
    let tokens = parsed
        .syntax()
        .descendants_with_tokens()
        .filter_map(NodeOrToken::into_token);
    let comments = tokens.filter(|token| token.kind() == SyntaxKind::COMMENT);
    comments
        .flat_map(|token| in_comment(text, &token))
        .collect()
}

/// The codes in a comment.
fn in_comment(text: &str, token: &SyntaxToken) -> Vec<Allowance> {
    let (start, comment) = (u32::from(token.text_range().start()), token.text());
    let rest = comment.trim_start_matches('#').trim_start();
    if !rest.starts_with(BEGINNING) {
        return Vec::new();
    }
    let (codes, reason) = rest.split_once(':').unwrap_or((rest, ""));
    let line = allowed_text(text, token);
    let mut all = Vec::new();
    for word in codes
        .split([' ', ','])
        .skip(1)
        .filter(|word| !word.is_empty())
    {
        if !word.starts_with("KIT") {
            break;
        }
        // The word is a slice of the comment.
        let at = start + to_u32(word.as_ptr() as usize - comment.as_ptr() as usize);
        let span = TextSpan::at(at, word.len());
        let code = (Rc::from(word.trim_end()), span);
        all.push(Allowance {
            code,
            has_reason: !reason.trim().is_empty(),
            line,
        });
    }
    all
}

/// The text to which a comment applies: its line and all expressions that end there. If there is
/// nothing else in the line, the next line with code and all expressions that begin there.
fn allowed_text(text: &str, comment: &SyntaxToken) -> TextSpan {
    let at = usize::from(comment.text_range().start());
    let mut start = line_start(text, at);
    let is_alone = text[start..at].trim().is_empty();
    loop {
        let end = text[start..]
            .find('\n')
            .map_or(text.len(), |length| start + length + 1);
        let line = text[start..end].trim_start();
        if end < text.len() && (line.is_empty() || line.starts_with('#')) {
            start = end;
            continue;
        }
        if is_alone {
            let first = start + (text[start..end].len() - line.len());
            let end =
                largest_node(comment, false, first).map_or(end, |node| end.max(node.end().into()));
            return TextSpan {
                start: to_u32(start),
                end: to_u32(end),
            };
        }
        let start =
            largest_node(comment, true, at).map_or(start, |node| start.min(node.start().into()));
        return TextSpan {
            start: to_u32(start),
            end: to_u32(end),
        };
    }
}

/// The largest node that ends before a comment, or that begins at a position after it.
fn largest_node(comment: &SyntaxToken, before: bool, first: usize) -> Option<TextRange> {
    let tokens = std::iter::successors(Some(comment.clone()), |token| match before {
        true => token.prev_token(),
        false => token.next_token(),
    });
    let token = tokens.skip(1).find(|token| match before {
        true => !token.kind().is_trivia(),
        false => usize::from(token.text_range().start()) >= first,
    })?;
    let range = token.text_range();
    let is_same = |node: &kit_lang::SyntaxNode| match before {
        true => node.text_range().end() == range.end(),
        false => node.text_range().start() == range.start(),
    };
    token
        .parent_ancestors()
        .take_while(is_same)
        .last()
        .map(|node| node.text_range())
}

/// Removes the allowed warnings. Returns the comments that allow nothing.
pub(crate) fn allow<'p>(program: &'p Program, report: &mut Report) -> Vec<(Span, &'p Allowance)> {
    let files = program.modules.iter().filter(|module| !module.is_component);
    let all = Vec::from_iter(files.flat_map(|module| {
        module
            .allowances
            .iter()
            .map(|one| (one.code.1.in_source(module.source), one))
    }));
    let mut idle = all.clone();
    // The report may have dropped the warning that it allows.
    idle.retain(|(_, one)| !report.has_enough(&one.code.0));
    report.retain_warnings(|warning| {
        let allows = |(span, one): &(Span, &Allowance)| {
            // A warning about a given value can be allowed where the file uses the value.
            let mut places =
                std::iter::once(warning.span).chain(warning.labels.iter().map(|label| label.span));
            let line = one.line.start..one.line.end.max(one.line.start + 1);
            warning.code.as_str() == &*one.code.0
                && places.any(|place| place.source == span.source && line.contains(&place.start))
        };
        idle.retain(|one| !allows(one));
        !all.iter().any(allows)
    });
    idle
}

/// Removes the allowed warnings, and reports useless comments.
pub(super) fn check(program: &Program, report: &mut Report) {
    let idle = allow(program, report);
    for module in program.modules.iter().filter(|module| !module.is_component) {
        for one in module.allowances.iter().filter(|one| !one.has_reason) {
            let span = one.code.1.in_source(module.source);
            let message = format!("{} is allowed without a reason", one.code.0);
            let help = format!("add a reason: `# allow {}: …`", one.code.0);
            report.warn(codes::NO_REASON, span, message, help);
        }
    }
    for (span, one) in idle {
        let code = &*one.code.0;
        if code == codes::ADVICE.as_str() {
            // The warning may depend on parameters.
            continue;
        }
        report.push_with(|| {
            if WARNINGS.iter().any(|known| known.as_str() == code) {
                return Diagnostic::warning(
                    codes::ALLOWS_NOTHING,
                    span,
                    format!("there is no warning {code} in this line"),
                )
                .with_help(
                    "remove the comment; it belongs above the line with the warning, or at its end",
                );
            }
            let message = format!("`{code}` is not a warning");
            let error = Diagnostic::warning(codes::NO_SUCH_WARNING, span, message);
            suggest(
                error,
                code,
                WARNINGS.iter().map(|known| known.as_str()),
                "warnings",
            )
        });
    }
}
