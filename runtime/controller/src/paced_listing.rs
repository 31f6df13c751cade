//! Fewer listings for providers that limit requests.
//!
//! A machine that dies shows in the Swarm, and each step of a leader in the cluster state. While
//! neither changes, the last listing is used again, for a time that grows with the quiet before it.

use std::sync::Arc;

use kit_model::{
    BootInstant, ClusterClaim, ClusterUid, Inventory, ListingPace, ManagerStatus, NodeId,
    NodeState, Now, StateVersion, SwarmView,
};
use parking_lot::Mutex;

/// Ratio of the time without a change to the next pause. So a change at the provider is seen at
/// most a quarter later than without pauses.
const QUIET_PER_PAUSE: u32 = 4;

/// The parts of the Swarm that change if a listing is likely to.
#[derive(Debug, PartialEq, Eq)]
pub struct SwarmFingerprint {
    uid: ClusterUid,
    version: StateVersion,
    nodes: Vec<(NodeId, NodeState, Option<ManagerStatus>)>,
}

impl SwarmFingerprint {
    /// Returns the fingerprint of the cluster `uid`, whose cluster state has `version`.
    #[must_use]
    pub fn new(uid: &ClusterUid, version: StateVersion, swarm: &SwarmView) -> Self {
        let nodes = swarm.nodes.iter();
        Self {
            uid: uid.clone(),
            version,
            nodes: Vec::from_iter(nodes.map(|node| (node.id.clone(), node.state, node.manager))),
        }
    }
}

/// The last listing of one reader.
#[derive(Debug, Default)]
pub struct PacedListing(Mutex<Option<Listing>>);

#[derive(Debug)]
struct Listing {
    inventory: Arc<Inventory>,
    swarm: SwarmFingerprint,
    /// Start of the first listing with this inventory and this Swarm.
    changed_at: BootInstant,
}

impl Listing {
    fn is_due(&self, pace: ListingPace, now: Now) -> bool {
        let listed_at = self.inventory.at.boot;
        let pause = (listed_at - self.changed_at) / QUIET_PER_PAUSE;
        now.since(listed_at) >= pause.min(pace.longest).max(pace.shortest)
    }

    fn is_reusable(&self, swarm: &SwarmFingerprint, pace: ListingPace, now: Now) -> bool {
        if self.swarm == *swarm {
            !self.is_due(pace, now)
        } else {
            self.swarm.uid == swarm.uid && now.since(self.inventory.at.boot) < pace.shortest
        }
    }
}

impl PacedListing {
    /// Returns the last listing if `pace` allows that, or else awaits `request`. A listing keeps
    /// its time, [`Inventory::at`]. `swarm` is none if the Swarm does not answer.
    ///
    /// # Errors
    /// If `request` fails.
    pub async fn list<E>(
        &self,
        (pace, now): (ListingPace, Now),
        swarm: Option<SwarmFingerprint>,
        request: impl Future<Output = Result<Inventory, E>>,
    ) -> Result<Arc<Inventory>, E> {
        let swarm = swarm.filter(|_| pace.is_limited());
        if let (Some(last), Some(swarm)) = (&*self.0.lock(), &swarm)
            && last.is_reusable(swarm, pace, now)
        {
            return Ok(Arc::clone(&last.inventory));
        }
        let former = self.0.lock().take();
        let inventory = Arc::new(request.await?);
        *self.0.lock() = swarm.filter(|_| inventory.complete).map(|swarm| {
            let is_same = |former: &Listing| {
                let at_same_time = Inventory {
                    at: inventory.at,
                    ..Inventory::clone(&former.inventory)
                };
                former.swarm == swarm && at_same_time == *inventory
            };
            let changed_at = former.filter(is_same).map(|former| former.changed_at);
            Listing {
                changed_at: changed_at.unwrap_or(inventory.at.boot),
                inventory: Arc::clone(&inventory),
                swarm,
            }
        });
        Ok(inventory)
    }

    /// Returns the last listing with the claim of its cluster, until the next one is due.
    pub fn recent(&self, pace: ListingPace, now: Now) -> Option<(ClusterClaim, Arc<Inventory>)> {
        let last = self.0.lock();
        let last = last.as_ref().filter(|last| !last.is_due(pace, now))?;
        let uid = last.swarm.uid.clone();
        Some((ClusterClaim { uid }, Arc::clone(&last.inventory)))
    }

    /// Makes the next listing a new one.
    pub(crate) fn forget(&self) {
        *self.0.lock() = None;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const FULL_BUDGET: u32 = 3600;

    /// Asks for a listing every second, and returns the seconds in which one was requested.
    async fn requests(
        pace: ListingPace,
        seconds: u64,
        version_at: impl Fn(u64) -> Option<u64>,
    ) -> Vec<u64> {
        let (listing, mut requested) = (PacedListing::default(), Vec::new());
        for second in 0..seconds {
            let now = Now {
                boot: BootInstant::ZERO + Duration::from_secs(second),
                ..Now::default()
            };
            let fingerprint = |version| {
                SwarmFingerprint::new(&"u".into(), StateVersion(version), &SwarmView::default())
            };
            let request = async {
                requested.push(second);
                Ok::<_, !>(Inventory {
                    complete: true,
                    at: now,
                    ..Inventory::default()
                })
            };
            let swarm = version_at(second).map(fingerprint);
            let Ok(_) = listing.list((pace, now), swarm, request).await;
        }
        requested
    }

    fn pace(remaining: u32) -> ListingPace {
        ListingPace::of_budget(FULL_BUDGET, remaining)
    }

    #[tokio::test]
    async fn idle_cluster_is_listed_15_times_an_hour() {
        let seconds = requests(pace(FULL_BUDGET), 7200, |_| Some(1)).await;
        assert_eq!(seconds.iter().filter(|it| **it >= 3600).count(), 15);
    }

    #[tokio::test]
    async fn change_in_the_swarm_is_followed_by_listings_at_once() {
        let version_at = |second| Some(u64::from(second >= 3000));
        let seconds = requests(pace(FULL_BUDGET), 3004, version_at).await;
        assert!(seconds.ends_with(&[3000, 3001, 3002, 3003]), "{seconds:?}");
    }

    #[tokio::test]
    async fn low_budget_slows_a_busy_cluster_down() {
        assert_eq!(requests(pace(900), 40, Some).await, [0, 15, 30]);
    }

    #[tokio::test]
    async fn no_listing_is_reused_without_a_swarm_or_without_a_limit() {
        assert_eq!(requests(pace(0), 100, |_| None).await.len(), 100);
        let unlimited = ListingPace::default();
        assert_eq!(requests(unlimited, 100, |_| Some(1)).await.len(), 100);
    }
}
