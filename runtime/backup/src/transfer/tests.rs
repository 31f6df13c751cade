use std::assert_matches;
use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io::{self, Read as _};
use std::net::Shutdown;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, PermissionsExt as _, symlink};
use std::path::Path;
use std::thread;

use super::attributes::Attributes;
use super::data::Layout;
use super::wire::{Entry, Item};
use super::*;

struct Ends {
    from: PathBuf,
    to: PathBuf,
    sender: Sender,
    receiver: Receiver,
    directory: tempfile::TempDir,
}

fn sender(layout: Layout) -> Sender {
    Sender::new(
        layout,
        Arc::new((TransferState::Copying, CopyProgress::default()).into()),
    )
}

/// Returns a source with the file `wal` of 3 MiB.
fn ends() -> Ends {
    let directory = tempfile::tempdir().unwrap();
    let [from, to] = ["from", "to"].map(|name| directory.path().join(name));
    fs::create_dir(&from).unwrap();
    fs::write(from.join("wal"), vec![1; 3 << 20]).unwrap();
    let layout = |path: &Path| [("db:/data".to_owned(), path.to_owned())].into();
    Ends {
        sender: sender(layout(&from)),
        receiver: Receiver::new(layout(&to)),
        from,
        to,
        directory,
    }
}

fn contents(root: &Path) -> BTreeMap<PathBuf, (Attributes, Option<PathBuf>, Option<wire::Hash>)> {
    let describe = |entry: walkdir::DirEntry| {
        let (path, metadata) = (entry.path(), entry.path().symlink_metadata().unwrap());
        let content = metadata
            .is_file()
            .then(|| wire::hash(&fs::read(path).unwrap()));
        (
            path.strip_prefix(root).unwrap().to_owned(),
            (
                Attributes::of(path, &metadata).unwrap(),
                path.read_link().ok(),
                content,
            ),
        )
    };
    walkdir::WalkDir::new(root)
        .into_iter()
        .map(Result::unwrap)
        .map(describe)
        .collect()
}

impl Ends {
    /// Runs a pass over a connection that breaks after `limit` bytes.
    fn limited_pass(&mut self, is_last: bool, limit: u64) -> Result<u64> {
        let [(source, left), (target, right)] = [(); 2].map(|()| UnixStream::pair().unwrap());
        thread::scope(|scope| {
            for (input, mut output, limit) in [(&left, &right, limit), (&right, &left, u64::MAX)] {
                scope.spawn(move || {
                    let _ = io::copy(&mut input.take(limit), &mut output);
                    let _ = output.shutdown(Shutdown::Both);
                });
            }
            let sent = scope.spawn(|| self.sender.pass(Wire::new(source)?, is_last));
            self.receiver.pass(Wire::new(target)?)?;
            sent.join().unwrap()
        })
    }

    fn pass(&mut self, is_last: bool) -> Result<u64> {
        self.limited_pass(is_last, u64::MAX)
    }

    /// Returns the bytes of the last pass, and the paths of former data.
    fn finish(&mut self) -> (u64, Vec<PathBuf>) {
        let result = (self.pass(true).unwrap(), self.receiver.install().unwrap());
        assert_eq!(contents(&self.to), contents(&self.from));
        result
    }

    fn wal(&self) -> File {
        File::options()
            .write(true)
            .open(self.from.join("wal"))
            .unwrap()
    }
}

#[test]
fn last_pass_finds_a_write_that_keeps_size_and_time() {
    let mut ends = ends();
    assert_eq!(ends.pass(false).unwrap(), 3 << 20);
    let time = ends.wal().metadata().unwrap().modified().unwrap();
    ends.wal().write_all_at(b"commit", 2_000_000).unwrap();
    ends.wal().write_all_at(&[0; 8 << 10], 0).unwrap();
    ends.wal().set_modified(time).unwrap();
    assert_eq!(ends.finish().0, 16 << 10);
}

#[test]
fn renamed_file_is_not_sent_again_and_deleted_one_is_gone() {
    let mut ends = ends();
    fs::write(ends.from.join("pid"), "1").unwrap();
    ends.pass(false).unwrap();
    fs::remove_file(ends.from.join("pid")).unwrap();
    fs::rename(ends.from.join("wal"), ends.from.join("recycled")).unwrap();
    fs::create_dir(ends.from.join("wal")).unwrap();
    assert_eq!(ends.finish().0, 0);
}

#[test]
fn copy_has_links_holes_attributes_and_the_mode_of_the_top() {
    let mut ends = ends();
    let at = |name: &[u8]| ends.from.join(std::ffi::OsStr::from_bytes(name));
    fs::hard_link(at(b"wal"), at(b"not \xff text")).unwrap();
    symlink("/etc", at(b"link")).unwrap();
    File::create(at(b"hole"))
        .unwrap()
        .set_len(20 << 20)
        .unwrap();
    std::os::unix::net::UnixListener::bind(at(b"socket")).unwrap();
    // Not each temporary directory has extended attributes.
    let _ = rustix::fs::setxattr(at(b"wal"), "user.a", b"b", rustix::fs::XattrFlags::empty());
    fs::set_permissions(&ends.from, Permissions::from_mode(0o2710)).unwrap();
    assert_eq!(ends.finish().0, 3 << 20);
    assert_eq!(ends.to.join("wal").metadata().unwrap().nlink(), 2);
    assert_eq!(ends.to.join("hole").metadata().unwrap().blocks(), 0);
}

