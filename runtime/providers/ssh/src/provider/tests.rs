use super::*;
use crate::host_list::tests::{ip, three_hosts};
use crate::protocol::{Enrollment, MachineTags};

pub(crate) fn enrollment(address: &str) -> Enrollment {
    Enrollment {
        cluster: "shop".to_owned(),
        uid: "u".into(),
        address: address.into(),
        ip: ip(1),
        is_manager: true,
        user: "admin".to_owned(),
        port: 22,
        adopts: None,
    }
}

pub(crate) fn running(address: &str, formed: bool) -> Result<Option<Report>, NoReport> {
    let (generation, token) = (Generation(3), Token::new(address));
    let volume = Some(VolumeTags {
        generation,
        token: token.clone(),
        formed,
    });
    let (content, created_at) = ("c".into(), kit_model::Timestamp::ZERO);
    let machine = MachineTags {
        generation,
        token,
        content,
        created_at,
        list_version: 1,
        is_terminated: false,
    };
    let record = HostRecord {
        enrollment: enrollment(address),
        volume,
        machine: Some(machine),
    };
    let host_keys = Vec::new();
    Ok(Some(Report {
        record,
        list_version: 1,
        is_started: true,
        problem: None,
        work: None,
        maintenance: None,
        host_keys,
        manager_key: None,
    }))
}

fn listed(reports: [Result<Option<Report>, NoReport>; 3]) -> Inventory {
    inventory_of(
        &three_hosts(),
        &(1..).map(ip).zip(reports).collect(),
        &[ip(1), ip(2), ip(3)],
    )
}

fn states(inventory: &Inventory) -> Vec<(&str, MachineState)> {
    inventory
        .machines
        .iter()
        .map(|machine| (machine.ownership.address.as_str(), machine.state))
        .collect()
}

#[test]
fn silent_host_is_unknown_and_blocks_no_other() {
    let inventory = listed([
        running("managers.m1", true),
        Err(NoReport("timeout".to_owned())),
        running("workers.w2", false),
    ]);
    assert!(inventory.complete);
    assert_eq!(states(&inventory)[1], ("workers.w1", MachineState::Unknown));
    assert!(inventory.is_unreachable(&inventory.machines[1].id));
}

#[test]
fn host_that_refuses_the_login_is_not_restarted() {
    let refused = Err(NoReport("Host key verification failed.".to_owned()));
    let problems = listed([
        running("managers.m1", true),
        Err(NoReport("timeout".to_owned())),
        refused,
    ])
    .problems;
    let has_power = problems.values().map(|it| {
        matches!(
            it,
            HostProblem::Unreachable {
                has_power: true,
                ..
            }
        )
    });
    assert_eq!(Vec::from_iter(has_power), [true, false]);
}

#[test]
fn silent_manager_may_have_the_swarm() {
    let inventory = listed([
        Err(NoReport("timeout".to_owned())),
        running("workers.w1", false),
        running("workers.w2", false),
    ]);
    assert!(!inventory.complete);
}

#[test]
fn worker_cannot_report_itself_as_a_manager() {
    let inventory = listed([
        running("managers.m1", false),
        running("managers.m1", true),
        running("workers.w2", true),
    ]);
    assert_eq!(
        states(&inventory)[..2],
        [
            ("managers.m1", MachineState::Running),
            ("workers.w1", MachineState::Unknown)
        ]
    );
    assert!(!kit_planner::is_formed(&inventory));
}

#[test]
fn user_of_via_counts_for_all_hosts() {
    let mut provider = SshProvider::new("shop", BTreeMap::new());
    let mut list = three_hosts();
    for host in list.hosts.values_mut() {
        host.login = host.login.clone().with_user(Some("admin")).unwrap();
    }
    provider.save_list(Some(list));
    assert_eq!(provider.login(ip(2)).unwrap().url(), "ssh://admin@10.0.0.2");
    provider.via = Some(Via {
        login: SshLogin::parse("ssh://bob@m1.example:2222").unwrap(),
        ip: Some(ip(1)),
    });
    assert_eq!(
        provider.login(ip(1)).unwrap().url(),
        "ssh://bob@m1.example:2222"
    );
    assert_eq!(provider.login(ip(2)).unwrap().url(), "ssh://bob@10.0.0.2");
}
