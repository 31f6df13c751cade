//! Protection against DNS rebinding: only requests whose host is this machine's IP address or
//! localhost are answered.

use std::net::IpAddr;

use hyper::header::HOST;
use hyper::{HeaderMap, Uri};

/// Returns the reason to refuse a request, or `None`. `local` is the IP address that the client
/// connected to.
pub(super) fn refusal(uri: &Uri, headers: &HeaderMap, local: IpAddr) -> Option<&'static str> {
    let mut hosts = headers.get_all(HOST).iter();
    let (Some(host), None) = (hosts.next(), hosts.next()) else {
        return Some("expected exactly one Host header\n");
    };
    // An absolute URI in the request line overrides the header, so both are checked.
    let named = [
        host.to_str().ok(),
        Some(
            uri.authority()
                .map_or("localhost", |authority| authority.as_str()),
        ),
    ];
    let ours = named
        .into_iter()
        .all(|named| named.is_some_and(|named| is_allowed_host(named, local)));
    (!ours)
        .then_some("wrong host in the request: use the IP address of this machine, or localhost\n")
}

/// Returns true if `host` is localhost, a loopback address or `local`. The port is ignored because
/// it may belong to an SSH tunnel.
fn is_allowed_host(host: &str, local: IpAddr) -> bool {
    let (name, port) = match host.strip_prefix('[') {
        Some(rest) => match rest.split_once(']') {
            Some((ip, port)) => (
                ip,
                port.strip_prefix(':').or(port.is_empty().then_some("0")),
            ),
            None => return false,
        },
        None => host
            .split_once(':')
            .map_or((host, Some("0")), |(name, port)| (name, Some(port))),
    };
    if port.is_none_or(|port| port.parse::<u16>().is_err()) {
        return false;
    }
    if name.eq_ignore_ascii_case("localhost") {
        return true;
    }
    name.parse::<IpAddr>().is_ok_and(|ip| {
        ip.to_canonical().is_loopback() || ip.to_canonical() == local.to_canonical()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answered(hosts: &[&str], uri: &str) -> bool {
        let mut headers = HeaderMap::new();
        for host in hosts {
            headers.append(HOST, host.parse().unwrap());
        }
        refusal(&uri.parse().unwrap(), &headers, "10.0.0.5".parse().unwrap()).is_none()
    }

    #[test]
    fn loopback_and_own_ip_are_accepted() {
        for host in [
            "localhost",
            "LOCALHOST:24864",
            "127.0.0.1:24864",
            "127.8.8.8",
            "[::1]",
            "[::1]:8080",
            "10.0.0.5:24864",
        ] {
            assert!(answered(&[host], "/"), "{host}");
        }
        assert!(answered(&["127.0.0.1"], "http://127.0.0.1:24864/metrics"));
    }

    #[test]
    fn other_hosts_are_refused() {
        for host in [
            "",
            "evil.example",
            "127.0.0.1.evil.example",
            "localhost.evil.example",
            "10.0.0.6",
            "0.0.0.0",
            "[::]",
            "[::1",
            "[::1]x",
            "::1",
            "127.0.0.1:",
            "127.0.0.1:99999",
            "127.1",
            "2130706433",
            "localhost.",
        ] {
            assert!(!answered(&[host], "/"), "{host}");
        }
        assert!(!answered(&[], "/"));
        assert!(!answered(&["127.0.0.1", "evil.example"], "/"));
        assert!(!answered(&["evil.example", "127.0.0.1"], "/"));
        assert!(!answered(&["127.0.0.1"], "http://evil.example/"));
        assert!(!answered(&["evil.example"], "http://127.0.0.1/"));
    }
}
