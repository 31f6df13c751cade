//! Commands that diagnostics suggest. The runtime, which shares no types with the compiler, has its
//! own. One test gives both kinds to the parser of the command line.

use strum::{Display, EnumIter, IntoEnumIterator as _};

/// A command line of `kitc` that acts on a file.
#[derive(Debug, Clone, PartialEq, Eq, Display, EnumIter)]
pub enum FileCommand {
    #[strum(to_string = "kitc check FILE")]
    Check,
    #[strum(to_string = "kitc lock {0}")]
    Lock(Argument),
    #[strum(to_string = "kitc lock FILE --update={0}")]
    UpdateLock(Argument),
    #[strum(to_string = "kitc metadata snapshot FILE -o snapshot.json")]
    Snapshot,
}

impl FileCommand {
    /// Returns one command of each kind, with placeholders as arguments.
    pub fn examples() -> impl Iterator<Item = Self> {
        Self::iter()
    }
}

/// A path or a URL in a command. The default is the placeholder `FILE`.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display, derive_more::From)]
pub struct Argument(String);

impl Default for Argument {
    fn default() -> Self {
        Self("FILE".to_owned())
    }
}
