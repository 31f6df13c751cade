//! The conformance tests of a plugin: those of the protocol, and then those of every provider. They
//! create real objects, with the fields of a cluster's file.

mod promises;

use std::future::poll_fn;
use std::net::IpAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use async_trait::async_trait;
use kit_conformance::{CloudWorld, Promise};
use kit_graph::{Instance, Properties, Value};
use kit_model::{Address, ClusterUid, ContentHash, MachineId, Provider, ResourceSpec, Spec};
use kit_provider::labels::{self, Labels};
use kit_provider::{Cloud as _, CloudError, CloudProvider, CloudResult, Exec as _};
use parking_lot::Mutex;

use crate::protocol::{Machine, Resource, State, Target, Verb};
use crate::{Plugin, claim_name};

/// Maximum time for which a machine may be `starting` or `stopping`.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Pause between two attempts, while no machine is starting or stopping.
const SHORT_PAUSE: Duration = Duration::from_millis(100);

/// Number of IP addresses that a test may use.
const IP_COUNT: usize = 3;

/// Maximum length of the description of a broken promise, in characters.
const MAX_FINDING_LENGTH: usize = 600;

/// Reason why a cluster's file does not describe the objects that the tests create.
#[derive(Debug, thiserror::Error)]
pub enum UnsuitableCluster {
    #[error("the conformance tests need a manager in the file")]
    NoManager,
    #[error("the conformance tests need a declared resource in the field `network` of {0}")]
    UndeclaredNetwork(Address),
    #[error("the conformance tests need a volume in {0}")]
    NoVolume(Address),
}

/// Finding of a failed test, in one line.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct BrokenPromise(String);

/// The tests of one plugin.
pub struct Suite {
    plugin: Plugin,
    provider: Arc<dyn Provider>,
    /// The name of the tests' cluster, and its ID. It is the same in each run, so that a run deletes
    /// what an interrupted one has left.
    name: String,
    /// The declared resources, each after those that it depends on.
    resources: Vec<ResourceSpec>,
    network: ResourceSpec,
    machine: Arc<Instance>,
    volume: Arc<Properties>,
    pinned_ips: Vec<IpAddr>,
    free_ips: Mutex<Vec<IpAddr>>,
}

impl Suite {
    /// Returns the name of the tests' cluster, which differs from that of `spec`.
    #[must_use]
    pub fn cluster_name(spec: &Spec) -> String {
        let digest = ContentHash::of(&[spec.cluster.as_bytes()]);
        format!("conformance-{}", &digest.as_str()[..10])
    }

    /// Returns the tests with the machine and the volume of the first manager. `plugin` must be one
    /// for [`Self::cluster_name`].
    ///
    /// # Errors
    /// If that manager, its volume or its network is missing.
    pub fn new(plugin: Plugin, spec: &Spec) -> Result<Self, UnsuitableCluster> {
        let manager = spec.seed().ok_or(UnsuitableCluster::NoManager)?;
        let network = match manager.machine.properties.get("network") {
            Some(Value::Ref(address)) => spec.resource(&address.as_str().into()),
            _ => None,
        };
        let Some(network) = network else {
            return Err(UnsuitableCluster::UndeclaredNetwork(
                manager.address.clone(),
            ));
        };
        let Some(volume) = manager.volume.clone() else {
            return Err(UnsuitableCluster::NoVolume(manager.address.clone()));
        };
        let name = Self::cluster_name(spec);
        Ok(Self {
            provider: CloudProvider::for_operator(&name, plugin.clone()).provider,
            plugin,
            name,
            resources: in_order(&spec.resources),
            network: network.clone(),
            machine: Arc::clone(&manager.machine),
            volume,
            pinned_ips: spec.pinned_ips().iter().copied().collect(),
            free_ips: Mutex::default(),
        })
    }

    /// Returns all tests. Those of the protocol come first, because their failures cause others.
    #[must_use]
    pub fn promises() -> Vec<Promise<Self>> {
        let mut promises = [promises::ALL.to_vec(), kit_conformance::cloud_promises()].concat();
        // The protocol has no snapshots.
        promises.retain(|(name, _)| !name.starts_with("snapshot"));
        promises
    }

    /// Runs one test. Call [`Self::clean`] before and after it. The panic hook sees each failure.
    ///
    /// # Errors
    /// If the plugin breaks the promise.
    pub async fn run(&self, (_, test): Promise<Self>) -> Result<(), BrokenPromise> {
        let mut run = Box::pin(async {
            self.set_up().await;
            test(self).await;
        });
        let result = poll_fn(|context| {
            match catch_unwind(AssertUnwindSafe(|| run.as_mut().poll(context))) {
                Ok(poll) => poll.map(Ok),
                Err(panic) => Poll::Ready(Err(panic)),
            }
        });
        result.await.map_err(|panic| {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let text = text.or(panic.downcast_ref::<&str>().copied());
            let text = text.unwrap_or_default();
            let text = text.replace("assertion `left == right` failed", "unexpected result");
            let text = text.replace(" left: ", " found: ");
            let text = text.replace(" right: ", " expected: ");
            let words = Vec::from_iter(text.split_whitespace());
            BrokenPromise(words.join(" ").chars().take(MAX_FINDING_LENGTH).collect())
        })
    }

