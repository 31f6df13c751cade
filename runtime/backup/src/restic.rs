//! Runs of restic, with progress and time limits. restic itself still retries a refused connection
//! after five minutes.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use itertools::Itertools as _;
use kit_model::{Repository, short_size};
use kit_system::file_lock::FileLock;
use kit_system::process::{ProcessGroup, output_of};
use kit_system::{atomic_file, private_directory};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWriteExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::time::{Instant, interval, timeout};

use crate::{Directories, Error, Progress, Result};

const FIND: &str = include_str!("find_restic.sh");
const INSTALL_WITHIN: Duration = Duration::from_mins(15);

/// Time for which restic may be idle or fail: in its first request, in a copy, and while it waits
/// for a database, which may build an index.
pub(crate) const FIRST_PATIENCE: Duration = Duration::from_secs(45);
pub(crate) const PATIENCE: Duration = Duration::from_mins(3);
pub(crate) const DATABASE_PATIENCE: Duration = Duration::from_hours(2);

/// Bytes per second that a process must read or write on average. Its reports of progress are less.
const MIN_RATE: u64 = 2 << 10;

/// Time in which an interrupted restic removes its lock.
const CLEANUP_WITHIN: Duration = Duration::from_secs(5);

/// Lines of the error output that an error quotes.
const MAX_LINES: usize = 3;

pub(crate) struct Restic<'a> {
    program: PathBuf,
    pub(crate) repository: &'a Repository,
    options: Vec<String>,
    /// Has the keys for SFTP.
    _keys: TempDir,
    progress: Progress<'a>,
}

/// One run of restic.
pub(crate) struct Call<'a> {
    /// The step, for people.
    pub(crate) what: &'a str,
    pub(crate) arguments: &'a [&'a str],
    pub(crate) patience: Duration,
    pub(crate) input: &'a [u8],
    /// Gets the output instead of the caller.
    pub(crate) output: Option<Stdio>,
}

impl<'a> Call<'a> {
    pub(crate) fn new(what: &'a str, arguments: &'a [&'a str]) -> Self {
        Self {
            what,
            arguments,
            patience: PATIENCE,
            input: &[],
            output: None,
        }
    }
}

impl<'a> Restic<'a> {
    /// Finds restic. A member, which has `directories`, installs it if necessary.
    pub(crate) async fn new(
        repository: &'a Repository,
        directories: Option<&Directories>,
        progress: Progress<'a>,
    ) -> Result<Self> {
        // A listing may run next to another job, and both would install it.
        let _lock = match directories {
            Some(it) => Some(FileLock::take(&it.run.join("install.lock"), INSTALL_WITHIN).await?),
            None => None,
        };
        let mut find = std::process::Command::new("sh");
        find.args(["-c", FIND, "sh"])
            .args(directories.map(|it| it.cache.join("restic")));
        let found = timeout(INSTALL_WITHIN, output_of(find)).await;
        let found =
            found.map_err(|_| Error::NoRestic("its installation does not end".to_owned()))?;
        let found = found.map_err(|error| Error::NoRestic(error.to_string()))?;
        let (keys, cache) = match directories {
            Some(it) => (
                tempfile::tempdir_in(&it.run)?,
                format!("--cache-dir={}/repositories", it.cache.display()),
            ),
            None => (private_directory::temporary()?, "--no-cache".to_owned()),
        };
        let mut options = vec![cache, "--retry-lock=10s".to_owned()];
        if repository.location.starts_with("sftp:") {
            options.push(format!(
                "--option=sftp.args={}",
                ssh_options(repository, keys.path())?
            ));
        }
        Ok(Self {
            program: String::from_utf8_lossy(&found).trim().into(),
            repository,
            options,
            _keys: keys,
            progress,
        })
    }

