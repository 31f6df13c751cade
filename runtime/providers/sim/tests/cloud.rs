//! Rules of the simulated cloud.

use std::assert_matches;
use std::time::Duration;

use kit_model::{Action, ErrorClass, MachineState, Now, Outcome, Token, VolumeState};
use kit_sim::{CloudFault, Engine, Sender, SimCloud, SimSettings};

use crate::cluster::{MINUTE, TestCluster, exact, ip, member};

/// Creates one machine without a volume.
fn with_machine(settings: SimSettings) -> TestCluster {
    let mut cluster = TestCluster::new(settings);
    let request = cluster.request(1, 1, false);
    assert_eq!(
        cluster.call("managers.m1", Action::CreateMachine(request.into())),
        Outcome::Done
    );
    cluster
}

#[test]
fn ip_address_is_in_use_until_termination() {
    let mut cluster = with_machine(exact());
    assert_eq!(cluster.state(1), MachineState::Pending);
    cluster.pass(Duration::from_secs(2));
    assert_eq!(cluster.state(1), MachineState::Running);
    let machine = cluster.machine(1);
    assert_eq!(
        cluster.call(
            "",
            Action::TerminateMachine {
                machine: machine.clone()
            }
        ),
        Outcome::Done
    );
    assert_eq!(cluster.state(1), MachineState::ShuttingDown);
    let again = cluster.request(1, 2, false);
    let error = cluster.refused("", Action::CreateMachine(again.clone().into()));
    assert_eq!(
        (error.class, error.code.as_str()),
        (ErrorClass::Conflict, "InvalidIPAddress.InUse")
    );
    cluster.pass(Duration::from_secs(3));
    assert_eq!(cluster.state(1), MachineState::Terminated);
    assert_eq!(
        cluster.call("", Action::CreateMachine(again.into())),
        Outcome::Done
    );
    assert_eq!(
        cluster.list().machines.len(),
        2,
        "the terminated machine is still listed"
    );
    cluster.pass(61 * MINUTE);
    assert_eq!(cluster.list().machines.len(), 1);
    assert_eq!(
        cluster
            .refused("", Action::TerminateMachine { machine })
            .code,
        "InvalidInstanceID.NotFound"
    );
}

#[test]
fn stopped_machine_keeps_its_ip_address() {
    let mut cluster = with_machine(exact());
    cluster.pass(MINUTE);
    cluster.inject(CloudFault::Stop(member(1)));
    assert_eq!(cluster.state(1), MachineState::Stopping);
    cluster.pass(Duration::from_secs(2));
    assert_eq!(cluster.state(1), MachineState::Stopped);
    let again = cluster.request(1, 2, false);
    assert_eq!(
        cluster
            .refused("", Action::CreateMachine(again.into()))
            .code,
        "InvalidIPAddress.InUse"
    );
    let machine = cluster.machine(1);
    assert_eq!(
        cluster.call("", Action::StartMachine { machine }),
        Outcome::Done
    );
    cluster.pass(Duration::from_secs(2));
    assert_eq!(cluster.state(1), MachineState::Running);
}

#[test]
fn token_returns_the_first_result_forever() {
    let mut cluster = with_machine(exact());
    let request = cluster.request(1, 1, false);
    assert_eq!(
        cluster.call("", Action::CreateMachine(request.clone().into())),
        Outcome::Done
    );
    assert_eq!(cluster.cloud.live_machine_count(), 1);
    cluster.inject(CloudFault::Kill(member(1)));
    cluster.pass(Duration::from_secs(10));
    assert_eq!(
        cluster.call("", Action::CreateMachine(request.clone().into())),
        Outcome::Done
    );
    assert_eq!(
        cluster.cloud.live_machine_count(),
        0,
        "the result is the terminated machine"
    );
    let mut other = cluster.request(1, 2, false);
    other.token = request.token;
    assert_eq!(
        cluster
            .refused("", Action::CreateMachine(other.into()))
            .code,
        "IdempotentParameterMismatch"
    );
    assert_eq!(cluster.cloud.violations()[0].invariant, "I12");
}

