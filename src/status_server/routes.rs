//! Routes of the HTTP server.

use std::net::IpAddr;

use hyper::header::{ALLOW, CONTENT_SECURITY_POLICY, HeaderValue};
use hyper::{Method, StatusCode};
use kit_model::Address;
use kit_operator::{ControllerStatus, Operator};
use serde::Serialize;

use super::live::Live;
use super::page::Page;
use super::server::Scope;
use super::status_cache::{ClusterStatus, StatusCache};
use super::{host_check, metrics};

const TEXT: &str = "text/plain; charset=utf-8";

type Response = hyper::Response<String>;

/// Data for all answers.
pub(super) struct ServerState {
    pub(super) scope: Scope,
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

    /// Answers a request. `local` is the IP address that the client connected to.
    pub(super) async fn answer(&self, request: hyper::Request<()>, local: IpAddr) -> Response {
        let only_metrics = self.scope == Scope::Metrics;
        if !only_metrics
            && let Some(why) = host_check::refusal(request.uri(), request.headers(), local)
        {
            return response(StatusCode::MISDIRECTED_REQUEST, TEXT, why);
        }
        if !matches!(*request.method(), Method::GET | Method::HEAD) {
            let mut refusal = response(
                StatusCode::METHOD_NOT_ALLOWED,
                TEXT,
                "read-only: use GET or HEAD\n",
            );
            refusal
                .headers_mut()
                .insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
            return refusal;
        }
        match request.uri().path() {
            "/metrics" => self.metrics().await,
            "/healthz" => self.healthz().await,
            _ if only_metrics => response(StatusCode::NOT_FOUND, TEXT, "not found\n"),
            "/" => self.page(),
            "/live.json" => self.live_data().await,
            "/status.json" => self.cluster_status().await,
            _ => response(
                StatusCode::NOT_FOUND,
                TEXT,
                "not found; there are /, /healthz, /metrics, /status.json and /live.json\n",
            ),
        }
    }

    fn page(&self) -> Response {
        let mut page = response(StatusCode::OK, "text/html; charset=utf-8", &self.page.html);
        // Without it, the default policy forbids the script.
        if let Ok(policy) = self.page.policy.parse() {
            page.headers_mut().insert(CONTENT_SECURITY_POLICY, policy);
        }
        page
    }

    async fn live_data(&self) -> Response {
        let status = self.cache.latest().await;
        let (controllers, error) = self.controllers();
        // A process without managers of its own only shows the cluster.
        let error = error.filter(|_| !self.members.is_empty());
        json(
            StatusCode::OK,
            &Live::of(&self.operator.title(), &status, &controllers, error),
        )
    }

    async fn cluster_status(&self) -> Response {
        let status = self.cache.latest().await;
        // Programs ignore the age of an answer, so there is none after a failed observation.
        match (&status.report, &status.failed) {
            (Some((_, report)), None) => json(StatusCode::OK, &**report),
            (_, why) => {
                let why = why.as_deref().unwrap_or("the cluster was not observed yet");
                response(StatusCode::SERVICE_UNAVAILABLE, TEXT, format!("{why}\n"))
            }
        }
    }

    async fn metrics(&self) -> Response {
        let status = self.cache.latest().await;
        let body = metrics::text(&self.operator, &status, &self.controllers().0);
        response(
            StatusCode::OK,
            "text/plain; version=0.0.4; charset=utf-8",
            body,
        )
    }

    async fn healthz(&self) -> Response {
        let health = self.health(&self.cache.latest().await);
        match health.ok {
            true => json(StatusCode::OK, &health),
            false => json(StatusCode::SERVICE_UNAVAILABLE, &health),
        }
    }
}

fn json(status: StatusCode, value: &impl Serialize) -> Response {
    match serde_json::to_string_pretty(value) {
        Ok(body) => response(status, "application/json", body + "\n"),
        Err(error) => response(
            StatusCode::INTERNAL_SERVER_ERROR,
            TEXT,
            format!("{error}\n"),
        ),
    }
}

/// Returns an answer with headers that keep it out of caches and away from pages of other origins.
fn response(status: StatusCode, content_type: &'static str, body: impl Into<String>) -> Response {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    for (name, value) in [
        ("content-type", content_type),
        ("cache-control", "no-store"),
        ("x-content-type-options", "nosniff"),
        ("referrer-policy", "no-referrer"),
        ("cross-origin-resource-policy", "same-origin"),
        ("cross-origin-opener-policy", "same-origin"),
        (
            "content-security-policy",
            "default-src 'none'; frame-ancestors 'none'",
        ),
    ] {
        response
            .headers_mut()
            .insert(name, HeaderValue::from_static(value));
    }
    response
}
