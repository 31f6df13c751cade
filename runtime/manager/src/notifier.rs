//! Notifications: one of the managers runs the script `notify` for each change of the alerts.
//!
//! The Swarm leader sends them. If there is none, or its controller does not answer, the first
//! manager that sees most of the cluster does. The managers exchange the record of what was sent
//! before and after each notification, so another sender repeats nothing.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use itertools::Itertools as _;
use kit_controller::Monitor;
use kit_graph::{Script, Secrets};
use kit_model::{
    ContentHash, Kitc, Leadership, Level, NotifierRank, NotifierState, SentAlerts, Spec,
};
use kit_system::atomic_file;
use kit_system::process::{ScriptError, run_script_with_secrets};
use serde_json::json;

use tokio::time::sleep;

use crate::alerts::{AlertChange, AlertTimers, Observation};
use crate::{Result, ThisManager};

/// Pause between two rounds. The leader lists the machines in each.
const ROUND_EVERY: Duration = Duration::from_secs(10);

/// Timeout of the script.
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum number of alerts in one notification. The others are counted.
const MAX_LINES: usize = 10;

/// Copies in the controller's directory, for a start without a quorum: the record of sent
/// notifications, and the script's secrets by fingerprint. Only root can read them.
const SENT: &str = "notified.json";
const SECRETS: &str = "notify-secrets.json";

/// Maximum size of each copy, in bytes.
const MAX_COPY_BYTES: usize = 4 << 20;

/// Kind of its events.
const EVENT: &str = "notify";

/// Name of the script in messages.
const NAME: &str = "the script `notify`";

struct Notifier {
    manager: ThisManager,
    monitor: Arc<Monitor>,
    timers: AlertTimers,
    /// Secrets of the script, by fingerprint.
    secrets: Secrets,
    /// Content of the file [`SENT`].
    saved: SentAlerts,
}

impl ThisManager {
    /// Takes part in sending notifications.
    pub(crate) async fn notify(self, monitor: Arc<Monitor>) {
        let secrets = atomic_file::read_limited(&self.file(SECRETS), MAX_COPY_BYTES);
        let secrets = secrets
            .ok()
            .and_then(|bytes| Secrets::from_json(&bytes?).ok());
        let saved = atomic_file::read_json(&self.file(SENT), MAX_COPY_BYTES);
        let saved: SentAlerts = saved.ok().flatten().unwrap_or_default();
        let now = self.operator.now().wall;
        monitor.notifier().sent.merge(saved.clone(), now);
        let mut notifier = Notifier {
            manager: self,
            monitor,
            timers: AlertTimers::default(),
            secrets: secrets.unwrap_or_default(),
            saved,
        };
        loop {
            notifier.round(&notifier.manager.committed()).await;
            notifier.save();
            sleep(ROUND_EVERY).await;
        }
    }
}

impl Notifier {
    async fn round(&mut self, spec: &Spec) {
        let secrets = self.secrets_of(spec).await;
        let script = spec.monitoring.notify.as_deref();
        let (Some(script), Some(own)) = (script, spec.ip_of(&self.manager.member)) else {
            // A script that is added later gets its test, and all present problems.
            *self.monitor.notifier() = NotifierState::default();
            return;
        };
        let rank = match self
            .manager
            .operator
            .leadership_at(&self.manager.member)
            .await
        {
            _ if secrets.is_none() => NotifierRank::Unable,
            Leadership::Leader => NotifierRank::Leader,
            Leadership::Follower(_) => NotifierRank::Follower,
            _ => NotifierRank::WithoutLeader,
        };
        self.monitor.notifier().rank = rank;
        let managers = spec.manager_ips();
        let peers = self.monitor.exchange(own, &managers).await;
        let better = better_sender((own, rank), &managers, &peers);
        let (None, Some(secrets)) = (better, secrets) else {
            self.timers = AlertTimers::default();
            self.monitor.notifier().failure = better.and_then(|peer| peer.failure.clone());
            return;
        };
        let mut changes = self.changes(spec, script, rank, peers.len() + 1).await;
        // Keys keep the first address, so that a move neither repeats nor ends an alert.
        for change in &mut changes {
            change.message = spec.moves.in_text(&change.message);
        }
        let failure = self.send(spec, script, &secrets, &changes).await.err();
        let failure = failure.map(|error| format!("{}: {error}", self.manager.member));
        let former = std::mem::replace(&mut self.monitor.notifier().failure, failure.clone());
        if let Some(why) = failure.as_ref().filter(|_| failure != former) {
            self.manager.emit(
                Level::Warn,
                EVENT,
                format!("cannot send a notification: {why}"),
            );
        }
        if failure.is_none() && !changes.is_empty() {
            let now = self.manager.operator.now().wall;
            for change in changes {
                self.monitor
                    .notifier()
                    .sent
                    .record(&change.key, change.problem, now);
            }
            self.monitor.exchange(own, &managers).await;
        }
    }

