//! Check for an armed failpoint.

use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::io::{Read as _, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use parking_lot::Mutex;
use rustix::process::{Signal, geteuid, getpid, kill_process};

use super::Point;

/// Directory of armed failpoints. Services of a machine get no environment variables.
static DIRECTORY: LazyLock<PathBuf> = LazyLock::new(|| {
    std::env::var_os("KIT_FAILPOINTS")
        .unwrap_or_else(|| OsString::from("/run/kit/failpoints"))
        .into()
});

/// Maximum size of the file `armed`.
const MAX_BYTES: u64 = 256;

/// Write permissions of other users.
const OTHERS_WRITE: u32 = 0o022;

/// The last armed line, and the number of its passes.
static PASSES: Mutex<(String, u32)> = Mutex::new((String::new(), 0));

/// Passes a failpoint. `detail` distinguishes the passes of one point, such as the verb of a call.
/// The process dies here if a test armed the failpoint.
pub fn fail_point(point: Point, detail: &str) {
    let directory: &Path = &DIRECTORY;
    if !directory.is_dir() || !is_private(directory) {
        return;
    }
    if let Ok(mut passed) = OpenOptions::new()
        .append(true)
        .open(directory.join("passed"))
    {
        let _ = passed.write_all(format!("{} {detail}\n", point.name()).as_bytes());
    }
    let armed = directory.join("armed");
    let Some(line) = first_line(&armed) else {
        return;
    };
    let Some(count) = matching(&line, point, detail) else {
        return;
    };
    let mut passes = PASSES.lock();
    if passes.0 != line {
        *passes = (line, 0);
    }
    passes.1 += 1;
    // The rename succeeds in one process only.
    if passes.1 >= count && fs::rename(&armed, directory.join("died")).is_ok() {
        let _ = kill_process(getpid(), Signal::KILL);
        std::process::abort();
    }
}

/// Returns true if only the user of this process can write the file.
fn is_private(path: &Path) -> bool {
    fs::metadata(path)
        .is_ok_and(|found| found.uid() == geteuid().as_raw() && found.mode() & OTHERS_WRITE == 0)
}

fn first_line(armed: &Path) -> Option<String> {
    let file = File::open(armed).ok().filter(|_| is_private(armed))?;
    let mut text = String::new();
    file.take(MAX_BYTES).read_to_string(&mut text).ok()?;
    text.lines().next().map(|line| line.trim().to_owned())
}

/// Returns the number of the pass at which the process dies, if the line names this failpoint.
fn matching(line: &str, point: Point, detail: &str) -> Option<u32> {
    let mut words = line.splitn(3, ' ');
    let is_point = words.next() == Some(point.name());
    let count = words
        .next()
        .and_then(|count| count.parse().ok())
        .unwrap_or(1);
    (is_point && words.next().is_none_or(|wanted| wanted == detail)).then_some(count)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_names_point_count_and_detail() {
        let matching = |line| matching(line, Point::CallAdmitted, "create machine");
        assert_eq!(matching("call-admitted"), Some(1));
        assert_eq!(matching("call-admitted 2"), Some(2));
        assert_eq!(matching("call-admitted 3 create machine"), Some(3));
        for line in [
            "",
            "call-answered",
            "call-admitted 1 attach volume",
            "call-admitted 1 create",
        ] {
            assert_eq!(matching(line), None, "{line}");
        }
    }
}
