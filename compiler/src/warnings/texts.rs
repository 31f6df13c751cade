//! Names in strings that look like interpolations: `$name`, `{name}`.

use crate::codes;
use crate::hir::{Module, Program};
use crate::names::is_word_char;
use crate::report::Report;

pub(super) fn find(program: &Program, module: &Module, text: &str, report: &mut Report) {
    for (name, span) in &module.only_text {
        let span = span.in_source(module.source);
        let name = program.names.text(*name);
        let written = text.get(span.bytes()).unwrap_or_default();
        let rest = text.get(span.end as usize..).unwrap_or_default();
        let field = rest
            .strip_prefix('.')
            .map(|field| &field[..field.find(|c| !is_word_char(c)).unwrap_or(field.len())]);
        let field = field
            .filter(|field| !field.is_empty())
            .map_or_else(String::new, |field| format!(".{field}"));
        let message = format!("`{written}` is not replaced by a value");
        report.warn(
            codes::ONLY_TEXT,
            span,
            message,
            format!("use `${{{name}{field}}}`"),
        );
    }
}
