//! Keys of the managers in a user's `authorized_keys`. Each can only run `kitc host`, and only from
//! the IP address of its manager.

use std::fs::{self, DirBuilder};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, chown, fchown};
use std::path::Path;

use kit_swarm::run_command;
use kit_system::PathError;
use kit_system::atomic_file::if_exists;
use kit_system::own_program::KITC;

use super::error::AgentError;
use super::host_list::HostList;

/// Comment of Kit's lines.
const COMMENT: &str = " kit-manager";

/// Lets exactly the managers of `list` log in as `user`. All other lines of the file stay.
pub(super) async fn update(user: &str, list: Option<&HostList>) -> Result<(), AgentError> {
    let entry = run_command(&["getent", "passwd", "--", user]).await?;
    let fields: Vec<&str> = entry.trim_end().split(':').collect();
    let number = |at: usize| fields.get(at)?.parse().ok();
    let (Some(uid), Some(gid), Some(home)) = (number(2), number(3), fields.get(5)) else {
        return Err(AgentError::NoHome(user.to_owned()));
    };
    let path = Path::new(home).join(".ssh/authorized_keys");
    Ok(write(&path, (uid, gid), list).map_err(PathError::at(&path))?)
}

fn write(path: &Path, (uid, gid): (u32, u32), list: Option<&HostList>) -> io::Result<()> {
    // The file may be a link.
    let path = &fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let before = if_exists(fs::read(path))?.unwrap_or_default();
    let after = with_managers(&before, list, uid == 0);
    let Some(directory) = path.parent().filter(|_| after != before) else {
        return Ok(());
    };
    if !directory.exists() {
        DirBuilder::new().mode(0o700).create(directory)?;
        chown(directory, Some(uid), Some(gid))?;
    }
    // The file gets its owner before its name: otherwise a crash could lock the operator out.
    let mut file = tempfile::NamedTempFile::new_in(directory)?;
    let former = fs::metadata(path).ok();
    let (uid, gid) = former
        .as_ref()
        .map_or((uid, gid), |former| (former.uid(), former.gid()));
    fchown(file.as_file(), Some(uid), Some(gid))?;
    former.map_or(Ok(()), |former| {
        file.as_file().set_permissions(former.permissions())
    })?;
    file.write_all(&after)?;
    file.as_file().sync_all()?;
    file.persist(path)?;
    fs::File::open(directory)?.sync_all()
}

fn with_managers(file: &[u8], list: Option<&HostList>, is_root: bool) -> Vec<u8> {
    let is_other = |line: &&[u8]| !line.trim_ascii_end().ends_with(COMMENT.as_bytes());
    let mut file: Vec<u8> = file
        .split_inclusive(|byte| *byte == b'\n')
        .filter(is_other)
        .flatten()
        .copied()
        .collect();
    let sudo = if is_root { "" } else { "sudo -n " };
    for (ip, host) in list.iter().flat_map(|list| &list.hosts) {
        let Some(key) = &host.manager_key else {
            continue;
        };
        file.extend(
            file.last()
                .is_some_and(|last| *last != b'\n')
                .then_some(b'\n'),
        );
        file.extend(
            format!("restrict,from=\"{ip}\",command=\"{sudo}{KITC} host\" {key}{COMMENT}\n")
                .bytes(),
        );
    }
    file
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host_list::tests::three_hosts;

    #[test]
    fn keys_of_people_stay_and_managers_are_replaced() {
        let before = b"restrict ssh-ed25519 FORMER kit-manager\nssh-rsa ALICE alice@laptop";
        let with = with_managers(before, Some(&three_hosts()), false);
        assert_eq!(
            String::from_utf8_lossy(&with),
            "ssh-rsa ALICE alice@laptop\n\
             restrict,from=\"10.0.0.1\",command=\"sudo -n /usr/local/bin/kitc host\" ssh-ed25519 MANAGER kit-manager\n"
        );
        assert_eq!(
            with_managers(&with, None, false),
            b"ssh-rsa ALICE alice@laptop\n"
        );
    }
}
