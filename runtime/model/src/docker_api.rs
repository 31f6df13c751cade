//! The version of Docker's API in requests. No fixed one serves all engines: 20.10 ends at 1.41,
//! and 29.0 starts at 1.44.

/// Version of the Docker Engine API. It is displayed as the prefix of a path, such as `/v1.41`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
#[display("/v{major}.{minor}")]
pub struct DockerApiVersion {
    pub major: usize,
    pub minor: usize,
}

impl DockerApiVersion {
    /// The newest version whose responses Kit knows.
    const NEWEST: Self = Self {
        major: 1,
        minor: 53,
    };

    /// Returns the version to use with an engine, from `ApiVersion` and `MinAPIVersion` of its
    /// `GET /version`: the newest that both know, or else the oldest of the engine. Returns `None`
    /// if the engine names no version.
    #[must_use]
    pub fn negotiate(newest: Option<&str>, oldest: Option<&str>) -> Option<Self> {
        let common = Self::parse(newest?)?.min(Self::NEWEST);
        Some(common).max(oldest.and_then(Self::parse))
    }

    /// Returns `url` with `version` at the start of its path, in place of any other one. With
    /// `None`, the path has no version.
    #[must_use]
    pub fn set_in_url(version: Option<Self>, url: &str) -> String {
        let host_start = url.find("://").map_or(0, |at| at + "://".len());
        let (host, path) = url.split_at(
            url[host_start..]
                .find('/')
                .map_or(url.len(), |at| host_start + at),
        );
        let versioned = path
            .strip_prefix("/v")
            .and_then(|rest| Some(rest.split_at(rest.find('/')?)));
        let path = versioned
            .filter(|(former, _)| Self::parse(former).is_some())
            .map_or(path, |(_, rest)| rest);
        format!(
            "{host}{}{path}",
            version
                .map(|version| version.to_string())
                .unwrap_or_default()
        )
    }

    /// Returns true for the answer of an engine that does not serve the version of a request, for
    /// example after its upgrade.
    #[must_use]
    pub fn is_refusal(status: u16, message: &str) -> bool {
        status == 400 && message.contains("client version")
    }

    fn parse(text: &str) -> Option<Self> {
        let (major, minor) = text.split_once('.')?;
        Some(Self {
            major: major.parse().ok()?,
            minor: minor.parse().ok()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn negotiated_version_is_one_that_the_engine_serves() {
        // Docker 20.10, 29.0, and two later engines.
        let engines = [
            ("1.41", "1.12", "/v1.41"),
            ("1.52", "1.44", "/v1.52"),
            ("1.60", "1.44", "/v1.53"),
            ("1.100", "1.60", "/v1.60"),
        ];
        for (newest, oldest, expected) in engines {
            assert_eq!(
                DockerApiVersion::negotiate(Some(newest), Some(oldest))
                    .unwrap()
                    .to_string(),
                expected
            );
        }
        assert_eq!(DockerApiVersion::negotiate(Some("new"), None), None);
    }

    #[test]
    fn url_gets_one_version_whether_or_not_it_had_one() {
        let version = DockerApiVersion::negotiate(Some("1.41"), None);
        for url in [
            "unix://2f/volumes/a?force=1",
            "unix://2f/v1.53/volumes/a?force=1",
        ] {
            assert_eq!(
                DockerApiVersion::set_in_url(version, url),
                "unix://2f/v1.41/volumes/a?force=1"
            );
            assert_eq!(
                DockerApiVersion::set_in_url(None, url),
                "unix://2f/volumes/a?force=1"
            );
        }
    }
}
