//! `kitc check --fix`: applies the safe fixes that diagnostics suggest.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::path::Path;

use itertools::Itertools as _;
use kit_lang::{Diagnostic, Fix, Severity};

use crate::output::findings::Findings;
use crate::output::formats::counted;
use crate::output::printable::printable_line;
use crate::{Console, Failure, files};

/// Maximum number of rounds. A fix can reveal further errors.
const MAX_ROUNDS: usize = 100;

/// Prefix of the codes for syntax errors and for modules that cannot be loaded.
const UNREADABLE: &str = "KIT1";

/// Prefix of the codes for modules that cannot be loaded.
const MODULES: &str = "KIT11";

/// Code for an undefined name.
const UNDEFINED: &str = "KIT2001";

/// A safe fix of a diagnostic.
struct Change<'f> {
    diagnostic: &'f Diagnostic,
    fix: &'f Fix,
    /// A line such as ``a.kit:8:7: KIT1014: replaced `:` by `=` ``.
    description: String,
}

/// Applies safe fixes to `text` until none is left, writes it to `path`, and lists the changes on
/// standard error. `check` returns the diagnostics of the file with another text.
///
/// # Errors
/// If the file has changes and cannot be written.
pub(super) fn fix_file(
    path: &Path,
    mut text: String,
    check: impl Fn(&str) -> Findings,
    console: &mut Console,
) -> Result<(), Failure> {
    let name = files::display_path(path);
    let mut findings = check(&text);
    let (mut applied, mut rejected) = (Vec::new(), BTreeSet::new());
    for _ in 0..MAX_ROUNDS {
        let mut changes = next_changes(&findings, &name, &text, &rejected);
        if changes.is_empty() {
            break;
        }
        while !changes.is_empty() {
            let changed = with_changes(&text, &changes);
            let after = check(&changed);
            if adds_no_errors(&changes, &findings, &after) {
                applied.extend(changes.into_iter().map(|change| change.description));
                (text, findings) = (changed, after);
                break;
            }
            // Bisect, so that one harmful fix does not prevent the others.
            if let [only] = changes.as_slice() {
                rejected.insert(only.description.clone());
            }
            changes.truncate(changes.len() / 2);
        }
    }
    if !applied.is_empty() {
        files::write_atomically(path, text.as_bytes())?;
        let (lines, count) = (applied.join("\n"), counted(applied.len(), "change"));
        // An error on standard error does not change the result.
        let _ = writeln!(console.err(), "{lines}\n{name}: {count} applied\n");
    }
    Ok(())
}

/// Returns safe fixes in the file `name` that do not touch each other, sorted by position.
fn next_changes<'f>(
    findings: &'f Findings,
    name: &str,
    text: &str,
    rejected: &BTreeSet<String>,
) -> Vec<Change<'f>> {
    let change = |diagnostic: &'f Diagnostic| {
        let fix = diagnostic.fix.as_deref().filter(|fix| fix.safe)?;
        let source = findings
            .sources
            .get(fix.span.source)
            .filter(|source| source.name == name)?;
        let at = source.position(fix.span.start);
        let edit = describe(text.get(fix.span.bytes())?, &fix.replacement);
        let description = format!(
            "{name}:{}:{}: {}: {}",
            at.line,
            at.column,
            diagnostic.code,
            printable_line(&edit)
        );
        (!rejected.contains(&description)).then_some(Change {
            diagnostic,
            fix,
            description,
        })
    };
    let (of_syntax, others): (Vec<_>, Vec<_>) = findings
        .diagnostics
        .iter()
        .filter_map(change)
        .sorted_by_key(|change| change.fix.span.start)
        .partition(|change| has_code(change.diagnostic, UNREADABLE));
    // A name that seems misspelt may be declared in the text that cannot be read.
    let mut changes = match of_syntax.is_empty() && count(findings, MODULES) == 0 {
        true => others,
        false => of_syntax,
    };
    // Adjacent fixes wait for the next round, because both could add the same comma.
    changes.dedup_by(|next, kept| next.fix.span.start <= kept.fix.span.end);
    changes
}

fn with_changes(text: &str, changes: &[Change<'_>]) -> String {
    let mut text = text.to_owned();
    for Change { fix, .. } in changes.iter().rev() {
        text.replace_range(fix.span.bytes(), &fix.replacement);
    }
    text
}

/// Returns true if the changes have made the file no worse. Corrected syntax may reveal other
/// errors, and a corrected name may reveal the next use of the wrong one.
fn adds_no_errors(changes: &[Change<'_>], before: &Findings, after: &Findings) -> bool {
    let is_of_syntax = changes
        .iter()
        .all(|change| has_code(change.diagnostic, UNREADABLE));
    let other_errors = |findings: &Findings| findings.errors() - count(findings, UNDEFINED);
    // In a batch, the error that one fix removes must not hide the error that another one adds.
    let is_other_error = |change: &&Change<'_>| {
        change.diagnostic.severity == Severity::Error && !has_code(change.diagnostic, UNDEFINED)
    };
    let removed = match changes {
        [_] => 0,
        _ => changes.iter().filter(is_other_error).count(),
    };
    count(after, UNREADABLE) <= count(before, UNREADABLE)
        && (is_of_syntax
            || (after.errors() <= before.errors()
                && other_errors(after) + removed <= other_errors(before)))
}

fn has_code(diagnostic: &Diagnostic, prefix: &str) -> bool {
    diagnostic.code.as_str().starts_with(prefix)
}

fn count(findings: &Findings, prefix: &str) -> usize {
    findings
        .diagnostics
        .iter()
        .filter(|found| has_code(found, prefix))
        .count()
}

fn describe(before: &str, after: &str) -> String {
    match (before.trim(), after.trim()) {
        ("", "") => "corrected the whitespace".to_owned(),
        ("", after) => format!("added `{after}`"),
        (before, "") => format!("removed `{before}`"),
        (before, after) => format!("replaced `{before}` by `{after}`"),
    }
}
