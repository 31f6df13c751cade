//! A cluster to plan for, described in lines of text.
#![allow(unreachable_pub, dead_code, reason = "each test uses a part of it")]

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use kit_graph::{Instance, Properties, Value};
use kit_model::{
    Action, Address, Amount, Approval, Attachment, Authority, Availability, Batch, BootId,
    BootInstant, BootReport, BootStage, Call, CallId, Claim, ClusterState, ClusterUid, Consent,
    Container, ContentHash, ControllerIdentity, DrainHazard, EnsembleMember, EnsembleReport,
    EnsembleScripts, EnsembleSpec, EnsembleStage, Epoch, Failures, Generation, GroupSpec,
    HostProblem, HostWork, ImageKey, Inventory, LeaseHolder, LeaseState, LoadBalancer, LocalData,
    MEMBER_LABEL, Machine, MachineId, MachineState, ManagerStatus, MemberSpec, NewNodeReason, Node,
    NodeId, NodeRole, NodeState, Now, Operation, OperationKind, Outcome, OwnershipTags, Phase,
    Plan, Policy, PublishedPort, Reachability, Readiness, RevisionId, Role, START_FIRST,
    ServiceChange, ServiceHarm, ServiceMode, ServiceShortage, SnapshotPolicy, Spec, StoppedUpdate,
    SwarmService, SwarmView, Task, TaskState, Timestamp, Token, TrafficReport, UnmanagedResource,
    Volume, VolumeId, VolumeState, Workload,
};
use kit_planner::{ReconcileState, Specs, machine_request, plan};

mod maintenance;

pub const UID: &str = "uid";

const HOUR: Duration = Duration::from_hours(1);

/// Interval of observations in seconds, as of an idle controller.
const LOOK_EVERY_S: usize = 10;

pub struct TestCluster {
    pub specs: BTreeMap<String, Arc<Spec>>,
    pub inventory: Inventory,
    pub swarm: SwarmView,
    pub state: ClusterState,
    pub me: ControllerIdentity,
    pub policy: Policy,
    pub findings: Vec<(Address, BootReport)>,
    /// Last answer of the hook of `workers`: its revision, the count that it saw, its value and its
    /// time in seconds.
    pub hook: Option<(RevisionId, u32, Result<String, String>, u64)>,
    /// A member whose successor the provider has just refused.
    pub sold_out: Option<Address>,
    /// True if the provider has confirmed the requests of an earlier plan for the same observation.
    pub is_confirmed: bool,
    /// Times of observations in seconds. The last one is that of the plan.
    pub observations: Vec<u64>,
    /// Result of all observations before the last one, if it differs.
    pub earlier: Option<(Inventory, SwarmView)>,
    /// True if only the last observation has the redeemed join tickets.
    pub is_admitted_late: bool,
}

pub fn spec(revision: &str, managers: u32, workers: u32, image: &str) -> Spec {
    let machine = |role: &str| {
        let mut properties = Properties::new();
        properties.insert("image".to_owned(), Value::String(format!("{role}-{image}")));
        Arc::new(Instance {
            kind: "sim.Machine".to_owned(),
            properties,
        })
    };
    let content = |role: &str| ContentHash::new(format!("{role}-{image}"));
    let addresses: Vec<Address> = (1..=managers)
        .map(|n| Address::new(format!("managers.m{n}")))
        .collect();
    let members = (1u8..)
        .zip(&addresses)
        .map(|(n, address)| {
            let member = MemberSpec {
                address: address.clone(),
                group: "managers".to_owned(),
                ip: Some(IpAddr::V4(Ipv4Addr::new(10, 0, 0, n))),
                volume: Some(Arc::new(Properties::new())),
                snapshots: None,
                machine: machine("manager"),
                content: content("manager"),
            };
            (address.clone(), member)
        })
        .collect();
    let group = |name: &str, role: Role, count: u32, members: Vec<Address>| GroupSpec {
        skipped: Default::default(),
        name: name.to_owned(),
        role,
        machine: machine(if role == Role::Manager {
            "manager"
        } else {
            "worker"
        }),
        content: content(if role == Role::Manager {
            "manager"
        } else {
            "worker"
        }),
        count,
        members,
        max_unavailable: Amount::Percent(25),
        max_surge: Amount::Count(0),
        health: None,
        drain_timeout: Duration::from_mins(5),
        service_timeout: Duration::from_mins(5),
        grace: if role == Role::Manager {
            Duration::from_mins(1)
        } else {
            Duration::from_mins(5)
        },
        start_timeout: None,
        labels: BTreeMap::new(),
        tasks: true,
        nodes: BTreeMap::new(),
        window: None,
        readiness: None,
        docker_version: None,
        docker_source: None,
        ensemble: None,
        autoscale: None,
    };
    Spec {
        cluster: "demo".to_owned(),
        revision: RevisionId::from(revision),
        provider: Instance {
            kind: "sim.Provider".to_owned(),
            properties: Properties::new(),
        },
        leader: Some("managers".to_owned()),
        monitoring: kit_model::Monitoring::default(),
        moves: Default::default(),
        overlay_pool: None,
        swarm: kit_model::SwarmSettings::default(),
        backup: None,
        resources: Vec::new(),
        groups: BTreeMap::from([
            (
                "managers".to_owned(),
                group("managers", Role::Manager, managers, addresses),
            ),
            (
                "workers".to_owned(),
                group("workers", Role::Worker, workers, Vec::new()),
            ),
        ]),
        members,
        fingerprints: BTreeMap::new(),
    }
}

pub fn ownership(address: &Address, generation: u64, image: &str) -> OwnershipTags {
    let role = if address.group() == "managers" {
        "manager"
    } else {
        "worker"
    };
    let uid = ClusterUid::from(UID);
    OwnershipTags {
        uid: uid.clone(),
        address: address.clone(),
        generation: Generation(generation),
        content: ContentHash::new(format!("{role}-{image}")),
        token: Token::of_generation(&uid, address, Generation(generation)),
    }
}

fn short(address: &Address) -> String {
    let id = address.within_group().unwrap_or_default();
    if address.group() == "workers" {
        format!("w{id}")
    } else if address.slot().is_some() {
        format!("{}{id}", address.group())
    } else {
        id.to_owned()
    }
}

fn ip_of(address: &Address) -> Option<IpAddr> {
    let (kind, n) = address.within_group()?.split_at_checked(1)?;
    let network = match kind {
        "m" => 0,
        "s" => 1,
        _ => return None,
    };
    Some(IpAddr::V4(Ipv4Addr::new(10, 0, network, n.parse().ok()?)))
}

/// Sets a field of all machines of a group.
fn set_field(spec: &mut Spec, group: &str, field: &str, json: &str) {
    let members = spec
        .members
        .values_mut()
        .filter(|member| member.group == group)
        .map(|member| &mut member.machine);
    for machine in members.chain(spec.groups.get_mut(group).map(|group| &mut group.machine)) {
        Arc::make_mut(machine).properties.insert(
            field.to_owned(),
            serde_json::from_str(json).expect("a value"),
        );
    }
}

/// Gives the workers a range, with the default interval and cool-down.
fn set_range(spec: &mut Spec, min: u32, max: u32, has_hook: bool) {
    let hook = has_hook.then(|| kit_model::Hook::Prometheus {
        url: String::new(),
        query: String::new(),
    });
    let workers = spec.groups.get_mut("workers").expect("the workers");
    workers.count = min;
    workers.autoscale = Some(Arc::new(kit_model::Autoscale {
        min,
        max,
        hook,
        interval: Duration::from_secs(30),
        cooldown: Duration::from_mins(5),
    }));
}

/// Adds the worker `db.s1`, which has a volume.
fn add_database(spec: &mut Spec) {
    let address = Address::from("db.s1");
    let group = GroupSpec {
        name: "db".to_owned(),
        count: 1,
        members: vec![address.clone()],
        ..spec.groups["workers"].clone()
    };
    spec.members
        .insert(address.clone(), member_of(&group, &address));
    spec.groups.insert("db".to_owned(), group);
}

