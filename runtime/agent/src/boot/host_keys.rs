//! SSH host keys. They are stored on the member's volume, and its next machine gets them: it has
//! the same IP address, and SSH clients would refuse other keys.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use kit_system::PathError;
use kit_system::atomic_file;
use kit_system::atomic_file::if_exists;
use serde::{Deserialize, Serialize};

/// File on the volume.
const KEYS_FILE: &str = "kit/host-keys.json";

/// Maximum size of a key, in bytes. An RSA key of 16,384 bits has 13,000.
const MAX_KEY_BYTES: usize = 16 << 10;

/// Maximum size of the file, in bytes. A machine has three pairs of keys.
const MAX_SAVED_BYTES: usize = 16 * MAX_KEY_BYTES;

/// Keys by file name. Cannot be printed, because half of them are secret.
#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
struct Keys(BTreeMap<String, String>);

/// Directories of sshd and of the volume.
pub(super) struct HostKeys<'a> {
    pub(super) ssh: &'a Path,
    pub(super) volume: &'a Path,
}

impl HostKeys<'_> {
    /// Copies the keys from the volume to a new machine. Returns false if there are none, or no
    /// sshd. May be repeated.
    ///
    /// # Errors
    /// If a file cannot be read or written.
    pub(super) fn take_over(&self) -> Result<bool, PathError> {
        let saved_keys = self.saved()?;
        if saved_keys.0.is_empty() || !self.ssh.is_dir() {
            return Ok(false);
        }
        for (name, key) in &saved_keys.0 {
            let path = self.ssh.join(name);
            let written = if name.ends_with(".pub") {
                let mode = Permissions::from_mode(0o644);
                atomic_file::replace(&path, key.as_bytes())
                    .and_then(|()| fs::set_permissions(&path, mode))
            } else {
                atomic_file::replace_private(&path, key.as_bytes())
            };
            written.map_err(PathError::at(&path))?;
        }
        Ok(true)
    }

    /// Copies the machine's keys to the volume. Returns false if the volume has them already, or
    /// there are none.
    ///
    /// # Errors
    /// If a file cannot be read or written.
    pub(super) fn save(&self) -> Result<bool, PathError> {
        let keys = self.of_machine().map_err(PathError::at(self.ssh))?;
        if keys.0.is_empty() || self.saved()? == keys {
            return Ok(false);
        }
        let path = self.volume.join(KEYS_FILE);
        let created = atomic_file::create_parent(&path);
        let written =
            created.and_then(|()| atomic_file::replace_private(&path, &serde_json::to_vec(&keys)?));
        written.map_err(PathError::at(&path))?;
        Ok(true)
    }

    /// Returns the keys on the volume. A damaged file counts as empty, and is replaced.
    fn saved(&self) -> Result<Keys, PathError> {
        let path = self.volume.join(KEYS_FILE);
        let bytes = match atomic_file::read_limited(&path, MAX_SAVED_BYTES) {
            Err(error) if error.kind() == io::ErrorKind::FileTooLarge => None,
            read => read.map_err(PathError::at(&path))?,
        };
        let mut keys: Keys = bytes
            .and_then(|bytes| serde_json::from_slice(&bytes).ok())
            .unwrap_or_default();
        // The volume must not change other files of the machine.
        keys.0.retain(|name, _| is_host_key(name));
        Ok(keys)
    }

    /// Returns the machine's keys. Empty without sshd.
    fn of_machine(&self) -> io::Result<Keys> {
        let mut keys = Keys::default();
        for entry in if_exists(fs::read_dir(self.ssh))?.into_iter().flatten() {
            let path = entry?.path();
            let Some(name) = path
                .file_name()
                .and_then(|name| name.to_str())
                .filter(|name| is_host_key(name))
            else {
                continue;
            };
            if let Some(key) = atomic_file::read_limited(&path, MAX_KEY_BYTES)? {
                keys.0.insert(
                    name.to_owned(),
                    String::from_utf8(key).map_err(io::Error::other)?,
                );
            }
        }
        Ok(keys)
    }
}

