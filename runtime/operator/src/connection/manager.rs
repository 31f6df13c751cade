//! Connections through the Docker Engine of one manager, which has the cluster state, the revisions
//! and the nodes. The engine runs on this machine, or is reached over SSH.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use kit_controller::{JoinService, ThisMachine};
use kit_graph::Graph;
use kit_model::{Address, BootDocument, Condition, Kitc, Spec, StateStore as _, StoreError};
use kit_provider::{Credentials, Registry, Revision, damaged};
use kit_swarm::{Engine, EngineUnit, ManagerEngine};
use kit_system::event_log::EventSink;
use kit_system::machine::{BOOT_DOCUMENT, MANAGER_DIRECTORY};
use kit_system::ssh::SshTunnel;
use kit_system::{AnyError, OperatorError, ResultExt as _, codes, file_name};
use parking_lot::Mutex;

use super::Endpoints;
use super::clusters::operator_provider;
use super::credentials::{from_copy, from_swarm};
use super::transport::RemoteManager;
use super::unavailable::unavailable;
use crate::state::cache::{latest_state, open_cache};
use crate::state::revisions::unreadable;
use crate::{Operator, Result};

/// Timeout of the first request to Docker.
const DOCKER_TIMEOUT: Duration = Duration::from_secs(3);

/// This machine, which is a manager.
pub(crate) struct Manager {
    pub(crate) member: Address,
    pub(crate) engine: Arc<ManagerEngine>,
    pub(super) machine: ThisMachine,
    /// Those of the provider.
    pub(super) credentials: Credentials,
}

impl Operator {
    /// Opens the cluster of the manager at the end of `tunnel`. If `wanted` is set, the cluster must
    /// have that name. Its files on this machine are in a subdirectory of `clusters`.
    ///
    /// # Errors
    /// If the manager does not answer, or is not a manager of the cluster.
    pub async fn through(
        tunnel: SshTunnel,
        wanted: Option<&str>,
        clusters: &Path,
        providers: &'static Registry,
    ) -> Result<Self> {
        let engine = Engine::at(tunnel.socket()).with_place(tunnel.to().to_owned());
        let (member, engine, graph) = open_manager(engine, Some(&tunnel)).await?;
        let mut managers = BTreeMap::new();
        if let Ok(spec) = Spec::from_graph(&graph) {
            let with_ip = |manager: &Address| Some((manager.clone(), spec.ip_of(manager)?));
            managers.extend(spec.managers().iter().filter_map(with_ip));
        }
        let others = managers.iter().filter(|(other, _)| **other != member);
        tunnel.add_managers(others.map(|(_, ip)| *ip).collect());
        let (provider, bootstrap) = match operator_provider(providers, &graph) {
            Ok(opened) => (opened.provider, Some(opened.bootstrap)),
            Err(error) => (unavailable(error), None),
        };
        let remote = RemoteManager {
            member,
            engine,
            tunnel,
            managers,
            working: Mutex::default(),
        };
        let name = &graph.cluster.name;
        let directory = clusters.join(file_name::of(name));
        let operator = Self::new(name, directory, provider, Endpoints::ThroughManager(remote));
        operator.must_be(wanted)?;
        Ok(Self {
            bootstrap,
            ..operator
        })
    }

    /// Opens the cluster of the Docker Engine on this machine, for a user who cannot read the boot
    /// document.
    ///
    /// # Errors
    /// If it does not answer, or is not a manager of the cluster `wanted`.
    pub async fn of_engine(
        engine: Engine,
        wanted: Option<&str>,
        providers: &'static Registry,
    ) -> Result<Self> {
        let (member, engine, graph) = open_manager(engine, None).await?;
        let credentials = Credentials::default();
        // Without them, the provider's error says so.
        credentials.set(from_swarm(&engine, &graph).await.unwrap_or_default());
        let provider = providers
            .for_manager(&graph.cluster, credentials.clone())
            .unwrap_or_else(unavailable);
        let machine = ThisMachine::new(BOOT_DOCUMENT);
        let endpoints = Endpoints::OnManager(Manager {
            member,
            engine,
            machine,
            credentials,
        });
        let operator = Self::new(
            &graph.cluster.name,
            MANAGER_DIRECTORY.into(),
            provider,
            endpoints,
        );
        operator.must_be(wanted)?;
        Ok(operator)
    }

