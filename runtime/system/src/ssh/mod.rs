//! Logins and tunnels with the user's `ssh` program, so that its keys, agent and configuration
//! apply.

mod attempts;
mod command;
mod destination;
mod error;
mod login;
mod settings;
mod tunnel;

pub use attempts::{first_success, working_login};
pub use command::{AS_ROOT, PinnedKey};
pub use error::SshError;
pub use login::{InvalidLogin, SshLogin};
pub use settings::SshSettings;
pub use tunnel::{FindManagers, SshTunnel};
