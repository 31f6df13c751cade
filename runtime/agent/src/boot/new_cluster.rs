//! Restart of a Swarm whose certificates expired while all managers were off, from the Raft state
//! on this machine's volume.

use std::fs;
use std::path::Path;

use kit_model::{Kitc, ManagerState};
use kit_swarm::{Engine, committed_on_disk, node_on_disk};
use kit_system::atomic_file::if_exists;
use kit_system::clock::{Clock as _, SystemClock};

use super::restore::RESTORING;
use super::{BootPaths, Machine, RETURN_TIMEOUT, own_address, retry_for};
use crate::error::{BootError, ErrorKind, ResultExt as _};

/// File in Docker's directory that records that its node was in a Swarm. While the node's
/// certificate is expired, Docker refuses `--force-new-cluster` as long as this file is there.
pub(crate) const DOCKER_STATE: &str = "swarm/docker-state.json";

/// Reads the Swarm state on this machine's volume. None if there is none. Changes nothing.
///
/// # Errors
/// If the state cannot be read.
pub async fn manager_state(paths: &BootPaths) -> Result<Option<ManagerState>, BootError> {
    if paths.state.join(RESTORING).exists() {
        return Ok(None);
    }
    let Some(found) = node_on_disk(&paths.state).with_kind(ErrorKind::File)? else {
        return Ok(None);
    };
    Ok(Some(ManagerState {
        node: found.node,
        expires_s: found.expires_s,
        clock_s: SystemClock.now().wall.since_epoch().as_secs(),
        committed: committed_on_disk(&paths.state).with_kind(ErrorKind::File)?,
        has_leader: Engine::at(&paths.socket).swarm_pin().await.is_ok(),
    }))
}

/// True if Docker's data directory has a Raft log with committed entries.
pub(super) fn has_raft_log(state: &Path) -> Result<bool, BootError> {
    Ok(committed_on_disk(state).with_kind(ErrorKind::File)? > Some(0))
}

/// Waits until the certificate in Docker's data directory has not expired.
///
/// Docker 26 answers `--force-new-cluster` before it has renewed an expired certificate, if its first
/// attempt came before the election. The next boot would then stop Docker for that certificate.
async fn await_valid_certificate(state: &Path) -> Result<(), BootError> {
    retry_for(RETURN_TIMEOUT, || async {
        let now_s = SystemClock.now().wall.since_epoch().as_secs();
        let node = node_on_disk(state).with_kind(ErrorKind::File)?;
        if node.is_some_and(|node| node.expires_s > now_s) {
            return Ok(());
        }
        let why = "Docker has started the Swarm again, but does not renew its expired certificate";
        Err(BootError::new(ErrorKind::NotInSwarm, why))
    })
    .await
}

impl Machine<'_> {
    /// True if the Swarm of this machine has a leader. Then it needs no restart.
    pub(super) async fn has_leader(&self) -> bool {
        self.engine.swarm_pin().await.is_ok()
    }

    /// Checks that the volume has a manager's Raft log. Without one, `--force-new-cluster` succeeds
    /// too, and creates an empty Swarm.
    pub(super) fn check_raft_state(&self) -> Result<(), BootError> {
        let state = &self.paths.state;
        let node = node_on_disk(state).with_kind(ErrorKind::File)?;
        if node.is_some_and(|node| node.is_manager) && has_raft_log(state)? {
            return Ok(());
        }
        let why = format!(
            "{} has no Raft state of a manager, so the new Swarm would be empty",
            state.display()
        );
        Err(
            BootError::new(ErrorKind::NotInSwarm, why).with_help(format!(
                "the Swarm was not started again; `{}` names the manager with the newest state",
                Kitc::Recover
            )),
        )
    }

    /// Renames the file in which Docker records that its node was in a Swarm. Docker must not run.
    /// The Raft state and the node's key stay.
    pub(super) fn forget_docker_state(&self) -> Result<(), BootError> {
        let path = self.paths.state.join(DOCKER_STATE);
        if_exists(fs::rename(&path, path.with_extension("json.before"))).at_path(&path)?;
        Ok(())
    }

    /// Starts the Swarm again, with this machine as its only manager.
    pub(super) async fn force_new_cluster(&mut self) -> Result<(), BootError> {
        let ip = own_address::of_manager(&self.document)?;
        let state = self.paths.state.join(DOCKER_STATE);
        let data_path_ip = kit_swarm::data_path_on_disk(&state)
            .or_else(|| kit_swarm::data_path_on_disk(&state.with_extension("json.before")));
        self.engine
            .force_new_cluster(kit_swarm::NodeAddresses { ip, data_path_ip })
            .await
            .context(ErrorKind::NotInSwarm, "Docker cannot start the Swarm again")?;
        await_valid_certificate(&self.paths.state).await?;
        self.steps.did(
            "boot-swarm",
            format!("started the Swarm again at {ip}, from the Raft state on the volume"),
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, KeyPair};

    use super::*;

    fn write_certificate(state: &Path, last_year: i32) {
        let mut parameters = CertificateParams::default();
        let name = &mut parameters.distinguished_name;
        name.push(DnType::OrganizationalUnitName, "swarm-manager");
        name.push(DnType::CommonName, "n1");
        parameters.not_after = rcgen::date_time_ymd(last_year, 1, 1);
        let certificate = parameters.self_signed(&KeyPair::generate().unwrap());
        let directory = state.join("swarm/certificates");
        fs::create_dir_all(&directory).unwrap();
        fs::write(directory.join("swarm-node.crt"), certificate.unwrap().pem()).unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn new_cluster_is_complete_only_with_a_renewed_certificate() {
        let state = tempfile::tempdir().unwrap();
        write_certificate(state.path(), 2020);
        let error = await_valid_certificate(state.path()).await.unwrap_err();
        assert!(error.message.contains("does not renew"), "{error}");

        let renewal = async {
            tokio::time::sleep(RETURN_TIMEOUT / 2).await;
            write_certificate(state.path(), 2200);
        };
        let (result, ()) = tokio::join!(await_valid_certificate(state.path()), renewal);
        result.unwrap();
    }
}
