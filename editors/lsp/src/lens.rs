//! Code lenses: how many losses a group of managers survives.

use kit_compiler::GroupDescription;
use lsp_types::{CodeLens, Command};

use crate::labels;
use crate::view::View;

/// The role whose members vote in the Raft quorum.
const VOTERS: &str = "swarm.Manager";

pub(crate) fn lenses(view: &View) -> Option<Vec<CodeLens>> {
    let own = view
        .index()?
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
    Some(lenses.collect())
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
