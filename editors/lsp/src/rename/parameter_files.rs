//! Renames a parameter in the files that set it. A parameter file does not say which cluster it
//! belongs to. It is changed only if exactly one cluster accepts all its keys; otherwise it is
//! reported to the user.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use kit_lang::ast::{AstNode as _, Decl, Field, FieldKey};
use lsp_types::{TextEdit, Url};

use crate::program::Program;
use crate::state::State;
use crate::text::Encoding;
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
    let encoding = state.encoding;
    let all = programs(state);
    // Parameters of a component are set in its constructor, not in files.
    if !is_of_file(&all, place) {
        return ParameterFiles::default();
    }
    // Test files are skipped: the file they test is in the list itself.
    let clusters = all
        .iter()
        .filter(|program| program.index.is_some() && program.joined.is_none());
    let taken: Vec<(&Rc<Program>, BTreeSet<String>)> = clusters
        .map(|program| (program, parameters(program)))
        .collect();
    let is_declared_here =
        |program: &Program| program.urls.get(&program.subject) == Some(&place.url);
    let mut found = ParameterFiles::default();
    for program in all.iter().filter(|program| program.index.is_none()) {
        let fields = values(program);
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
            .urls
            .get(&program.subject)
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
                .filter_map(|field| Some((url.clone(), edit(program, field, old, new, encoding)?))),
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

/// Returns true if the declaration is a top-level parameter.
fn is_of_file(all: &[Rc<Program>], place: &DeclarationSite) -> bool {
    let Some(program) = all
        .iter()
        .find(|program| program.urls.get(&program.subject) == Some(&place.url))
    else {
        return false;
    };
    let Some(root) = program.tree(program.subject) else {
        return false;
    };
    let mut declared = root
        .children()
        .filter_map(Decl::cast)
        .filter(|decl| matches!(decl, Decl::Param(_)));
    declared.any(|decl| {
        decl.name()
            .is_some_and(|name| name.span(program.subject).start == place.start)
    })
}

/// The top-level parameters of a program.
fn parameters(program: &Program) -> BTreeSet<String> {
    let Some(root) = program.tree(program.subject) else {
        return BTreeSet::new();
    };
    let declared = root
        .children()
        .filter_map(Decl::cast)
        .filter(|decl| matches!(decl, Decl::Param(_)));
    declared
        .filter_map(|decl| Some(decl.name()?.text().to_owned()))
        .collect()
}

/// The entries of a parameter file.
fn values(program: &Program) -> Vec<Field> {
    let root = program.tree(program.subject);
    root.into_iter()
        .flat_map(|root| root.children().filter_map(Field::cast).collect::<Vec<_>>())
        .collect()
}

fn edit(
    program: &Program,
    field: &Field,
    old: &str,
    new: &str,
    encoding: Encoding,
) -> Option<TextEdit> {
    let key = field
        .key()
        .filter(|key| key.plain_text().as_deref() == Some(old))?;
    let new_text = match key {
        FieldKey::Name(_) => new.to_owned(),
        FieldKey::String(_) => format!("{new:?}"),
    };
    Some(TextEdit {
        range: program.range(key.span(program.subject), encoding),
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
