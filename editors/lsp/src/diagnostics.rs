//! Conversion of compiler diagnostics to LSP diagnostics.

use std::collections::BTreeMap;

use kit_lang::{Diagnostic, Severity};
use lsp_types::{
    CodeDescription, Diagnostic as LspDiagnostic, DiagnosticRelatedInformation, DiagnosticSeverity,
    DiagnosticTag, NumberOrString, Uri,
};

use crate::pages::Pages;
use crate::program::Program;

/// The `source` field of every diagnostic.
const SOURCE: &str = "kitc";

/// Codes for unused code, which editors show faded.
const UNNECESSARY: [&str; 3] = ["KIT6001", "KIT6002", "KIT6003"];

/// Diagnostics of a document and its modules, grouped by file.
pub(crate) fn by_file(program: &Program, pages: &Pages) -> BTreeMap<Uri, Vec<LspDiagnostic>> {
    let mut all: BTreeMap<Uri, Vec<LspDiagnostic>> = BTreeMap::new();
    if let Some(subject) = program.url() {
        all.entry(subject.clone()).or_default();
    }
    for found in &program.found.diagnostics {
        // Show diagnostics without an openable file at the start of the document, so that they are
        // not lost.
        let place = program
            .urls
            .get(&found.span.source)
            .or_else(|| program.url());
        let Some(url) = place else { continue };
        all.entry(url.clone())
            .or_default()
            .push(to_lsp(found, program, pages));
    }
    all
}

/// Converts one diagnostic.
pub(crate) fn to_lsp(found: &Diagnostic, program: &Program, pages: &Pages) -> LspDiagnostic {
    let range = program.location(found.span).map(|location| location.range);
    let related: Vec<DiagnosticRelatedInformation> = found
        .labels
        .iter()
        .filter_map(|label| {
            let location = program.location(label.span)?;
            Some(DiagnosticRelatedInformation {
                location,
                message: label.message.clone(),
            })
        })
        .collect();
    let message = match &found.help {
        Some(help) => format!("{}\nhelp: {help}", found.message),
        None => found.message.clone(),
    };
    let code = found.code.as_str();
    LspDiagnostic {
        range: range.unwrap_or_default(),
        severity: Some(match found.severity {
            Severity::Error => DiagnosticSeverity::ERROR,
            Severity::Warning => DiagnosticSeverity::WARNING,
        }),
        code: Some(NumberOrString::String(code.to_owned())),
        code_description: pages.code(code).map(|href| CodeDescription { href }),
        source: Some(SOURCE.to_owned()),
        message,
        related_information: (!related.is_empty()).then_some(related),
        tags: UNNECESSARY
            .contains(&code)
            .then(|| vec![DiagnosticTag::UNNECESSARY]),
        data: None,
    }
}
