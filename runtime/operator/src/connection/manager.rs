//! Connections through the Docker Engine of one manager, which has the cluster state, the revisions
//! and the nodes. The engine runs on this machine, or is reached over SSH.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use kit_controller::{JoinService, ThisMachine};
use kit_graph::Graph;
use kit_model::{Address, BootDocument, Condition, Spec, StateStore as _, StoreError};
use kit_provider::{Credentials, Registry, Revision, damaged};
use kit_swarm::{Engine, EngineService, ManagerEngine};
use kit_system::event_log::EventSink;
use kit_system::machine::BOOT_DOCUMENT;
use kit_system::ssh::SshTunnel;
use kit_system::{AnyError, OperatorError, ResultExt as _, codes, file_name};
use parking_lot::Mutex;

use super::Endpoints;
use super::clusters::operator_provider;
use super::credentials::{from_copy, from_swarm};
use super::logins::Logins;
use super::transport::RemoteManager;
use super::unavailable::unavailable;
use crate::state::cache::{latest_state, open_cache};
use crate::state::revisions::unreadable;
use crate::{Connection, Result};

/// Timeout of the first request to Docker.
const DOCKER_TIMEOUT: Duration = Duration::from_secs(3);

/// The manager that a connection was opened to.
pub(crate) struct Manager {
    pub(crate) member: Address,
    pub(crate) engine: Arc<ManagerEngine>,
    /// This machine, which counts only if it is the manager.
    pub(super) machine: ThisMachine,
    /// Those of the provider, if this machine is the manager.
    pub(super) credentials: Credentials,
    /// All managers of the cluster by IP address.
    pub(super) peers: BTreeMap<IpAddr, Address>,
}

impl Manager {
    pub(super) fn ip_of(&self, member: &Address) -> Option<IpAddr> {
        self.peers
            .iter()
            .find(|(_, address)| *address == member)
            .map(|(ip, _)| *ip)
    }
}

/// The Docker Engine of a manager.
pub enum EngineLocation {
    /// The one on this machine.
    Local(Engine),
    /// The one on another machine, over SSH.
    Remote(Box<SshTunnel>),
}

impl Connection {
    /// Opens the cluster of the manager `through`. If `wanted` is set, the cluster must have that
    /// name. Its files on this machine are in `directory`, or in a subdirectory with its name if
    /// the manager is another machine.
    ///
    /// # Errors
    /// If the manager does not answer, or is not a manager of the cluster.
    pub async fn to_manager(
        through: EngineLocation,
        wanted: Option<&str>,
        directory: &Path,
        providers: &'static Registry,
    ) -> Result<Self> {
        let (engine, tunnel) = match through {
            EngineLocation::Local(engine) => (engine, None),
            EngineLocation::Remote(tunnel) => {
                let engine = Engine::at(tunnel.socket()).with_place(tunnel.to().to_owned());
                (engine, Some(tunnel))
            }
        };
        let (manager, graph) = open_manager(engine.with_patience(), tunnel.as_deref()).await?;
        let mut bootstrap = None;
        let (provider, directory, endpoints) = match tunnel {
            None => {
                // Without them, the provider's error says so.
                let secrets = from_swarm(&manager.engine, &graph).await;
                manager.credentials.set(secrets.unwrap_or_default());
                (
                    providers
                        .for_manager(&graph.cluster, manager.credentials.clone())
                        .unwrap_or_else(unavailable),
                    directory.to_owned(),
                    Endpoints::OnManager(manager),
                )
            }
            Some(tunnel) => {
                let others = manager
                    .peers
                    .iter()
                    .filter(|(_, other)| **other != manager.member);
                tunnel.add_managers(others.map(|(ip, _)| *ip).collect());
                let provider =
                    operator_provider(providers, &graph).map_or_else(unavailable, |opened| {
                        bootstrap = Some(opened.bootstrap);
                        opened.provider
                    });
                let directory = directory.join(file_name::of(&graph.cluster.name));
                let remote = Box::new(RemoteManager {
                    manager,
                    tunnel: *tunnel,
                    logins: Logins::new(&graph.cluster.name, &provider, &directory),
                    working: Mutex::default(),
                });
                (provider, directory, Endpoints::ThroughManager(remote))
            }
        };
        let connection = Self {
            cluster: graph.cluster.name,
            directory,
            provider,
            bootstrap,
            endpoints,
        };
        connection.must_be(wanted)?;
        Ok(connection)
    }

    /// Opens the cluster of this machine, which must be one of its managers. Also returns the
    /// committed graph. If the Swarm does not answer, the graph comes from the cache in
    /// `directory`, or from the files for the machine's first boot. `service` stops and starts
    /// `engine`.
    ///
    /// # Errors
    /// If this machine is not a manager, or no graph is available yet: then try again.
    pub async fn of_this_machine(
        machine: &ThisMachine,
        engine: Engine,
        service: Arc<dyn EngineService>,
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
        let manager = ManagerEngine::new(engine, boot.uid.clone(), service)
            .with_code(codes::NOT_A_MANAGER)?;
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
        let manager = Manager {
            member: boot.address,
            credentials: credentials.clone(),
            engine: Arc::new(manager),
            machine: machine.clone(),
            peers: BTreeMap::new(),
        };
        let connection = Self {
            cluster: graph.cluster.name.clone(),
            directory,
            provider: providers.for_manager(&graph.cluster, credentials)?,
            bootstrap: None,
            endpoints: Endpoints::OnManager(manager),
        };
        Ok((connection, graph))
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
                let at = match &self.endpoints {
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

/// Checks that `engine` is a manager of a cluster. Returns it, and the committed graph.
async fn open_manager(engine: Engine, tunnel: Option<&SshTunnel>) -> Result<(Manager, Graph)> {
    let at = tunnel.map_or("this machine", SshTunnel::to);
    let check_docker = match tunnel {
        Some(_) => &format!(
            "`docker info` on {at} must show a Swarm with a leader, and your user there needs sudo or the group \
             docker. Without a leader, use `kitc status FILE` without --via"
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
    let manager = ManagerEngine::without_service(engine, uid).map_err(|error| {
        no_manager(&format!("has an invalid cluster state: {error}")).with_source(error)
    })?;
    let graph = committed(&manager).await.map_err(|error| match error.code {
            codes::NO_MANAGER_ANSWERS => error.with_help(check_docker),
            _ => error.with_help(
                "on a manager, `sudo kitc apply FILE` stores it again, if you give it the same file and parameters",
            ),
        })?;
    let peers = Spec::from_graph(&graph).map(|spec| {
        spec.managers()
            .iter()
            .filter_map(|address| Some((spec.ip_of(address)?, address.clone())))
            .collect()
    });
    let manager = Manager {
        // A manager without the label of its member can answer, too.
        member: identity.address.unwrap_or("this-manager".into()),
        engine: Arc::new(manager),
        machine: ThisMachine::new(BOOT_DOCUMENT),
        credentials: Credentials::default(),
        peers: peers.unwrap_or_default(),
    };
    Ok((manager, graph))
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
