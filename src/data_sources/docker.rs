//! `meta.docker`: data from a Docker Engine, requested over its socket.

use std::path::PathBuf;

use kit_graph::{Instance, Value};
use kit_loader::{FetchError, Fetcher};
use kit_model::{DockerApiVersion, MetadataAnswer, MetadataError, MetadataQuery, MetadataSource};
use url::Url;

use super::{FETCH_LIMITS, argument};

/// Maximum length of an image name; registries reject longer ones.
const MAX_NAME_BYTES: usize = 512;

/// The Docker Engine that the cluster's provider names.
#[derive(Debug, Clone)]
pub(crate) struct DockerSource {
    /// The Engine's socket if the provider does not set one, or the reason why none was found.
    pub(crate) default_socket: Result<PathBuf, MetadataError>,
}

impl MetadataSource for DockerSource {
    fn name(&self) -> &'static str {
        "docker"
    }

    fn look_up(&self, question: &MetadataQuery) -> Result<MetadataAnswer, MetadataError> {
        let engine = Engine::of(question.provider.as_ref(), &self.default_socket)?;
        match question.path.as_str() {
            "version" => engine.version(),
            "image" => engine.image(argument(&question.arguments)?),
            other => Err(MetadataError::new(format!(
                "unknown data source `meta.docker.{other}`. Available: version, image"
            ))),
        }
    }
}

struct Engine {
    socket: PathBuf,
    fetcher: Fetcher,
}

impl Engine {
    fn of(
        provider: Option<&Instance>,
        default: &Result<PathBuf, MetadataError>,
    ) -> Result<Self, MetadataError> {
        let host = provider
            .and_then(|provider| provider.properties.get("host"))
            .and_then(Value::as_str);
        let socket = match host {
            None => default.clone(),
            Some(host) => host.strip_prefix("unix://").map(PathBuf::from).ok_or_else(|| {
                MetadataError::new(format!("Kit connects to Docker only over a Unix socket of this machine, not at {host}"))
            }),
        };
        let socket = socket.map_err(|error| {
            error.with_help("to use a recorded value instead, add --metadata SNAPSHOT.json")
        })?;
        let fetcher = Fetcher::over_socket(&socket, FETCH_LIMITS)
            .map_err(|error| MetadataError::new(error.message))?;
        Ok(Self { socket, fetcher })
    }

    /// Sends a GET request to the Engine's API and parses the JSON response.
    fn get(&self, path: &str) -> Result<serde_json::Value, FetchError> {
        let url = Url::parse(&format!("http://docker{path}"));
        let failed = |message: String| FetchError {
            message,
            help: None,
            status: None,
        };
        let text = self
            .fetcher
            .get(&url.map_err(|error| failed(error.to_string()))?)?;
        serde_json::from_str(&text)
            .map_err(|error| failed(format!("the response to {path} is not valid JSON: {error}")))
    }

    fn failed(&self, error: &FetchError) -> MetadataError {
        let socket = self.socket.display();
        match error.status {
            Some(status) => MetadataError::new(format!(
                "Docker at {socket} answered with HTTP status {status}"
            )),
            None => MetadataError::new(format!(
                "cannot query Docker at {socket}: {}",
                last_cause(&error.message)
            ))
            .with_help("start Docker, or set DOCKER_HOST"),
        }
    }

    fn answer(&self, text: String) -> MetadataAnswer {
        MetadataAnswer::data(
            Value::String(text),
            format!("the Docker Engine at {}", self.socket.display()),
        )
    }

    fn version(&self) -> Result<MetadataAnswer, MetadataError> {
        let answer = self.get("/version").map_err(|error| self.failed(&error))?;
        text_at(&answer, "/Version")
            .map(|version| self.answer(version))
            .ok_or_else(|| self.unexpected("/version"))
    }

    fn negotiate_version(&self) -> Result<DockerApiVersion, MetadataError> {
        let answer = self.get("/version").map_err(|error| self.failed(&error))?;
        DockerApiVersion::negotiate(
            answer["ApiVersion"].as_str(),
            answer["MinAPIVersion"].as_str(),
        )
        .ok_or_else(|| self.unexpected("/version"))
    }

    /// Returns the image with its digest from the registry, or else from the Engine's local copy.
    fn image(&self, name: &str) -> Result<MetadataAnswer, MetadataError> {
        let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._/:@-".contains(&byte);
        if name.is_empty()
            || name.len() > MAX_NAME_BYTES
            || !name.bytes().all(allowed)
            || name.split('/').any(|part| part.starts_with('.'))
        {
            return Err(MetadataError::new(format!(
                "{name:?} is not a valid image name"
            )));
        }
        let version = self.negotiate_version()?;
        let pinned = |digest: &str| {
            let image = name.split('@').next().unwrap_or(name);
            self.answer(format!("{image}@{digest}"))
        };
        let remote = match self.get(&format!("{version}/distribution/{name}/json")) {
            Ok(answer) => match text_at(&answer, "/Descriptor/digest") {
                Some(digest) => return Ok(pinned(&digest)),
                None => return Err(self.unexpected("/distribution")),
            },
            // The Engine did not answer at all, so a second request would fail too.
            Err(error) if error.status.is_none() => return Err(self.failed(&error)),
            Err(error) => error,
        };
        match self.get(&format!("{version}/images/{name}/json")) {
            Ok(answer) => match text_at(&answer, "/RepoDigests/0")
                .as_deref()
                .and_then(|digest| digest.split_once('@'))
            {
                Some((_, digest)) => Ok(pinned(digest)),
                None => Err(MetadataError::new(format!(
                    "image {name} exists only in the local Docker Engine and has no registry digest. Push it to a registry"
                ))),
            },
            Err(error) if error.is_absent() => {
                let status = remote.status.unwrap_or_default();
                Ok(MetadataAnswer::absent(format!(
                    "image {name} does not exist locally, and its registry answered with HTTP status {status}"
                )))
            }
            Err(error) => Err(self.failed(&error)),
        }
    }

    fn unexpected(&self, path: &str) -> MetadataError {
        MetadataError::new(format!(
            "the server at {} is not a Docker Engine: unexpected response to {path}",
            self.socket.display()
        ))
    }
}

fn text_at(answer: &serde_json::Value, pointer: &str) -> Option<String> {
    answer.pointer(pointer)?.as_str().map(str::to_owned)
}

/// Returns the cause without the internal URL.
fn last_cause(message: &str) -> &str {
    message
        .split_once("cannot be fetched: ")
        .map_or(message, |(_, why)| why)
}
