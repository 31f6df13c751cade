use kit_model::{MachineFacts, Role, Timestamp, Usage, Wording};
use kit_operator::findings::disk_full;
use kit_operator::{NodeReport, PortCheck, ServicesReport};

use super::*;

/// The sending manager, with the record that all managers share.
#[derive(Default)]
struct Sender {
    timers: AlertTimers,
    sent: SentAlerts,
    now: Now,
}

impl Sender {
    /// Returns a sender that has sent the test of its script.
    fn new() -> Self {
        let mut sender = Self::default();
        let lines = sender.sees(&[], 10);
        assert_eq!(lines.len(), 1);
        assert!(lines[0].starts_with("Notifications work"));
        sender
    }

    /// Observes the same every 10 s. Returns the lines of all notifications.
    fn observes(&mut self, observation: Observation<'_>, seconds: u64) -> Vec<String> {
        let mut lines = Vec::new();
        for _ in 0..seconds / 10 {
            self.now.boot += Duration::from_secs(10);
            let sender = (&Address::from("managers.m1"), "script");
            for change in self
                .timers
                .changes(sender, observation, &self.sent, self.now)
            {
                lines.extend(change.line());
                self.sent
                    .record(&change.key, change.problem, Timestamp::ZERO);
            }
        }
        lines
    }

    fn sees(&mut self, members: &[MemberReport], seconds: u64) -> Vec<String> {
        self.observes(Observation::Cluster(&cluster(members, &[])), seconds)
    }

    fn change_leader(&mut self) {
        self.timers = AlertTimers::default();
    }
}

const NOTHING: [&str; 0] = [];

fn cluster(members: &[MemberReport], conditions: &[ConditionReport]) -> Report {
    Report {
        members: members.to_vec(),
        conditions: conditions.to_vec(),
        next: Next::Nothing,
        services: Some(ServicesReport::default()),
        ..Report::default()
    }
}

fn worker(state: MemberState) -> MemberReport {
    MemberReport {
        address: "workers.w1".into(),
        group: "workers".to_owned(),
        role: Role::Worker,
        state,
        outdated: false,
        ip: None,
        machines: Vec::new(),
        volume: None,
        data_volume: None,
        nodes: Vec::new(),
        facts: None,
        drift: None,
        operation: None,
        conditions: Vec::new(),
        failures: 0,
    }
}

/// Returns a ready worker with a disk of 100 GiB.
fn worker_with_disk(percent: u64) -> MemberReport {
    let disk = DiskFacts {
        path: "/var/lib/docker".to_owned(),
        bytes: Usage {
            total: 100 << 30,
            free: (100 - percent) << 30,
        },
        inodes: Usage { total: 0, free: 0 },
    };
    let mut worker = worker(MemberState::Ready);
    let condition = disk.is_full().then(|| disk_full(&worker.address, &disk));
    worker.conditions.extend(condition);
    worker.facts = Some(MachineFacts {
        disks: vec![disk],
        ..MachineFacts::default()
    });
    worker
}

#[test]
fn script_that_runs_for_an_hour_is_reported() {
    let (mut sender, mut member) = (Sender::new(), worker(MemberState::Replacing));
    let work = kit_model::HostWork::Patch;
    let busy = ConditionReport::new(
        None,
        &kit_model::Condition::HostBusy { work },
        Wording::Machines,
    );
    member.conditions.push(busy);
    let members = [member];
    assert_eq!(sender.sees(&members, 3500), NOTHING);
    assert_eq!(sender.sees(&members, 3600).len(), 1);
}

#[test]
fn short_failure_and_planned_replacement_send_nothing() {
    let mut sender = Sender::new();
    for _ in 0..3 {
        assert_eq!(sender.sees(&[worker(MemberState::NotReady)], 20), NOTHING);
        assert_eq!(sender.sees(&[worker(MemberState::Replacing)], 600), NOTHING);
    }
}