    /// Opens the cluster of this machine, which must be one of its managers. Also returns the
    /// committed graph. If the Swarm does not answer, the graph comes from the cache in
    /// `directory`, or from the files for the machine's first boot. `unit` stops and starts
    /// `engine`.
    ///
    /// # Errors
    /// If this machine is not a manager, or no graph is available yet: then try again.
    pub async fn of_this_machine(
        machine: &ThisMachine,
        engine: Engine,
        unit: Arc<dyn EngineUnit>,
        directory: impl Into<PathBuf>,
        providers: &'static Registry,
    ) -> Result<(Self, Graph)> {
        let directory = directory.into();
        let boot = machine.read_boot_document()?;
        if !boot.manager {
            let why = format!(
                "this machine is {}, which is not a manager, so it runs no controller",
                boot.address
            );
            return Err(OperatorError::new(codes::NOT_A_MANAGER, why));
        }
        let manager =
            ManagerEngine::new(engine, boot.uid.clone(), unit).with_code(codes::NOT_A_MANAGER)?;
        let graph = match committed(&manager).await {
            Ok(graph) => graph,
            Err(error) => cached(&directory, &boot)
                .await
                .or_else(|| machine.boot_revision(&boot.revision))
                .ok_or(error)
                .with_code(codes::NO_MANAGER_ANSWERS)?,
        };
        let credentials = Credentials::default();
        credentials.set(from_copy(&directory).unwrap_or_default());
        let provider = providers.for_manager(&graph.cluster, credentials.clone())?;
        let endpoints = Endpoints::OnManager(Manager {
            member: boot.address,
            engine: Arc::new(manager),
            machine: machine.clone(),
            credentials,
        });
        Ok((
            Self::new(&graph.cluster.name, directory, provider, endpoints),
            graph,
        ))
    }

    /// Returns the member and the Docker Engine of this machine.
    ///
    /// # Errors
    /// If it is not a manager.
    pub fn local_manager(&self) -> Result<(Address, Arc<ManagerEngine>)> {
        let manager = self.this_manager()?;
        Ok((manager.member.clone(), Arc::clone(&manager.engine)))
    }

    /// Prepares the controller of this machine, and returns the service that
    /// lets new machines join while it leads. On the first manager, copies the first revision from
    /// the boot files: the controller writes it into the Swarm.
    ///
    /// # Errors
    /// If the first revision is invalid, a file cannot be written, or this machine is not a manager.
    pub async fn prepare_controller(
        &self,
        spec: Arc<Spec>,
        events: Arc<dyn EventSink>,
    ) -> Result<JoinService> {
        let Manager {
            member,
            engine,
            machine,
            ..
        } = self.this_manager()?;
        let boot = machine.read_boot_document()?;
        if let Some(first) = machine.boot_revision(&boot.revision).filter(|_| boot.seed) {
            self.cache_first_revision(member, &Revision::of(&first)?)
                .await?;
            // Before the first key is stored. After an error, the leader tries again and logs it.
            if matches!(engine.cluster_state().await, Ok(None)) {
                let _ = engine.seal_configs().await;
                // Without them, the first listing fails, and the next one follows after a pause.
                let _ = self.update_credentials(&first).await;
            }
        }

        JoinService::new(
            machine,
            self.controller_context(member)?,
            Arc::clone(engine),
            spec,
            &self.member_directory(member),
            events,
        )
    }

