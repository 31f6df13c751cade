//! The interface between Kit and a provider's crate.
//!
//! A crate exports one [`ProviderDefinition`]. `kitc` lists them in a [`Registry`], and everything
//! else asks that registry. Controllers need only the [`kit_model::Provider`] that a definition
//! opens. An operator's computer also needs [`Bootstrap`], and perhaps [`MachineAccess`].
//!
//! ```
//! use kit_provider::Registry;
//!
//! let registry = Registry { providers: &[], left_out: &[("aws", "this kitc was built without EC2")] };
//! let error = registry.definition("aws.Provider").unwrap_err();
//! assert_eq!(error.message, "this kitc was built without EC2");
//! ```

mod definition;
mod operator;
mod registry;
mod revision;

pub use definition::{ProviderDefinition, invalid_settings};
pub use operator::{Bootstrap, MachineAccess, OperatorProvider};
pub use registry::Registry;
pub use revision::{Revision, damaged};
