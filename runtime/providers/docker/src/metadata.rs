//! `meta.docker`: the version of a Docker Engine, and digests of images.

use std::path::{Path, PathBuf};
use std::time::Duration;

use bollard::query_parameters::InspectImageOptions;
use kit_graph::{Instance, Value};
use kit_model::{MetadataAnswer, MetadataError, MetadataQuery, MetadataSource};

use crate::engine::{Engine, EngineError};
use crate::images::parts_of;
use crate::provider::{MACHINE_SOCKET, PROVIDER, socket_of};

/// Timeout for a registry. A query has 15 seconds, and the local image needs a part of them.
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(10);

/// The Engine of a `docker.Provider`. With another provider, the one that `docker` uses.
#[derive(Debug)]
pub(crate) struct DockerSource;

impl MetadataSource for DockerSource {
    fn name(&self) -> &'static str {
        "docker"
    }

    fn look_up(&self, query: &MetadataQuery) -> Result<MetadataAnswer, MetadataError> {
        let engine = Engine::at(socket(query.provider.as_ref())?);
        let event_loop = kit_system::event_loop().map_err(MetadataError::new)?;
        let text = match (query.path.as_str(), &query.arguments[..]) {
            ("version", []) => event_loop.block_on(version(&engine))?,
            ("image", [(_, Value::String(name))]) => event_loop.block_on(pinned(&engine, name))?,
            (other, _) => {
                return Err(MetadataError::new(format!(
                    "unknown data source `meta.docker.{other}`"
                )));
            }
        };
        let by = format!("the Docker Engine at {}", engine.socket().display());
        Ok(MetadataAnswer::data(Value::String(text), by))
    }
}

impl From<EngineError> for MetadataError {
    fn from(error: EngineError) -> Self {
        Self::new(error)
    }
}

fn socket(provider: Option<&Instance>) -> Result<PathBuf, MetadataError> {
    let own = match provider.filter(|provider| provider.kind == PROVIDER) {
        // On a manager, `host` is a path of another machine.
        Some(_) if Path::new(MACHINE_SOCKET).exists() => Some(MACHINE_SOCKET.into()),
        Some(provider) => {
            socket_of(provider).map_err(|error| MetadataError::new(error.in_one_line()))?
        }
        None => None,
    };
    own.map_or_else(kit_swarm::engine_socket, Ok)
        .map_err(MetadataError::new)
}

async fn version(engine: &Engine) -> Result<String, MetadataError> {
    let answer = engine.result(engine.connect().await?.version().await)?;
    answer
        .version
        .ok_or_else(|| MetadataError::new("Docker names no version"))
}

/// Returns `name@sha256:…`, with the digest from the registry. Kit sends no credentials, so for a
/// private registry it is the digest with which the Engine has pulled or pushed the image.
async fn pinned(engine: &Engine, name: &str) -> Result<String, MetadataError> {
    // The name becomes a part of a request's path.
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "._:@-".contains(letter);
    let is_valid =
        |part: &str| !part.is_empty() && !part.starts_with('.') && part.chars().all(is_allowed);
    if !name.split('/').all(is_valid) {
        return Err(MetadataError::new(format!(
            "{name:?} is not a valid image name"
        )));
    }
    if name.contains('@') {
        return Ok(name.to_owned());
    }
    let docker = engine.connect().await?;
    let remote = tokio::time::timeout(REGISTRY_TIMEOUT, docker.inspect_registry_image(name, None));
    let why = match remote.await {
        Ok(Ok(answer)) => match answer.descriptor.digest {
            Some(digest) => return Ok(format!("{name}@{digest}")),
            None => "the answer has none".to_owned(),
        },
        Ok(Err(error)) => engine.error(error).to_string(),
        Err(_) => format!("no answer within {} s", REGISTRY_TIMEOUT.as_secs()),
    };
    let failed = |local: &str, verb: &str| {
        let message = format!(
            "image {name} {local}, and its registry gave no digest: {}",
            why.trim()
        );
        let help = format!(
            "run `docker {verb} {name}`, after `docker login` if the registry needs an account"
        );
        MetadataError::new(message).with_help(help)
    };
    let local = engine.found(
        docker
            .inspect_image(name, None::<InspectImageOptions>)
            .await,
    )?;
    let local = local.ok_or_else(|| failed("does not exist locally", "pull"))?;
    // One image can have another digest in each repository.
    let mut digests = local
        .repo_digests
        .iter()
        .flatten()
        .filter_map(|it| it.split_once('@'));
    let own =
        digests.find(|(repository, _)| short_name(repository) == short_name(parts_of(name).0));
    let (_, digest) = own.ok_or_else(|| failed("was never pulled or pushed", "push"))?;
    Ok(format!("{name}@{digest}"))
}

/// Returns a repository without the prefixes that Docker adds by default.
fn short_name(repository: &str) -> &str {
    repository
        .trim_start_matches("docker.io/")
        .trim_start_matches("library/")
}
