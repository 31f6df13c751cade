//! The types of `std/any`, which accept the machines and volumes of every provider.
//!
//! A value keeps the type of its provider. So the checker knows only the common fields, and the
//! evaluator checks their values against that type.

use crate::hir::{DefRef, FieldTy, Program};
use crate::names::Name;

/// The name of the module.
pub(crate) const MODULE: &str = "any";

impl Program {
    /// True for the types of `std/any`.
    pub(crate) fn is_any(&self, def: DefRef) -> bool {
        self.any == Some(def.module)
    }

    /// True if a configuration of the type `def` is accepted where `wanted` is expected.
    pub(crate) fn is_config_of(&self, def: DefRef, wanted: DefRef) -> bool {
        def == wanted
            || self.is_any(wanted)
                && self.module(def.module).is_schema()
                && self.def(def).name == self.def(wanted).name
    }

    /// A field of the type in `std/any` that accepts the type `def`.
    pub(crate) fn common_field(&self, def: DefRef, name: Name) -> Option<&FieldTy> {
        let common = self.find_def(self.any?, self.def(def).name)?;
        self.schema(common)
            .field(name)
            .filter(|_| self.is_config_of(def, common))
    }
}
