//! A write to Docker's disks. The table of mounts can still say `rw` after ext4 has stopped writing.

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;

use itertools::Itertools as _;
use kit_model::Probe;
use tokio::time::{sleep, timeout};

use super::{CONFIRMED_AFTER, Effects, PROBE_EVERY, Streak, in_thread};

/// Time from which a write hangs: twice Linux's timeout for a command to a disk.
const HANGS_AFTER: Duration = Duration::from_mins(1);

/// Probes until it is dropped.
pub(super) async fn follow(effects: &Effects) {
    let mut streak = Streak::default();
    loop {
        sleep(PROBE_EVERY).await;
        let directories = effects.directories.borrow().clone();
        let names = directories.iter().map(|it| it.display()).join(" or ");
        let mut write = pin!(in_thread(move || first_error(&directories)));
        let error = if let Ok(error) = timeout(HANGS_AFTER, &mut write).await {
            error
        } else {
            let why = format!("a write to {names} hangs for more than a minute");
            effects.set(Probe::Disk, Some(why));
            write.await
        };
        effects.set(Probe::Disk, streak.add(error.flatten(), CONFIRMED_AFTER));
    }
}

fn first_error(directories: &[PathBuf]) -> Option<String> {
    directories.iter().find_map(|directory| {
        let error = write_in(directory).err()?;
        // containerd may have another directory.
        (error.kind() != io::ErrorKind::NotFound)
            .then(|| format!("{}: {error}", directory.display()))
    })
}

/// Writes a block to a file without a name, so that a crash leaves nothing behind.
fn write_in(directory: &Path) -> io::Result<()> {
    let mut file = tempfile::tempfile_in(directory)?;
    file.write_all(&[1; 4096])?;
    file.sync_data()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn write_leaves_no_file_and_a_failure_has_the_kernels_words() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(
            first_error(&[directory.path().into(), directory.path().join("missing")]),
            None
        );
        assert_eq!(directory.path().read_dir().unwrap().count(), 0);
        assert!(
            first_error(&["/dev/null".into()])
                .unwrap()
                .starts_with("/dev/null: Not a directory")
        );
    }
}
