//! One login for several ssh processes: `ControlMaster` in ssh_config(5). A login takes six round
//! trips, and a fifth of a second of CPU time with the key exchange of OpenSSH 9.2.

use std::io;
use std::path::Path;

use tempfile::TempDir;

use crate::private_directory;

/// The control socket of a login, in a directory that only this user can enter. The login ends with
/// the process that has [`Self::master_options`], or as [`super::SshLogin::within`] says.
#[derive(Debug)]
pub struct SharedLogin(TempDir);

impl SharedLogin {
    /// Creates the directory. Does not log in.
    ///
    /// # Errors
    /// If no temporary directory can be created.
    pub fn new() -> io::Result<Self> {
        private_directory::temporary().map(Self)
    }

    /// Returns the options of the ssh process that logs in.
    #[must_use]
    pub fn master_options(&self) -> Vec<String> {
        master_options(&self.control_path())
            .map(str::to_owned)
            .to_vec()
    }

    pub(super) fn control_path(&self) -> String {
        control_path(&self.0.path().join("ssh"))
    }
}

/// Returns the value of `-S`, in which ssh expands `%`.
pub(super) fn control_path(socket: &Path) -> String {
    socket.display().to_string().replace('%', "%%")
}

pub(super) const fn master_options(control_path: &str) -> [&str; 5] {
    ["-M", "-S", control_path, "-o", "ControlPersist=no"]
}