    /// Observes the cluster, and returns what must be sent. `answering` is a number of managers.
    async fn changes(
        &mut self,
        spec: &Spec,
        script: &Script,
        rank: NotifierRank,
        answering: usize,
    ) -> Vec<AlertChange> {
        let report = match rank {
            NotifierRank::Leader => Some(self.manager.operator.report(Some(spec)).await),
            _ => None,
        };
        let observation = match &report {
            Some(Ok(report)) if report.destroying => return Vec::new(),
            Some(Ok(report)) => match &report.unreachable {
                Some(why) => Observation::Failed(why),
                None if !report.listed => {
                    Observation::Failed("the provider did not list all machines")
                }
                None if report.quorum.is_none() => {
                    Observation::Failed("the Swarm does not report the state of its managers")
                }
                None => Observation::Cluster(report),
            },
            Some(Err(error)) => Observation::Failed(&error.message),
            None if rank == NotifierRank::Follower => Observation::NoController,
            None => Observation::NoLeader {
                answering,
                managers: spec.managers().len(),
            },
        };
        let secrets = script.secrets().into_iter();
        let fingerprints = Vec::from_iter(secrets.map(|name| spec.fingerprints.get(name)));
        let hash = ContentHash::of(&[json!([script, fingerprints]).to_string().as_bytes()]);
        let now = self.manager.operator.now();
        let sent = self.monitor.notifier().sent.clone();
        self.timers.changes(
            (&self.manager.member, hash.as_str()),
            observation,
            &sent,
            now,
        )
    }

    /// Runs the script once for all changes that have a line.
    async fn send(
        &self,
        spec: &Spec,
        script: &Script,
        secrets: &Secrets,
        changes: &[AlertChange],
    ) -> Result<(), ScriptError> {
        let Some((text, body)) = notification(&spec.cluster, changes) else {
            return Ok(());
        };
        let variables = [
            ("KIT_CLUSTER", spec.cluster.clone()),
            ("KIT_MESSAGE", text.clone()),
            ("KIT_JSON", body),
        ];
        run_script_with_secrets(script, NAME, &variables, secrets, SCRIPT_TIMEOUT).await?;
        self.manager.emit(
            Level::Info,
            EVENT,
            format!("sent: {}", text.lines().join(" | ")),
        );
        Ok(())
    }

    /// Returns the secrets of the script by name, and updates their copy. None if one is neither in
    /// the copy nor available from the Swarm.
    async fn secrets_of(&mut self, spec: &Spec) -> Option<Secrets> {
        let (mut by_name, mut by_fingerprint) = (Vec::new(), Vec::new());
        for name in spec
            .monitoring
            .notify
            .iter()
            .flat_map(|script| script.secrets())
        {
            let fingerprint = spec.fingerprints.get(name)?;
            let secret = match self.secrets.get(fingerprint) {
                Some(secret) => secret.clone(),
                None => self.manager.engine.secret(fingerprint).await.ok()??,
            };
            by_name.push((name.to_owned(), secret.clone()));
            by_fingerprint.push((fingerprint.clone(), secret));
        }
        let secrets = Secrets::from_iter(by_fingerprint);
        if secrets != self.secrets {
            // With a full disk, they are only in memory.
            let _ = atomic_file::replace_private(&self.manager.file(SECRETS), &secrets.to_json());
            self.secrets = secrets;
        }
        Some(by_name.into_iter().collect())
    }

