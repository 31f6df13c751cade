//! Restores, and the proof of a backup: a restore without the last step.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use kit_model::{Consistency, Repository, short_size};
use kit_swarm::ServiceDefinition;
use kit_system::{PathError, atomic_file, file_name};
use tokio::io::{AsyncReadExt as _, BufReader};
use tokio::net::unix::pipe::{Receiver, Sender, pipe};
use tokio::time::timeout;

use crate::back_up::SWARM_FILE;
use crate::journal::Journal;
use crate::labels::{CHECK, LOAD};
use crate::places::{Place, Places, has_data_per_slot, tasks_of};
use crate::restic::{Call, DATABASE_PATIENCE, Restic, literal};
use crate::sandbox::{Sandbox, TaskContext, set_owner};
use crate::staging::Staging;
use crate::stop::Stop;
use crate::store::Store;
use crate::{Choice, Error, Member, Progress, Result, SWARM, StoredBackup, choose};

const REPORT_EVERY_BYTES: u64 = 32 << 20;

/// Returns the archive of a backup of the Swarm, with the restic of an operator's computer.
///
/// # Errors
/// If restic is missing, or the repository cannot be read or has no such backup.
pub async fn fetch_swarm(
    repository: &Repository,
    choice: &Choice,
    progress: Progress<'_>,
) -> Result<Vec<u8>> {
    let store = Store::open(Restic::new(repository, None, progress).await?, false).await?;
    store
        .read(
            &choose(&store.catalog.backups, SWARM, choice)?[0].id,
            SWARM_FILE,
        )
        .await
}

/// One backup on its way to a service.
pub(crate) struct Restore<'a> {
    member: &'a Member<'a>,
    store: &'a Store<'a>,
    service: &'a ServiceDefinition,
    backup: &'a StoredBackup,
    places: Places,
}

type Copies<'a> = Vec<(&'a Place, Staging)>;

impl<'a> Restore<'a> {
    pub(crate) async fn new(
        member: &'a Member<'a>,
        store: &'a Store<'a>,
        service: &'a ServiceDefinition,
        backup: &'a StoredBackup,
    ) -> Result<Self> {
        if has_data_per_slot(&service.data) == (backup.name == service.data.name) {
            return Err(Error::OtherSlots);
        }
        let places = Places::find(&member.engine, &service.data, &backup.name, true).await?;
        Ok(Self {
            member,
            store,
            service,
            backup,
            places,
        })
    }

    /// Returns the mounts that the service has got since the backup. A dump has its only one.
    pub(crate) fn lacking(&self) -> Vec<String> {
        let is_dump = self.backup.summary.consistency == Consistency::Dump;
        let targets = self
            .places
            .outermost()
            .into_iter()
            .map(|place| place.target.clone());
        targets
            .filter(|target| !is_dump && !self.backup.paths.contains_key(target))
            .collect()
    }

    /// Replaces the data. The service runs until the copy is complete, unless it could reach that
    /// copy. Returns notes for a person.
    pub(crate) async fn replace_data(&self) -> Result<Vec<String>> {
        let stop = Stop {
            member: self.member,
            service: &self.service.data.name,
            places: &self.places,
            replaces: true,
        };
        stop.check().await?;
        if self.places.outermost().iter().any(|it| it.is_exposed) {
            return stop
                .during(async { self.exchange(stop, &self.prepare().await?).await })
                .await;
        }
        let copies = self.prepare().await?;
        stop.during(self.exchange(stop, &copies)).await
    }

