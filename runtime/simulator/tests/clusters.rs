//! Clusters for the tests and for `explore`.

#![allow(dead_code, unreachable_pub, reason = "each user needs its own part")]

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use kit_graph::{
    Cluster, FORMAT_VERSION, Graph, Group, Instance, Member, Population, Properties, Resource,
    Script, Value,
};
use kit_model::{PublishedPort, Resources, START_FIRST, ServiceMode, SwarmService};
use kit_simulator::{SimulatedCluster, SimulatedClusterError, StackService};

/// Managers, workers, and members of an ensemble in [`Shapes::shapes`].
const SHAPES: [(u32, u32, u32); 6] = [
    (3, 1, 0),
    (5, 0, 0),
    (3, 4, 0),
    (5, 6, 0),
    (3, 0, 0),
    (3, 1, 5),
];

/// `max_unavailable` and `max_surge` of the shapes with this number of workers. The defaults would
/// give each wave one slot.
const WAVES: [(u32, i64, i64); 2] = [(4, 2, 0), (6, 2, 3)];

/// Managers and workers of the shapes with hosts.
const HOSTS: [(u32, u32); 2] = [(3, 2), (5, 3)];

/// Clusters without a file. Each method fails if the runtime cannot apply its result.
pub trait Shapes: Sized {
    /// Creates a cluster with this number of managers and workers.
    fn of_size(managers: u32, workers: u32) -> Result<Self, SimulatedClusterError>;

    /// Creates a cluster of hosts that Kit cannot create. Every second one has a power command.
    fn of_hosts(managers: u32, workers: u32) -> Result<Self, SimulatedClusterError>;

    /// Creates one cluster of each shape, for random schedules. [`shape_of`] selects one.
    fn shapes() -> Result<Vec<Self>, SimulatedClusterError>;

    /// Creates the clusters of `explore --combinations`, of which [`shape_of`] selects one: each
    /// combination of managers, workers, a group with volumes, and a kind of cloud, and some on hosts.
    fn combinations() -> Result<Vec<Self>, SimulatedClusterError>;

    /// Creates clusters whose workers have a range, with services that reserve memory and CPUs.
    fn autoscaled() -> Result<Vec<Self>, SimulatedClusterError>;

    /// Returns the same cluster with this range for each group with a count.
    fn with_range(&self, min: u32, max: u32) -> Result<Self, SimulatedClusterError>;

    /// Returns the same cluster with these limits for the updates of its workers.
    fn with_waves(
        &self,
        max_unavailable: i64,
        max_surge: i64,
    ) -> Result<Self, SimulatedClusterError>;

    /// Returns the same cluster with `readiness` and a floating IP in each group of the Swarm, and a
    /// service that publishes a port. If the mesh `breaks`, that does not answer on updated machines.
    fn with_mesh(&self, breaks: bool) -> Result<Self, SimulatedClusterError>;

    /// Returns all `clusters` with a mesh, which breaks in every second one.
    fn all_with_mesh(clusters: &[Self]) -> Result<Vec<Self>, SimulatedClusterError> {
        let with_mesh = |(index, cluster): (usize, &Self)| cluster.with_mesh(index % 2 == 0);
        clusters.iter().enumerate().map(with_mesh).collect()
    }

    /// Returns the same cluster with an ensemble of this number of members.
    fn with_service(&self, members: u32) -> Result<Self, SimulatedClusterError>;

    /// Returns the same cluster with this number of workers that have a name, an IP address and a
    /// volume.
    fn with_databases(&self, members: u32) -> Result<Self, SimulatedClusterError>;
}

impl Shapes for SimulatedCluster {
    fn of_size(managers: u32, workers: u32) -> Result<Self, SimulatedClusterError> {
        let machine = instance(
            "sim.Machine",
            [
                ("image", "debian-13".into()),
                ("type", "small".into()),
                ("network", Value::Ref("net".to_owned())),
            ],
        );
        let members = (1..=managers).map(|n| member("m", 16, 100, n)).collect();
        let group = |name: &str, role: Instance, population| Group {
            name: name.to_owned(),
            role,
            machine: machine.clone(),
            depends_on: vec!["net".to_owned()],
            population,
        };
        let mut graph = Graph {
            version: FORMAT_VERSION,
            hash: String::new(),
            cluster: Cluster {
                name: "demo".to_owned(),
                provider: simulated_provider(),
                leader: Some("managers".to_owned()),
            },
            resources: vec![Resource {
                address: "net".to_owned(),
                kind: "sim.Network".to_owned(),
                properties: properties([
                    ("cidr", "10.0.0.0/16".into()),
                    ("subnet", "10.0.16.0/20".into()),
                ]),
                depends_on: Vec::new(),
            }],
            groups: vec![group(
                "managers",
                instance("swarm.Manager", []),
                Population::Members(members),
            )],
            outputs: Properties::new(),
            lookups: BTreeMap::new(),
            fingerprints: BTreeMap::new(),
            provenance: BTreeMap::new(),
        };
        if workers > 0 {
            graph.groups.push(group(
                "workers",
                instance("swarm.Worker", []),
                Population::Count(workers),
            ));
        }
        Self::new(graph.sealed())
    }

