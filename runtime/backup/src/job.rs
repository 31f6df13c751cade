//! Jobs, and their protocol: one [`Job`] as a line of JSON, and a [`Message`] in each line of the
//! answer.

use std::cell::RefCell;
use std::time::Duration;

use async_trait::async_trait;
use kit_model::{Address, BackupOrder, ClusterUid, DataService, Repository, StopStep};
use kit_swarm::{Engine, ServiceDefinition};
use kit_system::file_lock::FileLock;
use kit_system::{atomic_file, private_directory};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::back_up::Round;
use crate::restic::Restic;
use crate::restore::Restore;
use crate::sandbox::Sandbox;
use crate::store::Store;
use crate::{Choice, Directories, Error, Progress, Result, SWARM, StoredBackup, choose};

/// Time in which a cancelled job ends.
const YIELD_WITHIN: Duration = Duration::from_mins(2);

/// Time for a task to start and pass its health check.
const START_WITHIN: Duration = Duration::from_mins(1);

/// Work for one member. Lists of services may have [`SWARM`], which only the leader answers for.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[allow(clippy::large_enum_variant, reason = "a process has one job")]
pub enum Job {
    /// Backups, checks and expiries that are due.
    Scheduled,
    BackUp {
        services: Vec<String>,
    },
    /// Lists the backups of its data, or those of another repository.
    List {
        from: Option<Repository>,
    },
    /// Checks its repositories, and proves the newest backup of these services.
    Check {
        services: Vec<ServiceDefinition>,
    },
    Restore {
        service: ServiceDefinition,
        backup: StoredBackup,
        from: Option<Repository>,
    },
    /// Finds the size of the data of these services. It needs no repository.
    Measure {
        services: Vec<DataService>,
    },
    /// Asks a manager for the repository of a member, which may no longer exist, or of the Swarm.
    RepositoryOf {
        member: Option<Address>,
    },
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Message {
    Progress(String),
    /// The last line.
    Done(Outcome),
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Outcome {
    /// The backups that were taken, listed or proven.
    pub backups: Vec<StoredBackup>,
    pub notes: Vec<String>,
    pub failures: Vec<String>,
    /// Mounts for which a restored backup has no data, by their path in the container.
    pub lacking: Vec<String>,
    /// The answer to [`Job::RepositoryOf`].
    pub repository: Option<Repository>,
    /// The answer to [`Job::Measure`].
    pub bytes: Option<u64>,
    /// True if a [`Job::List`] has failed because the repository does not exist.
    pub lacks_repository: bool,
}

impl Outcome {
    pub(crate) fn fail(&mut self, name: &str, error: &Error) {
        self.failures.push(format!("{name}: {error}"));
    }
}

/// The requests of a job to the cluster. Each call outlasts an election.
#[async_trait(?Send)]
pub trait Cluster {
    async fn order(&self) -> Result<BackupOrder>;

    async fn stop(&self, service: &str, step: StopStep) -> Result<()>;

    /// Takes a backup of the Swarm. Only a manager can do that.
    async fn swarm_archive(&self) -> Result<(ClusterUid, Vec<u8>)>;

    /// Answers [`Job::RepositoryOf`]. Only a manager can do that.
    async fn repository_of(&self, member: Option<&Address>) -> Result<Repository>;
}

/// The machine that a job runs on.
pub struct Member<'a> {
    pub(crate) engine: Engine,
    pub(crate) cluster: &'a dyn Cluster,
    pub(crate) directories: &'a Directories,
    pub(crate) progress: Progress<'a>,
    /// The service that may be stopped.
    pub(crate) stopped: RefCell<Option<String>>,
}

impl Member<'_> {
    /// Runs a job until its end, or until it is `cancelled`. It blocks its thread at times.
    pub async fn run(
        job: Job,
        engine: Engine,
        cluster: &dyn Cluster,
        directories: &Directories,
        progress: Progress<'_>,
        cancelled: impl Future<Output = ()>,
    ) -> Outcome {
        let only_reads = matches!(
            job,
            Job::List { .. } | Job::Measure { .. } | Job::RepositoryOf { .. }
        );
        let progress = &|text: String| {
            if !only_reads {
                let _ = atomic_file::replace_unsynced(&directories.progress(), text.as_bytes());
            }
            progress(text);
        };
        let member = Member {
            engine,
            cluster,
            directories,
            progress,
            stopped: RefCell::default(),
        };
        let (mut outcome, mut locks) = (Outcome::default(), None);
        let is_scheduled = matches!(job, Job::Scheduled);
        let restores = matches!(job, Job::Restore { .. });
        let work = async {
            private_directory::create(&directories.run)?;
            for directory in [&directories.state, &directories.cache] {
                // Its disk may be full.
                let _ = private_directory::create(directory);
            }
            if !only_reads {
                locks = Some(member.lock(is_scheduled).await?);
                Sandbox::remove_leftover(&member.engine).await;
                atomic_file::remove(&directories.scratch())?;
                private_directory::create(&directories.scratch())?;
            }
            member.work(job, &mut outcome).await
        };
        let result = tokio::select! {
            result = Box::pin(work) => result,
            () = cancelled => Err(Error::Cancelled),
            () = member.operator_waits(), if is_scheduled => Err(Error::Busy),
        };
        if let Some(service) = member.stopped.take() {
            // Otherwise the lease ends it.
            let _ = cluster
                .stop(&service, member.end_of_stop(&service, restores))
                .await;
        }
        if locks.is_some() {
            let _ = atomic_file::remove(&directories.scratch());
        }
        match result {
            Err(Error::Busy) if is_scheduled => {}
            result => outcome
                .failures
                .extend(result.err().map(|error| error.to_string())),
        }
        outcome
    }

