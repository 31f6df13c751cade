//! The Linux `kitc` that an operator installs on machines: one program for each architecture, all
//! of the same version.
//!
//! The first of these sources counts: a file in `KIT_LINUX_KITC`, the running program, the release
//! of the running program. Two programs cannot contain each other's hash. So a release knows the URL
//! and the hash of one Linux program, and reads the other hashes from the `SHA256SUMS` next to it.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use parking_lot::Mutex;

use crate::own_program::{OWN_PROGRAM, own_sha256, sha256_of, sha256_of_file};
use crate::process::last_error_line;
use crate::{PathError, atomic_file};

/// Environment variable with the paths of Linux programs, separated by colons.
const VARIABLE: &str = "KIT_LINUX_KITC";

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Text by which a file shows its version without running, which it cannot on another architecture.
static VERSION_MARK: &str = concat!("[kitc for machines ", env!("CARGO_PKG_VERSION"), "]");

/// Start of the names of a release's Linux programs. The architecture follows.
const FILE_PREFIX: &str = "kitc-linux-";

/// Architecture of a machine or a program, as Debian and Docker name it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
pub struct Architecture(String);

impl Architecture {
    /// Returns the architecture with this name in Linux, Docker or EC2. A machine may have sent the
    /// name, so only a short word of it is kept.
    #[must_use]
    pub fn from_name(name: &str) -> Self {
        let is_plain = |it: &char| it.is_ascii_alphanumeric() || *it == '_';
        Self(match name {
            "x86_64" => "amd64".to_owned(),
            "aarch64" => "arm64".to_owned(),
            _ => name.chars().filter(is_plain).take(16).collect(),
        })
    }

    /// Reads the output of `uname -m`. A login shell may print lines before it.
    #[must_use]
    pub fn from_output(output: &[u8]) -> Self {
        let output = String::from_utf8_lossy(output);
        Self::from_name(output.trim().lines().last().unwrap_or_default())
    }

    /// Returns the architecture of the running program.
    #[must_use]
    pub fn own() -> Self {
        Self::from_name(std::env::consts::ARCH)
    }

    /// Reads `e_machine` in the header of a 64-bit, little-endian ELF file.
    fn from_program(bytes: &[u8]) -> Option<Self> {
        match bytes.strip_prefix(b"\x7fELF\x02\x01")?.get(12..14)? {
            [62, 0] => Some(Self::from_name("amd64")),
            [183, 0] => Some(Self::from_name("arm64")),
            _ => None,
        }
    }
}

/// Reason why there is no program for a machine.
#[derive(Debug, thiserror::Error)]
pub enum ProgramError {
    /// No source has a program for this architecture.
    #[error(
        "this kitc is no release, so it cannot download a kitc for Linux on {0}: build one from the same source, and set \
         {VARIABLE} to its path"
    )]
    NoRelease(Architecture),
    /// Releases are not built for this architecture.
    #[error("release {VERSION} has no kitc for Linux on {0}")]
    NotReleased(Architecture),
    /// The checksums at this URL do not list the known program.
    #[error("{0} is not from the release of this kitc")]
    OtherRelease(String),
    /// A file in the variable cannot be read.
    #[error("{VARIABLE}: {0}")]
    Unreadable(#[source] PathError),
    /// A file in the variable is another program, or another version.
    #[error("{VARIABLE}: {} is not kitc {VERSION} for Linux on amd64 or arm64", .0.display())]
    OtherProgram(PathBuf),
    /// A file of the release did not arrive, or has another hash.
    #[error(
        "cannot download {url}: {source}. You can set {VARIABLE} to a copy of the machines' kitc"
    )]
    Download {
        /// URL of the file.
        url: String,
        /// The error of `curl`, or both hashes.
        source: io::Error,
    },
    /// The running program cannot be read.
    #[error("cannot read the running kitc: {0}")]
    OwnProgram(#[source] io::Error),
}

/// The `kitc` for the machines of one architecture.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MachineProgram {
    sha256: String,
    location: Location,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Location {
    /// A file that the operator has chosen.
    File(PathBuf),
    /// The running program, with its URL if it is a release.
    Running(Option<String>),
    /// A URL of the release.
    Release(String),
}

