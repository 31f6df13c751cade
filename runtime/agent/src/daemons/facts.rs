//! Reports of a node's facts to all managers, the probes that they order, the removal of unused
//! images, and the start of containers that a drain has left without their network.

use std::collections::BTreeMap;
use std::fs;
use std::net::IpAddr;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use itertools::Itertools as _;
use kit_join::{NodeAnswer, NodeRequest, PORT, ask_managers};
use kit_model::{BootDocument, DiskFacts, MachineFacts, MeshFacts, ProbeTargets};
use kit_swarm::{Engine, data_path_on_disk, output_within};
use kit_system::event_log::EventSink;
use kit_system::{OperatorError, atomic_file, mounts, own_address, own_program};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};

use super::operator_keys::OperatorKeys;
use crate::boot::disk::{room_to_grow, usage};
use crate::boot::maintenance::requires_reboot;
use crate::boot::new_cluster::DOCKER_STATE;
use crate::boot::{BootPaths, Steps, document_of};
use crate::probe::Prober;
use crate::traffic::floating_ip::{self, Keepalived};
use crate::traffic::{Sender, Traffic, mesh};

/// Name of the service with `kitc boot --facts`.
pub(crate) const SERVICE: &str = "kit-facts";

/// Interval of reports.
const REPORT_EVERY: Duration = Duration::from_secs(20);

/// Interval at which the readiness port follows Docker and the leader.
const TRAFFIC_EVERY: Duration = Duration::from_secs(1);

/// Interval of the first reports, until all managers have one: their controllers may still start.
const FIRST_REPORTS_EVERY: Duration = Duration::from_secs(3);
const FIRST_REPORTS_FOR: Duration = Duration::from_secs(30);

/// Timeout of the report to one manager.
const REPORT_TIMEOUT: Duration = Duration::from_secs(10);

/// Minimum time between two removals of images. A disk may stay full for other reasons.
const PRUNE_EVERY: Duration = Duration::from_mins(10);

/// Interval and timeout of `needs-restarting`, which loads the database of packages.
const PACKAGES_EVERY: Duration = Duration::from_mins(30);
const PACKAGES_TIMEOUT: Duration = Duration::from_secs(20);

/// Directory of containerd. New installations of Docker 29 have their images there.
const CONTAINERD_DATA: &str = "/var/lib/containerd";

/// Timeout of `docker info`.
const INFO_TIMEOUT: Duration = Duration::from_secs(3);

/// Reports the facts of this machine to all managers and its traffic to the leader, until its `kitc`
/// is replaced.
///
/// # Errors
/// If this machine has no boot document.
pub async fn report_facts(
    paths: BootPaths,
    events: Arc<dyn EventSink>,
) -> Result<(), OperatorError> {
    let document = document_of(&paths)?;
    let (known_managers, managers) = watch::channel(document.manager_ips.clone());
    let steps = || Steps::new(&document.address, &*events);
    let keys = OperatorKeys::default();
    let keepalived = paths.keepalived();
    let (order_ip, wanted_ip) = watch::channel(None);
    let (report_ip, ip_state) = watch::channel(None);
    let warn = |why| steps().warn("floating-ip", why);
    tokio::select! {
        () = send_facts(&paths, &document, steps(), &known_managers, &keys, ip_state) => {}
        () = follow_traffic(&paths, steps(), &managers, &keys, &keepalived, &order_ip) => {}
        () = keepalived.follow(wanted_ip, &report_ip, warn) => {}
    }
    Ok(())
}

/// Runs until it is dropped.
async fn follow_traffic(
    paths: &BootPaths,
    steps: Steps<'_>,
    managers: &watch::Receiver<Vec<IpAddr>>,
    keys: &OperatorKeys,
    keepalived: &Keepalived,
    floating_ip: &watch::Sender<Option<floating_ip::Wanted>>,
) {
    let file = paths.run.join("readiness.json");
    let (mut traffic, mut failure, mut saved) = (Traffic::resume(&file), None, None);
    loop {
        // A host gets a new generation while this process runs.
        if let Ok(document) = document_of(paths) {
            let managers = managers.borrow().clone();
            let sender = Sender {
                group: document.address.group(),
                generation: document.generation,
                certificates: &paths.state.join("swarm/certificates"),
                managers: &managers,
                runs_keepalived: keepalived.is_running(),
            };
            let error = traffic.step(&sender).await.err().map(|it| it.to_string());
            if let Some(why) = error.as_ref().filter(|_| error != failure) {
                steps.warn("readiness", why.clone());
            }
            failure = error;
            floating_ip.send_replace(traffic.floating_ip());
            if let Some(wanted) = traffic.authorized_keys.take()
                && let Err(why) = keys.follow(paths, &wanted).await
            {
                steps.warn(
                    "authorized-keys",
                    format!("cannot update the SSH keys: {why}"),
                );
            }
            let port = traffic.open_port();
            if saved.replace(port) != Some(port) {
                // Without the file, the next process only opens the port later.
                let bytes = serde_json::to_vec(&port).unwrap_or_default();
                atomic_file::create_parent(&file)
                    .and_then(|()| atomic_file::replace_unsynced(&file, &bytes))
                    .ok();
            }
        }
        sleep(TRAFFIC_EVERY).await;
    }
}

