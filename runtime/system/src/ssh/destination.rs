//! Addresses of the form `ssh://USER@HOST:PORT/SOCKET`.

use super::SshLogin;
use crate::process::is_plain;
use crate::{OperatorError, codes};

/// Docker's socket on a machine.
pub(super) const DEFAULT_SOCKET: &str = "/var/run/docker.sock";

/// Destination of a tunnel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Destination {
    pub(super) login: SshLogin,
    pub(super) socket: String,
}

pub(super) fn destination(to: &str) -> Result<Destination, OperatorError> {
    let invalid = |why: &str| {
        OperatorError::new(
            codes::NOT_REACHABLE,
            format!("invalid address `{to}`: {why}"),
        )
        .with_help("expected ssh://USER@MANAGER, optionally with :PORT and /PATH/OF/THE/SOCKET")
    };
    let rest = to
        .strip_prefix("ssh://")
        .ok_or_else(|| invalid("it must begin with ssh://"))?;
    let (host, socket) = match rest.split_once('/') {
        Some((host, path)) if !path.is_empty() => (host, format!("/{path}")),
        Some((host, _)) => (host, DEFAULT_SOCKET.to_owned()),
        None => (rest, DEFAULT_SOCKET.to_owned()),
    };
    let colon = host
        .rfind(':')
        .filter(|colon| !host[*colon..].contains(']'));
    let (host, port) = match colon {
        Some(colon) => {
            let port = host[colon + 1..]
                .parse()
                .map_err(|_| invalid("the port must be a number from 0 to 65535"))?;
            (&host[..colon], Some(port))
        }
        None => (host, None),
    };
    let (user, name) = host
        .split_once('@')
        .map_or((None, host), |(user, name)| (Some(user), name));
    let name = name
        .strip_prefix('[')
        .and_then(|name| name.strip_suffix(']'))
        .unwrap_or(name);
    // Rejects everything that ssh could read as an option, or a shell could interpret.
    if !is_plain(name, ":%")
        || !user.is_none_or(|user| is_plain(user, ""))
        || !is_plain(&socket, "/")
    {
        return Err(invalid(
            "the user, host or path is empty, or has unsupported characters",
        ));
    }
    let login = SshLogin::direct(name, user, port)?;
    Ok(Destination { login, socket })
}

#[cfg(test)]
mod tests {
    use super::*;
    #[test]
    fn destination_is_parsed() {
        let is = |to: &str, host: &str, port: Option<u16>, socket: &str| {
            let parsed = destination(to).unwrap();
            assert_eq!(parsed.login.user_at_host(), host, "{to}");
            assert_eq!(parsed.login.port(), port, "{to}");
            assert_eq!(parsed.socket, socket, "{to}");
        };
        is(
            "ssh://admin@172.31.16.101",
            "admin@172.31.16.101",
            None,
            DEFAULT_SOCKET,
        );
        is("ssh://m1/", "m1", None, DEFAULT_SOCKET);
        is(
            "ssh://admin@m1.example:2222/run/d.sock",
            "admin@m1.example",
            Some(2222),
            "/run/d.sock",
        );
        is("ssh://[fd00::1]:22", "fd00::1", Some(22), DEFAULT_SOCKET);
        is("ssh://a@[fd00::1]", "a@fd00::1", None, DEFAULT_SOCKET);
    }

    #[test]
    fn invalid_destination_runs_no_ssh() {
        for wrong in [
            "m1",
            "tcp://m1:2375",
            "ssh://",
            "ssh:///run/d.sock",
            "ssh://a@",
            "ssh://@m1",
            "ssh://-oProxyCommand=x",
            "ssh://a b@m1",
            "ssh://m1:99999",
            "ssh://m1/a;b",
            "ssh://m1\n",
        ] {
            let error = destination(wrong).unwrap_err();
            assert!(
                error.code == codes::NOT_REACHABLE && error.help.is_some(),
                "{wrong}: {error:?}"
            );
        }
    }
}