#[test]
fn volume_has_one_machine_at_a_time() {
    let mut cluster = TestCluster::with_managers(exact(), 3);
    let (volume, holder, other) = (cluster.volume(1), cluster.machine(1), cluster.machine(2));
    let attach = Action::AttachVolume {
        volume: volume.clone(),
        machine: other.clone(),
    };
    assert_eq!(cluster.refused("", attach).code, "VolumeInUse");
    let detach = Action::ForceDetach {
        volume: volume.clone(),
        machine: other,
    };
    assert_eq!(cluster.refused("", detach).code, "IncorrectState");
    cluster.inject(CloudFault::Kill(member(1)));
    cluster.pass(Duration::from_secs(10));
    assert!(
        cluster
            .list()
            .volumes
            .iter()
            .any(|seen| seen.id == volume && seen.holder().is_some())
    );
    assert_eq!(
        cluster.call(
            "",
            Action::ForceDetach {
                volume: volume.clone(),
                machine: holder
            }
        ),
        Outcome::Done
    );
    assert!(
        cluster
            .list()
            .volumes
            .iter()
            .any(|seen| seen.id == volume && seen.holder().is_some_and(|h| !h.attached))
    );
    cluster.pass(Duration::from_secs(1));
    assert!(
        cluster
            .list()
            .volumes
            .iter()
            .any(|seen| seen.id == volume && seen.state == VolumeState::Available)
    );
    assert!(cluster.cloud.violations().is_empty());
}

#[test]
fn forced_detach_breaks_a_running_machine() {
    let mut cluster = TestCluster::with_managers(exact(), 3);
    let (volume, machine) = (cluster.volume(2), cluster.machine(2));
    assert_eq!(
        cluster.call(
            "",
            Action::ForceDetach {
                volume,
                machine: machine.clone()
            }
        ),
        Outcome::Done
    );
    assert!(cluster.cloud.machine(&machine).unwrap().broken.is_some());
    assert_eq!(cluster.cloud.violations()[0].invariant, "I3");
}

#[test]
fn machine_needs_an_existing_network() {
    let mut cluster = TestCluster::new(exact());
    let mut request = cluster.request(1, 1, false);
    request.machine = crate::cluster::instance(
        "sim.Machine",
        &[("network", kit_graph::Value::Ref("other".to_owned()))],
    );
    assert_eq!(
        cluster
            .refused("", Action::CreateMachine(request.into()))
            .class,
        ErrorClass::NotYet
    );
    let mut outside = cluster.request(1, 2, false);
    outside.ip = Some([10, 0, 0, 1].into());
    assert_eq!(
        cluster
            .refused("", Action::CreateMachine(outside.into()))
            .class,
        ErrorClass::Fatal
    );
}

#[test]
fn machines_never_get_ip_addresses_of_members() {
    let mut cluster = TestCluster::new(exact());
    for slot in 1..=200 {
        let request = cluster.worker(slot, 1);
        assert_eq!(
            cluster.call("", Action::CreateMachine(request.into())),
            Outcome::Done
        );
    }
    let mut ips: Vec<_> = cluster
        .list()
        .machines
        .into_iter()
        .filter_map(|machine| machine.ip)
        .collect();
    ips.sort();
    ips.dedup();
    assert_eq!(ips.len(), 200);
    assert!((1..=3).all(|number| !ips.contains(&ip(number))));
}

#[test]
fn quota_and_rate_limit_have_their_own_classes() {
    let mut cluster = TestCluster::new(SimSettings {
        capacity: 1,
        ..exact()
    });
    let (one, other) = (cluster.request(1, 1, false), cluster.request(2, 1, false));
    assert_eq!(
        cluster.call("", Action::CreateMachine(one.into())),
        Outcome::Done
    );
    assert_eq!(
        cluster
            .refused("", Action::CreateMachine(other.clone().into()))
            .class,
        ErrorClass::Quota
    );
    cluster.inject(CloudFault::Throttle(Duration::from_secs(1)));
    assert_eq!(
        cluster
            .refused("", Action::CreateMachine(other.into()))
            .class,
        ErrorClass::Throttled
    );
}

#[test]
fn strongly_consistent_listings_never_lag() {
    let lagging = SimSettings {
        listing_lag: Duration::from_secs(20),
        strong_listings: false,
        ..exact()
    };
    let mut cluster = with_machine(lagging);
    cluster.inject(CloudFault::Lag(MINUTE));
    assert!(cluster.list().machines.is_empty());
    assert!(cluster.list().complete && !cluster.list().strong);
    cluster.pass(Duration::from_secs(20));
    assert_eq!(cluster.list().machines.len(), 1);
    let mut cluster = with_machine(exact());
    cluster.inject(CloudFault::Lag(MINUTE));
    assert_eq!(cluster.list().machines.len(), 1);
    assert!(cluster.list().strong);
}

#[test]
fn incomplete_listing_is_reported() {
    let mut cluster = TestCluster::new(exact());
    for slot in 1..=50 {
        let request = cluster.worker(slot, 1);
        cluster.call("", Action::CreateMachine(request.into()));
    }
    cluster.inject(CloudFault::PartialListings(1));
    let partial = cluster.list();
    assert!(!partial.complete && partial.machines.len() < 50);
    assert_eq!(cluster.list().machines.len(), 50);
}