#[test]
fn data_at_the_target_is_kept_and_not_merged() {
    let mut ends = ends();
    fs::create_dir(&ends.to).unwrap();
    fs::write(ends.to.join("app.db-wal"), "old").unwrap();
    let before = contents(&ends.to);
    ends.pass(false).unwrap();
    assert_eq!(contents(&ends.to), before);
    assert_eq!(contents(&ends.finish().1[0]), before);
}

#[test]
fn broken_passes_continue_while_a_file_grows_and_shrinks() {
    let mut ends = ends();
    for (round, length) in (2..).zip([
        3_000_001,
        1_100_000,
        1_100_007,
        1 << 20,
        4_000_000,
        1_100_000,
    ]) {
        ends.wal().set_len(length).unwrap();
        ends.wal()
            .write_all_at(&vec![round; 99_999], 500_000)
            .unwrap();
        assert_matches!(ends.limited_pass(round > 5, 50_000), Err(Error::Link(_)));
        if round % 2 == 1 {
            ends.pass(false).unwrap();
        }
    }
    assert_eq!(ends.finish().0, 0);
    assert_eq!(ends.pass(true).unwrap(), 0, "the answer can be repeated");
}

#[test]
fn damaged_copy_is_refused_and_deleted() {
    let mut ends = ends();
    ends.pass(false).unwrap();
    let staging = ends.to.with_extension("kit-move");
    let copy = fs::read_dir(&staging)
        .unwrap()
        .next()
        .unwrap()
        .unwrap()
        .path();
    File::options()
        .write(true)
        .open(copy)
        .unwrap()
        .write_all_at(b"x", 7)
        .unwrap();
    assert_matches!(ends.pass(true), Err(Error::Mismatch));
    drop(ends.receiver);
    assert!(!staging.exists() && !ends.to.exists());
}

#[test]
fn copy_that_does_not_fit_is_refused_at_once() {
    let mut ends = ends();
    ends.sender
        .header
        .roots
        .insert("db:/data".to_owned(), 1 << 60);
    assert_matches!(ends.pass(false), Err(Error::NoSpace { .. }));
}

#[test]
fn shared_and_nested_mounts_are_copied_once() {
    let mut ends = ends();
    let layout = |root: &Path, inner| {
        [
            ("a", root.join(inner)),
            ("b", root.into()),
            ("c", root.into()),
        ]
        .map(|(name, path)| (name.to_owned(), path))
        .into()
    };
    ends.sender = sender(layout(&ends.from, "wal"));
    ends.receiver = Receiver::new(layout(&ends.to, "other"));
    assert_matches!(ends.pass(false), Err(Error::OtherLayout(_)));
    ends.receiver = Receiver::new(layout(&ends.to, "wal"));
    assert_eq!(ends.finish().0, 3 << 20);
}

#[test]
fn source_cannot_write_outside_of_the_copy() {
    let mut ends = ends();
    let enter = |name: &str| Item::Enter(name.into());
    let link = || {
        Item::Entry(
            "link".into(),
            Entry::Link("../..".into()),
            Attributes::of(&ends.from, &ends.from.metadata().unwrap()).unwrap(),
        )
    };
    for items in [
        vec![enter(""), enter("../../escaped")],
        vec![enter(""), link(), enter("link/escaped")],
        vec![enter(""), link(), enter("link"), enter("escaped")],
        vec![link()],
    ] {
        let (source, target) = UnixStream::pair().unwrap();
        let mut wire = Wire::new(source).unwrap();
        wire.send(&(&ends.sender.header, true)).unwrap();
        for item in items.iter().chain([&Item::End]) {
            wire.send(item).unwrap();
        }
        wire.flush().unwrap();
        ends.receiver.pass(Wire::new(target).unwrap()).unwrap_err();
        assert!(!ends.directory.path().join("escaped").exists());
    }
}

#[test]
fn link_in_place_of_an_inner_mount_is_refused() {
    let mut ends = ends();
    symlink("/", ends.from.join("uploads")).unwrap();
    ends.receiver.binds = vec![ends.to.join("uploads/etc")];
    assert_matches!(ends.pass(true), Err(Error::LinkedMount(_)));
}

#[test]
fn mount_that_the_source_lacks_must_be_empty() {
    let mut ends = ends();
    ends.sender = sender(Layout::new());
    assert_matches!(ends.pass(false), Err(Error::NotCopied(_)));
    fs::create_dir_all(ends.to.join("old")).unwrap();
    assert_matches!(ends.pass(false), Err(Error::OnlyOnTarget(_)));
    fs::remove_dir(ends.to.join("old")).unwrap();
    ends.pass(true).unwrap();
}
