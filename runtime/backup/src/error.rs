//! Errors of a job. The caller names the member and the service.

use std::path::PathBuf;
use std::time::Duration;

use kit_model::short_duration;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Path(#[from] kit_system::PathError),
    #[error(transparent)]
    Engine(#[from] kit_swarm::EngineError),
    /// It has only the position, because the text may be secret.
    #[error("invalid JSON at column {0}")]
    Json(usize),
    /// The leader has refused, or does not answer.
    #[error("{0}")]
    Cluster(String),
    #[error("another backup or restore of an operator runs on this member")]
    Busy,
    #[error("the job was interrupted")]
    Cancelled,

    #[error("restic 0.17.1 or later is needed: {0}")]
    NoRestic(String),
    #[error("the repository {0} does not exist")]
    NoRepository(String),
    #[error("the directory {} does not exist; is it mounted?", .0.display())]
    NoDirectory(PathBuf),
    #[error("the `key` does not open the repository {0}")]
    WrongKey(String),
    #[error("the repository is locked, for 30 minutes if that process is dead: {0}")]
    Locked(String),
    #[error("no progress for {}: {}", short_duration(*.0), .1)]
    Stalled(Duration, String),
    #[error("restic could not read all data: {0}")]
    Incomplete(String),
    /// A program, and the end of its error output.
    #[error("{0} failed: {1}")]
    Failed(String, String),
    #[error("the storage refuses to delete; an append-only server needs `keep = \"all\"`")]
    NotDeleted,

    #[error("its label {0}={1} is invalid: expected {2}")]
    Label(String, String, &'static str),
    #[error(
        "it needs the labels kit.backup.dump and kit.backup.load together, and without kit.backup"
    )]
    HalfDump,
    #[error(
        "a dump replaces one directory, and it has data in {0}: mount the others read-only, or use `kit.backup: stop`"
    )]
    DumpOfSeveral(String),
    #[error("Kit cannot copy the mount {0}: it is a device, or has an unknown template")]
    Unsupported(String),
    #[error("it has no running container on this member")]
    NoTask,
    #[error("its data is empty, unlike an earlier backup")]
    Empty,
    #[error(
        "a live copy of a database may lack rows, and it has {0}: add the label `kit.backup: stop`, or kit.backup.dump and kit.backup.load"
    )]
    LiveDatabase(String),
    #[error("container {0} uses its data")]
    InUse(String),
    #[error("the copy needs a stop of more than {}; the label kit.backup.max-stop allows more", short_duration(*.0))]
    StopTooLong(Duration),

    #[error("the repository has no such backup of {0}")]
    NoBackup(String),
    #[error(
        "the newest backup of {0} is a live copy of a database, which may lack rows; `--at {1}` restores it anyway"
    )]
    NotGood(String, String),
    #[error("the backup has data for {0}, where the service mounts no local data now")]
    NoPlace(String),
    #[error("a restore has replaced only a part of its data, as {} records; repeat that restore", .0.display())]
    HalfRestored(PathBuf),
    #[error("{0}; the former data is back in its place")]
    ExchangeUndone(Box<Self>),
    #[error("{0}; only a part of the data is replaced, so repeat this restore")]
    HalfExchanged(Box<Self>),
    #[error("the backup has nothing for {0}")]
    LacksMount(String),
    #[error("only one of the backup and the service has a volume for each slot")]
    OtherSlots,
    #[error("another file system is mounted inside of its data, at {0}")]
    MountInside(String),

    /// The next connection may work.
    #[error("the connection to the other member has failed: {0}")]
    Link(String),
    #[error("the other member has sent invalid data")]
    Protocol,
    #[error("the copy differs from its source")]
    Mismatch,
    #[error("its data was changed, removed or replaced during the copy")]
    Changed,
    #[error("Kit has restarted during the stop")]
    Restarted,
    #[error(
        "the mount {0} is on a network file system, or overlaps other mounts, on only one of the members"
    )]
    OtherLayout(String),
    #[error("{} does not exist, and Kit copies only writable local data: create it there", .0.display())]
    NotCopied(PathBuf),
    #[error("{} has data, and the old member has no such volume or directory: move it away", .0.display())]
    OnlyOnTarget(PathBuf),
    #[error("the copy has a link or a special file at {0}, where a mount begins")]
    LinkedMount(String),
    #[error("{} has {} free, and needs {}", .path.display(), kit_model::short_size(*.free), kit_model::short_size(*.needed))]
    NoSpace {
        path: PathBuf,
        free: u64,
        needed: u64,
    },
}

impl From<serde_json::Error> for Error {
    fn from(error: serde_json::Error) -> Self {
        Self::Json(error.column())
    }
}
