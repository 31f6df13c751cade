//! The secrecy of inputs. The module `secrecy` has its rules.

use std::collections::BTreeSet;

use kit_lang::SourceId;

/// The secrecy of the inputs. The operator decides it, and not the file.
#[derive(Debug, Clone, Default)]
pub(crate) struct Secrecy {
    /// Values that must stay secret: their source, and the name of their parameter.
    pub(crate) private: BTreeSet<(SourceId, String)>,
    /// Parameters and their fields that are no secrets, such as `name` or `login.user`.
    pub(crate) public: BTreeSet<String>,
    /// True if the conditions of types are not applied to secrets.
    pub(crate) skips_conditions: bool,
}
