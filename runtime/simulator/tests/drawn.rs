//! The cluster and the stack that the seed of a dense run draws.
//!
//! Each property has its own random number, which depends on its name. So a new property leaves
//! the others as they are, and a schedule in `regressions/schedules.txt` keeps its cluster.

use std::time::Duration;

use kit_graph::{Graph, Population, Resource, Value};
use kit_model::{LocalData, PublishedPort, Resources, START_FIRST, ServiceMode};
use kit_simulator::{SimulatedCluster, SimulatedClusterError, StackService};

use crate::clusters::{Shapes as _, properties, service};

/// Number of consecutive seeds with the same cluster. They share the time for its creation.
pub(crate) const SEEDS_PER_CLUSTER: u64 = 8;

/// Random choices for one cluster, group or service.
#[derive(Clone, Copy)]
struct Draw(u64);

impl Draw {
    fn part(self, name: &str) -> Self {
        let mix = |state, byte| kit_sim::Random::new(state ^ u64::from(byte)).number();
        Self(
            name.bytes()
                .fold(kit_sim::Random::new(self.0).number(), mix),
        )
    }

    fn percent(self, name: &str, share: u64) -> bool {
        self.part(name).0 % 100 < share
    }

    fn pick<T: Copy>(self, name: &str, items: &[T]) -> T {
        items[(self.part(name).0 % items.len() as u64) as usize]
    }
}

/// Returns the cluster of `seed`. Its nodes have 2 CPUs and 4 GiB.
pub(crate) fn drawn_cluster(seed: u64) -> Result<SimulatedCluster, SimulatedClusterError> {
    let draw = Draw(seed / SEEDS_PER_CLUSTER);
    let has_hosts = draw.percent("hosts", 18);
    let mut graph = machines(draw, has_hosts)?;
    add_node_settings(draw, &mut graph);
    if has_hosts {
        "ssh.Provider".clone_into(&mut graph.cluster.provider.kind);
    } else if draw.percent("load balancer", 20) {
        add_load_balancer(&mut graph);
    }
    let names = ["api", "cache", "queue", "web"].into_iter().zip(8081..);
    let stack = names
        .take(draw.pick("services", &[0, 0, 1, 2, 2, 3, 3, 4]))
        .map(|(name, port)| drawn_service(draw.part(name), name, port, &graph));
    let stack = Vec::from_iter(stack);
    with_stack_and_cloud(draw, graph, &stack)
}

fn with_stack_and_cloud(
    draw: Draw,
    graph: Graph,
    stack: &[StackService],
) -> Result<SimulatedCluster, SimulatedClusterError> {
    let cluster = SimulatedCluster::new(graph.sealed())?
        .with_stack(stack)
        .with_node_size(Resources::new(2, 4 << 30));
    Ok(match draw.percent("tokens", 50) {
        true => cluster,
        false => cluster.without_tokens(),
    })
}

/// Returns [`drawn_cluster`] with a database that a label places on one of its managers.
pub(crate) fn cluster_with_label(seed: u64) -> Result<SimulatedCluster, SimulatedClusterError> {
    let (draw, cluster) = (Draw(seed / SEEDS_PER_CLUSTER), drawn_cluster(seed)?);
    let mut graph = cluster.graph().clone();
    add_label(&mut graph, draw.pick("home", &["m1", "m2", "m3"]));
    if cluster.has_hosts() {
        "ssh.Provider".clone_into(&mut graph.cluster.provider.kind);
    }
    let mut store = labelled_store();
    store.stop_time = Duration::from_secs(draw.pick("shutdown", &[2, 10]));
    let mut stack = [cluster.stack(), &[store]].concat();
    stack.sort_by(|one, other| one.listed.name.cmp(&other.listed.name));
    with_stack_and_cloud(draw, graph, &stack)
}

/// Gives a manager the label of [`labelled_store`], and lets the managers run tasks.
pub(crate) fn add_label(graph: &mut Graph, id: &str) {
    let nodes = serde_json::json!({ id: { "labels": { "store": "true" } } });
    for group in graph
        .groups
        .iter_mut()
        .filter(|group| group.name == "managers")
    {
        let fields = &mut group.role.properties;
        fields.insert(
            "nodes".to_owned(),
            serde_json::from_value(nodes.clone()).expect("a value"),
        );
        fields.remove("tasks");
    }
}

pub(crate) fn labelled_store() -> StackService {
    let mut store = service(
        "store",
        ServiceMode::Replicated(1),
        &["node.labels.store==true"],
    );
    store.listed.data = vec![LocalData::Volume("store".to_owned())];
    store
}

fn machines(draw: Draw, has_hosts: bool) -> Result<Graph, SimulatedClusterError> {
    let managers = draw.pick("managers", &[3, 3, 5]);
    let workers = draw.pick("workers", &[0, 1, 2, 2, 3, 4, 6]);
    let unavailable = draw.pick("max_unavailable", &[1, 2]);
    if has_hosts {
        let cluster = SimulatedCluster::of_hosts(managers, workers)?;
        return Ok(cluster.with_waves(unavailable, 0)?.graph().clone());
    }
    let mut cluster = SimulatedCluster::of_size(managers, workers)?
        .with_waves(unavailable, draw.pick("max_surge", &[0, 0, 1, 1, 3]))?;
    if draw.percent("range", 30) {
        let min = draw.pick("min", &[0, 1, 2, 2]);
        cluster = cluster.with_range(min, min + draw.pick("span", &[1, 3, 6]))?;
    }
    if draw.percent("ensemble", 20) {
        cluster = cluster.with_service(managers)?;
    } else if draw.percent("databases", 35) {
        cluster = cluster.with_databases(2)?;
    }
    Ok(cluster.graph().clone())
}

