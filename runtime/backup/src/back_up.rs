//! Backups of a member, and the upkeep of their repository.

use std::time::Duration;

use itertools::Itertools as _;
use kit_model::{BackupOrder, BackupSummary, Consistency, DataService, Repository, Timestamp};
use tokio::time::timeout;

use crate::catalog::service_and_slot;
use crate::labels::{CHECK, LOAD, Method, shell};
use crate::ledger::{Ledger, OF_DATA, OF_SWARM, has_passed};
use crate::places::{Places, has_data_per_slot, tasks_of, text};
use crate::restic::{DATABASE_PATIENCE, PATIENCE};
use crate::sandbox::{TaskContext, client, host_option};
use crate::staging::INSIDE_PREFIX;
use crate::stop::Stop;
use crate::store::{CHECK_PARTS, Saved, Store};
use crate::{Error, Member, Outcome, Result, SWARM, StoredBackup, blocking, databases, now};

/// File of a backup of the Swarm.
pub(crate) const SWARM_FILE: &str = "swarm.tar";

/// A check follows each tenth backup, and runs at least daily.
const BACKUPS_PER_CHECK: u32 = 10;
const CHECK_AT_LEAST_EVERY: Duration = Duration::from_hours(24);

/// Longest pause after the repository has not answered. Such an attempt disturbs no service.
const OPEN_AT_LEAST_EVERY: Duration = Duration::from_mins(5);

/// Something to back up.
struct Source<'a> {
    name: String,
    settings: String,
    /// `None` for the Swarm.
    service: Option<&'a DataService>,
}

/// Work on one repository, with its ledger.
pub(crate) struct Round<'a> {
    member: &'a Member<'a>,
    order: &'a BackupOrder,
    repository: &'a Repository,
    file: &'static str,
    ledger: Ledger,
    sources: Vec<Source<'a>>,
}

impl<'a> Round<'a> {
    /// Returns the rounds of a member: that of the Swarm if it leads, and that of its data.
    pub(crate) async fn all(member: &'a Member<'a>, order: &'a BackupOrder) -> Result<Vec<Self>> {
        let mut rounds = Vec::new();
        if let Some(swarm) = &order.swarm {
            let mut round = Self::new(member, order, &swarm.repository, OF_SWARM);
            round.sources.push(Source {
                name: SWARM.to_owned(),
                settings: swarm.layout.clone(),
                service: None,
            });
            rounds.push(round);
        } else {
            // Another leader writes to that repository now.
            member.directories.save(OF_SWARM, None)?;
        }
        let mut round = Self::new(member, order, &order.repository, OF_DATA);
        if !order.is_held && !order.services.is_empty() {
            round.find_sources().await?;
        }
        rounds.push(round);
        Ok(rounds)
    }

    fn new(
        member: &'a Member<'a>,
        order: &'a BackupOrder,
        repository: &'a Repository,
        file: &'static str,
    ) -> Self {
        let known = member
            .directories
            .ledger(file)
            .filter(|it| it.location == repository.location);
        let ledger = known.unwrap_or_else(|| Ledger::new(&repository.location));
        Self {
            member,
            order,
            repository,
            file,
            ledger,
            sources: Vec::new(),
        }
    }

    async fn find_sources(&mut self) -> Result<()> {
        let engine = &self.member.engine;
        let containers = engine.containers().await?;
        for service in &self.order.services {
            let names = match has_data_per_slot(service) {
                false => vec![service.name.clone()],
                true if service.is_idle => self
                    .ledger
                    .names
                    .get(&service.name)
                    .cloned()
                    .unwrap_or_default(),
                true => tasks_of(service, &containers).into_keys().collect(),
            };

            for name in &names {
                // The attempt reports an error.
                let places = Places::find(engine, service, name, false).await.ok();
                if places.is_none_or(|places| {
                    places
                        .all
                        .iter()
                        .any(|it| !service.is_idle || it.path.exists())
                }) {
                    self.sources.push(Source {
                        name: name.clone(),
                        settings: self
                            .member
                            .directories
                            .with_arrival(self.ledger.settings_of(name, service), service),
                        service: Some(service),
                    });
                }
            }
            self.ledger.names.insert(service.name.clone(), names);
        }
        Ok(())
    }

    pub(crate) fn is_of_swarm(&self) -> bool {
        self.file == OF_SWARM
    }

    fn save(&self) -> Result<()> {
        self.member.directories.save(self.file, Some(&self.ledger))
    }

