//! Requests to a plugin. Only a valid answer of a program that has ended well says what happened.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;

use kit_graph::{Instance, PLUGIN, Properties, SecretText, Value};
use kit_model::ErrorClass;
use kit_provider::{CloudError, CloudResult, Credentials};
use serde::de::DeserializeOwned;
use zeroize::Zeroizing;

use crate::Program;
use crate::listing::Listings;
use crate::program::{Output, RunError};
use crate::protocol::{ErrorKind, Refusal, Request, VERSION, Verb};

/// Time limit of one call. It ends before that of [`kit_provider::CloudProvider`].
const TIMEOUT: Duration = Duration::from_secs(20);

/// Maximum length of a plugin's text in a message, in characters.
const MAX_QUOTE_LENGTH: usize = 300;

/// Shorter lines of a secret are not hidden in messages: they would match ordinary words.
const MIN_HIDDEN_BYTES: usize = 4;

/// Code of the refusal of a verb that a plugin lacks.
pub const UNSUPPORTED: &str = "Unsupported";

/// The computer on which a plugin runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Caller {
    /// It may lack the provider's secrets.
    Operator,
    /// It has the secrets, and the claim of its cluster exists.
    Manager,
}

/// The plugin of one cluster. Clones share their listings.
#[derive(Clone)]
pub struct Plugin {
    pub(crate) cluster: String,
    pub(crate) caller: Caller,
    pub(crate) listings: Arc<Listings>,
    text: Arc<str>,
    settings: Properties,
    credentials: Credentials,
    directory: PathBuf,
    timeout: Duration,
}

/// Failure of a call that is no refusal.
#[derive(Debug, thiserror::Error)]
#[error("`{verb}`: the plugin {fault}")]
struct CallError {
    verb: String,
    #[source]
    fault: Fault,
}

/// The texts come from the plugin, and have no secrets.
#[derive(Debug, thiserror::Error)]
enum Fault {
    #[error(transparent)]
    Run(#[from] RunError),
    #[error("failed ({0}): {1}")]
    Failed(ExitStatus, String),
    #[error("printed an invalid answer: {0}")]
    Invalid(String),
    #[error("does not know the result: {0}")]
    Unknown(String),
}

impl Plugin {
    /// Returns the plugin of `provider`, and runs nothing. None if that is not a plugin's provider.
    /// Copies of programs are kept below `directory`.
    #[must_use]
    pub fn new(
        cluster: &str,
        provider: &Instance,
        caller: Caller,
        credentials: Credentials,
        directory: PathBuf,
    ) -> Option<Self> {
        let mut settings = provider.properties.clone();
        settings.remove(PLUGIN);
        Some(Self {
            cluster: cluster.to_owned(),
            caller,
            listings: Arc::default(),
            text: provider.plugin()?.into(),
            settings,
            credentials,
            directory,
            timeout: TIMEOUT,
        })
    }

    /// Sets the time limit of each call.
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Sends a request whose result is null.
    pub async fn change(&self, verb: Verb) -> CloudResult {
        self.call::<serde::de::IgnoredAny>(verb).await.map(drop)
    }

    /// Runs the program for one request.
    pub async fn call<T: DeserializeOwned>(&self, verb: Verb) -> CloudResult<T> {
        let mut secrets = Vec::new();
        let request = Request {
            protocol: VERSION,
            caller: match self.caller {
                Caller::Operator => "operator",
                Caller::Manager => "manager",
            },
            timeout_seconds: self.timeout.as_secs(),
            provider: to_json(&self.settings, &mut |field| {
                self.reveal(field, &mut secrets)
            })?,
            verb: &verb,
        };
        let mut input = Zeroizing::new(serde_json::to_vec(&request).map_err(CloudError::unknown)?);
        input.push(b'\n');
        let text = self.credentials.plugin();
        let program = Program::new(text.unwrap_or_else(|| self.text.clone()), &self.directory);
        let output = program.run(&input, self.timeout).await;
        let answer = output
            .map_err(Fault::from)
            .and_then(|it| parse(&it, &secrets));
        let error = |fault| CallError {
            verb: verb.name(),
            fault,
        };
        match answer {
            Ok(Ok(result)) => Ok(result),
            Ok(Err(Refusal { kind, message })) => Err(refusal(kind, &message)
                .unwrap_or_else(|| CloudError::unknown(error(Fault::Unknown(message))))),
            Err(fault @ Fault::Run(RunError::Install(..) | RunError::Start(..))) => {
                Err(CloudError::Unreachable(error(fault).into()))
            }
            Err(fault) => Err(CloudError::unknown(error(fault))),
        }
    }

