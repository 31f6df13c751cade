//! The `aws` provider: machines, volumes and networks on Amazon EC2.
//!
//! Tags identify everything that Kit created. Four things that AWS keeps unique serve as locks: the
//! name of an IAM role, the client token of a call, the private IP address of a machine, and the
//! attachment of a volume.
//!
//! ```
//! use kit_aws::{ErrorMeaning, meaning_of};
//!
//! // EC2 reports a lack of capacity as a server error, but it is a definite refusal.
//! let meaning = meaning_of("InsufficientInstanceCapacity", 500, "");
//! assert_eq!(meaning, ErrorMeaning::Refused(kit_model::ErrorClass::Capacity));
//! assert_eq!(meaning_of("InternalError", 500, ""), ErrorMeaning::Unknown);
//! ```

mod account;
mod addresses;
mod cloud;
pub mod cloudformation;
mod cluster_claim;
mod connection;
mod definition;
mod drift;
mod errors;
mod instance;
mod listing;
mod load_balancers;
mod machines;
mod metadata;
mod offers;
mod policy;
mod programs;
mod references;
mod removal;
mod requests;
mod resources;
mod secrets;
mod security_groups;
mod snapshots;
mod stacks;
mod subnets;
mod tags;
mod target_groups;
mod trace;
mod volumes;

pub use cloud::{Account, PROVIDER};
pub use definition::DEFINITION;
pub use errors::{ErrorMeaning, known_codes, meaning_of};
pub use metadata::AwsSource;
pub use policy::{of_administrator, of_managers, of_operator};