/// Returns a member with a volume and the machine of `workers`.
fn member_of(workers: &GroupSpec, address: &Address) -> MemberSpec {
    MemberSpec {
        address: address.clone(),
        group: address.group().to_owned(),
        ip: ip_of(address),
        volume: Some(Arc::new(Properties::new())),
        snapshots: None,
        machine: Arc::clone(&workers.machine),
        content: workers.content.clone(),
    }
}

/// Adds the ensemble `store`.
fn add_service(spec: &mut Spec, members: u32) {
    let workers = spec.groups["workers"].clone();
    let addresses: Vec<Address> = (1..=members)
        .map(|n| Address::new(format!("store.s{n}")))
        .collect();
    for address in &addresses {
        spec.members
            .insert(address.clone(), member_of(&workers, address));
    }
    let service = EnsembleSpec {
        data: "/data".to_owned(),
        scripts: EnsembleScripts::default(),
    };
    let store = GroupSpec {
        name: "store".to_owned(),
        role: Role::Stateful,
        count: members,
        members: addresses,
        max_unavailable: Amount::Count(1),
        grace: Duration::from_mins(1),
        ensemble: Some(Arc::new(service)),
        ..workers
    };
    spec.groups.insert("store".to_owned(), store);
}

impl TestCluster {
    pub fn new() -> Self {
        let first = Arc::new(spec("A", 3, 0, "old"));
        let mut state = ClusterState::first(ClusterUid::from(UID), RevisionId::from("A"));
        state.epoch = Epoch(4);
        state.last_good = ["managers", "workers"]
            .map(|group| (group.to_owned(), Some("A".into())))
            .into_iter()
            .collect();
        Self {
            specs: BTreeMap::from([("A".to_owned(), first)]),
            inventory: Inventory {
                complete: true,
                strong: true,
                ..Inventory::default()
            },
            swarm: SwarmView {
                workload: Workload::Services(Arc::default()),
                ..SwarmView::default()
            },
            state,
            me: ControllerIdentity {
                member: Address::from("managers.m1"),
                boot_id: BootId::from("boot"),
                uid: Some(ClusterUid::from(UID)),
            },
            policy: Policy::default(),
            findings: Vec::new(),
            hook: None,
            sold_out: None,
            is_confirmed: false,
            observations: vec![0, 900],
            earlier: None,
            is_admitted_late: false,
        }
    }

    pub fn add_healthy(&mut self, address: &Address, image: &str) {
        let id = short(address);
        let manager = address.group() == "managers";
        self.inventory.machines.push(Machine {
            id: MachineId::new(format!("i-{id}")),
            ownership: ownership(address, 0, image),
            state: MachineState::Running,
            ip: ip_of(address),
        });
        if address.slot().is_none() {
            self.inventory.volumes.push(Volume {
                id: VolumeId::new(format!("v-{id}")),
                ownership: ownership(address, 0, "volume"),
                state: VolumeState::Held(Attachment {
                    machine: MachineId::new(format!("i-{id}")),
                    attached: true,
                }),
                formed: manager,
            });
        }
        if address.group() == "store" {
            let report = EnsembleReport {
                generation: Generation(0),
                failure: None,
                removed: None,
            };
            self.swarm.ensembles.insert(address.clone(), report);
            return;
        }
        self.swarm
            .nodes
            .push(node(&format!("n-{id}"), address, 0, manager));
    }

    fn machine(&mut self, address: &Address) -> &mut Machine {
        let found = self
            .inventory
            .machines
            .iter_mut()
            .find(|machine| machine.ownership.address == *address);
        found.unwrap_or_else(|| panic!("no machine of {address}"))
    }

    fn volume(&mut self, address: &Address) -> &mut Volume {
        let found = self
            .inventory
            .volumes
            .iter_mut()
            .find(|volume| volume.ownership.address == *address);
        found.unwrap_or_else(|| panic!("no volume of {address}"))
    }

    fn node(&mut self, address: &Address) -> &mut Node {
        let found = self
            .swarm
            .nodes
            .iter_mut()
            .find(|node| node.address.as_ref() == Some(address));
        found.unwrap_or_else(|| panic!("no node of {address}"))
    }

    fn set_last_good(&mut self, group: &str, revision: &str) {
        let known =
            group_names(self).map(|name| (name.clone(), self.state.last_good.get(&name).cloned()));
        self.state.last_good = known
            .chain([(group.to_owned(), Some(revision.into()))])
            .collect();
    }

    /// Hash of the first request of a batch.
    fn batch_request(&self, words: &[&str]) -> ContentHash {
        let after = |name: &str| {
            words
                .iter()
                .position(|word| *word == name)
                .and_then(|at| words.get(at + 1))
                .copied()
        };
        let generation = Generation(after("gen").and_then(|text| text.parse().ok()).unwrap_or(4));
        let spec = &self.specs[after("revision").unwrap_or("A")];
        let address = Address::of_slot(words[1], 1);
        let token = Token::of_generation(&self.state.uid, &address, generation);
        machine_request(&self.state.uid, spec, &address, generation, token)
            .expect("a slot of the group")
            .hash
    }

    /// Adds a service: its name, `global`, `job` or its replicas, then tasks such as
    /// `running@workers.1`, `unplaced` or `unplaced@*3`, and options.
    fn add_swarm_service(&mut self, words: &[&str]) {
        let mode = match words[1] {
            "global" => ServiceMode::Global,
            "job" => ServiceMode::Job,
            replicas => ServiceMode::Replicated(replicas.parse().expect("a number of replicas")),
        };
        let mut service = SwarmService::new(words[0], mode);
        service.was_placed = true;
        service.image = format!("{}:1", words[0]);
        for word in &words[2..] {
            let (word, value) = word.split_once(['@', '=']).unwrap_or((word, ""));
            let (value, times) = value.split_once('*').unwrap_or((value, "1"));
            let mut node = || self.node(&Address::from(value)).id.clone();
            let mut task = |state, node, error: Option<&str>| {
                let task = Task {
                    node,
                    state,
                    error: error.map(str::to_owned),
                    reserved: service.reserved,
                };
                service
                    .tasks
                    .extend(vec![task; times.parse().expect("a number of tasks")]);
            };
            match word {
                "running" => task(TaskState::Running, Some(node()), None),
                "starting" => task(TaskState::Starting, Some(node()), None),
                "restarting" => task(TaskState::Restarting, Some(node()), None),
                "failed" => task(TaskState::Failed, Some(node()), Some("No such image")),
                "unplaced" => task(TaskState::Unplaced, None, Some("no suitable node")),
                "pending" => task(
                    TaskState::Unplaced,
                    Some(node()),
                    Some("insufficient resources"),
                ),
                "avoids" => service.constraints.push(format!("node.hostname!={value}")),
                "fits" => drop(service.eligible.get_or_insert_default().insert(node())),
                "requires" => service.constraints.push(format!("{value}==true")),
                "volume" => service.data.push(LocalData::Volume(value.to_owned())),
                "bind" => service.data.push(LocalData::Path(value.to_owned())),
                "ran" => drop(service.used_nodes.insert(node())),
                "pinned" => {
                    let empty = kit_model::Pin {
                        nodes: BTreeMap::new(),
                        max_per_node: None,
                        most_per_node: 2,
                        image: None,
                        generation: Generation(4),
                    };
                    let pin = service.pin.get_or_insert(empty);
                    // As in `pin_in_place`: a slot can have two nodes.
                    let key = match Address::from(value).slot() {
                        Some(_) => node().as_str().into(),
                        None => value.into(),
                    };
                    pin.nodes.insert(key, node());
                    pin.max_per_node = (pin.nodes.len() > 1).then_some(1);
                    self.state.guard.pinning = true;
                }
                kind @ ("port" | "host-port") => service.ports.push(PublishedPort {
                    number: value.parse().expect("a port"),
                    protocol: "tcp".to_owned(),
                    is_ingress: kind == "port",
                }),
                "reserves" => service.reserved = resources(value),
                "on-workers" => {
                    let workers = self.swarm.nodes.iter().filter(|node| !node.may_vote());
                    service.eligible = Some(workers.map(|node| node.id.clone()).collect());
                    service.constraints.push("node.role==worker".to_owned());
                }
                "on-managers" => {
                    let managers = self.swarm.nodes.iter().filter(|node| node.may_vote());
                    service.eligible = Some(managers.map(|node| node.id.clone()).collect());
                    service.constraints.push("node.role==manager".to_owned());
                }
                "no-image" | "has-image" | "pull-fails" => {
                    let (node, image) = (node(), ImageKey::of(&service.image));
                    let report = self.swarm.images.entry(node).or_default();
                    match word {
                        "has-image" => drop(report.present.insert(image)),
                        "pull-fails" => drop(
                            report
                                .pulls
                                .insert(image, Err("toomanyrequests".to_owned())),
                        ),
                        _ => {}
                    }
                }
                "for-image" => service.pin.as_mut().expect("a pin").image = Some(value.to_owned()),
                "rejected" => service.rejected += 1,
                "stale" => service.has_stale_task = true,
                "per-node" => service.max_per_node = value.parse().ok(),
                "budget" => service.budget_label = Some(value.to_owned()),
                "no-scale-down" => service.scale_down_label = Some("false".to_owned()),
                "start-first" => service.order_label = Some(START_FIRST.to_owned()),
                "leaving" => drop(service.leaving.get_or_insert_default().insert(node())),
                "updating" => service.is_updating = true,
                "stopped-for" => {
                    service.stop = kit_model::ServiceStop::of([(node(), false)].into(), Some(1))
                }
                "max-attempts" => service.hazard = Some(DrainHazard::RestartLimit),
                other => panic!("unknown word \"{other}\" of a service"),
            }
        }
        let Workload::Services(others) = &self.swarm.workload else {
            panic!("the tasks are unreadable")
        };
        self.swarm
            .set_services(others.iter().cloned().chain([service]).collect());
    }

