//! Simulated cloud in one file, shared by the processes of one machine.
//!
//! A separate lock file serializes access. The file is replaced atomically, so that a killed
//! process leaves either the old or the new version. The parsed content is cached until the file
//! changes, and read-only access does not write.

mod traits;

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use kit_model::{BootInstant, Now, Timestamp};
use serde::{Deserialize, Serialize};
pub use traits::{SimMember, SimProvider};

use crate::cloud::SimCloud;
use crate::settings::SimSettings;

/// File format that this version writes.
const FORMAT: u32 = 1;
/// Value of the file's `kind` field.
const KIND: &str = "kit simulated cloud";
/// Maximum wait for the lock. Processes hold it for milliseconds, so a longer wait means that one
/// hangs.
const LOCK_WAIT: Duration = Duration::from_secs(10);
/// First pause between two attempts to lock. It doubles up to the longest pause.
const FIRST_PAUSE: Duration = Duration::from_micros(500);
/// Longest pause between two attempts to lock.
const LONGEST_PAUSE: Duration = Duration::from_millis(20);
/// Maximum file size. The simulated cloud does not write larger files.
const MAX_BYTES: u64 = 1 << 30;

/// Simulated cloud in a file. Clones share it.
#[derive(Debug, Clone)]
pub struct SimFile {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    path: PathBuf,
    lock_path: PathBuf,
    clock: SimClock,
    cached: Mutex<Option<Cached>>,
}

#[derive(Debug)]
struct Cached {
    stamp: Stamp,
    /// Keeps the inode in use, so that no later file gets the same number.
    held: File,
    cloud: SimCloud,
}

/// Metadata that identifies one version of the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Stamp {
    inode: u64,
    length: u64,
    modified: (i64, i64),
    /// Change time of the inode, set by the rename.
    changed: (i64, i64),
}

/// Time source of the simulated cloud.
#[derive(Debug, Clone)]
pub enum SimClock {
    /// The system clock. The time in the file never goes back.
    Wall,
    /// Milliseconds set by a test.
    Manual(Arc<AtomicU64>),
}

/// Error of the simulated cloud's file.
#[derive(Debug, thiserror::Error)]
pub enum SimFileError {
    /// The file does not exist.
    #[error("no simulated cloud found at {0}")]
    Missing(PathBuf),
    /// The file could not be read or written.
    #[error("{0}: {1}")]
    Io(PathBuf, #[source] io::Error),
    /// Another process held the lock for too long.
    #[error(
        "{0} has been locked by another process for {seconds} s. End other kitc processes that hang, and try again",
        seconds = LOCK_WAIT.as_secs()
    )]
    Locked(PathBuf),
    /// The file contains something else.
    #[error("{0} is not the file of a simulated cloud. It was not changed")]
    Foreign(PathBuf),
    /// A newer kitc wrote the file.
    #[error("{0} has format {1}, but this kitc supports only {FORMAT}. Use a newer kitc")]
    Newer(PathBuf, u64),
    /// The content is invalid. The file was not changed.
    #[error("cannot parse the simulated cloud in {0}: {1}. The file was not changed")]
    Damaged(PathBuf, String),
}

#[derive(Deserialize)]
struct Frame {
    kind: String,
    format: u64,
}

#[derive(Deserialize)]
struct Content {
    cloud: SimCloud,
}

#[derive(Serialize)]
struct ContentRef<'a> {
    kind: &'a str,
    format: u32,
    cloud: &'a SimCloud,
}

impl SimFile {
    /// Opens the simulated cloud in `directory`, or creates it. An existing one keeps its seed and
    /// gets the new settings.
    ///
    /// # Errors
    /// When the directory or the file cannot be used.
    pub fn open(directory: &Path, settings: SimSettings, seed: u64) -> Result<Self, SimFileError> {
        Self::open_with(directory, settings, seed, SimClock::Wall)
    }

    /// Same as [`Self::open`], with another clock.
    ///
    /// # Errors
    /// See [`Self::open`].
    pub fn open_with(
        directory: &Path,
        settings: SimSettings,
        seed: u64,
        clock: SimClock,
    ) -> Result<Self, SimFileError> {
        fs::create_dir_all(directory)
            .map_err(|error| SimFileError::Io(directory.to_owned(), error))?;
        let file = Self::at(directory, clock);
        file.locked(|inner| {
            if inner.path.exists() {
                return Ok(());
            }
            inner
                .write(&SimCloud::new(settings.clone(), seed))
                .map(|_| ())
        })?;
        file.with(|cloud| cloud.set_settings(settings))?;
        Ok(file)
    }

    /// Opens the existing simulated cloud in `directory` with its own settings.
    ///
    /// # Errors
    /// When it does not exist or cannot be used.
    pub fn open_existing(directory: &Path) -> Result<Self, SimFileError> {
        let file = Self::at(directory, SimClock::Wall);
        if !file.inner.path.exists() {
            return Err(SimFileError::Missing(file.inner.path.clone()));
        }
        file.with(|_| ())?;
        Ok(file)
    }

    fn at(directory: &Path, clock: SimClock) -> Self {
        let inner = Inner {
            path: directory.join("cloud.json"),
            lock_path: directory.join("cloud.lock"),
            clock,
            cached: Mutex::new(None),
        };
        Self {
            inner: Arc::new(inner),
        }
    }

