//! The modules of the standard library.

use std::sync::OnceLock;

use kit_lang::Parse;
pub use kit_stdlib::{MODULES, Module};

/// Encoded syntax trees in the order of [`MODULES`]; none without the feature `embedded-trees`.
/// Parsing the standard library was more than half of `kitc check`.
const EMBEDDED_TREES: &[&[u8]] = &include!(concat!(env!("OUT_DIR"), "/trees.rs"));

/// Returns the module with this path.
#[must_use]
pub fn module(path: &str) -> Option<&'static Module> {
    MODULES.iter().find(|module| module.path == path)
}

/// Returns the syntax tree of a module. It is read once in a process.
#[must_use]
pub(crate) fn parsed(module: &Module) -> Parse {
    static TREES: [OnceLock<Parse>; MODULES.len()] = [const { OnceLock::new() }; MODULES.len()];
    match MODULES.iter().position(|other| other.path == module.path) {
        Some(index) => TREES[index]
            .get_or_init(|| embedded_tree(index).unwrap_or_else(|| kit_lang::parse(module.text)))
            .clone(),
        None => kit_lang::parse(module.text),
    }
}

fn embedded_tree(index: usize) -> Option<Parse> {
    Parse::decode(MODULES[index].text, EMBEDDED_TREES.get(index)?)
}

#[cfg(all(test, feature = "embedded-trees"))]
mod tests {
    use super::*;

    #[test]
    fn each_module_has_an_embedded_tree_that_equals_the_parsed_one() {
        for (index, module) in MODULES.iter().enumerate() {
            let embedded = embedded_tree(index).expect(module.path).syntax();
            let parsed = kit_lang::parse(module.text).syntax();
            assert!(embedded.green() == parsed.green(), "{}", module.path);
        }
    }
}
