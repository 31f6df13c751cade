//! Test environment: an EC2 endpoint with a separate network for each test.

#![allow(
    dead_code,
    unreachable_pub,
    reason = "each test file uses its own part of it"
)]

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::{IpAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use kit_aws::Account;
use kit_graph::{Instance, Properties, Value};
use kit_model::{
    Action, Address, Amount, Authority, BootDocument, BootInstant, Call, CallId, ClusterUid,
    ContentHash, Epoch, Generation, GroupSpec, Inventory, MachineRequest, MemberSpec, Outcome,
    Provider, ResourceSpec, Role, Spec, Token,
};
use kit_provider::{Bootstrap, CloudProvider, Revision};

/// Variable with the endpoint. Never use AWS itself: the tests create and terminate machines.
const ENDPOINT: &str = "AWS_ENDPOINT_URL";

/// Number of the next test network, so that concurrent tests use different addresses.
static NETWORKS: AtomicU8 = AtomicU8::new(0);

/// Number of attempts to observe a state, and the pause between them.
const ATTEMPTS: usize = 100;
const PAUSE: Duration = Duration::from_millis(100);

/// The provider of one process.
pub struct Process {
    pub account: Account,
    pub bootstrap: Arc<dyn Bootstrap>,
    provider: Arc<dyn Provider>,
}

impl std::ops::Deref for Process {
    type Target = dyn Provider;

    fn deref(&self) -> &Self::Target {
        &*self.provider
    }
}

impl Process {
    pub fn of(cluster: &str, fields: &Instance) -> Result<Self, kit_system::OperatorError> {
        let account = Account::of(cluster, fields)?;
        let operator = CloudProvider::for_operator(cluster, account.clone());
        Ok(Self {
            account,
            bootstrap: operator.bootstrap,
            provider: operator.provider,
        })
    }

    pub async fn ensure_manager_role(&self, spec: &Spec) -> Result<(), kit_system::OperatorError> {
        let (spec, bytes) = (Arc::new(spec.clone()), Arc::default());
        self.bootstrap.finish_claim(&Revision { spec, bytes }).await
    }

    /// Sets the first revision.
    pub async fn prepare(&self, spec: Spec, bytes: Arc<[u8]>) {
        let revision = Revision {
            spec: Arc::new(spec),
            bytes,
        };
        self.bootstrap
            .prepare(&revision, &|_| ())
            .await
            .expect("prepared");
    }
}

pub struct World {
    pub provider: Process,
    pub uid: ClusterUid,
    pub cluster: String,
    /// Authority for calls.
    pub by: Authority,
    network: u8,
}

/// Returns the endpoint. Without one the test fails, before it can reach AWS itself.
pub fn endpoint() -> String {
    let help = "run eval \"$(tests/lab/hypervisor start --no-machines)\"";
    std::env::var(ENDPOINT).unwrap_or_else(|_| panic!("{ENDPOINT} is not set; {help}"))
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

pub fn reference(address: &str) -> Value {
    Value::Ref(address.to_owned())
}

/// The member for which the tests send their calls.
pub const CALLER: &str = "a";

/// Creates a provider without cached state, as in another process.
pub fn provider_of(cluster: &str) -> Process {
    provider_in("us-east-1", cluster)
}

/// Creates a provider for another region.
pub fn provider_in(region: &str, cluster: &str) -> Process {
    Process::of(
        cluster,
        &instance("aws.Provider", &[("region", region.into())]),
    )
    .expect("a region")
}

/// Creates a cluster with a network.
pub async fn world() -> World {
    let world = empty_world();
    for (address, made) in world.network() {
        assert_eq!(
            world.call(create(&world.uid, &address, made)).await,
            Outcome::Done,
            "{address}"
        );
    }
    world
}

/// Creates a cluster without resources.
pub fn empty_world() -> World {
    endpoint();
    let number = NETWORKS.fetch_add(1, Ordering::SeqCst);
    let name = format!("t{}{number:03}", std::process::id());
    World {
        provider: provider_of(&name),
        uid: ClusterUid::new(format!("u{name}")),
        cluster: name,
        by: Authority::Lease(Epoch(1)),
        network: number,
    }
}

pub fn create(uid: &ClusterUid, address: &Address, instance: Arc<Instance>) -> Action {
    let token = Token::of_generation(uid, address, Generation(0));
    Action::CreateResource {
        address: address.clone(),
        instance,
        content: "content".into(),
        changes: false,
        token,
    }
}

/// Returns the request that changes a resource.
pub fn change(address: &str, instance: Arc<Instance>) -> Action {
    let content = ContentHash::of(&[format!("{instance:?}").as_bytes()]);
    Action::CreateResource {
        address: address.into(),
        instance,
        content,
        changes: true,
        token: "change".into(),
    }
}

/// Repeats the listing until `see` returns a value.
pub async fn until<T>(world: &World, what: &str, see: impl Fn(&Inventory) -> Option<T>) -> T {
    for _ in 0..ATTEMPTS {
        if let Some(seen) = see(&world.list().await) {
            return seen;
        }
        tokio::time::sleep(PAUSE).await;
    }
    panic!("timeout waiting for {what}: {:#?}", world.list().await);
}

/// Runs a boto3 script, as an external tool would. Returns the words that it prints.
pub fn by_hand(script: &str) -> Vec<String> {
    let tool = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../../tests/lab/apis/ec2/moto"
    );
    let script = format!("import boto3\nec2 = boto3.client('ec2')\n{script}");
    // A test may limit the key that Kit uses.
    let mut python = std::process::Command::new(tool);
    python
        .env("AWS_ACCESS_KEY_ID", "root")
        .args(["python", "-c", &script]);
    let done = python.output().expect("the lab's own client");
    assert!(done.status.success(), "{done:?}");
    String::from_utf8_lossy(&done.stdout)
        .split_whitespace()
        .map(str::to_owned)
        .collect()
}

/// The AMI of the machines.
pub fn image() -> String {
    std::env::var("KIT_LAB_AMI").unwrap_or_else(|_| "ami-0000000000000c175".to_owned())
}

/// Creates a VPC with a subnet and an internet gateway outside of Kit.
pub fn network_by_hand(world: &World) -> [String; 3] {
    let [vpc, subnet] = world.cidrs();
    let made = by_hand(&format!(
        "vpc = ec2.create_vpc(CidrBlock='{vpc}')['Vpc']['VpcId']
lan = ec2.create_subnet(VpcId=vpc, CidrBlock='{subnet}', AvailabilityZone='us-east-1a')['Subnet']['SubnetId']
way = ec2.create_internet_gateway()['InternetGateway']['InternetGatewayId']
ec2.attach_internet_gateway(VpcId=vpc, InternetGatewayId=way)
print(vpc, lan, way)"
    ));
    made.try_into().expect("three IDs")
}

/// Creates a volume in the zone of a subnet outside of Kit.
pub fn volume_by_hand(subnet: &str, gib: u32) -> String {
    by_hand(&format!(
        "zone = ec2.describe_subnets(SubnetIds=['{subnet}'])['Subnets'][0]['AvailabilityZone']
print(ec2.create_volume(Size={gib}, AvailabilityZone=zone)['VolumeId'])"
    ))
    .remove(0)
}

/// Allocates an Elastic IP. Returns its allocation ID and the address.
pub fn elastic_ip_by_hand() -> [String; 2] {
    let made = by_hand(
        "ip = ec2.allocate_address(Domain='vpc')\nprint(ip['AllocationId'], ip['PublicIp'])",
    );
    made.try_into().expect("an ID and an address")
}

/// Returns a specification with the test's network and two members with a volume each: the manager
/// `a.m1` and the plain machine `b.m1`.
pub fn spec(world: &World) -> Spec {
    let resources = world
        .network()
        .into_iter()
        .map(|(address, instance)| ResourceSpec {
            address,
            instance,
            content: "content".into(),
            depends_on: Vec::new(),
        });
    let member = |group: &str, number: u8| MemberSpec {
        address: Address::new(format!("{group}.m1")),
        group: group.to_owned(),
        ip: Some(world.ip(number)),
        volume: Some(world.volume()),
        snapshots: None,
        machine: world.machine(),
        content: "content".into(),
    };
    let members = [member("a", 1), member("b", 2)];
    let group = |(member, role): (&MemberSpec, Role)| {
        let group = GroupSpec {
            skipped: Default::default(),
            name: member.group.clone(),
            role,
            machine: world.machine(),
            content: "content".into(),
            count: 1,
            members: vec![member.address.clone()],
            max_unavailable: Amount::Count(1),
            drain_timeout: Duration::ZERO,
            service_timeout: Duration::ZERO,
            max_surge: Amount::Count(0),
            health: None,
            grace: Duration::ZERO,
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
        (member.group.clone(), group)
    };
    Spec {
        cluster: world.cluster.clone(),
        revision: "sha256:1".into(),
        provider: (*instance("aws.Provider", &[("region", "us-east-1".into())])).clone(),
        leader: None,
        monitoring: kit_model::Monitoring::default(),
        moves: Default::default(),
        overlay_pool: None,
        swarm: kit_model::SwarmSettings::default(),
        backup: None,
        resources: resources.collect(),
        groups: members
            .iter()
            .zip([Role::Manager, Role::Plain])
            .map(group)
            .collect(),
        members: members
            .iter()
            .map(|member| (member.address.clone(), member.clone()))
            .collect(),
        fingerprints: [].into(),
    }
}

/// Sends a request to the endpoint's test interface, for example to inject a fault or to read the
/// log of calls.
pub fn lab(verb: &str, body: Option<&str>) -> String {
    let endpoint = endpoint();
    let host = endpoint.trim_start_matches("http://").trim_end_matches('/');
    let mut stream = TcpStream::connect(host).expect("the endpoint listens");
    let body = body.unwrap_or_default();
    let method = if body.is_empty() { "GET" } else { "POST" };
    let request = format!(
        "{method} /_lab/{verb} HTTP/1.1\r\nHost: {host}\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(request.as_bytes()).expect("sent");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("answered");
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    answer
        .split_once("\r\n\r\n")
        .map(|(_, body)| body.to_owned())
        .unwrap_or_default()
}

impl World {
    /// Returns the resources of the network, in the order of their creation.
    pub fn network(&self) -> Vec<(Address, Arc<Instance>)> {
        let vpc = || ("vpc", reference("net.vpc"));
        let port = |port: i64| {
            Value::Map(
                [("port".to_owned(), Value::Int(port))]
                    .into_iter()
                    .collect(),
            )
        };
        let allow = Value::Map(
            [
                ("port".to_owned(), Value::Int(22)),
                ("from".to_owned(), "203.0.113.0/24".into()),
            ]
            .into_iter()
            .collect(),
        );
        let route = [
            ("to".to_owned(), "0.0.0.0/0".into()),
            ("through".to_owned(), reference("net.gateway")),
        ]
        .into_iter()
        .collect();
        let [cidr, subnet] = self.cidrs().map(|cidr| Value::from(cidr.as_str()));
        vec![
            ("net.vpc".into(), instance("aws.Vpc", &[("cidr", cidr)])),
            (
                "net.lan".into(),
                instance(
                    "aws.Subnet",
                    &[vpc(), ("cidr", subnet), ("zone", "us-east-1a".into())],
                ),
            ),
            (
                "net.gateway".into(),
                instance("aws.InternetGateway", &[vpc()]),
            ),
            (
                "net.routes".into(),
                instance(
                    "aws.RouteTable",
                    &[
                        vpc(),
                        ("routes", Value::List(vec![Value::Map(route)])),
                        ("subnets", Value::List(vec![reference("net.lan")])),
                    ],
                ),
            ),
            (
                "net.firewall".into(),
                instance(
                    "aws.SecurityGroup",
                    &[
                        vpc(),
                        ("allow", Value::List(vec![allow])),
                        ("inside", Value::List(vec![port(2377), port(7946)])),
                    ],
                ),
            ),
        ]
    }

    /// Returns a network interface with an Elastic IP.
    pub fn interface(&self, number: u8, elastic_ip: &str) -> Arc<Instance> {
        let ip = self.ip(number).to_string();
        let fields = [
            ("network", self.place()),
            ("ip", ip.as_str().into()),
            ("elastic_ip", elastic_ip.into()),
        ];
        instance("aws.Interface", &fields)
    }

    /// Creates a subnet for load balancers in the zone with this letter. Machines are in `a`.
    pub async fn add_public_subnet(&self, zone: &str) {
        let (cidr, name) = (
            format!("10.{}.{}.0/24", 100 + self.network, zone.as_bytes()[0]),
            format!("us-east-1{zone}"),
        );
        let fields = [
            ("vpc", reference("net.vpc")),
            ("cidr", cidr.as_str().into()),
            ("zone", name.as_str().into()),
            ("machines", Value::Bool(false)),
        ];
        assert_eq!(
            self.call(create(
                &self.uid,
                &zone.into(),
                instance("aws.Subnet", &fields)
            ))
            .await,
            Outcome::Done
        );
    }

    /// Returns a load balancer in the public subnets with these letters. `listeners` is JSON.
    pub fn load_balancer(&self, zones: &str, listeners: &str) -> Arc<Instance> {
        let fields = [
            ("network", self.place()),
            (
                "subnets",
                Value::List(
                    zones
                        .chars()
                        .map(|zone| reference(&format!("{zone}.id")))
                        .collect(),
                ),
            ),
            ("from", Value::List(vec!["0.0.0.0/0".into()])),
            (
                "listeners",
                serde_json::from_str(listeners).expect("listeners"),
            ),
        ];
        instance("aws.LoadBalancer", &fields)
    }

    /// Creates the load balancer `web` with the ports 80 and 81, and returns its ID.
    pub async fn add_load_balancer(&self) -> kit_model::ResourceId {
        self.add_public_subnet("a").await;
        let web = self.load_balancer(
            "a",
            r#"[{"port": 80, "target_port": 8080}, {"port": 81, "target_port": 8081}]"#,
        );
        assert_eq!(
            self.call(create(&self.uid, &"web".into(), web)).await,
            Outcome::Done
        );
        self.list().await.load_balancers[&"web".into()].id.clone()
    }

    /// Returns the `network` field of machines and interfaces.
    fn place(&self) -> Value {
        let outputs = [("id", "net.vpc.id"), ("security_group", "net.firewall.id")];
        Value::Map(
            outputs
                .map(|(name, of)| (name.to_owned(), reference(of)))
                .into_iter()
                .collect(),
        )
    }

    /// Returns the CIDRs of the VPC and its subnet.
    pub fn cidrs(&self) -> [String; 2] {
        let number = 100 + self.network;
        [format!("10.{number}.0.0/16"), format!("10.{number}.1.0/24")]
    }

    pub fn ip(&self, number: u8) -> IpAddr {
        IpAddr::from([10, 100 + self.network, 1, 100 + number])
    }

    pub fn machine(&self) -> Arc<Instance> {
        let image = image();
        let fields = [
            ("image", image.as_str().into()),
            ("type", "t3.small".into()),
            ("network", self.place()),
        ];
        instance("aws.Machine", &fields)
    }

    pub fn volume(&self) -> Arc<Properties> {
        Arc::new(
            [("size".to_owned(), Value::from("1GiB"))]
                .into_iter()
                .collect(),
        )
    }

    pub fn create_volume(&self, address: &str) -> Action {
        Action::CreateVolume {
            address: address.into(),
            generation: Generation(0),
            properties: self.volume(),
            machine: self.machine(),
            ip: None,
            snapshot: None,
            token: Token::of_volume(&self.uid, &address.into(), Generation(0)),
        }
    }

    pub async fn call(&self, action: Action) -> Outcome {
        self.call_through(&self.provider, action).await
    }

    pub async fn call_through(&self, provider: &Process, action: Action) -> Outcome {
        self.call_by(self.by, provider, action).await
    }

    /// Sends a call under the lease of `epoch`. Its operations have the epoch as their generation.
    pub async fn call_in(&self, epoch: Epoch, provider: &Process, action: Action) -> Outcome {
        self.call_by(Authority::Lease(epoch), provider, action)
            .await
    }

    async fn call_by(&self, authority: Authority, provider: &Process, action: Action) -> Outcome {
        let call = Call {
            id: CallId(1),
            address: CALLER.into(),
            authority,
            not_after: BootInstant::MAX,
            action,
        };
        provider.send(&self.uid, &call, &|| Ok(())).await
    }

    pub async fn list(&self) -> Inventory {
        let ips: Vec<IpAddr> = (1..=9).map(|number| self.ip(number)).collect();
        self.provider
            .list(&self.uid, &ips)
            .await
            .expect("a listing")
    }

    pub fn request(&self, address: &str, generation: u64, ip: Option<IpAddr>) -> MachineRequest {
        let address = Address::from(address);
        let generation = Generation(generation);
        let boot = BootDocument {
            uid: self.uid.clone(),
            address: address.clone(),
            generation,
            revision: "sha256:1".into(),
            manager: false,
            manager_ips: Vec::new(),
            seed: false,
            has_volume: false,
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
            token: Token::of_generation(&self.uid, &address, generation),
            hash: MachineRequest::hash_of(&address, generation, &content, ip, &boot),
            address,
            generation,
            machine: self.machine(),
            content,
            ip,
            reserved_ips: Arc::default(),
            boot,
        }
    }
}