    /// Checks the cluster's name.
    ///
    /// # Errors
    /// If `wanted` is another one.
    pub fn must_be(&self, wanted: Option<&str>) -> Result<()> {
        match wanted.filter(|wanted| *wanted != self.cluster) {
            None => Ok(()),
            Some(wanted) => {
                let at = match &*self.endpoints {
                    Endpoints::ThroughManager(remote) => remote.tunnel.to(),
                    _ => "this machine",
                };
                let why = format!(
                    "{at} is a manager of cluster {}, not of {wanted}",
                    self.cluster
                );
                Err(OperatorError::new(codes::NO_CLUSTER, why))
            }
        }
    }
}

/// Checks that `engine` is a manager of a cluster. Returns its member, and the committed graph.
async fn open_manager(
    engine: Engine,
    tunnel: Option<&SshTunnel>,
) -> Result<(Address, Arc<ManagerEngine>, Graph)> {
    let engine = engine.with_patience();
    let at = tunnel.map_or("this machine", SshTunnel::to);
    let check_docker = match tunnel {
        Some(_) => &format!(
            "`docker info` on {at} must show a Swarm with a leader, and your user there needs sudo or the group \
             docker. Without a leader, use `{}` without --via",
            Kitc::StatusWithFile
        ),
        None => "`docker info` must show a Swarm with a leader",
    };
    let silent = |error: AnyError| {
        OperatorError::from_source(codes::NO_MANAGER_ANSWERS, error).with_help(check_docker)
    };
    let identity = engine.identity(DOCKER_TIMEOUT).await;
    let identity = identity.map_err(|error| silent(error.into()))?;
    let no_manager = |why: &str| {
        OperatorError::new(codes::NOT_A_MANAGER, format!("{at} {why}"))
            .with_help("choose a manager of the cluster with `--via ssh://USER@MANAGER`")
    };
    if !identity.is_manager {
        return Err(no_manager("is not a Swarm manager"));
    }
    let known = engine
        .clusters()
        .await
        .map_err(|error| silent(error.into()))?;
    let uid = identity
        .uid
        .filter(|uid| known.contains(uid))
        .or_else(|| known.first().filter(|_| known.len() == 1).cloned())
        .ok_or_else(|| no_manager("is a manager of a Swarm that Kit did not create"))?;
    let manager = ManagerEngine::without_unit(engine, uid).map_err(|error| {
        no_manager(&format!("has an invalid cluster state: {error}")).with_source(error)
    })?;
    let graph = committed(&manager)
        .await
        .map_err(|error| match error.code {
            codes::NO_MANAGER_ANSWERS => error.with_help(check_docker),
            _ => error.with_help(format!(
                "on a manager, `sudo {}` stores it again, if you give it the same file \
                     and parameters",
                Kitc::Apply
            )),
        })?;
    // A manager without the label of its member can answer, too.
    let member = identity.address.unwrap_or("this-manager".into());
    Ok((member, Arc::new(manager), graph))
}

/// Returns the last graph that the controller of this machine used.
async fn cached(directory: &Path, boot: &BootDocument) -> Option<Graph> {
    let cache = open_cache(directory.join("members").join(boot.address.as_str()))?;
    let (_, bytes) = latest_state(&[cache], &boot.uid).await?;
    Graph::from_bytes(&bytes).ok()
}

/// Returns the committed graph.
async fn committed(manager: &ManagerEngine) -> Result<Graph> {
    let lost = StoreError::Unavailable(Condition::StoreLost.to_string());
    let revision = manager
        .cluster_state()
        .await
        .and_then(|state| state.ok_or(lost))
        .with_code(codes::NO_MANAGER_ANSWERS)?
        .value
        .revision;
    let bytes = manager.revision(&revision).await;
    let bytes = bytes.map_err(|error| unreadable(&revision, error))?;
    Graph::from_bytes(&bytes).map_err(|error| damaged(&revision, error))
}