    /// Applies one line.
    pub fn apply(&mut self, line: &str) {
        let words: Vec<&str> = line.split_whitespace().collect();
        let after = |name: &str| {
            words
                .iter()
                .position(|word| *word == name)
                .and_then(|at| words.get(at + 1))
                .copied()
        };
        let has = |name: &str| words.contains(&name);
        let address = |at: usize| {
            Address::from(
                *words
                    .get(at)
                    .unwrap_or_else(|| panic!("no address: {line}")),
            )
        };
        match words.first().copied().unwrap_or_default() {
            "revision" => {
                let number = |name: &str| after(name).map_or(0, |text| text.parse().unwrap_or(0));
                let image = after("image").unwrap_or("old");
                let mut made = spec(words[1], number("managers"), number("workers"), image);
                if let Some(members) = after("members") {
                    add_service(&mut made, members.parse().unwrap_or(0));
                }
                if let Some(group) = after("balanced") {
                    set_field(&mut made, group, "load_balancers", r#"[{"$ref": "web"}]"#);
                    made.resources.push(kit_model::ResourceSpec {
                        address: "web".into(),
                        instance: Arc::new(Instance {
                            kind: "aws.LoadBalancer".into(),
                            properties: Properties::new(),
                        }),
                        content: "web".into(),
                        depends_on: Vec::new(),
                    });
                }
                if let Some((min, max)) = after("workers").and_then(|count| count.split_once("..="))
                {
                    set_range(
                        &mut made,
                        min.parse().expect("a minimum"),
                        max.parse().expect("a maximum"),
                        has("hook"),
                    );
                }
                if let Some(name) = after("twin") {
                    let twin = GroupSpec {
                        name: name.to_owned(),
                        ..made.groups["workers"].clone()
                    };
                    made.groups.insert(name.to_owned(), twin);
                    self.set_last_good(name, "A");
                }
                if has("network") {
                    made.resources.push(kit_model::ResourceSpec {
                        address: "net".into(),
                        instance: Arc::new(Instance {
                            kind: "sim.Network".into(),
                            properties: Properties::new(),
                        }),
                        content: "net".into(),
                        depends_on: Vec::new(),
                    });
                }
                if has("database") {
                    add_database(&mut made);
                    self.set_last_good("db", "A");
                }
                if has("replica") {
                    let (group, address) = (
                        made.groups.get_mut("db").expect("a database"),
                        Address::from("db.s2"),
                    );
                    made.members
                        .insert(address.clone(), member_of(group, &address));
                    group.members.push(address);
                    group.count += 1;
                }
                if has("without-s1") {
                    let group = made.groups.get_mut("db").expect("a database");
                    made.members.remove(&group.members.remove(0));
                    group.count -= 1;
                }
                if has("data-volume") {
                    set_field(
                        &mut made,
                        "db",
                        "data_volume",
                        r#"{"mount": "/data", "snapshots": {"every": "24h", "keep": 7}}"#,
                    );
                }
                if has("snapshots") {
                    let daily = SnapshotPolicy {
                        every: 24 * HOUR,
                        keep: 7,
                    };
                    made.members
                        .values_mut()
                        .for_each(|member| member.snapshots = Some(daily));
                }
                if let Some(name) = after("renamed") {
                    let workers = made.groups.remove("workers").expect("the workers");
                    made.groups.insert(
                        name.to_owned(),
                        GroupSpec {
                            name: name.to_owned(),
                            ..workers
                        },
                    );
                }
                if let Some(name) = after("labelled") {
                    let workers = made.groups.get_mut("workers").expect("the workers");
                    workers.labels.insert(name.to_owned(), "true".to_owned());
                }
                if has("all-at-once") {
                    made.groups
                        .get_mut("workers")
                        .expect("the workers")
                        .max_unavailable = Amount::Percent(100);
                }
                if let Some(count) = after("surge") {
                    let workers = made.groups.get_mut("workers").expect("the workers");
                    workers.max_surge = Amount::Count(count.parse().expect("a number of machines"));
                }
                if has("health") {
                    let script = kit_graph::Script {
                        text: "true".to_owned(),
                        variables: Properties::new(),
                    };
                    made.groups.get_mut("workers").expect("the workers").health =
                        Some(Arc::new(script));
                }
                if has("same-managers") {
                    let former = &self.specs["A"];
                    made.members.clone_from(&former.members);
                    made.groups
                        .insert("managers".to_owned(), former.groups["managers"].clone());
                }
                for group in made.groups.values_mut().filter(|_| has("readiness")) {
                    group.readiness = Some(Readiness::default());
                }
                if let Some(name) = after("floating-ip") {
                    let all = vec![kit_model::FloatingIp::new([10, 0, 0, 9].into())];
                    made.monitoring.floating_ips.insert(name.to_owned(), all);
                    made.groups.get_mut(name).expect("a group").readiness = Some(Readiness {
                        floating_ip: Some([10, 0, 0, 9].into()),
                        ..Readiness::default()
                    });
                }
                if has("no-tasks") {
                    made.groups.get_mut("managers").expect("the managers").tasks = false;
                }
                self.specs.insert(words[1].to_owned(), Arc::new(made));
            }
            "healthy" => {
                let image = after("image").unwrap_or("old").to_owned();
                for address in words[1..].iter().take_while(|word| **word != "image") {
                    self.add_healthy(&Address::from(*address), &image);
                }
            }
            "machine" => {
                let at = address(1);
                let machine = self.machine(&at);
                machine.state = machine_state(words[2]);
                if machine.state == MachineState::Terminated {
                    machine.ip = None;
                }
            }
            "host" => {
                let at = address(1);
                let machine = self.machine(&at);
                machine.state = MachineState::Unknown;
                let problem = HostProblem::Unreachable {
                    why: "timeout".to_owned(),
                    has_power: has("power"),
                    is_running: has("running"),
                };
                let id = machine.id.clone();
                self.inventory.problems.insert(id, problem);
                self.volume(&at).state = VolumeState::Unknown;
            }
            "boot-fails" => {
                let id = self.machine(&address(1)).id.clone();
                self.inventory
                    .problems
                    .insert(id, HostProblem::BootFailed("setup".to_owned()));
            }
            "busy" => {
                let id = self.machine(&address(1)).id.clone();
                self.inventory.busy.insert(
                    id,
                    if has("patch") {
                        HostWork::Patch
                    } else if has("setup") {
                        HostWork::Setup
                    } else {
                        HostWork::PackageManager
                    },
                );
            }
            "idle" => self.inventory.busy.clear(),
            "hosts" | "reboot" | "window" | "maintenance" | "pause" | "drain" | "settings" => {
                self.apply_maintenance(&words)
            }
            "reports" => {
                let stage = if has("setup") {
                    BootStage::Setup
                } else if has("packages") {
                    BootStage::Packages
                } else {
                    BootStage::Failed(words[2..].join(" "))
                };
                let generation = self.machine(&address(1)).ownership.generation;
                self.findings
                    .push((address(1), BootReport::Stage(generation, stage)));
            }
            "health" => {
                let generation =
                    Generation(after("gen").map_or(4, |text| text.parse().expect("a generation")));
                let failure = has("fails").then(|| "exit status 1".to_owned());
                self.findings
                    .push((address(1), BootReport::Health(generation, failure)));
            }
            "docker" => {
                let newest = self.swarm.nodes.last_mut().expect("a node");
                newest.engine_version = kit_model::EngineVersion::parse(words[2]);
                let spec = Arc::make_mut(self.specs.get_mut("B").expect("the revision"));
                let group = spec.groups.get_mut(address(1).group()).expect("the group");
                group.docker_version = after("declared").map(str::to_owned);
            }
            "heartbeat" => {
                let spec = Arc::make_mut(self.specs.get_mut("A").expect("the revision"));
                spec.swarm.options.dispatcher_heartbeat =
                    Some(kit_graph::parse_duration(words[1]).expect("a duration"));
            }
            "start-timeout" => {
                let spec = Arc::make_mut(self.specs.get_mut("A").expect("the revision"));
                let group = spec.groups.get_mut(words[1]).expect("the group");
                group.start_timeout =
                    Some(kit_graph::parse_duration(words[2]).expect("a duration"));
            }
            "ip" => {
                let at = address(1);
                self.machine(&at).ip = words[2].parse().ok();
            }
            "volume" => {
                let at = address(1);
                match words[2] {
                    "gone" => self
                        .inventory
                        .volumes
                        .retain(|volume| volume.ownership.address != at),
                    "free" => self.volume(&at).state = VolumeState::Available,
                    "unformed" => self.volume(&at).formed = false,
                    "held" => {
                        let machine = MachineId::from(words[3]);
                        self.volume(&at).state = VolumeState::Held(Attachment {
                            machine,
                            attached: true,
                        });
                    }
                    other => panic!("unknown volume state {other}"),
                }
            }
            "node" => {
                let at = address(1);
                if words[2] == "gone" {
                    self.swarm
                        .nodes
                        .retain(|node| node.address.as_ref() != Some(&at));
                    return;
                }
                let node = self.node(&at);
                for word in &words[2..] {
                    change_node(node, word);
                }
            }
            "no" => {
                let at = address(2);
                self.inventory
                    .machines
                    .retain(|machine| machine.ownership.address != at);
            }
            "also" if words[1] == "machine" => {
                let at = address(3);
                let generation = after("gen").and_then(|text| text.parse().ok()).unwrap_or(0);
                self.inventory.machines.push(Machine {
                    id: MachineId::from(words[2]),
                    ownership: ownership(&at, generation, after("image").unwrap_or("old")),
                    state: machine_state(after("state").unwrap_or("running")),
                    ip: ip_of(&at),
                });
            }
            "also" if words[1] == "volume" => {
                let at = address(3);
                let generation = after("gen").and_then(|text| text.parse().ok()).unwrap_or(0);
                self.inventory.volumes.push(Volume {
                    id: VolumeId::from(words[2]),
                    ownership: ownership(&at, generation, "volume"),
                    state: VolumeState::Available,
                    formed: has("formed"),
                });
            }
            "also" if words[1] == "node" => {
                let at = address(3);
                let generation = after("gen").and_then(|text| text.parse().ok()).unwrap_or(0);
                let mut added = node(words[2], &at, generation, has("voter"));
                for word in &words[4..] {
                    change_node(&mut added, word);
                }
                self.swarm.nodes.push(added);
            }
            "retired" => {
                let (id, ownership) = (words[1].into(), ownership(&address(2), 0, "volume"));
                self.inventory.retired.push(Volume {
                    id,
                    ownership,
                    state: VolumeState::Available,
                    formed: false,
                });
            }
            "unfinished" => self
                .inventory
                .unfinished
                .push(kit_model::UnfinishedMachine {
                    id: words[1].into(),
                    address: address(2),
                }),
            "unmanaged" => self.inventory.unmanaged.push(UnmanagedResource {
                ip: words[1]
                    .parse()
                    .unwrap_or_else(|_| panic!("no address: {line}")),
                what: words[2..].join(" "),
            }),
            "listing" => match words[1] {
                "self-reported" => self.inventory.self_reported = true,
                "weak" => self.inventory.strong = false,
                "partial" => self.inventory.complete = false,
                "steps" => self.inventory.creates_in_steps = true,
                other => panic!("unknown listing {other}"),
            },
            "me" => self.me.member = address(1),
            "leader" => {
                let at = address(1);
                for node in &mut self.swarm.nodes {
                    let leads = node.address.as_ref() == Some(&at);
                    if let Some(status) = &mut node.manager {
                        status.leader = leads;
                    }
                }
            }
            "state" => {
                if let Some(revision) = after("revision") {
                    self.state.revision = RevisionId::from(revision);
                }
                if let Some(epoch) = after("epoch") {
                    self.state.epoch = Epoch(epoch.parse().unwrap_or(0));
                }
            }
            "good" => self.set_last_good(words[1], words[2]),
            "operation" => {
                let at = address(1);
                let operation = Operation {
                    kind: kind(words[2]),
                    generation: Generation(
                        after("gen").and_then(|text| text.parse().ok()).unwrap_or(4),
                    ),
                    revision: RevisionId::from(after("revision").unwrap_or("A")),
                    request_hash: after("request").map(ContentHash::from),
                    pending_termination: after("terminating")
                        .map(MachineId::from)
                        .into_iter()
                        .collect(),
                    phase: match after("at") {
                        Some(phase) => serde_json::from_value(phase.into()).expect("a phase"),
                        None if has("rebooted") => Phase::Rebooted,
                        None if has("rebooting") => Phase::Reboot,
                        None if has("request") => Phase::Join,
                        None if has("terminating") => Phase::Terminate,
                        None if has("update") || has("remove") => Phase::Drain,
                        None => Phase::Join,
                    },
                    availability: after("availability").map(|_| Availability::Active),
                    begun_at: after("begun").map_or(Timestamp::ZERO, |seconds| {
                        self::at(seconds.parse().expect("a time")).wall
                    }),
                };
                self.state.operations.insert(at, operation);
            }
            "batch" | "wave" => {
                let stage = after("at")
                    .map(|stage| serde_json::from_value::<Phase>(stage.into()).expect("a stage"));
                let (first, last) = words[2].split_once('-').unwrap_or((words[2], words[2]));
                let mut operation = Operation::new(
                    stage.map_or(OperationKind::Create, |_| OperationKind::Update),
                    stage.unwrap_or(Phase::Join),
                    Generation(after("gen").and_then(|text| text.parse().ok()).unwrap_or(4)),
                    after("revision").unwrap_or("A").into(),
                    Timestamp::ZERO,
                );
                operation.availability = stage
                    .filter(|stage| *stage != Phase::Surge)
                    .map(|_| Availability::Active);
                self.state.batches.push(Batch {
                    operation,
                    group: words[1].to_owned(),
                    slots: vec![(first.parse().unwrap_or(1), last.parse().unwrap_or(1))],
                    request: if has("hashed") {
                        self.batch_request(&words)
                    } else {
                        ContentHash::from("batch")
                    },
                    request_slot: 1,
                });
            }
            "failures" => {
                let count = words[2].parse().unwrap_or(1);
                self.state.failures.insert(
                    address(1),
                    Failures {
                        count,
                        last: "it did not join".to_owned(),
                    },
                );
            }
            "stopped" => {
                let stopped = StoppedUpdate {
                    revision: self.state.revision.clone(),
                    because: address(2),
                    why: String::new(),
                    is_sold_out: false,
                };
                self.state
                    .stopped_updates
                    .insert(words[1].to_owned(), stopped);
            }
            "approve" => {
                let at = address(2);
                self.state.approvals.insert(match words[1] {
                    "replace-volume" => Approval::ReplaceVolume(at),
                    "rejoin" => Approval::Rejoin(at),
                    "replace" => Approval::Replace {
                        address: at,
                        after: Generation(4),
                    },
                    "return" => Approval::ReturnVolume {
                        address: at,
                        after: Generation(4),
                        volume: words[3].into(),
                    },
                    "restore" => Approval::Restore {
                        address: at,
                        after: Generation(4),
                        snapshot: words[3].into(),
                    },
                    _ => Approval::Outage(at),
                });
            }
            "snapshot" => {
                let hours: u32 = words[2].parse().expect("the age in hours");
                let last = at(self.observations.last().copied().unwrap_or(0)).wall - hours * HOUR;
                let volume = self.volume(&address(1)).id.clone();
                self.inventory.snapshots.insert(volume, last);
            }
            "members" => {
                let member = |id: &&str| {
                    let ip = ip_of(&Address::new(format!("store.{id}"))).expect("an IP address");
                    (
                        (*id).to_owned(),
                        EnsembleMember {
                            ip,
                            since: Generation(0),
                            stage: EnsembleStage::Joined,
                            removed_by: None,
                        },
                    )
                };
                self.state
                    .ensembles
                    .insert("store".to_owned(), words[1..].iter().map(member).collect());
            }
            "joining" => {
                let members = self.state.ensembles.get_mut("store").expect("a service");
                let member = members.get_mut(words[1]).expect("a member");
                member.stage = EnsembleStage::Joining;
                member.since = Generation(
                    after("since").map_or(0, |text| text.parse().expect("a generation")),
                );
            }
            "leaving" => {
                let members = self.state.ensembles.get_mut("store").expect("a service");
                let remover = members[after("by").expect("a remover")].ip;
                members.get_mut(words[1]).expect("a member").removed_by = Some(remover);
            }
            "silent" => {
                for word in &words[1..] {
                    self.swarm.ensembles.remove(&Address::from(*word));
                }
            }
            "without" => {
                let spec = Arc::make_mut(self.specs.get_mut("A").expect("the revision"));
                spec.members.remove(&address(1));
                let group = spec.groups.get_mut("store").expect("the service");
                group.members.retain(|member| *member != address(1));
                group.count -= 1;
            }
            "service" => {
                let report = self.swarm.ensembles.get_mut(&address(1)).expect("a report");
                match words[2] {
                    "down" => report.failure = Some("the script `health` failed".to_owned()),
                    "removed" => report.removed = Some((address(3), Generation(0))),
                    other => panic!("unknown state of a service {other}"),
                }
            }
            "rebalance" => {
                let generation =
                    Generation(after("gen").and_then(|text| text.parse().ok()).unwrap_or(0));
                self.findings
                    .push((address(1), BootReport::Rebalance(generation)));
            }
            "targets" => {
                let target = |(id, state): (&str, &str)| {
                    (
                        id.into(),
                        serde_json::from_value(state.into()).expect("a state"),
                    )
                };
                let targets = words
                    .iter()
                    .filter_map(|word| word.split_once('='))
                    .map(target)
                    .collect();
                let error = has("unknown").then(|| "no answer".to_owned());
                let web = LoadBalancer {
                    id: "lb".into(),
                    dns_name: String::new(),
                    targets,
                    error,
                };
                self.inventory.load_balancers.insert("web".into(), web);
            }
            "data-volume" => {
                let generation = after("gen").and_then(|text| text.parse().ok()).unwrap_or(0);
                let held = after("held").map(|id| {
                    VolumeState::Held(Attachment {
                        machine: id.into(),
                        attached: true,
                    })
                });
                let (ownership, state) = (
                    ownership(&"db.s1/data".into(), generation, "volume"),
                    held.unwrap_or(VolumeState::Available),
                );
                self.inventory.volumes.push(Volume {
                    id: "v-data".into(),
                    ownership,
                    state,
                    formed: false,
                });
            }
            "ending" => {
                let id = self.machine(&address(1)).id.clone();
                self.inventory.ending.insert(id);
            }
            "count" => {
                let changed_at =
                    after("changed").map(|seconds| at(seconds.parse().expect("a time")).wall);
                let scaling = kit_model::Scaling {
                    count: words[1].parse().expect("a count"),
                    cooldown_from: changed_at,
                    size: after("size").map(resources),
                    removed_at: after("removed")
                        .map(|seconds| at(seconds.parse().expect("a time")).wall),
                    undone: after("undone").map(|times| times.parse().expect("a number")),
                };
                self.state.scaling.insert("workers".to_owned(), scaling);
            }
            "size" => {
                for node in &mut self.swarm.nodes {
                    if (2..words.len()).any(|at| node.address == Some(address(at))) {
                        node.resources = resources(words[1]);
                    }
                }
            }
            "confirmed" => self.is_confirmed = true,
            "sold-out" => self.sold_out = after("for").map(Address::from),
            "hook" => {
                let count = after("saw").map_or(self.state.scaling["workers"].count, |it| {
                    it.parse().expect("a count")
                });
                let value = if words[1] == "fails" {
                    Err(words[2..].join(" "))
                } else {
                    Ok(words[2].to_owned())
                };
                let seconds = after("at").map_or(900, |seconds| seconds.parse().expect("a time"));
                self.hook = Some((self.state.revision.clone(), count, value, seconds));
            }
            "commit" => {
                let (committed, new) = (
                    &self.specs[self.state.revision.as_str()],
                    &self.specs[words[1]],
                );
                let next =
                    kit_planner::commit_revision(&self.state, &committed.revision, committed, new);
                self.state = next.expect("an allowed change");
            }
            "swarm-service" => self.add_swarm_service(&words[1..]),
            // `fails NODE ports`
            "fails" => {
                let probe = serde_json::from_value(words[2].into()).expect("a probe");
                self.swarm.failing.insert(words[1].into(), probe);
            }
            // `traffic NODE gen 4 serves withdrawn answers 8080 silent 8081`
            "traffic" => {
                let port = |word| {
                    after(word).map(|port| (port.parse().expect("a port"), word == "answers"))
                };
                let report = TrafficReport {
                    generation: Generation(
                        after("gen").map_or(0, |it| it.parse().expect("a number")),
                    ),
                    serves: has("serves"),
                    is_withdrawn: has("withdrawn"),
                    failed_probe: None,
                    runs_keepalived: (has("serves") || has("withdrawn"))
                        && !has("without-keepalived"),
                    uses_legacy_vrrp: (!has("old-kitc")).then(|| has("legacy-vrrp")),
                    ports: ["answers", "silent"].into_iter().filter_map(port).collect(),
                };
                self.swarm.traffic.insert(words[1].into(), report);
            }
            // The member's machine is replaced by one of generation 4, and its node is drained.
            "updated" => {
                let at = address(1);
                self.machine(&at).ownership = ownership(&at, 4, "new");
                let id = self.node(&at).id.clone();
                *self.node(&at) = node(id.as_str(), &at, 4, at.group() == "managers");
                self.node(&at).availability = Availability::Drain;
            }
            "has-turn" => {
                let turn =
                    r#"{"generation": 4, "role": "manager", "nonce": "00", "has_turn": true}"#;
                let turn = serde_json::from_str(turn).expect("a redemption");
                self.state.redeemed.insert(address(1), turn);
                self.is_admitted_late = has("late");
            }
            "voters" => self.state.voters.members = (1..words.len()).map(address).collect(),
            "tasks-unreadable" => self.swarm.workload = Workload::Unreadable("timeout".to_owned()),
            "excused" => self
                .state
                .guard
                .excuse(words[1], words[2].parse().expect("a number of tasks")),
            "moving" => {
                self.state.guard.moving = true;
            }
            "may-end" => self.state.guard.may_end = true,
            "may-lose" => {
                let machine = match after("machine") {
                    Some(id) => id.into(),
                    None => self.machine(&address(2)).id.clone(),
                };
                let loss = kit_model::DataLoss {
                    owner: words[1].to_owned(),
                    address: address(2),
                    kind: kit_model::LossKind::Deleted(machine),
                };
                self.state.allow(&Consent {
                    losses: vec![loss],
                    ..Consent::default()
                });
            }
            "disk" => {
                let record = kit_model::DiskRecord {
                    owners: kit_model::DataOwners::Named(
                        words[2].split(',').map(str::to_owned).collect(),
                    ),
                    is_lost: has("lost"),
                    restored_on: after("restored-on").map(Into::into),
                    predecessors: after("from")
                        .map(|home| (words[2].to_owned(), home.into()))
                        .into_iter()
                        .collect(),
                    decided: after("decided").map(str::to_owned).into_iter().collect(),
                    ..Default::default()
                };
                self.state.disks.insert(address(1), record);
            }
            "just-joined" => self.node(&address(1)).labels = Arc::default(),
            "tasks-unread" => self.swarm.workload = Workload::NotRead,
            "kept" => {
                let machine = self.machine(&address(1)).id.clone();
                self.state
                    .guard
                    .kept
                    .insert(machine, vec![words[2].to_owned()]);
            }
            "slots" => {
                let slots = words[2..].iter().map(|slot| slot.parse().expect("a slot"));
                self.state
                    .skipped
                    .insert(words[1].to_owned(), kit_model::SkippedSlots::between(slots));
            }
            "container" => {
                let container = Container {
                    name: words[2].to_owned(),
                    data: Vec::from_iter(
                        after("volume").map(|name| LocalData::Volume(name.to_owned())),
                    ),
                    is_running: true,
                    restarts: has("restarts"),
                    has_failed: false,
                };
                let node = self.node(&address(1)).id.clone();
                self.swarm
                    .containers
                    .entry(node)
                    .or_default()
                    .push(container);
            }
            "label" => {
                let labels = Arc::make_mut(&mut self.node(&address(1)).labels);
                labels.insert(words[2].to_owned(), "true".to_owned());
                if has("from-file") {
                    labels.insert("kit.labels".to_owned(), words[2].to_owned());
                }
            }
            "harmed" => {
                let shortage = ServiceShortage {
                    service: "web".to_owned(),
                    running: 1,
                    wanted: 2,
                    why: None,
                };
                self.state.guard.stopped = Some(ServiceHarm {
                    address: address(1),
                    shortage,
                });
            }
            "paused" => self.state.paused = Some(words[1..].join(" ")),
            "destroying" => {
                self.state.destroying = true;
                self.state.ended = words[1..]
                    .iter()
                    .map(|word| MachineId::from(*word))
                    .collect();
            }
            "recovered" => {
                let at = address(1);
                let ownership = &self.machine(&at).ownership;
                let token = Token::of_recovery(
                    &ownership.uid,
                    &at,
                    &MachineId::from("i-dead"),
                    &ownership.content,
                );
                self.machine(&at).ownership.token = token;
            }
            "docker-fails" => {
                let why = "panic: tocommit(9) is out of range".to_owned();
                self.findings
                    .push((address(1), BootReport::DockerFails(why)));
            }
            "new-node" => self
                .findings
                .push((address(1), BootReport::NewNode(NewNodeReason::NoState))),
            "before" => self.earlier = Some((self.inventory.clone(), self.swarm.clone())),
            "observations" => {
                self.observations = words[1..]
                    .iter()
                    .map(|word| word.parse().unwrap_or(0))
                    .collect()
            }
            other => panic!("unknown command \"{other}\" in: {line}"),
        }
    }

    /// Returns the state after all observations, and the time of the last one.
    pub fn observe(&self) -> (ReconcileState, Inventory, Now) {
        let mut reconcile_state =
            ReconcileState::new(at(self.observations.first().copied().unwrap_or(0)));
        let sorted = |seen: &Inventory| {
            let mut inventory = seen.clone();
            inventory
                .machines
                .sort_by(|one, other| one.id.cmp(&other.id));
            inventory
        };
        let last = *self.observations.last().unwrap_or(&0);
        let mut inventory = sorted(&self.inventory);
        let mut earlier = self
            .earlier
            .as_ref()
            .map(|(seen, swarm)| (sorted(seen), swarm));
        let spec = &self.specs[self.state.revision.as_str()].scaled(&self.state);
        let mut not_admitted = self.state.clone();
        not_admitted.redeemed.clear();
        let mut now = Now::default();
        let mut next = self.observations.first().copied().unwrap_or(0);
        for observation in &self.observations {
            // The controller observes regularly between the given times.
            for seconds in (next..*observation)
                .step_by(LOOK_EVERY_S)
                .chain([*observation])
            {
                now = at(seconds);
                let (seen, swarm) = match &mut earlier {
                    Some((seen, swarm)) if seconds < last => (seen, *swarm),
                    _ => (&mut inventory, &self.swarm),
                };
                seen.at = now;
                reconcile_state.record_boot_reports(&self.findings);
                let state = if self.is_admitted_late && seconds < last {
                    &not_admitted
                } else {
                    &self.state
                };
                reconcile_state.observe(spec, seen, swarm, state, now, &self.policy);
            }
            next = *observation;
        }
        if let Some((revision, count, value, seconds)) = self.hook.clone() {
            let value = value.map_err(Into::into);
            reconcile_state.record_hook_answer("workers", revision, count, value, at(seconds));
        }
        if let Some(content) = self
            .sold_out
            .as_ref()
            .and_then(|address| spec.content_of(address))
        {
            let mut fields = serde_json::json!(reconcile_state);
            fields["unavailable"][content.as_str()] = serde_json::json!([now.boot, "sold out"]);
            reconcile_state = serde_json::from_value(fields).expect("its own fields");
        }
        (reconcile_state, inventory, now)
    }

    pub fn plan(&self) -> Plan {
        let (mut reconcile_state, inventory, now) = self.observe();
        if self.is_confirmed {
            for step in self.plan_after(self.observe()).steps {
                let call = Call {
                    id: CallId(0),
                    address: step.address,
                    authority: Authority::Lease(self.state.epoch),
                    not_after: now.boot,
                    action: step.action,
                };
                reconcile_state.sent(&call, now, &self.policy);
                reconcile_state.answered(&call, &Outcome::Done, now, &self.policy);
            }
        }
        self.plan_after((reconcile_state, inventory, now))
    }

    /// Returns the plan for a result of [`Self::observe`].
    pub fn plan_after(
        &self,
        (reconcile_state, inventory, now): (ReconcileState, Inventory, Now),
    ) -> Plan {
        let specs: Specs = self.specs.values().cloned().collect();
        plan(
            &specs,
            &inventory,
            &self.swarm,
            &self.state,
            &reconcile_state,
            &self.policy,
            &self.me,
            now,
        )
    }
}

/// Returns the names of the groups of all revisions, and those that only the cluster state may
/// have.
fn group_names(cluster: &TestCluster) -> impl Iterator<Item = String> + use<> {
    let in_revisions = cluster
        .specs
        .values()
        .flat_map(|spec| spec.groups.keys().cloned());
    in_revisions
        .chain(["db", "store"].map(str::to_owned))
        .collect::<BTreeSet<_>>()
        .into_iter()
}

fn at(seconds: u64) -> Now {
    // Never 0, so that a time which was not set is noticed.
    Now {
        boot: BootInstant::from_millis(1_000_000 + seconds * 1000),
        wall: Timestamp::from_millis(1_700_000_000_000 + seconds * 1000),
    }
}

/// Parses CPUs and memory: `2/4GiB`.
fn resources(text: &str) -> kit_model::Resources {
    let (cpus, memory) = text.split_once('/').expect("CPUs and memory");
    let memory = kit_graph::parse_bytes(memory).expect("a size");
    kit_model::Resources::new(cpus.parse().expect("a number of CPUs"), memory)
}

fn kind(word: &str) -> OperationKind {
    match word {
        "create" => OperationKind::Create,
        "repair" => OperationKind::Repair,
        "update" => OperationKind::Update,
        "remove" => OperationKind::Remove,
        other => panic!("unknown operation {other}"),
    }
}

fn machine_state(word: &str) -> MachineState {
    match word {
        "pending" => MachineState::Pending,
        "running" => MachineState::Running,
        "stopping" => MachineState::Stopping,
        "stopped" => MachineState::Stopped,
        "shutting-down" => MachineState::ShuttingDown,
        "terminated" => MachineState::Terminated,
        "unknown" => MachineState::Unknown,
        other => panic!("unknown machine state {other}"),
    }
}

pub fn node(id: &str, address: &Address, generation: u64, voter: bool) -> Node {
    let leads = address.as_str() == "managers.m1" && voter;
    let record = address
        .slot()
        .is_none()
        .then(|| (MEMBER_LABEL.to_owned(), address.to_string()));
    Node {
        id: NodeId::from(id),
        claim: Some(Claim {
            address: address.clone(),
            generation: Generation(generation),
        }),
        address: Some(address.clone()),
        generation: Some(Generation(generation)),
        ip: ip_of(address),
        role: if voter {
            NodeRole::Manager
        } else {
            NodeRole::Worker
        },
        availability: Availability::Active,
        state: NodeState::Ready,
        manager: voter.then_some(ManagerStatus {
            leader: leads,
            reachability: Reachability::Reachable,
        }),
        host_name: None,
        engine_version: None,
        resources: kit_model::Resources::NONE,
        running_tasks: 0,
        changed_at: None,
        labels: Arc::new(record.into_iter().collect()),
        version: 7,
    }
}

fn change_node(node: &mut Node, word: &str) {
    match word {
        "ready" => node.state = NodeState::Ready,
        "down" => {
            node.state = NodeState::Down;
            if let Some(status) = &mut node.manager {
                status.reachability = Reachability::Unreachable;
            }
        }
        "lying" => node.state = NodeState::Down,
        "unknown" => node.state = NodeState::Unknown,
        "demoted" => {
            node.role = NodeRole::Worker;
            node.manager = None;
        }
        "promoted" => {
            node.role = NodeRole::Manager;
            node.manager = Some(ManagerStatus {
                leader: false,
                reachability: Reachability::Reachable,
            });
        }
        "unproven" => {
            (node.address, node.generation, node.ip) = (None, None, Some([10, 0, 2, 1].into()))
        }
        "unlabelled" => node.claim = None,
        "demoting" => node.role = NodeRole::Worker,
        "unrecorded" => drop(Arc::make_mut(&mut node.labels).remove(MEMBER_LABEL)),
        "up" => {
            *node = self::node(
                node.id.as_str(),
                node.address.as_ref().expect("a member"),
                0,
                true,
            )
        }
        "active" => node.availability = Availability::Active,
        "drained" => node.availability = Availability::Drain,
        "paused" => node.availability = Availability::Pause,
        "labelled" => {
            let labels = [("kit.labels", "disk"), ("disk", "ssd"), ("by-hand", "yes")];
            Arc::make_mut(&mut node.labels)
                .extend(labels.map(|(name, value)| (name.to_owned(), value.to_owned())));
        }
        "marked" => drop(
            Arc::make_mut(&mut node.labels).insert("kit.no-tasks".to_owned(), "true".to_owned()),
        ),
        "busy" => node.running_tasks = 3,
        _ => {}
    }
}

/// Formats a plan.
pub fn render(cluster: &TestCluster, plan: &Plan) -> String {
    let mut text = String::new();
    let _ = writeln!(text, "state:");
    let header = text.len();
    if let Some(cluster_state) = &plan.cluster_state {
        changes(&mut text, cluster, cluster_state);
    }
    if text.len() == header {
        let _ = writeln!(text, "  unchanged");
    }
    let _ = writeln!(text, "steps:");
    for step in &plan.steps {
        let _ = writeln!(
            text,
            "  {}: {} ({})",
            step.address,
            action(&step.action),
            step.why
        );
    }
    let _ = writeln!(text, "conditions:");
    for blocked in &plan.blocked {
        let who = blocked.address.as_ref().map_or("all", Address::as_str);
        let _ = writeln!(
            text,
            "  {who}: {} {}",
            blocked.reason.code(),
            blocked.reason.message_in(kit_model::Wording::Machines)
        );
    }
    if let Some(address) = &plan.transfer_leadership {
        let _ = writeln!(text, "transfer leadership from {address}");
    }
    for (node, serves) in &plan.traffic.serves {
        let state = if *serves { "open" } else { "closed" };
        let _ = writeln!(text, "readiness port of {node}: {state}");
    }
    for (node, _) in plan.traffic.uses_legacy_vrrp.iter().filter(|it| *it.1) {
        let _ = writeln!(text, "legacy VRRP on {node}");
    }
    if !plan.traffic.probing.is_empty() {
        let nodes = Vec::from_iter(plan.traffic.probing.iter().map(NodeId::as_str)).join(", ");
        let _ = writeln!(text, "probes on {nodes}");
    }
    text
}

fn changes(text: &mut String, cluster: &TestCluster, after: &ClusterState) {
    let before = &cluster.state;
    maintenance::changes(text, before, after);
    for (address, operation) in &after.operations {
        // The steps show that a machine is created or joins, so those phases need no line.
        let is_same = |former: &Operation| {
            Operation {
                phase: operation.phase,
                ..former.clone()
            } == *operation
                && (former.phase == operation.phase
                    || !matches!(operation.phase, Phase::Demote | Phase::Reboot | Phase::Undo))
        };
        if before.operations.get(address).is_some_and(is_same) {
            continue;
        }
        let _ = write!(
            text,
            "  {address}: {:?} generation {}",
            operation.kind, operation.generation
        );
        let _ = write!(text, " of {}", operation.revision);
        if operation.request_hash.is_some() {
            let _ = write!(text, ", request recorded");
        }
        for machine in &operation.pending_termination {
            let _ = write!(text, ", terminates {machine}");
        }
        if matches!(operation.phase, Phase::Demote | Phase::Undo | Phase::Evict) {
            let _ = write!(text, ", at {:?}", operation.phase);
        }
        if operation.reboots() {
            let _ = write!(text, ", rebooted");
        }
        if let Some(availability) = operation.availability {
            let _ = write!(text, ", was {availability:?}");
        }
        let _ = writeln!(text);
    }
    for address in before
        .operations
        .keys()
        .filter(|address| !after.operations.contains_key(*address))
    {
        let _ = writeln!(text, "  {address}: ended");
    }
    for batch in after
        .batches
        .iter()
        .filter(|batch| !before.batches.contains(batch))
    {
        let slots = &batch.slots;
        let what = batch.is_wave().then_some(batch.phase).map_or_else(
            || format!("batch {:?}", batch.kind),
            |stage| format!("wave at {stage:?},"),
        );
        let _ = writeln!(
            text,
            "  {} {slots:?}: {what} generation {}",
            batch.group, batch.generation
        );
    }
    let goes_on =
        |batch: &Batch| batch.is_wave() && after.waves().any(|wave| wave.slots == batch.slots);
    for batch in before
        .batches
        .iter()
        .filter(|batch| !after.batches.contains(batch) && !goes_on(batch))
    {
        let _ = writeln!(
            text,
            "  {} {:?}: batch changed or ended",
            batch.group, batch.slots
        );
    }
    for (group, members) in after
        .ensembles
        .iter()
        .filter(|(group, members)| before.ensembles.get(*group) != Some(*members))
    {
        let member = |(id, member): (&String, &EnsembleMember)| match member.stage {
            _ if let Some(ip) = member.removed_by => format!("{id} (removed by {ip})"),
            EnsembleStage::Joined => id.clone(),
            stage => format!("{id} ({stage:?})"),
        };
        let _ = writeln!(
            text,
            "  {group}: members {}",
            members.iter().map(member).collect::<Vec<_>>().join(", ")
        );
    }
    for (group, scaling) in after
        .scaling
        .iter()
        .filter(|(group, it)| before.scaling.get(*group) != Some(*it))
    {
        let changed = scaling
            .cooldown_from
            .map(|time| format!(", cool-down from {}", (time - at(0).wall).as_secs()));
        let former = before.scaling.get(group).and_then(|former| former.size);
        let size = scaling.size.filter(|size| former != Some(*size));
        let _ = writeln!(
            text,
            "  {group}: count {}{}{}{}",
            scaling.count,
            scaling
                .undone
                .map_or(String::new(), |times| format!(", {times} undone")),
            changed.unwrap_or_default(),
            size.map_or(String::new(), |size| format!(", nodes have {size}"))
        );
    }
    for (address, failures) in &after.failures {
        if before.failures.get(address) != Some(failures) {
            let _ = writeln!(
                text,
                "  {address}: {} failures, last error: {}",
                failures.count, failures.last
            );
        }
    }
    for address in before
        .failures
        .keys()
        .filter(|address| !after.failures.contains_key(*address))
    {
        let _ = writeln!(text, "  {address}: failures reset");
    }
    for (group, stopped) in &after.stopped_updates {
        if before.stopped_updates.get(group) != Some(stopped) {
            let _ = writeln!(
                text,
                "  {group}: update to {} stopped by {}",
                stopped.revision, stopped.because
            );
        }
    }
    for group in group_names(cluster) {
        if let Some(revision) = after
            .last_good
            .get(&group)
            .filter(|good| before.last_good.get(&group) != Some(good))
        {
            let _ = writeln!(text, "  {group}: {revision} is good");
        }
    }
    for address in before.drains.difference(&after.drains) {
        let _ = writeln!(text, "  {address}: the order to drain it ends");
    }
    if before.guard.excused != after.guard.excused {
        let _ = writeln!(text, "  excused services: {}", after.guard.excused.len());
    }
    if before.guard.pinning != after.guard.pinning {
        let _ = writeln!(text, "  a service may be pinned: {}", after.guard.pinning);
    }
    if before.guard.may_lose != after.guard.may_lose {
        let _ = writeln!(text, "  the consent has ended");
    }
    for (volume, record) in &after.disks {
        if before.disks.get(volume) != Some(record) && record.may_have_data() {
            let verb = if record.is_lost { "has lost" } else { "has" };
            let owners = record.undecided(&Workload::NotRead);
            let owners = owners.map_or("unknown services".to_owned(), |owners| owners.join(", "));
            let _ = writeln!(text, "  {volume}: {verb} the data of {owners}");
        }
    }
    for (volume, record) in &before.disks {
        if record.is_lost && !after.disks.get(volume).is_some_and(|record| record.is_lost) {
            let _ = writeln!(text, "  {volume}: its hold has ended");
        }
    }
    if before.guard.kept != after.guard.kept {
        let _ = writeln!(text, "  kept machines: {}", after.guard.kept.len());
    }
    for (group, skipped) in after
        .skipped
        .iter()
        .filter(|_| before.skipped != after.skipped)
    {
        let _ = writeln!(
            text,
            "  {group}: the first slots are {:?}",
            Vec::from_iter(skipped.slots(3))
        );
    }
    if before.guard.moving != after.guard.moving {
        let _ = writeln!(text, "  a service may be moving: {}", after.guard.moving);
    }
    if let Some(harm) = after
        .guard
        .stopped
        .as_ref()
        .filter(|_| before.guard.stopped.is_none())
    {
        let _ = writeln!(text, "  disruptions stopped by {}", harm.address);
    }
    if before.approvals != after.approvals {
        let _ = writeln!(text, "  approvals: {}", after.approvals.len());
    }
    if before.destroying && !after.destroying {
        let _ = writeln!(text, "  the destruction has ended");
    }
}

fn action(action: &Action) -> String {
    let verb = action.verb();
    match action {
        Action::CreateMachine(request) | Action::ReserveMachine(request) => {
            let ip = request
                .ip
                .map_or_else(String::new, |ip| format!(" at {ip}"));
            let new = if request.boot.new_node {
                " as a new node"
            } else {
                ""
            };
            let work = request.boot.maintenance.map_or_else(String::new, |work| {
                format!(", patch {}, reboot {:?}", work.patch, work.reboot)
            });
            format!(
                "{verb} generation {} of {}{ip}{new}{work}",
                request.generation, request.boot.revision
            )
        }
        Action::CreateVolume {
            generation,
            snapshot,
            ..
        } => {
            let from = snapshot
                .as_ref()
                .map_or_else(String::new, |snapshot| format!(" from {snapshot}"));
            format!("{verb} generation {generation}{from}")
        }
        Action::CreateResource { .. } | Action::ChangeMachines { .. } => verb.to_owned(),
        Action::RegisterTargets { machines, .. } | Action::DeregisterTargets { machines, .. } => {
            format!(
                "{verb} {}",
                machines
                    .iter()
                    .map(MachineId::as_str)
                    .collect::<Vec<_>>()
                    .join(" ")
            )
        }
        Action::StartMachine { machine }
        | Action::RebootMachine { machine }
        | Action::TerminateMachine { machine }
        | Action::DiscardMachine { machine } => {
            format!("{verb} {machine}")
        }
        Action::AttachVolume { volume, machine } => format!("{verb} {volume} to {machine}"),
        Action::ForceDetach { volume, machine } => format!("{verb} {volume} from {machine}"),
        Action::ChangeVolume { volume, .. }
        | Action::TakeSnapshot { volume, .. }
        | Action::MarkFormed { volume }
        | Action::RetireVolume { volume }
        | Action::ReturnVolume { volume } => format!("{verb} {volume}"),
        Action::SetAvailability {
            node, availability, ..
        } => format!("{verb} {node} to {availability:?}"),
        Action::SetRole { node, role, .. } => format!("{verb} {node} to {role:?}"),
        Action::RemoveNode { node, force: true } => format!("{verb} {node} by force"),
        Action::ChangeService {
            change: ServiceChange::TurnBack(nodes),
            ..
        } => format!(
            "{verb}, and not those on {}",
            Vec::from_iter(nodes.iter().map(NodeId::as_str)).join(", ")
        ),
        Action::SetLabels { node, .. } | Action::RemoveNode { node, .. } => {
            format!("{verb} {node}")
        }
        Action::ChangeService {
            change: ServiceChange::LeaveNode(node),
            ..
        } => format!("{verb} from {node}"),
        Action::ChangeService {
            change: ServiceChange::Pin(pin),
            ..
        } => {
            let nodes = Vec::from_iter(pin.nodes.values().map(ToString::to_string)).join(" and ");
            let limit = pin.max_per_node.map(|max| format!(", {max} on each"));
            format!("{verb} to {nodes}{}", limit.unwrap_or_default())
        }
        Action::ChangeService { .. } => verb.to_owned(),
    }
}

/// Gives the open lease to another controller.
pub fn held_by(state: &mut ClusterState, member: &str) {
    state.holder = Some(LeaseHolder {
        member: Address::from(member),
        boot_id: BootId::from("other"),
    });
    state.lease = LeaseState::Open;
}
