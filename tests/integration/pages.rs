//! Checks the Markdown pages: their links, and the length of the user's guide.

use std::fs;
use std::path::{Path, PathBuf};

use crate::root;

/// Maximum length of `README.md` and the user's guide together, as `wc -w` counts it.
const MAX_WORDS: usize = 48_000;

fn read(page: &Path) -> String {
    fs::read_to_string(page).unwrap_or_else(|error| panic!("{}: {error}", page.display()))
}

/// Returns the Markdown files below a directory, without those of builds and tools.
fn pages(directory: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).expect("a directory") {
        let entry = entry.expect("an entry");
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with('.') || name == "target" || name == "node_modules" {
            continue;
        }
        if entry.file_type().expect("a type").is_dir() {
            found.extend(pages(&entry.path()));
        } else if name.ends_with(".md") {
            found.push(entry.path());
        }
    }
    found
}

fn guide() -> Vec<PathBuf> {
    let mut guide = pages(&root().join("docs"));
    guide.retain(|page| !page.starts_with(root().join("docs/contributing")));
    guide
}

/// Returns the lines outside of fenced code.
fn prose(text: &str) -> Vec<&str> {
    let mut lines = Vec::new();
    let mut open_fence = None;
    for line in text.lines() {
        let ticks = line.trim_start().bytes().take_while(|byte| *byte == b'`');
        match (open_fence, ticks.count()) {
            (None, length @ 3..) => open_fence = Some(length),
            (None, _) => lines.push(line),
            (Some(opening), length) if length >= opening => open_fence = None,
            (Some(_), _) => {}
        }
    }
    lines
}

/// Returns the targets of the relative links.
fn links(text: &str) -> Vec<&str> {
    prose(text)
        .into_iter()
        .flat_map(|line| line.split('`').step_by(2))
        .flat_map(|outside_of_code| outside_of_code.split("](").skip(1))
        .filter_map(|rest| Some(rest.split_once(')')?.0))
        .filter(|target| !target.contains("://"))
        .collect()
}

/// Returns the anchors that GitHub and mdBook give to the headings.
fn anchors(text: &str) -> Vec<String> {
    prose(text)
        .into_iter()
        .filter(|line| line.starts_with('#'))
        .map(|heading| {
            let title = heading.trim_start_matches('#').trim().to_lowercase();
            let mut anchor = title.replace(' ', "-");
            anchor.retain(|sign| sign.is_alphanumeric() || sign == '-' || sign == '_');
            anchor
        })
        .collect()
}

#[test]
fn relative_links_name_existing_files_and_headings() {
    let mut broken = Vec::new();
    for page in pages(root()) {
        for link in links(&read(&page)) {
            let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = match path {
                "" => page.clone(),
                _ => page.parent().expect("a directory").join(path),
            };
            let works = target.exists()
                && (anchor.is_empty() || anchors(&read(&target)).contains(&anchor.to_owned()));
            if !works {
                broken.push(format!("{}: {link}", page.display()));
            }
        }
    }
    assert!(broken.is_empty(), "broken links:\n{}", broken.join("\n"));
}

#[test]
fn summary_lists_exactly_the_pages_of_the_guide() {
    let summary = root().join("docs/SUMMARY.md");
    let mut listed: Vec<_> = links(&read(&summary))
        .into_iter()
        .map(|link| root().join("docs").join(link))
        .collect();
    listed.push(summary);
    listed.sort();
    let mut guide = guide();
    guide.sort();
    assert_eq!(listed, guide);
}

#[test]
fn guide_stays_within_its_word_limit() {
    let words: usize = guide()
        .iter()
        .chain([&root().join("README.md")])
        .map(|page| read(page).split_whitespace().count())
        .sum();
    assert!(
        words <= MAX_WORDS,
        "README.md and the user's guide have {words} words, and the limit is {MAX_WORDS}: \
         remove repetition, or move internals to docs/contributing"
    );
}