    pub(crate) async fn open(&mut self) -> Result<Store<'a>> {
        let (revision, has_data) = (&self.order.revision, !self.sources.is_empty());
        self.ledger.opening.begin(revision.as_str(), now());
        let opened = self.member.open(self.repository, has_data).await;
        self.ledger.end_opening(&opened, revision, has_data, now());
        if let Ok(store) = &opened {
            self.ledger.note(&store.catalog);
        }
        self.save()?;
        opened
    }

    /// Does what is due.
    pub(crate) async fn follow_schedule(&mut self, outcome: &mut Outcome) -> Result<()> {
        let BackupOrder {
            revision,
            every,
            keep,
            is_held,
            ..
        } = self.order;
        let is_due = |ledger: &Ledger, source: &Source<'_>| {
            ledger.is_due(&source.name, &source.settings, *every, now())
        };
        let check_every = every
            .saturating_mul(BACKUPS_PER_CHECK)
            .min(CHECK_AT_LEAST_EVERY);
        let (ledger, has_data) = (&self.ledger, !self.sources.is_empty());
        let checks = has_data
            && ledger.check.allow(revision.as_str(), check_every, now())
            && (ledger.check.error.is_some()
                || ledger
                    .checked_at
                    .is_none_or(|at| has_passed(check_every, at, now())));
        let is_unknown =
            ledger.opened_with.as_ref() != Some(revision) || ledger.opening.error.is_some();
        let has_work = checks
            || (is_unknown && (has_data || *is_held))
            || self.sources.iter().any(|it| is_due(ledger, it));
        if !has_work
            || !ledger
                .opening
                .allow(revision.as_str(), OPEN_AT_LEAST_EVERY.min(*every), now())
        {
            return self.save();
        }
        let mut store = self.open().await?;
        self.back_up(&mut store, is_due, outcome).await?;
        if checks {
            self.check(&store).await?;
        }
        // In a damaged repository, an old backup may be the only whole one.
        if has_data && self.ledger.check.error.is_none() {
            self.ledger.expiry_failure = match keep {
                Some(keep) => store
                    .expire(*keep, checks)
                    .await
                    .err()
                    .map(|error| error.to_string()),
                None => None,
            };
        }
        self.save()
    }

    /// Backs up these services now. One that has nothing to copy is left out.
    pub(crate) async fn back_up_now(
        &mut self,
        services: &[String],
        outcome: &mut Outcome,
    ) -> Result<()> {
        self.sources.retain(|source| {
            services
                .iter()
                .any(|it| it == service_and_slot(&source.name).0)
        });
        if self.sources.is_empty() {
            return Ok(());
        }
        let mut store = self.open().await?;
        self.back_up(&mut store, |_, _| true, outcome).await
    }

    pub(crate) async fn check(&mut self, store: &Store<'_>) -> Result<()> {
        self.ledger.check.begin(self.order.revision.as_str(), now());
        let checked = store.check(self.ledger.check_part).await;
        match &checked {
            // A killed backup leaves such a lock. It says nothing about damage, and blocks no backup.
            Err(locked @ Error::Locked(_)) => self.ledger.expiry_failure = Some(locked.to_string()),
            _ => self.ledger.check.end(&checked, now()),
        }
        if checked.is_ok() {
            self.ledger.checked_at = Some(now());
            self.ledger.check_part = (self.ledger.check_part + 1) % CHECK_PARTS;
        }
        self.save().and(checked)
    }

    /// Records the result of a proof. Without a good backup there was none.
    pub(crate) fn note_proof(&mut self, service: &str, result: &Result<()>) -> Result<()> {
        let failures = &mut self.ledger.proof_failures;
        match result {
            Ok(()) => _ = failures.remove(service),
            Err(Error::NoBackup(_) | Error::NotGood(..)) => {}
            Err(error) => _ = failures.insert(service.to_owned(), error.to_string()),
        }
        self.save()
    }

    async fn back_up(
        &mut self,
        store: &mut Store<'_>,
        is_due: impl Fn(&Ledger, &Source<'_>) -> bool,
        outcome: &mut Outcome,
    ) -> Result<()> {
        for source in &self.sources {
            if !is_due(&self.ledger, source) {
                continue;
            }
            self.ledger
                .backups
                .entry(source.name.clone())
                .or_default()
                .begin(&source.settings, now());
            self.save()?;
            let taken = match source.service {
                Some(service) => back_up_service(self.member, store, source, service).await,
                None => back_up_swarm(self.member, store, source).await,
            };
            self.ledger
                .backups
                .entry(source.name.clone())
                .or_default()
                .end(&taken, now());
            self.ledger.note(&store.catalog);
            self.save()?;
            match taken {
                Ok(StoredBackup {
                    database: Some(found),
                    ..
                }) => outcome.fail(&source.name, &Error::LiveDatabase(found)),
                Ok(backup) => outcome.backups.push(backup),
                Err(error) => outcome.fail(&source.name, &error),
            }
        }
        Ok(())
    }
}

impl Source<'_> {
    fn receipt(
        &self,
        store: &Store<'_>,
        (taken_at, saved): (Timestamp, Saved),
        consistency: Consistency,
        origin: String,
    ) -> StoredBackup {
        StoredBackup {
            id: saved.snapshot_id,
            name: self.name.clone(),
            number: store
                .catalog
                .of(&self.name)
                .next()
                .map_or(1, |last| last.number.saturating_add(1)),
            summary: BackupSummary {
                taken_at,
                consistency,
                bytes: saved.total_bytes_processed,
            },
            paths: Default::default(),
            origin,
            settings: self.settings.clone(),
            database: None,
            receipt: String::new(),
        }
    }
}

