//! The nodes that the Swarm lists. The certificate of a removed node stays valid for up to 90 days,
//! so it does not prove that its owner is still a node.

use std::collections::BTreeSet;
use std::time::Duration;

use kit_model::{NodeId, SwarmControl};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// Interval between listings. A removed node gets answers for that long.
const LIST_EVERY: Duration = Duration::from_secs(15);

/// Minimum interval between the listings that unknown nodes cause.
const MIN_INTERVAL: Duration = Duration::from_secs(1);

/// Timeout of a listing. Without a leader, Docker answers only after 20 s.
const LIST_WITHIN: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct ListedNodes {
    /// The last listing that has succeeded. It stays while the Swarm has no leader.
    nodes: Mutex<Option<BTreeSet<NodeId>>>,
    /// Start of the last attempt. It is locked during an attempt.
    tried_at: tokio::sync::Mutex<Option<Instant>>,
}

impl ListedNodes {
    /// Keeps the list up to date, until it is dropped.
    pub(super) async fn follow(&self, swarm: &dyn SwarmControl) {
        loop {
            self.refresh(swarm).await;
            if self.nodes.lock().is_some() {
                sleep(LIST_EVERY).await;
            }
        }
    }

    /// Returns whether the Swarm has `node`. None before the first listing.
    pub(super) async fn has(&self, node: &NodeId, swarm: &dyn SwarmControl) -> Option<bool> {
        let is_listed = || Some(self.nodes.lock().as_ref()?.contains(node));
        if !is_listed()? {
            // It may just have joined.
            self.refresh(swarm).await;
        }
        is_listed()
    }

    /// Waits for an attempt that starts after this call. Concurrent calls share one.
    pub(super) async fn refresh(&self, swarm: &dyn SwarmControl) {
        let asked_at = Instant::now();
        let mut tried_at = self.tried_at.lock().await;
        match *tried_at {
            Some(last) if last > asked_at => return,
            Some(last) => sleep_until(last + MIN_INTERVAL).await,
            None => {}
        }
        *tried_at = Some(Instant::now());
        if let Ok(Ok(view)) = timeout(LIST_WITHIN, swarm.nodes()).await {
            *self.nodes.lock() = Some(view.nodes.into_iter().map(|node| node.id).collect());
        }
    }
}