    /// Deletes the objects of the tests, and no others.
    ///
    /// # Errors
    /// If the plugin cannot list or delete them.
    pub async fn clean(&self) -> CloudResult {
        let is_own = |labels: &Labels| labels.get(labels::UID) == Some(&self.name);
        let mut previous_count = usize::MAX;
        // One object may have kept another one in use, or out of a partial listing.
        loop {
            let listing = self.plugin.list().await?;
            let mut verbs = Vec::new();
            for machine in listing.machines.iter().filter(|it| is_own(&it.labels)) {
                if machine.state != State::Stopped {
                    verbs.push(Verb::StopMachine(target(machine)));
                }
                verbs.push(Verb::DeleteMachine(target(machine)));
            }
            let volumes = listing.volumes.iter().filter(|it| is_own(&it.labels));
            verbs.extend(volumes.map(|it| Verb::DeleteVolume(Target::volume(&it.id))));
            let claim = claim_name(&self.name);
            let resources = listing.resources.iter().rev();
            let resources = resources.filter(|it| is_own(&it.labels) || it.name == claim);
            verbs.extend(resources.map(|it| Verb::DeleteResource(it.target())));
            let count = verbs.len();
            if count == 0 {
                return Ok(());
            }
            let mut error = None;
            for verb in verbs {
                error = error.or(self.plugin.change(verb).await.err());
            }
            if count >= previous_count {
                let why = "the listing still has objects that the plugin has deleted";
                return Err(error.unwrap_or_else(|| CloudError::fatal("NotDeleted", why)));
            }
            previous_count = count;
        }
    }

    /// Creates the declared resources, and chooses IP addresses that no member and no machine has.
    async fn set_up(&self) {
        for resource in &self.resources {
            let instance = Arc::clone(&resource.instance);
            self.create_resource(resource.address.clone(), instance)
                .await;
        }
        let subnet = self.listed_network().subnet;
        let subnet = subnet.expect("the listed network has no `subnet`");
        let listing = self.plugin.latest();
        let is_free = |ip: &IpAddr| {
            !self.pinned_ips.contains(ip) && !listing.machines.iter().any(|it| it.ips.contains(ip))
        };
        let hosts = subnet.hosts().rev().map(IpAddr::V4);
        let ips = Vec::from_iter(hosts.filter(is_free).take(IP_COUNT));
        assert!(
            ips.len() == IP_COUNT,
            "the tests need {IP_COUNT} free IP addresses in {subnet}"
        );
        *self.free_ips.lock() = ips;
    }

    fn listed_network(&self) -> Resource {
        let is_network = |resource: &&Resource| {
            labels::address_in(&resource.labels, &self.uid()).as_ref()
                == Some(&self.network.address)
        };
        let network = self
            .plugin
            .latest()
            .resources
            .iter()
            .find(is_network)
            .cloned();
        network.expect("the listing lacks the new network, or one of its labels")
    }
}

fn target(machine: &Machine) -> Target {
    Target {
        id: machine.id.clone(),
        name: machine.name.clone(),
    }
}

/// Sorts resources so that each comes after those that it depends on. A graph has no cycles.
fn in_order(resources: &[ResourceSpec]) -> Vec<ResourceSpec> {
    let (mut open, mut sorted) = (resources.to_vec(), Vec::new());
    let is_ready = |resource: &ResourceSpec, open: &[ResourceSpec]| {
        !open
            .iter()
            .any(|it| resource.depends_on.contains(&it.address))
    };
    while let Some(index) = open.iter().position(|it| is_ready(it, &open)) {
        sorted.push(open.remove(index));
    }
    sorted
}

#[async_trait]
impl CloudWorld for Suite {
    fn provider(&self) -> &dyn Provider {
        &*self.provider
    }

    fn cluster(&self) -> String {
        self.name.clone()
    }

    fn uid(&self) -> ClusterUid {
        self.name.as_str().into()
    }

    fn resource(&self) -> (Address, Arc<Instance>) {
        let network = self.network.clone();
        (network.address, network.instance)
    }

    fn machine(&self) -> Arc<Instance> {
        Arc::clone(&self.machine)
    }

    fn volume(&self) -> Arc<Properties> {
        Arc::clone(&self.volume)
    }

    fn ip(&self, number: u8) -> IpAddr {
        self.free_ips.lock()[usize::from(number) - 1]
    }

    async fn host_name(&self, id: &MachineId) -> Option<String> {
        let machines = self.plugin.machines(kit_provider::Scope::All).await.ok()?;
        let machine = machines.iter().find(|machine| machine.id == *id)?;
        let (mut input, mut output) = (tokio::io::empty(), Vec::new());
        let run = self
            .plugin
            .run(machine, &["uname", "-n"], &mut input, &mut output);
        tokio::time::timeout(self.plugin.start_time(), run)
            .await
            .ok()?
            .ok()?;
        let name = String::from_utf8(output).ok()?;
        name.trim().split('.').next().map(str::to_owned)
    }

    /// A listing must not lag, so only a machine that starts or stops needs the whole time.
    async fn pass(&self, duration: Duration) {
        let listing = self.plugin.latest();
        let mut machines = listing.machines.iter();
        let is_changing = machines.any(|it| matches!(it.state, State::Starting | State::Stopping));
        let limit = match is_changing && duration < TIMEOUT {
            true => duration,
            false => SHORT_PAUSE,
        };
        tokio::time::sleep(duration.min(limit)).await;
    }

    fn timeout(&self) -> Duration {
        TIMEOUT
    }
}
