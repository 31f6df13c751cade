//! Owner, mode, time and extended attributes of a file. Those include ACLs and capabilities.

use std::fs::{self, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, lchown};
use std::path::Path;

use rustix::fs::{
    AtFlags, CWD, Timespec, Timestamps, XattrFlags, lgetxattr, llistxattr, lsetxattr, utimensat,
};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Attributes {
    owner: (u32, u32),
    /// With the type of the file.
    mode: u32,
    /// Seconds and nanoseconds.
    modified: (i64, i64),
    extended: Vec<(Vec<u8>, Vec<u8>)>,
}

/// Asks for the size of a value, and then for the value.
fn read_all(read: impl Fn(&mut [u8]) -> Result<usize, Errno>) -> Result<Vec<u8>, Errno> {
    let mut bytes = vec![0; read(&mut [])?];
    if !bytes.is_empty() {
        read(&mut bytes)?;
    }
    Ok(bytes)
}

impl Attributes {
    pub(super) fn of(path: &Path, metadata: &Metadata) -> io::Result<Self> {
        let names = match read_all(|bytes| llistxattr(path, bytes)) {
            Err(Errno::NOTSUP) => Vec::new(),
            names => names?,
        };
        let mut extended = Vec::new();
        // The policy of the target labels its files.
        for name in names
            .split(|byte| *byte == 0)
            .filter(|name| !name.is_empty() && *name != b"security.selinux")
        {
            extended.push((
                name.to_vec(),
                read_all(|bytes| lgetxattr(path, name, bytes))?,
            ));
        }
        Ok(Self {
            owner: (metadata.uid(), metadata.gid()),
            mode: metadata.mode(),
            modified: (metadata.mtime(), metadata.mtime_nsec()),
            extended,
        })
    }

    /// Sets them without following a link. A new owner clears the others, so it comes first.
    pub(super) fn apply(&self, path: &Path) -> io::Result<()> {
        lchown(path, Some(self.owner.0), Some(self.owner.1))?;
        for (name, value) in &self.extended {
            lsetxattr(path, name.as_slice(), value, XattrFlags::empty())?;
        }
        if !path.symlink_metadata()?.is_symlink() {
            fs::set_permissions(path, Permissions::from_mode(self.mode & 0o7777))?;
        }
        let time = Timespec {
            tv_sec: self.modified.0,
            tv_nsec: self.modified.1,
        };
        let times = Timestamps {
            last_access: time,
            last_modification: time,
        };
        Ok(utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW)?)
    }

    /// Creates a pipe, a socket or a device of this type.
    pub(super) fn create_special(&self, path: &Path, device: u64) -> io::Result<()> {
        cfg_select! {
            target_os = "linux" => {
                use rustix::fs::{FileType, Mode, mknodat};
                let kind = FileType::from_raw_mode(self.mode);
                Ok(mknodat(CWD, path, kind, Mode::empty(), device)?)
            }
            _ => Err(io::Error::other(format!("only Linux creates {path:?} as device {device}"))),
        }
    }
}
