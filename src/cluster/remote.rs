//! Connection through a manager: the one in `--via`, this machine if it is a manager, or one that
//! the provider finds.

use std::cell::{OnceCell, RefCell};
use std::path::Path;

use kit_controller::ThisMachine;
use kit_operator::{Clusters, Operator, Route};
use kit_swarm::{Engine, engine_socket};
use kit_system::machine::{BOOT_DOCUMENT, MANAGER_DIRECTORY};
use kit_system::ssh::{SshLogin, SshTunnel};

use crate::Failure;
use crate::providers::PROVIDERS;

/// The connection, opened on first use and only once for each command.
#[derive(Default)]
pub(crate) struct ThroughManager {
    /// The manager in `--via`, or this machine.
    chosen: OnceCell<Option<Operator>>,
    /// The cluster of `--via`, if that names a host of `std/ssh`.
    on_hosts: OnceCell<Option<Operator>>,
    /// The result of the search through the provider.
    found: RefCell<Option<Operator>>,
}

impl ThroughManager {
    /// Returns the operator for the cluster on hosts that has the manager `via`. It reaches each
    /// manager with the user of `via`, so it works without a quorum. None for other machines.
    pub(crate) async fn on_hosts(
        &self,
        via: &str,
        cluster: Option<&str>,
        directory: &Path,
    ) -> Result<Option<Operator>, Failure> {
        if let Some(known) = self.on_hosts.get() {
            return Ok(known.clone());
        }
        let clusters = Clusters {
            directory,
            providers: &PROVIDERS,
            open: &Default::default(),
        };
        let found = kit_ssh::find_cluster(&SshLogin::parse(via)?).await;
        let operator = found.map(|(name, provider)| clusters.of_provider(&name, provider));
        if let Some((found, wanted)) = operator.as_ref().map(Operator::cluster).zip(cluster)
            && found != wanted
        {
            let why = format!("{via} is a manager of cluster {found}, not of {wanted}");
            return Err(Failure::new(kit_system::codes::NO_CLUSTER, why));
        }
        Ok(self.on_hosts.get_or_init(|| operator).clone())
    }

    /// Returns the operator for the manager in `via`, or for this machine if it is a manager.
    pub(crate) async fn chosen(
        &self,
        via: Option<&str>,
        cluster: Option<&str>,
        clusters: &Path,
    ) -> Result<Option<Operator>, Failure> {
        if let Some(known) = self.chosen.get() {
            return Ok(known.clone());
        }
        let found = match via {
            Some(to) if let Some(operator) = self.on_hosts(to, cluster, clusters).await? => {
                Some(operator)
            }
            Some(to) => {
                Some(Operator::through(SshTunnel::open(to)?, cluster, clusters, &PROVIDERS).await?)
            }
            None => local_operator(cluster).await?,
        };
        Ok(self.chosen.get_or_init(|| found).clone())
    }

    /// Returns the operator that works through a manager, if `operator` sees only the provider. If
    /// no manager answers, returns one that sees only the provider, and reports the reason when it
    /// needs the Swarm.
    pub(crate) async fn find(&self, operator: Operator) -> Operator {
        if operator.route() != Route::ProviderOnly {
            return operator;
        }
        let known = self.found.borrow().clone();
        if let Some(known) = known.filter(|known| known.cluster() == operator.cluster()) {
            return known;
        }
        let found = operator.connect().await.ok().flatten().unwrap_or(operator);
        self.found.replace(Some(found.clone()));
        found
    }
}

/// Returns the operator for this machine, if it is a manager. Machines that Kit created have a boot
/// document; on others the Docker Engine is queried. Without a Swarm leader, the last state on the
/// machine is used.
async fn local_operator(cluster: Option<&str>) -> Result<Option<Operator>, Failure> {
    let machine = ThisMachine::new(BOOT_DOCUMENT);
    // Only root can read the boot document. Other users of the engine continue below.
    if machine.read_boot_document().is_ok() {
        let engine = engine_of_this_machine()?;
        let unit = kit_agent::engine_of_this_machine();
        let (operator, _) =
            Operator::of_this_machine(&machine, engine, unit, MANAGER_DIRECTORY, &PROVIDERS)
                .await?;
        operator.must_be(cluster)?;
        return Ok(Some(operator));
    }
    let engine = engine_of_this_machine().ok();
    let Some(engine) = engine.filter(|engine| engine.socket().exists()) else {
        return Ok(None);
    };
    match Operator::of_engine(engine, cluster, &PROVIDERS).await {
        Ok(operator) => Ok(Some(operator)),
        Err(error) if Path::new(BOOT_DOCUMENT).exists() => Err(error.into()),
        Err(_) => Ok(None),
    }
}

/// Returns the Docker Engine of this machine, even if it is not running.
pub(crate) fn engine_of_this_machine() -> Result<Engine, Failure> {
    engine_socket()
        .map(Engine::at)
        .map_err(|error| Failure::new(kit_system::codes::NOT_A_MANAGER, error))
}
