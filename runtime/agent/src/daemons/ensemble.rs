//! Ensemble of a machine, such as etcd: runs it with its data on the member's volume,
//! checks its health, and reports to the Swarm leader.
//!
//! The leader answers each report with orders: the other members, the scripts, and the member that
//! this machine must remove from the ensemble.

use std::io;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use itertools::Itertools as _;
use kit_graph::Secrets;
use kit_model::{
    Address, BootDocument, BootInstant, EnsembleOrders, EnsembleReport, EnsembleScripts,
    Generation, Kitc, Membership,
};
use kit_system::atomic_file;
use kit_system::clock::{Clock as _, SystemClock};
use kit_system::event_log::EventSink;
use kit_system::mounts::is_mounted;
use kit_system::process::{ErrorOutput, LastLine, ProcessGroup};
use serde::{Deserialize, Serialize};
use thiserror::Error;
use tokio::process::Command;
use tokio::time::{Instant, sleep, timeout};

use crate::boot::join::JoinAttempts;
use crate::boot::state_volume::StateVolume;
use crate::boot::{BootPaths, JOIN_TIMEOUT, Steps, document_of};
use crate::error::{BootError, ErrorKind, ResultExt as _};
use crate::units::{RestartUntil, SupervisedUnit, UnitEvents};

/// Name of the unit with `kitc boot --service`.
pub(crate) const UNIT: &str = "kit-service";

/// Environment of all scripts, in the directory of the boot document.
const ENVIRONMENT: &str = "service.env";

/// Progress of the member, among Kit's own files on its volume.
const PROGRESS: &str = "kit/service.json";

/// Maximum size of this file, in bytes: it has the scripts.
const MAX_PROGRESS_BYTES: usize = 1 << 20;

/// Interval between reports to the leader, and before the server is healthy.
const REPORT_EVERY: Duration = Duration::from_secs(5);
const STARTING_REPORT_EVERY: Duration = Duration::from_secs(1);

/// Timeout of the script `health`.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(10);

/// Time for which an end of the server explains a failed health check.
const ENDED_RECENTLY: Duration = Duration::from_secs(60);

/// Time without an answer from a manager after which a former member starts with its last orders.
/// An election takes at most half a minute.
const LAST_ORDERS_AFTER: Duration = Duration::from_secs(60);

/// Runs a script with the environment file, in the data directory. User data and systemd start it
/// with different umasks, and some without `HOME`.
const WITH_ENVIRONMENT: &str =
    r#"umask 022; set -a; HOME=${HOME:-/root}; . "$0"; set +a; cd "$KIT_DATA" && exec "$@""#;

/// Progress of a member.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Progress {
    /// Generation of the machine that got the orders.
    generation: Generation,
    /// Last orders.
    orders: EnsembleOrders,
    /// True once the server may run on this volume.
    may_run: bool,
    /// True if the member joined a running ensemble.
    joins: bool,
    /// True once `promote` succeeded.
    promoted: bool,
    /// Generation of the machine on which the server was healthy. It keeps its scripts `run` and
    /// `health`: other ones may be wrong, and come with a new machine.
    healthy_on: Option<Generation>,
}

/// Files and identity of the ensemble.
struct Member<'a> {
    document: &'a BootDocument,
    paths: &'a BootPaths,
    data: PathBuf,
}

