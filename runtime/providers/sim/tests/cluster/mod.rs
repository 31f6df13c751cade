//! A cluster on a simulated cloud, for tests.

#![allow(
    dead_code,
    unreachable_pub,
    reason = "each test file uses its own part of it"
)]

use std::assert_matches;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use kit_graph::{Instance, Properties, Value};
use kit_model::{
    Action, Address, Authority, BootDocument, BootInstant, Call, CallError, CallId, ClusterState,
    ClusterUid, CommitResult, ContentHash, Epoch, Generation, Inventory, MachineId, MachineRequest,
    MachineState, Node, NodeState, Now, Operation, OperationKind, Outcome, RevisionId, Timestamp,
    Token, VolumeId,
};
use kit_sim::{CloudFault, Sender, SimCloud, SimSettings, Span};

pub const MINUTE: Duration = Duration::from_mins(1);

/// Simulated cloud with managers, and its time.
pub struct TestCluster {
    pub cloud: SimCloud,
    pub now: Timestamp,
    pub uid: ClusterUid,
    pub calls: u64,
    pub size: u8,
}

/// Settings without random times.
pub fn exact() -> SimSettings {
    SimSettings {
        jitter_percent: 0,
        freed_permille: 0,
        election: Span::from_millis(15_000, 15_000),
        claim: Span::from_millis(18_000, 18_000),
        ..SimSettings::default()
    }
}

/// Restores the network of all machines.
pub fn mend_all(cloud: &mut SimCloud) {
    let cut_off = cloud.machines().filter(|machine| machine.is_cut_off());
    for address in Vec::from_iter(cut_off.map(|machine| machine.ownership.address.clone())) {
        cloud.inject(&CloudFault::Mend(address)).expect("a machine");
    }
}

pub fn member(number: u8) -> Address {
    Address::new(format!("managers.m{number}"))
}

pub fn ip(number: u8) -> IpAddr {
    IpAddr::from([172, 31, 16, 100 + number])
}

pub fn instance(kind: &str, fields: &[(&str, Value)]) -> Arc<Instance> {
    let properties: Properties = fields
        .iter()
        .map(|(name, value)| ((*name).to_owned(), value.clone()))
        .collect();
    Arc::new(Instance {
        kind: kind.to_owned(),
        properties,
    })
}

impl TestCluster {
    pub fn new(settings: SimSettings) -> Self {
        let mut cluster = Self {
            cloud: SimCloud::new(settings, 7),
            now: Timestamp::from_millis(1_000_000),
            uid: "uid-1".into(),
            calls: 0,
            size: 3,
        };
        cluster.pass(Duration::ZERO);
        let network = cluster.network();
        assert_eq!(cluster.call("net", network), Outcome::Done);
        cluster.pass(Duration::from_secs(1));
        cluster
    }

    /// Creates a Swarm with one manager and without a cluster state.
    pub fn with_first_manager(settings: SimSettings) -> Self {
        let mut cluster = Self::new(settings);
        cluster.create_manager(1, 0, true);
        cluster
    }

    /// Creates a cluster with `size` managers.
    pub fn with_managers(settings: SimSettings, size: u8) -> Self {
        let mut cluster = Self::new(settings);
        cluster.size = size;
        cluster.create_manager(1, 0, true);
        let first = ClusterState::first(cluster.uid.clone(), "sha256:1".into());
        assert_matches!(
            cluster.cloud.write_state(&member(1), None, &first),
            CommitResult::Committed(_)
        );
        let volume = cluster.volume(1);
        assert_eq!(
            cluster.call("managers.m1", Action::MarkFormed { volume }),
            Outcome::Done
        );
        for number in 2..=size {
            cluster.commit_creation(&member(number), u64::from(number));
            cluster.create_manager(number, u64::from(number), false);
            let volume = cluster.volume(number);
            assert_eq!(
                cluster.call(member(number).as_str(), Action::MarkFormed { volume }),
                Outcome::Done
            );
        }
        cluster.pass(MINUTE);
        assert_eq!(cluster.ready(), usize::from(size), "{:#?}", cluster.nodes());
        cluster
    }

    /// Creates the volume and the machine of a manager.
    fn create_manager(&mut self, number: u8, generation: u64, seed: bool) {
        let address = member(number);
        let create = self.volume_request(number, 0);
        assert_eq!(self.call(address.as_str(), create), Outcome::Done);
        let request = self.request(number, generation, seed);
        assert_eq!(
            self.call(address.as_str(), Action::CreateMachine(Arc::new(request))),
            Outcome::Done
        );
        self.pass(Duration::from_secs(5));
        let (volume, machine) = (self.volume(number), self.machine(number));
        assert_eq!(
            self.call(address.as_str(), Action::AttachVolume { volume, machine }),
            Outcome::Done
        );
        self.pass(Duration::from_secs(5));
    }

    pub fn network(&self) -> Action {
        let net = instance(
            "sim.Network",
            &[
                ("cidr", "172.31.0.0/16".into()),
                ("subnet", "172.31.16.0/20".into()),
            ],
        );
        Action::CreateResource {
            address: "net".into(),
            instance: net,
            content: "net".into(),
            changes: false,
            token: "net".into(),
        }
    }

    pub fn volume_request(&self, number: u8, generation: u64) -> Action {
        let address = member(number);
        Action::CreateVolume {
            token: Token::of_generation(
                &self.uid,
                &Address::new(format!("{address} volume")),
                Generation(generation),
            ),
            address,
            generation: Generation(generation),
            properties: Arc::new(
                [("size".to_owned(), Value::from("20GiB"))]
                    .into_iter()
                    .collect(),
            ),
            machine: instance("sim.Machine", &[]),
            ip: None,
            snapshot: None,
        }
    }

