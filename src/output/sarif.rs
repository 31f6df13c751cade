//! Diagnostics as SARIF 2.1.0, which code hosts and editors read.

use std::io::{self, Write};

use kit_lang::{Diagnostic, Edit, Span};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use crate::codes;
use crate::output::findings::Findings;
use crate::output::formats::write_json;

/// URL of the JSON schema.
const SCHEMA: &str = "https://json.schemastore.org/sarif-2.1.0.json";

/// Characters that are encoded in the path of a URI.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'/')
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// Writes the diagnostics of all files as one run.
pub(crate) fn write(all: &[Findings], out: &mut impl Write) -> io::Result<()> {
    let mut results = Vec::new();
    for findings in all {
        results.extend(
            findings
                .diagnostics
                .iter()
                .map(|found| result(findings, found)),
        );
        if findings.omitted > 0 {
            let text = format!("and {} more errors", findings.omitted);
            results.push(json!({
                "ruleId": codes::NOT_LISTED.as_str(),
                "level": "error",
                "message": { "text": text },
            }));
        }
    }
    let rules: Vec<codes::Page> = codes::all()
        .filter(|info| results.iter().any(|one| one["ruleId"] == info.code))
        .collect();
    for result in &mut results {
        if let Some(index) = rules.iter().position(|info| result["ruleId"] == info.code) {
            result["ruleIndex"] = json!(index);
        }
    }
    let log = json!({
        "$schema": SCHEMA,
        "version": "2.1.0",
        "runs": [{
            "tool": { "driver": {
                "name": "kitc",
                "version": env!("CARGO_PKG_VERSION"),
                "rules": rules.iter().map(rule).collect::<Vec<Value>>(),
            }},
            "columnKind": "unicodeCodePoints",
            "results": results,
        }],
    });
    write_json(out, &log)
}

/// Returns the SARIF rule of a code.
fn rule(info: &codes::Page) -> Value {
    json!({
        "id": info.code,
        "shortDescription": { "text": info.title },
        "help": { "text": info.page, "markdown": info.page },
    })
}

fn result(findings: &Findings, found: &Diagnostic) -> Value {
    let mut text = found.message.clone();
    if let Some(help) = &found.help {
        text.push_str(&format!("\nhelp: {help}"));
    }
    let mut result = json!({
        "ruleId": found.code.as_str(),
        "level": found.severity.as_str(),
        "message": { "text": text },
        "locations": [{ "physicalLocation": location_of(findings, found.span) }],
    });
    if !found.labels.is_empty() {
        let labels = found.labels.iter().enumerate();
        result["relatedLocations"] = labels
            .map(|(id, label)| {
                json!({
                    "id": id,
                    "message": { "text": label.message },
                    "physicalLocation": location_of(findings, label.span),
                })
            })
            .collect();
    }
    if let Some(fix) = &found.fix {
        // SARIF cannot mark a fix as unsafe. Viewers let the user review each fix.
        let changes: Vec<Value> = fix
            .edits
            .iter()
            .map(|edit| change(findings, edit))
            .collect();
        result["fixes"] =
            json!([{ "description": { "text": fix.title }, "artifactChanges": changes }]);
    }
    result
}

/// Returns the location of a span.
fn location_of(findings: &Findings, span: Span) -> Value {
    json!({ "artifactLocation": { "uri": uri(findings, span) }, "region": region(findings, span) })
}

fn region(findings: &Findings, span: Span) -> Value {
    let Some(source) = findings.sources.get(span.source) else {
        return json!({ "startLine": 1 });
    };
    let (start, end) = (
        source.position(span.start),
        source.position(span.end.max(span.start)),
    );
    json!({
        "startLine": start.line,
        "startColumn": start.column,
        "endLine": end.line,
        "endColumn": end.column,
    })
}

fn change(findings: &Findings, edit: &Edit) -> Value {
    json!({
        "artifactLocation": { "uri": uri(findings, edit.span) },
        "replacements": [{
            "deletedRegion": region(findings, edit.span),
            "insertedContent": { "text": edit.replacement },
        }],
    })
}

fn uri(findings: &Findings, span: Span) -> String {
    uri_of(findings.sources.name(span.source))
}

/// Converts the name of a source to a URI reference.
fn uri_of(name: &str) -> String {
    if name.starts_with("https://") {
        return name.to_owned();
    }
    let scheme = if name.starts_with('/') { "file://" } else { "" };
    format!("{scheme}{}", utf8_percent_encode(name, ENCODED))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_encoded() {
        assert_eq!(
            uri_of("clusters/a b%ü:1.kit"),
            "clusters/a%20b%25%C3%BC%3A1.kit"
        );
        assert_eq!(uri_of("/etc/kit/a.kit"), "file:///etc/kit/a.kit");
        assert_eq!(
            uri_of("https://example.com/a.kit?v=1"),
            "https://example.com/a.kit?v=1"
        );
        assert_eq!(uri_of("--set"), "--set");
    }
}
