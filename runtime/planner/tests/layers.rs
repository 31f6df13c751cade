//! The modules of the planner form the layers that its README lists.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "reads the source code"
)]

use std::fs;
use std::path::{Path, PathBuf};

fn files_in(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).expect("a folder");
    entries
        .map(|entry| entry.expect("an entry").path())
        .flat_map(|path| {
            if path.is_dir() {
                files_in(&path)
            } else {
                vec![path]
            }
        })
        .collect()
}

#[test]
fn module_uses_only_the_layers_before_it() {
    let rows = include_str!("../README.md").lines();
    let layers = Vec::from_iter(rows.filter_map(|row| row.strip_prefix("| `")?.split('`').next()));
    let layer_of = |path: &str| {
        let name = path.split(['/', '.', ':', ';']).next()?;
        layers.iter().position(|layer| *layer == name)
    };
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    for file in files_in(&root)
        .iter()
        .filter(|file| !file.ends_with("lib.rs"))
    {
        let name = file.strip_prefix(&root).unwrap().to_str().unwrap();
        let own = layer_of(name).unwrap_or_else(|| panic!("the README lacks the layer of {name}"));
        for line in fs::read_to_string(file).unwrap().lines() {
            for used in line.split("crate::").skip(1) {
                assert!(
                    layer_of(used).is_some_and(|layer| layer <= own),
                    "{name}: {line}"
                );
            }
        }
    }
}
