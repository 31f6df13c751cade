//! Search for a manager through the provider of a cloud.

use std::path::Path;

use futures_util::TryFutureExt as _;
use kit_model::{Kitc, Spec};
use kit_system::ssh::{FindManagers, SshTunnel, first_success};
use kit_system::{OperatorError, ResultExt as _, codes};
use tokio::task::spawn_blocking;

use super::Endpoints;
use super::logins::ManagerLogin;
use crate::{Operator, Result};

/// Error of requests to a manager that [`Operator::connect`] did not try.
pub(super) const NOT_CONNECTED: &str = "has no running machine that has joined the Swarm";

impl Operator {
    /// Returns the operator that works through a manager, which the provider finds. None if no
    /// manager runs, or if this one needs none.
    ///
    /// # Errors
    /// If the provider or none of the running managers answers.
    pub async fn connect(&self) -> Result<Option<Self>> {
        let Endpoints::ProviderOnly {
            providers,
            errors: last_errors,
        } = &*self.endpoints
        else {
            return Ok(None);
        };
        let (logins, mut errors) = self.manager_logins().await?;
        // The files of the new connection are in the same directory, so that the last committed
        // revision is known while no manager answers.
        let clusters = self.directory.parent().unwrap_or(Path::new(""));
        let connect = |ManagerLogin { address, login, .. }| {
            let (cluster, clusters) = (self.cluster.clone(), clusters.to_owned());
            let (find, providers) = (self.manager_finder(), *providers);
            async move {
                let tunnel = spawn_blocking(move || SshTunnel::open_found(&login, find)).await;
                let tunnel = tunnel.with_code(codes::NOT_REACHABLE)??;
                Self::through(tunnel, Some(&cluster), &clusters, providers).await
            }
            .map_err(|error| (address, error.message))
        };
        let attempts = Vec::from_iter(logins.into_iter().map(connect));
        match first_success(attempts).await {
            Ok(operator) => return Ok(Some(operator)),
            // The error of a manager's best login counts.
            Err(failures) => errors.extend(failures.into_iter().rev()),
        }
        let causes = Vec::from_iter(
            errors
                .iter()
                .map(|(address, why)| format!("{address}: {why}")),
        );
        *last_errors.lock() = errors;
        if causes.is_empty() {
            return Ok(None);
        }
        let why = format!("cannot reach a manager of {}", self.cluster);
        Err(OperatorError::new(codes::NOT_REACHABLE, why).with_causes(causes))
    }

    /// Returns the error of a command that needs the committed revision, when only the provider can
    /// be reached.
    pub async fn needs_a_manager(&self, spec: &Spec) -> OperatorError {
        let cluster = self.cluster();
        let why = format!(
            "cannot compare the file with cluster {cluster}: only its managers know the committed revision"
        );
        let causes = self
            .reach_for(Some(spec))
            .await
            .err()
            .map(|error| error.causes)
            .unwrap_or_default();
        let port = spec
            .seed()
            .map_or(22, |seed| kit_provider::ssh_port(spec, &seed.address));
        OperatorError::new(codes::NOT_REACHABLE, why)
            .with_causes(causes)
            .with_help(format!(
                "nothing was committed. If ssh times out, allow port {port} from this computer's \
             address in the file, and run `{}`. If the managers are down, `{}` starts them. \
             `{}` says what else a login needs",
                Kitc::Apply,
                Kitc::Recover,
                Kitc::Explain("KIT8030".into())
            ))
    }

    /// Returns the search for managers that a tunnel runs on its own thread. After an error, the
    /// tunnel tries again.
    fn manager_finder(&self) -> FindManagers {
        let operator = self.clone();
        Box::new(move || {
            let runtime = kit_system::event_loop().ok()?;
            let (managers, _) = runtime.block_on(operator.manager_logins()).ok()?;
            Some(
                managers
                    .into_iter()
                    .map(|manager| (manager.ip, manager.login))
                    .collect(),
            )
        })
    }
}
