//! Unused names.

use kit_lang::{Diagnostic, Span};

use crate::codes;
use crate::hir::{Module, Program, SymbolKind};
use crate::report::Report;

/// Reports unused names. In a module, only names that begin with `_` are reported: other files can
/// use the others.
pub(super) fn find(
    program: &Program,
    module: &Module,
    text: &str,
    is_root: bool,
    report: &mut Report,
) {
    for unused in &module.unused {
        let name = program.names.text(unused.name);
        let span = unused.span.in_source(module.source);
        let message = format!("unused {} `{name}`", unused.kind.name());
        match unused.kind {
            SymbolKind::Module => {
                let warning = Diagnostic::warning(codes::UNUSED_MODULE, span, message)
                    .with_help("remove the line");
                report.push(match whole_line(text, span) {
                    Some(line) => warning.with_fix(line, "", true),
                    None => warning,
                });
            }
            SymbolKind::Variable if name.starts_with('_') => {}
            SymbolKind::Variable => {
                let help = format!("if this is intended, rename it to `_{name}`");
                report.warn(codes::UNUSED_VARIABLE, span, message, help);
            }
            _ if !is_root && !module.is_component && !name.starts_with('_') => {}
            _ => report.warn(codes::UNUSED, span, message, "remove it, or use it"),
        }
    }
}

/// The whole line of a `use` declaration, unless it has a comment.
fn whole_line(text: &str, path: Span) -> Option<Span> {
    let start = text
        .get(..path.start as usize)?
        .rfind('\n')
        .map_or(0, |newline| newline + 1);
    let end = text
        .get(start..)?
        .find('\n')
        .map_or(text.len(), |length| start + length + 1);
    let line = text.get(start..end)?.trim();
    if !line.starts_with("use ") || line.contains('#') {
        return None;
    }
    Some(Span::from_bytes(path.source, start..end))
}