#[test]
fn end_of_an_alert_repeats_a_problem_with_a_full_stop_completely() {
    let mut sender = Sender::new();
    let problem = "managers.m1 cannot observe the cluster: max. 5 requests";
    let lines = sender.observes(Observation::Failed("max. 5 requests"), 120);
    assert_eq!(lines, [format!("{problem}. Run: kitc status")]);
    assert_eq!(sender.sees(&[], 30), [format!("Resolved: {problem}")]);
}

#[test]
fn paused_member_may_be_down() {
    let mut member = worker(MemberState::NotReady);
    let paused = kit_model::Condition::MemberPaused { why: String::new() };
    member
        .conditions
        .push(ConditionReport::new(None, &paused, Wording::Machines));
    assert_eq!(member.status(), "NotReady, paused");
    assert_eq!(Sender::new().sees(&[member], 600), NOTHING);
}

#[test]
fn failure_and_repair_are_sent_once_across_a_change_of_leader() {
    let mut sender = Sender::new();
    let mut members = [worker(MemberState::NotReady)];
    assert_eq!(sender.sees(&members, 60), ["workers.w1 is NotReady"]);
    members[0].operation = Some(OperationKind::Repair);
    assert_eq!(sender.sees(&members, 60), ["Kit repairs workers.w1"]);

    sender.change_leader();
    assert_eq!(sender.sees(&[worker(MemberState::Unknown)], 300), NOTHING);
    assert_eq!(sender.sees(&members, 300), NOTHING);
    let ready = [worker(MemberState::Ready)];
    assert_eq!(
        sender.sees(&ready, 60),
        ["Resolved: workers.w1 is NotReady"]
    );
    assert_eq!(
        sender.sees(&members, 60).len(),
        2,
        "the next failure is new"
    );
}

#[test]
fn stopped_update_is_not_resolved_before_a_new_leader_has_planned() {
    let reason = kit_model::Condition::UpdateStopped {
        because: "workers.w1".into(),
        why: String::new(),
    };
    let stopped = [ConditionReport::new(
        Some(&"workers".into()),
        &reason,
        Wording::Machines,
    )];
    let mut sender = Sender::new();
    let problem = "workers: update stopped because workers.w1 failed [KIT7038]";
    assert_eq!(
        sender.observes(Observation::Cluster(&cluster(&[], &stopped)), 120),
        [format!("{problem}. Run: kitc resume workers.w1")]
    );
    sender.change_leader();
    assert_eq!(sender.sees(&[], 80), NOTHING);
    assert_eq!(
        sender.observes(Observation::Cluster(&cluster(&[], &stopped)), 120),
        NOTHING
    );
    assert_eq!(sender.sees(&[], 30), [format!("Resolved: {problem}")]);
}

#[test]
fn election_is_silent_and_lost_quorum_resolves_no_other_alert() {
    let no_leader = Observation::NoLeader {
        answering: 2,
        managers: 3,
    };
    let (mut sender, down) = (Sender::new(), [worker(MemberState::NotReady)]);
    assert_eq!(sender.observes(no_leader, 40), NOTHING);
    assert_eq!(sender.sees(&down, 60).len(), 1);
    let problem = "Quorum lost: managers.m1 sees no Swarm leader";
    assert_eq!(
        sender.observes(no_leader, 600),
        [format!(
            "{problem}. Managers that answer: 2 of 3. Run: kitc status"
        )]
    );
    assert_eq!(sender.sees(&down, 60), [format!("Resolved: {problem}")]);
}

#[test]
fn minority_says_that_it_is_cut_off() {
    for (answering, managers) in [(1, 3), (2, 4), (2, 5)] {
        let mut sender = Sender::new();
        let without_leader = |answering| Observation::NoLeader {
            answering,
            managers,
        };
        let problem = "managers.m1 is cut off from most managers, or they are down";
        let lines = sender.observes(without_leader(answering), 120);
        assert!(
            lines.len() == 1 && lines[0].starts_with(problem),
            "{lines:?}"
        );
        // Its return causes an election, which gets its own time.
        assert_eq!(sender.observes(without_leader(managers), 40), NOTHING);
        assert_eq!(sender.sees(&[], 30), [format!("Resolved: {problem}")]);
    }
}