    async fn prepare(&self) -> Result<Copies<'_>> {
        let copies = self.fetch(|place| place.path.clone()).await?;
        mounts_in(&self.places, &copies)?;
        // A load can succeed without an effect: Valkey overwrites a `dump.rdb` when it ends.
        if self.backup.summary.consistency == Consistency::Dump
            && let Some(sandbox) = self.check(&copies).await?
        {
            sandbox.stop().await?;
        }
        (self.member.progress)("writing the copy to the disk".to_owned());
        for (_, staging) in &copies {
            staging.sync().await?;
        }
        Ok(copies)
    }

    async fn exchange(&self, stop: Stop<'_>, copies: &Copies<'_>) -> Result<Vec<String>> {
        stop.lock().await?;
        // The exchange never waits, so that nothing cancels it half way.
        let marker = self.member.directories.exchanging(&self.backup.name);
        let was_whole = !marker.try_exists()?;
        atomic_file::replace(&marker, b"").map_err(PathError::at(&marker))?;
        let mut journal = Journal::default();
        let result = self.exchange_places(copies, &mut journal);
        if result.is_err() {
            if journal.undo().is_err() || !was_whole {
                return result.map_err(|error| Error::HalfExchanged(error.into()));
            }
            for (_, staging) in copies {
                staging.sync().await?;
            }
        }
        atomic_file::remove(&marker)?;
        result.map_err(|error| Error::ExchangeUndone(error.into()))
    }

    fn exchange_places(&self, copies: &Copies<'_>, journal: &mut Journal) -> Result<Vec<String>> {
        let mut notes = Vec::new();
        for place in self.places.outermost() {
            let target = &place.target;
            notes.extend(match copies.iter().find(|(it, _)| *it == place) {
                Some((_, staging)) => staging.exchange(journal)?.map(|kept| {
                    format!("the former data of {target} is kept in {}", kept.display())
                }),
                None => Some(format!(
                    "the backup has nothing for {target}, which stays as it is"
                )),
            });
        }
        Ok(notes)
    }

    /// Restores next to the data, runs the service's check on that copy, and deletes it. Returns
    /// what that proves.
    pub(crate) async fn prove(&self) -> Result<String> {
        if let Some(target) = self.lacking().pop() {
            return Err(Error::LacksMount(target));
        }
        let neighbour = |place: &Place| match place.is_exposed {
            true => self
                .member
                .directories
                .state
                .join(file_name::of(&place.target)),
            false => place.path.clone(),
        };
        let copies = self.fetch(neighbour).await?;
        let is_checked = self.check(&copies).await?.is_some();
        Ok(match is_checked {
            true => format!("can be restored, and passes {CHECK}"),
            false => format!("can be restored; the service has no label {CHECK}"),
        })
    }

    /// Runs the service's check, if it has one, and returns its container.
    async fn check(&self, copies: &Copies<'_>) -> Result<Option<Sandbox<'a>>> {
        let Some(check) = self.service.data.labels.get(CHECK) else {
            return Ok(None);
        };
        let sandbox = self.start(&self.context().await?, copies).await?;
        (self.member.progress)(format!("checking {}", self.backup.name));
        sandbox.run(CHECK, check, Stdio::null()).await?;
        Ok(Some(sandbox))
    }

    /// Creates each copy next to the `neighbour` of its place.
    async fn fetch(&self, neighbour: impl Fn(&Place) -> PathBuf) -> Result<Copies<'_>> {
        if self.backup.summary.consistency == Consistency::Dump {
            return self.load(neighbour).await;
        }
        let (places, mut copies) = (self.places.outermost(), Vec::new());
        for (target, saved) in &self.backup.paths {
            let place = *places
                .iter()
                .find(|it| it.target == *target)
                .ok_or_else(|| Error::NoPlace(target.clone()))?;
            let staging = Staging::next_to(&neighbour(place))?;
            staging
                .sync_during(self.fetch_files(saved, &staging))
                .await?;
            copies.push((place, staging));
        }
        Ok(copies)
    }

    /// Restores from the parent directory, because restic leaves its target as root's.
    async fn fetch_files(&self, saved: &Path, staging: &Staging) -> Result<()> {
        let invalid = || Error::NoBackup(saved.display().to_string());
        let (parent, name) = saved.parent().zip(saved.file_name()).ok_or_else(invalid)?;
        let source = format!("{}:{}", self.backup.id, parent.display());
        let include = format!("--include=/{}", literal(&name.to_string_lossy()));
        let target = format!("--target={}", staging.directory.display());
        let what = format!("restoring {}", self.backup.name);
        self.store
            .restic
            .run(Call::new(
                &what,
                &[
                    "restore",
                    "--json",
                    "--no-lock",
                    "--sparse",
                    &include,
                    &target,
                    &source,
                ],
            ))
            .await?;
        let restored = staging.directory.join(name);
        // Kit saves no link there. It would give the service another directory of this machine.
        if restored.is_symlink() {
            return Err(invalid());
        }
        Ok(fs::rename(&restored, staging.copy()).map_err(PathError::at(&restored))?)
    }

    async fn load(&self, neighbour: impl Fn(&Place) -> PathBuf) -> Result<Copies<'_>> {
        let code = self.service.data.labels.get(LOAD).ok_or(Error::HalfDump)?;
        let (place, context) = (self.places.only()?, self.context().await?);
        let staging = Staging::next_to(&neighbour(place))?;
        fs::create_dir(staging.copy())?;
        context
            .directory
            .iter()
            .try_for_each(|owner| set_owner(&staging.copy(), owner))?;
        let copies = vec![(place, staging)];
        let sandbox = self.start(&context, &copies).await?;
        let StoredBackup {
            id, name, summary, ..
        } = self.backup;
        let (what, file) = (format!("loading {name}"), format!("/{name}.dump"));
        let arguments = ["dump", "--no-lock", id, &file];
        let (to_relay, mut dump) = pipe()?;
        let (mut input, from_relay) = pipe()?;
        let call = Call {
            patience: DATABASE_PATIENCE,
            output: Some(to_relay.into_blocking_fd()?.into()),
            ..Call::new(&what, &arguments)
        };
        let relay = async {
            let sent = self.relay(&what, &mut dump, &mut input).await;
            drop((dump, input));
            sent
        };
        let from_relay = from_relay.into_blocking_fd()?.into();
        // psql loads a dump that is cut at the end of a line with exit code 0, so all three count.
        let read = async {
            match tokio::join!(self.store.restic.run(call), relay) {
                (Err(error), Ok(_)) => Err(error),
                (_, Err(stalled @ Error::Stalled(..))) => Err(stalled),
                (_, sent) => Ok(sent.ok()),
            }
        };
        let (sent, ()) = tokio::try_join!(read, sandbox.run(LOAD, code, from_relay))?;
        if sent != Some(summary.bytes) {
            return Err(Error::Failed(
                LOAD.to_owned(),
                "it has ended before the dump".to_owned(),
            ));
        }
        sandbox.stop().await?;
        // The image may keep its data in a volume of its own, next to the mount.
        if fs::read_dir(copies[0].1.copy())?.next().is_none() {
            return Err(Error::Failed(
                LOAD.to_owned(),
                format!("it has written nothing to {}", place.target),
            ));
        }
        Ok(copies)
    }

    /// Passes a dump on, with progress. Returns its size.
    async fn relay(&self, what: &str, dump: &mut Receiver, input: &mut Sender) -> Result<u64> {
        let (mut dump, mut sent) = (BufReader::with_capacity(64 << 10, dump), 0);
        loop {
            let mut piece = (&mut dump).take(REPORT_EVERY_BYTES);
            let copied = timeout(DATABASE_PATIENCE, tokio::io::copy_buf(&mut piece, input)).await;
            match copied.map_err(|_| Error::Stalled(DATABASE_PATIENCE, LOAD.to_owned()))?? {
                0 => return Ok(sent),
                bytes => sent += bytes,
            }
            (self.member.progress)(format!(
                "{what}: {} of {}",
                short_size(sent),
                short_size(self.backup.summary.bytes)
            ));
        }
    }

    async fn context(&self) -> Result<TaskContext> {
        let (engine, StoredBackup { name, receipt, .. }) = (&self.member.engine, self.backup);
        let mut context: TaskContext =
            serde_json::from_slice(&self.store.read(receipt, &format!("{name}.receipt")).await?)?;
        let containers = engine.containers().await?;
        if let Some(task) = tasks_of(&self.service.data, &containers).get(name)
            && let Ok(current) =
                TaskContext::of(engine, &self.service.data, &self.places, task).await
        {
            context.complete_from(current);
        }
        Ok(context)
    }

    async fn start(&self, context: &TaskContext, copies: &Copies<'_>) -> Result<Sandbox<'a>> {
        let data = mounts_in(&self.places, copies)?;
        for (_, path) in data.iter().filter(|(_, path)| !path.exists()) {
            fs::create_dir_all(path)?;
        }
        Sandbox::start(self.member, self.service, &self.backup.name, context, &data).await
    }
}

