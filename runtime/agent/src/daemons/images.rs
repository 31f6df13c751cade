//! The images of this node: their list for the managers, the pulls that the leader orders before a
//! drain, and the removal of unused ones.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use kit_join::{NodeAnswer, NodeRequest, ask_managers};
use kit_model::{ImageKey, MAX_IMAGE_NAMES, NodeImages, RegistryLogins};
use kit_swarm::Engine;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::boot::{BootPaths, Steps};

/// Timeout of a request to the managers.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);

/// Interval at which the orders are read.
const FOLLOW_EVERY: Duration = Duration::from_secs(1);

/// Shortest interval between two lists. With containerd's store, Docker adds up all layers for one,
/// so the interval is also [`LIST_PAUSES`] times as long as the last list took.
const LIST_EVERY: Duration = Duration::from_secs(10);
const LIST_PAUSES: u32 = 200;
const LONGEST_LIST_PAUSE: Duration = Duration::from_mins(2);

/// Time after which a failed pull is repeated while it is ordered, and any result is forgotten
/// while it is not.
const RESULT_LIFETIME: Duration = Duration::from_secs(30);

/// The exchange between this task and those that talk to the managers.
#[derive(Default)]
pub(super) struct Images {
    /// See [`kit_model::TrafficOrder::pulls`].
    pub(super) ordered: watch::Sender<BTreeSet<String>>,
    pub(super) report: watch::Sender<Option<NodeImages>>,
}

/// End of a pull.
struct Pulled {
    at: Instant,
    is_present: bool,
    result: Result<(), String>,
}

impl Images {
    /// Pulls the ordered images, and keeps the report up to date. Runs until it is dropped.
    pub(super) async fn follow(&self, paths: &BootPaths, managers: &watch::Receiver<Vec<IpAddr>>) {
        let engine = Engine::at(&paths.socket);
        let mut pulled: BTreeMap<String, Pulled> = BTreeMap::new();
        let mut running: BTreeMap<String, JoinSet<Pulled>> = BTreeMap::new();
        let (mut listed, mut list_at) = (None, Instant::now());
        loop {
            let ordered = self.ordered.borrow().clone();
            pulled.retain(|image, it| ordered.contains(image) || it.at.elapsed() < RESULT_LIFETIME);
            running.retain(|image, task| {
                if let Some(Ok(result)) = task.try_join_next() {
                    pulled.insert(image.clone(), result);
                    list_at = Instant::now();
                }
                !task.is_empty()
            });
            let due = Vec::from_iter(
                ordered
                    .into_iter()
                    .filter(|image| !running.contains_key(image))
                    .filter(|image| {
                        pulled.get(image).is_none_or(|it| {
                            it.result.is_err() && it.at.elapsed() >= RESULT_LIFETIME
                        })
                    }),
            );
            let managers = managers.borrow().clone();
            if !due.is_empty()
                && let Some(NodeAnswer::RegistryLogins(logins)) =
                    ask(paths, &managers, &NodeRequest::RegistryLogins).await
            {
                for image in due {
                    let task = pull(engine.clone(), image.clone(), logins.clone());
                    running.insert(image, JoinSet::from_iter([task]));
                }
            }
            let now = Instant::now();
            if now >= list_at {
                list_at = now + LIST_EVERY;
                if let Ok(keys) = engine.image_keys().await {
                    listed = Some(keys);
                    list_at =
                        now + (now.elapsed() * LIST_PAUSES).clamp(LIST_EVERY, LONGEST_LIST_PAUSE);
                }
            }
            let report = listed.as_deref().map(|listed| report_of(listed, &pulled));
            if *self.report.borrow() != report {
                self.report.send_replace(report);
            }
            sleep(FOLLOW_EVERY).await;
        }
    }
}

/// Pulls an image that this node lacks. The pull of one that it has could move its tag.
async fn pull(engine: Engine, image: String, logins: RegistryLogins) -> Pulled {
    let was_present = engine.has_image(&image).await;
    let result = match was_present {
        true => engine.check_registry(&image, &logins).await,
        false => engine.pull_image(&image, &logins).await,
    };
    Pulled {
        at: Instant::now(),
        is_present: was_present || result.is_ok(),
        result: result.map_err(|error| error.to_string()),
    }
}

fn report_of(listed: &[ImageKey], pulled: &BTreeMap<String, Pulled>) -> NodeImages {
    let pulled = pulled.iter().map(|(image, it)| (ImageKey::of(image), it));
    let found = pulled
        .clone()
        .filter(|(_, it)| it.is_present)
        .map(|(image, _)| image);
    NodeImages {
        present: found
            .chain(listed.iter().cloned())
            .take(MAX_IMAGE_NAMES)
            .collect(),
        pulls: pulled
            .map(|(image, it)| (image, it.result.clone()))
            .collect(),
    }
    .sanitized()
}

/// Removes the images that no container uses and no service needs.
pub(super) async fn prune(paths: &BootPaths, managers: &[IpAddr], steps: &mut Steps<'_>) {
    let Some(NodeAnswer::NeededImages(needed)) =
        ask(paths, managers, &NodeRequest::NeededImages).await
    else {
        return steps.warn(
            "prune-images",
            "no image is removed, because no manager names those of the services".to_owned(),
        );
    };
    match Engine::at(&paths.socket).prune_images(&needed).await {
        Ok(0) => {}
        Ok(count) => steps.did("prune-images", format!("removed unused images: {count}")),
        Err(why) => steps.warn("prune-images", format!("cannot remove images: {why}")),
    }
}

/// Returns the answer of a manager that does not refuse.
async fn ask(paths: &BootPaths, managers: &[IpAddr], request: &NodeRequest) -> Option<NodeAnswer> {
    let certificates = paths.state.join("swarm/certificates");
    let answers = ask_managers(managers, None, &certificates, request, ANSWER_WITHIN).await;
    answers
        .into_iter()
        .map(|(_, answer)| answer)
        .find(|answer| *answer != NodeAnswer::Refused)
}
