//! Operations on one repository.

use std::path::Path;
use std::time::Duration;

use serde::Deserialize;

use crate::catalog::{Catalog, DATA_TAG, Snapshot};
use crate::restic::{Call, FIRST_PATIENCE, Restic};
use crate::{Error, Result, StoredBackup};

/// Number of checks that together read all data.
pub(crate) const CHECK_PARTS: u32 = 7;

/// restic finds the previous snapshot by this name, and a new machine may have another one.
const HOST: &str = "--host=kit";

/// Limit of the IDs on one command line.
const MAX_IDS: usize = 1000;

pub(crate) struct Store<'a> {
    pub(crate) restic: Restic<'a>,
    pub(crate) catalog: Catalog,
}

/// The last line of `restic backup --json`.
#[derive(Deserialize)]
pub(crate) struct Saved {
    pub(crate) snapshot_id: String,
    pub(crate) total_bytes_processed: u64,
}

impl<'a> Store<'a> {
    /// Returns a store that only reads known backups.
    pub(crate) fn unlisted(restic: Restic<'a>) -> Self {
        Self {
            restic,
            catalog: Catalog::default(),
        }
    }

    /// Lists the backups. It takes no lock, so that a dead `prune` prevents no restore.
    ///
    /// Two `restic init` at once destroy a repository. Only its one writer `may_create` it, under
    /// the lock of its jobs, and only if restic says that it does not exist.
    pub(crate) async fn open(restic: Restic<'a>, may_create: bool) -> Result<Self> {
        let base = Path::new(&restic.repository.location).parent();
        if let Some(base) = base.filter(|it| it.is_absolute()) {
            // A dead NFS server never answers.
            let found = tokio::time::timeout(FIRST_PATIENCE, tokio::fs::try_exists(base)).await;
            if let Ok(Ok(false)) = found {
                return Err(Error::NoDirectory(base.to_owned()));
            }
        }
        let mut store = Self::unlisted(restic);
        match store.list().await {
            Err(Error::NoRepository(_)) if may_create => {
                store
                    .restic
                    .run(Call::new("creating the repository", &["init", "--json"]))
                    .await?;
                store.list().await?;
            }
            listed => listed?,
        }
        Ok(store)
    }

    async fn list(&mut self) -> Result<()> {
        let call = Call::new("listing the backups", &["snapshots", "--no-lock", "--json"]);
        let listed = self
            .restic
            .run(Call {
                patience: FIRST_PATIENCE,
                ..call
            })
            .await?;
        self.catalog = Catalog::new(&serde_json::from_slice::<Vec<Snapshot>>(&listed)?);
        Ok(())
    }

    /// Runs a command that needs a lock.
    async fn run_locked(&self, call: Call<'_>) -> Result<Vec<u8>> {
        match self
            .restic
            .run(Call {
                output: None,
                ..call
            })
            .await
        {
            Err(locked @ Error::Locked(_)) => {
                self.restic.remove_old_locks().await.or(Err(locked))?;
                self.restic.run(call).await
            }
            result => result,
        }
    }

    /// Saves a snapshot of what `source` names. It is no backup before [`Self::confirm`].
    pub(crate) async fn save(
        &self,
        what: &str,
        source: &[&str],
        input: &[u8],
        patience: Duration,
    ) -> Result<Saved> {
        let arguments = [&["backup", "--json", HOST, "--tag", DATA_TAG], source].concat();
        saved(
            &self
                .run_locked(Call {
                    input,
                    patience,
                    ..Call::new(what, &arguments)
                })
                .await?,
        )
    }

    /// Writes the receipt of a backup, with `content` as its file.
    pub(crate) async fn confirm(
        &mut self,
        mut backup: StoredBackup,
        content: &[u8],
    ) -> Result<StoredBackup> {
        let (tag, file) = (backup.tag()?, format!("{}.receipt", backup.name));
        let arguments = [
            "backup",
            "--json",
            HOST,
            "--tag",
            &tag,
            "--stdin",
            "--stdin-filename",
            &file,
        ];
        let call = Call {
            input: content,
            ..Call::new("writing the receipt", &arguments)
        };
        backup.receipt = saved(&self.run_locked(call).await?)?.snapshot_id;
        self.catalog.add(backup.clone());
        Ok(backup)
    }

    /// Returns a small file of a snapshot.
    pub(crate) async fn read(&self, id: &str, file: &str) -> Result<Vec<u8>> {
        self.restic
            .run(Call::new(
                "reading the backup",
                &["dump", "--no-lock", id, &format!("/{file}")],
            ))
            .await
    }

    /// Checks the structure, and reads one of [`CHECK_PARTS`], counted from 0. After the storage has
    /// lost a file, backups still succeed, and cannot be restored.
    pub(crate) async fn check(&self, part: u32) -> Result<()> {
        let subset = format!("--read-data-subset={}/{CHECK_PARTS}", part + 1);
        self.run_locked(Call::new(
            "checking the repository",
            &["check", "--quiet", &subset],
        ))
        .await
        .map(drop)
    }

    /// Deletes old backups by their IDs, and frees their space if it `prunes`.
    pub(crate) async fn expire(&mut self, keep: usize, prunes: bool) -> Result<()> {
        self.list().await?;
        let expired = self.catalog.expired(keep);
        if !expired.is_empty() {
            for ids in expired.chunks(MAX_IDS) {
                self.run_locked(Call::new(
                    "deleting old backups",
                    &[&["forget", "--quiet"], ids].concat(),
                ))
                .await?;
            }
            let expired = Vec::from_iter(expired.into_iter().map(str::to_owned));
            // On an append-only server, restic 0.18 deletes nothing, and exits with 0.
            self.list().await?;
            if self
                .catalog
                .expired(keep)
                .iter()
                .any(|id| expired.iter().any(|it| it == id))
            {
                return Err(Error::NotDeleted);
            }
        }
        if prunes {
            self.run_locked(Call::new("freeing space", &["prune", "--quiet"]))
                .await?;
        }
        Ok(())
    }
}

fn saved(output: &[u8]) -> Result<Saved> {
    let last = output.trim_ascii().rsplit(|byte| *byte == b'\n').next();
    Ok(serde_json::from_slice(last.unwrap_or_default())?)
}
