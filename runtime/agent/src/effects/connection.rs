//! TCP handshakes that no service notices.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use socket2::{Domain, Socket, Type};
use tokio::net::TcpSocket;
use tokio::time::timeout;

/// Timeout of a handshake. Linux repeats the first packet after one second.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Port of probes in overlay networks: "discard". A refusal has crossed the network in both directions.
const OVERLAY_PORT: u16 = 9;

/// Connects to a port from the network of the host.
pub(super) async fn connect(to: impl Into<SocketAddr>) -> io::Result<()> {
    let to = to.into();
    handshake(
        Socket::new(Domain::for_address(to), Type::STREAM, None)?,
        to,
    )
    .await
}

/// Connects a socket of [`socket_in`] to another node's address in that network.
pub(super) async fn cross_overlay(socket: Socket, ip: Ipv4Addr) -> io::Result<()> {
    match handshake(socket, (ip, OVERLAY_PORT).into()).await {
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => Ok(()),
        result => result,
    }
}

/// Sends a reset instead of the last packet, so the server accepts nothing. It would otherwise log
/// each probe, and MySQL blocks a host after 100 connections without a login.
async fn handshake(socket: Socket, to: SocketAddr) -> io::Result<()> {
    socket.set_nonblocking(true)?;
    socket.set_linger(Some(Duration::ZERO))?;
    #[cfg(target_os = "linux")]
    socket.set_tcp_quickack(false)?;
    let connection = TcpSocket::from_std_stream(socket.into()).connect(to);
    timeout(TIMEOUT, connection).await?.map(drop)
}

/// Returns a socket in a network namespace. The calling thread stays in there, and must end.
#[cfg(target_os = "linux")]
pub(super) fn socket_in(namespace: &Path) -> io::Result<Socket> {
    use std::os::fd::AsFd as _;

    use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

    let file = std::fs::File::open(namespace)?;
    move_into_link_name_space(file.as_fd(), Some(LinkNameSpaceType::Network))?;
    Socket::new(Domain::IPV4, Type::STREAM, None)
}

#[cfg(not(target_os = "linux"))]
pub(super) fn socket_in(_namespace: &Path) -> io::Result<Socket> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[tokio::test]
    async fn server_has_no_connection_to_accept() {
        let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        server.set_nonblocking(true).unwrap();
        for _ in 0..10 {
            connect(server.local_addr().unwrap()).await.unwrap();
        }
        // The kernel completes a handshake if this process has to wait for the CPU.
        assert!(server.incoming().map_while(Result::ok).count() < 5);
    }
}
