//! Diagnostics as SARIF 2.1.0, which code scanning services and editors read.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use crate::codes;
use crate::output::json_diagnostics::{Edit, Entry, Location};

/// URL of the JSON schema.
const SCHEMA: &str = "https://json.schemastore.org/sarif-2.1.0.json";

/// Characters that are encoded in the path of a URI.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'/')
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// Returns a log with one run. Its rules are the pages of the codes that occur.
pub(super) fn log(entries: &[Entry<'_>]) -> Value {
    let pages = codes::all().filter(|page| entries.iter().any(|entry| entry.code == page.code));
    json!({
        "$schema": SCHEMA,
        "version": "2.1.0",
        "runs": [{
            "tool": { "driver": {
                "name": "kitc",
                "version": env!("CARGO_PKG_VERSION"),
                "rules": Vec::from_iter(pages.map(rule)),
            }},
            "columnKind": "unicodeCodePoints",
            "results": Vec::from_iter(entries.iter().map(result)),
        }],
    })
}

fn rule(page: codes::Page) -> Value {
    json!({
        "id": page.code,
        "shortDescription": { "text": page.title },
        "help": { "text": page.page, "markdown": page.page },
    })
}

fn result(entry: &Entry<'_>) -> Value {
    let mut text = entry.message.clone();
    text.extend(entry.help.map(|help| format!("\nhelp: {help}")));
    let labels = entry.labels.iter().enumerate().map(|(id, label)| {
        json!({
            "id": id,
            "message": { "text": label.message },
            "physicalLocation": location(&label.place),
        })
    });
    // SARIF cannot mark a fix as unsafe. Viewers let the user review each fix.
    let fixes = entry.fix.iter().map(|fix| {
        json!({
            "description": { "text": fix.title },
            "artifactChanges": Vec::from_iter(fix.edits.iter().map(change)),
        })
    });
    json!({
        "ruleId": entry.code,
        "level": entry.severity,
        "message": { "text": text },
        "locations": [{ "physicalLocation": location(&entry.place) }],
        "relatedLocations": Vec::from_iter(labels),
        "fixes": Vec::from_iter(fixes),
    })
}

fn location(place: &Location<'_>) -> Value {
    json!({ "artifactLocation": { "uri": uri_of(place.file) }, "region": region(place) })
}

fn region(place: &Location<'_>) -> Value {
    json!({
        "startLine": place.line,
        "startColumn": place.column,
        "endLine": place.end_line,
        "endColumn": place.end_column,
    })
}

fn change(edit: &Edit<'_>) -> Value {
    json!({
        "artifactLocation": { "uri": uri_of(edit.place.file) },
        "replacements": [{
            "deletedRegion": region(&edit.place),
            "insertedContent": { "text": edit.replacement },
        }],
    })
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
