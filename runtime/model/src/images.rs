//! Container images: their names, and what a node reports about them.
//!
//! A node reports only about itself. A false report can draw a task to a node that rejects it, make a
//! service wait for a drained node, or stop an update. It deletes nothing.

use serde::{Deserialize, Serialize};

use crate::ContentHash;

/// Length of an [`ImageKey`].
const KEY_CHARS: usize = 12;

/// Short hash of the name of an image, the same for each spelling of that name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ImageKey(String);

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
