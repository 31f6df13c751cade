//! Second server of a manager, at the address that the fields `metrics_port` and `metrics_ip` set.

use std::sync::Arc;
use std::time::Duration;

use kit_model::{Address, Level, Spec};
use kit_operator::Operator;
use kit_system::event_log::{EventRecord, EventSink, report};
use tokio::sync::watch;
use tokio::time::sleep;

use super::Listener;
use super::server::{Scope, Server};
use crate::Failure;

/// Interval for following the committed revision, and for another attempt to listen.
const CHECK_EVERY: Duration = Duration::from_secs(2);

/// Serves the metrics of `manager`, which is this machine, while the committed revision asks for
/// that. Never returns.
pub(crate) async fn serve_metrics(
    operator: Operator,
    manager: Address,
    committed: watch::Receiver<Arc<Spec>>,
    events: Arc<dyn EventSink>,
) {
    let (mut running, mut failed) = (None, None);
    loop {
        let spec = Arc::clone(&committed.borrow());
        let own = spec.ip_of(&manager);
        let wanted = own.and_then(|own| spec.monitoring.metrics_address(own));
        running.take_if(|(address, _)| Some(*address) != wanted);
        if let (Some(address), None) = (wanted, &running) {
            let server = Listener::bind(address, true).and_then(|listener| {
                let members = vec![manager.clone()];
                Server::start((listener, Scope::Metrics), operator.clone(), spec, members)
            });
            match server {
                Ok(server) => (running, failed) = (Some((address, server)), None),
                Err(Failure::Coded(failure)) if failed != wanted => {
                    failed = wanted;
                    let what = format!("metrics are not served yet: {}", failure.message);
                    let now = operator.connection.clock_now().wall;
                    let report = report(Level::Warn, "metrics", what);
                    events.event(&EventRecord::new(now, Some(manager.clone()), report));
                }
                Err(_) => {}
            }
        }
        sleep(CHECK_EVERY).await;
    }
}
