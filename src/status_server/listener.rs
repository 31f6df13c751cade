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
    Failure::new(
        codes::CANNOT_LISTEN,
        format!("cannot listen on {wanted}: {error}"),
    )
    .with_help("use another address or port; port 0 selects a free one")
}

fn is_loopback(address: SocketAddr) -> bool {
    address.ip().to_canonical().is_loopback()
}

#[cfg(test)]
mod tests {

    use super::*;

    fn bind(text: &str, allow_remote: bool) -> Result<Listener, (&'static str, String)> {
        Listener::bind(text.parse().unwrap(), allow_remote).map_err(|failure| match failure {
            Failure::Coded(failure, _) => (failure.code, failure.message),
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
                codes::REMOTE_ADDRESS.as_str(),
                "{remote}"
            );
        }
        assert!(bind("0.0.0.0:0", true).unwrap().is_remote());
    }

    #[test]
    fn bind_errors_have_a_cause() {
        let first = bind("127.0.0.1:0", false).unwrap();
        let (code, message) = bind(&first.address().to_string(), false).unwrap_err();
        assert_eq!(code, codes::CANNOT_LISTEN.as_str());
        assert!(message.contains("in use"), "{message}");
        let (_, message) = bind("192.0.2.1:24864", true).unwrap_err();
        assert!(
            message.starts_with("cannot listen on 192.0.2.1:24864: ")
                && message.contains("assign requested address"),
            "{message}"
        );
    }
}
