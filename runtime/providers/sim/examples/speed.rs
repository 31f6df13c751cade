//! Speed of the simulated cloud: many workers, and many elections. `cargo run --release -p kit-sim
//! --example speed [WORKERS]`

#[path = "../tests/cluster/mod.rs"]
mod cluster;

use std::time::{Duration, Instant};

use cluster::{TestCluster, member, mend_all};
use kit_model::{Action, Batch, Generation, OperationKind};
use kit_sim::{CloudFault, SimSettings};

#[allow(clippy::print_stdout, reason = "the result of this program")]
fn main() {
    let workers: u32 = std::env::args()
        .nth(1)
        .and_then(|text| text.parse().ok())
        .unwrap_or(5_000);
    println!("{}\n{}", many_workers(workers), many_elections());
}

fn many_workers(workers: u32) -> String {
    let mut cluster = TestCluster::with_managers(SimSettings::default(), 3);
    let net = cluster::instance("sim.Network", &[("subnet", "10.0.0.0/8".into())]);
    cluster.call(
        "wide",
        Action::CreateResource {
            address: "wide".into(),
            instance: net,
            content: "wide".into(),
            changes: false,
            token: "wide".into(),
        },
    );
    cluster.pass(Duration::from_secs(1));
    let via = member(cluster.leader());
    let cluster_state = cluster
        .cloud
        .cluster_state(&via)
        .expect("readable")
        .expect("a cluster state");
    let mut next = std::sync::Arc::unwrap_or_clone(cluster_state.value);
    next.batches.push(Batch {
        operation: kit_model::Operation::new(
            OperationKind::Create,
            kit_model::Phase::Join,
            Generation(9),
            "sha256:1".into(),
            cluster.now,
        ),
        group: "workers".to_owned(),
        slots: vec![(1, workers)],
        request: "r".into(),
        request_slot: 1,
    });
    cluster
        .cloud
        .write_state(&via, Some(cluster_state.version), &next);
    let machine = cluster::instance(
        "sim.Machine",
        &[("network", kit_graph::Value::Ref("wide".to_owned()))],
    );
    let started = Instant::now();
    for slot in 1..=workers {
        let mut request = cluster.worker(slot, 9);
        request.machine = machine.clone();
        cluster.call("workers", Action::CreateMachine(request.into()));
    }
    cluster.pass(Duration::from_mins(1));
    let joined = started.elapsed();
    assert_eq!(cluster.nodes().len(), workers as usize + 3);
    let started = Instant::now();
    let rounds = 20;
    for _ in 0..rounds {
        cluster.list();
        cluster.nodes();
    }
    let listed = started.elapsed() / rounds;
    format!("{workers} workers: created and joined in {joined:?}, listed in {listed:?}")
}

fn many_elections() -> String {
    let started = Instant::now();
    let elections = 10_000;
    let mut cluster = TestCluster::with_managers(SimSettings::default(), 3);
    for _ in 0..elections {
        let leader = cluster.leader();
        cluster.inject(CloudFault::Cut(member(leader)));
        cluster.pass(Duration::from_secs(30));
        mend_all(&mut cluster.cloud);
        cluster.pass(Duration::from_secs(20));
    }
    format!(
        "{elections} elections: {:?} each",
        started.elapsed() / elections
    )
}
