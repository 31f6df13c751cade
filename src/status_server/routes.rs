//! Routes of the HTTP server.

use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::{CONTENT_SECURITY_POLICY, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use kit_model::Address;
use kit_operator::{ControllerStatus, Operator};
use serde::Serialize;

use super::live::Live;
use super::metrics;
use super::page::Page;
use super::server::Scope;
use super::status_cache::{ClusterStatus, StatusCache};

const TEXT: &str = "text/plain; charset=utf-8";
const JSON: &str = "application/json";

/// Data for all answers.
pub(super) struct ServerState {
    pub(super) operator: Operator,
    /// The managers whose controllers this process runs.
    pub(super) members: Vec<Address>,
    pub(super) cache: StatusCache,
    pub(super) page: Page,
}

/// Answer of `/healthz`. Its status is 503 unless `ok`.
#[derive(Serialize)]
struct Health {
    /// True if the controllers of this process run and the Swarm has a leader.
    ok: bool,
    error: Option<String>,
    /// True if a manager of this process is the Swarm leader.
    leads: bool,
    controllers: Vec<ControllerStatus>,
}

impl ServerState {
    fn controllers(&self) -> (Vec<ControllerStatus>, Option<String>) {
        let controllers: Vec<ControllerStatus> = self
            .members
            .iter()
            .filter_map(|member| self.operator.controller_status(member))
            .collect();
        let error = match controllers
            .iter()
            .find_map(|controller| controller.error.clone())
        {
            None if controllers.is_empty() => {
                Some("another process runs the controllers".to_owned())
            }
            error => error,
        };
        (controllers, error)
    }

    fn health(&self, status: &ClusterStatus) -> Health {
        let (controllers, mut error) = self.controllers();
        let report = status.report.as_ref().map(|(_, report)| report);
        error = error.or_else(|| status.failed.clone());
        if let Some(report) = report
            && report.has_no_known_leader()
        {
            error.get_or_insert_with(|| report.headline());
        }
        let leader = report.and_then(|report| report.leader.as_ref());
        let leads = controllers
            .iter()
            .any(|controller| controller.leads && leader == Some(&controller.member));
        Health {
            ok: error.is_none(),
            error,
            leads,
            controllers,
        }
    }
}

/// The routes. `get` answers HEAD, too, and refuses all other methods.
pub(super) fn routes(scope: Scope, state: Arc<ServerState>) -> Router {
    let metrics = Router::new()
        .route("/metrics", get(metrics_text))
        .route("/healthz", get(healthz));
    if scope == Scope::Metrics {
        return metrics.with_state(state);
    }
    metrics
        .route("/", get(page))
        .route("/live.json", get(live_data))
        .route("/status.json", get(cluster_status))
        .fallback(not_found)
        .with_state(state)
}

async fn page(State(state): State<Arc<ServerState>>) -> Response {
    let headers = [
        (CONTENT_TYPE, "text/html; charset=utf-8".to_owned()),
        (CONTENT_SECURITY_POLICY, state.page.policy.clone()),
    ];
    (headers, state.page.html.clone()).into_response()
}

async fn live_data(State(state): State<Arc<ServerState>>) -> Response {
    let status = state.cache.latest().await;
    let (controllers, error) = state.controllers();
    // A process without managers of its own only shows the cluster.
    let error = error.filter(|_| !state.members.is_empty());
    json(
        StatusCode::OK,
        &Live::of(state.operator.cluster(), &status, &controllers, error),
    )
}

async fn cluster_status(State(state): State<Arc<ServerState>>) -> Response {
    let status = state.cache.latest().await;
    // Programs ignore the age of an answer, so there is none after a failed observation.
    match (&status.report, &status.failed) {
        (Some((_, report)), None) => json(StatusCode::OK, &**report),
        (_, why) => {
            let why = why.as_deref().unwrap_or("the cluster was not observed yet");
            text(StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n"))
        }
    }
}

async fn metrics_text(State(state): State<Arc<ServerState>>) -> Response {
    let status = state.cache.latest().await;
    let body = metrics::text(state.operator.cluster(), &status, &state.controllers().0);
    (
        [(CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")],
        body,
    )
        .into_response()
}

async fn healthz(State(state): State<Arc<ServerState>>) -> Response {
    let health = state.health(&state.cache.latest().await);
    json(
        if health.ok {
            StatusCode::OK
        } else {
            StatusCode::SERVICE_UNAVAILABLE
        },
        &health,
    )
}

async fn not_found() -> Response {
    text(
        StatusCode::NOT_FOUND,
        "not found; there are /, /healthz, /metrics, /status.json and /live.json\n".to_owned(),
    )
}

fn json<T: Serialize>(status: StatusCode, value: &T) -> Response {
    match serde_json::to_vec_pretty(value) {
        Ok(mut body) => {
            body.push(b'\n');
            (status, [(CONTENT_TYPE, JSON)], body).into_response()
        }
        Err(error) => text(StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")),
    }
}

/// A plain-text answer.
pub(super) fn text(status: StatusCode, body: String) -> Response {
    (status, [(CONTENT_TYPE, TEXT)], body).into_response()
}
