//! Source of Docker's packages, from the field `docker` of a group.

use kit_graph::Properties;
use serde::{Deserialize, Serialize};

use crate::fields::{Parsed, optional, required, text};

/// Docker's own repositories. Each distribution has a directory there.
const DOCKER_REPOSITORY: &str = "https://download.docker.com/linux";

/// Fingerprint of the key "Docker Release (CE deb)". One of its subkeys signs the repositories.
const DOCKER_KEY: &str = "9DC858229FC7DD38854AE2D88D81803C0EBFCD88";

/// Source of the packages of Docker.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DockerSource {
    /// The package `docker.io`, from the sources that the machine has.
    Distribution,
    /// The package `docker-ce`, from Docker's repository or a mirror.
    DockerCe {
        /// URL without a final slash: of the directory with `debian` and `ubuntu`, or of one of them.
        repository: String,
        /// Fingerprint of the primary key: 40 hexadecimal digits in upper case.
        key_fingerprint: String,
    },
}

impl DockerSource {
    pub(crate) fn from_fields(fields: &Properties) -> Parsed<Self> {
        let repository = optional(fields, "repository", text)?.unwrap_or(DOCKER_REPOSITORY);
        let key = optional(fields, "key_fingerprint", text)?.unwrap_or(DOCKER_KEY);
        match required(fields, "source", text)? {
            "distribution" => Ok(Self::Distribution),
            "docker-ce" => Ok(Self::DockerCe {
                repository: repository.trim_end_matches('/').to_owned(),
                key_fingerprint: key.to_uppercase(),
            }),
            other => Err(format!("unknown source of Docker: {other}").into()),
        }
    }

    /// Returns the value of the field `source`.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Distribution => "distribution",
            Self::DockerCe { .. } => "docker-ce",
        }
    }
}
