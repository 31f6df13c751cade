//! Requests to the API of one project, and their errors.

use std::collections::BTreeMap;
use std::time::SystemTime;

use kit_model::ErrorClass;
use kit_provider::labels::Labels;
use kit_provider::{CloudError, CloudResult};
use reqwest::{Method, Url};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;
use tokio::sync::OnceCell;

use crate::Settings;
use crate::identity::{Identity, Route};

/// Incus keeps keys with this prefix for its users.
const USER: &str = "user.";

/// Key for the name with which Kit created an instance or a volume.
pub(crate) const NAME: &str = "user.kit.name";

/// Keys and values of an instance, a volume, a profile or a device.
pub(crate) type Config = BTreeMap<String, String>;

/// Client of one project.
pub(crate) struct Incus {
    pub(crate) settings: Settings,
    pub(crate) identity: Identity,
    /// Set once the server has shown the fingerprint of the settings. A socket has no TLS.
    is_verified: OnceCell<()>,
}

/// The envelope of each answer.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Answer {
    error: String,
    /// An HTTP status, if `error` is set.
    error_code: u16,
    /// The path of the operation, if the request continues in the background.
    operation: String,
    metadata: Value,
}

impl Answer {
    /// Reads the answer to a wait for an operation. Incus sends the status 200 before it waits, so
    /// only the body shows a failure.
    fn into_operation_result(self) -> CloudResult {
        if !self.error.is_empty() {
            return Err(refusal(self.error_code, self.error));
        }
        let operation = self.metadata;
        match (operation["status"].as_str(), operation["err"].as_str()) {
            (Some("Success"), _) => Ok(()),
            (_, Some(message)) if !message.is_empty() => Err(refusal(500, message.to_owned())),
            _ => Err(CloudError::unknown("the operation of Incus has not ended")),
        }
    }
}

impl Incus {
    pub(crate) fn new(settings: Settings, identity: Identity) -> Self {
        Self {
            settings,
            identity,
            is_verified: OnceCell::new(),
        }
    }

    /// Reads an object, or all objects of a collection. `path` follows `/1.0`.
    pub(crate) async fn get<T: DeserializeOwned>(&self, path: &[&str]) -> CloudResult<T> {
        self.verify_server().await?;
        let answer = self
            .send(Method::GET, path, ("recursion", Some("1")), None)
            .await?;
        serde_json::from_value(answer.metadata).map_err(CloudError::unknown)
    }

    /// Sends a request that changes something on the cluster member `target`, and waits for its
    /// end.
    pub(crate) async fn change(
        &self,
        method: Method,
        path: &[&str],
        target: Option<&str>,
        body: Option<Value>,
    ) -> CloudResult {
        self.verify_server().await?;
        let answer = self.send(method, path, ("target", target), body).await?;
        let Some((_, id)) = answer.operation.rsplit_once('/') else {
            return Ok(());
        };
        let id = id.split('?').next().unwrap_or(id);
        match self
            .send(Method::GET, &["operations", id, "wait"], ("", None), None)
            .await
        {
            Ok(answer) => answer.into_operation_result(),
            // An operation vanishes 5 s after its end, and with a restart of the server.
            Err(error @ (CloudError::NotFound(_) | CloudError::Unreachable(_))) => {
                Err(CloudError::unknown(error))
            }
            Err(error) => Err(error),
        }
    }

    /// Sends a request that changes something, and does not wait for its end.
    pub(crate) async fn begin(&self, method: Method, path: &[&str], body: Value) -> CloudResult {
        self.verify_server().await?;
        self.send(method, path, ("", None), Some(body))
            .await
            .map(drop)
    }

    /// Checks that the project exists. Otherwise its listings are empty, and every machine would
    /// seem to be gone.
    pub(crate) async fn check_project(&self) -> CloudResult {
        let project = &self.settings.project;
        let why =
            format!("Incus has no project {project}; `incus project list` shows the existing ones");
        self.require(&["projects", project], "NoSuchProject", why)
            .await
    }

    /// Checks that an object exists. `code` and `why` are those of the error if it does not.
    pub(crate) async fn require(&self, path: &[&str], code: &str, why: String) -> CloudResult {
        match self.get::<IgnoredAny>(path).await {
            Err(CloudError::NotFound(_)) => Err(CloudError::fatal(code, why)),
            result => result.map(drop),
        }
    }

    async fn verify_server(&self) -> CloudResult {
        let verify = || async {
            let server = self
                .send(Method::GET, &[], ("", None), None)
                .await?
                .metadata;
            let expected = &self.settings.fingerprint;
            let (code, why) = match server["environment"]["certificate_fingerprint"].as_str() {
                Some(found) if found == expected => return Ok(()),
                Some(found) => ("WrongServer", format!(
                    "the local Incus server has the fingerprint {found}, and the `incus` client has no remote with {expected}; correct `fingerprint`, or run `incus remote add`"
                )),
                None => ("NotAuthorized", "Incus does not trust the client certificate; `incus config trust list` shows the trusted ones".to_owned()),
            };
            Err(CloudError::fatal(code, why))
        };
        self.is_verified.get_or_try_init(verify).await.copied()
    }

