//! Hostile input: invalid bytes, very long and deeply nested files. Each must give an error with a
//! code and a location, quickly. The golden file has the output for people, then the JSON output.
//!
//! `KIT_UPDATE=1 cargo test --test integration wrong::` updates the golden files; read the
//! difference before you commit it.

use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

use serde_json::Value;

/// Time after which kitc counts as hanging, in an unoptimised build on a busy machine.
const TIMEOUT: Duration = Duration::from_mins(1);

/// The maximum length of a line in a golden file, in bytes. Some input files are one long line.
const MAX_LINE: usize = 400;

fn directory() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/wrong")
}

/// Runs kitc, and kills it after [`TIMEOUT`].
fn kitc(arguments: &[&str]) -> Output {
    let mut stdout = tempfile::tempfile().expect("a file");
    let mut stderr = tempfile::tempfile().expect("a file");
    let mut child = Command::new(env!("CARGO_BIN_EXE_kitc"))
        .args(arguments)
        .current_dir(directory())
        .stdin(Stdio::null())
        .stdout(stdout.try_clone().expect("a handle"))
        .stderr(stderr.try_clone().expect("a handle"))
        .spawn()
        .expect("kitc runs");
    let began = Instant::now();
    let status = loop {
        if let Some(status) = child.try_wait().expect("a child process") {
            break status;
        }
        if began.elapsed() > TIMEOUT {
            child.kill().expect("a child process");
        }
        std::thread::sleep(Duration::from_millis(10));
    };
    let written = |file: &mut File| {
        let mut bytes = Vec::new();
        file.seek(SeekFrom::Start(0))
            .and_then(|_| file.read_to_end(&mut bytes))
            .expect("the output");
        bytes
    };
    Output {
        status,
        stdout: written(&mut stdout),
        stderr: written(&mut stderr),
    }
}

fn utf8(bytes: Vec<u8>, what: &str) -> String {
    String::from_utf8(bytes).unwrap_or_else(|error| panic!("{what} is not UTF-8: {error}"))
}

/// The golden text of one file, or the reason why its output is invalid.
fn output(name: &str) -> Result<String, String> {
    let human = kitc(&["check", "--color", "never", name]);
    let shown = utf8(human.stderr, name);
    if human.status.code() != Some(1) {
        return Err(format!(
            "{name}: exits with {:?}, not with 1:\n{shown}",
            human.status
        ));
    }
    if shown.contains('\x1b') || shown.contains('\u{202e}') {
        return Err(format!("{name}: the output has control characters"));
    }
    let json = kitc(&["check", "--format", "json", name]);
    if json.status.code() != Some(1) {
        return Err(format!(
            "{name}: --format json exits with {:?}",
            json.status
        ));
    }
    let entries: Vec<Value> = serde_json::from_slice(&json.stdout)
        .map_err(|error| format!("{name}: not a JSON array: {error}"))?;
    if entries.is_empty() {
        return Err(format!("{name}: no error"));
    }
    let bytes = fs::read(directory().join(name)).map_err(|error| format!("{name}: {error}"))?;
    let lines = bytes.iter().filter(|byte| **byte == b'\n').count() as u64 + 1;
    let mut golden = shown + "--- json\n";
    for entry in &entries {
        check_entry(name, entry, lines)?;
        let _ = writeln!(golden, "{entry}");
    }
    Ok(golden.lines().fold(String::new(), |mut text, line| {
        let end = (0..=MAX_LINE.min(line.len()))
            .rev()
            .find(|at| line.is_char_boundary(*at))
            .unwrap_or(0);
        let _ = writeln!(text, "{}", &line[..end]);
        text
    }))
}

