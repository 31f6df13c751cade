//! Identity of the machine on which a Docker Engine runs, and the clusters in its Swarm.

use std::path::PathBuf;
use std::time::Duration;

use itertools::Itertools as _;
use kit_model::{Address, ClusterUid, Generation, StoreError};

use crate::engine::{Engine, EngineError};
use crate::names::{ADDRESS_LABEL, GENERATION_LABEL, UID_LABEL, uid_of_state};

/// Identity of a machine, as reported by its Docker Engine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// Cluster of the machine, if Kit created it.
    pub uid: Option<ClusterUid>,
    /// Member or slot.
    pub address: Option<Address>,
    /// Generation of the machine.
    pub generation: Option<Generation>,
    /// True for a Swarm manager.
    pub is_manager: bool,
    /// Driver of Docker's firewall rules, such as `iptables` or `nftables+firewalld`. None before
    /// Docker 28.3.
    pub firewall: Option<String>,
}

/// Places where a Docker Engine stores its data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EngineStorage {
    /// Its data directory, with the Swarm state and Docker's volumes.
    pub root: PathBuf,
    /// True if containerd stores the images and the layers of containers, as in new installations
    /// of Docker 29.
    pub has_containerd_store: bool,
    /// Socket of containerd. None before Docker 27.
    pub containerd: Option<PathBuf>,
}

impl Engine {
    /// Returns the identity of the machine.
    ///
    /// # Errors
    /// If Docker does not answer.
    pub async fn identity(&self, timeout: Duration) -> Result<Identity, EngineError> {
        let info = self.info(timeout).await?;
        let labels = info.labels.unwrap_or_default();
        let label = |name: &str| {
            let found = labels
                .iter()
                .filter_map(|label| label.split_once('='))
                .find(|(label, _)| *label == name);
            found.map(|(_, text)| text).filter(|text| !text.is_empty())
        };
        Ok(Identity {
            uid: label(UID_LABEL).map(ClusterUid::from),
            address: label(ADDRESS_LABEL).map(Address::from),
            generation: label(GENERATION_LABEL)
                .and_then(|text| text.parse().ok())
                .map(Generation),
            is_manager: info
                .swarm
                .is_some_and(|swarm| swarm.control_available == Some(true)),
            firewall: info.firewall_backend.and_then(|firewall| firewall.driver),
        })
    }

    /// Returns the places where Docker stores its data.
    ///
    /// # Errors
    /// If Docker does not answer.
    pub async fn storage(&self, timeout: Duration) -> Result<EngineStorage, EngineError> {
        let info = self.info(timeout).await?;
        let no_root = || EngineError::Silent("Docker did not return its data directory".to_owned());
        let mut driver_status = info.driver_status.iter().flatten().flatten();
        Ok(EngineStorage {
            root: info.docker_root_dir.ok_or_else(no_root)?.into(),
            has_containerd_store: driver_status
                .any(|value| value.starts_with("io.containerd.snapshotter")),
            containerd: info
                .containerd
                .and_then(|containerd| containerd.address)
                .map(PathBuf::from),
        })
    }

    /// Returns the clusters whose state is in the Swarm, sorted.
    ///
    /// # Errors
    /// If Docker does not answer, is not a manager, or the Swarm has no leader.
    pub async fn clusters(&self) -> Result<Vec<ClusterUid>, StoreError> {
        let configs = self.configs("kit-").await?;
        Ok(configs
            .iter()
            .filter_map(|config| uid_of_state(&config.name))
            .sorted()
            .collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::tests::{FakeEngine, reply};

    #[tokio::test]
    async fn identity_comes_from_engine_labels() {
        let info = r#"{"Labels":["kit.uid=u","kit.address=managers.m1","kit.generation=7","other"],"Swarm":{"ControlAvailable":true},
            "FirewallBackend":{"Driver":"nftables"}}"#;
        let fake = FakeEngine::with_replies(vec![reply(info), reply(r#"{"Labels":null}"#)]);
        let (uid, address) = (Some("u".into()), Some("managers.m1".into()));
        let firewall = Some("nftables".to_owned());
        let expected = Identity {
            uid,
            address,
            generation: Some(Generation(7)),
            is_manager: true,
            firewall,
        };
        assert_eq!(
            fake.engine.identity(Duration::from_secs(3)).await.unwrap(),
            expected
        );
        let strange = fake.engine.identity(Duration::from_secs(3)).await.unwrap();
        assert_eq!(
            strange,
            Identity {
                uid: None,
                address: None,
                generation: None,
                is_manager: false,
                firewall: None
            }
        );
    }

    #[tokio::test]
    async fn clusters_are_found_by_state_configs() {
        let config = |name: &str| {
            format!(r#"{{"ID":"{name}","Version":{{"Index":1}},"Spec":{{"Name":"{name}"}}}}"#)
        };
        let configs = [
            "kit-b-head",
            "kit-a-r-0123",
            "kit-a-head",
            "kit--head",
            "other",
        ]
        .map(config)
        .join(",");
        let fake = FakeEngine::with_replies(vec![reply(&format!("[{configs}]"))]);
        assert_eq!(
            fake.engine.clusters().await.unwrap(),
            ["a".into(), "b".into()]
        );
    }
}
