//! Formats diagnostics for people. The only module that uses miette.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::sync::Arc;

use kit_lang::{Diagnostic, Severity, Source, SourceId, Span};
use miette::{
    GraphicalReportHandler, GraphicalTheme, LabeledSpan, MietteDiagnostic, MietteError,
    MietteSpanContents, SourceCode, SourceSpan, SpanContents,
};

use crate::output::findings::Findings;
use crate::output::printable::{printable, same_length_printable};

/// Width of the output in columns. It is fixed, so that logs and terminals show the same text.
const WIDTH: usize = 120;

/// Maximum length of a source line. Of longer lines only the part around the position is shown.
const MAX_LINE_BYTES: usize = 160;

/// Number of bytes of a long line that are shown before the position.
const BYTES_BEFORE: usize = 60;

/// Prints all diagnostics, and the number of those beyond the limit.
pub(crate) fn render(findings: &Findings, color: bool, out: &mut impl Write) -> io::Result<()> {
    let theme = if color {
        GraphicalTheme::unicode()
    } else {
        GraphicalTheme::unicode_nocolor()
    };
    let handler = GraphicalReportHandler::new_themed(theme)
        .with_width(WIDTH)
        .with_context_lines(0)
        .with_links(false)
        .without_syntax_highlighting();
    let mut texts = BTreeMap::new();
    for (index, diagnostic) in findings.diagnostics.iter().enumerate() {
        if index > 0 {
            writeln!(out)?;
        }
        let spans = diagnostic.labels.iter().map(|label| label.span);
        for span in spans.chain([diagnostic.span]) {
            if let Some(source) = findings.sources.get(span.source) {
                texts
                    .entry(span.source)
                    .or_insert_with(|| Arc::new(Text::new(source)));
            }
        }
        for (source, report) in reports(diagnostic, &texts) {
            let Some(text) = texts.get(&source) else {
                continue;
            };
            let report = miette::Report::new(report).with_source_code(Arc::clone(text));
            let mut drawing = String::new();
            if handler
                .render_report(&mut drawing, report.as_ref())
                .is_err()
            {
                // Writing to a String does not fail. If it does, print the message without the
                // source.
                drawing = format!("{}: {report}\n", diagnostic.code);
            }
            for line in drawing.trim_start_matches('\n').lines() {
                writeln!(out, "{}", line.trim_end())?;
            }
        }
    }
    if findings.omitted > 0 {
        writeln!(out, "\nand {} more errors", findings.omitted)?;
    }
    Ok(())
}

/// Returns the reports of a diagnostic, each with its file: one for its position, and one for each
/// label that does not fit into it.
fn reports(
    diagnostic: &Diagnostic,
    texts: &BTreeMap<SourceId, Arc<Text>>,
) -> Vec<(SourceId, MietteDiagnostic)> {
    let place = |span: Span| texts.get(&span.source)?.place(span);
    let home = diagnostic.span.source;
    let mut message = printable(&diagnostic.message).into_owned();
    let mut labels = Vec::new();
    if let Some(span) = place(diagnostic.span) {
        let text = (!diagnostic.labels.is_empty()).then(|| "here".to_owned());
        labels.push(LabeledSpan::new_with_span(text, span));
    } else if let Some(Text(source)) = texts.get(&home).map(Arc::as_ref)
        && !message.contains(&source.name)
    {
        // Without a line to show, the message names the file.
        message = format!("{}: {message}", source.name);
    }
    let mut reports = Vec::new();
    for label in &diagnostic.labels {
        let message = printable(&label.message).into_owned();
        let together = label.span.source == home
            && !labels.is_empty()
            && texts
                .get(&home)
                .is_some_and(|text| !text.is_long(label.span) && !text.is_long(diagnostic.span));
        match place(label.span) {
            Some(span) if together => labels.push(LabeledSpan::new_with_span(Some(message), span)),
            span => {
                let advice = MietteDiagnostic::new(message)
                    .with_severity(miette::Severity::Advice)
                    .with_labels(span.map(LabeledSpan::underline));
                reports.push((label.span.source, advice));
            }
        }
    }
    // Overlapping underlines are hard to read. A label within the position is enough.
    let is_shown_by = |place: &LabeledSpan, label: &LabeledSpan| {
        let end = |span: &LabeledSpan| span.offset() + span.len();
        place.offset() <= label.offset() && end(label) <= end(place) && label.len() < place.len()
    };
    if let [place, others @ ..] = labels.as_slice()
        && others.iter().any(|label| is_shown_by(place, label))
    {
        labels.remove(0);
    }
    // The heading of an excerpt has the position of the primary label.
    if let Some(first) = labels.first_mut() {
        *first =
            LabeledSpan::new_primary_with_span(first.label().map(str::to_owned), *first.inner());
    }
    let main = MietteDiagnostic {
        message,
        code: Some(diagnostic.code.to_string()),
        severity: Some(match diagnostic.severity {
            Severity::Error => miette::Severity::Error,
            Severity::Warning => miette::Severity::Warning,
        }),
        help: diagnostic
            .help
            .as_deref()
            .map(|help| printable(help).into_owned()),
        url: None,
        labels: Some(labels),
    };
    reports.insert(0, (home, main));
    reports
}

