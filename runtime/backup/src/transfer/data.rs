//! The directories of a transfer on this member, and their containers. Docker's managers count a
//! task as ended while it still writes, so only the local engine can tell.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use kit_model::DataService;
use kit_swarm::Engine;
use kit_system::mounts;
use serde_json::Value;
use tokio::time::sleep;
use walkdir::os::unix::MetadataExt as _;

use crate::places::{Places, resolved, service_of, text};
use crate::stop::{is_running, refuse};
use crate::{Error, Result, blocking, walk};

/// Intervals of the list of containers: until the last one ends, and after that.
const STOPPING_EVERY: Duration = Duration::from_millis(100);
const UNUSED_EVERY: Duration = Duration::from_secs(2);

/// Paths on this member, by `SERVICE:PATH_IN_CONTAINER`.
pub(super) type Layout = BTreeMap<String, PathBuf>;

/// Start times of the containers that have used the data.
pub(super) struct Starts(BTreeSet<String>);

pub(super) struct Data<'a> {
    engine: &'a Engine,
    services: &'a [DataService],
    places: Places,
    /// A reader on the target would keep the directories that the copy replaces.
    is_target: bool,
}

impl<'a> Data<'a> {
    /// Finds the data. The target creates its volumes with the options of their mounts.
    pub(super) async fn find(
        engine: &'a Engine,
        services: &'a [DataService],
        is_target: bool,
    ) -> Result<Self> {
        let mut all = Vec::new();
        for service in services {
            for mut place in Places::find(engine, service, &service.name, is_target)
                .await?
                .all
            {
                if let Some(mount) = mounts::first_inside(&place.path)? {
                    return Err(Error::MountInside(mount));
                }
                place.target = format!("{}:{}", service.name, place.target);
                if is_target || place.path.try_exists()? {
                    all.push(place);
                }
            }
        }
        all.sort_by(|one, other| one.path.cmp(&other.path));
        Ok(Self {
            engine,
            services,
            places: Places { all },
            is_target,
        })
    }

    pub(super) fn layout(&self) -> Layout {
        self.places
            .all
            .iter()
            .map(|it| (it.target.clone(), it.path.clone()))
            .collect()
    }

    pub(super) fn origin(&self) -> Result<String> {
        self.places.origin()
    }

    /// Fails if a directory is no longer the same, as after a restore. Without a container, nothing
    /// keeps `docker volume prune` from the data either.
    pub(super) async fn check_origin(&self, origin: &str) -> Result<()> {
        let now = Self::find(self.engine, self.services, self.is_target).await?;
        if now.origin()? == origin {
            Ok(())
        } else {
            Err(Error::Changed)
        }
    }

    /// Fails if the source of a bind mount is neither here nor part of the copy.
    pub(super) fn check_binds(&self, binds: &BTreeSet<String>) -> Result<()> {
        let is_missing = |bind: &&String| {
            let path = resolved(bind.as_ref());
            !bind.contains("{{")
                && !path.exists()
                && !self.places.all.iter().any(|it| path.starts_with(&it.path))
        };
        binds
            .iter()
            .find(is_missing)
            .map_or(Ok(()), |bind| Err(Error::NotCopied(bind.into())))
    }

    async fn users(&self) -> Result<Vec<Value>> {
        let mut containers = self.engine.containers().await?;
        containers.retain(|it| self.places.are_used_by(it, self.is_target));
        Ok(containers)
    }

    /// Fails if a container uses the data that would not stop with the label.
    pub(super) async fn check_no_stranger(&self) -> Result<()> {
        self.refuse_strangers(&self.users().await?)
    }

    fn refuse_strangers(&self, users: &[Value]) -> Result<()> {
        let is_stranger = |it: &&Value| {
            self.services
                .iter()
                .all(|service| service.name != service_of(it))
        };
        refuse(users.iter().filter(is_stranger).find(|it| is_running(it)))
    }

    /// Waits for the end of the services' containers. The leader limits that time.
    pub(super) async fn wait_until_unused(&self) -> Result<Starts> {
        loop {
            let users = self.users().await?;
            self.refuse_strangers(&users)?;
            if !users.iter().any(is_running) {
                return Ok(Starts(
                    users.iter().map(|it| start_of(it).to_owned()).collect(),
                ));
            }
            sleep(STOPPING_EVERY).await;
        }
    }

    /// Fails if a container has started on the data since `known`.
    pub(super) async fn check_unused(&self, known: &Starts) -> Result<()> {
        refuse(
            self.users()
                .await?
                .iter()
                .find(|it| it["State"]["Status"] != "created" && !known.0.contains(start_of(it))),
        )
    }

    /// Repeats [`Self::check_unused`] until it fails, because Docker forgets a removed container.
    pub(super) async fn watch(&self, known: &Starts) -> Result<()> {
        loop {
            sleep(UNUSED_EVERY).await;
            self.check_unused(known).await?;
        }
    }
}

fn start_of(container: &Value) -> &str {
    text(&container["State"]["StartedAt"])
}

/// Returns the mount whose copy includes `path`, and the way from there. Of equal ones, it is the
/// first.
pub(super) fn root_of(layout: &Layout, path: &Path) -> Option<(String, PathBuf)> {
    let around = layout.iter().filter(|(_, root)| path.starts_with(root));
    let (name, root) = around.min_by_key(|(_, root)| *root)?;
    Some((name.clone(), path.strip_prefix(root).ok()?.to_owned()))
}

/// Returns the bytes of the files at `path`: on the disk, and with their holes. It skips what it
/// cannot read.
pub(super) fn size_of(path: &Path) -> (u64, u64) {
    let entries = walk(path).into_iter();
    let mut linked = BTreeSet::new();
    entries
        .filter_map(|entry| entry.ok()?.metadata().ok())
        .filter(|it| it.is_file() && (it.nlink() == 1 || linked.insert(it.ino())))
        .fold((0, 0), |(stored, length), it| {
            (
                stored + it.len().min(it.blocks() * 512),
                it.len().saturating_add(length),
            )
        })
}

/// Returns the size of the data of `services` in bytes.
pub(crate) async fn measure(engine: &Engine, services: &[DataService]) -> Result<u64> {
    let places = Data::find(engine, services, false).await?.places;
    blocking(move || {
        Ok(places
            .outermost()
            .iter()
            .map(|it| size_of(&it.path).1)
            .sum())
    })
    .await
}
