use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::*;

/// Start of a log written by Docker 20.10: two entries, each followed by a record that commits
/// it.
const LOG_OF_DOCKER: &str = "BAAAAAAAAIQIBBAAAAAAAEYAAAAAAACCCAEQ5/Pz0wgaPAj42N/p4fL/1z4SGTVrOXRudmZhZnVtemJ4eDRoaHg1aHBvbXEaEzE5OC4x\
    OS4xNTYuMTAxOjIzNzciAAAADgAAAAAAAIIIBRCltomdBxoECAAQAAAAjQAAAAAAAIMIAhCvu4G+CxqCAQgBEAEYASJ6CAESXKRjI8z7\
    dYdg+M17XUZUFo3WtOr28aiO6VmgOD9aOQmJK5sCxMkDnRPQR5sIq3pzddjGZV8La7AFYTwEiDAadcY2rn2hC9sN1LjtwqcEkvvgc2LD\
    cjzWehe/To4dGhg0ToYfwh9bAZw3oGeXahhbh17PYka0SSEAAAAQAAAAAAAAAAgDEMu4ntkPGgYIARAAGAFAAAAAAAAAAAgCEJOKxOoG\
    GjYIABACGAIiLggBEhDA9V+r/yjHLsekAcBlw1KSGhiZwK+6NLgV2Jhxn0g8runpqGyDpU8XxIcYAAAAAAAAAAgDEIWq3JENGg4IAhD4\
    2N/p4fL/1z4YAg==";

pub(crate) fn log_of_docker() -> Vec<u8> {
    STANDARD.decode(LOG_OF_DOCKER).unwrap()
}

/// Returns that log with another entry, which has up to 100 bytes of `data`.
pub(crate) fn log_with_entry(data: &[u8]) -> Vec<u8> {
    let log = log_of_docker();
    let (mut rest, mut checksum) = (log.as_slice(), None);
    while next_valid(&mut rest, &mut checksum).is_some() {}
    let entry = with_number(4, data);
    let checksum = digits(crc32c_append(checksum.unwrap(), &entry));
    let record = [
        vec![0x08, ENTRY as u8, 0x10],
        checksum,
        with_number(3, &entry),
    ]
    .concat();
    [log, (record.len() as u64).to_le_bytes().into(), record].concat()
}

/// Returns a field of Protocol Buffers with up to 127 bytes.
pub(crate) fn with_number(number: u8, bytes: &[u8]) -> Vec<u8> {
    [&[number << 3 | 2, bytes.len() as u8], bytes].concat()
}

fn digits(checksum: u32) -> Vec<u8> {
    let digits = (0..5).map(|at| (checksum >> (7 * at)) as u8 & 0x7f | u8::from(at < 4) << 7);
    digits.collect()
}

/// Returns a snapshot file up to the entry `index`.
fn snapshot_at(index: u8) -> Vec<u8> {
    let snapshot = [0x12, 2, 0x10, index];
    let checksum = digits(crc32c(&snapshot));
    [vec![0x08], checksum, vec![0x12, 4], snapshot.into()].concat()
}

#[test]
fn log_must_be_committed_up_to_the_marker() {
    let log = log_of_docker();
    let verified = |needed| verify(None, [log.as_slice()].into_iter(), needed);
    assert_eq!(verified(2), Ok(()));
    let (committed, needed) = (2, 3);
    assert_eq!(verified(3), Err(RaftError::Behind { committed, needed }));
}

#[test]
fn half_written_record_is_cut_off() {
    let mut log = log_of_docker();
    let length = log.len();
    log.resize(4096, 0);
    assert_eq!(valid_length(&log), length);
    // The copy has the length of the last record, but not the end of its data.
    log[length - 4..].fill(0);
    assert_eq!(valid_length(&log), length - 32);
    let torn = [&log[..length]].into_iter();
    assert_eq!(verify(None, torn, 1), Err(RaftError::Checksum));
}

#[test]
fn log_files_must_continue_each_other() {
    let log = log_of_docker();
    let unrelated = [log.as_slice(), log.as_slice()].into_iter();
    assert_eq!(verify(None, unrelated, 1), Err(RaftError::Checksum));
    assert_eq!(verify(None, [].into_iter(), 0), Err(RaftError::Gap(0)));
}

#[test]
fn snapshot_must_be_intact_and_recorded_in_the_log() {
    let log = log_of_docker();
    let verified = |snapshot: &[u8]| verify(Some(snapshot), [log.as_slice()].into_iter(), 1);
    assert_eq!(verified(&snapshot_at(0)), Ok(()));
    let mut snapshot = snapshot_at(30);
    assert_eq!(verified(&snapshot), Err(RaftError::Gap(30)));
    *snapshot.last_mut().unwrap() = 0;
    assert_eq!(verified(&snapshot), Err(RaftError::Snapshot));
}

#[test]
fn committed_entries_are_counted_without_a_key() {
    let directory = tempfile::tempdir().unwrap();
    let log = directory.path().join(LOG);
    let committed = || committed_on_disk(directory.path()).unwrap();
    assert_eq!(committed(), None);
    fs::create_dir_all(&log).unwrap();
    assert_eq!(committed(), None);
    let whole = log_of_docker();
    // The last record is incomplete: its entry is in the log, but not known to be committed.
    fs::write(
        log.join("0000000000000000-0000000000000000.wal"),
        &whole[..whole.len() - 8],
    )
    .unwrap();
    assert_eq!(committed(), Some(1));
    fs::write(log.join("1.tmp"), &whole).unwrap();
    assert_eq!(committed(), Some(1));
    // Docker preallocates files with zeros.
    fs::write(
        log.join("0000000000000001-0000000000000002.wal"),
        [whole, vec![0; 4096]].concat(),
    )
    .unwrap();
    assert_eq!(committed(), Some(2));
}
