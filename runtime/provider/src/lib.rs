//! The interface between Kit and a provider's crate.
//!
//! A crate exports one [`ProviderDefinition`]. `kitc` lists them in a [`Registry`], and everything
//! else asks that registry. Controllers need only the [`kit_model::Provider`] that a definition
//! opens. An operator's computer also needs [`Bootstrap`], and perhaps [`MachineAccess`]. A cloud
//! implements only [`Cloud`], and gets all three from [`CloudProvider`].
//!
//! ```
//! use kit_provider::Registry;
//!
//! let registry = Registry { providers: &[], left_out: &[("aws", "this kitc was built without EC2")] };
//! let error = registry.definition("aws.Provider").unwrap_err();
//! assert_eq!(error.message, "this kitc was built without EC2");
//! ```

mod cloud;
mod credentials;
mod definition;
mod fields;
pub mod labels;
mod operator;
mod registry;
mod revision;
mod ssh_rules;
pub mod user_data;

pub use cloud::{
    Cloud, CloudError, CloudMachine, CloudProvider, CloudResource, CloudResult, CloudSnapshots,
    CloudVolume, Exec, Launch, MachineEnd, NewObject, NewVolume, Object, Power, Scope, Tokens,
    as_operator, check_lease,
};
pub use credentials::Credentials;
pub use definition::{ProviderDefinition, invalid_settings};
pub use fields::{Bytes, machines_of, parse_fields};
pub use operator::{
    AccessError, Bootstrap, KitcError, KnownMachine, MachineAccess, OperatorProvider, Shell,
    Transport,
};
pub use registry::Registry;
pub use revision::{Revision, damaged};
pub use ssh_rules::{
    lockout_warning, needs_jump_host, opens_ssh, own_ssh_port, ssh_port, ssh_rules, ssh_sources,
};
