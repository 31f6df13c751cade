//! [`SwarmOptions`] in Docker's specification of a Swarm, whose times are in nanoseconds.

use std::time::Duration;

use bollard::models::SwarmSpec;
use kit_model::SwarmOptions;

pub(crate) fn options_of(spec: SwarmSpec) -> SwarmOptions {
    let duration = |nanoseconds: i64| nanoseconds.try_into().ok().map(Duration::from_nanos);
    let raft = spec.raft.unwrap_or_default();
    SwarmOptions {
        dispatcher_heartbeat: spec
            .dispatcher
            .and_then(|it| duration(it.heartbeat_period?)),
        task_history_limit: spec
            .orchestration
            .and_then(|it| it.task_history_retention_limit),
        cert_expiry: spec.ca_config.and_then(|it| duration(it.node_cert_expiry?)),
        snapshot_interval: raft.snapshot_interval,
        max_snapshots: raft.keep_old_snapshots,
    }
}

/// Returns `spec` with the `options` that have a value.
pub(crate) fn with_options(mut spec: SwarmSpec, options: SwarmOptions) -> SwarmSpec {
    let nanoseconds = |time: Duration| Some(time.as_nanos().try_into().unwrap_or(i64::MAX));
    if let Some(time) = options.dispatcher_heartbeat {
        spec.dispatcher.get_or_insert_default().heartbeat_period = nanoseconds(time);
    }
    if let Some(tasks) = options.task_history_limit {
        spec.orchestration
            .get_or_insert_default()
            .task_history_retention_limit = Some(tasks);
    }
    if let Some(time) = options.cert_expiry {
        spec.ca_config.get_or_insert_default().node_cert_expiry = nanoseconds(time);
    }
    if let Some(entries) = options.snapshot_interval {
        spec.raft.get_or_insert_default().snapshot_interval = Some(entries);
    }
    if let Some(snapshots) = options.max_snapshots {
        spec.raft.get_or_insert_default().keep_old_snapshots = Some(snapshots);
    }
    spec
}
