//! Document links to used modules.

use kit_lang::ast::{Decl, UsePath};
use lsp_types::{DocumentLink, DocumentLinkParams};

use crate::server::RequestError;
use crate::state::State;
use crate::view::View;

pub(crate) fn links(
    state: &mut State,
    params: DocumentLinkParams,
) -> Result<Option<Vec<DocumentLink>>, RequestError> {
    let view = View::new(state, &params.text_document.uri)?;
    let mut all = Vec::new();
    for decl in view.file().declarations() {
        let Decl::Use(decl) = decl else { continue };
        let Some(span) = decl.path_span(view.source()) else {
            continue;
        };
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
        let Some(target) = target.or_else(remote) else {
            continue;
        };
        all.push(DocumentLink {
            range: view.range(span.start, span.end),
            target: Some(target),
            tooltip: None,
            data: None,
        });
    }
    Ok(Some(all))
}
