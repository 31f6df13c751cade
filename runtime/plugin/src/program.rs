//! One run of a plugin's program.

use std::io;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use kit_system::process::ProcessGroup;
use kit_system::{atomic_file, private_directory};
use sha2::{Digest as _, Sha256};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{Child, Command};

/// Maximum size of an answer, in bytes. A listing of 10,000 machines has about 10 MB.
const MAX_ANSWER_BYTES: u64 = 32 << 20;

/// Error output beyond this size is dropped.
const MAX_ERROR_BYTES: u64 = 1 << 20;

/// Time for the last output of a program that has ended. A process that has left its group may keep
/// the pipes open.
const LAST_OUTPUT: Duration = Duration::from_secs(1);

/// The text of a plugin, and the directory in which it runs.
#[derive(Debug, Clone)]
pub struct Program {
    text: Arc<str>,
    sha256: String,
    directory: PathBuf,
}

/// Reason why a program has no output. Its message continues "the plugin".
#[derive(Debug, thiserror::Error)]
pub(crate) enum RunError {
    #[error("cannot be written to {}: {}", .0.display(), .1)]
    Install(PathBuf, #[source] io::Error),
    #[error("cannot be started with `{0}`: {1}")]
    Start(String, #[source] io::Error),
    #[error("gave no answer within {} s, and was killed", .0.as_secs())]
    Timeout(Duration),
    #[error("printed more than {MAX_ANSWER_BYTES} bytes, and was killed")]
    TooMuchOutput,
    #[error("has an output that cannot be read: {0}")]
    Io(#[from] io::Error),
}

/// The result of a program that has ended.
#[derive(Default)]
pub(crate) struct Output {
    pub(crate) status: ExitStatus,
    pub(crate) answer: Vec<u8>,
    pub(crate) errors: Vec<u8>,
}

impl Program {
    /// Returns the program with this text. Its directory is below `plugins`.
    pub fn new(text: impl Into<Arc<str>>, plugins: &Path) -> Self {
        let text = text.into();
        let sha256 = hex::encode(Sha256::digest(text.as_bytes()));
        Self {
            directory: plugins.join(&sha256),
            text,
            sha256,
        }
    }

    /// Returns the SHA-256 of its text, as `sha256sum` prints it.
    #[must_use]
    pub fn sha256(&self) -> &str {
        &self.sha256
    }

    /// Returns its working directory.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns the path of the copy that runs.
    #[must_use]
    pub fn path(&self) -> PathBuf {
        self.directory.join("plugin")
    }

    /// Writes the copy, unless it has the right text. So a full disk stops no repair.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn install(&self) -> io::Result<()> {
        let (path, text) = (self.path(), self.text.as_bytes());
        if atomic_file::read_limited(&path, text.len()).is_ok_and(|it| it.as_deref() == Some(text))
        {
            return Ok(());
        }
        private_directory::create(&self.directory)?;
        atomic_file::replace_private(&path, text)
    }

    /// Runs it with this standard input. Its process group is killed when it ends, after `timeout`,
    /// or when the future is dropped.
    pub(crate) async fn run(&self, input: &[u8], timeout: Duration) -> Result<Output, RunError> {
        self.install()
            .map_err(|error| RunError::Install(self.path(), error))?;
        let child = self.spawn()?;
        let output = tokio::time::timeout(timeout, communicate(child, input)).await;
        output.unwrap_or(Err(RunError::Timeout(timeout)))
    }

    /// Starts the interpreter of the first line, as Linux would. So the copy needs no directory that
    /// allows programs.
    fn spawn(&self) -> Result<Child, RunError> {
        let line = self.text.lines().next().unwrap_or_default();
        let line = line.trim_start_matches("#!").trim();
        let (interpreter, argument) = match line.split_once([' ', '\t']) {
            Some((interpreter, argument)) => (interpreter, Some(argument.trim())),
            None => (line, None),
        };
        Command::new(interpreter)
            .args(argument)
            .arg(self.path())
            .current_dir(&self.directory)
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .map_err(|error| RunError::Start(line.to_owned(), error))
    }
}

async fn communicate(mut child: Child, input: &[u8]) -> Result<Output, RunError> {
    let group = ProcessGroup::of(&child);
    let pipes = (child.stdin.take(), child.stdout.take(), child.stderr.take());
    let (Some(mut stdin), Some(stdout), Some(mut stderr)) = pipes else {
        return Err(io::Error::from(io::ErrorKind::BrokenPipe).into());
    };
    let mut output = Output::default();
    let write = async move {
        // If the program ends early, its exit code has the reason.
        let _ = stdin.write_all(input).await;
        Ok(())
    };
    let read_answer = async {
        let mut stdout = stdout.take(MAX_ANSWER_BYTES + 1);
        stdout.read_to_end(&mut output.answer).await?;
        match stdout.limit() {
            0 => Err(RunError::TooMuchOutput),
            _ => Ok(()),
        }
    };
    let read_errors = async {
        let mut start = (&mut stderr).take(MAX_ERROR_BYTES);
        start.read_to_end(&mut output.errors).await?;
        Ok(tokio::io::copy(&mut stderr, &mut tokio::io::sink()).await?)
    };
    let mut pipes = Box::pin(async { tokio::try_join!(write, read_answer, read_errors) });
    output.status = tokio::select! {
        result = &mut pipes => {
            result?;
            child.wait().await?
        }
        status = child.wait() => {
            drop(group);
            if let Ok(result) = tokio::time::timeout(LAST_OUTPUT, &mut pipes).await {
                result?;
            }
            status?
        }
    };
    drop(pipes);
    Ok(output)
}
