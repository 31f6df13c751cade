//! Reports of a node's facts to all managers, the probes that they order, the removal of unused
//! images, fencing, and the start of containers that a drain has left without their network.

mod collector;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use itertools::Itertools as _;
use kit_join::{NodeAnswer, NodeRequest, PORT, ask_managers};
use kit_model::{BootDocument, DiskFacts, MachineFacts, ProbeTargets};
use kit_swarm::Engine;
use kit_system::event_log::EventSink;
use kit_system::{atomic_file, own_program};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use self::collector::Collector;
use super::operator_keys::OperatorKeys;
use super::{data_jobs, fencing, images, transfers};
use crate::boot::package_guards::{self, EngineState};
use crate::boot::{BootPaths, Steps, document_of};
use crate::effects::Effects;
use crate::error::BootError;
use crate::traffic::floating_ip::{self, Keepalived};
use crate::traffic::{Sender, Traffic};

/// Name of the unit with `kitc boot --facts`.
pub(crate) const UNIT: &str = "kit-facts";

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

/// Orders of the managers that other tasks carry out.
#[derive(Default)]
struct Orders {
    backups: watch::Sender<bool>,
    transfer: watch::Sender<bool>,
    images: images::Images,
}

/// Reports the facts of this machine to all managers and its traffic to the leader, until its `kitc`
/// is replaced.
///
/// # Errors
/// If this machine has no boot document.
pub async fn report_facts(paths: BootPaths, events: Arc<dyn EventSink>) -> Result<(), BootError> {
    let document = document_of(&paths)?;
    let (known_managers, managers) = watch::channel(document.manager_ips.clone());
    let steps = || Steps::new(&document.address, &*events);
    let keys = OperatorKeys::default();
    let (effects, engine) = (Effects::new(), Engine::at(&paths.socket));
    let keepalived = paths.keepalived();
    let (order_ip, wanted_ip) = watch::channel(None);
    let (report_ip, ip_state) = watch::channel(Vec::new());
    let orders = Orders::default();
    let (has_repository, has_transfer) = (orders.backups.subscribe(), orders.transfer.subscribe());
    let warn = |why| steps().warn("floating-ip", why);
    tokio::select! {
        () = send_facts(&paths, &document, steps(), &known_managers, (&keys, &effects), ip_state, &orders) => {}
        () = data_jobs::follow_schedule(&paths, steps(), has_repository) => {}
        () = follow_traffic(&paths, steps(), &managers, (&keys, &effects), &keepalived, &order_ip, &orders) => {}
        () = orders.images.follow(&paths, &managers) => {}
        () = transfers::follow(&paths, steps(), &managers, has_transfer) => {}
        () = fencing::follow(&paths, steps(), &managers) => {}
        () = effects.run(&engine, &paths.program) => {}
        () = keepalived.follow(wanted_ip, &report_ip, warn) => {}
    }
    Ok(())
}

/// Runs until it is dropped.
async fn follow_traffic(
    paths: &BootPaths,
    steps: Steps<'_>,
    managers: &watch::Receiver<Vec<IpAddr>>,
    (keys, effects): (&OperatorKeys, &Effects),
    keepalived: &Keepalived,
    floating_ip: &watch::Sender<Option<floating_ip::Wanted>>,
    orders: &Orders,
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
                failed_probe: effects.facts().worst_failure(),
            };
            let error = traffic.step(&sender).await.err().map(|it| it.to_string());
            if let Some(why) = error.as_ref().filter(|_| error != failure) {
                steps.warn("readiness", why.clone());
            }
            failure = error;
            floating_ip.send_replace(traffic.floating_ip());
            orders.transfer.send_replace(traffic.has_transfer);
            orders.images.ordered.send_replace(traffic.pulls.clone());
            if let Some(wanted) = traffic.authorized_keys.take()
                && let Err(why) = keys.follow(paths, &wanted).await
            {
                steps.warn(
                    "authorized-keys",
                    format!("cannot update the SSH keys: {why}"),
                );
            }
            let port = traffic.open_port();
            if saved.replace(port.clone()).as_ref() != Some(&port) {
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
    (keys, effects): (&OperatorKeys, &Effects),
    mut floating_ip: watch::Receiver<Vec<floating_ip::State>>,
    orders: &Orders,
) {
    let engine = Engine::at(&paths.socket);
    let mut collector = Collector::start(paths, document, &engine, effects, &steps);
    let mut findings = effects.changes();
    // An upgrade of `kitc` starts this process again, and does not repeat the boot.
    package_guards::apply(EngineState::MayRun, &steps).await;
    let (mut pruned, mut was_heard) = (None, true);
    let begun = Instant::now();
    let mut image_report = orders.images.report.subscribe();
    while !own_program::is_replaced() {
        if let Ok(known) = engine.known_managers().await
            && !known.is_empty()
        {
            known_managers.send_replace(known);
        }
        let managers = known_managers.borrow().clone();
        findings.mark_unchanged();
        let mut facts = collector.facts(&managers, &mut steps).await;
        facts.authorized_keys = keys.hash();
        let states = floating_ip.borrow_and_update().clone();
        let mut ips = states.into_iter().map(floating_ip::State::facts);
        (facts.floating_ip, facts.other_floating_ips) = (ips.next(), ips.collect());
        let used = facts.disks.iter().map(DiskFacts::percent).max();
        if let Some(contents) = &mut facts.contents {
            contents
                .images
                .clone_from(&image_report.borrow_and_update());
        }
        let (group, sent_at) = (document.address.group(), Instant::now());
        let Answers {
            limits,
            probes,
            has_repository,
        } = send(paths, &managers, group, &facts).await;
        data_jobs::note_end_of_hold(paths, &engine).await;
        // Most slots have no data, and would only keep the leader busy.
        let is_member = document.address.slot().is_none();
        orders.backups.send_replace(
            has_repository && (is_member || data_jobs::may_have_data(paths, &engine).await),
        );
        // A new finding does not wait for the next report.
        let network = Some(collector.probe(&probes, sent_at).await);
        if std::mem::replace(&mut facts.network, network) != facts.network {
            send(paths, &managers, group, &facts).await;
        }
        if must_prune(used, &limits) && is_due(&mut pruned, PRUNE_EVERY) {
            images::prune(paths, &managers, &mut steps).await;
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
        tokio::select! {
            () = sleep_until(sent_at + REPORT_EVERY) => {}
            // The status names a new holder of a floating IP, or a failed probe, without delay.
            _ = floating_ip.changed() => {}
            _ = findings.changed() => {}
            // A drain may wait for this pull.
            _ = image_report.changed() => {}
        }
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
    has_repository: bool,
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
            has_repository,
        } = answer
        {
            answers.has_repository |= has_repository;
            answers.limits.push(prune_images_above);
            answers.probes.extend(probes.map(|probes| (ip, probes)));
        }
    }
    answers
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
}