/// Checks that an entry has a code, a message and a location in the file.
fn check_entry(name: &str, entry: &Value, lines: u64) -> Result<(), String> {
    let wrong = |what: &str| Err(format!("{name}: {what}: {entry}"));
    if !entry["code"]
        .as_str()
        .is_some_and(|code| code.starts_with("KIT") && code.len() == 7)
    {
        return wrong("no code");
    }
    if entry["message"].as_str().is_none_or(str::is_empty) {
        return wrong("no message");
    }
    let places = std::iter::once(entry).chain(entry["labels"].as_array().into_iter().flatten());
    for place in places {
        let (file, line, column) = (
            place["file"].as_str(),
            place["line"].as_u64(),
            place["column"].as_u64(),
        );
        let (Some(file), Some(line), Some(column)) = (file, line, column) else {
            return wrong("no location");
        };
        if file.is_empty() || line == 0 || column == 0 || (file == name && line > lines) {
            return wrong("a location outside of the file");
        }
    }
    if entry["file"] != name {
        return wrong("a location in another file");
    }
    let (end_line, end_column) = (entry["end_line"].as_u64(), entry["end_column"].as_u64());
    if (end_line, end_column) < (entry["line"].as_u64(), entry["column"].as_u64()) {
        return wrong("a location that ends before its start");
    }
    Ok(())
}

#[test]
fn hostile_files_give_located_errors() {
    let mut names: Vec<String> = fs::read_dir(directory())
        .expect("the corpus")
        .flatten()
        .filter_map(|entry| entry.file_name().into_string().ok())
        .filter(|name| name.ends_with(".kit"))
        .collect();
    names.sort();
    assert!(names.len() >= 40, "only {} files", names.len());
    let bless = std::env::var_os("KIT_UPDATE").is_some();
    let mut problems = String::new();
    for name in &names {
        let golden_path = directory().join(name).with_extension("golden");
        match output(name) {
            Err(problem) => problems += &format!("{problem}\n\n"),
            Ok(output) if bless => fs::write(golden_path, output).expect("a golden file"),
            Ok(output) => {
                let golden = fs::read_to_string(&golden_path).unwrap_or_default();
                if golden != output {
                    let difference = similar::TextDiff::from_lines(&golden, &output);
                    problems +=
                        &format!("{name}\n{}\n", difference.unified_diff().context_radius(1));
                }
            }
        }
    }
    assert!(
        problems.is_empty(),
        "{problems}\nKIT_UPDATE=1 updates the golden files"
    );
}

#[test]
fn errors_are_limited_to_a_hundred() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("many.kit");
    let text: String = (0..5000)
        .map(|n| format!("let a{n} = undefined_{n}\n"))
        .collect();
    fs::write(&path, text).expect("a file");
    let output = kitc(&["check", "--format", "json", path.to_str().expect("UTF-8")]);
    let entries: Vec<Value> = serde_json::from_slice(&output.stdout).expect("a JSON array");
    assert_eq!(output.status.code(), Some(1));
    let last = entries.last().expect("an entry");
    assert_eq!(last["code"], "KIT0007", "{last}");
    assert!(entries.len() <= 101, "{} entries", entries.len());
}

#[test]
fn unreadable_files_are_errors() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = |name: &str| {
        directory
            .path()
            .join(name)
            .to_str()
            .expect("UTF-8")
            .to_owned()
    };
    let code_of = |file: &str| {
        let output = kitc(&["check", "--format", "json", file]);
        let entries: Vec<Value> = serde_json::from_slice(&output.stdout).expect("a JSON array");
        assert_eq!(output.status.code(), Some(1), "{file}");
        entries[0]["code"].as_str().expect("a code").to_owned()
    };
    assert_eq!(code_of(&path("absent.kit")), "KIT0001");
    assert_eq!(code_of("/proc/self/mem"), "KIT0003");
    // Endless: read up to the limit.
    assert_eq!(code_of("/dev/zero"), "KIT1022");
    std::os::unix::fs::symlink("loop.kit", directory.path().join("loop.kit")).expect("a link");
    assert_eq!(code_of(&path("loop.kit")), "KIT0003");
}