    async fn send(
        &self,
        method: Method,
        path: &[&str],
        (name, value): (&str, Option<&str>),
        body: Option<Value>,
    ) -> CloudResult<Answer> {
        let base = self.identity.url(&self.settings);
        let mut url = Url::parse(base).map_err(|error| CloudError::Unreachable(error.into()))?;
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.clear().push("1.0").extend(path);
        }
        url.query_pairs_mut()
            .append_pair("project", &self.settings.project)
            .extend_pairs(value.map(|value| (name, value)));
        let request = self.identity.client(&self.settings)?.request(method, url);
        let request = request.body(body.map(|it| it.to_string()).unwrap_or_default());
        let response = request.send().await.map_err(|it| self.failed(it))?;
        let status = response.status();
        let bytes = response.bytes().await.map_err(|it| self.failed(it))?;
        let answer: Answer = serde_json::from_slice(&bytes).map_err(CloudError::unknown)?;
        if status.is_success() {
            Ok(answer)
        } else {
            Err(refusal(status.as_u16(), answer.error))
        }
    }

    fn failed(&self, source: reqwest::Error) -> CloudError {
        let server = match &self.identity.route {
            Route::Local(socket) => format!(
                "{} (the `incus` client has no remote with this fingerprint)",
                socket.display()
            ),
            _ => self.identity.url(&self.settings).to_owned(),
        };
        CloudError::in_transport(&format!("Incus at {server}"), !source.is_connect(), source)
    }
}

/// Classifies an error of Incus. Status 500 is as often a lasting refusal as a temporary one, so the
/// message decides.
fn refusal(status: u16, message: String) -> CloudError {
    let lower_case = message.to_lowercase();
    let has = |words: &[&str]| words.iter().any(|word| lower_case.contains(word));
    let (class, code) = match status {
        404 => return CloudError::NotFound(message),
        429 | 503 => (ErrorClass::Throttled, "Unavailable"),
        401 | 403 => (ErrorClass::Fatal, "NotAuthorized"),
        // Another process has started it between its shutdown and its deletion.
        _ if lower_case == "instance is running" => (ErrorClass::NotYet, "MachineState"),
        _ if has(&[
            "is busy",
            "is locked",
            // Another request has just done the same.
            "non-reusable operation",
            "already exists",
            "deadline exceeded",
            "shutting down",
            // The cluster member with the instance is down.
            "unable to connect",
        ]) =>
        {
            (ErrorClass::NotYet, "Busy")
        }
        _ if has(&["maximum"]) => (ErrorClass::Quota, "Limit"),
        _ if has(&["no space left", "offline", "cannot allocate memory"]) => {
            (ErrorClass::Capacity, "NoCapacity")
        }
        _ => (ErrorClass::Fatal, "Incus"),
    };
    CloudError::refused(class, code, message)
}

/// Returns labels as keys of Incus.
pub(crate) fn to_config(labels: &Labels) -> Config {
    let keys = labels
        .iter()
        .map(|(name, value)| (format!("{USER}{name}"), value.clone()));
    keys.collect()
}

/// Returns the labels among the keys of an object.
pub(crate) fn to_labels(config: &Config) -> Labels {
    let label = |(key, value): (&String, &String)| {
        Some((key.strip_prefix(USER)?.to_owned(), value.clone()))
    };
    config.iter().filter_map(label).collect()
}

/// Returns the labels of an instance or a volume. A copy has the keys of its original, so it has
/// none: it belongs to the person who made it.
pub(crate) fn own_labels(name: &str, config: &Config) -> Labels {
    match config.get(NAME) {
        Some(original) if original != name => Labels::new(),
        _ => to_labels(config),
    }
}

/// Reads a time. Incus writes 1970 or the year 1 for never.
pub(crate) fn time_of(text: &str) -> Option<SystemTime> {
    let time: jiff::Timestamp = text.parse().ok()?;
    time.try_into().ok().filter(|_| time.as_second() > 0)
}

/// Returns the name of a cluster member. A single server writes `none`.
pub(crate) fn zone_of(location: String) -> Option<String> {
    Some(location).filter(|it| !it.is_empty() && it != "none")
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use serde_json::json;

    use super::*;

    fn result_of(body: Value) -> CloudResult {
        let answer: Answer = serde_json::from_value(body).unwrap();
        answer.into_operation_result()
    }

    #[test]
    fn the_message_decides_if_a_refusal_lasts() {
        let classes = [
            ("Unable to connect to: 10.79.0.2:8443", ErrorClass::NotYet),
            (
                "Instance is busy running a stop operation",
                ErrorClass::NotYet,
            ),
            ("Instance is running", ErrorClass::NotYet),
            ("write: no space left on device", ErrorClass::Capacity),
            ("Instance is protected", ErrorClass::Fatal),
        ];
        for (message, class) in classes {
            let CloudError::Refused(error) = refusal(500, message.to_owned()) else {
                panic!("no refusal: {message}");
            };
            assert_eq!(error.class, class, "{message}");
        }
    }

    #[test]
    fn only_a_successful_operation_is_done() {
        assert!(result_of(json!({ "metadata": { "status": "Success", "err": "" } })).is_ok());
        let in_envelope = json!({ "error_code": 500, "error": "Instance is protected" });
        let in_operation =
            json!({ "metadata": { "status": "Failure", "err": "Instance is protected" } });
        for body in [in_envelope, in_operation] {
            let error = result_of(body).unwrap_err();
            assert_matches!(error, CloudError::Refused(_), "{error}");
            assert_eq!(error.to_string(), "Instance is protected");
        }
        let running = result_of(json!({ "metadata": { "status": "Running", "err": "" } }));
        assert_matches!(running, Err(CloudError::Unknown(_)));
    }
}
