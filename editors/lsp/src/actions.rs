//! Code actions: the fixes that diagnostics suggest.

use kit_lang::Diagnostic;
use lsp_types::{
    CodeAction, CodeActionKind, CodeActionOrCommand, CodeActionParams, TextEdit, WorkspaceEdit,
};

use crate::diagnostics::to_lsp;
use crate::pages::Pages;
use crate::program::Program;
use crate::server::Reply;
use crate::state::State;
use crate::view::View;

pub(crate) fn actions(
    state: &mut State,
    params: CodeActionParams,
) -> Reply<Vec<CodeActionOrCommand>> {
    let only = params.context.only;
    if only.is_some_and(|kinds| !kinds.contains(&CodeActionKind::QUICKFIX)) {
        return Ok(None);
    }
    let view = View::new(state, &params.text_document.uri)?;
    let (start, end) = view.document.bytes(params.range);
    let here = view.program.found.diagnostics.iter().filter(|found| {
        found.span.source == view.source() && found.span.start <= end && start <= found.span.end
    });
    let fixes = here.filter_map(|found| quick_fix(found, &view.program, &state.pages));
    Ok(Some(fixes.map(Into::into).collect()))
}

/// The fix suggested by a diagnostic.
fn quick_fix(found: &Diagnostic, program: &Program, pages: &Pages) -> Option<CodeAction> {
    let fix = found.fix.as_deref()?;
    let location = program.location(fix.span)?;
    let edit = TextEdit::new(location.range, fix.replacement.clone());
    Some(CodeAction {
        title: fix.title.clone(),
        kind: Some(CodeActionKind::QUICKFIX),
        edit: Some(WorkspaceEdit::new([(location.uri, vec![edit])].into())),
        diagnostics: Some(vec![to_lsp(found, program, pages)]),
        is_preferred: fix.safe.then_some(true),
        ..CodeAction::default()
    })
}
