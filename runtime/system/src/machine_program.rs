//! The Linux `kitc` that an operator installs on machines. On Linux it is the running program. The
//! release for another system knows the URL and the hash of the Linux program of the same release.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use crate::own_program::{OWN_PROGRAM, own_sha256, sha256_of};
use crate::process::last_error_line;

/// Environment variable with the path of another Linux `kitc`, such as one for ARM machines.
const VARIABLE: &str = "KIT_LINUX_KITC";

/// Returns the URL of the Linux program of this release. None for a build that is no release, and
/// if the operator has chosen another program.
#[must_use]
pub fn url() -> Option<&'static str> {
    option_env!("KIT_RELEASE_URL").filter(|_| chosen().is_none())
}

/// Returns the SHA-256 of the program in hexadecimal digits. Downloads nothing.
///
/// # Errors
/// If this build knows no such program, or its file cannot be read.
pub fn sha256() -> io::Result<&'static str> {
    static CHOSEN: OnceLock<String> = OnceLock::new();
    match (chosen(), CHOSEN.get()) {
        (Some(_), Some(sha256)) => Ok(sha256),
        (Some(path), None) => {
            let sha256 = sha256_of(&path).map_err(|error| {
                io::Error::new(
                    error.kind(),
                    format!("{VARIABLE}: {}: {error}", path.display()),
                )
            })?;
            Ok(CHOSEN.get_or_init(|| sha256))
        }
        (None, _) if cfg!(target_os = "linux") => own_sha256(),
        (None, _) => option_env!("KIT_RELEASE_SHA256").ok_or_else(not_a_release),
    }
}

/// Returns the path of the program. On another system than Linux, the first call downloads it into
/// the user's cache, and blocks until then.
///
/// # Errors
/// As [`sha256`], and if the download fails or has another hash.
pub fn path() -> io::Result<PathBuf> {
    match chosen() {
        Some(path) => sha256().map(|_| path),
        None if cfg!(target_os = "linux") => Ok(OWN_PROGRAM.into()),
        None => {
            let home = std::env::home_dir().unwrap_or_default();
            download(
                url().ok_or_else(not_a_release)?,
                sha256()?,
                &home.join("Library/Caches/kit"),
            )
        }
    }
}

fn chosen() -> Option<PathBuf> {
    std::env::var_os(VARIABLE)
        .filter(|path| !path.is_empty())
        .map(PathBuf::from)
}

fn not_a_release() -> io::Error {
    io::Error::other(format!(
        "machines need a kitc for Linux, and this one is no release: build one from the same source, and set {VARIABLE} to its path"
    ))
}

/// Returns the file with this hash in `cache`. Downloads it with `curl`, which macOS has, if it is
/// missing or damaged.
fn download(url: &str, sha256: &str, cache: &Path) -> io::Result<PathBuf> {
    let path = cache.join(format!("kitc-{sha256}"));
    if sha256_of(&path).is_ok_and(|cached| cached == sha256) {
        return Ok(path);
    }
    std::fs::create_dir_all(cache)?;
    let part = tempfile::NamedTempFile::new_in(cache)?;
    let mut curl = Command::new("curl");
    curl.args(["-gfsSL", "--max-time", "600", "-o"])
        .arg(part.path())
        .arg(url);
    let output = curl.output()?;
    let problem = match sha256_of(part.path())? {
        _ if !output.status.success() => last_error_line(&String::from_utf8_lossy(&output.stderr)),
        found if found != sha256 => format!("expected SHA-256 {sha256}, found {found}"),
        _ => return Ok(part.persist(&path).map(|_| path)?),
    };
    Err(io::Error::other(format!(
        "cannot download the kitc for machines from {url}: {problem}. You can set {VARIABLE} to a copy of it"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn download_is_verified_and_cached() {
        let directory = tempfile::tempdir().unwrap();
        let (release, cache) = (
            directory.path().join("kitc"),
            directory.path().join("cache"),
        );
        std::fs::write(&release, "for Linux").unwrap();
        let (url, sha256) = (
            format!("file://{}", release.display()),
            sha256_of(&release).unwrap(),
        );

        let error = download(&url, &"0".repeat(64), &cache).unwrap_err();
        assert!(
            error.to_string().contains(&format!("found {sha256}")),
            "{error}"
        );
        assert_eq!(std::fs::read_dir(&cache).unwrap().count(), 0);

        let path = download(&url, &sha256, &cache).unwrap();
        std::fs::remove_file(&release).unwrap();
        assert_eq!(download(&url, &sha256, &cache).unwrap(), path);
        std::fs::write(&path, "damaged").unwrap();
        download(&url, &sha256, &cache).unwrap_err();
    }
}