    /// Writes the record of sent notifications. After an error, the next round tries again.
    fn save(&mut self) {
        let sent = self.monitor.notifier().sent.clone();
        let path = self.manager.file(SENT);
        if sent != self.saved
            && atomic_file::replace_private(&path, json!(sent).to_string().as_bytes()).is_ok()
        {
            self.saved = sent;
        }
    }
}

/// Returns the manager that sends instead of this one: it has a higher rank, or the same rank and
/// comes first in the file.
fn better_sender<'a>(
    (own, own_rank): (IpAddr, NotifierRank),
    managers: &[IpAddr],
    peers: &'a BTreeMap<IpAddr, NotifierState>,
) -> Option<&'a NotifierState> {
    let rank = |ip: &&IpAddr| match peers.get(ip) {
        _ if **ip == own => Some(own_rank),
        peer => peer.map(|peer| peer.rank),
    };
    // Of equal elements, `max_by_key` returns the last.
    peers.get(managers.iter().rev().max_by_key(rank)?)
}

/// Returns the text and the JSON of a notification. None if no change has a line.
fn notification(cluster: &str, changes: &[AlertChange]) -> Option<(String, String)> {
    let mut entries = changes
        .iter()
        .filter_map(|change| Some((change, change.line()?)));
    let (alerts, mut lines): (Vec<_>, Vec<_>) = entries.by_ref().take(MAX_LINES).unzip();
    if let more @ 1.. = entries.count() {
        lines.push(format!("and {more} more. Run: {}", Kitc::Status));
    }
    let text = lines
        .iter()
        .map(|line| format!("[{cluster}] {line}"))
        .join("\n");
    let body = json!({ "text": text, "cluster": cluster, "alerts": alerts }).to_string();
    (!lines.is_empty()).then_some((text, body))
}

#[cfg(test)]
mod tests {
    use NotifierRank::{Follower, Leader, Unable, WithoutLeader};

    use super::*;

    /// Returns the positions of the managers that send. One without a rank does not answer.
    fn senders(ranks: [Option<NotifierRank>; 3]) -> Vec<usize> {
        let managers = [9, 2, 5].map(|last| IpAddr::from([10, 0, 0, last]));
        let running = || (0..3).filter_map(|index| Some((index, ranks[index]?)));
        let state = |rank| NotifierState {
            rank,
            ..NotifierState::default()
        };
        let sends = |&(own, rank): &(usize, NotifierRank)| {
            let others = running().filter(|(index, _)| *index != own);
            let peers = others.map(|(index, rank)| (managers[index], state(rank)));
            better_sender((managers[own], rank), &managers, &peers.collect()).is_none()
        };
        running().filter(sends).map(|(index, _)| index).collect()
    }

    #[test]
    fn exactly_one_manager_sends() {
        assert_eq!(senders([Some(Follower), Some(Follower), Some(Leader)]), [2]);
        assert_eq!(senders([Some(WithoutLeader), Some(Follower), None]), [1]);
        assert_eq!(
            senders([None, Some(WithoutLeader), Some(WithoutLeader)]),
            [1]
        );
        assert_eq!(senders([Some(Unable), None, Some(WithoutLeader)]), [2]);
    }

    #[test]
    fn many_changes_are_one_short_notification() {
        let change = |number| AlertChange {
            key: format!("not-ready workers.{number}"),
            message: format!("workers.{number} is \"NotReady\""),
            ..AlertChange::default()
        };
        assert_eq!(notification("shop", &[]), None);
        let (text, body) = notification("shop", &Vec::from_iter((1..=40).map(change))).unwrap();
        assert_eq!(text.lines().count(), MAX_LINES + 1);
        assert!(text.ends_with("\n[shop] and 30 more. Run: kitc status"));
        let body: serde_json::Value = serde_json::from_str(&body).unwrap();
        assert_eq!(body["text"], text);
        assert_eq!(body["alerts"][0]["key"], "not-ready workers.1");
    }
}
