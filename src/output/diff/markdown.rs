//! The result of `kitc diff` as a comment on a pull request.
//!
//! The author of the files must not hide a change, so the names of all changed fields come before
//! any value. Text of the files appears only as code, so it cannot add links or mention people.

use std::collections::BTreeMap;
use std::io::Write;

use itertools::Itertools as _;
use kit_graph::Value;
use kit_model::Kitc;
use kit_operator::ChangedValue;

use super::{ClusterDiff, Report, Verdict, write_skipped};
use crate::output::printable::printable_line;
use crate::{Failure, codes};

/// Size at which the details end. A comment on GitHub has at most 65,536 characters.
const MAX_BYTES: usize = 60_000;

/// Maximum size of the names of the changed fields.
const MAX_FIELD_BYTES: usize = 40_000;

/// Maximum size of the list of skipped files.
const MAX_SKIPPED_BYTES: usize = 2_000;

/// Maximum number of clusters with a row and details.
const MAX_CLUSTERS: usize = 40;

/// Maximum size of a line in a block that is too large.
const MAX_LINE_BYTES: usize = 300;

/// Size of the markup around a block, with the name of a cluster.
const MARKUP_BYTES: usize = 200;

/// Prints the report. `commits` says which commits it compares.
///
/// # Errors
/// After the comment is printed, if it cannot name each changed field.
pub(crate) fn write_markdown(
    report: &Report,
    commits: Option<&str>,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let mut text = "### Changes to clusters\n\n".to_owned();
    text.extend(commits.map(|commits| format!("{commits}\n\n")));
    let clusters = Vec::from_iter(report.clusters.iter().sorted_by_key(|it| rank(it.verdict)));
    let (shown, others) = clusters.split_at(clusters.len().min(MAX_CLUSTERS));
    text += "| Cluster | Result |\n|---|---|\n";
    for cluster in shown {
        text += &format!("| `{}` | {} |\n", cluster.name(), cluster.summary());
    }
    for (count, (_, result)) in others.iter().map(|it| rank(it.verdict)).dedup_with_count() {
        text += &format!("| {count} more | {result} |\n");
    }

    let mut fields = changed_fields(&clusters, |address| address);
    if block_size(&fields) > MAX_FIELD_BYTES {
        fields = changed_fields(&clusters, without_key);
    }
    let is_complete = block_size(&fields) <= MAX_FIELD_BYTES;
    if !is_complete {
        text += &format!(
            "\n**Too many fields change to name them all. Review the output of `{}` instead.**\n",
            Kitc::Diff.name()
        );
    }
    if !fields.is_empty() {
        text += &format!(
            "\nChanged fields:\n\n{}\n",
            code_block(fields.as_bytes(), MAX_FIELD_BYTES)
        );
    }

    text += &details(shown, MAX_BYTES.saturating_sub(text.len()))?;
    let mut skipped = Vec::new();
    write_skipped(report, &mut skipped)?;
    if !skipped.is_empty() {
        text += &format!("\n{}\n", code_block(&skipped, MAX_SKIPPED_BYTES));
    }
    out.write_all(text.as_bytes())?;
    if is_complete {
        return Ok(());
    }
    let why = format!(
        "the comment is incomplete: the names of the changed fields need {} bytes, and it has room for {MAX_FIELD_BYTES}",
        block_size(&fields)
    );
    Err(Failure::new(codes::NOT_WRITTEN, why)
        .with_help("divide the change, or review it without --format markdown"))
}

/// Returns the position of a cluster in the comment, and a word for its result. A pull request can
/// add any number of new or broken clusters, so those come after the ones that exist.
fn rank(verdict: Verdict) -> (u8, &'static str) {
    match verdict {
        Verdict::Refused => (0, "refused"),
        Verdict::Changed => (1, "changed"),
        Verdict::Removed => (2, "removed"),
        Verdict::Failed => (3, "not compared"),
        Verdict::New => (4, "new"),
        Verdict::Unchanged => (5, "no changes"),
    }
}

/// Returns a line for each changed field, scripts first. Clusters with the same fields share a list.
fn changed_fields(clusters: &[&ClusterDiff], field_of: fn(&str) -> &str) -> String {
    let line = |value: &ChangedValue| match value.after {
        Some(Value::Script(_)) => (
            0,
            format!("! {} (script)\n", printable_line(&value.address)),
        ),
        _ => (
            1,
            format!("! {}\n", printable_line(field_of(&value.address))),
        ),
    };
    let mut lists: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for cluster in clusters.iter().filter(|it| !it.values.is_empty()) {
        let lines = Vec::from_iter(cluster.values.iter().map(line).sorted().dedup());
        lists.entry(lines).or_default().push(cluster.name());
    }
    let mut text = String::new();
    for (lines, names) in lists {
        text += &format!("{}:\n", names.join(", "));
        text.extend(lines.into_iter().map(|(_, line)| line));
    }
    text
}

/// Returns the field that has a label or a tag, and any other address as it is.
fn without_key(address: &str) -> &str {
    let end = |field: &str| Some(address.find(field)? + field.len() - 1);
    let ends = [".labels.", ".labels[", ".tags.", ".tags["]
        .into_iter()
        .filter_map(end);
    &address[..ends.min().unwrap_or(address.len())]
}

