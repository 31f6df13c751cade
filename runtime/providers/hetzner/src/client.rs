//! Requests to the API: pages, actions and the rate limit.

use std::collections::BTreeSet;
use std::env;
use std::time::{Duration, Instant, SystemTime};

use kit_graph::SecretText;
use kit_model::{ClusterUid, ErrorClass, ListingPace, TRACE_TARGET};
use kit_provider::labels::{self, Labels};
use kit_provider::{CloudError, CloudResult, Credentials};
use parking_lot::Mutex;
use reqwest::{Method, Response, StatusCode, Url, redirect};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::sync::OnceCell;

use crate::errors::ApiError;

/// The API, unless `HCLOUD_ENDPOINT` names another one. A file cannot, because it would get the
/// operator's token.
const ENDPOINT: &str = "https://api.hetzner.cloud/v1";

/// The largest page that the API sends.
const PAGE_SIZE: usize = 50;

/// Requests an hour of a project, until an answer has the real number.
const USUAL_LIMIT: u32 = 3600;

/// Time without requests after the limit is used up. One request a second returns, and a listing
/// with a change needs about 15. Otherwise listings that fail would use each one.
const PAUSE: Duration = Duration::from_secs(15);

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum time for an action. It ends before the limit of the whole request.
const ACTION_TIMEOUT: Duration = Duration::from_secs(18);

/// Parameters of a URL.
pub(crate) type Query<'a> = &'a [(&'a str, &'a str)];

/// Source of the API token.
pub(crate) enum Token {
    /// The variable `HCLOUD_TOKEN`.
    Operator,
    /// The secret in this field of the provider.
    Manager(Credentials, kit_graph::Value),
    /// A token that is being checked.
    Candidate(SecretText),
}

impl Token {
    pub(crate) fn value(&self) -> CloudResult<SecretText> {
        match self {
            Self::Manager(credentials, field) => credentials.value(field),
            Self::Candidate(token) => Ok(token.clone()),
            Self::Operator => match env::var("HCLOUD_TOKEN") {
                Ok(token) if !token.is_empty() => Ok(SecretText::new(token)),
                _ => Err(CloudError::fatal(
                    "NoToken",
                    "HCLOUD_TOKEN is not set; export an API token of the project, from Security > API tokens in the Hetzner Console",
                )),
            },
        }
    }

    const fn name(&self) -> &'static str {
        match self {
            Self::Operator => "the token in HCLOUD_TOKEN",
            Self::Manager(..) => "the managers' token",
            Self::Candidate(_) => "it",
        }
    }
}

/// The project's rate limit, as in the last answer.
#[derive(Clone, Copy)]
struct Budget {
    limit: u32,
    remaining: u32,
    /// Time of the last answer with the status 429.
    used_up: Option<Instant>,
}

/// An object of which only the identity counts, also as a part of another one.
#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub(crate) struct Named {
    pub(crate) id: u64,
    pub(crate) name: String,
}

/// An object of which only the identity and the owner count.
#[derive(Deserialize)]
pub(crate) struct Labelled {
    pub(crate) id: u64,
    pub(crate) name: String,
    pub(crate) labels: Labels,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Action {
    id: u64,
    command: String,
    status: String,
    error: Option<ApiError>,
}

/// Client of one project.
pub(crate) struct Client {
    token: Token,
    endpoint: String,
    http: OnceCell<reqwest::Client>,
    budget: Mutex<Budget>,
}

impl Client {
    pub(crate) fn new(token: Token) -> Self {
        let endpoint = env::var("HCLOUD_ENDPOINT").ok().filter(|it| !it.is_empty());
        let endpoint = endpoint.as_deref().unwrap_or(ENDPOINT);
        Self {
            token,
            endpoint: endpoint.trim_end_matches('/').to_owned(),
            http: OnceCell::new(),
            budget: Mutex::new(Budget {
                limit: USUAL_LIMIT,
                remaining: USUAL_LIMIT,
                used_up: None,
            }),
        }
    }

    pub(crate) fn listing_pace(&self) -> ListingPace {
        let budget = *self.budget.lock();
        ListingPace::of_budget(budget.limit, budget.remaining)
    }

    /// Reads the object at a path such as `servers/42`.
    pub(crate) async fn get<T: DeserializeOwned>(&self, path: &str) -> CloudResult<T> {
        let key = path.split_once("s/").map_or(path, |(key, _)| key);
        take(&mut self.send(Method::GET, path, &[], None).await?, key)
    }