async fn back_up_swarm(
    member: &Member<'_>,
    store: &mut Store<'_>,
    source: &Source<'_>,
) -> Result<StoredBackup> {
    let (begun, (uid, archive)) = (now(), member.cluster.swarm_archive().await?);
    let saved = store
        .save(
            "copying the Swarm",
            &["--stdin", "--stdin-filename", SWARM_FILE],
            &archive,
            PATIENCE,
        )
        .await?;
    let backup = source.receipt(store, (begun, saved), Consistency::Dump, uid.to_string());
    store.confirm(backup, b"{}").await
}

async fn back_up_service(
    member: &Member<'_>,
    store: &mut Store<'_>,
    source: &Source<'_>,
    service: &DataService,
) -> Result<StoredBackup> {
    let (engine, name, method) = (&member.engine, &source.name, Method::of(service)?);
    let places = &Places::find(engine, service, name, false).await?;
    member.directories.check_whole(name)?;
    let origin = places.origin()?;
    let containers = engine.containers().await?;
    let task = tasks_of(service, &containers).remove(name);
    let context = match [LOAD, CHECK]
        .iter()
        .any(|label| service.labels.contains_key(*label))
    {
        true => TaskContext::of(engine, service, places, task.ok_or(Error::NoTask)?).await?,
        false => TaskContext::default(),
    };
    let stop = Stop {
        member,
        service: &service.name,
        places,
        replaces: false,
    };
    let (copy, consistency) = match method {
        Method::Dump(code) => {
            places.only()?;
            let (file, host, id) = (
                format!("{name}.dump"),
                host_option(engine),
                text(&task.ok_or(Error::NoTask)?["Id"]),
            );
            // A pipe into restic would store the half of a failed dump.
            let command = [
                "--stdin-filename",
                &file,
                "--stdin-from-command",
                "--",
                "docker",
                &host,
                "exec",
                id,
            ];
            let command = [&command[..], &shell(code)].concat();
            (
                (
                    now(),
                    store
                        .save(&format!("dumping {name}"), &command, &[], DATABASE_PATIENCE)
                        .await?,
                ),
                Consistency::Dump,
            )
        }
        Method::Live => (
            copy_files(store, name, places, false).await?,
            Consistency::Live,
        ),
        Method::Idle => (
            stop.while_idle(copy_files(store, name, places, true))
                .await?,
            Consistency::Stopped,
        ),
        Method::Stop(limit) => {
            stop.check().await?;
            // The upload, and most errors of the repository, come before the outage.
            match copy_files(store, name, places, false).await {
                Ok(_) | Err(Error::Incomplete(_)) => {}
                Err(error) => return Err(error),
            }
            let copy = async {
                timeout(limit, copy_files(store, name, places, true))
                    .await
                    .map_err(|_| Error::StopTooLong(limit))?
            };
            // Docker removes the container with its task, so the wait for its exit code begins first.
            let id = task.map(|task| text(&task["Id"]));
            let exit = id
                .map(|id| client(engine, &["wait", id]).spawn())
                .transpose()?;
            let copy = stop.during(copy).await?;
            let is_killed = match exit {
                Some(exit) => exit.wait_with_output().await?.stdout.trim_ascii() == b"137",
                None => false,
            };
            (
                copy,
                if is_killed {
                    Consistency::Killed
                } else {
                    Consistency::Stopped
                },
            )
        }
    };
    let mut backup = source.receipt(store, copy, consistency, origin);
    if backup.summary.bytes == 0 && store.catalog.of(name).any(|it| it.summary.bytes > 0) {
        return Err(Error::Empty);
    }
    // A volume may have been deleted during the stop.
    places.origin()?;
    if consistency != Consistency::Dump {
        backup.paths = places
            .outermost()
            .iter()
            .map(|it| (it.target.clone(), it.path.clone()))
            .collect();
    }
    if consistency == Consistency::Live {
        let paths = backup.paths.clone();
        backup.database =
            blocking(move || Ok(paths.values().find_map(|path| databases::find(path)))).await?;
        if backup.database.is_some() {
            backup.summary.consistency = Consistency::LiveDatabase;
        }
    }
    store.confirm(backup, &serde_json::to_vec(&context)?).await
}

/// Returns the start of the copy, and its snapshot. That of quiet data reads each file: restic
/// would skip one that was changed through `mmap`, because its times are the same.
async fn copy_files(
    store: &Store<'_>,
    name: &str,
    places: &Places,
    is_quiet: bool,
) -> Result<(Timestamp, Saved)> {
    let paths = places
        .outermost()
        .iter()
        .map(|it| it.path.display().to_string())
        .collect_vec();
    let own = paths
        .iter()
        .map(|path| {
            format!(
                "--exclude={}/{INSIDE_PREFIX}*",
                crate::restic::literal(path)
            )
        })
        .collect_vec();
    let source = own
        .iter()
        .chain(&paths)
        .map(String::as_str)
        .chain(is_quiet.then_some("--force"))
        .collect_vec();
    Ok((
        now(),
        store
            .save(&format!("copying {name}"), &source, &[], PATIENCE)
            .await?,
    ))
}