    /// Removes locks that are older than 30 minutes. Under the host name of a lock, restic would
    /// test its PID with SIGHUP, which ends the process that has that PID since a reboot.
    pub(crate) async fn remove_old_locks(&self) -> Result<()> {
        let mut command = Command::new("unshare");
        command
            .args([
                "--uts",
                "sh",
                "-c",
                r#"hostname kit-unlock && exec "$@""#,
                "sh",
            ])
            .arg(&self.program);
        self.run_as(command, Call::new("removing old locks", &["unlock"]))
            .await
            .map(drop)
    }

    /// Returns the output, without reports of progress.
    pub(crate) async fn run(&self, call: Call<'_>) -> Result<Vec<u8>> {
        self.run_as(Command::new(&self.program), call).await
    }

    async fn run_as(&self, mut command: Command, call: Call<'_>) -> Result<Vec<u8>> {
        let Call {
            what,
            arguments,
            patience,
            input,
            output,
        } = call;
        (self.progress)(what.to_owned());
        command
            .args(&self.options)
            .args(arguments)
            .envs(
                self.repository
                    .env
                    .iter()
                    .map(|(name, text)| (name, text.expose())),
            )
            .env("RESTIC_REPOSITORY", &self.repository.location)
            .env("RESTIC_PROGRESS_FPS", "0.5")
            .env_remove("RESTIC_REPOSITORY_FILE")
            .env_remove("RESTIC_PASSWORD_FILE")
            .env_remove("RESTIC_PASSWORD_COMMAND")
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(output.unwrap_or_else(Stdio::piped))
            .stderr(Stdio::piped());
        let mut child = command.spawn()?;
        // It has an end of `output`.
        drop(command);
        let (stdin, mut stdout, mut stderr) = (
            child.stdin.take(),
            Lines::of(child.stdout.take()),
            Lines::of(child.stderr.take()),
        );
        // It is dropped before the pipes: restic prints a line before it removes its lock.
        let mut process = Process {
            _group: ProcessGroup::of(&child),
            child,
        };
        let send = async {
            if let Some(mut stdin) = stdin {
                // If restic ends early, its exit code has the reason.
                let _ = stdin.write_all(input).await;
            }
            Ok(())
        };
        let (mut printed, mut watch, mut tick) = (
            Vec::new(),
            Watch::new(patience),
            interval(Duration::from_secs(1)),
        );
        let receive = async {
            while stdout.is_open() || stderr.is_open() {
                tokio::select! {
                    line = stdout.next() => match line? {
                        line if arguments.contains(&"--json") && let Some(amount) = progress_in(&line) => {
                            (self.progress)(format!("{what}: {amount}"));
                        }
                        line => printed.extend(line),
                    },
                    line = stderr.next() => watch.note(&self.without_secrets(&line?)),
                    _ = tick.tick() => watch.check(process.transferred())?,
                }
            }
            Ok::<_, Error>(process.child.wait().await?)
        };
        let ((), status) = tokio::try_join!(send, receive)?;
        let (location, name) = (
            self.repository.location.clone(),
            format!("restic {}", arguments[0]),
        );
        match status.code() {
            Some(0) => Ok(printed),
            Some(3) if arguments[0] == "backup" => Err(Error::Incomplete(watch.quote())),
            Some(10) => Err(Error::NoRepository(location)),
            Some(11) => Err(Error::Locked(watch.quote())),
            Some(12) => Err(Error::WrongKey(location)),
            Some(_) => Err(Error::Failed(name, watch.quote())),
            None => Err(Error::Failed(name, status.to_string())),
        }
    }

