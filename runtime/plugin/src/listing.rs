//! Listings of a plugin. The planner replaces a machine that a listing lacks, so Kit checks each
//! listing against what it knows.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kit_model::ContentHash;
use kit_provider::{CloudError, CloudResult, labels};
use parking_lot::Mutex;
use tokio::task::JoinSet;

use crate::protocol::{Listing, Machine, Verb};
use crate::{Caller, Plugin};

/// Label of a volume: the name of the last machine that Kit gave it to.
pub(crate) const USER_LABEL: &str = "kit.machine";

/// Reason why Kit uses nothing of a listing.
#[derive(Debug, thiserror::Error)]
enum Rejected {
    #[error("says that it is not complete")]
    Incomplete,
    #[error("has two machines or two volumes with the ID \"{}\"", .0.escape_debug())]
    DuplicateId(String),
    #[error("has a {0} with the ID \"{id}\", which is empty or has a control character", id = .1.escape_debug())]
    InvalidId(&'static str, String),
    #[error("lacks the claim of this cluster, the resource {0}")]
    NoClaim(String),
    #[error("lacks the machine {}, which `get_machine` finds", .0.escape_debug())]
    NoMachine(String),
}

impl From<Rejected> for CloudError {
    fn from(reason: Rejected) -> Self {
        Self::Unreachable(format!("the plugin's listing {reason}").into())
    }
}

/// The listings of one plugin. One runs at a time, and serves all callers that waited for its start.
#[derive(Default)]
pub(crate) struct Listings {
    /// Number of callers so far.
    callers: AtomicU64,
    history: tokio::sync::Mutex<History>,
    latest: Mutex<Arc<Listing>>,
}

#[derive(Default)]
struct History {
    /// Number of callers before the start of the latest listing.
    served: u64,
    /// Names in [`USER_LABEL`] that `get_machine` has not found.
    gone: BTreeSet<String>,
}

/// Returns the name of the resource that claims a cluster's name.
pub fn claim_name(cluster: &str) -> String {
    let digest = ContentHash::of(&[cluster.as_bytes()]);
    format!("kit-claim-{}", &digest.as_str()[..16])
}

impl Plugin {
    /// Returns the latest valid listing, without a request.
    pub fn latest(&self) -> Arc<Listing> {
        Arc::clone(&self.listings.latest.lock())
    }

    /// Returns a valid listing that began after this call.
    pub async fn list(&self) -> CloudResult<Arc<Listing>> {
        let number = self.listings.callers.fetch_add(1, Ordering::SeqCst);
        // An inventory asks for machines, volumes and resources at once.
        tokio::task::yield_now().await;
        // In a task, so that a caller that is not polled blocks no other one. It ends with the set.
        let (plugin, mut task) = (self.clone(), JoinSet::new());
        task.spawn(async move { plugin.list_for(number).await });
        task.join_all().await.remove(0)
    }

    /// Returns a listing for the caller with this number.
    async fn list_for(&self, number: u64) -> CloudResult<Arc<Listing>> {
        let listings = &self.listings;
        let mut history = listings.history.lock().await;
        if number >= history.served {
            let served = listings.callers.load(Ordering::SeqCst);
            // Any command may list, so the plugin's own text is not clear.
            let result = self.call(Verb::List).await;
            let listing: Listing = result.map_err(|it| it.about("`list`: the plugin refused"))?;
            self.check(&listing)?;
            self.confirm_absence(&listing, &mut history.gone).await?;
            *listings.latest.lock() = Arc::new(listing);
            history.served = served;
        }
        Ok(self.latest())
    }

    fn check(&self, listing: &Listing) -> Result<(), Rejected> {
        if !listing.complete {
            return Err(Rejected::Incomplete);
        }
        let machines = listing.machines.iter().map(|it| ("machine", &it.id));
        let volumes = listing.volumes.iter().map(|it| ("volume", &it.id));
        let resources = listing.resources.iter().map(|it| ("resource", &it.id));
        let mut all = machines.clone().chain(volumes.clone()).chain(resources);
        if let Some((kind, id)) =
            all.find(|(_, id)| id.trim().is_empty() || id.contains(char::is_control))
        {
            return Err(Rejected::InvalidId(kind, id.clone()));
        }
        let mut ids = BTreeSet::new();
        if let Some((_, id)) = machines.chain(volumes).find(|id| !ids.insert(*id)) {
            return Err(Rejected::DuplicateId(id.clone()));
        }
        // The listing of another account is complete, too.
        let claim = claim_name(&self.cluster);
        if self.caller == Caller::Manager && !listing.resources.iter().any(|it| it.name == claim) {
            return Err(Rejected::NoClaim(claim));
        }
        Ok(())
    }

    /// Asks for each machine that `listing` lacks, although the previous one had it, or a volume of
    /// the cluster names it.
    async fn confirm_absence(&self, listing: &Listing, gone: &mut BTreeSet<String>) -> CloudResult {
        let (claim, previous) = (claim_name(&self.cluster), self.latest());
        let claim = listing.resources.iter().find(|it| it.name == claim);
        let uid = claim.and_then(|claim| claim.labels.get(labels::UID));
        let is_own = |labels: &labels::Labels| uid.is_some() && labels.get(labels::UID) == uid;
        let volumes = listing.volumes.iter().filter(|it| is_own(&it.labels));
        let users: BTreeSet<&String> = volumes.filter_map(|it| it.labels.get(USER_LABEL)).collect();
        let listed: BTreeSet<&String> = listing.machines.iter().map(|it| &it.name).collect();
        gone.retain(|name| users.contains(name) && !listed.contains(name));
        let mut expected = users;
        let known = previous.machines.iter().filter(|it| is_own(&it.labels));
        expected.extend(known.map(|it| &it.name));
        for &name in expected.difference(&listed) {
            if gone.contains(name) {
                continue;
            }
            let verb = Verb::GetMachine { name: name.clone() };
            match self.call::<Machine>(verb).await {
                Err(CloudError::NotFound(_)) => gone.insert(name.clone()),
                Err(error) => return Err(error),
                Ok(_) => return Err(Rejected::NoMachine(name.clone()).into()),
            };
        }
        Ok(())
    }
}