async fn send_facts(
    paths: &BootPaths,
    document: &BootDocument,
    mut steps: Steps<'_>,
    known_managers: &watch::Sender<Vec<IpAddr>>,
    keys: &OperatorKeys,
    mut floating_ip: watch::Receiver<Option<floating_ip::State>>,
) {
    let engine = Engine::at(&paths.socket);
    let mut managers = document.manager_ips.clone();
    let mut directories = vec![paths.state.clone()];
    let state_mount = document.disk.as_ref().map(|_| paths.state.as_path());
    let data_mount = document.data_disk.as_ref().map(|it| Path::new(&it.mount));
    let volume_mounts = Vec::from_iter(state_mount.into_iter().chain(data_mount));
    let (mut packages_checked, mut pruned) = (None, None);
    let (mut needs_restart, mut was_heard) = (false, true);
    let (mut prober, refusal) = Prober::start();
    if let Some(why) = refusal {
        let what = format!("UDP ports are not probed, because a raw socket is refused: {why}");
        steps.warn("facts", what);
    }
    let (mut contents, mut starts) = (None, JoinSet::<Vec<String>>::new());
    let mut unregistered = BTreeMap::new();
    let begun = Instant::now();
    while !own_program::is_replaced() {
        // The last answers stay while Docker is down, which a full disk may cause.
        if let Ok(storage) = engine.storage(INFO_TIMEOUT).await {
            directories = vec![storage.root];
            directories.extend(storage.has_containerd_store.then(|| CONTAINERD_DATA.into()));
        }
        if let Ok(known) = engine.known_managers().await
            && !known.is_empty()
        {
            known_managers.send_replace(known.clone());
            managers = known;
        }
        if is_due(&mut packages_checked, PACKAGES_EVERY) {
            needs_restart = rpm_needs_restart().await;
        }
        if document.manager
            && !prober.knows_data_path_port()
            && let Ok(settings) = engine.settings().await
        {
            prober.set_data_path_port(settings.port());
        }
        for name in starts
            .try_join_next()
            .and_then(Result::ok)
            .unwrap_or_default()
        {
            steps.did(
                "start-container",
                format!("started container {name}: its overlay network is available again"),
            );
        }
        // A container that is being started does not answer.
        if starts.is_empty()
            && let Ok(listed) = engine.contents(mounts::shared_paths()).await
        {
            if listed
                .containers
                .iter()
                .any(|container| container.has_failed)
            {
                let engine = engine.clone();
                starts.spawn(async move {
                    engine.start_detached_containers().await.unwrap_or_default()
                });
            }
            contents = Some(listed.sanitized());
        }
        let mut mesh = MeshFacts {
            lacks_ipvs: mesh::lacks_ipvs().await,
            unrouted: mesh::unrouted_ports().await,
            ..MeshFacts::default()
        };
        if let Ok(discovery) = engine.discovery().await {
            prober.uses_esp = discovery.is_encrypted;
            // A task is entered a moment after its start, so it must be missing twice.
            let before = std::mem::replace(&mut unregistered, discovery.unregistered);
            let missing = before
                .into_iter()
                .filter(|(task, _)| unregistered.contains_key(task));
            mesh.unregistered = missing.map(|(_, service)| service).collect();
        }
        let data_path_ip = data_path_on_disk(&paths.state.join(DOCKER_STATE));
        let mut facts = MachineFacts {
            disks: disks(&directories),
            authorized_keys: keys.hash(),
            kernel: rustix::system::uname().release().to_string_lossy().into(),
            docker: engine.version().await.ok().flatten(),
            kitc: env!("CARGO_PKG_VERSION").to_owned(),
            mtu: data_path_ip
                .iter()
                .chain(&managers)
                .find_map(|ip| own_address::mtu_toward(*ip)),
            reboot_required: needs_restart || requires_reboot(),
            unused_volume_bytes: volume_mounts.iter().copied().filter_map(room_to_grow).sum(),
            network: Some(prober.facts(data_path_ip)),
            mesh: mesh.sanitized(),
            floating_ip: floating_ip
                .borrow_and_update()
                .map(floating_ip::State::facts),
            contents: contents.clone(),
        };
        let used = facts.disks.iter().map(DiskFacts::percent).max();
        let (group, sent_at) = (document.address.group(), Instant::now());
        let Answers { limits, probes } = send(paths, &managers, group, &facts).await;
        prober.round(&probes, sent_at).await;
        // A new finding does not wait for the next report.
        let network = Some(prober.facts(data_path_ip));
        if std::mem::replace(&mut facts.network, network) != facts.network {
            send(paths, &managers, group, &facts).await;
        }
        if must_prune(used, &limits) && is_due(&mut pruned, PRUNE_EVERY) {
            prune_images(&engine, &mut steps).await;
        }
        if begun.elapsed() < FIRST_REPORTS_FOR && limits.len() < managers.len() {
            sleep(FIRST_REPORTS_EVERY).await;
            continue;
        }
        if was_heard && limits.is_empty() {
            let managers = managers.iter().join(", ");
            let what = format!("no manager accepts the facts at port {PORT}: {managers}");
            steps.warn("facts", what);
        }
        was_heard = !limits.is_empty();
        sleep(FIRST_REPORTS_EVERY).await;
        // The status names a new holder of the floating IP without delay.
        let _ = timeout_at(sent_at + REPORT_EVERY, floating_ip.changed()).await;
    }
}

