//! Eviction of a stolen host: `kitc apply --evict`.

use kit_model::{Address, Kitc, Spec};
use kit_provider::Registry;
use kit_system::{AnyError, OperatorError, codes};

use crate::{Operator, Progress, Result};

/// Checks that `address` can be evicted once `spec` is committed. Sends no request.
///
/// # Errors
/// If the cluster has no hosts, `address` is a manager, or `spec` still has it: Kit would then set
/// its host up again.
pub fn check_eviction(providers: &Registry, spec: &Spec, address: &Address) -> Result<()> {
    let (why, help) = if !providers.has_hosts(&spec.provider.kind) {
        (
            "only hosts of std/ssh are evicted",
            "Kit can terminate this machine: see \"Evict a stolen machine\" in docs/recovery.md",
        )
    } else if spec.leader.as_deref() == Some(address.group()) {
        (
            "it is a manager",
            "a stolen manager has the Swarm's CA and all secrets: see \"Evict a stolen machine\" in docs/recovery.md",
        )
    } else if spec.members.contains_key(address) {
        (
            "the file still has it",
            "remove the member from the file, and run the same command again",
        )
    } else {
        return Ok(());
    };
    Err(cannot_evict(address, why).with_help(help))
}

fn cannot_evict(address: &Address, source: impl Into<AnyError>) -> OperatorError {
    OperatorError::caused_by(
        codes::CHANGE_REFUSED,
        format!("cannot evict {address}"),
        source,
    )
}

impl Operator {
    /// Removes the host and the nodes of `address` from the cluster, without any help of the host.
    /// `spec` is committed.
    ///
    /// # Errors
    /// If the Swarm has no leader, a manager refuses, or the cluster has neither a host nor a node
    /// of `address`.
    pub async fn evict(
        &self,
        spec: &Spec,
        address: &Address,
        progress: &dyn Progress,
    ) -> Result<()> {
        let swarm = self.view(Some(spec)).await?.swarm;
        let nodes = swarm.map_err(|error| cannot_evict(address, error))?.nodes;
        let hosts = self
            .provider()
            .hosts()
            .ok_or_else(|| cannot_evict(address, "this provider has no hosts"))?;
        let evicted = hosts
            .evict_host(address, &nodes, &|line| progress.step(line))
            .await;
        evicted.map_err(|error| {
            cannot_evict(address, &*error.message)
                .with_source(error)
                .with_help(format!(
                    "the revision is committed; `{}` shows the nodes",
                    Kitc::Status
                ))
        })
    }
}
