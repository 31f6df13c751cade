//! `kitc check --fix`: applies the safe fixes that diagnostics suggest.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::path::Path;

use itertools::Itertools as _;
use kit_lang::{Diagnostic, Edit, SourceId, Span};

use crate::output::findings::Findings;
use crate::output::formats::counted;
use crate::output::printable::printable;
use crate::{Console, Failure, files};

/// Maximum number of rounds. A fix can reveal further errors.
const MAX_ROUNDS: usize = 32;

/// Prefix of the codes for modules that cannot be loaded.
const MODULES: &str = "KIT11";

/// Code for an undefined name.
const UNDEFINED: &str = "KIT2001";

/// Changes to a file.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fixed {
    /// New text of the file. None if nothing changed.
    pub(crate) text: Option<String>,
    /// Description of each change, one line each.
    lines: Vec<String>,
}

/// Applies safe fixes in rounds until none is left. `check` returns the diagnostics of a text.
/// Fixes that do not reduce the errors are reverted.
pub(crate) fn fix(
    mut text: String,
    mut check: impl FnMut(&str) -> (Findings, SourceId),
) -> (Fixed, Findings) {
    let mut fixed = Fixed::default();
    let (mut findings, mut root) = check(&text);
    let mut no_help = BTreeSet::new();
    for _ in 0..MAX_ROUNDS {
        let chosen = chosen(&findings, root, &no_help);
        let mut tried = chosen.as_slice();
        let better = loop {
            if tried.is_empty() {
                break None;
            }
            let apply_edits = apply_edits(&text, tried);
            let (after, root_after) = check(&apply_edits);
            let lines: Vec<String> = tried
                .iter()
                .map(|(found, edits)| line(&findings, found, edits))
                .collect();
            if helps((&findings, root), (&after, root_after), tried) {
                break Some((apply_edits, after, root_after, lines));
            }
            // At least one fix does not help. Try fewer, so that the others are still applied.
            if tried.len() == 1 {
                no_help.extend(lines);
            }
            tried = &tried[..tried.len() / 2];
        };
        match better {
            Some((apply_edits, after, root_after, lines)) => {
                fixed.lines.extend(lines);
                fixed.text = Some(apply_edits.clone());
                (text, findings, root) = (apply_edits, after, root_after);
            }
            None if chosen.is_empty() => break,
            None => {}
        }
    }
    (fixed, findings)
}

/// Returns true if the changes reduced the errors. Syntax errors must not increase. Fixes of syntax
/// errors may reveal other errors. Fixes of undefined names must remove one error each.
fn helps(
    before: (&Findings, SourceId),
    after: (&Findings, SourceId),
    tried: &[(&Diagnostic, &[Edit])],
) -> bool {
    let of_text = tried.iter().all(|(found, _)| is_unread(found, before.1));
    let has_undefined = tried
        .iter()
        .any(|(found, _)| found.code.as_str() == UNDEFINED);
    let gone = if has_undefined { tried.len() } else { 0 };
    unread(after.0, after.1) <= unread(before.0, before.1)
        && (of_text || after.0.errors() + gone <= before.0.errors())
}

/// Applies the chosen edits to the text.
fn apply_edits(text: &str, chosen: &[(&Diagnostic, &[Edit])]) -> String {
    let mut text = text.to_owned();
    let mut edits: Vec<&Edit> = chosen.iter().flat_map(|(_, edits)| *edits).collect();
    edits.sort_by_key(|edit| edit.span.start);
    for edit in edits.into_iter().rev() {
        text.replace_range(edit.span.bytes(), &edit.replacement);
    }
    text
}

/// Returns the number of syntax errors and unreadable modules.
fn unread(findings: &Findings, root: SourceId) -> usize {
    findings
        .diagnostics
        .iter()
        .filter(|found| is_unread(found, root))
        .count()
}

/// Returns true for syntax errors and for modules that cannot be loaded.
fn is_unread(found: &Diagnostic, root: SourceId) -> bool {
    found.span.source == root && found.code.as_str().starts_with("KIT1")
}

/// Selects safe fixes that do not overlap. Syntax errors come first. Names are fixed only if all
/// modules could be loaded, because they may be defined in a missing one.
fn chosen<'f>(
    findings: &'f Findings,
    root: SourceId,
    no_help: &BTreeSet<String>,
) -> Vec<(&'f Diagnostic, &'f [Edit])> {
    let of_text = chosen_of(findings, root, no_help, |found| is_unread(found, root));
    let lacks_module = |found: &Diagnostic| found.code.as_str().starts_with(MODULES);
    if !of_text.is_empty() || findings.diagnostics.iter().any(lacks_module) {
        return of_text;
    }
    chosen_of(findings, root, no_help, |found| !is_unread(found, root))
}

fn chosen_of<'f>(
    findings: &'f Findings,
    root: SourceId,
    no_help: &BTreeSet<String>,
    is_selected: impl Fn(&Diagnostic) -> bool,
) -> Vec<(&'f Diagnostic, &'f [Edit])> {
    let mut taken: Vec<Span> = Vec::new();
    let mut chosen = Vec::new();
    for diagnostic in findings
        .diagnostics
        .iter()
        .filter(|found| is_selected(found))
    {
        let Some(fix) = diagnostic
            .fix
            .as_ref()
            .filter(|fix| fix.safe && !fix.edits.is_empty())
        else {
            continue;
        };
        if no_help.contains(&line(findings, diagnostic, &fix.edits)) {
            continue;
        }
        let free = fix.edits.iter().all(|edit| {
            // Adjacent edits wait for the next round: two fixes could add the same comma.
            let apart = |other: &Span| edit.span.end < other.start || other.end < edit.span.start;
            edit.span.source == root && edit.span.start <= edit.span.end && taken.iter().all(apart)
        });
        if free {
            taken.extend(fix.edits.iter().map(|edit| edit.span));
            chosen.push((diagnostic, fix.edits.as_slice()));
        }
    }
    chosen
}

/// Describes a fix in one line, with its position.
fn line(findings: &Findings, found: &Diagnostic, edits: &[Edit]) -> String {
    let Some(source) = findings.sources.get(found.span.source) else {
        return String::new();
    };
    let start = source.position(found.span.start);
    // Group equal changes.
    let changes = edits.iter().map(|edit| {
        let before = source.text.get(edit.span.bytes()).unwrap_or_default();
        match (before.trim_end(), edit.replacement.as_str()) {
            ("", "") => "removed the space".to_owned(),
            ("", " ") if !before.is_empty() => "replaced whitespace by a plain space".to_owned(),
            ("", after) => format!("added `{}`", after.trim()),
            (before, "") => format!("removed `{before}`"),
            (before, after) => format!("replaced `{before}` by `{}`", after.trim()),
        }
    });
    let mut changes = changes
        .dedup_with_count()
        .map(|(times, change)| match times {
            1 => change,
            times => format!("{change}, {times} times"),
        });
    format!(
        "{}:{}:{}: {}: {}",
        source.name,
        start.line,
        start.column,
        found.code,
        changes.join(", ")
    )
}

impl Fixed {
    /// Writes the file and prints the changes.
    pub(crate) fn write(&self, path: &Path, console: &mut Console) -> Result<(), Failure> {
        let Some(text) = &self.text else {
            return Ok(());
        };
        files::write_atomically(path, text.as_bytes())?;
        for line in &self.lines {
            let _ = writeln!(console.err(), "{}", printable(line));
        }
        // An error on standard error does not change the result.
        let _ = writeln!(
            console.err(),
            "{}: {} applied\n",
            files::display_path(path),
            counted(self.lines.len(), "change")
        );
        Ok(())
    }
}