    fn without_secrets(&self, line: &[u8]) -> String {
        let json: Value = serde_json::from_slice(line).unwrap_or_default();
        let message = json["message"]
            .as_str()
            .or(json["error"]["message"].as_str());
        let text =
            message.map_or_else(|| String::from_utf8_lossy(line).into_owned(), str::to_owned);
        // A shorter one, such as a user's name, would also match ordinary words.
        let secrets = self
            .repository
            .env
            .iter()
            .map(|(_, text)| text.expose())
            .filter(|it| it.len() >= 8);
        secrets.fold(text, |text, secret| text.replace(secret, "***"))
    }
}

/// Returns the pattern of `--include` and `--exclude` that matches only this path.
pub(crate) fn literal(path: &str) -> String {
    path.chars()
        .flat_map(|one| {
            r"\*?[]"
                .contains(one)
                .then_some('\\')
                .into_iter()
                .chain([one])
        })
        .collect()
}

fn ssh_options(repository: &Repository, directory: &Path) -> Result<String> {
    let mut options = "-oBatchMode=yes -oConnectTimeout=20 -oServerAliveInterval=15".to_owned();
    for (name, prefix, option) in [
        ("ssh_key", "", "-oIdentitiesOnly=yes -oIdentityFile"),
        (
            "host_key",
            "* ",
            "-oStrictHostKeyChecking=yes -oUserKnownHostsFile",
        ),
    ] {
        if let Some(key) = repository.ssh.get(name) {
            let path = directory.join(name);
            atomic_file::replace_private(
                &path,
                format!("{prefix}{}\n", key.expose().trim()).as_bytes(),
            )?;
            options += &format!(" {option}={}", path.display());
        }
    }
    Ok(options)
}

/// Returns `1.2GiB of 2.0GiB` for a status of `backup` or `restore`.
fn progress_in(line: &[u8]) -> Option<String> {
    let status = serde_json::from_slice::<Value>(line)
        .ok()
        .filter(|it| it["message_type"] == "status")?;
    let done = status["bytes_done"]
        .as_u64()
        .or(status["bytes_restored"].as_u64())
        .unwrap_or(0);
    Some(
        match status["total_bytes"]
            .as_u64()
            .filter(|total| *total >= done)
        {
            Some(total) => format!("{} of {}", short_size(done), short_size(total)),
            None => short_size(done),
        },
    )
}

/// Lines of a pipe, with their ends. A cancelled read loses nothing.
struct Lines<R> {
    reader: Option<BufReader<R>>,
    begun: Vec<u8>,
}

impl<R: AsyncRead + Unpin> Lines<R> {
    fn of(pipe: Option<R>) -> Self {
        Self {
            reader: pipe.map(BufReader::new),
            begun: Vec::new(),
        }
    }

    fn is_open(&self) -> bool {
        self.reader.is_some()
    }

    async fn next(&mut self) -> Result<Vec<u8>> {
        let Some(reader) = &mut self.reader else {
            return std::future::pending().await;
        };
        if reader.read_until(b'\n', &mut self.begun).await? == 0 {
            self.reader = None;
        }
        Ok(std::mem::take(&mut self.begun))
    }
}

struct Process {
    child: Child,
    _group: ProcessGroup,
}

impl Process {
    /// Returns the bytes that it has read and written. restic's own progress does not change for
    /// minutes while a slow link takes its packs.
    fn transferred(&self) -> Option<u64> {
        let counters = std::fs::read_to_string(format!("/proc/{}/io", self.child.id()?)).ok()?;
        Some(
            counters
                .lines()
                .filter_map(|line| line.split_once("char: ")?.1.parse::<u64>().ok())
                .sum(),
        )
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let Some(pid) = self
            .child
            .id()
            .and_then(|id| Pid::from_raw(id.cast_signed()))
        else {
            return;
        };
        let _ = kill_process(pid, Signal::INT);
        let begun = std::time::Instant::now();
        while matches!(self.child.try_wait(), Ok(None)) && begun.elapsed() < CLEANUP_WITHIN {
            std::thread::sleep(Duration::from_millis(50));
        }
    }
}

/// Decides when a run is stuck.
struct Watch {
    patience: Duration,
    /// Time of the last progress, and the bytes until then.
    moved: (Instant, u64),
    /// Time of the first retry since the last one that succeeded.
    failing_since: Option<Instant>,
    lines: VecDeque<String>,
}

impl Watch {
    fn new(patience: Duration) -> Self {
        Self {
            patience,
            moved: (Instant::now(), 0),
            failing_since: None,
            lines: VecDeque::new(),
        }
    }

