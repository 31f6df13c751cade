//! The limit of connections that each TCP port of Kit has.
//!
//! A new connection always gets a place, and an old one yields. Refusing the new one would give the
//! port to any client that opens connections and sends nothing.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use itertools::Itertools as _;
use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, yield_now};
use tokio::time::sleep;

/// Pause after a failed `accept`, for example without free file descriptors.
const AFTER_FAILURE: Duration = Duration::from_millis(100);

/// Maximum numbers of open connections.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Of all addresses that are not reserved.
    pub total: usize,
    /// Of one address. All processes and containers of a machine share it.
    pub per_address: usize,
}

/// Progress of a connection. An earlier stage yields first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// It has sent nothing of use.
    #[default]
    Idle,
    /// It has sent a request, or has begun a handshake.
    Active,
    /// Its request has a valid ticket or certificate.
    Authenticated,
}

/// The place of one connection.
#[derive(Debug, Clone, Default)]
pub struct Place(Arc<Mutex<Stage>>);

impl Place {
    /// Records the progress of the connection.
    pub fn advance(&self, stage: Stage) {
        *self.0.lock() = stage;
    }
}

/// The open connections of one port. They end when it is dropped.
pub struct Limiter {
    limits: Limits,
    /// The oldest first.
    open: Vec<Connection>,
}

struct Connection {
    from: IpAddr,
    is_reserved: bool,
    place: Place,
    task: JoinHandle<()>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Returns the next connection with its address. Tries again after an error.
pub async fn accept(listener: &TcpListener) -> (TcpStream, IpAddr) {
    // Open connections read their requests before a burst of new ones can displace them.
    yield_now().await;
    loop {
        match listener.accept().await {
            Ok((stream, from)) => return (stream, from.ip().to_canonical()),
            Err(_) => sleep(AFTER_FAILURE).await,
        }
    }
}

impl Limiter {
    #[must_use]
    pub const fn new(limits: Limits) -> Self {
        Self {
            limits,
            open: Vec::new(),
        }
    }

    /// Runs `answer` for each connection, until it is dropped. No address is reserved.
    pub async fn serve<F>(mut self, listener: TcpListener, answer: impl Fn(TcpStream, Place) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        loop {
            let (stream, from) = accept(&listener).await;
            self.admit(from, false, |place| answer(stream, place));
        }
    }

    /// Runs `answer` in a new task. Returns the address of the connection that was closed for it. An
    /// address that `is_reserved` loses connections only to its own.
    pub fn admit<F>(
        &mut self,
        from: IpAddr,
        is_reserved: bool,
        answer: impl FnOnce(Place) -> F,
    ) -> Option<IpAddr>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.open.retain(|other| !other.task.is_finished());
        let own = self.open.iter().filter(|other| other.from == from);
        let shared = self.open.iter().filter(|other| !other.is_reserved);
        let yielding = if own.count() >= self.limits.per_address {
            self.first_to_yield(|other| other.from == from)
        } else if !is_reserved && shared.clone().count() >= self.limits.total {
            let counts = shared.counts_by(|other| other.from);
            let most = counts.values().max();
            self.first_to_yield(|other| counts.get(&other.from) == most)
        } else {
            None
        };
        let closed = yielding.map(|index| self.open.remove(index).from);
        let place = Place::default();
        let task = tokio::spawn(answer(place.clone()));
        self.open.push(Connection {
            from,
            is_reserved,
            place,
            task,
        });
        closed
    }

    /// Returns the index of the oldest connection at the earliest stage. The newer half does not
    /// count as idle, because each connection is that at first.
    fn first_to_yield(&self, may_yield: impl Fn(&Connection) -> bool) -> Option<usize> {
        let indices = self.open.iter().positions(may_yield).collect_vec();
        let middle = *indices.get(indices.len() / 2)?;
        indices
            .into_iter()
            .min_by_key(|&index| match *self.open[index].place.0.lock() {
                Stage::Idle if index >= middle => Stage::Active,
                stage => stage,
            })
    }
}

#[cfg(test)]
mod tests {
    use super::Stage::{Active, Authenticated, Idle};
    use super::*;

    const RESERVED: u8 = 200;

    /// Opens connections from addresses with these last bytes. Returns the positions of those that
    /// were closed.
    async fn closed(connections: &[(u8, Stage)]) -> Vec<usize> {
        let mut limiter = Limiter::new(Limits {
            total: 6,
            per_address: 4,
        });
        let mut clients = Vec::new();
        for &(from, stage) in connections {
            let (client, server) = tokio::sync::oneshot::channel::<()>();
            limiter.admit([10, 0, 0, from].into(), from == RESERVED, |place| {
                place.advance(stage);
                async { server.await.unwrap_or_default() }
            });
            clients.push(client);
        }
        yield_now().await;
        clients.iter().positions(|it| it.is_closed()).collect()
    }

    #[tokio::test]
    async fn idle_connection_yields_first_and_authenticated_one_last() {
        for (stages, expected) in [
            ([Active, Idle, Idle, Idle, Idle], 1),
            ([Authenticated, Active, Active, Idle, Idle], 1),
            ([Authenticated, Authenticated, Authenticated, Idle, Idle], 3),
            ([Authenticated; 5], 0),
        ] {
            assert_eq!(
                closed(&stages.map(|stage| (1, stage))).await,
                [expected],
                "{stages:?}"
            );
        }
    }

    #[tokio::test]
    async fn address_with_the_most_connections_yields_unless_it_is_reserved() {
        let mut connections = vec![(RESERVED, Idle); 4];
        connections.push((1, Idle));
        connections.extend([2, 2, 3, 3, 3, 4].map(|from| (from, Authenticated)));
        assert_eq!(closed(&connections).await, [7]);
    }
}
