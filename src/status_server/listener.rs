//! Listening socket, bound before anything else is done. It accepts only loopback addresses by
//! default.

use std::io;
use std::net::{SocketAddr, TcpListener};

use crate::{Failure, codes};

/// Bound socket. Connections wait until it serves.
#[derive(Debug)]
pub(crate) struct Listener {
    pub(super) socket: TcpListener,
    address: SocketAddr,
}

impl Listener {
    /// Binds to `wanted`; port 0 selects a free port. `allow_remote` permits addresses that other
    /// machines can reach.
    pub(super) fn bind(wanted: SocketAddr, allow_remote: bool) -> Result<Self, Failure> {
        if !is_loopback(wanted) && !allow_remote {
            let help = format!(
                "listen on 127.0.0.1:{} and connect through `ssh -L`, or allow other machines with --allow-remote",
                wanted.port()
            );
            return Err(Failure::new(
                codes::REMOTE_ADDRESS,
                format!("other machines can reach {wanted}"),
            )
            .with_help(help));
        }
        let bound = TcpListener::bind(wanted).and_then(|socket| {
            socket.set_nonblocking(true)?;
            Ok(Self {
                address: socket.local_addr()?,
                socket,
            })
        });
        bound.map_err(|error| cannot(wanted, &error))
    }

    /// Returns the address, with the actual port.
    pub(super) const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns true if other machines can reach the address.
    pub(super) fn is_remote(&self) -> bool {
        !is_loopback(self.address)
    }
}

pub(super) fn cannot(wanted: SocketAddr, error: &io::Error) -> Failure {
    let (why, help) = match error.kind() {
        io::ErrorKind::AddrInUse => (
            "another process uses the port".to_owned(),
            "to find the process, run `ss -tlnp`; port 0 selects a free port",
        ),
        io::ErrorKind::AddrNotAvailable => (
            "this machine does not have that IP address".to_owned(),
            "to list its addresses, run `ip address`",
        ),
        io::ErrorKind::PermissionDenied => (
            "ports below 1024 need root".to_owned(),
            "use a higher port, such as 24864",
        ),
        _ => (
            error.to_string(),
            "use another address, such as 127.0.0.1:24864",
        ),
    };
    Failure::new(
        codes::CANNOT_LISTEN,
        format!("cannot listen on {wanted}: {why}"),
    )
    .with_help(help)
}

fn is_loopback(address: SocketAddr) -> bool {
    address.ip().to_canonical().is_loopback()
}

#[cfg(test)]
mod tests {
    use kit_lang::Code;

    use super::*;

    fn bind(text: &str, allow_remote: bool) -> Result<Listener, (Code, String)> {
        Listener::bind(text.parse().unwrap(), allow_remote).map_err(|failure| match failure {
            Failure::Coded(failure) => (failure.code, failure.message),
            other => panic!("{other:?}"),
        })
    }

    #[test]
    fn remote_addresses_need_permission() {
        for loopback in ["127.0.0.1:0", "127.3.2.1:0", "[::ffff:127.0.0.1]:0"] {
            let listener = bind(loopback, false).unwrap();
            assert!(
                !listener.is_remote() && listener.address().port() != 0,
                "{loopback}"
            );
        }
        for remote in ["0.0.0.0:0", "[::]:0", "192.0.2.1:80", "[::ffff:0.0.0.0]:0"] {
            assert_eq!(
                bind(remote, false).unwrap_err().0,
                codes::REMOTE_ADDRESS,
                "{remote}"
            );
        }
        assert!(bind("0.0.0.0:0", true).unwrap().is_remote());
    }

    #[test]
    fn bind_errors_have_a_cause() {
        let first = bind("127.0.0.1:0", false).unwrap();
        let (code, message) = bind(&first.address().to_string(), false).unwrap_err();
        assert_eq!(code, codes::CANNOT_LISTEN);
        assert!(
            message.ends_with("another process uses the port"),
            "{message}"
        );
        let (_, message) = bind("192.0.2.1:24864", true).unwrap_err();
        assert_eq!(
            message,
            "cannot listen on 192.0.2.1:24864: this machine does not have that IP address"
        );
    }
}