    /// Reads the object with this name from a collection such as `networks`.
    pub(crate) async fn find<T: DeserializeOwned>(
        &self,
        collection: &str,
        name: &str,
    ) -> CloudResult<Option<T>> {
        // The API would ignore an empty filter.
        if name.is_empty() {
            return Ok(None);
        }
        Ok(self.list(collection, &[("name", name)]).await?.pop())
    }

    /// Reads all pages of a collection.
    ///
    /// A deletion between two pages moves an object to the earlier page, and the listing would lack
    /// it. With `sort=id:desc`, a creation moves one the other way. So an object is missed only if
    /// the total has decreased, and the listing then starts again.
    pub(crate) async fn list<T: DeserializeOwned>(
        &self,
        collection: &str,
        query: Query<'_>,
    ) -> CloudResult<Vec<T>> {
        let (mut objects, mut ids) = (Vec::new(), BTreeSet::new());
        let (mut page, mut total) = (1, None);
        loop {
            let numbers = [page.to_string(), PAGE_SIZE.to_string()];
            let mut query = [query, &[("page", &numbers[0]), ("per_page", &numbers[1])]].concat();
            if matches!(collection, "servers" | "volumes") {
                query.push(("sort", "id:desc"));
            }
            let mut answer = self.send(Method::GET, collection, &query, None).await?;
            let listed: Vec<Value> = take(&mut answer, collection)?;
            let pagination = &answer["meta"]["pagination"];
            let new_total = pagination["total_entries"].as_u64();
            if std::mem::replace(&mut total, new_total) > new_total {
                (objects, ids, page) = (Vec::new(), BTreeSet::new(), 1);
                continue;
            }
            let next_page = pagination.get("next_page");
            let is_last = next_page.map_or(listed.len() < PAGE_SIZE, Value::is_null);
            for object in listed
                .into_iter()
                .filter(|it| ids.insert(it["id"].as_u64()))
            {
                objects.push(serde_json::from_value(object).map_err(CloudError::unknown)?);
            }
            if is_last {
                return Ok(objects);
            }
            page += 1;
        }
    }

    /// Reads the objects of a cluster from a collection.
    pub(crate) async fn list_own<T: DeserializeOwned>(
        &self,
        collection: &str,
        uid: &ClusterUid,
    ) -> CloudResult<Vec<T>> {
        let selector = format!("{}={uid}", labels::UID);
        self.list(collection, &[("label_selector", &selector)])
            .await
    }

    pub(crate) async fn post(&self, path: &str, body: Value) -> CloudResult {
        self.change(Method::POST, path, body).await
    }

    pub(crate) async fn put(&self, path: &str, body: Value) -> CloudResult {
        self.change(Method::PUT, path, body).await
    }

    pub(crate) async fn delete(&self, path: &str) -> CloudResult {
        self.change(Method::DELETE, path, Value::Null).await
    }

    /// Sends a request that changes something, and waits for its actions. `Null` is no body.
    async fn change(&self, method: Method, path: &str, body: Value) -> CloudResult {
        let deadline = Instant::now() + ACTION_TIMEOUT;
        let body = Some(body).filter(|body| !body.is_null());
        let mut answer = self.send(method, path, &[], body).await?;
        let mut actions: Vec<Action> = take(&mut answer, "actions").unwrap_or_default();
        actions.extend(take(&mut answer, "action").ok());
        for action in actions {
            self.wait_for(action, deadline).await?;
        }
        Ok(())
    }

    async fn wait_for(&self, mut action: Action, deadline: Instant) -> CloudResult {
        // Each look costs a request, so the pauses grow.
        let mut pause = Duration::from_millis(250);
        while action.status == "running" {
            if Instant::now() >= deadline {
                let why = format!("the action {} is still running", action.command);
                return Err(CloudError::not_yet("ActionRunning", why));
            }
            tokio::time::sleep(pause).await;
            pause = Duration::from_secs(2).min(pause * 2);
            let path = format!("actions/{}", action.id);
            action = self.get(&path).await.map_err(CloudError::unknown)?;
        }
        match action.error {
            Some(error) => Err(error.into_failure(&action.command)),
            None if action.status == "success" => Ok(()),
            None => Err(CloudError::unknown(format!(
                "the action {} has the status \"{}\"",
                action.command, action.status
            ))),
        }
    }