impl MachineProgram {
    /// Returns the program for `architecture`. The first call may download the checksums of the
    /// release, and blocks until then.
    ///
    /// # Errors
    /// If no source has one, or a file in `KIT_LINUX_KITC` is not a `kitc` of this version.
    pub fn find(architecture: &Architecture) -> Result<Self, ProgramError> {
        static FOUND: Mutex<BTreeMap<Architecture, MachineProgram>> = Mutex::new(BTreeMap::new());
        let mut found = FOUND.lock();
        if let Some(program) = found.get(architecture) {
            return Ok(program.clone());
        }
        let paths = std::env::var_os(VARIABLE).unwrap_or_default();
        let program = match Self::among(&paths, architecture)? {
            Some(program) => program,
            None => Self::built_in()?
                .ok_or_else(|| ProgramError::NoRelease(architecture.clone()))?
                .for_architecture(architecture)?,
        };
        found.insert(architecture.clone(), program.clone());
        Ok(program)
    }

    /// Returns the program for machines whose architecture is not known yet. Downloads nothing.
    ///
    /// # Errors
    /// As [`Self::find`].
    pub fn find_default() -> Result<Self, ProgramError> {
        let own = Architecture::own();
        match (Self::built_in()?, std::env::var_os(VARIABLE)) {
            (Some(program), _) => Self::find(&program.architecture()),
            (None, paths) => match std::env::split_paths(&paths.unwrap_or_default()).next() {
                Some(path) if !path.as_os_str().is_empty() => Ok(Self::read(path)?.1),
                _ => Err(ProgramError::NoRelease(own)),
            },
        }
    }

    /// Returns the SHA-256 of the file in hexadecimal digits.
    #[must_use]
    pub fn sha256(&self) -> &str {
        &self.sha256
    }

    /// Returns the URL from which machines can download it, if it is from a release.
    #[must_use]
    pub fn url(&self) -> Option<&str> {
        match &self.location {
            Location::File(_) => None,
            Location::Running(url) => url.as_deref(),
            Location::Release(url) => Some(url),
        }
    }

    /// Returns the path of the file. The first call for a program of the release downloads it into
    /// the user's cache, and blocks until then.
    ///
    /// # Errors
    /// If the download fails or has another hash.
    pub fn path(&self) -> Result<PathBuf, ProgramError> {
        match &self.location {
            Location::File(path) => Ok(path.clone()),
            Location::Running(_) => Ok(OWN_PROGRAM.into()),
            Location::Release(url) => {
                download(url, &self.sha256, &cache_directory()).map_err(download_error(url))
            }
        }
    }

    /// Returns the first of `paths` with this architecture.
    fn among(paths: &OsStr, architecture: &Architecture) -> Result<Option<Self>, ProgramError> {
        for path in std::env::split_paths(paths).filter(|path| !path.as_os_str().is_empty()) {
            let (found, program) = Self::read(path)?;
            if found == *architecture {
                return Ok(Some(program));
            }
        }
        Ok(None)
    }

    fn read(path: PathBuf) -> Result<(Architecture, Self), ProgramError> {
        let unreadable = |error| ProgramError::Unreadable(PathError::at(&path)(error));
        let bytes = std::fs::read(&path).map_err(unreadable)?;
        // The compiler must keep the mark in this program as one text.
        let mark = std::hint::black_box(VERSION_MARK).as_bytes();
        let architecture = Architecture::from_program(&bytes)
            .filter(|_| memchr::memmem::find(&bytes, mark).is_some())
            .ok_or_else(|| ProgramError::OtherProgram(path.clone()))?;
        let program = Self {
            sha256: sha256_of(&bytes[..]).map_err(unreadable)?,
            location: Location::File(path),
        };
        Ok((architecture, program))
    }

    /// Returns the Linux program that this build knows: itself, or else one of its release.
    fn built_in() -> Result<Option<Self>, ProgramError> {
        let url = option_env!("KIT_RELEASE_URL").map(str::to_owned);
        if cfg!(target_os = "linux") {
            return Ok(Some(Self {
                sha256: own_sha256().map_err(ProgramError::OwnProgram)?.to_owned(),
                location: Location::Running(url),
            }));
        }
        let sha256 = option_env!("KIT_RELEASE_SHA256");
        Ok(url.zip(sha256).map(|(url, sha256)| Self {
            sha256: sha256.to_owned(),
            location: Location::Release(url),
        }))
    }

