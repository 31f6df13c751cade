//! Error output of a program, copied to standard error. Events quote its last line.

use std::fmt;
use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::AsyncReadExt as _;
use tokio::process::ChildStderr;
use tokio::time::timeout;

/// Maximum length of a quoted line, in bytes.
const MAX_BYTES: usize = 300;

/// Time for the last output of a program that has ended. Processes that it started may keep the
/// pipe open.
const TIME_LIMIT: Duration = Duration::from_millis(200);

/// Copies the error output of a program until all its processes have closed it.
pub struct ErrorOutput {
    tail: Arc<Mutex<Vec<u8>>>,
    copying: tokio::task::JoinHandle<()>,
}

impl ErrorOutput {
    /// Starts to copy in a task of the current runtime.
    pub fn copy(output: ChildStderr) -> Self {
        Self::read(output, std::io::stderr())
    }

    /// Keeps only the end of the output, for a program that runs too often for the log.
    pub fn tail_only(output: ChildStderr) -> Self {
        Self::read(output, std::io::sink())
    }

    fn read(mut output: ChildStderr, mut copy: impl Write + Send + 'static) -> Self {
        let tail = Arc::new(Mutex::new(Vec::new()));
        let shared = Arc::clone(&tail);
        let copying = tokio::spawn(async move {
            let mut bytes = [0; 4096];
            while let Ok(count @ 1..) = output.read(&mut bytes).await {
                // The program must not stop because nothing reads this output.
                let _ = copy.write_all(&bytes[..count]);
                let mut tail = shared.lock();
                tail.extend_from_slice(&bytes[..count]);
                let excess = tail.len().saturating_sub(MAX_BYTES);
                tail.drain(..excess);
            }
        });
        Self { tail, copying }
    }
}

/// Last line of a program's error output, as the end of a message: `: LINE`, or nothing.
#[derive(Debug)]
pub struct LastLine(Option<String>);

impl LastLine {
    /// Reads the line, once the program has ended.
    pub async fn read(output: Option<ErrorOutput>) -> Self {
        let Some(output) = output else {
            return Self(None);
        };
        let _ = timeout(TIME_LIMIT, output.copying).await;
        let tail = output.tail.lock();
        let text = String::from_utf8_lossy(&tail);
        let line = text.lines().map(str::trim).rfind(|line| !line.is_empty());
        Self(line.map(str::to_owned))
    }
}

impl fmt::Display for LastLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|line| write!(f, ": {line}"))
    }
}
