//! The modules of the compiler do not use each other in a cycle.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// All files of a top-level module.
fn files(path: &Path) -> Vec<PathBuf> {
    let directory = path.with_extension("");
    let inside = std::fs::read_dir(directory)
        .into_iter()
        .flatten()
        .map(|entry| entry.unwrap().path());
    let inside = inside.filter(|path| path.extension().is_some());
    std::iter::once(path.to_owned())
        .chain(inside.flat_map(|path| files(&path)))
        .collect()
}

#[test]
fn modules_have_no_cycles() {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut uses: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for entry in std::fs::read_dir(&source).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_stem().unwrap().to_str().unwrap().to_owned();
        if path.is_dir() || name == "lib" {
            continue;
        }
        let used = uses.entry(name.clone()).or_default();
        for file in files(&path) {
            let text = std::fs::read_to_string(file).unwrap();
            let code = text
                .split("#[cfg(test)]")
                .next()
                .unwrap()
                .lines()
                .filter(|line| !line.trim().starts_with("//"));
            for part in code.flat_map(|line| line.split("crate::").skip(1)) {
                let names = part
                    .strip_prefix('{')
                    .map_or(part, |list| list.split('}').next().unwrap());
                let names = names.split(',').map(|name| {
                    name.trim()
                        .split(|c: char| !c.is_alphanumeric() && c != '_')
                });
                used.extend(
                    names
                        .map(|mut words| words.next().unwrap().to_owned())
                        .filter(|word| *word != name),
                );
            }
        }
    }
    // Removes modules that use no other one, until none are left.
    let known: BTreeSet<String> = uses.keys().cloned().collect();
    uses.values_mut()
        .for_each(|used| used.retain(|name| known.contains(name)));
    while let Some(name) = uses
        .iter()
        .find(|(_, used)| used.is_empty())
        .map(|(name, _)| name.clone())
    {
        uses.remove(&name);
        for used in uses.values_mut() {
            used.remove(&name);
        }
    }
    assert!(uses.is_empty(), "cycle among {uses:#?}");
}

#[test]
fn mutable_fields_of_the_schemas_change_in_place() {
    use kit_lang::ast::{Decl, ExternItem};
    for module in kit_compiler::stdlib::MODULES {
        for declaration in kit_lang::parse(module.text).file().declarations() {
            let Decl::ExternResource(resource) = &declaration else {
                continue;
            };
            let kind = format!("{}.{}", module.name, declaration.name().unwrap().text());
            for item in resource.items() {
                let ExternItem::Field(field) = item else {
                    continue;
                };
                let name = field.name().unwrap();
                let is_in_place = kit_stdlib::changes_in_place(&kind, name.text());
                assert_eq!(is_in_place, field.is_mutable(), "{kind}.{}", name.text());
            }
        }
    }
}
