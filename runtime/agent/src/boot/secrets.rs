//! Secrets on a machine. The first manager gets all secrets of the cluster, and writes them into
//! the Swarm. Any other machine asks the managers for those that its `setup` reads, and keeps a
//! copy on its volume in case there is no leader.

use std::fs;
use std::time::Duration;

use kit_graph::{Graph, Script, Secrets};
use kit_join::Answer;
use kit_model::StateStore as _;
use kit_model::{Kitc, Spec};
use kit_provider::Credentials;
use kit_swarm::SwarmMembership;
use kit_system::atomic_file;
use kit_system::atomic_file::if_exists;
use kit_system::machine::boot_revision;
use tokio::time::{Instant, sleep};
use zeroize::Zeroizing;

use super::join::NoAnswer;
use super::restore::manager_of;
use super::{JOIN_TIMEOUT, Machine, POLL_INTERVAL, RETURN_TIMEOUT, USER_DATA, retry_for, wait_for};
use crate::error::{BootError, ErrorKind, ResultExt as _};

/// All secrets of the cluster by fingerprint, in the directory of the boot document of its first
/// machine.
pub(super) const OF_CLUSTER: &str = "secrets.json";

/// Exists once the Swarm has them.
pub(super) const IN_SWARM: &str = "secrets.done";

/// The copy on a volume, among Kit's own files there.
const COPY: &str = "kit/setup-secrets.json";

/// The maximum size of either file: 64 secrets of the maximum size.
const MAX_FILE_BYTES: usize = 4 << 20;

/// Time without an answer from a manager after which the copy is used. An election takes at most
/// half a minute.
const COPY_AFTER: Duration = Duration::from_secs(60);

