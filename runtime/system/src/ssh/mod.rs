//! Logins and tunnels with the user's `ssh` program, so that its keys, agent and configuration
//! apply.

mod attempts;
mod command;
mod destination;
mod dial_stdio;
mod error;
mod login;
mod login_limit;
mod settings;
mod shared_login;
mod tunnel;

pub use attempts::{first_success, working_login};
pub use command::{AS_ROOT, NO_CREDENTIALS, NO_FORWARDINGS, PinnedKey};
pub use error::SshError;
pub use login::{InvalidLogin, SshLogin};
pub use login_limit::limited_login;
pub use settings::SshSettings;
pub use shared_login::SharedLogin;
pub use tunnel::{FindManagers, SshTunnel};