async fn prune_images(engine: &Engine, steps: &mut Steps<'_>) {
    match engine.prune_images().await {
        Ok(0) => {}
        Ok(bytes) => {
            let what = format!("removed unused images: {} MiB", bytes.div_ceil(1 << 20));
            steps.did("prune-images", what);
        }
        Err(why) => steps.warn("prune-images", format!("cannot remove images: {why}")),
    }
}

/// Returns true at most once in each `interval`.
fn is_due(last: &mut Option<Instant>, interval: Duration) -> bool {
    let is_due = last.is_none_or(|last| last.elapsed() >= interval);
    if is_due {
        *last = Some(Instant::now());
    }
    is_due
}

/// True if the disk is above the limit of each manager that answered. One of them may still have
/// an earlier revision.
fn must_prune(used: Option<u32>, limits: &[Option<u32>]) -> bool {
    let is_exceeded = |limit: &Option<u32>| limit.is_some() && used > *limit;
    !limits.is_empty() && limits.iter().all(is_exceeded)
}

/// Answers of the managers that have stored a report.
#[derive(Default)]
struct Answers {
    /// `prune_images_above` of each.
    limits: Vec<Option<u32>>,
    probes: Vec<(IpAddr, ProbeTargets)>,
}

/// Sends a report to all managers at once.
async fn send(
    paths: &BootPaths,
    managers: &[IpAddr],
    group: &str,
    facts: &MachineFacts,
) -> Answers {
    let (group, facts) = (group.to_owned(), facts.clone());
    let request = NodeRequest::Facts { group, facts };
    let certificates = paths.state.join("swarm/certificates");
    let mut answers = Answers::default();
    for (ip, answer) in ask_managers(managers, None, &certificates, &request, REPORT_TIMEOUT).await
    {
        if let NodeAnswer::Facts {
            prune_images_above,
            probes,
        } = answer
        {
            answers.limits.push(prune_images_above);
            answers.probes.extend(probes.map(|probes| (ip, probes)));
        }
    }
    answers
}

/// Returns the usage of the file systems of these directories, each once.
fn disks(directories: &[PathBuf]) -> Vec<DiskFacts> {
    let existing = directories
        .iter()
        .filter_map(|path| Some((fs::metadata(path).ok()?.dev(), path)));
    existing
        .unique_by(|(device, _)| *device)
        .filter_map(|(_, path)| usage(path))
        .collect()
}

/// True if `needs-restarting` of dnf or yum asks for a reboot. It also exits with 1 after an error,
/// so its text decides.
async fn rpm_needs_restart() -> bool {
    let command = ["env", "LC_ALL=C", "needs-restarting", "-r"];
    let output = output_within(PACKAGES_TIMEOUT, &command).await;
    output.is_ok_and(|it| String::from_utf8_lossy(&it.stdout).contains("Reboot is required"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn images_are_removed_only_above_the_limit_of_all_managers() {
        assert!(must_prune(Some(71), &[Some(70), Some(70)]));
        assert!(!must_prune(Some(70), &[Some(70)]));
        assert!(!must_prune(Some(99), &[Some(70), None]));
        assert!(!must_prune(Some(99), &[]));
        assert!(!must_prune(None, &[Some(0)]));
    }

    #[test]
    fn file_system_is_reported_once_with_the_size_that_df_shows() {
        let directory = tempfile::tempdir().unwrap();
        let (docker, containerd) = (directory.path(), directory.path().join("containerd"));
        fs::create_dir(&containerd).unwrap();
        let found = disks(&[docker.join("missing"), docker.to_owned(), containerd]);
        assert_eq!(found.len(), 1);
        assert_eq!(Path::new(&found[0].path), docker);

        let mut df = std::process::Command::new("df");
        let output = df.arg("-P").arg(docker).output().unwrap().stdout;
        let output = String::from_utf8(output).unwrap();
        let mut words = output.split_whitespace();
        let percent: u32 = words
            .find_map(|word| word.strip_suffix('%')?.parse().ok())
            .unwrap();
        // Other tests write at the same time.
        assert!(found[0].bytes.percent().abs_diff(percent) <= 1, "{output}");
    }
}