impl Member<'_> {
    fn progress(&self) -> io::Result<Option<Progress>> {
        atomic_file::read_json(&self.data.join(PROGRESS), MAX_PROGRESS_BYTES)
    }

    /// Saves the progress, and the scripts with their environment.
    fn save(&self, progress: &Progress) -> io::Result<()> {
        atomic_file::replace_private(&self.data.join(PROGRESS), &serde_json::to_vec(progress)?)?;
        let orders = &progress.orders;
        let environment: String = self
            .variables(progress)
            .iter()
            .map(|(name, value)| format!("{name}=\"{value}\"\n"))
            .collect();
        atomic_file::replace(&self.paths.file(ENVIRONMENT), environment.as_bytes())?;
        for name in EnsembleScripts::NAMES {
            let Some(script) = orders.scripts.get(name) else {
                continue;
            };
            if matches!(name, "run" | "health")
                && progress.healthy_on == Some(self.document.generation)
            {
                continue;
            }
            let rendered = script
                .render("", &Secrets::default())
                .map_err(|why| io::Error::other(why.to_string()))?;
            atomic_file::replace_private(&self.script(name), rendered.script.as_bytes())?;
        }
        Ok(())
    }

    /// Returns the variables for the scripts. No value has a character with a meaning in double
    /// quotes.
    fn variables(&self, progress: &Progress) -> [(&'static str, String); 6] {
        let orders = &progress.orders.membership;
        let members = orders
            .members
            .iter()
            .map(|(id, ip)| format!("{id}={ip}"))
            .join(" ");
        let joins = if progress.may_run {
            progress.joins
        } else {
            !orders.is_member
        };
        [
            ("KIT_CLUSTER", self.document.uid.to_string()),
            (
                "KIT_ID",
                self.document
                    .address
                    .within_group()
                    .unwrap_or_default()
                    .to_owned(),
            ),
            ("KIT_IP", orders.ip.to_string()),
            ("KIT_DATA", self.data.display().to_string()),
            ("KIT_MEMBERS", members),
            (
                "KIT_STATE",
                if joins { "existing" } else { "new" }.to_owned(),
            ),
        ]
    }

    fn script(&self, name: &str) -> PathBuf {
        self.paths.file(&format!("service-{name}"))
    }

    /// Returns the command line of a script, if the ensemble has it.
    fn command(&self, orders: &EnsembleOrders, name: &str) -> Option<Vec<String>> {
        let text = &orders.scripts.get(name)?.text;
        let (shell, _) = kit_graph::shell_of(text).ok()?;
        Some(command_line(
            &self.paths.file(ENVIRONMENT),
            shell.program(),
            &self.script(name),
        ))
    }

    /// Runs a script until it ends. An ensemble without it has nothing to do.
    async fn run(
        &self,
        orders: &EnsembleOrders,
        name: &'static str,
        variables: &[(&str, String)],
    ) -> Result<(), StepError> {
        let Some(line) = self.command(orders, name) else {
            return Ok(());
        };
        let mut command = Command::new(&line[0]);
        command
            .args(&line[1..])
            .envs(variables.iter().map(|(name, value)| (name, value)));
        command
            .stdin(Stdio::null())
            .stderr(Stdio::piped())
            .process_group(0);
        let mut child = command
            .spawn()
            .map_err(|error| StepError::Io(name, error))?;
        let group = ProcessGroup::of(&child);
        let errors = child.stderr.take().map(ErrorOutput::copy);
        let limit = if name == "health" {
            HEALTH_TIMEOUT
        } else {
            Membership::SCRIPT_TIMEOUT
        };
        let result = timeout(limit, child.wait()).await;
        // A child of the script must not change the members later.
        drop(group);
        let last_line = LastLine::read(errors);
        match result {
            Ok(Ok(status)) if status.success() => Ok(()),
            Ok(Ok(status)) => Err(StepError::Failed(name, status, last_line.await)),
            Ok(Err(error)) => Err(StepError::Io(name, error)),
            Err(_) => Err(StepError::Timeout(name, limit, last_line.await)),
        }
    }
}