    fn of_hosts(managers: u32, workers: u32) -> Result<Self, SimulatedClusterError> {
        let mut graph = Self::of_size(managers, workers)?.graph().clone();
        "ssh.Provider".clone_into(&mut graph.cluster.provider.kind);
        graph.resources.clear();
        for (group, (prefix, subnet, count)) in graph
            .groups
            .iter_mut()
            .zip([("m", 16, managers), ("w", 64, workers)])
        {
            let host = |n: u32| Member {
                volume: Some(Arc::default()),
                machine: if n % 2 == 1 {
                    properties([("power", passing_script())])
                } else {
                    Properties::new()
                },
                ..member(prefix, subnet, 100, n)
            };
            group.population = Population::Members((1..=count).map(host).collect());
            group.machine.properties.remove("network");
            group.depends_on.clear();
        }
        Self::new(graph)
    }

    fn shapes() -> Result<Vec<Self>, SimulatedClusterError> {
        let cluster = |&(managers, workers, members): &(u32, u32, u32)| {
            let mut cluster = Self::of_size(managers, workers)?;
            if let Some(&(_, unavailable, surge)) =
                WAVES.iter().find(|(count, ..)| *count == workers)
            {
                cluster = cluster.with_waves(unavailable, surge)?;
            }
            if members > 0 {
                cluster.with_service(members)
            } else {
                Ok(cluster)
            }
        };
        let hosts = HOSTS
            .iter()
            .map(|&(managers, workers)| Self::of_hosts(managers, workers));
        let with_volumes = Self::of_size(3, 2).and_then(|cluster| cluster.with_databases(2));
        SHAPES
            .iter()
            .map(cluster)
            .chain(hosts)
            .chain([with_volumes])
            .collect()
    }

    fn combinations() -> Result<Vec<Self>, SimulatedClusterError> {
        let mut clusters = vec![Self::of_hosts(3, 1)?];
        for managers in [3, 5] {
            for (workers, unavailable, surge) in [(0, 1, 0), (2, 1, 1)].into_iter().chain(WAVES) {
                let plain = Self::of_size(managers, workers)?.with_waves(unavailable, surge)?;
                for cluster in [
                    plain.with_service(managers)?,
                    plain.with_databases(2)?,
                    plain,
                ] {
                    clusters.extend([cluster.clone().without_tokens(), cluster]);
                }
                clusters.push(Self::of_hosts(managers, workers)?);
            }
        }
        Ok(clusters)
    }

    fn autoscaled() -> Result<Vec<Self>, SimulatedClusterError> {
        let mut clusters = Vec::new();
        for (min, max, unavailable, surge) in
            [(0, 8, 1, 1), (1, 4, 1, 0), (2, 10, 2, 0), (2, 10, 2, 3)]
        {
            let cluster = Self::of_size(3, 1)?.with_waves(unavailable, surge)?;
            let cluster = cluster
                .with_range(min, max)?
                .with_stack(&stack_with_reservations());
            let cluster = cluster.with_node_size(Resources::new(2, 4 << 30));
            clusters.extend([cluster.clone().without_tokens(), cluster]);
        }
        Ok(clusters)
    }

    fn with_range(&self, min: u32, max: u32) -> Result<Self, SimulatedClusterError> {
        let mut graph = self.graph().clone();
        for group in &mut graph.groups {
            if let Population::Count(_) = group.population {
                group.population = Population::Range { min, max };
            }
        }
        Self::new(graph.sealed())
    }

    fn with_waves(
        &self,
        max_unavailable: i64,
        max_surge: i64,
    ) -> Result<Self, SimulatedClusterError> {
        let mut graph = self.graph().clone();
        let update = Value::Map(properties([
            ("max_unavailable", Value::Int(max_unavailable)),
            ("max_surge", Value::Int(max_surge)),
        ]));
        for group in graph
            .groups
            .iter_mut()
            .filter(|group| group.role.kind == "swarm.Worker")
        {
            group
                .role
                .properties
                .insert("update".to_owned(), update.clone());
        }
        Self::new(graph.sealed())
    }