    /// Returns the last step of a stop. A job that `restores` also ends a locked one, if the data is
    /// whole: either the old or the new one.
    pub(crate) fn end_of_stop(&self, service: &str, restores: bool) -> StopStep {
        match self.directories.exchanging(service).try_exists() {
            Ok(false) if restores => StopStep::Finish,
            _ => StopStep::Cancel,
        }
    }

    /// Takes the lock of all jobs. An operator first takes another one, for which scheduled jobs end.
    async fn lock(&self, is_scheduled: bool) -> Result<Vec<FileLock>> {
        let waits = match is_scheduled {
            true => &[("job.lock", Duration::ZERO)][..],
            false => &[
                ("operator.lock", Duration::from_secs(20)),
                ("job.lock", YIELD_WITHIN),
            ][..],
        };
        let mut locks = Vec::new();
        for (name, time) in waits {
            match FileLock::take(&self.directories.run.join(name), *time).await {
                Err(error) if error.kind() == std::io::ErrorKind::TimedOut => {
                    return Err(Error::Busy);
                }
                lock => locks.push(lock?),
            }
        }
        Ok(locks)
    }

    async fn operator_waits(&self) {
        while !matches!(
            FileLock::try_take(&self.directories.run.join("operator.lock")),
            Ok(None)
        ) {
            sleep(Duration::from_millis(250)).await;
        }
    }

    pub(crate) async fn open<'r>(
        &'r self,
        repository: &'r Repository,
        may_create: bool,
    ) -> Result<Store<'r>> {
        Store::open(
            Restic::new(repository, Some(self.directories), self.progress).await?,
            may_create,
        )
        .await
    }

    async fn own_unless(&self, other: Option<Repository>) -> Result<Repository> {
        match other {
            Some(other) => Ok(other),
            None => Ok(self.cluster.order().await?.repository),
        }
    }

    /// Waits for the tasks that an operator wants to back up. A scheduled job may just have stopped
    /// them.
    async fn order_for(&self, job: &Job) -> Result<BackupOrder> {
        let begun = Instant::now();
        loop {
            let order = self.cluster.order().await?;
            let is_missing = |name: &&String| {
                *name != SWARM && !order.services.iter().any(|it| it.name == **name)
            };
            let Job::BackUp { services } = job else {
                return Ok(order);
            };
            match services.iter().find(is_missing) {
                Some(name) if !order.is_held && begun.elapsed() < START_WITHIN => {
                    (self.progress)(format!("waiting for a running task of {name}"))
                }
                _ => return Ok(order),
            }
            sleep(Duration::from_secs(2)).await;
        }
    }

    async fn work(&self, job: Job, outcome: &mut Outcome) -> Result<()> {
        match job {
            Job::RepositoryOf { member } => {
                outcome.repository = Some(self.cluster.repository_of(member.as_ref()).await?)
            }
            Job::Measure { services } => {
                outcome.bytes = Some(crate::transfer::measure(&self.engine, &services).await?)
            }
            Job::List { from } => {
                let repository = self.own_unless(from).await?;
                let store = self.open(&repository, false).await;
                outcome.lacks_repository = matches!(store, Err(Error::NoRepository(_)));
                outcome.backups = store?.catalog.backups;
            }
            Job::Restore {
                service,
                backup,
                from,
            } => {
                let repository = self.own_unless(from).await?;
                let store = Store::unlisted(
                    Restic::new(&repository, Some(self.directories), self.progress).await?,
                );
                let restore = Restore::new(self, &store, &service, &backup).await?;
                outcome.lacking = restore.lacking();
                outcome.notes = restore.replace_data().await?;
            }
            job => {
                let order = self.order_for(&job).await?;
                for mut round in Round::all(self, &order).await? {
                    let result = match &job {
                        Job::BackUp { services } => round.back_up_now(services, outcome).await,
                        Job::Check { services } => self.check(&mut round, services, outcome).await,
                        _ => round.follow_schedule(outcome).await,
                    };
                    match result {
                        Err(error) if round.is_of_swarm() => outcome.fail(SWARM, &error),
                        result => result?,
                    }
                }
            }
        }
        Ok(())
    }

    async fn check(
        &self,
        round: &mut Round<'_>,
        services: &[ServiceDefinition],
        outcome: &mut Outcome,
    ) -> Result<()> {
        if services.is_empty() && !round.is_of_swarm() {
            return Ok(());
        }
        let store = round.open().await?;
        if let Err(error) = round.check(&store).await {
            outcome.fail(&store.restic.repository.location, &error);
        }
        if round.is_of_swarm() {
            let backup = choose(&store.catalog.backups, SWARM, &Choice::Latest)?[0];
            let archive = store.read(&backup.id, crate::back_up::SWARM_FILE).await?;
            kit_swarm::Backup::from_archive(&archive)
                .map_err(|error| Error::Failed("its verification".to_owned(), error.to_string()))?;
            outcome
                .notes
                .push(format!("{SWARM}: backup {} is intact", backup.short_id()));
            outcome.backups.push(backup.clone());
            return Ok(());
        }
        for service in services {
            let proof = async {
                for backup in choose(&store.catalog.backups, &service.data.name, &Choice::Latest)? {
                    let proven = Restore::new(self, &store, service, backup)
                        .await?
                        .prove()
                        .await?;
                    outcome.notes.push(format!(
                        "{}: backup {} {proven}",
                        backup.name,
                        backup.short_id()
                    ));
                    outcome.backups.push(backup.clone());
                }
                Ok(())
            };
            let result = proof.await;
            round.note_proof(&service.data.name, &result)?;
            if let Err(error) = result {
                outcome.fail(&service.data.name, &error);
            }
        }
        Ok(())
    }
}
