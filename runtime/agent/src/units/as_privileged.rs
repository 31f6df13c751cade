//! Writable `/sys` for a machine's container that is not privileged, because its host lacks a
//! capability. Docker creates control groups there.

use std::fs;

use rustix::mount::{MountFlags, mount_remount};

/// The kernel's mount table.
const MOUNTS: &str = "/proc/self/mountinfo";

/// Makes all file systems below `/sys` writable. Returns the errors.
pub(super) fn make_writable() -> Vec<String> {
    let mounts = fs::read_to_string(MOUNTS).unwrap_or_default();
    let mut failed = Vec::new();
    for (place, kind) in read_only(&mounts) {
        let flags =
            MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC | MountFlags::RELATIME;
        // A container has its own sysfs. Of other file systems, only the mount is its own.
        let whole = kind == "sysfs" && mount_remount(place, flags, "").is_ok();
        if !whole && let Err(error) = mount_remount(place, flags | MountFlags::BIND, "") {
            failed.push(format!("cannot make {place} writable: {error}"));
        }
    }
    failed
}

/// Returns read-only mounts below `/sys` with their file system types: fields 5 and 6 of a line,
/// and the first one after the dash.
fn read_only(mounts: &str) -> Vec<(&str, &str)> {
    let of_line = |line| {
        let (mount, system) = str::split_once(line, " - ")?;
        let mut fields = mount.split(' ').skip(4);
        let (place, options) = (fields.next()?, fields.next()?);
        let is_ours = place == "/sys" || place.starts_with("/sys/");
        let is_read_only = options.split(',').any(|option| option == "ro");
        (is_ours && is_read_only).then_some((place, system.split(' ').next()?))
    };
    mounts.lines().filter_map(of_line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn read_only_mounts_below_sys_are_found() {
        let mounts = "1 0 0:1 / / ro - overlay overlay ro\n\
                      2 1 0:2 / /sys ro,nosuid,relatime - sysfs sysfs ro\n\
                      3 2 0:3 / /sys/fs/cgroup/cpu ro,nosuid master:9 - cgroup cgroup rw,cpu\n\
                      4 2 0:4 / /sys/fs/cgroup/pids rw - cgroup cgroup rw,pids\n\
                      5 1 0:5 / /system ro - tmpfs tmpfs ro\n";
        assert_eq!(
            read_only(mounts),
            [("/sys", "sysfs"), ("/sys/fs/cgroup/cpu", "cgroup")]
        );
        assert_eq!(read_only("nothing of the kind"), []);
    }
}