    fn with_mesh(&self, breaks: bool) -> Result<Self, SimulatedClusterError> {
        let mut graph = self.graph().clone();
        let readiness = properties([
            ("port", Value::Int(24867)),
            ("delay", Value::String("10s".into())),
        ]);
        let roles = graph.groups.iter_mut().map(|group| &mut group.role);
        for (role, n) in roles
            .filter(|role| role.kind.starts_with("swarm."))
            .zip(1..)
        {
            role.properties.extend(properties([
                ("readiness", Value::Map(readiness.clone())),
                ("floating_ip", Value::String(format!("192.0.2.{n}"))),
            ]));
        }
        let mut web = service("web", ServiceMode::Replicated(2), &[]);
        web.is_silent_on_new_machines = breaks;
        web.listed.ports = vec![PublishedPort {
            number: 8080,
            protocol: "tcp".to_owned(),
            is_ingress: true,
        }];
        Ok(Self::new(graph.sealed())?.with_stack(&[web]))
    }

    fn with_service(&self, members: u32) -> Result<Self, SimulatedClusterError> {
        let fields = [
            ("run", passing_script()),
            ("health", passing_script()),
            ("promote", passing_script()),
            ("remove", passing_script()),
            ("data", "/var/lib/store".into()),
        ];
        with_members(
            self,
            "store",
            instance("stateful.Member", fields),
            200,
            members,
        )
    }

    fn with_databases(&self, members: u32) -> Result<Self, SimulatedClusterError> {
        with_members(self, "db", instance("swarm.Worker", []), 150, members)
    }
}

/// Adds a group whose members have volumes, and the IP addresses after 10.0.16.`host`.
fn with_members(
    cluster: &SimulatedCluster,
    name: &str,
    role: Instance,
    host: u8,
    count: u32,
) -> Result<SimulatedCluster, SimulatedClusterError> {
    let mut graph = cluster.graph().clone();
    let managers = graph
        .groups
        .first()
        .ok_or(SimulatedClusterError::NoLeader)?
        .clone();
    let members = (1..=count).map(|n| member("s", 16, host, n));
    let population = Population::Members(members.collect());
    graph.groups.push(Group {
        name: name.to_owned(),
        role,
        population,
        ..managers
    });
    SimulatedCluster::new(graph.sealed())
}

/// Returns the one of several clusters or simulators that runs `seed`, or `None` if there are none.
pub fn shape_of<T>(seed: u64, shapes: &[T]) -> Option<&T> {
    shapes.get(usize::try_from(seed.checked_rem(shapes.len() as u64)?).ok()?)
}

pub fn properties<const N: usize>(fields: [(&str, Value); N]) -> Properties {
    Properties::from_iter(fields.map(|(name, value)| (name.to_owned(), value)))
}

fn instance<const N: usize>(kind: &str, fields: [(&str, Value); N]) -> Instance {
    Instance {
        kind: kind.to_owned(),
        properties: properties(fields),
    }
}

fn simulated_provider() -> Instance {
    instance("sim.Provider", [("region", "sim-1".into())])
}

fn passing_script() -> Value {
    Value::Script(Box::new(Script {
        text: "true".to_owned(),
        variables: Properties::new(),
    }))
}

/// Returns member number `n` with a volume, at the `n`th IP address after 10.0.`subnet`.`host`.
fn member(prefix: &str, subnet: u8, host: u8, n: u32) -> Member {
    Member {
        id: format!("{prefix}{n}"),
        ip: Some(Ipv4Addr::from_bits(Ipv4Addr::new(10, 0, subnet, host).to_bits() + n).into()),
        volume: Some(Arc::new(properties([("size", "20GiB".into())]))),
        machine: Properties::new(),
    }
}

/// Returns services of different sizes for workers with 2 CPUs and 4 GiB.
fn stack_with_reservations() -> Vec<StackService> {
    let reserving = |name, mode, cpus, mebibytes: u64| {
        let mut service = service(name, mode, &["node.role==worker"]);
        service.listed.reserved = Resources::new(cpus, mebibytes << 20);
        service
    };
    let mut proxy = reserving("proxy", ServiceMode::Replicated(1), 0, 512);
    proxy.start_time = Duration::from_secs(20);
    proxy.listed.order_label = Some(START_FIRST.to_owned());
    vec![
        reserving("agent", ServiceMode::Global, 0, 256),
        reserving("api", ServiceMode::Replicated(2), 0, 1536),
        reserving("encoder", ServiceMode::Replicated(1), 1, 2048),
        proxy,
    ]
}

pub fn service(name: &str, mode: ServiceMode, constraints: &[&str]) -> StackService {
    StackService::new(SwarmService {
        constraints: constraints.iter().map(|&text| text.to_owned()).collect(),
        ..SwarmService::new(name, mode)
    })
}
