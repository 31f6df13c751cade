//! The standard library: the `.kit` files of `stdlib/`, embedded in the binary.

use std::sync::OnceLock;

use kit_lang::Parse;

/// Module of the standard library.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Module {
    /// Path in a `use` declaration, such as `std/aws`.
    pub path: &'static str,
    /// Name of the module in the file that uses it, such as `aws`.
    pub name: &'static str,
    /// Source text.
    pub text: &'static str,
}

impl Module {
    /// The syntax tree. It is parsed once in a process.
    pub(crate) fn parsed(&self) -> Parse {
        static TREES: [OnceLock<Parse>; MODULES.len()] = [const { OnceLock::new() }; MODULES.len()];
        let tree = MODULES
            .iter()
            .zip(&TREES)
            .find(|(module, _)| module.path == self.path);
        tree.map_or_else(
            || kit_lang::parse(self.text),
            |(_, tree)| tree.get_or_init(|| kit_lang::parse(self.text)).clone(),
        )
    }

    /// True if clusters can use the provider of this module.
    pub(crate) fn has_provider(&self) -> bool {
        self.text.contains("\nextern resource Provider ")
    }
}

macro_rules! modules {
    ($($name:literal,)*) => {
        /// All modules, sorted by path.
        pub const MODULES: &[Module] = &[
            $(Module {
                path: concat!("std/", $name),
                name: $name,
                text: include_str!(concat!("../../stdlib/std/", $name, ".kit")),
            },)*
        ];
    };
}

modules! {
    "aws",
    "docker",
    "etcd",
    "plain",
    "sim",
    "ssh",
    "stateful",
    "swarm",
    "zookeeper",
}

/// Returns the module with this path.
#[must_use]
pub fn module(path: &str) -> Option<&'static Module> {
    MODULES.iter().find(|module| module.path == path)
}
