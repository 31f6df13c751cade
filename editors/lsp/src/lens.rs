//! Code lenses: how many losses a group of managers survives.

use kit_compiler::GroupDescription;
use lsp_types::{CodeLens, CodeLensParams, Command};

use crate::labels;
use crate::server::RequestError;
use crate::state::State;
use crate::view::View;

/// The role whose members vote in the Raft quorum.
const VOTERS: &str = "swarm.Manager";

pub(crate) fn lenses(
    state: &mut State,
    params: CodeLensParams,
) -> Result<Option<Vec<CodeLens>>, RequestError> {
    let view = View::new(state, &params.text_document.uri)?;
    let Some(index) = view.index() else {
        return Ok(None);
    };
    let own = index
        .groups()
        .into_iter()
        .filter(|group| view.program.original_span(group.span).source == view.source());
    let lenses = own.filter_map(|group| {
        let title = title(&group)?;
        let range = view.range(group.span.start, group.span.end);
        // An empty command: editors do not show a lens without one.
        let command = Command {
            title,
            command: String::new(),
            arguments: None,
        };
        Some(CodeLens {
            range,
            command: Some(command),
            data: None,
        })
    });
    Ok(Some(lenses.collect()))
}

fn title(group: &GroupDescription) -> Option<String> {
    // Other groups show their machine count as an inlay hint.
    let count = group
        .count
        .filter(|_| group.role.as_deref() == Some(VOTERS))?;
    // A majority must remain.
    let survived = (count - 1).max(0) / 2;
    let managers = labels::count(count, "manager");
    let verb = if count == 1 { "survives" } else { "survive" };
    Some(match survived {
        0 => format!("{managers} {verb} no loss"),
        1 => format!("{managers} {verb} 1 loss"),
        more => format!("{managers} {verb} {more} losses"),
    })
}