pub(crate) fn readiness(delay: &str) -> Value {
    Value::Map(properties([
        ("port", Value::Int(24867)),
        ("delay", delay.into()),
    ]))
}

/// Gives groups a label, a readiness port or a floating IP, and takes the tasks off some managers.
fn add_node_settings(draw: Draw, graph: &mut Graph) {
    let has_workers = has_workers(graph);
    let groups = graph.groups.iter_mut();
    for (group, n) in groups
        .filter(|group| group.role.kind.starts_with("swarm."))
        .zip(1..)
    {
        let draw = draw.part(&group.name);
        let mut set = |name: &str, value| group.role.properties.insert(name.to_owned(), value);
        if draw.percent("label", 60) {
            set("labels", Value::Map(properties([("tier", "app".into())])));
        }
        if draw.percent("floating IP", 25) {
            set("floating_ip", Value::String(format!("192.0.2.{n}")));
            set("readiness", readiness("10s"));
        }
        if draw.percent("readiness", 25) {
            let delay = draw.pick("delay", &["5s", "10s", "30s"]);
            set("readiness", readiness(delay));
        }

        if group.name == "managers" && has_workers && draw.percent("no tasks", 30) {
            set("tasks", Value::Bool(false));
        }
    }
}

fn has_workers(graph: &Graph) -> bool {
    graph
        .groups
        .iter()
        .any(|group| group.role.kind == "swarm.Worker")
}

/// Adds a load balancer in front of the last group of the Swarm.
pub(crate) fn add_load_balancer(graph: &mut Graph) {
    graph.resources.push(Resource {
        address: "front".to_owned(),
        kind: "sim.LoadBalancer".to_owned(),
        properties: properties([]),
        depends_on: Vec::new(),
    });
    let mut groups = graph.groups.iter_mut();
    if let Some(group) = groups.rfind(|group| group.role.kind.starts_with("swarm.")) {
        let balancers = Value::List(vec![Value::Ref("front".to_owned())]);
        group
            .machine
            .properties
            .insert("load_balancers".to_owned(), balancers);
        group.depends_on.push("front".to_owned());
    }
}

fn drawn_service(draw: Draw, name: &str, port: u16, graph: &Graph) -> StackService {
    let mode = match draw.pick("replicas", &[0, 1, 1, 2, 2, 3, 4, 6]) {
        0 => ServiceMode::Global,
        replicas => ServiceMode::Replicated(replicas),
    };
    let mut drawn = service(name, mode, constraint(draw, graph).as_slice());
    drawn.start_time = Duration::from_secs(draw.pick("start", &[2, 2, 10, 40]));
    drawn.stop_time = Duration::from_secs(draw.pick("stop", &[2, 2, 10]));
    drawn.parallelism = draw.pick("parallelism", &[0, 1, 1, 2, 3]);
    let listed = &mut drawn.listed;
    let mut groups = graph.groups.iter();
    let has_range = groups.any(|group| matches!(group.population, Population::Range { .. }));
    if draw.percent("reserves", if has_range { 80 } else { 25 }) {
        let (cpus, mebibytes): (_, u64) = match mode {
            ServiceMode::Global => (0, 256),
            _ => draw.pick("size", &[(0, 512), (0, 1024), (0, 1536), (1, 2048)]),
        };
        listed.reserved = Resources::new(cpus, mebibytes << 20);
    }
    if draw.percent("has budget", 30) {
        listed.budget_label = Some(draw.pick("budget", &["1", "2", "50%", "100%"]).to_owned());
    }
    if draw.percent("start-first", 25) {
        listed.order_label = Some(START_FIRST.to_owned());
    } else if draw.percent("volume", 25) {
        listed.data = vec![LocalData::Volume(name.to_owned())];
    } else if draw.percent("bind mount", 5) {
        listed.data = vec![LocalData::Path(format!("/srv/{name}"))];
    }
    if mode != ServiceMode::Global && draw.percent("one per node", 12) {
        listed.max_per_node = Some(1);
    }
    if draw.percent("port", 50) {
        let is_ingress = mode != ServiceMode::Global || draw.percent("ingress", 25);
        listed.ports = vec![PublishedPort {
            number: port,
            protocol: "tcp".to_owned(),
            is_ingress,
        }];
        if !is_ingress {
            listed.max_per_node = Some(1);
            drawn.host_ports = vec![format!("{port}/tcp")];
        }
    }
    drawn
}

/// Draws a constraint that some group of the cluster meets, or none.
fn constraint(draw: Draw, graph: &Graph) -> Option<&'static str> {
    let is_set = |field| {
        graph
            .groups
            .iter()
            .any(|group| group.role.properties.get(field).is_some())
    };
    let on_workers = has_workers(graph).then_some("node.role==worker");
    let on_label = is_set("labels").then_some("node.labels.tier==app");
    let [on_managers, on_one] = ["node.role==manager", "node.hostname==managers-m2"]
        .map(|text| (!is_set("tasks")).then_some(text));
    let choices = [
        None,
        None,
        on_workers,
        on_workers,
        on_label,
        on_label,
        on_managers,
        on_one,
    ];
    draw.pick("constraint", &choices)
}
