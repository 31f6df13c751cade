use std::fs;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use crypto_secretbox::aead::Aead as _;
use crypto_secretbox::{KeyInit as _, XSalsa20Poly1305};

use super::copy::copy_files;
use super::*;
use crate::on_disk::tests::certificate_and_key;
use crate::raft_log::tests::{log_with_entry, with_number};

const GRAPH: &str = include_str!("../../../../tests/goldens/swarm-sim.graph.json");
const WAL: &str = "swarm/raft/wal-v3-encrypted/0000000000000000-0000000000000000.wal";

const RAFT_KEY: [u8; 32] = [1; 32];

/// Returns a log whose last entry names a config of the cluster `u`.
fn log() -> Vec<u8> {
    let (cipher, nonce) = (XSalsa20Poly1305::new(&RAFT_KEY.into()), [2; 24]);
    let data = cipher.encrypt(&nonce.into(), &b"kit-u-head"[..]).unwrap();
    log_with_entry(&[vec![0x08, 1], with_number(2, &data), with_number(3, &nonce)].concat())
}

fn header_of(raft_key: [u8; 32]) -> String {
    format!(
        "\nraft-dek: {}\n\n",
        STANDARD.encode(with_number(2, &raft_key))
    )
}

fn backup() -> Backup {
    let mut files = Files::from(NODE_FILES.map(|name| (name.to_owned(), b"{}".to_vec())));
    let (certificate, key) = certificate_and_key("swarm-manager", "n1");
    let contents = [
        (NODE_FILES[2], certificate.clone().into_bytes()),
        (CERTIFICATE, certificate.into_bytes()),
        (
            NODE_KEY,
            key.replacen('\n', &header_of(RAFT_KEY), 1).into_bytes(),
        ),
        (WAL, log()),
        (REVISION, GRAPH.into()),
        (SETUP_SECRETS, br#"{"password":"word"}"#.into()),
    ];
    files.extend(contents.map(|(name, bytes)| (name.to_owned(), bytes)));
    let origin = BackupOrigin {
        uid: "u".into(),
        swarm: "the Swarm".to_owned(),
        member: "managers.m1".into(),
        host_name: None,
        node: "n1".into(),
        taken_at: Timestamp::ZERO,
        raft_index: 2,
        epoch: Epoch(7),
        paused: None,
    };
    Backup::new(origin, files).unwrap()
}

/// Returns the error of reading a backup that was written after `change`.
fn error_after(change: impl FnOnce(&mut Backup)) -> String {
    let mut backup = backup();
    change(&mut backup);
    let result = Backup::from_archive(&backup.to_archive().unwrap());
    result.err().unwrap().to_string()
}

#[test]
fn archive_is_read_back() {
    let written = backup();
    let read = Backup::from_archive(&written.to_archive().unwrap()).unwrap();
    assert_eq!((read.origin, read.files), (written.origin, written.files));
    assert_eq!(read.setup_secrets.get("password").unwrap().expose(), "word");
}

#[test]
fn changed_or_shortened_archive_is_refused() {
    let mut archive = backup().to_archive().unwrap();
    // A tar archive ends with 1024 zeros, after the padding of its last file.
    for length in (0..archive.len() - 1536).step_by(256) {
        assert!(
            Backup::from_archive(&archive[..length]).is_err(),
            "{length}"
        );
    }
    let at = archive
        .windows(6)
        .position(|it| it == br#""word""#)
        .unwrap();
    archive[at + 1] = b'l';
    let error = Backup::from_archive(&archive).err().unwrap();
    assert_eq!(error.to_string(), "its file setup-secrets.json is damaged");
}

#[test]
fn backup_that_docker_cannot_restore_is_refused() {
    assert_eq!(
        error_after(|backup| backup.origin.raft_index = 3),
        "its Raft log is committed up to entry 2, and must reach entry 3"
    );
    assert_eq!(
        error_after(|backup| drop(backup.files.remove(NODE_KEY))),
        format!("it lacks the file {NODE_KEY}")
    );
    assert_eq!(
        error_after(|backup| backup.origin.node = "n2".into()),
        format!("its file {CERTIFICATE} is damaged")
    );
    let locked = b"Proc-Type: 4,ENCRYPTED".to_vec();
    let error = error_after(|backup| drop(backup.files.insert(NODE_KEY.to_owned(), locked)));
    assert!(error.contains("autolock"), "{error}");
}

#[test]
fn empty_file_or_key_of_another_node_is_damage() {
    let (_, other_key) = certificate_and_key("swarm-manager", "n1");
    let empty = NODE_FILES.map(|name| (name, Vec::new()));
    for (name, bytes) in empty
        .into_iter()
        .chain([(NODE_KEY, other_key.into_bytes())])
    {
        let error = error_after(|backup| drop(backup.files.insert(name.to_owned(), bytes)));
        assert_eq!(error, format!("its file {name} is damaged"));
    }
}

#[test]
fn only_the_files_of_a_swarm_are_accepted() {
    let name = "swarm/worker/tasks.db";
    assert_eq!(
        error_after(|backup| drop(backup.files.insert(name.to_owned(), Vec::new()))),
        format!("it has the unexpected file {name:?}")
    );
    assert!(!is_expected(&format!(
        "{LOG}/../../../../0000000000000000-0000.wal"
    )));
}

#[test]
fn copy_leaves_out_preallocated_space_and_temporary_files() {
    let (backup, directory) = (backup(), tempfile::tempdir().unwrap());
    let directory = directory.path();
    backup.unpack(directory).unwrap();
    assert!(backup.unpack(directory).is_err(), "no file is replaced");
    fs::write(directory.join(WAL), [log(), vec![0; 4096]].concat()).unwrap();
    fs::write(directory.join(LOG).join("0.tmp"), [0; 4096]).unwrap();
    let mut expected = backup.files;
    expected.retain(|name, _| name.starts_with("swarm/"));
    assert_eq!(copy_files(directory).unwrap(), expected);
}

#[test]
fn missing_or_wrong_raft_key_is_refused() {
    for header in ["\n".to_owned(), header_of([3; 32])] {
        let error = error_after(|backup| {
            let key = backup.files.get_mut(NODE_KEY).unwrap();
            *key = String::from_utf8_lossy(key)
                .replace(&header_of(RAFT_KEY), &header)
                .into();
        });
        assert_eq!(error, BackupError::NoRaftKey.to_string());
    }
}

#[test]
fn parts_of_another_swarm_are_refused() {
    let (ca, _) = certificate_and_key("swarm-manager", "n1");
    assert_eq!(
        error_after(|backup| drop(backup.files.insert(ROOT_CA.to_owned(), ca.into()))),
        BackupError::OtherCa.to_string()
    );
    assert_eq!(
        error_after(|backup| backup.origin.swarm = "other".to_owned()),
        BackupError::OtherSwarm("other".to_owned()).to_string()
    );
    assert_eq!(
        error_after(|backup| backup.origin.uid = "other".into()),
        BackupError::OtherCluster.to_string()
    );
}