/// Reason why a step of the ensemble fails. Errors of a script begin with its name.
#[derive(Debug, Error)]
enum StepError {
    #[error("cannot run the script `{0}`: {1}")]
    Io(&'static str, #[source] io::Error),
    #[error("the script `{0}` failed: {1}{2}")]
    Failed(&'static str, ExitStatus, LastLine),
    #[error("the script `{}` did not end within {} s{}", .0, .1.as_secs(), .2)]
    Timeout(&'static str, Duration, LastLine),
    #[error("waiting until a manager confirms that it joins the ensemble")]
    NoOrders,
    #[error("cannot write to its volume: {0}")]
    Save(#[source] io::Error),
    #[error("joining the ensemble; {0}")]
    Joining(#[source] Box<Self>),
    /// The server ended a short time ago, with this event.
    #[error("{0}")]
    Ended(String),
}

/// True if orders may still change the members of the ensemble.
fn are_new(received_at: Option<BootInstant>) -> bool {
    received_at.is_some_and(|at| SystemClock.now().since(at) < Membership::VALID_FOR)
}

fn command_line(environment: &Path, shell: &str, script: &Path) -> Vec<String> {
    let word = |path: &Path| path.display().to_string();
    [
        "sh",
        "-c",
        WITH_ENVIRONMENT,
        &word(environment),
        shell,
        &word(script),
    ]
    .map(str::to_owned)
    .into()
}

/// Gets the first orders from the leader, and saves them for the scripts. Returns the variables
/// of these.
pub(crate) async fn prepare(
    document: &BootDocument,
    paths: &BootPaths,
    steps: &Steps<'_>,
) -> Result<Vec<(&'static str, String)>, BootError> {
    let what = "cannot prepare the ensemble";
    let member = Member {
        document,
        paths,
        data: paths.state.clone(),
    };
    let former = member.progress().context(ErrorKind::SetupFailed, what)?;
    let generation = document.generation;
    let join_attempts = JoinAttempts::required(document, &paths.document)?;
    let report = EnsembleReport {
        generation,
        failure: Some("the machine is booting".to_owned()),
        removed: None,
    };
    let begun = Instant::now();
    steps.is(
        "boot-service",
        "waiting for the members of the ensemble from a manager",
    );
    let time_limit = if former.is_some() {
        LAST_ORDERS_AFTER
    } else {
        JOIN_TIMEOUT
    };
    let orders = loop {
        if let Some((orders, _)) = join_attempts.report_ensemble(&report).await {
            break Some(orders);
        }
        if begun.elapsed() > time_limit {
            break None;
        }
        sleep(STARTING_REPORT_EVERY).await;
    };
    let progress = match (former, orders) {
        (Some(former), Some(orders)) => Progress {
            generation,
            orders,
            ..former
        },
        (Some(former), None) => former,
        (None, Some(orders)) => Progress {
            generation,
            orders,
            may_run: false,
            joins: false,
            promoted: false,
            healthy_on: None,
        },
        (None, None) => {
            let why = format!(
                "no manager sent its orders within {} s",
                time_limit.as_secs()
            );
            return Err(
                BootError::new(ErrorKind::SetupFailed, why).with_help(format!(
                    "run `{}` on a manager to see the state of this machine",
                    Kitc::Status
                )),
            );
        }
    };
    member
        .save(&progress)
        .context(ErrorKind::SetupFailed, what)?;
    Ok(member.variables(&progress).into())
}

/// Runs the ensemble of this machine, and reports its health, until it is `interrupted`.
///
/// # Errors
/// If this machine has no such ensemble, or its volume cannot be read.
pub async fn run_ensemble(
    paths: &BootPaths,
    events: Arc<dyn EventSink>,
    interrupted: impl Future<Output = ()>,
) -> Result<(), BootError> {
    let document = document_of(paths)?;
    let data = document
        .data
        .clone()
        .ok_or("this machine has no ensemble")
        .with_kind(ErrorKind::File)?;
    let member = Member {
        document: &document,
        paths,
        data: data.into(),
    };
    let reporter = UnitEvents {
        events,
        address: Some(document.address.clone()),
    };
    let join_attempts = JoinAttempts::required(&document, &paths.document)?;
    let mut running = None;
    let keep = member.keep(join_attempts, &reporter, &mut running);
    let result = tokio::select! {
        result = keep => result.with_kind(ErrorKind::File),
        () = interrupted => Ok(()),
    };
    if let Some(running) = running.take() {
        SupervisedUnit::stop(running).await;
    }
    result
}

impl Member<'_> {
    async fn keep(
        &self,
        mut join_attempts: JoinAttempts,
        reporter: &UnitEvents,
        running: &mut Option<SupervisedUnit>,
    ) -> io::Result<()> {
        // After a reboot, the volume may not be mounted yet.
        let mut progress = loop {
            let is_mounted = !self.document.has_volume || is_mounted(&self.data)?;
            if is_mounted
                && StateVolume::at(&self.data).belongs_to(self.document)
                && let Some(progress) = self.progress()?
            {
                break progress;
            }
            sleep(STARTING_REPORT_EVERY).await;
        };
        if progress.generation == self.document.generation {
            join_attempts.follow(&progress.orders);
        }
        let mut removed = None;
        let mut received_at = None;
        let keys = super::operator_keys::OperatorKeys::default();
        loop {
            if let Err(why) = keys
                .follow(self.paths, &progress.orders.authorized_keys)
                .await
            {
                reporter.warn(
                    "authorized-keys",
                    format!("cannot update the SSH keys: {why}"),
                );
            }
            let failure = self
                .next_step(&mut progress, received_at, running, reporter)
                .await
                .err()
                .map(|error| error.to_string());
            if let Some((address, member)) = progress.orders.membership.remove.clone() {
                let order = Some((address.clone(), member.since));
                if are_new(received_at) && removed != order {
                    match self.remove(&progress.orders, &address, member.ip).await {
                        Ok(()) => removed = order,
                        Err(why) => reporter.warn(
                            "service",
                            format!("cannot remove {address} from the ensemble: {why}"),
                        ),
                    }
                }
            }
            let is_starting = failure.is_some();
            let report = EnsembleReport {
                generation: self.document.generation,
                failure,
                removed: removed.clone(),
            };
            if let Some((orders, sent_at)) = join_attempts.report_ensemble(&report).await {
                received_at = Some(sent_at);
                join_attempts.follow(&orders);
                let next = Progress {
                    generation: self.document.generation,
                    orders,
                    ..progress.clone()
                };
                if next.orders != progress.orders || next.generation != progress.generation {
                    // The volume may be full. The next orders are saved again.
                    match self.save(&next) {
                        Ok(()) => progress = next,
                        Err(error) => reporter.warn(
                            "service",
                            format!("cannot save the orders of the managers: {error}"),
                        ),
                    }
                }
            }
            sleep(if is_starting {
                STARTING_REPORT_EVERY
            } else {
                REPORT_EVERY
            })
            .await;
        }
    }

    /// Joins and starts the server, then checks its health. Returns the reason if it is not
    /// healthy yet.
    async fn next_step(
        &self,
        progress: &mut Progress,
        received_at: Option<BootInstant>,
        running: &mut Option<SupervisedUnit>,
        reporter: &UnitEvents,
    ) -> Result<(), StepError> {
        // A step counts only once it is saved.
        let record = |progress: &mut Progress, step: &dyn Fn(&mut Progress)| {
            let mut next = progress.clone();
            step(&mut next);
            self.save(&next).map_err(StepError::Save)?;
            *progress = next;
            Ok::<_, StepError>(())
        };
        if !progress.may_run {
            let joins = !progress.orders.membership.is_member;
            if joins {
                if !are_new(received_at) {
                    return Err(StepError::NoOrders);
                }
                self.run(&progress.orders, "join", &[]).await?;
            }
            record(progress, &|next| (next.may_run, next.joins) = (true, joins))?;
        }
        let ensemble = running.get_or_insert_with(|| {
            let line = self.command(&progress.orders, "run").unwrap_or_default();
            SupervisedUnit::start("service", line, RestartUntil::Stopped, reporter.clone())
        });
        if progress.joins && !progress.promoted {
            self.run(&progress.orders, "promote", &[])
                .await
                .map_err(|error| StepError::Joining(Box::new(error)))?;
            record(progress, &|next| next.promoted = true)?;
        }
        if let Err(why) = self.run(&progress.orders, "health", &[]).await {
            // An end of the server is the better reason.
            return Err(ensemble
                .exit_within(ENDED_RECENTLY)
                .map_or(why, StepError::Ended));
        }
        if progress.healthy_on != Some(self.document.generation) {
            record(progress, &|next| {
                next.healthy_on = Some(self.document.generation)
            })?;
        }
        Ok(())
    }

    async fn remove(
        &self,
        orders: &EnsembleOrders,
        address: &Address,
        ip: std::net::IpAddr,
    ) -> Result<(), StepError> {
        let id = address.within_group().unwrap_or_default().to_owned();
        self.run(
            orders,
            "remove",
            &[("KIT_REMOVE_ID", id), ("KIT_REMOVE_IP", ip.to_string())],
        )
        .await
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::collections::BTreeMap;
    use std::fs;
    use std::net::IpAddr;

    use async_trait::async_trait;
    use kit_join::{Answer, JoinHandler, Rejected, Request, serve};
    use kit_model::{
        BootReport, EnsembleMember, EnsembleStage, JoinCredentials, Membership, SwarmPin, Ticket,
        TicketKey,
    };
    use kit_system::event_log::EventRecord;
    use parking_lot::Mutex;

    use super::*;
    use crate::boot::join::tests::{ip, listen};
    use crate::certificates::write_certificates;

    struct NoEvents;

    impl EventSink for NoEvents {
        fn event(&self, _: &EventRecord) {}
    }

    /// A Swarm leader that gives these orders, and keeps the last report.
    struct Leader {
        orders: EnsembleOrders,
        last: Mutex<Option<EnsembleReport>>,
    }

    #[async_trait]
    impl JoinHandler for Leader {
        async fn answer(&self, request: Request, _: IpAddr) -> Answer {
            if let Some(BootReport::Ensemble(report)) = request.found {
                *self.last.lock() = Some(report);
            }
            Answer::Orders {
                orders: Box::new(self.orders.clone()),
            }
        }

        fn rejected(&self, _: IpAddr, _: Rejected) {}
    }

    fn orders(pin: SwarmPin) -> EnsembleOrders {
        let script = |name: &str| {
            format!(
                r#""{name}": {{"$script": {{"text": "echo {name} $KIT_ID $KIT_STATE $KIT_REMOVE_ID >>$KIT_DATA/log"}}}}"#
            )
        };
        let run = r#""run": {"$script": {"text": "echo run $KIT_MEMBERS >>$KIT_DATA/log; exec sleep 600"}}"#;
        let health = r#""health": {"$script": {"text": "grep -q promote $KIT_DATA/log"}}"#;
        let scripts = ["join", "promote", "remove"].map(script).join(", ");
        let member = |last: u8| (format!("e{last}"), IpAddr::from([10, 0, 0, last]));
        EnsembleOrders {
            authorized_keys: Vec::new(),
            membership: Membership {
                ip: [10, 0, 0, 2].into(),
                members: BTreeMap::from([member(1), member(2)]),
                is_member: false,
                remove: Some((
                    "store.e3".into(),
                    EnsembleMember {
                        ip: [10, 0, 0, 3].into(),
                        since: Generation(1),
                        stage: EnsembleStage::Joined,
                        removed_by: None,
                    },
                )),
            },
            scripts: serde_json::from_str(&format!("{{{run}, {health}, {scripts}}}")).unwrap(),
            managers: vec![ip(100)],
            pin,
        }
    }

    #[test]
    fn scripts_have_the_same_environment_on_all_machines() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        fs::write(
            path("env"),
            format!("KIT_DATA=\"{}\"\n", directory.path().display()),
        )
        .unwrap();
        fs::write(path("run"), "umask; pwd; echo $HOME").unwrap();
        // As cloud-init runs user data.
        let mut command = std::process::Command::new("sh");
        command
            .args(["-c", "umask 077; exec \"$@\"", "sh"])
            .env_remove("HOME")
            .current_dir("/");
        let output = command
            .args(command_line(&path("env"), "sh", &path("run")))
            .output()
            .unwrap();
        let expected = format!("0022\n{}\n/root\n", directory.path().display());
        assert_eq!(String::from_utf8(output.stdout).unwrap(), expected);
    }

    #[tokio::test]
    async fn new_member_joins_once_and_follows_orders() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        let pin = write_certificates(directory.path());
        let leader = Arc::new(Leader {
            orders: orders(pin.clone()),
            last: Mutex::default(),
        });
        let serving = tokio::spawn(serve(
            listen(ip(100)).await,
            directory.path().to_owned(),
            Arc::clone(&leader) as _,
        ));

        let (uid, address, generation) = ("u".into(), Address::from("store.e2"), Generation(4));
        let ticket = Ticket::of(&TicketKey::new([1; 32]), &uid, &address, generation);
        let document = BootDocument {
            uid,
            address,
            generation,
            revision: "sha256:1".into(),
            manager: false,
            manager_ips: vec![ip(100)],
            seed: false,
            has_volume: false,
            new_node: false,
            data: Some(path("data").display().to_string()),
            disk: None,
            data_disk: None,
            spot: false,
            maintenance: None,
            restores: false,
            docker_version: None,
            docker_source: None,
            creation: None,
            health: false,
            join: Some(Box::new(JoinCredentials {
                host_name: None,
                ticket,
                pin: pin.clone(),
            })),
        };
        fs::create_dir_all(path("data/kit")).unwrap();
        fs::write(path("boot.json"), serde_json::to_vec(&document).unwrap()).unwrap();
        let record = kit_planner::VolumeRecord {
            uid: document.uid.clone(),
            address: document.address.clone(),
            node: None,
            discarded_by: None,
        };
        StateVolume::at(&path("data")).write(&record).unwrap();
        let paths = BootPaths::in_directory(directory.path());
        let member = Member {
            document: &document,
            paths: &paths,
            data: path("data"),
        };
        let progress = Progress {
            generation,
            orders: orders(pin),
            may_run: false,
            joins: false,
            promoted: false,
            healthy_on: None,
        };
        member.save(&progress).unwrap();

        // Saved orders start no join: another member may have removed this one since.
        let reporter = UnitEvents {
            events: Arc::new(NoEvents),
            address: None,
        };
        let step = member
            .next_step(&mut progress.clone(), None, &mut None, &reporter)
            .await;
        assert_matches!(step, Err(StepError::NoOrders));

        let is_done = || async {
            let removed = Some((Address::from("store.e3"), Generation(1)));
            let is_last =
                |report: &EnsembleReport| report.failure.is_none() && report.removed == removed;
            while !leader.last.lock().as_ref().is_some_and(is_last) {
                sleep(Duration::from_millis(20)).await;
            }
        };
        // The second start continues with the data.
        for _ in 0..2 {
            *leader.last.lock() = None;
            timeout(
                Duration::from_secs(30),
                run_ensemble(&paths, Arc::new(NoEvents), is_done()),
            )
            .await
            .unwrap()
            .unwrap();
        }
        serving.abort();
        let log = fs::read_to_string(path("data/log")).unwrap();
        let mut lines: Vec<&str> = log.lines().map(str::trim_end).collect();
        // The ensemble runs while `promote` does.
        lines[1..3].sort_unstable();
        let run = "run e1=10.0.0.1 e2=10.0.0.2";
        let removes = "remove e2 existing e3";
        assert_eq!(
            lines,
            [
                "join e2 existing",
                "promote e2 existing",
                run,
                removes,
                run,
                removes
            ]
        );
    }
}
