//! Lists the modules in `std/`, and the schema and the template in each provider's folder.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "a build script reads files, unlike its crate"
)]

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=std");
    let (mut modules, mut templates, mut in_place) = (BTreeMap::new(), Vec::new(), Vec::new());
    for (name, path) in entries("std")? {
        modules.insert(name, path);
    }
    // A change of a provider's code must not rebuild the compiler, so only these files are watched.
    // A new provider changes the manifest of the workspace.
    println!("cargo::rerun-if-changed=../Cargo.toml");
    for (name, folder) in entries("../runtime/providers")? {
        let schema = folder.join("schema.kit");
        println!("cargo::rerun-if-changed={}", schema.display());
        in_place.extend(fields_in_place(&name, &fs::read_to_string(&schema)?));
        templates.push((name.clone(), folder.join("template.kit")));
        modules.insert(name, schema);
    }
    let module = |(name, path): (String, PathBuf)| {
        format!("Module {{ path: \"std/{name}\", name: {name:?}, text: include_str!({path:?}) }},")
    };
    let template = |(name, path): (String, PathBuf)| format!("({name:?}, include_str!({path:?})),");
    let out = PathBuf::from(env::var_os("OUT_DIR").ok_or(io::ErrorKind::NotFound)?);
    let write = |name: &str, items: String| fs::write(out.join(name), format!("[{items}]"));
    write("modules.rs", modules.into_iter().map(module).collect())?;
    write(
        "templates.rs",
        templates.into_iter().map(template).collect(),
    )?;
    write(
        "in_place.rs",
        in_place.iter().map(|field| format!("{field:?},")).collect(),
    )
}

/// Returns the absolute paths in a directory by name, without extensions and hidden files.
fn entries(directory: &str) -> io::Result<BTreeMap<String, PathBuf>> {
    let mut paths = BTreeMap::new();
    for entry in Path::new(directory).canonicalize()?.read_dir()? {
        let path = entry?.path();
        let name = path.file_stem().unwrap_or_default().display().to_string();
        paths.extend((!name.starts_with('.')).then_some((name, path)));
    }
    Ok(paths)
}

/// Returns the type and the name of each `mutable` field. The schemas are formatted, and a test of
/// the compiler compares the result with their syntax trees.
fn fields_in_place(provider: &str, schema: &str) -> Vec<(String, String)> {
    let (mut kind, mut fields) = ("", Vec::new());
    for line in schema.lines() {
        if let Some(declaration) = line.strip_prefix("extern resource ") {
            kind = declaration.split(' ').next().unwrap_or_default();
        } else if let Some((field, _)) = line
            .strip_prefix("  mutable ")
            .and_then(|rest| rest.split_once(':'))
        {
            fields.push((format!("{provider}.{kind}"), field.to_owned()));
        }
    }
    fields
}
