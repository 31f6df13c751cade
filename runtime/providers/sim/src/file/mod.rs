//! Simulated cloud in one file, shared by the processes of one machine.
//!
//! A separate lock file serializes access. The file is replaced atomically, so that a killed
//! process leaves either the old or the new version. The parsed content is cached until the file
//! changes, and read-only access does not write.

mod traits;

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use kit_model::Now;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
pub use traits::{SimMember, SimProvider};

use crate::cloud::SimCloud;
use crate::settings::SimSettings;

/// File format that this version writes.
const FORMAT: u64 = 1;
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
#[derive(Clone)]
pub struct SimFile {
    path: PathBuf,
    clock: SimClock,
    cached: Arc<Mutex<Option<Cached>>>,
}

/// Last bytes of the file, and the cloud in them.
struct Cached {
    bytes: Vec<u8>,
    cloud: SimCloud,
}

/// Time source of the simulated cloud. The time in the file never goes back.
pub type SimClock = Arc<dyn Fn() -> Now + Send + Sync>;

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

#[derive(Serialize, Deserialize)]
struct Content<'a, Cloud> {
    kind: &'a str,
    format: u64,
    cloud: Cloud,
}

impl SimFile {
    /// Opens the simulated cloud in `directory`, or creates it. An existing one keeps its seed and
    /// gets the new settings.
    ///
    /// # Errors
    /// When the directory or the file cannot be used.
    pub fn open(
        directory: &Path,
        settings: SimSettings,
        seed: u64,
        clock: SimClock,
    ) -> Result<Self, SimFileError> {
        fs::create_dir_all(directory)
            .map_err(|error| SimFileError::Io(directory.to_owned(), error))?;
        let file = Self::at(directory, clock);
        let lock = file.lock()?;
        if !file.path.exists() {
            file.write(&SimCloud::new(settings.clone(), seed))?;
        }
        drop(lock);
        file.with(|cloud| cloud.set_settings(settings))?;
        Ok(file)
    }

    /// Opens the existing simulated cloud in `directory` with its own settings.
    ///
    /// # Errors
    /// When it does not exist or cannot be used.
    pub fn open_existing(directory: &Path, clock: SimClock) -> Result<Self, SimFileError> {
        let file = Self::at(directory, clock);
        if !file.path.exists() {
            return Err(SimFileError::Missing(file.path));
        }
        file.with(|_| ())?;
        Ok(file)
    }

    fn at(directory: &Path, clock: SimClock) -> Self {
        Self {
            path: directory.join("cloud.json"),
            clock,
            cached: Arc::default(),
        }
    }

    /// Advances the cloud to the current time, calls `change`, and writes the file if anything
    /// changed.
    ///
    /// # Errors
    /// When the file cannot be locked, read or written; then nothing has changed.
    pub fn with<T>(&self, change: impl FnOnce(&mut SimCloud) -> T) -> Result<T, SimFileError> {
        let _lock = self.lock()?;
        let mut cache = self.cached.lock().unwrap_or_else(PoisonError::into_inner);
        let bytes = self.read()?;
        let mut cached = match cache.take() {
            Some(cached) if cached.bytes == bytes => cached,
            _ => Cached {
                cloud: self.parse(&bytes)?,
                bytes,
            },
        };
        let before = cached.cloud.changes();
        cached.cloud.advance((self.clock)().wall);
        let answer = change(&mut cached.cloud);
        if cached.cloud.changes() != before {
            cached.bytes = self.write(&cached.cloud)?;
        }
        *cache = Some(cached);
        Ok(answer)
    }

    /// Waits for the lock. Closing the returned file releases it, even if this process is killed.
    fn lock(&self) -> Result<File, SimFileError> {
        let path = self.path.with_extension("lock");
        let io = |error| SimFileError::Io(path.clone(), error);
        let lock = File::options()
            .create(true)
            .append(true)
            .open(&path)
            .map_err(io)?;
        let begun = Instant::now();
        let mut pause = FIRST_PAUSE;
        loop {
            match lock.try_lock() {
                Ok(()) => return Ok(lock),
                Err(TryLockError::WouldBlock) if begun.elapsed() < LOCK_WAIT => {
                    std::thread::sleep(pause);
                    pause = (pause * 2).min(LONGEST_PAUSE);
                }
                Err(TryLockError::WouldBlock) => {
                    return Err(SimFileError::Locked(self.path.clone()));
                }
                Err(TryLockError::Error(error)) => return Err(io(error)),
            }
        }
    }

    fn read(&self) -> Result<Vec<u8>, SimFileError> {
        let io = |error: io::Error| match error.kind() {
            io::ErrorKind::NotFound => SimFileError::Missing(self.path.clone()),
            _ => SimFileError::Io(self.path.clone(), error),
        };
        if fs::metadata(&self.path).map_err(io)?.len() > MAX_BYTES {
            return Err(SimFileError::Foreign(self.path.clone()));
        }
        fs::read(&self.path).map_err(io)
    }

    fn parse(&self, bytes: &[u8]) -> Result<SimCloud, SimFileError> {
        let error = match serde_json::from_slice::<Content<'_, SimCloud>>(bytes) {
            Ok(content) => return self.cloud_in(content),
            Err(error) => error,
        };
        // Distinguishes another kind of file, and a newer one, from a damaged one.
        if let Ok(content) = serde_json::from_slice::<Content<'_, Option<IgnoredAny>>>(bytes) {
            self.cloud_in(content)?;
        } else if !bytes.starts_with(format!("{{\"kind\":\"{KIND}\"").as_bytes()) {
            return Err(SimFileError::Foreign(self.path.clone()));
        }
        Err(SimFileError::Damaged(self.path.clone(), error.to_string()))
    }

    /// Returns the cloud, if the file has the right kind and format.
    fn cloud_in<Cloud>(&self, content: Content<'_, Cloud>) -> Result<Cloud, SimFileError> {
        if content.kind != KIND {
            return Err(SimFileError::Foreign(self.path.clone()));
        }
        if content.format > FORMAT {
            return Err(SimFileError::Newer(self.path.clone(), content.format));
        }
        Ok(content.cloud)
    }

    /// Replaces the file atomically, and returns its bytes. There is no fsync: a simulated cloud
    /// does not have to survive a power failure.
    fn write(&self, cloud: &SimCloud) -> Result<Vec<u8>, SimFileError> {
        let io = |error| SimFileError::Io(self.path.clone(), error);
        let content = Content {
            kind: KIND,
            format: FORMAT,
            cloud,
        };
        let bytes = serde_json::to_vec(&content)
            .map_err(|error| SimFileError::Damaged(self.path.clone(), error.to_string()))?;
        // A fixed name is safe because of the lock. Leftovers of a killed process are overwritten.
        let next = self.path.with_extension("json.next");
        fs::write(&next, &bytes).map_err(io)?;
        fs::rename(&next, &self.path).map_err(io)?;
        Ok(bytes)
    }
}
