//! TCP ports at which this machine listens, from Linux's tables.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::time::Duration;

use itertools::Itertools as _;
use tokio::time::Instant;

/// Age from which a socket is steady. The next regular report, after 20 s, is the first with it.
const STEADY_AFTER: Duration = Duration::from_secs(15);

/// Listening socket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Listener {
    port: u16,
    /// A program that restarts gets another one.
    inode: u64,
}

/// Sockets of this machine, each with the time at which it was first seen.
///
/// Other nodes probe only the steady ones. So a restart interrupts their series of failed probes,
/// and two outages in a row do not look like a closed port.
#[derive(Debug, Default)]
pub(super) struct SteadyListeners(BTreeMap<Listener, Instant>);

impl SteadyListeners {
    /// Reads the tables, and returns the ports with a steady socket.
    pub(super) fn ports(&mut self) -> BTreeSet<u16> {
        let current = sockets().map(|(listener, _)| listener);
        self.update(current, Instant::now())
    }

    fn update(&mut self, current: impl Iterator<Item = Listener>, now: Instant) -> BTreeSet<u16> {
        let with_time = |listener| (listener, self.0.get(&listener).copied().unwrap_or(now));
        self.0 = current.map(with_time).collect();
        let steady = self.0.iter().filter(|(_, at)| now - **at >= STEADY_AFTER);
        steady.map(|(listener, _)| listener.port).collect()
    }
}

/// Returns the TCP ports at which this machine listens, each with the number of connections that
/// wait to be accepted.
pub(crate) fn listeners() -> BTreeMap<u16, u32> {
    sockets()
        .map(|(listener, waiting)| (listener.port, waiting))
        .collect()
}

fn sockets() -> impl Iterator<Item = (Listener, u32)> {
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].into_iter();
    let tables = tables.filter_map(|path| File::open(path).ok());
    tables.flat_map(|file| sockets_in(BufReader::new(file)))
}

/// Reads a table such as `/proc/net/tcp`. Linux lists the listeners first, so the connections of a
/// busy machine are not read.
fn sockets_in(table: impl BufRead) -> impl Iterator<Item = (Listener, u32)> {
    const LISTEN: &str = "0A";
    let rows = table.lines().map_while(Result::ok).skip(1);
    rows.map_while(|row| {
        let (_, local, _, state, queues, _, _, _, _, inode) =
            row.split_whitespace().next_tuple()?;
        let port = u16::from_str_radix(local.rsplit(':').next()?, 16).ok()?;
        let waiting = u32::from_str_radix(queues.rsplit(':').next()?, 16).ok()?;
        let inode = inode.parse().ok()?;
        (state == LISTEN).then_some((Listener { port, inode }, waiting))
    })
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn listening_port_is_found_and_a_client_is_not() {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = server.local_addr().unwrap();
        let client = TcpStream::connect(address).unwrap();
        let ports = listeners();
        assert_eq!(ports.get(&address.port()), Some(&1));
        assert!(!ports.contains_key(&client.local_addr().unwrap().port()));
    }

    #[test]
    fn port_is_not_steady_after_a_restart_between_two_reports() {
        let (mut steady, start) = (SteadyListeners::default(), Instant::now());
        let mut is_steady = |second, inode| {
            let current = std::iter::once(Listener { port: 7946, inode });
            let ports = steady.update(current, start + Duration::from_secs(second));
            ports.contains(&7946)
        };
        assert!(!is_steady(0, 1));
        assert!(is_steady(20, 1));
        assert!(!is_steady(40, 2));
        assert!(!is_steady(43, 2));
        assert!(is_steady(60, 2));
    }
}