#[test]
fn unmanaged_resource_blocks_an_ip_address() {
    let mut cluster = TestCluster::new(exact());
    cluster.inject(CloudFault::UnmanagedResource(ip(1)));
    assert_eq!(cluster.list().unmanaged.len(), 1);
    let request = cluster.request(1, 1, false);
    assert_eq!(
        cluster
            .refused("", Action::CreateMachine(request.into()))
            .class,
        ErrorClass::Conflict
    );
}

#[test]
fn first_claim_of_a_cluster_name_wins() {
    let mut cloud = SimCloud::new(exact(), 1);
    assert_eq!(cloud.claim_cluster("demo", "a".into()).uid, "a".into());
    assert_eq!(cloud.claim_cluster("demo", "b".into()).uid, "a".into());
    assert!(cloud.release_cluster("demo", &"b".into()).is_err());
    assert!(cloud.release_cluster("demo", &"a".into()).is_ok());
    assert_eq!(cloud.cluster_claim("demo"), None);
}

#[test]
fn retired_volume_belongs_to_no_member() {
    let mut cluster = TestCluster::with_managers(exact(), 1);
    let volume = cluster.volume(1);
    assert!(cluster.list().volumes[0].formed);
    assert_eq!(
        cluster.call(
            "",
            Action::RetireVolume {
                volume: volume.clone()
            }
        ),
        Outcome::Done
    );
    let seen = cluster.list();
    assert!(seen.volumes.is_empty());
    assert_eq!(
        seen.retired.iter().map(|kept| &kept.id).collect::<Vec<_>>(),
        [&volume]
    );
}

#[test]
fn docker_does_not_start_on_a_foreign_volume() {
    let mut cluster = TestCluster::with_managers(exact(), 3);
    let dead = cluster.machine(2);
    cluster.inject(CloudFault::Kill(member(2)));
    cluster.pass(Duration::from_secs(10));
    let volume = cluster.volume(2);
    cluster.call(
        "",
        Action::ForceDetach {
            volume: volume.clone(),
            machine: dead,
        },
    );
    cluster.pass(Duration::from_secs(1));
    let mut request = cluster.request(4, 90, false);
    request.ip = Some(ip(40));
    cluster.call("", Action::CreateMachine(request.into()));
    cluster.pass(Duration::from_secs(5));
    let machine = cluster.machine(4);
    assert_eq!(
        cluster.call(
            "",
            Action::AttachVolume {
                volume,
                machine: machine.clone()
            }
        ),
        Outcome::Done
    );
    cluster.pass(MINUTE);
    let machine = cluster.cloud.machine(&machine).unwrap();
    assert_eq!(machine.engine, Engine::Dead);
    assert_matches!(machine.finding, Some(kit_model::BootReport::Refused(_)));
}

#[test]
fn only_an_isolated_machine_cannot_reach_the_cloud() {
    let mut cluster = TestCluster::with_managers(exact(), 3);
    let list = |cluster: &mut TestCluster| {
        let uid = cluster.uid.clone();
        cluster
            .cloud
            .list(&Sender::Member(member(1)), &uid, &[], Now::default())
    };
    cluster.inject(CloudFault::Isolate(member(1)));
    assert_eq!(list(&mut cluster).unwrap_err().code, "EndpointUnreachable");
    cluster.inject(CloudFault::Mend(member(1)));
    cluster.inject(CloudFault::Cut(member(1)));
    assert!(list(&mut cluster).is_ok());
}

#[test]
fn same_seed_gives_the_same_state_after_a_reload() {
    let run = |reload: bool| {
        let mut cluster = TestCluster::with_managers(SimSettings::default(), 3);
        if reload {
            let text = serde_json::to_string(&cluster.cloud).unwrap();
            cluster.cloud = serde_json::from_str(&text).unwrap();
        }
        let leader = cluster.leader();
        cluster.inject(CloudFault::Kill(member(leader)));
        cluster.pass(MINUTE);
        cluster.inject(CloudFault::RejoinWiped(member(
            (1..=3)
                .find(|n| *n != leader && *n != cluster.leader())
                .unwrap(),
        )));
        cluster.pass(MINUTE);
        serde_json::to_string(&cluster.cloud).unwrap()
    };
    assert_eq!(run(false), run(false));
    assert_eq!(run(false), run(true));
}

#[test]
fn recovery_token_creates_one_machine() {
    let mut cluster = TestCluster::with_managers(exact(), 3);
    let dead = cluster.machine(2);
    cluster.inject(CloudFault::Kill(member(2)));
    cluster.pass(Duration::from_secs(10));
    let mut request = cluster.request(2, 2, false);
    request.token = Token::of_recovery(&cluster.uid, &member(2), &dead, &request.content);
    for _ in 0..2 {
        assert_eq!(
            cluster.call("", Action::CreateMachine(request.clone().into())),
            Outcome::Done
        );
    }
    assert_eq!(cluster.cloud.live_machines_at(&member(2)).count(), 1);
}
