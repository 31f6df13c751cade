//! The modules of the standard library.

use std::sync::OnceLock;

use kit_lang::Parse;
pub use kit_stdlib::{MODULES, Module};

/// Returns the module with this path.
#[must_use]
pub fn module(path: &str) -> Option<&'static Module> {
    MODULES.iter().find(|module| module.path == path)
}

/// Returns the syntax tree of a module. It is parsed once in a process.
#[must_use]
pub(crate) fn parsed(module: &Module) -> Parse {
    static TREES: [OnceLock<Parse>; MODULES.len()] = [const { OnceLock::new() }; MODULES.len()];
    match MODULES.iter().position(|other| other.path == module.path) {
        Some(index) => TREES[index]
            .get_or_init(|| kit_lang::parse(module.text))
            .clone(),
        None => kit_lang::parse(module.text),
    }
}
