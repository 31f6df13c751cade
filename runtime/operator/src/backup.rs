//! Backups of the Swarm.

pub(crate) mod encryption;
pub(crate) mod restore;
mod snapshots;

use std::time::Duration;

use kit_model::{Address, Timestamp};
use kit_swarm::{Backup, BackupOrigin};
use kit_system::{OperatorError, ResultExt as _, codes, file_name};
use tokio::task::spawn_blocking;

use self::encryption::{encrypt, parse_recipient};
use crate::operator::within;
use crate::{Operator, Result, Route};

/// Timeout for copying an archive from or to a manager. It may have 100 MB.
pub const TRANSFER_TIMEOUT: Duration = Duration::from_mins(15);

/// File of the controller with the error of its last scheduled backup, if that failed.
pub const BACKUP_FAILURE: &str = "backup-failure";

/// A verified backup, as the content of its file.
pub struct EncryptedBackup {
    pub origin: BackupOrigin,
    pub bytes: Vec<u8>,
}

/// Returns the name of a backup's file: `shop-20261124T193000Z.tar.age`.
#[must_use]
pub fn backup_file_name(cluster: &str, taken_at: Timestamp) -> String {
    let time = jiff::Timestamp::UNIX_EPOCH.checked_add(taken_at.since_epoch());
    let time = time.unwrap_or_default().strftime("%Y%m%dT%H%M%SZ");
    format!("{}-{time}.tar.age", file_name::of(cluster))
}

impl Operator {
    /// Returns the error of the last scheduled backup on `leader`, if it failed.
    pub(crate) async fn backup_failure(&self, leader: &Address) -> Option<String> {
        String::from_utf8(self.read_file(leader, BACKUP_FAILURE).await.ok()??).ok()
    }

    /// Takes a backup on the Swarm leader, or on the manager that this process is connected to.
    /// Docker keeps running. `recipients` are public keys of age.
    ///
    /// # Errors
    /// If the Swarm has no leader, or the backup fails its verification.
    pub async fn take_backup(&self, recipients: &[String]) -> Result<EncryptedBackup> {
        if self.route() == Route::Simulated {
            let why = "a simulated cluster has no Swarm state to back up";
            return Err(OperatorError::new(codes::BACKUP_FAILED, why));
        }
        let recipients = recipients
            .iter()
            .map(|text| parse_recipient(text))
            .collect::<Result<Vec<_>>>()?;
        let member = match self.provider().hosts().and_then(|it| it.named_manager()) {
            Some(manager) => {
                let managers = self.candidates(None, None).await?;
                let reached = self.reach(&managers.only(|it| *it == manager)).await?;
                self.state_at(&reached).await?;
                reached.via
            }
            None => self.reach_for(None).await?.via,
        };
        let archive = within(TRANSFER_TIMEOUT, self.backup_archive(&member))
            .await
            .context(
                codes::BACKUP_FAILED,
                format!("{member} cannot take a backup"),
            )?;
        // A controller runs this too, and must not be blocked for seconds.
        let seal = move || {
            let what = format!("the backup from {member} is not valid");
            let backup = Backup::from_archive(&archive).context(codes::BACKUP_FAILED, what)?;
            let bytes = encrypt(&archive, &recipients)
                .context(codes::BACKUP_FAILED, "cannot encrypt the backup")?;
            Ok(EncryptedBackup {
                origin: backup.origin,
                bytes,
            })
        };
        spawn_blocking(seal).await.with_code(codes::BACKUP_FAILED)?
    }
}