/// Returns a section for each cluster that has details, in at most `room` bytes. Short ones leave
/// their share to the others.
fn details(clusters: &[&ClusterDiff], mut room: usize) -> Result<String, Failure> {
    let mut sections = Vec::new();
    for cluster in clusters {
        if cluster.verdict != Verdict::Unchanged || !cluster.assumptions.is_empty() {
            let mut lines = format!("Files: {}\n", cluster.files()).into_bytes();
            cluster.write_details(false, &mut lines)?;
            sections.push((cluster, lines, String::new()));
        }
    }
    let remaining = (1..=sections.len()).rev();
    let by_size = sections
        .iter_mut()
        .sorted_by_key(|(_, lines, _)| lines.len());
    for ((cluster, lines, section), remaining) in by_size.zip(remaining) {
        let open = if cluster.verdict == Verdict::Unchanged {
            ""
        } else {
            " open"
        };
        let block = code_block(lines, (room / remaining).saturating_sub(MARKUP_BYTES));
        *section = format!(
            "\n<details{open}><summary>{}</summary>\n\n{block}\n\n</details>\n",
            cluster.name()
        );
        room = room.saturating_sub(section.len());
    }
    Ok(sections.into_iter().map(|(.., section)| section).collect())
}

/// Returns the length of the longest run of backticks. A fence must be longer.
fn backticks(text: &str) -> usize {
    text.split(|character| character != '`')
        .map(str::len)
        .max()
        .unwrap_or(0)
}

/// Returns the size of a text, and what it adds to both fences.
fn block_size(text: &str) -> usize {
    text.len() + 2 * backticks(text)
}

/// Returns a fenced block with `text`. If that is larger than `max_bytes`, long lines are cut first,
/// and then the last lines.
fn code_block(text: &[u8], max_bytes: usize) -> String {
    let text = String::from_utf8_lossy(text);
    let fits = block_size(&text) <= max_bytes;
    let (mut block, mut longest, mut is_cut) = (String::new(), 0, false);
    for line in text.lines() {
        // A line gets its colour from a sign in the first column.
        let trimmed = line.trim_start();
        let mut line = if trimmed.starts_with(['+', '-', '~']) {
            trimmed
        } else {
            line
        }
        .to_owned();
        if !fits && line.len() > MAX_LINE_BYTES {
            line.replace_range(line.floor_char_boundary(MAX_LINE_BYTES).., "…");
            is_cut = true;
        }
        longest = backticks(&line).max(longest);
        if block.len() + line.len() + 2 * longest > max_bytes {
            is_cut = true;
            break;
        }
        block += &line;
        block.push('\n');
    }
    if is_cut {
        block += &format!("… (`{}` prints the rest)\n", Kitc::Diff.name());
    }
    let fence = "`".repeat(backticks(&block).max(2) + 1);
    format!("{fence}diff\n{block}{fence}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_cannot_end_its_code_block() {
        assert_eq!(
            code_block(b"  ```\n  + a\n", 100),
            "````diff\n  ```\n+ a\n````"
        );
    }

    #[test]
    fn long_block_is_cut_at_a_line() {
        let expected = "```diff\none\n… (`kitc diff` prints the rest)\n```";
        assert_eq!(code_block(b"one\ntwo\n", 5), expected);
    }

    /// Returns a cluster in which these fields change, and then a script.
    fn changed(name: String, fields: impl Iterator<Item = String>, value: &str) -> ClusterDiff {
        let script = kit_graph::Script {
            text: "echo CANARY".into(),
            variables: kit_graph::Properties::new(),
        };
        let values = fields.map(|address| (address, value.into()));
        let values = values.chain([("managers.notify".to_owned(), Value::Script(script.into()))]);
        ClusterDiff {
            cluster: Some(name),
            verdict: Verdict::Changed,
            values: Vec::from_iter(values.map(|(address, after)| ChangedValue {
                address,
                before: None,
                after: Some(after),
            })),
            ..ClusterDiff::default()
        }
    }

    #[test]
    fn comment_fits_and_names_the_script_before_any_value() {
        let long_key = format!("a.labels.{}", "`".repeat(70_000));
        for (clusters, fields, prefix, value, is_complete) in [
            (1, 1, "a.labels.k", "0".repeat(70_000), true),
            (1, 1, "a.labels.k", "`".repeat(40_000), true),
            (1, 1, &long_key, String::new(), true),
            (1, 9_000, "a.labels.k", String::new(), true),
            (700, 9, "a.labels.k", "ü".repeat(400), true),
            (45, 4_000, "outputs.o", String::new(), false),
        ] {
            let cluster = |n| {
                changed(
                    format!("{n:040}"),
                    (0..fields).map(|n| format!("{prefix}{n}")),
                    &value,
                )
            };
            let report = Report {
                clusters: (0..clusters).map(cluster).collect(),
                skipped: ["`".repeat(9_000)].into(),
            };
            let mut out = Vec::new();
            assert_eq!(write_markdown(&report, None, &mut out).is_ok(), is_complete);
            let text = String::from_utf8(out).unwrap();
            assert!(text.len() < 65_000, "{}", text.len());
            let (names, values) = text.split_once("<details").unwrap();
            assert!(names.contains("managers.notify (script)"), "{names}");
            assert_eq!(names.contains("Too many fields"), !is_complete);
            assert!(fields > 1 || values.contains("echo CANARY"), "{values}");
        }
    }
}
