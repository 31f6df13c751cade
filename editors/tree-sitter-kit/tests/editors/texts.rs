//! All Kit texts in the repository: `.kit` files and code blocks in Markdown files.

use std::fs;
use std::path::{Path, PathBuf};

/// A Kit text.
pub(crate) struct Text {
    /// File name; for a code block with the line number.
    pub(crate) name: String,
    pub(crate) text: String,
}

/// The root of the repository.
pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Directories with generated files or dependencies.
const SKIPPED_DIRECTORIES: &[&str] = &["target", "node_modules", ".git"];

fn walk(directory: &Path, each: &mut impl FnMut(&Path)) {
    let mut entries: Vec<PathBuf> = fs::read_dir(directory)
        .expect("a directory")
        .map(|entry| entry.expect("an entry").path())
        .collect();
    entries.sort();
    for path in entries {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if SKIPPED_DIRECTORIES.contains(&name.as_ref()) {
            continue;
        }
        if path.is_dir() {
            walk(&path, each);
        } else {
            each(&path);
        }
    }
}

/// Adds the `kit` code blocks of a Markdown document.
fn fenced(name: &str, document: &str, into: &mut Vec<Text>) {
    let mut open: Option<(usize, String)> = None;
    for (index, line) in document.lines().enumerate() {
        match &mut open {
            Some((start, text)) => {
                if line.trim_start().starts_with("```") {
                    into.push(Text {
                        name: format!("{name}:{start}"),
                        text: std::mem::take(text),
                    });
                    open = None;
                } else {
                    text.push_str(line);
                    text.push('\n');
                }
            }
            None => {
                let fence = line.trim_start().strip_prefix("```");
                if fence.is_some_and(|info| info.split_whitespace().next() == Some("kit")) {
                    open = Some((index + 2, String::new()));
                }
            }
        }
    }
}

/// All texts, sorted by path.
pub(crate) fn all() -> Vec<Text> {
    let mut texts = Vec::new();
    let root = root();
    walk(&root, &mut |path| {
        let name = path
            .strip_prefix(&root)
            .unwrap_or(path)
            .display()
            .to_string();
        let end = path.extension().and_then(|end| end.to_str());
        // Some test files are intentionally not UTF-8.
        let (Some("kit" | "md"), Ok(text)) = (end, fs::read_to_string(path)) else {
            return;
        };
        if end == Some("kit") {
            texts.push(Text { name, text });
        } else {
            fenced(&name, &text, &mut texts);
        }
    });
    texts
}
