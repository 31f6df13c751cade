//! Reads and checks a document like `kitc check`: a program with its modules, a test file with the
//! tested file, or a parameter file.

use std::path::{Path, PathBuf};

use kit_compiler::{Findings, IncrementalCheck, Index, Sources};
use kit_lang::{Diagnostic, SourceId, Span};
use kit_loader::{COPIES_NAME, Files as _, Joined, LOCK_NAME, Locked};

use crate::documents::Document;
use crate::files::TrackedFiles;

/// Result of checking a document.
pub(crate) struct Read {
    /// The checked text, which starts with the text of the document.
    pub(crate) root: SourceId,
    pub(crate) found: Findings,
    pub(crate) index: Option<Index>,
    pub(crate) joined: Option<Joined>,
    /// Paths of the sources that are files.
    pub(crate) files: Vec<(SourceId, PathBuf)>,
}

impl Read {
    /// A result with diagnostics only.
    fn without_names(root: SourceId, diagnostics: Vec<Diagnostic>, omitted: usize) -> Self {
        Self {
            root,
            found: Findings {
                diagnostics,
                omitted,
            },
            index: None,
            joined: None,
            files: Vec::new(),
        }
    }
}

/// Reads a document with its modules and checks it: with `check` if there is one, otherwise with an
/// index of names.
pub(crate) fn read(
    sources: &mut Sources,
    document: &Document,
    tracked: &TrackedFiles,
    check: Option<&mut IncrementalCheck>,
) -> Read {
    let name = match &document.path {
        Some(path) => path.to_string_lossy().into_owned(),
        None => document.url.to_string(),
    };
    let next = sources.next_id();
    if document.text.len() > kit_lang::MAX_SOURCE_BYTES
        && let (_, Some(too_large)) = kit_lang::decode(document.text.as_bytes(), next)
    {
        let root = sources.add(name, &*document.text);
        return Read::without_names(root, vec![too_large], 0);
    }
    if let Some(path) = &document.path
        && let Some(tested) = kit_loader::tested(path)
    {
        return tests(sources, document, (path, &tested), tracked, check);
    }
    let root = sources.add(name, &*document.text);
    sources.set_parsed(root, document.parsed.clone());
    let file = document.parsed.file();
    if file.values().next().is_some() && file.declarations().next().is_none() {
        // A parameter file: its names and types can be checked only together with a program.
        let diagnostics = document.parsed.diagnostics(root);
        let omitted = document
            .parsed
            .error_count()
            .saturating_sub(diagnostics.len());
        return Read::without_names(root, diagnostics, omitted);
    }
    checked(sources, root, document.path.as_deref(), tracked, check)
}

/// Checks a source with its modules.
fn checked(
    sources: &mut Sources,
    root: SourceId,
    path: Option<&Path>,
    tracked: &TrackedFiles,
    check: Option<&mut IncrementalCheck>,
) -> Read {
    if let Some(directory) = path.and_then(Path::parent) {
        tracked.note(&directory.join(LOCK_NAME));
        tracked.note(&directory.join(COPIES_NAME));
    }
    let loaded =
        kit_loader::load_with_locations(sources, root, path, tracked, &mut Locked::for_root(path));
    let mut found = loaded.found;
    let (checked, index) = match check {
        Some(check) => (check.check(sources, root), None),
        None => {
            let (checked, index) = kit_compiler::analyse(sources, root);
            (checked, Some(index))
        }
    };
    found.diagnostics.extend(checked.diagnostics);
    found.omitted += checked.omitted;
    found.diagnostics.dedup();
    Read {
        root,
        found,
        index,
        joined: None,
        files: loaded.files,
    }
}

/// Checks a test file together with the file it tests.
fn tests(
    sources: &mut Sources,
    document: &Document,
    (path, tested): (&Path, &Path),
    tracked: &TrackedFiles,
    check: Option<&mut IncrementalCheck>,
) -> Read {
    let (name, tested_name) = (path.to_string_lossy(), tested.to_string_lossy());
    let last = |path: &Path| {
        path.file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned()
    };
    let next = sources.next_id();
    let start = Span::from_bytes(next, 0..0);
    let found = tracked
        .identity(tested)
        .and_then(|identity| Ok((tracked.read(&identity)?, identity)));
    let (text, identity) =
        match found.map(|(bytes, identity)| (kit_lang::decode(&bytes, next), identity)) {
            Ok(((text, None), identity)) => (text, identity),
            unread => {
                let alone = || kit_loader::tested_file_missing(&last(path), &last(tested), start);
                let read_error = unread
                    .ok()
                    .and_then(|((_, read_error), _)| read_error)
                    .map_or_else(alone, |read_error| Diagnostic {
                        // Report it in the test file, which is the open document.
                        span: start,
                        ..read_error
                    });
                let root = sources.add(name, &*document.text);
                return Read::without_names(root, vec![read_error], 0);
            }
        };
    let file = sources.add(tested_name, text);
    let (joined, alone) = Joined::new(sources, &name, &document.text, file);
    let mut read = checked(sources, joined.root, Some(tested), tracked, check);
    // Syntax errors in either file hide the errors of the joint check, but names are still
    // available.
    read.found = if alone.has_errors() {
        alone
    } else {
        joined.of_tests(read.found)
    };
    read.files.push((file, identity));
    read.joined = Some(joined);
    read
}