#[test]
fn manager_that_comes_and_goes_hides_no_missing_leader() {
    let mut sender = Sender::new();
    let lines = [1, 2, 1, 2].map(|answering| {
        sender.observes(
            Observation::NoLeader {
                answering,
                managers: 3,
            },
            30,
        )
    });
    assert_eq!(lines.concat().len(), 1, "{lines:?}");
}

#[test]
fn disk_at_the_limit_or_without_facts_sends_no_series() {
    let mut sender = Sender::new();
    assert_eq!(sender.sees(&[worker_with_disk(79)], 60), NOTHING);
    let warning = sender.sees(&[worker_with_disk(80)], 10);
    assert!(warning[0].contains("is filling up: 80% used, 20.0GiB free"));
    for percent in [79, 81, 78, 80] {
        assert_eq!(sender.sees(&[worker_with_disk(percent)], 60), NOTHING);
    }
    let full = sender.sees(&[worker_with_disk(100)], 10);
    assert!(full[0].contains("is full") && full[0].contains("KIT7100"));
    assert_eq!(sender.sees(&[worker(MemberState::Ready)], 600), NOTHING);
    assert_eq!(sender.sees(&[worker_with_disk(50)], 60).len(), 2);
}

#[test]
fn mass_failure_is_limited_and_hides_no_lost_quorum() {
    let member = |number| MemberReport {
        address: Address::of_slot("workers", number),
        ..worker(MemberState::NotReady)
    };
    let mut sender = Sender::new();
    sender.sees(&Vec::from_iter((1..=1000).map(member)), 60);
    assert_eq!(sender.sent.open().count(), MAX_OPEN_ALERTS);
    assert_eq!(sender.observes(Observation::NoController, 120).len(), 1);
}

#[test]
fn closed_port_is_sent_once_and_ends_only_with_complete_probes() {
    let mut sender = Sender::new();
    let mut sees = |closed: &[&str], is_complete| {
        let finding = |port: &&str| {
            (
                (*port).to_owned(),
                Finding {
                    problem: format!("port {port} is closed"),
                    advice: "Open it".to_owned(),
                },
            )
        };
        let ports = PortCheck {
            closed: closed.iter().map(finding).collect(),
            is_complete,
        };
        let report = Report {
            ports,
            ..cluster(&[], &[])
        };
        sender.observes(Observation::Cluster(&report), 120)
    };
    assert_eq!(
        sees(&["4789/udp"], true),
        ["port 4789/udp is closed. Open it [KIT7101]"]
    );
    assert_eq!(sees(&[], false), NOTHING);
    assert_eq!(sees(&["4789/udp", "7946/tcp"], true).len(), 1);
    assert_eq!(
        sees(&["7946/tcp"], true),
        ["Resolved: port 4789/udp is closed"]
    );
}

/// Returns a member with the node `id`, whose probes find the management port of `closed` closed.
fn prober(id: &str, role: Role, state: MemberState, closed: &[&str]) -> MemberReport {
    let nodes = closed.iter().map(|node| (*node).into()).collect();
    let network = kit_model::NetworkFacts {
        closed: [(kit_model::SwarmPort::Management, nodes)].into(),
        is_settled: true,
        ..kit_model::NetworkFacts::default()
    };
    let node = NodeReport {
        host_name: None,
        id: id.into(),
        role: kit_model::NodeRole::Worker,
        ip: None,
        state: kit_model::NodeState::Ready,
        availability: kit_model::Availability::Active,
        reachability: None,
        leader: false,
        changed_at: None,
    };
    MemberReport {
        address: id.into(),
        role,
        nodes: vec![node],
        facts: Some(MachineFacts {
            network: Some(network),
            ..MachineFacts::default()
        }),
        ..worker(state)
    }
}

#[test]
fn closed_port_is_named_if_it_makes_a_node_unready_but_not_if_the_node_is_gone() {
    let mut members = [
        prober("w1", Role::Worker, MemberState::NotReady, &["m1"]),
        prober("m1", Role::Manager, MemberState::NotReady, &[]),
    ];
    assert!(
        PortCheck::of(&members).closed["2377/tcp"]
            .problem
            .contains("from w1 to m1")
    );
    members[1].facts = None;
    assert_eq!(PortCheck::of(&members), PortCheck::default());
}

