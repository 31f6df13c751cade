//! Test environment: a real Docker Engine with a separate cluster for each test, which is removed
//! afterwards.

#![allow(
    dead_code,
    unreachable_pub,
    reason = "each test file uses its own part of it"
)]

use std::net::IpAddr;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use kit_docker::DockerCloud;
use kit_graph::{Instance, Properties, Value};
use kit_model::{
    Action, Address, Authority, BootDocument, BootInstant, Call, CallId, ClusterUid, ContentHash,
    Generation, Inventory, MachineRequest, Outcome, Provider, Token,
};
use kit_provider::CloudProvider;

/// Default image of machines: that of the lab.
const IMAGE: &str = "kit-lab/node";

/// Number of the next test network, so that concurrent tests use different ones.
static NETWORKS: AtomicU8 = AtomicU8::new(0);

pub struct World {
    pub provider: Arc<dyn Provider>,
    pub uid: ClusterUid,
    pub cluster: String,
    pub host: String,
    network: u8,
}

/// Returns the first Docker Engine with the image: the one in DOCKER_HOST, otherwise that of the
/// lab or of the system.
fn host() -> Option<String> {
    let lab =
        std::env::var_os("KIT_LAB_DIR").map_or_else(|| "/var/tmp/kit-lab".into(), PathBuf::from);
    let named = std::env::var("DOCKER_HOST").ok();
    let lab = std::fs::read_to_string(lab.join("engine/host"))
        .ok()
        .map(|host| host.trim().to_owned());
    let system = "unix:///var/run/docker.sock".to_owned();
    let candidates = named.map_or_else(
        || lab.into_iter().chain([system]).collect(),
        |named| vec![named],
    );
    candidates
        .into_iter()
        .find(|host| docker(host, &["image", "inspect", &image()]).is_some())
}

pub fn image() -> String {
    std::env::var("KIT_LAB_IMAGE").unwrap_or_else(|_| IMAGE.to_owned())
}

/// Runs the Docker command line and returns its output. None if it fails.
pub fn docker(host: &str, arguments: &[&str]) -> Option<String> {
    let output = Command::new("docker")
        .arg("-H")
        .arg(host)
        .args(arguments)
        .output()
        .ok()?;
    output
        .status
        .success()
        .then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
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

pub fn cloud_at(host: &str) -> DockerCloud {
    DockerCloud::at(host.trim_start_matches("unix://").into())
}

pub fn provider_of(cloud: DockerCloud) -> Arc<dyn Provider> {
    CloudProvider::for_operator("test", cloud).provider
}

/// Creates a cluster with a network.
pub async fn engine() -> World {
    let Some(host) = host() else {
        let image = image();
        panic!("no Docker Engine has the image {image}; run `tests/lab/machines/image build`");
    };
    let number = NETWORKS.fetch_add(1, Ordering::SeqCst);
    let name = format!("{}{number:03}", std::process::id());
    let world = World {
        provider: provider_of(cloud_at(&host)),
        uid: ClusterUid::new(format!("t{name}")),
        cluster: format!("t{name}"),
        host,
        network: number,
    };
    let (address, network) = world.declared("net", 0);
    assert_eq!(
        world
            .call(create_network(&world.uid, &address, network))
            .await,
        Outcome::Done
    );
    world
}

pub fn create_network(uid: &ClusterUid, address: &Address, instance: Arc<Instance>) -> Action {
    let token = Token::of_generation(uid, address, Generation(0));
    Action::CreateResource {
        address: address.clone(),
        instance,
        content: "content".into(),
        changes: false,
        token,
    }
}

impl World {
    /// A network whose addresses no other test uses.
    pub fn declared(&self, address: &str, part: u8) -> (Address, Arc<Instance>) {
        let cidr = format!("10.{}.{}.0/24", 213 + part, self.network);
        let subnet = format!("10.{}.{}.0/25", 213 + part, self.network);
        let fields = [
            ("cidr", cidr.as_str().into()),
            ("subnet", subnet.as_str().into()),
        ];
        (address.into(), instance("docker.Network", &fields))
    }

    pub fn ip(&self, number: u8) -> IpAddr {
        IpAddr::from([10, 213, self.network, 100 + number])
    }

    pub fn machine(&self) -> Arc<Instance> {
        let network = Value::Ref("net".to_owned());
        instance(
            "docker.Machine",
            &[("image", image().as_str().into()), ("network", network)],
        )
    }

    pub async fn call(&self, action: Action) -> Outcome {
        let call = Call {
            id: CallId(1),
            address: "a".into(),
            authority: Authority::Operator,
            not_after: BootInstant::MAX,
            action,
        };
        self.provider.set_shutdown_timeout(Duration::ZERO);
        let send = async || self.provider.send(&self.uid, &call, &|| Ok(())).await;
        match send().await {
            Outcome::Begun(_) => send().await,
            outcome => outcome,
        }
    }

    pub async fn list(&self) -> Inventory {
        let ips: Vec<IpAddr> = (1..=9).map(|number| self.ip(number)).collect();
        self.provider
            .list(&self.uid, &ips)
            .await
            .expect("a listing")
    }

    pub fn request(
        &self,
        address: &str,
        generation: u64,
        machine: Arc<Instance>,
    ) -> MachineRequest {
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
            hash: MachineRequest::hash_of(&address, generation, &content, None, &boot),
            address,
            generation,
            machine,
            content,
            ip: None,
            reserved_ips: Arc::default(),
            boot,
        }
    }

    /// Updates the hash of a changed request.
    pub fn sealed(&self, mut request: MachineRequest) -> MachineRequest {
        let MachineRequest {
            address,
            generation,
            content,
            ip,
            boot,
            ..
        } = &request;
        request.hash = MachineRequest::hash_of(address, *generation, content, *ip, boot);
        request
    }

    /// Runs the Docker command line with this Engine.
    pub fn docker(&self, arguments: &[&str]) -> Option<String> {
        docker(&self.host, arguments)
    }

    fn remove_all(&self, list: &[&str], remove: &[&str], label: &str) {
        let filter = format!("label={label}");
        let ids = self
            .docker(&[list, &["--filter", &filter]].concat())
            .unwrap_or_default();
        let ids: Vec<&str> = ids.split_whitespace().collect();
        if !ids.is_empty() {
            let _ = self.docker(&[remove, &ids].concat());
        }
    }
}

impl Drop for World {
    fn drop(&mut self) {
        let mine = format!("kit.uid={}", self.uid);
        self.remove_all(&["ps", "-aq"], &["rm", "-fv"], &mine);
        self.remove_all(
            &["ps", "-aq"],
            &["rm", "-fv"],
            &format!("kit.test={}", self.uid),
        );
        self.remove_all(&["network", "ls", "-q"], &["network", "rm"], &mine);
        self.remove_all(&["volume", "ls", "-q"], &["volume", "rm"], &mine);
        // A failed test leaves its cluster claim.
        self.remove_all(
            &["volume", "ls", "-q"],
            &["volume", "rm"],
            &format!("kit.cluster={}", self.cluster),
        );
    }
}
