//! Search across all files of the workspace, including files that are not open.

use std::fs;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use lsp_types::{Location, Uri, WorkspaceFolder};

use crate::documents::by_path;
use crate::program::Program;
use crate::state::State;
use crate::uri;
use crate::view::View;

/// Maximum number of files to search.
const MAX_FILES: usize = 2000;

/// Maximum depth of nested directories to search.
const MAX_DEPTH: usize = 16;

/// Directories with generated or downloaded files.
const SKIPPED_DIRECTORIES: [&str; 3] = ["target", "node_modules", kit_loader::COPIES_NAME];

/// Location of a declaration, as URL and byte offset. Identifies a symbol across programs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DeclarationSite {
    pub(crate) url: Uri,
    pub(crate) start: u32,
    /// The name is valid only in its own file, like the name of a used module.
    pub(crate) only_here: bool,
}

impl DeclarationSite {
    /// The declaration of the name at an offset; `None` if it is in no file.
    pub(crate) fn at(view: &View, offset: u32) -> Option<Self> {
        let index = view.index()?;
        let name = view.use_at(offset)?;
        let only_here = index.kind(&name.symbol) == kit_compiler::SymbolKind::Module;
        let declared = view.program.declared(&name.symbol)?;
        let url = view.program.urls.get(&declared.source)?.clone();
        Some(Self {
            url,
            start: declared.start,
            only_here,
        })
    }
}

/// A reference to a symbol.
#[derive(Clone, Debug)]
pub(crate) struct Reference {
    pub(crate) location: Location,
    pub(crate) declares: bool,
    /// Start and end in bytes.
    pub(crate) bytes: (u32, u32),
}

/// Finds all references to a symbol in the current file and in all workspace files.
pub(crate) fn references_to(
    state: &mut State,
    view: &View,
    place: &DeclarationSite,
) -> Vec<Reference> {
    let mut all = references_in(&view.program, place);
    if place.only_here {
        return all;
    }
    for program in programs(state) {
        if program.url() != view.program.url() {
            all.extend(references_in(&program, place));
        }
    }
    all.sort_by(|a, b| (&a.location.uri, a.bytes).cmp(&(&b.location.uri, b.bytes)));
    all.dedup_by(|again, first| again.location == first.location);
    all
}

/// References in the document of a program, and in the declaring file. The declaring file is
/// included because it may be read-only, such as a standard library module, and then is not a
/// program of its own.
fn references_in(program: &Program, place: &DeclarationSite) -> Vec<Reference> {
    let Some(index) = &program.index else {
        return Vec::new();
    };
    let mut all = Vec::new();
    for name in program.urls.keys().flat_map(|source| index.uses(*source)) {
        let span = program.original_span(name.span);
        let Some(url) = program.urls.get(&span.source) else {
            continue;
        };
        if span.source != program.subject && (place.only_here || *url != place.url) {
            continue;
        }
        let Some(declared) = program.declared(&name.symbol) else {
            continue;
        };
        if declared.start != place.start || program.urls.get(&declared.source) != Some(&place.url) {
            continue;
        }
        let location = Location {
            uri: url.clone(),
            range: program.range(span),
        };
        all.push(Reference {
            location,
            declares: name.declares,
            bytes: (span.start, span.end),
        });
    }
    all
}

/// Analyses all open documents and all files in the workspace folders.
pub(crate) fn programs(state: &mut State) -> Vec<Rc<Program>> {
    let open = state.open.clone();
    let mut all = Vec::from_iter(open.values().map(|document| state.program(document)));
    for path in kit_files(&state.folders) {
        if by_path(&open, &path).is_none() {
            all.extend(state.closed_program(&path));
        }
    }
    all
}

/// The paths of the workspace folders that are on this machine.
pub(crate) fn folder_paths(folders: &[WorkspaceFolder]) -> Vec<PathBuf> {
    folders
        .iter()
        .filter_map(|folder| uri::to_path(&folder.uri))
        .collect()
}

/// Canonical paths of the `.kit` files in the workspace folders.
fn kit_files(folders: &[PathBuf]) -> Vec<PathBuf> {
    let mut all = Vec::new();
    for folder in folders {
        if let Ok(folder) = fs::canonicalize(folder) {
            collect_files(&folder, 0, &mut all);
        }
    }
    all.sort();
    all.dedup();
    all
}

fn collect_files(directory: &Path, depth: usize, all: &mut Vec<PathBuf>) {
    let Ok(entries) = fs::read_dir(directory) else {
        return;
    };
    for entry in entries.flatten() {
        if all.len() >= MAX_FILES {
            return;
        }
        let (Ok(kind), name) = (entry.file_type(), entry.file_name()) else {
            continue;
        };
        let Some(name) = name.to_str() else { continue };
        // Symbolic links are not followed: they may leave the workspace or form a cycle.
        if kind.is_dir()
            && depth < MAX_DEPTH
            && !name.starts_with('.')
            && !SKIPPED_DIRECTORIES.contains(&name)
        {
            collect_files(&entry.path(), depth + 1, all);
        } else if kind.is_file() && name.ends_with(".kit") {
            all.push(entry.path());
        }
    }
}
