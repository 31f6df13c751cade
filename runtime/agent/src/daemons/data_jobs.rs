//! Backups and restores on this member. Each job is a process of its own, so that a repository that
//! hangs delays neither the reports nor the controller.

use std::net::SocketAddr;
use std::process::Stdio;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::select_ok;
use kit_backup::{Cluster, Directories, Error, Job, Member, Message, Outcome, Progress};
use kit_graph::Graph;
use kit_join::{NodeAnswer, NodeRequest, PORT, ask_as_node};
use kit_model::{
    Address, BackupOrder, BootDocument, ClusterUid, Repository, STOP_LEASE, Spec, StateStore as _,
    StopStep, short_size,
};
use kit_swarm::{Engine, ManagerEngine};
use kit_system::AnyError;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::Command;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::boot::state_volume::StateVolume;
use crate::boot::{BootPaths, Steps, document_of, setup, take_backup};
use crate::error::BootError;

/// Pause between two scheduled jobs. Most find nothing to do.
const JOB_EVERY: Duration = Duration::from_secs(30);

/// Timeout of one request to the managers, and the pause before the next.
const ANSWER_WITHIN: Duration = Duration::from_secs(20);
const ASK_AGAIN_AFTER: Duration = Duration::from_secs(2);

pub(super) fn directories(paths: &BootPaths) -> Directories {
    Directories {
        run: paths.run.join("backups"),
        state: paths.state.join("kit/backups"),
        cache: paths.file("backups"),
    }
}

/// Runs a job on this member, until it ends or is `cancelled`.
///
/// # Errors
/// If this machine has no boot document. The outcome has all other errors.
pub async fn run_data_job(
    paths: &BootPaths,
    job: Job,
    progress: Progress<'_>,
    cancelled: impl Future<Output = ()>,
) -> Result<Outcome, BootError> {
    let engine = Engine::at(&paths.socket);
    let managers = Managers {
        paths,
        document: document_of(paths)?,
        engine: engine.clone(),
    };
    Ok(Member::run(
        job,
        engine,
        &managers,
        &directories(paths),
        progress,
        cancelled,
    )
    .await)
}

/// Lets the volume forget a hold once a task runs on it. After an error, the next call does that.
pub(super) async fn note_end_of_hold(paths: &BootPaths, engine: &Engine) {
    let volume = StateVolume::at(&paths.state);
    if volume.is_held() && engine.runs_a_task().await.unwrap_or(false) {
        let _ = volume.set_held(false);
    }
}

/// True if a task on this machine mounts data, or one has had a backup.
pub(super) async fn may_have_data(paths: &BootPaths, engine: &Engine) -> bool {
    !directories(paths).facts().data.is_empty() || engine.has_task_with_data().await.unwrap_or(true)
}

/// Starts scheduled jobs while the cluster `has_repository`. Runs until it is dropped.
pub(super) async fn follow_schedule(
    paths: &BootPaths,
    mut steps: Steps<'_>,
    mut has_repository: watch::Receiver<bool>,
) {
    let mut known = Vec::new();
    while has_repository.wait_for(|it| *it).await.is_ok() {
        let outcome = run_scheduled(paths).await.unwrap_or_else(|error| Outcome {
            failures: vec![format!("cannot run the job: {error}")],
            ..Outcome::default()
        });
        for backup in &outcome.backups {
            let (id, size) = (backup.short_id(), short_size(backup.summary.bytes));
            steps.did(
                "backup",
                format!("took backup {id} of {}: {size}", backup.name),
            );
        }
        for failure in outcome.failures.iter().filter(|it| !known.contains(*it)) {
            steps.warn("backup-failed", failure.clone());
        }
        known = outcome.failures;
        sleep(JOB_EVERY).await;
    }
}