    /// Returns the path of the file.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.inner.path
    }

    /// Advances the cloud to the current time, calls `change`, and writes the file if anything
    /// changed.
    ///
    /// # Errors
    /// When the file cannot be locked, read or written; then nothing has changed.
    pub fn with<T>(&self, change: impl FnOnce(&mut SimCloud) -> T) -> Result<T, SimFileError> {
        self.locked(|inner| {
            let mut cache = inner.cached.lock().unwrap_or_else(PoisonError::into_inner);
            let stamp = inner.stamp()?;
            let mut cached = match cache.take() {
                Some(cached) if cached.stamp == stamp => cached,
                _ => Cached {
                    stamp,
                    held: inner.hold()?,
                    cloud: inner.read()?,
                },
            };
            let before = cached.cloud.changes();
            cached.cloud.advance(inner.clock.now());
            let answer = change(&mut cached.cloud);
            if cached.cloud.changes() != before {
                cached.stamp = inner.write(&cached.cloud)?;
                cached.held = inner.hold()?;
            }
            *cache = Some(cached);
            Ok(answer)
        })
    }

    /// Returns this machine's time, as controllers measure it.
    #[must_use]
    pub fn now(&self) -> Now {
        let wall = self.inner.clock.now();
        let boot = match self.inner.clock {
            SimClock::Wall => boot_clock(),
            SimClock::Manual(_) => BootInstant::from_millis(wall.as_millis()),
        };
        Now { boot, wall }
    }

    fn locked<T>(
        &self,
        work: impl FnOnce(&Inner) -> Result<T, SimFileError>,
    ) -> Result<T, SimFileError> {
        let inner = &*self.inner;
        let io = |error| SimFileError::Io(inner.lock_path.clone(), error);
        let lock = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(&inner.lock_path)
            .map_err(io)?;
        let begun = Instant::now();
        let mut pause = FIRST_PAUSE;
        loop {
            match lock.try_lock() {
                Ok(()) => break,
                Err(TryLockError::WouldBlock) if begun.elapsed() < LOCK_WAIT => {
                    std::thread::sleep(pause);
                    pause = (pause * 2).min(LONGEST_PAUSE);
                }
                Err(TryLockError::WouldBlock) => {
                    return Err(SimFileError::Locked(inner.path.clone()));
                }
                Err(TryLockError::Error(error)) => return Err(io(error)),
            }
        }
        // Closing the file releases the lock, even if this process is killed.
        work(inner)
    }
}

impl Inner {
    fn stamp(&self) -> Result<Stamp, SimFileError> {
        let metadata = fs::metadata(&self.path).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => SimFileError::Missing(self.path.clone()),
            _ => SimFileError::Io(self.path.clone(), error),
        })?;
        Ok(Stamp {
            inode: metadata.ino(),
            length: metadata.len(),
            modified: (metadata.mtime(), metadata.mtime_nsec()),
            changed: (metadata.ctime(), metadata.ctime_nsec()),
        })
    }

    fn hold(&self) -> Result<File, SimFileError> {
        File::open(&self.path).map_err(|error| SimFileError::Io(self.path.clone(), error))
    }

    fn read(&self) -> Result<SimCloud, SimFileError> {
        let io = |error| SimFileError::Io(self.path.clone(), error);
        if fs::metadata(&self.path).map_err(io)?.len() > MAX_BYTES {
            return Err(SimFileError::Foreign(self.path.clone()));
        }
        let bytes = fs::read(&self.path).map_err(io)?;
        let damaged =
            |error: serde_json::Error| SimFileError::Damaged(self.path.clone(), error.to_string());
        // Distinguishes another kind of file from a truncated one.
        let frame = match serde_json::from_slice::<Frame>(&bytes) {
            Ok(frame) => frame,
            Err(error) if bytes.starts_with(format!("{{\"kind\":\"{KIND}\"").as_bytes()) => {
                return Err(damaged(error));
            }
            Err(_) => return Err(SimFileError::Foreign(self.path.clone())),
        };
        if frame.kind != KIND {
            return Err(SimFileError::Foreign(self.path.clone()));
        }
        if frame.format > u64::from(FORMAT) {
            return Err(SimFileError::Newer(self.path.clone(), frame.format));
        }
        serde_json::from_slice::<Content>(&bytes)
            .map(|content| content.cloud)
            .map_err(damaged)
    }

    /// Replaces the file atomically, but without fsync: a simulated cloud does not have to survive
    /// a power failure.
    fn write(&self, cloud: &SimCloud) -> Result<Stamp, SimFileError> {
        let io = |error| SimFileError::Io(self.path.clone(), error);
        let content = ContentRef {
            kind: KIND,
            format: FORMAT,
            cloud,
        };
        let bytes = serde_json::to_vec(&content)
            .map_err(|error| SimFileError::Damaged(self.path.clone(), error.to_string()))?;
        // A fixed name is safe because of the lock. Leftovers of a killed process are overwritten.
        let next = self.path.with_extension("json.next");
        fs::write(&next, bytes).map_err(io)?;
        fs::rename(&next, &self.path).map_err(io)?;
        self.stamp()
    }
}

impl SimClock {
    fn now(&self) -> Timestamp {
        match self {
            Self::Wall => wall_clock(),
            Self::Manual(ms) => Timestamp::from_millis(ms.load(Ordering::SeqCst)),
        }
    }
}

fn wall_clock() -> Timestamp {
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    Timestamp::ZERO + since
}

fn boot_clock() -> BootInstant {
    #[cfg(target_os = "linux")]
    let time = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
    #[cfg(not(target_os = "linux"))]
    let time = rustix::time::clock_gettime(rustix::time::ClockId::Monotonic);
    BootInstant::ZERO + Duration::try_from(time).unwrap_or_default()
}
