//! The members that a command may ask as managers.
//!
//! A machine's answer never makes it one: root on a worker can start a Swarm there, and give it a
//! cluster state. Nor does a file, which may call any group the managers before its change is
//! refused. The provider knows: only the volumes of managers get the tag of a formed Swarm, and a
//! cluster never has another group of managers.

use std::ops::Deref;

use itertools::Itertools as _;
use kit_model::{Address, Inventory, Spec};

use crate::{Operator, Result, Route};

/// Members of the managers' group. Only this module adds any.
#[derive(Default)]
pub(crate) struct Candidates(Vec<Address>);

impl Deref for Candidates {
    type Target = [Address];

    fn deref(&self) -> &[Address] {
        &self.0
    }
}

impl Candidates {
    /// Returns those for which `is_wanted` is true.
    pub(crate) fn only(&self, is_wanted: impl Fn(&Address) -> bool) -> Self {
        Self(self.iter().filter(|it| is_wanted(it)).cloned().collect())
    }
}

impl Operator {
    /// Returns the managers of `spec`, unless the cluster has another group of managers. Without
    /// `spec`, returns those that have a machine. `listed` saves a listing.
    ///
    /// # Errors
    /// If the cluster does not exist, or the provider does not answer and this machine knows no
    /// committed revision.
    pub(crate) async fn candidates(
        &self,
        spec: Option<&Spec>,
        listed: Option<&Inventory>,
    ) -> Result<Candidates> {
        if let Some(only) = self.manager() {
            return Ok(Candidates(vec![only.clone()]));
        }
        if let Some(spec) = spec.filter(|spec| self.needs_no_listing(spec)) {
            return Ok(Candidates(spec.managers().to_vec()));
        }
        let uid = self.existing_uid().await?;
        let listing;
        let inventory = match listed {
            Some(inventory) => Ok(inventory),
            None => {
                listing = self.list(&uid, None).await;
                listing.as_ref()
            }
        };
        if let Some(hosts) = self.direct_hosts() {
            return Ok(Candidates(hosts.managers()));
        }
        if let Ok(inventory) = inventory
            && let Some(formed) = inventory.volumes.iter().find(|volume| volume.formed)
        {
            let group = formed.ownership.address.group();
            *self.manager_group.lock() = Some(group.to_owned());
            let machines = inventory.live_machines();
            let members = match spec {
                Some(spec) => spec.managers().to_vec(),
                None => machines
                    .map(|it| it.ownership.address.clone())
                    .sorted()
                    .dedup()
                    .collect(),
            };
            let managers = Candidates(members).only(|member| member.group() == group);
            if !managers.is_empty() || spec.is_some() {
                return Ok(managers);
            }
        }
        if let Some((_, committed)) = self.cached(&uid).await {
            return Ok(Candidates(committed.managers().to_vec()));
        }
        // Before its Swarm is formed, a cluster has only its file.
        let is_new = inventory.map_err(Clone::clone)?.complete;
        let first = spec.filter(|_| is_new).map(Spec::managers);
        Ok(Candidates(first.unwrap_or_default().to_vec()))
    }

    /// True if a listing has confirmed the managers' group of `spec`, or this route leads to no
    /// worker. The provider of hosts opens Docker only on the managers in its own list.
    fn needs_no_listing(&self, spec: &Spec) -> bool {
        self.has_hosts()
            || self.route() == Route::ProviderOnly
            || *self.manager_group.lock() == spec.leader
    }
}
