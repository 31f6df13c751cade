//! Detects that a cluster was destroyed, which ends `kitc apply --watch`.

use std::io::Write as _;
use std::time::Duration;

use itertools::Itertools as _;
use kit_model::Spec;
use kit_operator::{DestroyOutcome, Operator};
use tokio::time::sleep;

/// Interval between checks. It is long, because each check queries the provider.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Waits until the cluster is destroyed. A new cluster of the same name counts as another one.
pub(crate) async fn until_over(operator: &Operator, spec: &Spec) -> DestroyOutcome {
    let mut met = None;
    loop {
        match &met {
            None => {
                met = operator
                    .cluster_claim()
                    .await
                    .ok()
                    .flatten()
                    .map(|cluster_claim| cluster_claim.uid)
            }
            Some(uid) => {
                if let Some(over) = operator.over(uid, Some(spec)).await {
                    return over;
                }
            }
        }
        sleep(POLL_INTERVAL.max(operator.provider().listing_pace().longest)).await;
    }
}

/// Prints why the watch ends.
pub(crate) fn print_notice(operator: &Operator, over: &DestroyOutcome) {
    let volumes = match over {
        DestroyOutcome::Gone => "no volumes are left".to_owned(),
        DestroyOutcome::Kept(volumes) => format!("volumes {} are kept", volumes.iter().join(", ")),
    };
    // An error on standard error has nowhere to be reported.
    let _ = writeln!(
        std::io::stderr(),
        "cluster {} was destroyed; {volumes}",
        operator.cluster()
    );
}