    /// Returns the architecture of a built-in program.
    fn architecture(&self) -> Architecture {
        match &self.location {
            Location::Release(url) => {
                let name = url.rsplit_once(FILE_PREFIX).map(|(_, name)| name);
                Architecture::from_name(name.unwrap_or("amd64"))
            }
            _ => Architecture::own(),
        }
    }

    /// Returns the program for `architecture` in the release of this built-in program.
    fn for_architecture(self, architecture: &Architecture) -> Result<Self, ProgramError> {
        if self.architecture() == *architecture {
            return Ok(self);
        }
        let Some((release, _)) = self.url().and_then(|url| url.rsplit_once('/')) else {
            return Err(ProgramError::NoRelease(architecture.clone()));
        };
        let url = format!("{release}/SHA256SUMS");
        let sums = curl(&url, &["--max-time", "30"]).map_err(download_error(&url))?;
        let sums = String::from_utf8_lossy(&sums);
        let sha256_for = |architecture: &Architecture| {
            let suffix = format!("  {FILE_PREFIX}{architecture}");
            let mut hashes = sums.lines().filter_map(|line| line.strip_suffix(&suffix));
            hashes.find(|it| it.len() == 64 && it.bytes().all(|byte| byte.is_ascii_hexdigit()))
        };
        if sha256_for(&self.architecture()) != Some(&self.sha256) {
            return Err(ProgramError::OtherRelease(url));
        }
        let sha256 = sha256_for(architecture)
            .ok_or_else(|| ProgramError::NotReleased(architecture.clone()))?;
        Ok(Self {
            sha256: sha256.to_owned(),
            location: Location::Release(format!("{release}/{FILE_PREFIX}{architecture}")),
        })
    }
}

/// True if this build knows the URL of its release.
#[must_use]
pub const fn is_release() -> bool {
    option_env!("KIT_RELEASE_URL").is_some()
}

fn cache_directory() -> PathBuf {
    let home = std::env::home_dir().unwrap_or_default();
    let chosen = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
    let caches = match chosen.filter(|path| path.is_absolute()) {
        Some(path) => path,
        None if cfg!(target_os = "macos") => home.join("Library/Caches"),
        None => home.join(".cache"),
    };
    caches.join("kit")
}

fn download_error(url: &str) -> impl FnOnce(io::Error) -> ProgramError {
    let url = url.to_owned();
    |source| ProgramError::Download { url, source }
}

/// Returns the file at `url`. macOS has `curl`, and it knows the user's proxy and certificates.
fn curl(url: &str, options: &[&str]) -> io::Result<Vec<u8>> {
    let mut curl = Command::new("curl");
    curl.args(["-gfsSL", "--proto-redir", "=https"]);
    let output = curl
        .args(options)
        .arg(url)
        .output()
        .map_err(|error| io::Error::new(error.kind(), format!("cannot run curl: {error}")))?;
    if !output.status.success() {
        let error = last_error_line(&String::from_utf8_lossy(&output.stderr));
        return Err(io::Error::other(error));
    }
    Ok(output.stdout)
}

