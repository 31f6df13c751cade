//! Contract tests of the simulated cloud, its Swarm and its store.

#[path = "../../../runtime/providers/sim/tests/cluster/mod.rs"]
mod cluster;

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use cluster::{TestCluster, member};
use kit_conformance::CloudWorld;
use kit_graph::{Instance, Properties, Value};
use kit_model::{Address, BootInstant, ClusterUid, Now, Provider, StateStore, Timestamp, millis};
use kit_sim::{CloudFault, Sender, SimFile, SimMember, SimProvider, SimSettings};
use kit_swarm_conformance::{StoreWorld, SwarmWorld};
use tempfile::TempDir;

/// Simulated cloud in a file, with a manual clock.
struct Simulated {
    file: SimFile,
    clock: Arc<AtomicU64>,
    provider: SimProvider,
    managers: Vec<(Address, SimMember)>,
    _directory: TempDir,
}

impl Simulated {
    fn new(cluster: TestCluster) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let clock = Arc::new(AtomicU64::new(cluster.now.as_millis()));
        let settings = cluster.cloud.settings().clone();
        let time = Arc::clone(&clock);
        let now = move || {
            let ms = time.load(Ordering::SeqCst);
            Now {
                boot: BootInstant::from_millis(ms),
                wall: Timestamp::from_millis(ms),
            }
        };
        let file =
            SimFile::open(directory.path(), settings, 1, Arc::new(now)).expect("a fresh file");
        file.with(|cloud| {
            *cloud = cluster.cloud;
        })
        .expect("written");
        let managers = (1..=3)
            .map(|number| (member(number), file.on_member(member(number))))
            .collect();
        Self {
            provider: file.provider(Sender::Operator),
            file,
            clock,
            managers,
            _directory: directory,
        }
    }

    fn cloud() -> Self {
        Self::new(TestCluster::new(SimSettings::default()))
    }

    fn store() -> Self {
        Self::new(TestCluster::with_first_manager(SimSettings::default()))
    }

    /// Creates three managers and a worker.
    fn swarm() -> Self {
        let mut cluster = TestCluster::with_managers(SimSettings::default(), 3);
        cluster.commit_creation(&"workers.1".into(), 60);
        let request = cluster.worker(1, 60);
        cluster.call(
            "workers.1",
            kit_model::Action::CreateMachine(request.into()),
        );
        cluster.pass(cluster::MINUTE);
        Self::new(cluster)
    }

    fn inject(&self, fault: &CloudFault) {
        self.file
            .with(|cloud| cloud.inject(fault))
            .expect("written")
            .expect("possible");
    }

    fn advance(&self, duration: Duration) {
        self.clock.fetch_add(millis(duration), Ordering::SeqCst);
    }
}

impl StoreWorld for Simulated {
    fn store(&self) -> &dyn StateStore {
        &self.managers[0].1
    }
}

#[async_trait]
impl CloudWorld for Simulated {
    fn provider(&self) -> &dyn Provider {
        &self.provider
    }

    fn cluster(&self) -> String {
        "contract".to_owned()
    }

    fn uid(&self) -> ClusterUid {
        "uid-1".into()
    }

    fn resource(&self) -> (Address, Arc<Instance>) {
        (
            "other".into(),
            cluster::instance("sim.Network", &[("cidr", "10.0.0.0/16".into())]),
        )
    }

    fn machine(&self) -> Arc<Instance> {
        cluster::instance("sim.Machine", &[("network", Value::Ref("net".to_owned()))])
    }

    fn volume(&self) -> Arc<Properties> {
        Arc::new(
            [("size".to_owned(), Value::from("20GiB"))]
                .into_iter()
                .collect(),
        )
    }

    fn ip(&self, number: u8) -> IpAddr {
        cluster::ip(number)
    }

    async fn pass(&self, duration: Duration) {
        self.advance(duration);
    }

    fn timeout(&self) -> Duration {
        Duration::from_secs(10)
    }
}

#[async_trait]
impl SwarmWorld for Simulated {
    type ManagerConnection = SimMember;

    fn managers(&self) -> &[(Address, SimMember)] {
        &self.managers
    }

    async fn kill(&self, manager: &Address) {
        self.inject(&CloudFault::Kill(manager.clone()));
    }

    async fn cut(&self, manager: &Address) {
        self.inject(&CloudFault::Cut(manager.clone()));
    }

    async fn mend(&self) {
        self.file.with(cluster::mend_all).expect("written");
    }

    async fn pass(&self, duration: Duration) {
        self.advance(duration);
    }

    fn timeout(&self) -> Duration {
        Duration::from_mins(1)
    }
}

mod store {
    kit_swarm_conformance::store_promises!(super::Simulated::store());
}

mod provider {
    kit_conformance::provider_promises!(super::Simulated::cloud());
}

mod swarm {
    kit_swarm_conformance::swarm_promises!(super::Simulated::swarm());
}
