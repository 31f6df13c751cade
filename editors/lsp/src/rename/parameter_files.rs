//! Renames a parameter in the files that set it. A parameter file does not say which cluster it
//! belongs to. It is changed only if exactly one cluster accepts all its keys; otherwise it is
//! reported to the user.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use kit_lang::ast::{AstNode, Field, FieldKey, Name, Param};
use lsp_types::{TextEdit, Url};

use crate::program::Program;
use crate::state::State;
use crate::workspace::{DeclarationSite, programs};

/// Maximum size of a JSON or TOML file that is searched for parameters. Larger files are usually
/// generated.
const MAX_BYTES: u64 = 64 << 10;

/// Maximum number of directory entries that are searched for JSON and TOML files.
const MAX_DATA_FILES: usize = 200;

/// Edits of parameter files, and the files that may set the parameter but are not changed.
#[derive(Debug, Default)]
pub(super) struct ParameterFiles {
    pub(super) edits: Vec<(Url, TextEdit)>,
    pub(super) unchanged: Vec<String>,
}

/// Searches all parameter files for the parameter declared at `place`.
pub(super) fn rename(
    state: &mut State,
    place: &DeclarationSite,
    old: &str,
    new: &str,
) -> ParameterFiles {
    let all = programs(state);
    let is_declared_here = |program: &Program| program.url() == Some(&place.url);
    let declaring = all.iter().find(|program| is_declared_here(program));
    let is_top_level = declaring.is_some_and(|program| {
        parameters(program).any(|name| name.span(program.subject).start == place.start)
    });
    // Parameters of a component are set in its constructor, not in files.
    if !is_top_level {
        return ParameterFiles::default();
    }
    // Test files are skipped: the file they test is in the list itself.
    let clusters = all
        .iter()
        .filter(|program| program.index.is_some() && program.joined.is_none());
    let taken: Vec<(&Rc<Program>, BTreeSet<String>)> = clusters
        .map(|program| {
            let names = parameters(program).map(|name| name.to_string());
            (program, names.collect())
        })
        .collect();
    let mut found = ParameterFiles::default();
    for program in all.iter().filter(|program| program.index.is_none()) {
        let fields: Vec<Field> = top_level(program).collect();
        let keys: BTreeSet<String> = fields
            .iter()
            .filter_map(|field| field.key()?.plain_text())
            .collect();
        if !keys.contains(old) {
            continue;
        }
        let mut takers = taken
            .iter()
            .filter(|(_, parameters)| keys.is_subset(parameters))
            .map(|(program, _)| program);
        let is_sure =
            takers.next().is_some_and(|taker| is_declared_here(taker)) && takers.next().is_none();
        let Some(url) = program
            .url()
            .filter(|_| is_sure && !program.found.has_errors())
        else {
            found
                .unchanged
                .push(super::file_name(program, program.subject));
            continue;
        };
        found.edits.extend(
            fields
                .iter()
                .filter_map(|field| Some((url.clone(), edit(program, field, old, new)?))),
        );
    }
    let declaring = place.url.to_file_path().ok();
    found.unchanged.extend(
        declaring
            .iter()
            .flat_map(|path| nearby_data_files(path))
            .filter(|path| has_key(path, old))
            .filter_map(name),
    );
    found
}

/// The names of the top-level parameters of a program.
fn parameters(program: &Program) -> impl Iterator<Item = Name> {
    top_level::<Param>(program).filter_map(|param| param.name())
}

/// The declarations or entries of one type at the top level of a document.
fn top_level<N: AstNode>(program: &Program) -> impl Iterator<Item = N> {
    let root = program.tree(program.subject);
    root.into_iter()
        .flat_map(|root| root.children())
        .filter_map(N::cast)
}

fn edit(program: &Program, field: &Field, old: &str, new: &str) -> Option<TextEdit> {
    let key = field.key().filter(|key| key.is(old))?;
    let new_text = match key {
        FieldKey::Name(_) => new.to_owned(),
        FieldKey::String(_) => format!("{new:?}"),
    };
    Some(TextEdit {
        range: program.range(key.span(program.subject)),
        new_text,
    })
}

/// JSON and TOML files in the directory of a file.
fn nearby_data_files(path: &Path) -> Vec<PathBuf> {
    let entries = path
        .parent()
        .and_then(|directory| fs::read_dir(directory).ok());
    let mut all: Vec<PathBuf> = entries
        .into_iter()
        .flat_map(|entries| entries.take(MAX_DATA_FILES).flatten())
        .filter(|entry| {
            entry
                .metadata()
                .is_ok_and(|about| about.is_file() && about.len() <= MAX_BYTES)
        })
        .map(|entry| entry.path())
        .filter(|path| {
            path.extension()
                .is_some_and(|extension| extension == "json" || extension == "toml")
        })
        .collect();
    all.sort();
    all
}

/// Returns true if the file seems to have this key: the name is followed by `=` or `:`.
fn has_key(path: &Path, name: &str) -> bool {
    let Ok(text) = fs::read_to_string(path) else {
        return false;
    };
    text.split(['\n', '{', ',']).any(|part| {
        let behind = part.trim_start().trim_start_matches('"').strip_prefix(name);
        behind.is_some_and(|behind| {
            behind
                .trim_start_matches('"')
                .trim_start()
                .starts_with(['=', ':'])
        })
    })
}

fn name(path: PathBuf) -> Option<String> {
    Some(path.file_name()?.to_string_lossy().into_owned())
}