    /// Returns the text of a secret, and adds it to `secrets`.
    fn reveal(&self, field: &Value, secrets: &mut Vec<SecretText>) -> CloudResult<Option<String>> {
        match self.credentials.value(field) {
            Ok(secret) => {
                let text = secret.expose().to_owned();
                secrets.push(secret);
                Ok(Some(text))
            }
            Err(_) if self.caller == Caller::Operator => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// Returns the text of a secret or a reference. None becomes null.
pub(crate) type Resolve<'a> = &'a mut dyn FnMut(&Value) -> CloudResult<Option<String>>;

/// Converts fields to plain JSON.
pub(crate) fn to_json(fields: &Properties, resolve: Resolve<'_>) -> CloudResult<serde_json::Value> {
    let fields = fields.iter().filter(|(_, value)| **value != Value::Null);
    fields
        .map(|(name, value)| Ok((name.clone(), value_to_json(value, resolve)?)))
        .collect()
}

fn value_to_json(value: &Value, resolve: Resolve<'_>) -> CloudResult<serde_json::Value> {
    Ok(match value {
        Value::Null => serde_json::Value::Null,
        Value::Bool(truth) => (*truth).into(),
        Value::Int(number) => (*number).into(),
        Value::String(text) => text.as_str().into(),
        Value::Ref(_) | Value::Secret(_) => resolve(value)?.into(),
        Value::Map(fields) => to_json(fields, resolve)?,
        Value::List(items) => {
            let items = items.iter().map(|item| value_to_json(item, resolve));
            items.collect::<CloudResult<_>>()?
        }
        Value::Concat(parts) => {
            let mut text = String::new();
            for part in parts {
                match value_to_json(part, resolve)? {
                    serde_json::Value::Null => return Ok(serde_json::Value::Null),
                    serde_json::Value::String(part) => text.push_str(&part),
                    part => text.push_str(&part.to_string()),
                }
            }
            text.into()
        }
        Value::Script(_) => {
            let why = "only the field `setup` of a plugin's machine can be a script";
            return Err(CloudError::invalid(why));
        }
    })
}

fn parse<T: DeserializeOwned>(
    output: &Output,
    secrets: &[SecretText],
) -> Result<Result<T, Refusal>, Fault> {
    if !output.status.success() {
        let errors = String::from_utf8_lossy(&output.errors);
        let line = quote(reason_in(&errors).unwrap_or("no error output"), secrets);
        return Err(Fault::Failed(output.status, line));
    }
    let invalid =
        |error: serde_path_to_error::Error<_>| Fault::Invalid(quote(&error.to_string(), secrets));
    let mut answer: serde_json::Map<_, _> =
        serde_json::from_slice(&output.answer).map_err(|error| {
            let text = quote(&String::from_utf8_lossy(&output.answer), secrets);
            match error.is_eof() && text.is_empty() {
                true => Fault::Invalid("nothing".to_owned()),
                false => Fault::Invalid(format!("expected one JSON object, found: {text}")),
            }
        })?;
    match (answer.remove("result"), answer.remove("error")) {
        (Some(result), None) => serde_path_to_error::deserialize(result)
            .map(Ok)
            .map_err(invalid),
        (None, Some(error)) => {
            let mut refusal: Refusal = serde_path_to_error::deserialize(error).map_err(invalid)?;
            refusal.message = quote(&refusal.message, secrets);
            Ok(Err(refusal))
        }
        _ => Err(Fault::Invalid(
            "expected either the key `result` or the key `error`".to_owned(),
        )),
    }
}

/// Returns the line of an error output that most likely has the reason. Python prints it last, but
/// Node.js and Java print it before a stack trace, as in `TypeError: …`.
fn reason_in(errors: &str) -> Option<&str> {
    let names_error = |line: &&str| {
        let name = line.split_once(": ").map_or("", |(name, _)| name);
        !name.starts_with(char::is_whitespace)
            && (name.ends_with("Error") || name.ends_with("Exception"))
    };
    let last = || errors.lines().rfind(|line| !line.trim().is_empty());
    errors.lines().rfind(names_error).or_else(last)
}

/// Returns a plugin's text as one short line, without secrets and control characters.
fn quote(text: &str, secrets: &[SecretText]) -> String {
    let lines = secrets.iter().flat_map(|secret| secret.expose().lines());
    let lines: BTreeSet<&str> = lines.filter(|it| it.len() >= MIN_HIDDEN_BYTES).collect();
    let mut text = text.trim().to_owned();
    // In reverse order, a line comes before those that are its beginning.
    for line in lines.into_iter().rev() {
        let escaped = serde_json::Value::from(line).to_string();
        text = text.replace(line, "(secret)");
        text = text.replace(&escaped[1..escaped.len() - 1], "(secret)");
    }
    let letters = text.chars().take(MAX_QUOTE_LENGTH);
    letters
        .map(|letter| if letter.is_control() { ' ' } else { letter })
        .collect()
}

/// Returns the error for a refusal. None if the request may have taken effect.
fn refusal(kind: ErrorKind, message: &str) -> Option<CloudError> {
    let (class, code) = match kind {
        ErrorKind::Unknown => return None,
        ErrorKind::NotFound => return Some(CloudError::NotFound(message.to_owned())),
        ErrorKind::Conflict => (ErrorClass::Conflict, "Conflict"),
        ErrorKind::Retry => (ErrorClass::NotYet, "Retry"),
        ErrorKind::Throttled => (ErrorClass::Throttled, "Throttled"),
        ErrorKind::Capacity => (ErrorClass::Capacity, "Capacity"),
        ErrorKind::Quota => (ErrorClass::Quota, "Quota"),
        ErrorKind::Fatal => (ErrorClass::Fatal, "Refused"),
        ErrorKind::Unsupported => (ErrorClass::Fatal, UNSUPPORTED),
    };
    Some(CloudError::refused(class, code, message))
}