    /// Takes a line of the error output.
    fn note(&mut self, line: &str) {
        let mut line = line.lines().next().unwrap_or_default().trim();
        if line.contains("operation successful after") {
            self.failing_since = None;
            return;
        }
        if let Some((_, rest)) = line.split_once("returned error, retrying after") {
            self.failing_since.get_or_insert_with(Instant::now);
            line = rest.split_once(": ").map_or(line, |(_, cause)| cause);
            self.lines.clear();
        }
        // restic repeats an error when it exits.
        if !line.is_empty() && !self.lines.iter().any(|known| line.ends_with(known)) {
            self.lines
                .push_back(line.trim_start_matches("subprocess docker: ").to_owned());
            self.lines
                .drain(..self.lines.len().saturating_sub(MAX_LINES));
        }
    }

    fn check(&mut self, transferred: Option<u64>) -> Result<()> {
        if let Some(bytes) =
            transferred.filter(|it| *it >= self.moved.1 + MIN_RATE * self.patience.as_secs())
        {
            self.moved = (Instant::now(), bytes);
        }
        for (since, limit) in [
            (Some(self.moved.0), self.patience),
            (self.failing_since, self.patience.min(PATIENCE)),
        ] {
            if since.is_some_and(|since| since.elapsed() >= limit) {
                return Err(Error::Stalled(limit, self.quote()));
            }
        }
        Ok(())
    }

    fn quote(&self) -> String {
        match self.lines.is_empty() {
            true => "restic reports no error".to_owned(),
            false => self.lines.iter().join("; "),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn slow_copy_continues_and_an_idle_one_ends() {
        let mut watch = Watch::new(PATIENCE);
        for minutes in 1..=60 {
            advance(Duration::from_mins(1)).await;
            watch.check(Some(minutes << 20)).unwrap();
        }
        advance(PATIENCE).await;
        assert!(watch.check(Some((60 << 20) + 50_000)).is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn repeated_uploads_to_a_full_server_are_no_progress() {
        let mut watch = Watch::new(DATABASE_PATIENCE);
        watch.note("Save(<data/1>) returned error, retrying after 1.1s: disk full\n");
        advance(PATIENCE).await;
        assert_eq!(
            watch.check(Some(1 << 30)).unwrap_err().to_string(),
            "no progress for 3m: disk full"
        );
        watch.note("Save(<data/1>) operation successful after 9 retries\n");
        watch.check(Some(2 << 30)).unwrap();
    }

    #[test]
    fn old_restic_and_a_changed_download_are_refused() {
        let directory = tempfile::tempdir().unwrap();
        let own = directory.path().join("own");
        let find = |version: &str| {
            for (name, code) in [
                ("restic", format!("echo restic {version} compiled")),
                ("apt-get", String::new()),
                ("apt-cache", "echo '  Candidate: 0.16.4-2'".to_owned()),
                ("curl", format!("echo other >{}.new.bz2", own.display())),
            ] {
                let path = directory.path().join(name);
                std::fs::write(&path, format!("#!/bin/sh\n{code}\n")).unwrap();
                std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755)).unwrap();
            }
            let mut shell = std::process::Command::new("sh");
            shell.env(
                "PATH",
                format!("{}:/usr/bin:/bin", directory.path().display()),
            );
            shell.args(["-c", FIND, "sh"]).arg(&own).output().unwrap()
        };
        assert!(find("0.17.1").status.success());
        assert!(String::from_utf8_lossy(&find("0.17.0").stderr).contains("another SHA-256"));
        assert!(!own.exists());
    }
}
