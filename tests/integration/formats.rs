//! Tests of the diagnostics in SARIF, GitHub and JSON format, with the invalid files of
//! `tests/wrong`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use serde_json::Value;

use crate::root;

fn kitc(directory: &Path, arguments: &[&str], files: &[PathBuf]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_kitc"))
        .args(arguments)
        .args(files)
        .current_dir(directory)
        .output()
        .expect("kitc runs")
}

/// Returns the invalid files, and others with warnings.
fn files() -> Vec<PathBuf> {
    let entries = fs::read_dir(root().join("tests/wrong"))
        .expect("the corpus")
        .flatten();
    let mut files: Vec<PathBuf> = entries
        .map(|entry| Path::new("tests/wrong").join(entry.file_name()))
        .filter(|path| path.extension().is_some_and(|end| end == "kit"))
        // Large files and long loops add nothing here.
        .filter(|path| !path.ends_with("cluster-for-squared.kit"))
        .filter(|path| fs::metadata(root().join(path)).is_ok_and(|file| file.len() < 4096))
        .collect();
    files.sort();
    assert!(files.len() >= 25, "only {} files", files.len());
    files.push(PathBuf::from("tests/cli/fix.in/wrong.kit"));
    files.push(PathBuf::from("tests/cli/warnings.kit"));
    files.push(PathBuf::from("there is no such file.kit"));
    files
}

fn json(bytes: &[u8]) -> Value {
    serde_json::from_slice(bytes).expect("JSON")
}

#[test]
fn sarif_has_the_diagnostics_of_json_and_the_pages_of_their_codes() {
    for (command, files) in [("check", files()), ("test", vec!["tests/cli/tests".into()])] {
        let output = kitc(root(), &[command, "--format", "sarif"], &files);
        assert_eq!(output.status.code(), Some(1));
        let run = &json(&output.stdout)["runs"][0];
        let array = |value: &Value| value.as_array().expect("an array").clone();
        let (results, rules) = (
            array(&run["results"]),
            array(&run["tool"]["driver"]["rules"]),
        );
        let listed = array(&json(
            &kitc(root(), &[command, "--format", "json"], &files).stdout,
        ));
        assert_eq!(results.len(), listed.len());
        for (result, entry) in results.iter().zip(&listed) {
            assert!(
                rules.iter().any(|rule| rule["id"] == result["ruleId"]),
                "{result}"
            );
            for (in_sarif, in_json) in [
                ("/ruleId", "/code"),
                ("/level", "/severity"),
                ("/locations/0/physicalLocation/region/startLine", "/line"),
                (
                    "/locations/0/physicalLocation/region/endColumn",
                    "/end_column",
                ),
                ("/relatedLocations/0/message/text", "/labels/0/message"),
                (
                    "/fixes/0/artifactChanges/0/replacements/0/insertedContent/text",
                    "/fix/edits/0/replacement",
                ),
            ] {
                assert_eq!(result.pointer(in_sarif), entry.pointer(in_json), "{result}");
            }
        }
    }
}

#[test]
fn sarif_of_a_valid_file_has_no_results() {
    let output = kitc(
        root(),
        &["check", "--format", "sarif", "examples/swarm-sim.kit"],
        &[],
    );
    assert_eq!(output.status.code(), Some(0));
    assert_eq!(
        json(&output.stdout)["runs"][0]["results"],
        Value::Array(Vec::new())
    );
}

#[test]
fn github_format_has_a_line_per_diagnostic() {
    let listed = json(&kitc(root(), &["check", "--format", "json"], &files()).stdout);
    let output = kitc(root(), &["check", "--format", "github"], &files());
    let text = String::from_utf8(output.stdout).expect("UTF-8");
    assert_eq!(text.lines().count(), listed.as_array().map_or(0, Vec::len));
    for line in text.lines() {
        assert!(
            line.starts_with("::error ") || line.starts_with("::warning "),
            "{line}"
        );
        assert!(line.contains("title=KIT"), "{line}");
    }
}

