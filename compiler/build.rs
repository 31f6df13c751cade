//! Writes the syntax trees of the standard library, with the feature `embedded-trees`.
#![allow(
    clippy::disallowed_methods,
    reason = "a build script writes files, unlike its crate"
)]

use std::path::PathBuf;
use std::{env, fs, io};

fn main() -> io::Result<()> {
    // Cargo also runs this again after a change of the modules or the parser, which it links.
    println!("cargo::rerun-if-changed=build.rs");
    let out = PathBuf::from(env::var_os("OUT_DIR").ok_or(io::ErrorKind::NotFound)?);
    let mut items = String::new();
    for (index, tree) in trees().into_iter().enumerate() {
        let path = out.join(format!("{index}.tree"));
        fs::write(&path, tree)?;
        items += &format!("include_bytes!({path:?}),");
    }
    fs::write(out.join("trees.rs"), format!("[{items}]"))
}

/// Returns the encoded tree of each module. That of a module with errors is empty, so that the
/// compiler parses it and reports them.
#[cfg(feature = "embedded-trees")]
fn trees() -> Vec<Vec<u8>> {
    let modules = kit_stdlib::MODULES.iter();
    modules
        .map(|module| kit_lang::parse(module.text).encode().unwrap_or_default())
        .collect()
}

#[cfg(not(feature = "embedded-trees"))]
fn trees() -> Vec<Vec<u8>> {
    Vec::new()
}