/// Returns the file with this hash in `cache`. Downloads it if it is missing or damaged.
fn download(url: &str, sha256: &str, cache: &Path) -> io::Result<PathBuf> {
    let path = cache.join(format!("kitc-{sha256}"));
    if sha256_of_file(&path).is_ok_and(|cached| cached == sha256) {
        return Ok(path);
    }
    let bytes = curl(url, &["--max-time", "600"])?;
    let found = sha256_of(&bytes[..])?;
    if found != sha256 {
        let problem = format!("expected SHA-256 {sha256}, found {found}");
        return Err(io::Error::other(problem));
    }
    std::fs::create_dir_all(cache)?;
    atomic_file::replace_private(&path, &bytes)?;
    Ok(path)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn arm64() -> Architecture {
        Architecture::from_name("aarch64")
    }

    /// Writes a file with the ELF header of `machine`, and this text.
    fn write_program(path: &Path, machine: u8, text: &str) -> String {
        let header = [&b"\x7fELF\x02\x01"[..], &[0; 12], &[machine, 0]].concat();
        std::fs::write(path, [&header, text.as_bytes()].concat()).unwrap();
        sha256_of_file(path).unwrap()
    }

    /// Publishes a release in `directory`. Returns the program that its `kitc` for macOS knows.
    fn publish(directory: &Path, text: &str) -> MachineProgram {
        let amd64 = write_program(&directory.join("kitc-linux-amd64"), 62, text);
        let arm64 = write_program(&directory.join("kitc-linux-arm64"), 183, text);
        let sums = format!("{amd64}  kitc-linux-amd64\n{arm64}  kitc-linux-arm64\n");
        std::fs::write(directory.join("SHA256SUMS"), sums).unwrap();
        MachineProgram {
            sha256: amd64,
            location: Location::Release(format!("file://{}/kitc-linux-amd64", directory.display())),
        }
    }

    #[test]
    fn architecture_is_the_last_line_and_a_plain_word() {
        assert_eq!(
            Architecture::from_output(b"Welcome\r\naarch64\r\n"),
            arm64()
        );
        assert_eq!(Architecture::from_name("arm64"), arm64());
        assert_eq!(Architecture::from_name("../\x1b[2Jx").to_string(), "2Jx");
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn running_program_has_its_architecture_and_version() {
        let (architecture, program) = MachineProgram::read(OWN_PROGRAM.into()).unwrap();
        assert_eq!(architecture, Architecture::own());
        assert_eq!(program.sha256(), own_sha256().unwrap());
    }

    #[test]
    fn chosen_file_counts_only_for_its_architecture() {
        let directory = tempfile::tempdir().unwrap();
        let paths = ["one", "two"].map(|name| directory.path().join(name));
        write_program(&paths[0], 62, VERSION_MARK);
        let sha256 = write_program(&paths[1], 183, VERSION_MARK);

        let both = std::env::join_paths(&paths).unwrap();
        let program = MachineProgram::among(&both, &arm64()).unwrap().unwrap();
        assert_eq!(program.sha256(), sha256);
        assert_eq!(program.path().unwrap(), paths[1]);
        let only_amd64 = MachineProgram::among(paths[0].as_os_str(), &arm64());
        assert_eq!(only_amd64.unwrap(), None);
    }

    #[test]
    fn chosen_file_of_another_version_is_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        write_program(file.path(), 183, "[kitc for machines 0.0.1]");
        let error = MachineProgram::among(file.path().as_os_str(), &arm64()).unwrap_err();
        assert_matches!(error, ProgramError::OtherProgram(_), "{error}");
    }

    #[test]
    fn other_architecture_comes_from_the_same_release() {
        let directory = tempfile::tempdir().unwrap();
        let known = publish(directory.path(), "one");
        let path = directory.path().join("kitc-linux-arm64");

        let program = known.clone().for_architecture(&arm64()).unwrap();
        assert_eq!(program.sha256(), sha256_of_file(&path).unwrap());
        assert_eq!(program.url(), Some(&*format!("file://{}", path.display())));

        let riscv = Architecture::from_name("riscv64");
        let error = known.clone().for_architecture(&riscv).unwrap_err();
        assert_matches!(error, ProgramError::NotReleased(_), "{error}");

        publish(directory.path(), "two");
        let error = known.for_architecture(&arm64()).unwrap_err();
        assert_matches!(error, ProgramError::OtherRelease(_), "{error}");
    }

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
            sha256_of_file(&release).unwrap(),
        );

        let error = download(&url, &"0".repeat(64), &cache).unwrap_err();
        assert!(
            error.to_string().contains(&format!("found {sha256}")),
            "{error}"
        );
        assert!(!cache.exists());

        let path = download(&url, &sha256, &cache).unwrap();
        std::fs::remove_file(&release).unwrap();
        assert_eq!(download(&url, &sha256, &cache).unwrap(), path);
        std::fs::write(&path, "damaged").unwrap();
        download(&url, &sha256, &cache).unwrap_err();
    }
}
