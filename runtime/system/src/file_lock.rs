//! File locks, which the kernel releases when the process ends.

use std::fs::{File, OpenOptions, TryLockError};
use std::io;
use std::path::Path;
use std::time::Duration;

/// A held lock on a file. It is released when this value is dropped, or by the kernel when the
/// process ends.
#[derive(Debug)]
pub struct FileLock {
    _file: File,
}

/// Interval between attempts to take a lock.
const RETRY: Duration = Duration::from_millis(10);

impl FileLock {
    /// Takes the lock on `path` if it is free. Creates a missing file. The file is never deleted,
    /// because two processes could then lock two files with the same name.
    ///
    /// # Errors
    /// If the file cannot be opened.
    pub fn try_take(path: &Path) -> io::Result<Option<Self>> {
        let file = OpenOptions::new()
            .create(true)
            .truncate(false)
            .read(true)
            .write(true)
            .open(path)?;
        match file.try_lock() {
            Ok(()) => Ok(Some(Self { _file: file })),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    /// Takes the lock, and waits at most `time` until it is free.
    ///
    /// # Errors
    /// If the file cannot be opened, or after the timeout ([`io::ErrorKind::TimedOut`]).
    pub async fn take(path: &Path, time: Duration) -> io::Result<Self> {
        let deadline = tokio::time::Instant::now() + time;
        loop {
            if let Some(lock) = Self::try_take(path)? {
                return Ok(lock);
            }
            if tokio::time::Instant::now() >= deadline {
                let message = format!(
                    "another process has locked {} for {} s",
                    path.display(),
                    time.as_secs()
                );
                return Err(io::Error::new(io::ErrorKind::TimedOut, message));
            }
            tokio::time::sleep(RETRY).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn lock_has_one_holder() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("lock");
        let first = FileLock::try_take(&path).unwrap().unwrap();
        assert!(FileLock::try_take(&path).unwrap().is_none());
        let error = FileLock::take(&path, Duration::from_millis(30))
            .await
            .unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        drop(first);
        // A child process of another test holds a copy until it starts its program.
        FileLock::take(&path, Duration::from_secs(30))
            .await
            .unwrap();
    }
}
