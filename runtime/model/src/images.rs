//! Container images: their names, and what a node reports about them.
//!
//! A node reports only about itself. A false report can draw a task to a node that rejects it, make a
//! service wait for a drained node, or stop an update. It deletes nothing.

use std::collections::{BTreeMap, BTreeSet};

use kit_graph::Secrets;
use serde::{Deserialize, Serialize};

use crate::repository::{expose, hide};
use crate::{Address, ContentHash, Node, NodeId, plain_text};

/// Maximum number of names that a node reports: 6 kB. It lists those that the leader asks for first.
pub const MAX_IMAGE_NAMES: usize = 400;

/// Maximum length of a registry's error.
const MAX_ERROR_CHARS: usize = 240;

/// Maximum size of the errors in one report, in bytes. Further ones lose their text.
const MAX_ERROR_BYTES: usize = 3 << 10;

/// Length of an [`ImageKey`].
const KEY_CHARS: usize = 12;

/// Short hash of the name of an image, the same for each spelling of that name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ImageKey(String);

/// Report of a node about its images.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeImages {
    pub present: BTreeSet<ImageKey>,
    /// Recent answers of registries: to a pull, or for a present image to a request for its manifest.
    pub pulls: BTreeMap<ImageKey, Result<(), String>>,
}

/// The pulls that a plan orders, or that a forecast counts on.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ImagePulls {
    /// See [`crate::TrafficOrder::pulls`].
    pub by_node: BTreeMap<NodeId, BTreeSet<String>>,
    /// Members and slots whose tasks wait for them.
    pub waiting: BTreeSet<Address>,
}

impl ImagePulls {
    /// Orders `image` on `nodes`, for the tasks of `address`.
    pub fn order(&mut self, address: &Address, image: &str, nodes: &[&Node]) {
        self.waiting.insert(address.clone());
        for node in nodes {
            self.by_node
                .entry(node.id.clone())
                .or_default()
                .insert(image.to_owned());
        }
    }
}

/// The values of `--with-registry-auth` by image, as for the header `X-Registry-Auth`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegistryLogins(
    #[serde(serialize_with = "expose", deserialize_with = "hide")] pub Secrets,
);

impl NodeImages {
    /// Limits the size, and removes characters that a terminal or a chat would interpret.
    #[must_use]
    pub fn sanitized(self) -> Self {
        let mut room = MAX_ERROR_BYTES;
        let mut clean = |why: String| {
            let why = plain_text(&why, MAX_ERROR_CHARS);
            room = room.saturating_sub(why.len());
            if room > 0 {
                why
            } else {
                "the pull has failed".to_owned()
            }
        };
        Self {
            present: self.present.into_iter().take(MAX_IMAGE_NAMES).collect(),
            pulls: self
                .pulls
                .into_iter()
                .take(MAX_IMAGE_NAMES)
                .map(|(image, result)| (image, result.map_err(&mut clean)))
                .collect(),
        }
    }
}

impl ImageKey {
    /// Returns the key of a reference, such as `nginx` or `nginx:1.29@sha256:…`.
    #[must_use]
    pub fn of(image: &str) -> Self {
        let hash = ContentHash::of(&[familiar_image(image).as_bytes()]);
        Self(hash.as_str().chars().rev().take(KEY_CHARS).collect())
    }
}

/// Returns a reference as `docker image ls` has it: without the name of Docker Hub, and with either a
/// digest or a tag. The default tag is `latest` (github.com/distribution/reference).
#[must_use]
pub fn familiar_image(image: &str) -> String {
    let image = ["index.docker.io/", "docker.io/", "library/"]
        .into_iter()
        .fold(image, |image, prefix| {
            image.strip_prefix(prefix).unwrap_or(image)
        });
    let (name, digest) = image.split_once('@').unwrap_or((image, ""));
    // A colon before a slash belongs to the port of the registry.
    let (repository, tag) = name
        .rsplit_once(':')
        .filter(|(_, tag)| !tag.contains('/'))
        .unwrap_or((name, "latest"));
    match digest {
        "" => format!("{repository}:{tag}"),
        _ => format!("{repository}@{digest}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_of_a_node_cannot_control_a_terminal() {
        let image = ImageKey::of("app");
        let mut report = NodeImages::default();
        report
            .pulls
            .insert(image.clone(), Err("denied\u{1b}[2J".to_owned()));
        assert_eq!(
            report.sanitized().pulls[&image],
            Err("denied [2J".to_owned())
        );
    }

    #[test]
    fn references_get_the_spelling_of_the_engine() {
        for (written, listed) in [
            ("nginx", "nginx:latest"),
            ("docker.io/library/nginx:1.29", "nginx:1.29"),
            ("nginx:1.29@sha256:ab", "nginx@sha256:ab"),
            (
                "example.com:5000/library/app",
                "example.com:5000/library/app:latest",
            ),
            ("sha256:ab", "sha256:ab"),
        ] {
            assert_eq!(familiar_image(written), listed);
        }
    }
}