/// True for sshd's default names: `ssh_host_ed25519_key` and `ssh_host_ed25519_key.pub`.
fn is_host_key(name: &str) -> bool {
    let kind = name.strip_prefix("ssh_host_").and_then(|rest| {
        rest.strip_suffix(".pub")
            .unwrap_or(rest)
            .strip_suffix("_key")
    });
    kind.is_some_and(|kind| {
        !kind.is_empty() && kind.bytes().all(|byte| byte.is_ascii_alphanumeric())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates a machine with these keys.
    fn machine(key: &str) -> tempfile::TempDir {
        let directory = tempfile::tempdir().unwrap();
        fs::write(
            directory.path().join("ssh_host_ed25519_key"),
            format!("secret {key}"),
        )
        .unwrap();
        fs::write(
            directory.path().join("ssh_host_ed25519_key.pub"),
            format!("public {key}"),
        )
        .unwrap();
        fs::write(directory.path().join("sshd_config"), key).unwrap();
        directory
    }

    fn read(machine: &tempfile::TempDir, name: &str) -> String {
        fs::read_to_string(machine.path().join(name)).unwrap()
    }

    #[test]
    fn replaced_machine_keeps_its_host_keys() {
        let volume = tempfile::tempdir().unwrap();
        let volume = volume.path();
        let first = machine("one");
        let keys = HostKeys {
            ssh: first.path(),
            volume,
        };
        assert_eq!(
            (
                keys.take_over().unwrap(),
                keys.save().unwrap(),
                keys.save().unwrap()
            ),
            (false, true, false)
        );
        let second = machine("two");
        let keys = HostKeys {
            ssh: second.path(),
            volume,
        };
        assert_eq!(
            (keys.take_over().unwrap(), keys.save().unwrap()),
            (true, false)
        );
        assert_eq!(read(&second, "ssh_host_ed25519_key"), "secret one");
        assert_eq!(read(&second, "ssh_host_ed25519_key.pub"), "public one");
        assert_eq!(
            read(&second, "sshd_config"),
            "two",
            "other files are not copied"
        );
        let mode = |name: &str| {
            fs::metadata(second.path().join(name))
                .unwrap()
                .permissions()
                .mode()
                & 0o777
        };
        assert_eq!(
            (
                mode("ssh_host_ed25519_key"),
                mode("ssh_host_ed25519_key.pub")
            ),
            (0o600, 0o644)
        );
        // Keys that were changed on a running machine are kept.
        fs::write(second.path().join("ssh_host_ed25519_key"), "secret three").unwrap();
        assert!(keys.save().unwrap());
        // A machine that creates its keys at the first start of sshd.
        let third = tempfile::tempdir().unwrap();
        assert!(
            HostKeys {
                ssh: third.path(),
                volume
            }
            .take_over()
            .unwrap()
        );
        assert_eq!(read(&third, "ssh_host_ed25519_key"), "secret three");
    }

    #[test]
    fn volume_cannot_change_other_files() {
        let (volume, machine) = (tempfile::tempdir().unwrap(), machine("one"));
        let keys = HostKeys {
            ssh: machine.path(),
            volume: volume.path(),
        };
        let kept = volume.path().join(KEYS_FILE);
        fs::create_dir(kept.parent().unwrap()).unwrap();
        for bytes in [
            r#"{"../passwd_key":"x","ssh_host_/../x_key":"x","sshd_config":"x"}"#,
            "{",
        ] {
            fs::write(&kept, bytes).unwrap();
            assert!(!keys.take_over().unwrap());
            assert_eq!(read(&machine, "sshd_config"), "one");
            assert!(keys.save().unwrap(), "a damaged file is replaced");
        }
    }

    #[test]
    fn machine_without_sshd_has_no_keys() {
        let (volume, nothing) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let ssh = nothing.path().join("ssh");
        let keys = HostKeys {
            ssh: &ssh,
            volume: volume.path(),
        };
        assert!(!keys.save().unwrap());
        HostKeys {
            ssh: machine("one").path(),
            volume: volume.path(),
        }
        .save()
        .unwrap();
        assert!(!keys.take_over().unwrap());
        assert!(!ssh.exists());
    }
}