#[test]
fn node_that_has_just_joined_or_returned_has_time_for_its_facts() {
    let mut members = ["m1", "m2"].map(|id| prober(id, Role::Manager, MemberState::Ready, &[]));
    members[1].facts = None;
    members[1].nodes[0].changed_at = Some(Timestamp::ZERO);
    let mut report = cluster(&members, &[]);
    for (seconds, warns) in [(50, false), (70, true)] {
        report.observed_at = Timestamp::from_millis(seconds * 1000);
        assert_eq!(unheard_warning(&report).is_some(), warns);
    }
}

#[test]
fn ready_node_without_facts_is_reported_once() {
    let mut sender = Sender::new();
    let manager = prober("m1", Role::Manager, MemberState::Ready, &[]);
    let lines = sender.sees(&[manager, worker(MemberState::Ready)], 600);
    assert_eq!(lines.len(), 1);
    assert!(lines[0].starts_with("no facts arrive from workers.w1"));
}

#[test]
fn alert_for_an_outage_has_no_placeholder() {
    let condition = ConditionReport::new(None, &Condition::NeedsOutage, Wording::Machines);
    let message = alert_of_condition(&condition).message;
    assert!(message.ends_with("--allow-outage") && !message.contains("FILE"));
}

#[test]
fn wait_for_a_standby_is_reported_unless_kit_is_changing_the_peer() {
    let (mut sender, mut members) = (Sender::new(), [MemberState::Ready; 2].map(worker));
    let reason = Condition::NoStandby {
        ip: [10, 0, 0, 9].into(),
    };
    members[0].conditions = vec![ConditionReport::new(None, &reason, Wording::Machines)];
    members[1].address = "workers.w2".into();
    members[1].operation = Some(OperationKind::Update);
    assert_eq!(sender.sees(&members, 3600), NOTHING);
    members[1].operation = None;
    assert_eq!(sender.sees(&members, 590), NOTHING);
    assert!(sender.sees(&members, 30)[0].contains("floating IP 10.0.0.9"));
    members[0].conditions.clear();
    assert!(sender.sees(&members, 30)[0].starts_with("Resolved"));
}

#[test]
fn text_of_a_machine_mentions_nobody() {
    let mut member = worker(MemberState::NotReady);
    member.drift = Some("@marker".to_owned());
    assert_eq!(
        Sender::new().sees(&[member], 60),
        ["workers.w1 is NotReady: (at)marker"]
    );
}

#[test]
fn data_without_a_backup_is_an_alert_only_with_a_repository() {
    let backup = |service: Option<&str>| BackupReport {
        service: service.map(str::to_owned),
        member: "db.d1".into(),
        known: false,
        last_good: None,
        checked_at: None,
        problem: None,
        progress: None,
    };
    let mut report = Report {
        services: Some(Default::default()),
        backups: vec![backup(Some("db"))],
        ..Report::default()
    };
    let starts = |report: &Report| {
        alerts_of_report(report)
            .iter()
            .any(|it| it.key == "no-backup service/db")
    };
    assert!(!starts(&report));
    report.backups.push(backup(None));
    assert!(starts(&report));
    assert!(
        !is_over("KIT8052 service/db", &report, true),
        "a new leader has no facts yet"
    );
}

#[test]
fn failed_probe_ends_only_with_a_settled_report_of_its_node() {
    let (mut sender, mut member) = (Sender::new(), worker(MemberState::Ready));
    let key = format!("{} workers.w1", PROBE_CODES[1]);
    sender
        .sent
        .record(&key, Some("read-only".to_owned()), Timestamp::ZERO);
    assert_eq!(sender.sees(&[member.clone()], 200), NOTHING);
    for (is_settled, expected) in [(false, &[][..]), (true, &["Resolved: read-only"])] {
        let probes = Some(kit_model::ProbeFacts {
            is_settled,
            ..Default::default()
        });
        member.facts = Some(MachineFacts {
            probes,
            ..MachineFacts::default()
        });
        assert_eq!(sender.sees(&[member.clone()], 200), expected);
    }
}