/// Returns the path of each mount in the copies, by its target. Fails for a link on the way: Docker
/// would follow it, and give the service another directory of this machine.
fn mounts_in<'a>(places: &'a Places, copies: &Copies<'_>) -> Result<Vec<(&'a str, PathBuf)>> {
    let mut data: Vec<(&str, PathBuf)> = Vec::new();
    for (outer, staging) in copies {
        for place in &places.all {
            let Ok(inside) = place.path.strip_prefix(&outer.path) else {
                continue;
            };
            let path: PathBuf = staging
                .copy()
                .components()
                .chain(inside.components())
                .collect();
            if path
                .ancestors()
                .take_while(|it| *it != staging.directory)
                .any(Path::is_symlink)
            {
                return Err(Error::NoPlace(place.target.clone()));
            }
            data.push((&place.target, path));
        }
    }
    Ok(data)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::places::tests::places_of;

    #[tokio::test]
    async fn link_in_a_backup_cannot_redirect_a_nested_mount() {
        let places = places_of(&["/absent/app", "/absent/app/uploads"]).await;
        let directory = tempfile::tempdir().unwrap();
        let staging = Staging::next_to(&directory.path().join("app")).unwrap();
        fs::create_dir(staging.copy()).unwrap();
        let copies = vec![(&places.all[0], staging)];
        assert_eq!(mounts_in(&places, &copies).unwrap().len(), 2);
        std::os::unix::fs::symlink("/", copies[0].1.copy().join("uploads")).unwrap();
        assert!(mounts_in(&places, &copies).is_err());
    }
}
