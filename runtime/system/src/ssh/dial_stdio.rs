//! The way to a manager's Docker if its SSH server forwards no socket, or the user needs `sudo`:
//! `docker system dial-stdio`, as with Docker's own `ssh://`.

use std::ffi::OsString;
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite, BufReader, DuplexStream};
use tokio::sync::oneshot;

use super::command::ssh_to;
use super::destination::Destination;
use crate::AnyError;
use crate::engine_proxy::{self, Dialer};
use crate::process::{last_error_line, run_with_streams};

/// Time for a refusal. A longer silence comes from Docker, and not from the SSH server.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(5);

/// Line before the first answer of Docker. The login shell may print a greeting before it.
const BEGIN: &str = "kit: docker";

const BUFFER_BYTES: usize = 64 << 10;

/// True if the SSH server closes a connection to the forwarded `socket` without an answer.
pub(super) fn is_refused(socket: &Path) -> bool {
    let ping = || {
        let mut stream = UnixStream::connect(socket)?;
        stream.set_read_timeout(Some(REFUSAL_TIMEOUT))?;
        stream.write_all(b"GET /_ping HTTP/1.0\r\n\r\n")?;
        stream.read_exact(&mut [0])
    };
    ping().is_err_and(|error| {
        use ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
        matches!(error.kind(), BrokenPipe | ConnectionReset | UnexpectedEof)
    })
}

/// Runs `docker system dial-stdio` on a manager.
pub(super) struct DialStdio {
    pub(super) ssh: OsString,
    pub(super) to: Destination,
    /// Control socket of an open login. If the server allows no more sessions in that, ssh logs in
    /// again.
    pub(super) control_path: String,
}

impl DialStdio {
    /// Replaces `socket` by one that leads to Docker, until the result is dropped.
    pub(super) fn serve(self, socket: &Path) -> io::Result<oneshot::Sender<()>> {
        std::fs::remove_file(socket)?;
        let listener = UnixListener::bind(socket)?;
        listener.set_nonblocking(true)?;
        let (open, closed) = oneshot::channel();
        // A command may use several event loops, one after another.
        std::thread::spawn(move || {
            let runtime = crate::event_loop().map_err(io::Error::other)?;
            runtime.block_on(async {
                let listener = tokio::net::UnixListener::from_std(listener)?;
                tokio::select! {
                    () = engine_proxy::serve(self, listener) => {}
                    _ = closed => {}
                }
                io::Result::Ok(())
            })
        });
        Ok(open)
    }
}

impl Dialer for DialStdio {
    async fn machine(&self) -> Result<String, AnyError> {
        Ok(self.to.login.url())
    }

    async fn dial(&self, stream: DuplexStream) -> Result<(), AnyError> {
        let engine = &self.to.socket;
        let dial = format!("docker --host unix://{engine} system dial-stdio");
        let line = format!("echo {BEGIN:?}; test -w {engine} && exec {dial}; exec sudo -n {dial}");
        let mut ssh = ssh_to(&self.ssh, &self.to.login);
        ssh.args(super::NO_FORWARDINGS);
        ssh.args(["-S", &self.control_path]);
        ssh.args(["--", &self.to.login.user_at_host(), &line]);
        let (mut requests, answers) = tokio::io::split(stream);
        let (mut output, printed) = tokio::io::duplex(BUFFER_BYTES);
        let run = async move { run_with_streams(ssh, &mut requests, &mut output).await };
        match tokio::try_join!(run, copy_after_greeting(printed, answers))?.0 {
            (status, _) if status.success() => Ok(()),
            (_, errors) => Err(last_error_line(&String::from_utf8_lossy(&errors)).into()),
        }
    }
}

async fn copy_after_greeting(
    printed: impl AsyncRead + Unpin,
    mut answers: impl AsyncWrite + Unpin,
) -> io::Result<u64> {
    let (mut printed, mut line) = (BufReader::new(printed), Vec::new());
    while printed.read_until(b'\n', &mut line).await? > 0
        && !line.trim_ascii_end().ends_with(BEGIN.as_bytes())
    {
        line.clear();
    }
    tokio::io::copy_buf(&mut printed, &mut answers).await
}
