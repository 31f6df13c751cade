//! Runs the provider conformance tests on hosts with a real SSH server, systemd and `kitc host`:
//! `tests/lab/drills/hosts conformance`.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use kit_conformance::CloudWorld;
use kit_graph::{Graph, Instance, Properties};
use kit_model::{Address, ClusterUid, Provider, Spec};
use kit_ssh::DEFINITION;
use tokio::sync::{Mutex, MutexGuard};

/// All tests use the same three hosts.
static HOSTS: Mutex<()> = Mutex::const_new(());

struct World {
    provider: Arc<dyn Provider>,
    spec: Spec,
    uid: ClusterUid,
    _hosts: MutexGuard<'static, ()>,
}

fn open(spec: &Spec) -> Arc<dyn Provider> {
    let hosts = DEFINITION.hosts.expect("hosts")(spec).expect("logins");
    let operator = (DEFINITION.for_operator)(&spec.cluster, &hosts.into());
    operator.expect("a provider").provider
}

async fn claim(provider: &dyn Provider, spec: &Spec) -> Option<ClusterUid> {
    let claim = provider.cluster_claim(&spec.cluster).await;
    Some(claim.expect("hosts that answer")?.uid)
}

/// A host refuses while the boot that the previous test has begun installs Docker.
async fn release(provider: &dyn Provider, spec: &Spec, uid: &ClusterUid) {
    let deadline = Instant::now() + Duration::from_mins(5);
    while let Err(error) = provider.release_cluster(&spec.cluster, uid).await {
        let is_temporary = !error.is_permanent && Instant::now() < deadline;
        assert!(is_temporary, "the hosts are not released: {error}");
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

impl World {
    /// Removes the cluster of the previous test from the hosts, and enrolls them in a new one.
    async fn new() -> Self {
        let path = std::env::var_os("KIT_LAB_HOSTS_GRAPH")
            .expect("hosts; run `tests/lab/drills/hosts conformance`");
        let _hosts = HOSTS.lock().await;
        let graph = Graph::from_bytes(&std::fs::read(path).expect("a file")).expect("a graph");
        let spec = Spec::from_graph(&graph).expect("a cluster");
        let previous = open(&spec);
        if let Some(uid) = claim(&*previous, &spec).await {
            release(&*previous, &spec, &uid).await;
        }
        let provider = open(&spec);
        let hosts = provider.hosts().expect("hosts");
        let enrollment = hosts.prepare_hosts(&spec, &|_| ());
        enrollment.await.expect("enrolled hosts");
        let uid = claim(&*provider, &spec).await.expect("a cluster");
        Self {
            provider,
            spec,
            uid,
            _hosts,
        }
    }
}

#[async_trait]
impl CloudWorld for World {
    fn provider(&self) -> &dyn Provider {
        &*self.provider
    }

    fn cluster(&self) -> String {
        self.spec.cluster.clone()
    }

    fn uid(&self) -> ClusterUid {
        self.uid.clone()
    }

    fn resource(&self) -> (Address, Arc<Instance>) {
        unreachable!("`std/ssh` declares no resources")
    }

    fn machine(&self) -> Arc<Instance> {
        let member = self.spec.members.values().next().expect("a member");
        Arc::clone(&member.machine)
    }

    fn volume(&self) -> Arc<Properties> {
        Arc::default()
    }

    fn ip(&self, number: u8) -> IpAddr {
        let member = self.spec.members.values().nth(usize::from(number) - 1);
        member.and_then(|it| it.ip).expect("a host")
    }

    async fn pass(&self, duration: Duration) {
        tokio::time::sleep(duration).await;
    }

    fn timeout(&self) -> Duration {
        Duration::from_secs(1)
    }
}

mod on_hosts {
    kit_conformance::machine_promises!(lab_promises, super::World::new().await);
}
