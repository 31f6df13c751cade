//! The mount table of this machine.

use std::path::Path;
use std::{fs, io};

const TABLE: &str = "/proc/self/mountinfo";

/// Returns true if something is mounted at `path`.
///
/// # Errors
/// When the kernel's mount table cannot be read.
pub fn is_mounted(path: &Path) -> io::Result<bool> {
    let table = fs::read_to_string(TABLE)
        .map_err(|error| io::Error::new(error.kind(), format!("{TABLE}: {error}")))?;
    // The table has neither symbolic links nor trailing slashes.
    Ok(lists(
        &table,
        path.canonicalize().as_deref().unwrap_or(path),
    ))
}

/// Returns a mount point inside of `directory`, which has no symbolic links.
///
/// # Errors
/// When the kernel's mount table cannot be read.
pub fn first_inside(directory: &Path) -> io::Result<Option<String>> {
    let table = fs::read_to_string(TABLE)?;
    let mut points = table
        .lines()
        .filter_map(|line| Some(line.split(' ').nth(4)?.replace("\\040", " ")));
    Ok(points.find(|point| {
        Path::new(point)
            .parent()
            .is_some_and(|it| it.starts_with(directory))
    }))
}

/// Returns the mount points of network file systems. Empty if the table cannot be read.
#[must_use]
pub fn shared_paths() -> Vec<String> {
    shared_paths_in(&fs::read_to_string(TABLE).unwrap_or_default())
}

fn shared_paths_in(table: &str) -> Vec<String> {
    let shared = |line: &str| {
        let (path, kind) = (
            line.split(' ').nth(4)?,
            line.split_once(" - ")?.1.split(' ').next()?,
        );
        // Local disks are often mounted below a tmpfs, and always below the root.
        let is_shared = !kit_model::is_on_local_disk(kind) && kind != "tmpfs" && path != "/";
        is_shared.then(|| path.replace("\\040", " "))
    };
    table.lines().filter_map(shared).collect()
}

/// Mounts the directory `source` at `target`, too. Creates `target` if it is missing.
///
/// # Errors
/// If the kernel refuses, and on other systems than Linux.
pub fn bind(source: &Path, target: &Path) -> io::Result<()> {
    fs::create_dir_all(target)?;
    cfg_select! {
        target_os = "linux" => Ok(rustix::mount::mount_bind(source, target)?),
        _ => Err(io::Error::other(format!("only Linux can bind {}", source.display()))),
    }
}

/// The mount point is the fifth word of a line, with some bytes in octal (proc_pid_mountinfo(5)).
fn lists(table: &str, path: &Path) -> bool {
    let escaped = path
        .display()
        .to_string()
        .replace('\\', "\\134")
        .replace(' ', "\\040");
    table
        .lines()
        .any(|line| line.split(' ').nth(4) == Some(escaped.as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mount_point_is_found_by_another_spelling() {
        assert!(is_mounted(Path::new("/proc/")).unwrap());
    }

    #[test]
    fn network_file_systems_are_shared() {
        let table = "36 35 98:0 / /srv rw - ext4 /dev/sdb rw\n\
                     37 35 0:51 / /mnt/a rw shared:1 - nfs4 nas:/a rw\n\
                     38 35 0:52 / /mnt/b rw - fuse.glusterfs nas:/b rw\n";
        assert_eq!(shared_paths_in(table), ["/mnt/a", "/mnt/b"]);
    }

    #[test]
    fn mount_point_must_match_the_full_path() {
        let table = "36 35 98:0 /mnt1 /var/lib/docker rw,noatime master:1 - ext4 /dev/root rw\n\
                     37 35 98:0 / /a\\040b rw - ext4 /dev/root rw\n";
        for (path, expected) in [
            ("/var/lib/docker", true),
            ("/var/lib", false),
            ("/var/lib/docker/x", false),
            ("/a b", true),
        ] {
            assert_eq!(lists(table, Path::new(path)), expected, "{path}");
        }
    }
}
