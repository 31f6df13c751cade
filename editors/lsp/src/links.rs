//! Document links to used modules, and to the files of `file("…")`.

use kit_compiler::FilePath;
use kit_lang::ast::{Use, UsePath};
use lsp_types::DocumentLink;

use crate::view::View;

pub(crate) fn links(view: &View) -> Option<Vec<DocumentLink>> {
    let modules = view.file().uses().filter_map(|decl| link(view, &decl));
    let files = kit_compiler::file_paths(view.source(), view.text(), &view.root());
    let files = files.iter().filter_map(|file| file_link(view, file));
    Some(modules.chain(files).collect())
}

fn file_link(view: &View, file: &FilePath) -> Option<DocumentLink> {
    let source = view
        .program
        .sources
        .linked_file(view.source(), &file.path)?;
    Some(DocumentLink {
        range: view.range(file.span.start, file.span.end),
        target: Some(view.program.urls.get(&source)?.clone()),
        tooltip: None,
        data: None,
    })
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
