//! Recognition of a database's files. restic copied a PostgreSQL under checkpoints with exit code
//! 0, and the restored server started without 218 of its rows.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use rustix::fs::{Mode, OFlags};
use walkdir::DirEntry;

use crate::staging::INSIDE_PREFIX;
use crate::walk;

/// Patterns of file names, each with at most one `*`.
const NAMES: [(&str, &[&str]); 9] = [
    ("PostgreSQL", &["PG_VERSION"]),
    (
        "MariaDB or MySQL",
        &["ibdata1", "aria_log_control", "*.ibd"],
    ),
    ("MongoDB", &["WiredTiger"]),
    ("Valkey or Redis", &["*.rdb", "*.aof"]),
    ("LevelDB or RocksDB", &["MANIFEST-0*"]),
    ("LMDB", &["data.mdb"]),
    ("Lucene", &["write.lock"]),
    ("SQL Server", &["*.ldf"]),
    ("H2", &["*.mv.db"]),
];

/// Returns the first database in `path`, such as `files of SQLite`.
pub(crate) fn find(path: &Path) -> Option<String> {
    let is_data = |entry: &DirEntry| {
        !entry
            .file_name()
            .to_string_lossy()
            .starts_with(INSIDE_PREFIX)
    };
    let entries = walk(path).into_iter().filter_entry(is_data).flatten();
    let mut files = entries.filter(|entry| entry.file_type().is_file());
    let database = files.find_map(|file| by_name(&file).or_else(|| by_header(&file)))?;
    Some(format!("files of {database}"))
}

fn by_name(file: &DirEntry) -> Option<&'static str> {
    let name = file.file_name().to_str()?;
    let matches = |pattern: &&str| match pattern.split_once('*') {
        Some((start, end)) => name.starts_with(start) && name.ends_with(end),
        None => name == *pattern,
    };
    Some(
        NAMES
            .iter()
            .find(|(_, patterns)| patterns.iter().any(matches))?
            .0,
    )
}

fn by_header(file: &DirEntry) -> Option<&'static str> {
    // Both have whole pages, so few other files are opened.
    file.metadata()
        .ok()
        .filter(|it| it.len().is_multiple_of(512))?;
    // The service may have replaced the file by a link or a pipe.
    let opened = rustix::fs::open(
        file.path(),
        OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC,
        Mode::empty(),
    );
    let mut header = [0; 20];
    File::from(opened.ok()?).read_exact(&mut header).ok()?;
    if header.starts_with(b"SQLite format 3\0") {
        return Some("SQLite");
    }
    header
        .ends_with(&0xED0C_DAED_u32.to_ne_bytes())
        .then_some("BoltDB")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn database_is_found_at_any_depth_and_under_any_name() {
        let sqlite = format!("{:\0<4096}", "SQLite format 3");
        for (name, content, expected) in [
            ("18/docker/PG_VERSION", "18", Some("files of PostgreSQL")),
            ("app/state", sqlite.as_str(), Some("files of SQLite")),
            ("app/photo.db", "other", None),
        ] {
            let directory = tempfile::tempdir().unwrap();
            let path = directory.path().join(name);
            kit_system::atomic_file::create_parent(&path).unwrap();
            std::fs::write(path, content).unwrap();
            assert_eq!(find(directory.path()).as_deref(), expected);
        }
    }
}
