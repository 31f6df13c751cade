use std::net::{Ipv4Addr, TcpListener};

use super::*;

#[tokio::test]
async fn port_that_is_only_reserved_does_not_answer() {
    let reserved = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = reserved.local_addr().unwrap().port();
    let results = probe_ports(Ipv4Addr::LOCALHOST.into(), &[port].into()).await;
    assert_eq!(results, [(port, false)]);
}

#[tokio::test]
async fn open_port_survives_the_removal_of_its_group_and_a_new_process() {
    let own = IpAddr::from(Ipv4Addr::LOCALHOST);
    let order = TrafficOrder {
        is_from_leader: true,
        readiness: Some(Readiness {
            port: 0,
            ..Readiness::default()
        }),
        serves: Some(true),
        ..TrafficOrder::default()
    };
    let mut traffic = Traffic {
        generation: Some(Generation(1)),
        ..Traffic::default()
    };
    traffic.accept(own, order);
    traffic.accept(
        own,
        TrafficOrder {
            is_group_removed: true,
            ..TrafficOrder::default()
        },
    );
    traffic.port.follow(traffic.readiness, own).await.unwrap();

    let file = tempfile::NamedTempFile::new().unwrap();
    serde_json::to_writer(&file, &traffic.open_port()).unwrap();
    let mut next = Traffic::resume(file.path());
    next.port.follow(next.readiness, own).await.unwrap();
    assert!(next.port.is_open());
}

#[test]
fn new_process_keeps_the_vrrp_of_an_earlier_version_until_the_leader_ends_it() {
    let ip = Ipv4Addr::new(10, 0, 0, 9);
    let readiness = Readiness {
        floating_ip: Some(ip),
        ..Readiness::default()
    };
    let file = tempfile::NamedTempFile::new().unwrap();
    serde_json::to_writer(&file, &(Generation(1), readiness)).unwrap();
    let mut traffic = Traffic::resume(file.path());
    traffic.own = Some(Ipv4Addr::LOCALHOST.into());
    for (uses_legacy_vrrp, expected) in [(None, Some(ip)), (Some(false), None), (None, None)] {
        let order = TrafficOrder {
            is_from_leader: true,
            floating_ips: Some(vec![FloatingIp::new(ip)]),
            uses_legacy_vrrp,
            ..TrafficOrder::default()
        };
        traffic.accept(Ipv4Addr::LOCALHOST.into(), order);
        assert_eq!(traffic.floating_ip().unwrap().legacy_ip, expected);
    }
}
