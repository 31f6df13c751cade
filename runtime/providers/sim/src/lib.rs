//! Simulated cloud with a Docker Swarm on its machines.
//!
//! [`SimCloud`] is a state machine without I/O: its user advances the time, and random numbers come
//! from a seed. With the feature `file`, [`SimFile`] keeps one in a file that several processes
//! share, and implements the traits of `kit-model`.
//!
//! ```
//! let mut cloud = kit_sim::SimCloud::new(kit_sim::SimSettings::default(), 7);
//! cloud.claim_cluster("shop", "first".into());
//! // The loser of a race gets the claim of the winner.
//! assert_eq!(cloud.claim_cluster("shop", "second".into()).uid, "first".into());
//! ```

mod cloud;
#[cfg(feature = "file")]
mod file;
mod metadata;
mod random;
mod records;
mod settings;
mod swarm;

pub use cloud::{CallStep, CloudFault, EnsembleDisk, InjectError, SimCloud, SimNode, Violation};
pub use metadata::SimSource;
pub use random::Random;
pub use records::{Disk, DiskId, Engine, Sender, SimMachine, SimVolume, SimVolumeState};
pub use settings::{SettingsError, SimSettings, Span};

#[cfg(feature = "file")]
pub use file::{SimClock, SimFile, SimFileError, SimMember, SimProvider};
pub use swarm::{NodeChange, RaftView, refusal};
