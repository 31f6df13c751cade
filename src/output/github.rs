//! Diagnostics as GitHub workflow commands, one per line. GitHub shows them as annotations.

use crate::output::json_diagnostics::{Entry, Label};

/// Returns the workflow command for a diagnostic.
pub(super) fn command(entry: Entry<'_>) -> String {
    let mut text = entry.message;
    for Label { place, message } in entry.labels {
        text += &format!(
            "\n{}:{}:{}: {message}",
            place.file, place.line, place.column
        );
    }
    text.extend(entry.help.map(|help| format!("\nhelp: {help}")));
    let place = entry.place;
    let mut properties = format!(
        "file={},line={},endLine={}",
        property(place.file),
        place.line,
        place.end_line
    );
    // GitHub accepts columns only within one line.
    if place.line == place.end_line {
        // `endColumn` is inclusive.
        let last = place.end_column.saturating_sub(1).max(place.column);
        properties += &format!(",col={},endColumn={last}", place.column);
    }
    format!(
        "::{} {properties},title={}::{}",
        entry.severity,
        entry.code,
        data(&text)
    )
}

/// Escapes the message of a command.
fn data(text: &str) -> String {
    text.replace('%', "%25")
        .replace('\r', "%0D")
        .replace('\n', "%0A")
}

/// Escapes a property, which ends at a comma or a colon.
fn property(text: &str) -> String {
    data(text).replace(':', "%3A").replace(',', "%2C")
}

#[cfg(test)]
mod tests {
    use kit_lang::{Diagnostic, Span};

    use super::*;
    use crate::codes;
    use crate::output::findings::Findings;
    use crate::output::json_diagnostics::entries;

    #[test]
    fn no_text_of_a_file_ends_a_command_or_begins_one() {
        let mut findings = Findings::default();
        let source = findings.sources.add("a,b:c%.kit", "let a = 1\nlet ü = 2\n");
        let span = Span {
            source,
            start: 14,
            end: 16,
        };
        let found = Diagnostic::error(codes::NOT_FOUND, span, "50% of `x`\r\n::error::no")
            .with_label(
                Span {
                    source,
                    start: 0,
                    end: 3,
                },
                "first",
            )
            .with_help("a: b, c");
        findings.diagnostics.push(found);
        let line = command(entries(&findings).next().unwrap());
        assert_eq!(
            line,
            "::error file=a%2Cb%3Ac%25.kit,line=2,endLine=2,col=5,endColumn=5,title=KIT0001::\
             50%25 of `x`%0D%0A::error::no%0Aa,b:c%25.kit:1:1: first%0Ahelp: a: b, c"
        );
    }
}
