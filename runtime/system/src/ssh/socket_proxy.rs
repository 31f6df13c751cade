//! The far end of a tunnel for a user who may run `sudo`, but is not in the group `docker`.
//!
//! sshd opens a forwarded socket as the user. So root passes the connections of a socket that
//! belongs to the user on to Docker, for as long as the login lasts.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt as _, chown};
use std::path::Path;

use tokio::net::{UnixListener, UnixStream};

use crate::clock::{Clock as _, SystemClock};
use crate::process::is_plain;

/// Directory of the sockets. Only root can write it.
pub(super) const PROXY_DIRECTORY: &str = "/run/kit-tunnels";

/// Line that the proxy prints once it listens. Its time follows, in seconds since 1970.
pub(super) const PROXY_OPEN: &str = "kit: open with sudo";

/// Serves the socket `name` for the user who has called `sudo`, until standard input ends.
///
/// # Errors
/// If the name is invalid, `sudo` did not start this process, or the socket cannot be created.
pub async fn serve_socket_proxy(name: &str, engine: &Path) -> io::Result<()> {
    let user = std::env::var("SUDO_UID")
        .ok()
        .and_then(|uid| uid.parse().ok());
    let user = user.ok_or_else(|| io::Error::other("run this with sudo"))?;
    if !is_plain(name, "") {
        return Err(io::Error::other(format!("invalid socket name {name:?}")));
    }
    fs::create_dir_all(PROXY_DIRECTORY)?;
    fs::set_permissions(PROXY_DIRECTORY, Permissions::from_mode(0o711))?;
    let path = Path::new(PROXY_DIRECTORY).join(name);
    let listener = listen(&path, user)?;
    let now_s = SystemClock.now().wall.since_epoch().as_secs();
    io::Write::write_all(
        &mut io::stdout(),
        format!("{PROXY_OPEN}\n{now_s}\n").as_bytes(),
    )?;
    let input = tokio::task::spawn_blocking(|| io::copy(&mut io::stdin(), &mut io::sink()));
    let result = tokio::select! {
        error = forward(&listener, user, engine) => Err(error),
        _ = input => Ok(()),
    };
    fs::remove_file(path).and(result)
}

fn listen(path: &Path, user: u32) -> io::Result<UnixListener> {
    let listener = UnixListener::bind(path)?;
    fs::set_permissions(path, Permissions::from_mode(0o600))?;
    chown(path, Some(user), None)?;
    Ok(listener)
}

/// Passes the connections of `user` on to `engine`, until the listener fails.
async fn forward(listener: &UnixListener, user: u32, engine: &Path) -> io::Error {
    loop {
        let mut client = match listener.accept().await {
            Ok((client, _)) => client,
            Err(error) => return error,
        };
        // Another user may have connected before the socket had its mode.
        if !client.peer_cred().is_ok_and(|peer| peer.uid() == user) {
            continue;
        }
        let engine = engine.to_owned();
        // After an error, the client sees a closed connection, as from a Docker that is off.
        tokio::spawn(async move {
            let mut engine = UnixStream::connect(engine).await?;
            tokio::io::copy_bidirectional(&mut client, &mut engine).await
        });
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    #[tokio::test]
    async fn only_the_user_reaches_docker() {
        let directory = tempfile::tempdir().unwrap();
        let engine_path = directory.path().join("docker.sock");
        let engine = UnixListener::bind(&engine_path).unwrap();
        tokio::spawn(async move {
            while let Ok((mut client, _)) = engine.accept().await {
                client.write_all(b"OK").await.unwrap();
            }
        });
        let own = rustix::process::getuid().as_raw();
        for (allowed, expected) in [(own, "OK"), (own + 1, "")] {
            let path = directory.path().join(allowed.to_string());
            let listener = listen(&path, own).unwrap();
            let engine_path = engine_path.clone();
            tokio::spawn(async move { forward(&listener, allowed, &engine_path).await });
            let mut answer = String::new();
            let mut client = UnixStream::connect(&path).await.unwrap();
            client.read_to_string(&mut answer).await.unwrap();
            assert_eq!(answer, expected);
        }
    }
}
