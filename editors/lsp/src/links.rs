//! Document links to used modules.

use kit_lang::ast::{Use, UsePath};
use lsp_types::DocumentLink;

use crate::view::View;

pub(crate) fn links(view: &View) -> Option<Vec<DocumentLink>> {
    Some(
        view.file()
            .uses()
            .filter_map(|decl| link(view, &decl))
            .collect(),
    )
}

fn link(view: &View, decl: &Use) -> Option<DocumentLink> {
    let span = decl.path_span(view.source())?;
    let target = view
        .program
        .uses()
        .iter()
        .find(|name| name.span == span)
        .and_then(|name| view.program.declared(&name.symbol))
        .and_then(|declared| view.program.urls.get(&declared.source).cloned());
    let remote = || match decl.path() {
        Some(UsePath::Location(_)) => decl
            .path_text()
            .filter(|path| path.starts_with("https://"))?
            .parse()
            .ok(),
        _ => None,
    };
    Some(DocumentLink {
        range: view.range(span.start, span.end),
        target: Some(target.or_else(remote)?),
        tooltip: None,
        data: None,
    })
}