impl Machine<'_> {
    /// Returns the secrets that `script` reads.
    pub(super) async fn secrets_of(&mut self, script: &Script) -> Result<Secrets, BootError> {
        let names = script.secrets();
        if names.is_empty() {
            return Ok(Secrets::default());
        }
        let secrets = match self.secrets_of_cluster().await? {
            Some((graph, all)) => {
                let of = |name: &&str| {
                    let secret = graph
                        .fingerprints
                        .get(*name)
                        .and_then(|fingerprint| all.get(fingerprint))?;
                    Some(((*name).to_owned(), secret.clone()))
                };
                names.iter().filter_map(of).collect()
            }
            None if let Some(backup) = &self.backup => backup.setup_secrets.clone(),
            None => self.request_secrets().await?,
        };
        if let Some(missing) = names.iter().find(|name| secrets.get(name).is_none()) {
            let why = format!(
                "the setup script reads the secret {missing}, which this machine did not get"
            );
            return Err(BootError::new(ErrorKind::SetupFailed, why));
        }
        if self.document.has_volume {
            self.save_copy(&secrets)?;
        }
        Ok(secrets)
    }

    /// Asks the managers. Without a leader, returns the copy on the volume.
    async fn request_secrets(&mut self) -> Result<Secrets, BootError> {
        let copy = if self.document.has_volume {
            read(&self.paths.state.join(COPY))?
        } else {
            None
        };
        self.await_ticket().await?;
        let mut join_attempts = self.join_attempts().await?;
        let begun = Instant::now();
        let time_limit = if copy.is_some() {
            COPY_AFTER
        } else {
            JOIN_TIMEOUT
        };
        let mut last_reply = "this machine has no join ticket".to_owned();
        while let Some(join_attempts) = &mut join_attempts {
            match join_attempts.request_secrets().await {
                Ok(Answer::Secrets { secrets }) => {
                    self.steps.is(
                        "boot-secrets",
                        "got the secrets of the setup script from a manager",
                    );
                    return Ok(secrets);
                }
                Err(NoAnswer::Never(why)) => {
                    last_reply = why;
                    break;
                }
                Err(NoAnswer::NotYet(why)) if why != last_reply => {
                    let what = format!("waiting for the secrets of the setup script; {why}");
                    self.steps.is("boot-secrets", what);
                    last_reply = why;
                }
                Ok(_) | Err(NoAnswer::NotYet(_)) => {}
            }
            if begun.elapsed() > time_limit {
                break;
            }
            sleep(POLL_INTERVAL).await;
        }
        match copy {
            Some(copy) => {
                let what = "using the previous copy of the setup script's secrets";
                self.steps.warn(
                    "boot-secrets",
                    format!("{what}, because no manager sent them ({last_reply})"),
                );
                Ok(copy)
            }
            None => {
                let why = format!("no manager sent the secrets of the setup script: {last_reply}");
                Err(
                    BootError::new(ErrorKind::SetupFailed, why).with_help(format!(
                        "run `{}` on a manager to see the state of this machine",
                        Kitc::Status
                    )),
                )
            }
        }
    }

    /// Writes the secrets of the cluster into its Swarm, on the first manager.
    pub(super) async fn share_secrets(&mut self) -> Result<(), BootError> {
        let Some((graph, secrets)) = self.secrets_of_cluster().await? else {
            return Ok(());
        };
        let what = "cannot write the cluster's secrets into the Swarm";
        self.until_manager().await?;
        let manager = manager_of(self.engine.clone(), &self.document)?;
        // Without the seal, the leader's controller tries again and logs the reason.
        if matches!(manager.cluster_state().await, Ok(None)) {
            let _ = manager.seal_configs().await;
        }
        manager
            .store_secrets(&secrets, &[])
            .await
            .context(ErrorKind::NotInSwarm, what)?;
        if let Some(store) = self
            .providers
            .for_manager(&graph.cluster, Credentials::default())
            .with_kind(ErrorKind::ProviderNotServed)?
            .secret_store()
        {
            store
                .forget_secrets(&self.document.uid)
                .await
                .context(ErrorKind::NotInSwarm, what)?;
        }
        if_exists(fs::remove_file(self.paths.file(OF_CLUSTER)))
            .and_then(|_| atomic_file::replace(&self.paths.file(IN_SWARM), b""))
            .context(ErrorKind::NotInSwarm, what)?;
        self.steps.did(
            "boot-secrets",
            "wrote the secrets of the cluster into the Swarm",
        );
        Ok(())
    }

    /// Returns the first revision with all secrets of the cluster. None if this is not the first
    /// manager, or the Swarm has them already.
    async fn secrets_of_cluster(&self) -> Result<Option<(Graph, Secrets)>, BootError> {
        if !self.document.seed || self.paths.file(IN_SWARM).exists() {
            return Ok(None);
        }
        let graph = boot_revision(&self.paths.document, &self.document.revision);
        let Some(graph) = graph.filter(|graph| !graph.fingerprints.is_empty()) else {
            return Ok(None);
        };
        if let Some(secrets) = read(&self.paths.file(OF_CLUSTER))? {
            return Ok(Some((graph, secrets)));
        }
        let provider = self
            .providers
            .for_manager(&graph.cluster, Credentials::default())
            .with_kind(ErrorKind::ProviderNotServed)?;
        let Some(store) = provider.secret_store() else {
            return Ok(self
                .secrets_from_operator(&graph)
                .await?
                .map(|secrets| (graph, secrets)));
        };
        // The machine may not have the rights of its role yet.
        let secrets = retry_for(RETURN_TIMEOUT, || store.secrets(&self.document.uid))
            .await
            .context(
                ErrorKind::ProviderSilent,
                "cannot read the secrets of the cluster",
            )?;
        Ok(secrets.map(|secrets| (graph, secrets)))
    }

    /// Waits for the secrets that the operator sends to a machine with user data. None if the
    /// cluster needs none, or the machine got all its files at once.
    async fn secrets_from_operator(&self, graph: &Graph) -> Result<Option<Secrets>, BootError> {
        let needs_none = Spec::from_graph(graph).is_ok_and(|spec| spec.secrets().is_empty());
        if needs_none || !self.paths.file(USER_DATA).exists() {
            return Ok(None);
        }
        let path = self.paths.file(OF_CLUSTER);
        if wait_for(&path, RETURN_TIMEOUT).await {
            return read(&path);
        }
        let why = "the operator has not sent the secrets of the cluster";
        Err(BootError::new(ErrorKind::SetupFailed, why)
            .with_help(format!("run `{}` again", Kitc::Apply)))
    }

    /// Waits until Docker is a manager that answers.
    async fn until_manager(&self) -> Result<(), BootError> {
        let begun = Instant::now();
        while !matches!(
            self.part().await?,
            SwarmMembership::Active {
                is_manager: true,
                ..
            }
        ) {
            if begun.elapsed() > RETURN_TIMEOUT {
                let why = format!(
                    "this machine is not a Swarm manager after {} s",
                    RETURN_TIMEOUT.as_secs()
                );
                return Err(BootError::new(ErrorKind::NotInSwarm, why));
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    fn save_copy(&self, secrets: &Secrets) -> Result<(), BootError> {
        let path = self.paths.state.join(COPY);
        atomic_file::create_parent(&path)
            .and_then(|()| atomic_file::replace_private(&path, &secrets.to_json()))
            .at_path(&path)
    }
}

fn read(path: &std::path::Path) -> Result<Option<Secrets>, BootError> {
    let bytes = atomic_file::read_limited(path, MAX_FILE_BYTES).at_path(path)?;
    bytes
        .map(|bytes| Secrets::from_json(&Zeroizing::new(bytes)).at_path(path))
        .transpose()
}