/// Returns the diagnostics with a safe fix.
fn with_safe_fix(directory: &Path, files: &[PathBuf]) -> Vec<Value> {
    let listed = json(&kitc(directory, &["check", "--format", "json"], files).stdout);
    let listed = listed.as_array().expect("an array").iter();
    listed
        .filter(|one| one["fix"]["safe"] == true)
        .cloned()
        .collect()
}

/// Returns the offset in `text` of the position with these keys.
fn offset(text: &str, edit: &Value, line: &str, column: &str) -> usize {
    let before = |key: &str| edit[key].as_u64().expect("a number") as usize - 1;
    let lines = text.split_inclusive('\n').take(before(line));
    let start: usize = lines.map(str::len).sum();
    let characters = text[start..].chars().take(before(column));
    start + characters.map(char::len_utf8).sum::<usize>()
}

#[test]
fn edits_of_safe_fixes_leave_nothing_to_fix() {
    let directory = tempfile::tempdir().expect("a directory");
    let copy = [directory.path().join("copy.kit")];
    let listed = with_safe_fix(root(), &files());
    let mut names = Vec::from_iter(listed.iter().filter_map(|one| one["file"].as_str()));
    names.dedup();
    assert!(names.len() >= 6, "only {names:?} have safe fixes");
    for name in names {
        let mut text = fs::read_to_string(root().join(name)).expect("a file");
        for round in 0.. {
            fs::write(&copy[0], &text).expect("a copy");
            let left = with_safe_fix(directory.path(), &copy);
            let Some(first) = left.first() else { break };
            assert!(round < 50, "{name}: {first}");
            let edits = first["fix"]["edits"].as_array().expect("an array");
            for edit in edits.iter().rev() {
                let start = offset(&text, edit, "line", "column");
                let end = offset(&text, edit, "end_line", "end_column");
                text.replace_range(start..end, edit["replacement"].as_str().expect("text"));
            }
        }
    }
}

#[test]
fn ambiguous_errors_have_no_safe_fix() {
    let file = PathBuf::from("tests/cli/fix.in/doubtful.kit");
    assert_eq!(with_safe_fix(root(), &[file]), [] as [Value; 0]);
}

#[test]
fn one_run_of_fix_applies_all_safe_fixes() {
    let directory = tempfile::tempdir().expect("a directory");
    let copy = [directory.path().join("copy.kit")];
    let listed = with_safe_fix(root(), &files());
    let mut names = Vec::from_iter(listed.iter().filter_map(|one| one["file"].as_str()));
    names.dedup();
    assert!(names.len() >= 6, "only {names:?} have safe fixes");
    for name in names {
        fs::copy(root().join(name), &copy[0]).expect("a copy");
        kitc(directory.path(), &["check", "--fix"], &copy);
        let left = with_safe_fix(directory.path(), &copy);
        assert!(left.is_empty(), "{name}: {left:?}");
    }
}

#[test]
fn junit_escapes_names_and_counts_a_file_with_errors() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = |name| directory.path().join(name);
    let failing = r#"test "<a> & \u{1}" { require 1 > 2 else "first" }
test "b" { require 1 > 2 else "second" }
use std/sim
cluster { name = "demo", provider = sim.Provider {} }"#;
    fs::write(path("a.kit"), failing).expect("a file");
    fs::write(path("b.kit"), "let a: int = true\ntest \"c\" {}").expect("a file");
    let arguments = ["test", "--junit", "report.xml", "--format", "json"];
    assert_eq!(
        kitc(directory.path(), &arguments, &[]).status.code(),
        Some(1)
    );
    let report = fs::read_to_string(path("report.xml")).expect("a report");
    for expected in [
        r#"tests="3" failures="2" errors="1""#,
        r#"name="&lt;a&gt; &amp; \u{1}""#,
        r#"<failure message="second">"#,
        r#"<error message="`a`: expected int, found bool">"#,
    ] {
        assert!(report.contains(expected), "{expected} is not in {report}");
    }
}
