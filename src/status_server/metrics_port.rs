//! Second server of a manager, at the address that the fields `metrics_port` and `metrics_ip` set.

use std::time::Duration;

use kit_manager::ThisManager;
use kit_model::Level;
use tokio::time::sleep;

use super::Listener;
use super::server::{Scope, Server};
use crate::Failure;

/// Interval for following the committed revision, and for another attempt to listen.
const CHECK_EVERY: Duration = Duration::from_secs(2);

/// Serves the metrics of `manager`, which is this machine, while the committed revision asks for
/// that. Never returns.
pub(crate) async fn serve_metrics(manager: ThisManager) {
    let (mut running, mut failed) = (None, None);
    loop {
        let spec = manager.committed();
        let own = spec.ip_of(&manager.member);
        let wanted = own.and_then(|own| spec.monitoring.metrics_address(own));
        running.take_if(|(address, _)| Some(*address) != wanted);
        if let (Some(address), None) = (wanted, &running) {
            let server = Listener::bind(address, true).and_then(|listener| {
                let members = vec![manager.member.clone()];
                Server::start(
                    listener,
                    Scope::Metrics,
                    manager.operator.clone(),
                    spec,
                    members,
                )
            });
            match server {
                Ok(server) => (running, failed) = (Some((address, server)), None),
                Err(Failure::Coded(failure, _)) if failed != wanted => {
                    failed = wanted;
                    let what = format!("metrics are not served yet: {}", failure.message);
                    manager.emit(Level::Warn, "metrics", what);
                }
                Err(_) => {}
            }
        }
        sleep(CHECK_EVERY).await;
    }
}