    async fn send(
        &self,
        method: Method,
        path: &str,
        query: Query<'_>,
        body: Option<Value>,
    ) -> CloudResult<Value> {
        self.check_budget()?;
        let failed = |error: reqwest::Error| {
            let may_be_sent = !error.is_connect() && !error.is_builder();
            CloudError::in_transport(&self.endpoint, may_be_sent, error)
        };
        let url = Url::parse(&format!("{}/{path}", self.endpoint));
        let mut url = url.map_err(|why| {
            CloudError::fatal(
                "InvalidEndpoint",
                format!("HCLOUD_ENDPOINT is no URL: {why}"),
            )
        })?;
        for (name, value) in query {
            url.query_pairs_mut().append_pair(name, value);
        }
        let http = self.http.get_or_try_init(|| async { http_client(&url) });
        let mut request = http.await.map_err(failed)?.request(method.clone(), url);
        request = request.bearer_auth(self.token.value()?.expose().trim());
        if let Some(body) = body {
            request = request
                .header("Content-Type", "application/json")
                .body(body.to_string());
        }
        let response = request.send().await.map_err(failed)?;
        let (status, remaining) = (response.status(), self.record_budget(&response));
        tracing::debug!(target: TRACE_TARGET, request = %format_args!("{method} {path}"), status = status.as_u16(), remaining);
        let bytes = response.bytes().await.map_err(failed)?;
        let answer = serde_json::from_slice(&bytes);
        match status {
            StatusCode::NO_CONTENT => Ok(Value::Null),
            StatusCode::TOO_MANY_REQUESTS => Err(self.throttled()),
            _ if status.is_success() => answer.map_err(CloudError::unknown),
            _ => {
                let mut error: ApiError =
                    take(&mut answer.unwrap_or_default(), "error").unwrap_or_default();
                if status == StatusCode::UNAUTHORIZED || error.code == "token_readonly" {
                    error.message =
                        format!("Hetzner refuses {}: {}", self.token.name(), error.message);
                }
                Err(error.into_refusal(status.as_u16()))
            }
        }
    }

    /// Records the rate limit in an answer. Returns the number of requests that are left.
    fn record_budget(&self, response: &Response) -> u32 {
        let number = |name| response.headers().get(name)?.to_str().ok()?.parse().ok();
        let mut budget = self.budget.lock();
        budget.limit = number("RateLimit-Limit").unwrap_or(budget.limit);
        budget.remaining = number("RateLimit-Remaining").unwrap_or(budget.remaining);
        if response.status() == StatusCode::TOO_MANY_REQUESTS {
            budget.used_up = Some(Instant::now());
        }
        budget.remaining
    }

    fn check_budget(&self) -> CloudResult {
        let used_up = self.budget.lock().used_up;
        let left = used_up.and_then(|time| PAUSE.checked_sub(time.elapsed()));
        left.map_or(Ok(()), |_| Err(self.throttled()))
    }

    fn throttled(&self) -> CloudError {
        let why = format!(
            "the project has used up its {} API requests an hour, which all its tokens share; some return within {} s, unless another program takes them",
            self.budget.lock().limit,
            PAUSE.as_secs()
        );
        CloudError::refused(ErrorClass::Throttled, "rate_limit_exceeded", why)
    }
}

fn http_client(url: &Url) -> reqwest::Result<reqwest::Client> {
    kit_system::tls::install_provider();
    let builder = reqwest::Client::builder()
        .user_agent(concat!("kitc/", env!("CARGO_PKG_VERSION")))
        .connect_timeout(CONNECT_TIMEOUT)
        .redirect(redirect::Policy::none());
    match url.scheme() {
        // It needs no certificate authorities on this computer.
        "http" => builder.tls_certs_only([]).build(),
        _ => builder.build(),
    }
}

/// Reads a part of an answer. A missing list is an error, not an empty one.
fn take<T: DeserializeOwned>(answer: &mut Value, key: &str) -> CloudResult<T> {
    let part = answer.get_mut(key).map(Value::take).unwrap_or_default();
    serde_json::from_value(part).map_err(|error| {
        CloudError::unknown(format!(
            "cannot read `{key}` in the answer of Hetzner: {error}"
        ))
    })
}

pub(crate) fn parse_time(text: &str) -> Option<SystemTime> {
    text.parse::<jiff::Timestamp>().ok()?.try_into().ok()
}

/// Returns a server as the target of a firewall or a load balancer.
pub(crate) fn server_target(id: u64) -> Value {
    serde_json::json!({ "type": "server", "server": { "id": id } })
}

/// Reads the number in Kit's ID of an object.
pub(crate) fn number_of(id: &str) -> CloudResult<u64> {
    id.parse()
        .map_err(|_| CloudError::fatal("InvalidId", format!("\"{id}\" is no ID of Hetzner")))
}

#[cfg(test)]
#[path = "../tests/support/client.rs"]
mod tests;