/// A file whose control characters are replaced by others of the same length.
struct Text(Source);

impl Text {
    fn new(source: &Source) -> Self {
        let mut text = same_length_printable(&source.text).into_owned();
        // A position may be the end of the file, so the text needs a newline there.
        if !text.is_empty() && !text.ends_with('\n') {
            text.push('\n');
        }
        Self(Source::new(source.id, printable(&source.name), text))
    }

    /// Returns start and end of the line at an offset, without the line end.
    fn line(&self, at: usize) -> (usize, usize) {
        let text = &self.0.text;
        let at = text.floor_char_boundary(at);
        let start = text[..at].rfind('\n').map_or(0, |end| end + 1);
        let line = text[start..].lines().next().unwrap_or_default();
        (start, start + line.len())
    }

    fn is_long(&self, span: Span) -> bool {
        let (start, end) = self.line(span.start as usize);
        end - start > MAX_LINE_BYTES
    }

    /// Returns the part of a span that is underlined, within its first line.
    fn place(&self, span: Span) -> Option<SourceSpan> {
        if self.0.text.is_empty() {
            return None;
        }
        let (line_start, line_end) = self.line(span.start as usize);
        let (shown_start, shown_end) = self.window(span.start as usize, line_start, line_end);
        let start = self
            .0
            .text
            .floor_char_boundary((span.start as usize).clamp(shown_start, shown_end));
        let end = self
            .0
            .text
            .floor_char_boundary((span.end as usize).clamp(start, shown_end));
        // An empty span is shown as one column.
        Some((start, (end - start).max(1)).into())
    }

    /// Returns the part of a line that is shown around an offset.
    fn window(&self, at: usize, line_start: usize, line_end: usize) -> (usize, usize) {
        if line_end - line_start <= MAX_LINE_BYTES {
            return (line_start, line_end);
        }
        let start = self
            .0
            .text
            .floor_char_boundary(at.saturating_sub(BYTES_BEFORE).clamp(line_start, line_end));
        let end = self
            .0
            .text
            .floor_char_boundary((start + MAX_LINE_BYTES).min(line_end));
        (start, end)
    }
}

impl SourceCode for Text {
    fn read_span<'a>(
        &'a self,
        span: &SourceSpan,
        _before: usize,
        _after: usize,
    ) -> Result<Box<dyn SpanContents<'a> + 'a>, MietteError> {
        let (line_start, line_end) = self.line(span.offset());
        let (start, mut end) = self.window(span.offset(), line_start, line_end);
        if span.offset() + span.len() > end + 1 {
            // Several positions in short lines, shown together.
            end = self.line(span.offset() + span.len()).1;
        }
        let position = self
            .0
            .position(u32::try_from(span.offset()).unwrap_or(u32::MAX));
        // The end of the line can be a position too.
        if self.0.text.as_bytes().get(end) == Some(&b'\r') {
            end += 1;
        }
        if self.0.text.as_bytes().get(end) == Some(&b'\n') {
            end += 1;
        }
        let lines = self.0.text[start..end]
            .trim_end_matches('\n')
            .bytes()
            .filter(|byte| *byte == b'\n')
            .count();
        Ok(Box::new(MietteSpanContents::new_named(
            self.0.name.clone(),
            &self.0.text.as_bytes()[start..end],
            (start, end - start).into(),
            position.line as usize - 1,
            position.column as usize - 1,
            lines + 1,
        )))
    }
}