async fn run_scheduled(paths: &BootPaths) -> Result<Outcome, AnyError> {
    let mut command = Command::new("nice");
    command
        .arg(&paths.program)
        .args(["boot", "--data"])
        .arg(&paths.document)
        .envs(setup::environment());
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let (mut input, output) = child
        .stdin
        .take()
        .zip(child.stdout.take())
        .ok_or("it has no pipes")?;
    input
        .write_all(format!("{}\n", serde_json::to_string(&Job::Scheduled)?).as_bytes())
        .await?;
    let mut lines = BufReader::new(output).lines();
    while let Some(line) = lines.next_line().await? {
        if let Message::Done(outcome) = serde_json::from_str(&line)? {
            child.wait().await?;
            return Ok(outcome);
        }
    }
    Err(child.wait().await?.to_string().into())
}

struct Managers<'a> {
    paths: &'a BootPaths,
    document: BootDocument,
    engine: Engine,
}

impl Managers<'_> {
    /// Sends a request to the leader, and repeats it through an election.
    async fn ask(&self, request: &NodeRequest) -> Result<NodeAnswer, Error> {
        let begun = Instant::now();
        loop {
            let why = match timeout(ANSWER_WITHIN, self.ask_once(request))
                .await
                .ok()
                .flatten()
            {
                Some(NodeAnswer::Failed {
                    why,
                    is_temporary: false,
                }) => return Err(Error::Cluster(why)),
                Some(NodeAnswer::Failed { why, .. }) => why,
                Some(answer) => return Ok(answer),
                None => format!("no Swarm leader answers at port {PORT}"),
            };
            if begun.elapsed() > STOP_LEASE {
                return Err(Error::Cluster(why));
            }
            sleep(ASK_AGAIN_AFTER).await;
        }
    }

    async fn ask_once(&self, request: &NodeRequest) -> Option<NodeAnswer> {
        let managers = self
            .engine
            .known_managers()
            .await
            .ok()
            .filter(|it| !it.is_empty())?;
        let certificates = &self.paths.state.join("swarm/certificates");
        let answers = managers.into_iter().map(|ip| {
            Box::pin(async move {
                let answer =
                    ask_as_node(SocketAddr::new(ip, PORT), None, certificates, request).await;
                answer
                    .ok()
                    .filter(|it| *it != NodeAnswer::Refused)
                    .ok_or(())
            })
        });
        Some(select_ok(answers).await.ok()?.0)
    }
}

fn failed(why: impl ToString) -> Error {
    Error::Cluster(why.to_string())
}

#[async_trait(?Send)]
impl Cluster for Managers<'_> {
    async fn order(&self) -> Result<BackupOrder, Error> {
        match self.ask(&NodeRequest::Backups).await? {
            NodeAnswer::Backups(order) => {
                // With only short jobs, no report may ever see a task.
                if !order.is_held {
                    let _ = StateVolume::at(&self.paths.state).set_held(false);
                }
                Ok(*order)
            }
            _ => Err(failed("the leader has sent no settings")),
        }
    }

    async fn stop(&self, service: &str, step: StopStep) -> Result<(), Error> {
        let service = service.to_owned();
        self.ask(&NodeRequest::Stop { service, step })
            .await
            .map(drop)
    }

    async fn swarm_archive(&self) -> Result<(ClusterUid, Vec<u8>), Error> {
        Ok((
            self.document.uid.clone(),
            take_backup(self.paths).await.map_err(failed)?,
        ))
    }

    async fn repository_of(&self, member: Option<&Address>) -> Result<Repository, Error> {
        let read = async {
            let manager =
                ManagerEngine::without_unit(self.engine.clone(), self.document.uid.clone())?;
            let state = manager
                .cluster_state()
                .await?
                .ok_or("the cluster state is missing")?;
            let graph = Graph::from_bytes(&manager.revision(&state.value.revision).await?)?;
            let repository = manager
                .repository(&Spec::from_graph(&graph)?, member)
                .await?;
            Ok::<_, AnyError>(repository.ok_or("the committed revision has no `repository`")?)
        };
        read.await.map_err(failed)
    }
}
