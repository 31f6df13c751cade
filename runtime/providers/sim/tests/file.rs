//! Several processes share a simulated cloud in a file.

use std::fs;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use kit_sim::{CloudFault, SimClock, SimFile, SimFileError, SimSettings};

/// Set in the processes that write until they are killed.
const WRITER: &str = "KIT_SIM_TEST_WRITER";

fn open(directory: &Path) -> SimFile {
    SimFile::open(directory, SimSettings::default(), 1, clock()).expect("a simulated cloud")
}

fn clock() -> SimClock {
    std::sync::Arc::new(kit_model::Now::default)
}

/// Process of `file_survives_killed_writers`.
#[test]
fn writer_process() {
    let Ok(directory) = std::env::var(WRITER) else {
        return;
    };
    let file = open(Path::new(&directory));
    let begun = Instant::now();
    while begun.elapsed() < Duration::from_secs(20) {
        file.with(|cloud| cloud.inject(&CloudFault::Capacity))
            .expect("writable")
            .expect("possible");
    }
}

fn start_writer(directory: &Path) -> Child {
    Command::new(std::env::current_exe().expect("this test"))
        .args(["--exact", "file::writer_process", "--nocapture"])
        .env(WRITER, directory)
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .expect("a process")
}

#[test]
fn file_survives_killed_writers() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = open(directory.path());
    let before = file.with(|cloud| cloud.changes()).expect("readable");
    for round in 0..8_u64 {
        let mut writers = [
            start_writer(directory.path()),
            start_writer(directory.path()),
        ];
        std::thread::sleep(Duration::from_millis(60 + round * 7));
        for writer in &mut writers {
            writer.kill().expect("killed");
            writer.wait().expect("ended");
        }
        let fresh = SimFile::open_existing(directory.path(), clock()).expect("a valid file");
        assert_eq!(
            fresh.with(|cloud| cloud.changes()).expect("readable"),
            file.with(|c| c.changes()).expect("readable")
        );
    }
    assert!(
        file.with(|cloud| cloud.changes()).expect("readable") > before,
        "nothing was written"
    );
}

#[test]
fn changes_are_visible_to_other_processes() {
    let directory = tempfile::tempdir().expect("a directory");
    let (one, other) = (open(directory.path()), open(directory.path()));
    for number in 0..20 {
        let cluster = format!("c{number}");
        let claimed = one
            .with(|cloud| cloud.claim_cluster(&cluster, "a".into()))
            .expect("written");
        assert_eq!(
            other
                .with(|cloud| cloud.cluster_claim(&cluster))
                .expect("readable"),
            Some(claimed)
        );
    }
}

#[test]
fn threads_do_not_lose_changes() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = open(directory.path());
    std::thread::scope(|scope| {
        for thread in 0..4 {
            let file = if thread % 2 == 0 {
                file.clone()
            } else {
                open(directory.path())
            };
            scope.spawn(move || {
                for number in 0..25 {
                    let cluster = format!("c{thread}.{number}");
                    file.with(|cloud| cloud.claim_cluster(&cluster, "a".into()))
                        .expect("written");
                }
            });
        }
    });
    let kept = file
        .with(|cloud| {
            let all =
                (0..4).flat_map(|thread| (0..25).map(move |number| format!("c{thread}.{number}")));
            all.filter(|cluster| cloud.cluster_claim(cluster).is_some())
                .count()
        })
        .expect("readable");
    assert_eq!(kept, 100);
}

#[test]
fn reading_does_not_write() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = open(directory.path());
    let before = fs::metadata(directory.path().join("cloud.json"))
        .expect("there")
        .modified()
        .expect("known");
    for _ in 0..50 {
        file.with(|cloud| cloud.leadership(&"managers.m1".into()))
            .expect("readable");
    }
    open(directory.path());
    assert_eq!(
        fs::metadata(directory.path().join("cloud.json"))
            .expect("there")
            .modified()
            .expect("known"),
        before
    );
}

#[test]
fn damaged_and_foreign_files_are_not_changed() {
    let directory = tempfile::tempdir().expect("a directory");
    open(directory.path());
    let path = directory.path().join("cloud.json");
    let valid = fs::read(&path).expect("readable");
    let cut = &valid[..valid.len() / 2];
    let newer = String::from_utf8(valid.clone())
        .expect("text")
        .replacen("\"format\":1", "\"format\":2", 1)
        .into_bytes();
    for content in [&b""[..], b"notes", b"{}", b"[1, 2]", cut, &newer] {
        fs::write(&path, content).expect("written");
        let error = SimFile::open(directory.path(), SimSettings::default(), 1, clock())
            .err()
            .expect("a refusal");
        let fits = match &error {
            SimFileError::Damaged(..) => content == cut,
            SimFileError::Newer(_, format) => content == newer && *format == 2,
            SimFileError::Foreign(_) => content != cut && content != newer,
            _ => false,
        };
        assert!(fits, "{error}");
        assert!(error.to_string().contains("cloud.json"), "{error}");
        assert_eq!(fs::read(&path).expect("readable"), content);
    }
    fs::write(&path, valid).expect("written");
    SimFile::open_existing(directory.path(), clock()).expect("a valid file");
}

#[test]
fn missing_cloud_is_not_created() {
    let directory = tempfile::tempdir().expect("a directory");
    assert!(matches!(
        SimFile::open_existing(directory.path(), clock()),
        Err(SimFileError::Missing(_))
    ));
    assert_eq!(fs::read_dir(directory.path()).expect("readable").count(), 0);
}
