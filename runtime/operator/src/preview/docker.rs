//! Check that the declared Docker is offered, for machines that do not exist yet. Hosts ask their
//! own apt instead.

use std::time::Duration;

use futures_util::future::join_all;
use itertools::Itertools as _;
use kit_model::{DockerSource, EngineVersion, Spec};
use kit_system::{OperatorError, codes};

use super::changes::{ChangeKind, PlannedChange};
use crate::Result;
use crate::status::engines::Engines;

/// Distributions whose lists are read. The name of an image does not tell its own.
const SUITES: [(&str, &str); 4] = [
    ("debian", "trixie"),
    ("debian", "bookworm"),
    ("ubuntu", "noble"),
    ("ubuntu", "jammy"),
];

const TIMEOUT: Duration = Duration::from_secs(15);

/// Maximum size of a list of packages.
const MAX_LIST_BYTES: usize = 16 << 20;

/// Number of offered versions in an error.
const MAX_VERSIONS: usize = 8;

/// Checks the groups that get new machines, and adds their versions to the running `engines`.
/// Returns a warning for each one that cannot be checked.
///
/// # Errors
/// If a repository lacks the version.
pub(super) async fn check_offers(
    spec: &Spec,
    changes: &[PlannedChange],
    engines: &mut Engines,
) -> Result<Vec<String>> {
    let is_new =
        |it: &&PlannedChange| matches!(it.change, ChangeKind::Create | ChangeKind::Replace);
    let names = changes
        .iter()
        .filter(is_new)
        .map(|it| it.address.group())
        .unique()
        .collect_vec();
    let (running, mut warnings) = (engines.clone(), Vec::new());
    for (name, group) in &spec.groups {
        let Some(series) = group
            .docker_version
            .as_ref()
            .filter(|_| names.contains(&name.as_str()))
        else {
            continue;
        };
        let mut unchecked = |why: &str| {
            warnings.push(format!(
                "{name}: cannot check that Docker {series} is offered: {why}"
            ));
            EngineVersion::parse(series)
        };
        let version = match &group.docker_source {
            Some(DockerSource::DockerCe { repository, .. }) => match offered(repository).await {
                Ok(suites) => {
                    let lacking = suites
                        .iter()
                        .filter(|(_, list)| !list.iter().any(|it| it.is_in(series)));
                    let lacking = lacking.map(|(suite, _)| suite).join(", ");
                    if !lacking.is_empty() {
                        unchecked(&format!("the repository lacks it for images of {lacking}"));
                    }
                    let offered = suites.into_iter().flat_map(|(_, list)| list).collect_vec();
                    Some(newest_in(&offered, series, name, repository)?)
                }
                Err(error) => unchecked(&error.to_string()),
            },
            _ if running.iter().any(|(_, version)| version.is_in(series)) => None,
            _ => unchecked("only a new machine knows the packages of its image"),
        };
        engines.extend(version.map(|version| (name.as_str().into(), version)));
    }
    Ok(warnings)
}

fn newest_in(
    offered: &[EngineVersion],
    series: &str,
    group: &str,
    repository: &str,
) -> Result<EngineVersion> {
    let newest = offered.iter().copied().filter(|it| it.is_in(series)).max();
    newest.ok_or_else(|| {
        let versions = offered
            .iter()
            .sorted()
            .rev()
            .dedup()
            .take(MAX_VERSIONS)
            .join(" ");
        let why =
            format!("{group}: {repository} does not offer docker-ce {series}; it has: {versions}");
        OperatorError::new(codes::CANNOT_APPLY, why)
    })
}

/// Returns the versions of each suite that the repository has. They are not verified: each machine
/// checks the signature before it installs one.
async fn offered(repository: &str) -> reqwest::Result<Vec<(&'static str, Vec<EngineVersion>)>> {
    kit_system::tls::install_provider();
    let client = reqwest::Client::builder().timeout(TIMEOUT).build()?;
    let urls = SUITES.map(|(distribution, suite)| {
        let root = repository.trim_end_matches(&format!("/{distribution}"));
        format!("{root}/{distribution}/dists/{suite}/stable/binary-amd64/Packages")
    });
    let lists = join_all(urls.map(|url| read_list(&client, url))).await;
    let lists = SUITES
        .into_iter()
        .zip(lists)
        .map(|((_, suite), list)| list.map(|list| (suite, list)));
    let (lists, errors): (Vec<_>, Vec<_>) = lists.partition_result();
    // A mirror may have only some suites.
    let matters = |error: &reqwest::Error| {
        lists.is_empty() || error.status() != Some(reqwest::StatusCode::NOT_FOUND)
    };
    let error = errors.into_iter().find(matters);
    error.map_or(Ok(lists), Err)
}

async fn read_list(client: &reqwest::Client, url: String) -> reqwest::Result<Vec<EngineVersion>> {
    let mut response = client.get(url).send().await?.error_for_status()?;
    let mut list = Vec::new();
    while list.len() < MAX_LIST_BYTES
        && let Some(chunk) = response.chunk().await?
    {
        list.extend_from_slice(&chunk);
    }
    Ok(engines_in(&String::from_utf8_lossy(&list)))
}

fn engines_in(list: &str) -> Vec<EngineVersion> {
    list.split("\n\n")
        .filter(|package| package.lines().any(|line| line == "Package: docker-ce"))
        .flat_map(str::lines)
        .filter_map(|line| EngineVersion::parse(line.strip_prefix("Version: ")?))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn newest_engine_of_the_series_is_chosen_and_a_client_does_not_count() {
        let list =
            [("ce", "29.7.10"), ("ce", "29.7.2"), ("ce-cli", "29.6.0")].map(|(name, version)| {
                format!("Package: docker-{name}\nVersion: 5:{version}-1~debian.13~trixie\n\n")
            });
        let newest = |series| newest_in(&engines_in(&list.concat()), series, "web", "URL");
        assert_eq!(newest("29.7").unwrap(), EngineVersion(29, 7, 10));
        assert_eq!(
            newest("29.6").unwrap_err().message,
            "web: URL does not offer docker-ce 29.6; it has: 29.7.10 29.7.2"
        );
    }
}