    pub fn request(&self, number: u8, generation: u64, seed: bool) -> MachineRequest {
        self.request_of(&member(number), generation, Some(ip(number)), seed)
    }

    pub fn worker(&self, slot: u32, generation: u64) -> MachineRequest {
        self.request_of(&Address::of_slot("workers", slot), generation, None, false)
    }

    fn request_of(
        &self,
        address: &Address,
        generation: u64,
        ip: Option<IpAddr>,
        seed: bool,
    ) -> MachineRequest {
        let generation = Generation(generation);
        let manager = ip.is_some();
        let boot = BootDocument {
            uid: self.uid.clone(),
            address: address.clone(),
            generation,
            revision: "sha256:1".into(),
            manager,
            manager_ips: (1..=self.size).map(self::ip).collect(),
            seed,
            has_volume: manager,
            new_node: false,
            data: None,
            disk: None,
            data_disk: None,
            spot: false,
            maintenance: None,
            restores: false,
            docker_version: None,
            docker_source: None,
            health: false,
            join: None,
            creation: None,
        };
        let content = ContentHash::from("content");
        MachineRequest {
            address: address.clone(),
            generation,
            token: Token::of_generation(&self.uid, address, generation),
            machine: instance("sim.Machine", &[("network", Value::Ref("net".to_owned()))]),
            hash: MachineRequest::hash_of(address, generation, &content, ip, &boot),
            content,
            ip,
            reserved_ips: Arc::new((1..=self.size).map(self::ip).collect()),
            boot,
        }
    }

    pub fn pass(&mut self, duration: Duration) {
        self.now += duration;
        self.cloud.advance(self.now);
    }

    /// Sends a request as an operator.
    pub fn call(&mut self, address: &str, action: Action) -> Outcome {
        self.call_from(&Sender::Operator, address, action)
    }

    pub fn call_from(&mut self, from: &Sender, address: &str, action: Action) -> Outcome {
        self.calls += 1;
        let call = Call {
            id: CallId(self.calls),
            address: address.into(),
            authority: Authority::Lease(Epoch(1)),
            not_after: kit_model::BootInstant::MAX,
            action,
        };
        self.cloud.execute(from, &self.uid.clone(), &call)
    }

    pub fn refused(&mut self, address: &str, action: Action) -> CallError {
        match self.call(address, action) {
            Outcome::Refused(error) => error,
            other => panic!("expected a refusal, found {other:?}"),
        }
    }

    pub fn inject(&mut self, fault: CloudFault) {
        self.cloud
            .inject(&fault)
            .unwrap_or_else(|error| panic!("{fault:?}: {error}"));
    }

    /// Commits the operation that creates `address`, as the leader does before its requests.
    pub fn commit_creation(&mut self, address: &Address, generation: u64) {
        let via = self.cloud.leader().expect("a leader");
        let cluster_state = self
            .cloud
            .cluster_state(&via)
            .expect("readable")
            .expect("a cluster state");
        let mut next = Arc::unwrap_or_clone(cluster_state.value);
        next.epoch = Epoch(next.epoch.0.max(generation));
        next.operations.insert(
            address.clone(),
            Operation {
                kind: OperationKind::Create,
                generation: Generation(generation),
                revision: RevisionId::from("sha256:1"),
                request_hash: None,
                pending_termination: Default::default(),
                phase: kit_model::Phase::Join,
                availability: None,
                begun_at: self.now,
            },
        );
        let result = self
            .cloud
            .write_state(&via, Some(cluster_state.version), &next);
        assert_matches!(result, CommitResult::Committed(_));
    }

    pub fn list(&mut self) -> Inventory {
        let ips: Vec<IpAddr> = (1..=self.size).map(ip).collect();
        let at = Now {
            boot: BootInstant::from_millis(self.now.as_millis()),
            wall: self.now,
        };
        self.cloud
            .list(&Sender::Operator, &self.uid.clone(), &ips, at)
            .expect("a listing")
    }

    pub fn machine(&self, number: u8) -> MachineId {
        self.cloud
            .machines_at(&member(number))
            .last()
            .expect("a machine")
            .id
            .clone()
    }

    pub fn state(&self, number: u8) -> MachineState {
        self.cloud
            .machines_at(&member(number))
            .last()
            .expect("a machine")
            .state
    }

    pub fn volume(&self, number: u8) -> VolumeId {
        let address = member(number);
        let found = self
            .cloud
            .volumes()
            .find(|volume| volume.ownership.address == address && !volume.retired);
        found.expect("a volume").id.clone()
    }

    /// Lists the nodes through the leader.
    pub fn nodes(&mut self) -> Vec<Node> {
        let via = self.cloud.leader().expect("a leader");
        self.cloud.nodes(&via).expect("readable").nodes
    }

    pub fn node(&mut self, number: u8) -> Node {
        let address = member(number);
        self.nodes()
            .into_iter()
            .find(|node| node.claims(&address))
            .expect("a node")
    }

    pub fn ready(&mut self) -> usize {
        self.nodes()
            .iter()
            .filter(|node| node.state == NodeState::Ready)
            .count()
    }

    pub fn leader(&self) -> u8 {
        let leader = self.cloud.leader().expect("a leader");
        leader
            .as_str()
            .trim_start_matches("managers.m")
            .parse()
            .expect("a manager")
    }

    pub fn epoch_at(&mut self, number: u8) -> u64 {
        let cluster_state = self
            .cloud
            .cluster_state(&member(number))
            .expect("readable")
            .expect("a cluster state");
        cluster_state.value.epoch.0
    }
}
