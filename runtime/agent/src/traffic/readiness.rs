//! The readiness port. It is open while the node may get connections, so it suits health checks by
//! TCP and by HTTP.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use kit_model::Readiness;
use kit_system::limiter::{Limiter, Limits};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

/// Time after which a node without an order opens the port. A Swarm without a leader still serves.
const WITHOUT_ORDER: Duration = Duration::from_mins(1);

/// Limits of a check, which anybody may send: its time, its size, and the number of open ones.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_REQUEST_BYTES: u64 = 8 << 10;
const LIMITS: Limits = Limits {
    total: 128,
    per_address: 64,
};

const ANSWER: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";

#[derive(Debug, thiserror::Error)]
#[error("cannot open the readiness port {address}: {source}")]
pub(crate) struct BindError {
    address: SocketAddr,
    source: std::io::Error,
}

pub(super) struct ReadinessPort {
    /// The leader's last decision since Docker's start.
    is_wanted: Option<bool>,
    changed_at: Instant,
    open: Option<(SocketAddr, JoinSet<()>)>,
}

impl Default for ReadinessPort {
    fn default() -> Self {
        Self {
            is_wanted: None,
            changed_at: Instant::now(),
            open: None,
        }
    }
}

impl ReadinessPort {
    /// Closes the port until the leader has decided again.
    pub(super) fn reset(&mut self) {
        *self = Self::default();
    }

    pub(super) fn set_wanted(&mut self, serves: Option<bool>) {
        if serves.is_some() && serves != self.is_wanted {
            (self.is_wanted, self.changed_at) = (serves, Instant::now());
        }
    }

    pub(super) const fn is_open(&self) -> bool {
        self.open.is_some()
    }

    /// True once an order has kept it closed for the `delay`.
    pub(super) fn is_withdrawn(&self, readiness: Option<Readiness>) -> bool {
        self.is_wanted == Some(false)
            && readiness.is_some_and(|readiness| self.changed_at.elapsed() >= readiness.delay)
    }

    /// Opens or closes the port. `own` is the address of this node.
    pub(super) async fn follow(
        &mut self,
        readiness: Option<Readiness>,
        own: IpAddr,
    ) -> Result<(), BindError> {
        let serves = self
            .is_wanted
            .unwrap_or(self.changed_at.elapsed() >= WITHOUT_ORDER);
        let wanted = readiness
            .filter(|_| serves)
            .map(|readiness| SocketAddr::new(readiness.ip.unwrap_or(own), readiness.port));
        if let Some((_, mut server)) = self.open.take_if(|(address, _)| Some(*address) != wanted) {
            server.shutdown().await;
        }
        if let Some(address) = wanted.filter(|_| self.open.is_none()) {
            let listener = TcpListener::bind(address)
                .await
                .map_err(|source| BindError { address, source })?;
            self.open = Some((address, JoinSet::from_iter([serve(listener)])));
        }
        Ok(())
    }
}

async fn serve(listener: TcpListener) {
    let check = |stream, _| async { drop(timeout(CHECK_TIMEOUT, answer(stream)).await) };
    Limiter::new(LIMITS).serve(listener, check).await;
}

/// Answers any request after its headers. An earlier close would reset the connection.
async fn answer(mut stream: TcpStream) -> std::io::Result<()> {
    let mut request = BufReader::new((&mut stream).take(MAX_REQUEST_BYTES));
    while request.read_until(b'\n', &mut Vec::new()).await? > "\r\n".len() {}
    stream.write_all(ANSWER).await
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const OWN: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    fn readiness() -> Readiness {
        let free = std::net::TcpListener::bind((OWN, 0)).unwrap();
        Readiness {
            port: free.local_addr().unwrap().port(),
            ..Readiness::default()
        }
    }

    #[tokio::test]
    async fn port_answers_http_until_the_leader_withdraws_the_node() {
        let (mut port, readiness) = (ReadinessPort::default(), readiness());
        port.set_wanted(Some(true));
        port.follow(Some(readiness), OWN).await.unwrap();
        let mut check = TcpStream::connect((OWN, readiness.port)).await.unwrap();
        check.write_all(b"GET / HTTP/1.0\r\n\r\n").await.unwrap();
        let mut answer = String::new();
        check.read_to_string(&mut answer).await.unwrap();
        assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");

        port.set_wanted(Some(false));
        port.follow(Some(readiness), OWN).await.unwrap();
        assert!(TcpStream::connect((OWN, readiness.port)).await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn port_opens_without_a_leader_but_not_against_an_order() {
        let (mut port, readiness) = (ReadinessPort::default(), Some(readiness()));
        port.follow(readiness, OWN).await.unwrap();
        assert!(!port.is_open());
        tokio::time::advance(WITHOUT_ORDER).await;
        port.follow(readiness, OWN).await.unwrap();
        assert!(port.is_open());

        port.set_wanted(Some(false));
        assert!(!port.is_withdrawn(readiness));
        port.set_wanted(None);
        tokio::time::advance(WITHOUT_ORDER).await;
        port.follow(readiness, OWN).await.unwrap();
        assert!(!port.is_open() && port.is_withdrawn(readiness));
    }

    #[tokio::test]
    async fn idle_connections_fail_no_check() {
        let (mut port, readiness) = (ReadinessPort::default(), readiness());
        port.set_wanted(Some(true));
        port.follow(Some(readiness), OWN).await.unwrap();
        let mut streams = Vec::new();
        for _ in 0..=LIMITS.total {
            streams.push(TcpStream::connect((OWN, readiness.port)).await.unwrap());
        }
        let (check, mut answer) = (&mut streams[LIMITS.total], Vec::new());
        check.write_all(b"GET / HTTP/1.0\r\n\r\n").await.unwrap();
        check.read_to_end(&mut answer).await.unwrap();
        assert_eq!(answer, ANSWER);
    }
}
