//! The provider's definition, and its machines as the Docker Engine's host sees them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use kit_graph::{Cluster, Secrets, Value};
use kit_model::{Address, BootId, HostState, Provider, StepLog};
use kit_provider::{
    Bootstrap, MachineAccess, OperatorProvider, ProviderDefinition, Revision, invalid_settings,
};
use kit_system::machine::controller_file_path;
use kit_system::own_program::{INSTALL, KITC, OWN_PROGRAM};
use kit_system::{OperatorError, codes, private_directory};
use parking_lot::Mutex;
use tempfile::TempDir;

use crate::engine_proxy::EngineProxy;
use crate::provider::{DockerProvider, MachineStatus, PROVIDER};

/// The provider of `std/docker`.
pub const DEFINITION: ProviderDefinition = ProviderDefinition {
    name: "docker",
    for_manager,
    for_operator,
    hosts: None,
    data_source: None,
    rebalance_recommendation: None,
};

fn for_manager(cluster: &Cluster) -> Result<Arc<dyn Provider>, OperatorError> {
    let provider = DockerProvider::inside_machine(&cluster.provider)
        .map_err(|why| invalid_settings(PROVIDER, why))?;
    Ok(Arc::new(provider.with_kitc(OWN_PROGRAM)))
}

fn for_operator(
    cluster: &str,
    settings: &serde_json::Value,
) -> Result<OperatorProvider, OperatorError> {
    let provider =
        DockerProvider::on_host(&ProviderDefinition::instance(settings)?, default_socket);
    let provider = Arc::new(
        provider
            .map_err(|why| invalid_settings(PROVIDER, why))?
            .with_kitc(OWN_PROGRAM),
    );
    let machines = DockerMachines {
        cluster: cluster.to_owned(),
        provider: Arc::clone(&provider),
        proxies: Mutex::default(),
    };
    Ok(OperatorProvider {
        provider: Arc::clone(&provider) as _,
        bootstrap: provider,
        machines: Some(Arc::new(machines)),
    })
}

/// Returns the Docker Engine's socket if the provider names none.
fn default_socket() -> Result<PathBuf, String> {
    kit_swarm::engine_socket().map_err(|error| error.to_string())
}

#[async_trait]
impl Bootstrap for DockerProvider {
    fn set_secrets(&self, secrets: Secrets) {
        self.set_first_secrets(secrets);
    }

    async fn prepare(&self, revision: &Revision, step: StepLog<'_>) -> Result<(), OperatorError> {
        self.set_first_revision(revision.spec.revision.clone(), Arc::clone(&revision.bytes));
        let spec = &revision.spec;
        let machines = spec.groups.values().map(|group| &group.machine);
        let machines = machines.chain(spec.members.values().map(|member| &member.machine));
        let images: BTreeSet<&str> = machines
            .filter_map(|machine| machine.properties.get("image").and_then(Value::as_str))
            .collect();
        for image in images {
            let silent = |why: String| OperatorError::new(codes::PROVIDER_SILENT, why);
            if self.has_image(image).await.map_err(silent)? {
                continue;
            }
            step(&format!("pulling image {image}"));
            self.fetch_image(image).await.map_err(|why| {
                let message = format!("Docker has no image {image} and cannot pull it");
                OperatorError::new(codes::NO_IMAGE, message).with_causes(vec![why]).with_help(format!(
                    "run `docker pull {image}`, after `docker login` if the registry needs an account"
                ))
            })?;
        }
        Ok(())
    }
}

/// The containers of one cluster.
struct DockerMachines {
    cluster: String,
    provider: Arc<DockerProvider>,
    proxies: Mutex<Proxies>,
}

/// Proxies to the Docker Engines of machines. Each is opened once in an event loop.
#[derive(Default)]
struct Proxies {
    directory: Option<TempDir>,
    open: BTreeMap<Address, EngineProxy>,
    /// Number of proxies so far, for unique names.
    opened: usize,
}

impl DockerMachines {
    /// Returns the socket of the proxy to the Docker Engine of `member`.
    fn proxy(&self, member: &Address) -> std::io::Result<PathBuf> {
        let mut proxies = self.proxies.lock();
        if let Some(proxy) = proxies.open.get(member).filter(|proxy| !proxy.is_closed()) {
            return Ok(proxy.socket().to_owned());
        }
        let directory = match &proxies.directory {
            Some(directory) => directory.path().to_owned(),
            None => proxies
                .directory
                .insert(private_directory::temporary()?)
                .path()
                .to_owned(),
        };
        let proxy = EngineProxy::open(
            &self.provider,
            &self.cluster,
            member,
            &directory,
            proxies.opened,
        )?;
        proxies.opened += 1;
        let socket = proxy.socket().to_owned();
        proxies.open.insert(member.clone(), proxy);
        Ok(socket)
    }
}

#[async_trait]
impl MachineAccess for DockerMachines {
    async fn state(&self, member: &Address) -> HostState {
        match self.provider.machine_of(&self.cluster, member).await {
            Ok(MachineStatus::Running { machine, since, .. }) => {
                HostState::Running(BootId::new(format!("{machine} since {since}")))
            }
            Ok(MachineStatus::Frozen) => HostState::Frozen,
            Ok(MachineStatus::Down(why)) | Err(why) => HostState::Down(why),
        }
    }

    async fn engine_socket(&self, member: &Address) -> Result<PathBuf, String> {
        self.proxy(member)
            .map_err(|error| format!("cannot open a socket for its Docker Engine: {error}"))
    }

    async fn controller_file(
        &self,
        member: &Address,
        name: &str,
    ) -> Result<Option<Vec<u8>>, String> {
        self.provider
            .file_of(&self.cluster, member, &controller_file_path(member, name))
            .await
    }

    async fn run_kitc(&self, member: &Address, arguments: &[&str]) -> Result<Vec<u8>, String> {
        self.provider
            .run(&self.cluster, member, &[&[KITC], arguments].concat(), None)
            .await
    }

    async fn install_kitc(
        &self,
        member: &Address,
        program: &Path,
        sha256: &str,
    ) -> Result<(), String> {
        let input = std::fs::File::open(program)
            .map_err(|error| format!("{}: {error}", program.display()))?;
        let command = ["sh", "-c", INSTALL, "sh", KITC, sha256];
        self.provider
            .run(&self.cluster, member, &command, Some(input))
            .await
            .map(|_| ())
    }
}

#[cfg(test)]
mod tests {
    use kit_graph::{Instance, Properties};

    use super::*;

    fn event_loop() -> tokio::runtime::Runtime {
        tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap()
    }

    #[test]
    fn proxy_reopens_after_its_runtime_ended() {
        let provider = Instance {
            kind: PROVIDER.to_owned(),
            properties: Properties::new(),
        };
        let provider = Arc::new(DockerProvider::on_host(&provider, default_socket).unwrap());
        let machines = DockerMachines {
            cluster: "demo".to_owned(),
            provider,
            proxies: Mutex::default(),
        };
        let members = ["managers.m1", "managers.m2"].map(Address::from);
        let sockets = || {
            members
                .iter()
                .map(|member| machines.proxy(member).unwrap())
                .collect::<Vec<_>>()
        };
        let first = event_loop();
        let before = first.block_on(async { sockets() });
        assert_eq!(
            first.block_on(async { sockets() }),
            before,
            "each is opened once"
        );
        drop(first);
        let second = event_loop();
        second.block_on(async {
            for socket in sockets() {
                tokio::net::UnixStream::connect(&socket).await.unwrap();
            }
        });
    }
}
