//! Initializing and joining a Swarm. Join tokens are only sent to the machine that needs one.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use bollard::models::{LocalNodeState, Swarm, SwarmInitRequest, SwarmJoinRequest};
use bollard::query_parameters::UpdateSwarmOptions;
use kit_graph::SecretText;
use kit_model::{IpNet, NodeId, NodeRole, SwarmOptions, SwarmSettings};

use crate::engine::{CALL_TIMEOUT, Engine, EngineError, QUERY_TIMEOUT, words_of};
use crate::options::{options_of, with_options};

/// Port of the Swarm's managers.
const SWARM_PORT: u16 = 2377;

/// Address at which Docker listens for the Swarm: all interfaces. It advertises one IP address.
const LISTEN: &str = "0.0.0.0:2377";

/// Timeout for joining. Docker returns after 20 s, and continues to try.
const JOIN_TIMEOUT: Duration = Duration::from_secs(30);

/// Addresses of a node. Docker fixes them when the node joins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeAddresses {
    /// Address that it advertises.
    pub ip: IpAddr,
    /// Address for the traffic of overlay networks. `None` for `ip`.
    pub data_path_ip: Option<IpAddr>,
}

/// State of a machine in a Swarm.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SwarmMembership {
    /// Not in a Swarm.
    None,
    /// An active node.
    Active {
        /// The node's ID.
        node: NodeId,
        /// The IP address that it advertises.
        ip: Option<IpAddr>,
        /// True for a manager that answers.
        is_manager: bool,
    },
    /// Joining; Docker's last error.
    Pending(String),
    /// Its node has stopped with this error. Docker starts it again only if it has been in the Swarm.
    Failed(String),
    /// Locked: it needs the unlock key.
    Locked,
}

impl Engine {
    /// True if Docker answers.
    pub async fn answers(&self) -> bool {
        self.send_with_version(None, QUERY_TIMEOUT, async |docker| docker.ping().await)
            .await
            .is_ok()
    }

    /// Returns the machine's state in a Swarm.
    ///
    /// # Errors
    /// If Docker does not answer within `timeout`.
    pub async fn part(&self, timeout: Duration) -> Result<SwarmMembership, EngineError> {
        let info = self.info(timeout).await?;
        let swarm = info.swarm.unwrap_or_default();
        let error_text = words_of(&swarm.error.unwrap_or_default()).to_owned();
        Ok(
            match (
                swarm.local_node_state,
                swarm.node_id.filter(|node| !node.is_empty()),
            ) {
                (Some(LocalNodeState::ACTIVE), Some(node)) => SwarmMembership::Active {
                    node: NodeId::new(node),
                    ip: swarm.node_addr.and_then(|text| text.parse().ok()),
                    is_manager: swarm.control_available == Some(true),
                },
                (Some(LocalNodeState::LOCKED), _) => SwarmMembership::Locked,
                (None | Some(LocalNodeState::INACTIVE | LocalNodeState::EMPTY), _) => {
                    SwarmMembership::None
                }
                (Some(LocalNodeState::ERROR), None) => SwarmMembership::Failed(error_text),
                (
                    Some(LocalNodeState::PENDING | LocalNodeState::ERROR | LocalNodeState::ACTIVE),
                    _,
                ) => SwarmMembership::Pending(error_text),
            },
        )
    }

    /// Initializes a Swarm with this machine as the first manager. Its overlay networks use
    /// `overlay_pool`, or Docker's default. Only the `options` of the settings can change later.
    ///
    /// # Errors
    /// If Docker does not answer, or is in a Swarm already.
    pub async fn init_swarm(
        &self,
        addresses: NodeAddresses,
        overlay_pool: Option<IpNet>,
        settings: SwarmSettings,
    ) -> Result<(), EngineError> {
        let request = SwarmInitRequest {
            default_addr_pool: overlay_pool.map(|pool| vec![pool.to_string()]),
            subnet_size: overlay_pool.map(|_| settings.prefix().into()),
            data_path_port: settings.data_path_port.map(u32::from),
            spec: (settings.options != SwarmOptions::default())
                .then(|| with_options(Default::default(), settings.options)),
            ..SwarmInitRequest::default()
        };
        self.init(addresses, request).await
    }

    /// Returns the address pools of the Swarm's overlay networks.
    ///
    /// # Errors
    /// If Docker does not answer, or is not a manager.
    pub async fn overlay_pools(&self) -> Result<Vec<IpNet>, EngineError> {
        let pools = self.swarm().await?.default_addr_pool.unwrap_or_default();
        Ok(pools.iter().filter_map(|pool| pool.parse().ok()).collect())
    }

    /// Returns the Swarm's port and prefix length for overlay networks, and its options.
    ///
    /// # Errors
    /// If Docker does not answer, or is not a manager of a Swarm with a leader.
    pub async fn settings(&self) -> Result<SwarmSettings, EngineError> {
        let swarm = self.swarm().await?;
        let (port, size) = (swarm.data_path_port, swarm.subnet_size);
        Ok(SwarmSettings {
            options: options_of(swarm.spec.unwrap_or_default()),
            ..SwarmSettings::from_docker(port.map(u64::from), size.map(u64::from))
        })
    }

    /// Starts the Swarm again from the Raft state on this machine, as its only manager. Services,
    /// secrets and configs stay. An expired certificate is replaced, perhaps only after the answer.
    ///
    /// # Errors
    /// If Docker does not answer in time, or returns an error.
    pub async fn force_new_cluster(&self, addresses: NodeAddresses) -> Result<(), EngineError> {
        let request = SwarmInitRequest {
            force_new_cluster: Some(true),
            ..SwarmInitRequest::default()
        };
        self.init(addresses, request).await
    }

    /// Sends `docker swarm init`.
    async fn init(
        &self,
        addresses: NodeAddresses,
        mut request: SwarmInitRequest,
    ) -> Result<(), EngineError> {
        request.listen_addr = Some(LISTEN.to_owned());
        request.advertise_addr = Some(addresses.ip.to_string());
        request.data_path_addr = addresses.data_path_ip.map(|ip| ip.to_string());
        self.send_request(JOIN_TIMEOUT, async |docker| {
            docker.init_swarm(request).await
        })
        .await
        .map(drop)
    }

    /// Returns the Swarm's join token for a role.
    ///
    /// # Errors
    /// If Docker does not answer, or is not a manager.
    pub async fn join_token(&self, role: NodeRole) -> Result<SecretText, EngineError> {
        let tokens = self.swarm().await?.join_tokens.unwrap_or_default();
        let token = match role {
            NodeRole::Manager => tokens.manager,
            NodeRole::Worker => tokens.worker,
        };
        token
            .map(SecretText::new)
            .ok_or_else(|| EngineError::Silent("Docker returned no join token".to_owned()))
    }

    /// Rotates the Swarm's join tokens for `roles`. The earlier tokens become invalid. Nodes stay
    /// in the Swarm.
    ///
    /// # Errors
    /// If Docker does not answer or is not a manager, or another process changes the Swarm's
    /// settings at the same time.
    pub async fn rotate_join_tokens(&self, roles: &BTreeSet<NodeRole>) -> Result<(), EngineError> {
        self.update_swarm(SwarmOptions::default(), roles).await
    }

    /// Sets the `options` that have a value. All other settings of the Swarm stay.
    ///
    /// # Errors
    /// As [`Self::rotate_join_tokens`].
    pub async fn set_options(&self, options: SwarmOptions) -> Result<(), EngineError> {
        self.update_swarm(options, &BTreeSet::new()).await
    }

    /// Sends `docker swarm update`, which replaces the whole specification, and rotates the join
    /// tokens of `roles`.
    async fn update_swarm(
        &self,
        options: SwarmOptions,
        roles: &BTreeSet<NodeRole>,
    ) -> Result<(), EngineError> {
        let swarm = self.swarm().await?;
        let version = swarm
            .version
            .and_then(|version| version.index)
            .and_then(|index| i64::try_from(index).ok());
        let (Some(version), Some(spec)) = (version, swarm.spec) else {
            return Err(EngineError::Silent(
                "Docker did not return the Swarm's settings".to_owned(),
            ));
        };
        let spec = with_options(spec, options);
        let options = UpdateSwarmOptions {
            version,
            rotate_worker_token: roles.contains(&NodeRole::Worker),
            rotate_manager_token: roles.contains(&NodeRole::Manager),
            rotate_manager_unlock_key: false,
        };
        self.send_request(CALL_TIMEOUT, async |docker| {
            docker.update_swarm(spec, options).await
        })
        .await
        .map(drop)
    }

    pub(crate) async fn swarm(&self) -> Result<Swarm, EngineError> {
        self.send_request(QUERY_TIMEOUT, async |docker| docker.inspect_swarm().await)
            .await
    }

    /// Joins the Swarm of one of `managers`. A node that `is_drained` never gets a task before that ends.
    ///
    /// # Errors
    /// If Docker does not answer or is in a Swarm already, or the managers refuse.
    pub async fn join_swarm(
        &self,
        token: &SecretText,
        managers: &[IpAddr],
        addresses: NodeAddresses,
        is_drained: bool,
    ) -> Result<(), EngineError> {
        let managers = managers
            .iter()
            .map(|manager| SocketAddr::new(*manager, SWARM_PORT).to_string());
        let request = SwarmJoinRequest {
            listen_addr: LISTEN.to_owned(),
            advertise_addr: Some(addresses.ip.to_string()),
            data_path_addr: addresses.data_path_ip.map(|ip| ip.to_string()),
            remote_addrs: managers.collect(),
            join_token: token.expose().to_owned(),
        };
        // `docker swarm join --availability` sends this field, which the API's schema lacks.
        let mut request = serde_json::json!(request);
        request["Availability"] = if is_drained { "drain" } else { "active" }.into();
        self.send_json_within(JOIN_TIMEOUT, "/swarm/join", Some(&request))
            .await
            .map(drop)
    }

    /// Discards the state of a node that is no manager. A join that fails after its 20 s stays
    /// [`SwarmMembership::Failed`] until then, and Docker refuses another one (26.1.5).
    ///
    /// # Errors
    /// If Docker does not answer, or is in no Swarm.
    pub async fn leave_swarm(&self) -> Result<(), EngineError> {
        self.send_request(CALL_TIMEOUT, async |docker| docker.leave_swarm(None).await)
            .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::tests::{FakeEngine, reply};

    const ADDRESSES: NodeAddresses = NodeAddresses {
        ip: IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 3)),
        data_path_ip: Some(IpAddr::V4(std::net::Ipv4Addr::new(10, 1, 0, 3))),
    };

    #[tokio::test]
    async fn node_state_from_docker_info() {
        let swarm = |text: &str| reply(&format!(r#"{{"Swarm":{text}}}"#));
        let fake = FakeEngine::with_replies(vec![
            swarm(r#"{"LocalNodeState":"inactive","NodeID":""}"#),
            swarm(
                r#"{"LocalNodeState":"active","NodeID":"n","NodeAddr":"10.0.0.1","ControlAvailable":true}"#,
            ),
            swarm(
                r#"{"LocalNodeState":"pending","NodeID":"n","Error":"rpc error: code = Unknown desc = why"}"#,
            ),
            swarm(r#"{"LocalNodeState":"error","NodeID":"","Error":"refused"}"#),
            swarm(r#"{"LocalNodeState":"locked"}"#),
        ]);
        let active = SwarmMembership::Active {
            node: "n".into(),
            ip: Some([10, 0, 0, 1].into()),
            is_manager: true,
        };
        for expected in [
            SwarmMembership::None,
            active,
            SwarmMembership::Pending("why".to_owned()),
            SwarmMembership::Failed("refused".to_owned()),
            SwarmMembership::Locked,
        ] {
            assert_eq!(fake.engine.part(QUERY_TIMEOUT).await.unwrap(), expected);
        }
    }

    #[tokio::test]
    async fn swarm_init_sets_overlay_pool() {
        let fake = FakeEngine::with_replies(vec![
            reply("\"n\""),
            reply("\"n\""),
            reply(r#"{"DefaultAddrPool":["10.128.0.0/9"]}"#),
        ]);
        let pool: IpNet = "10.128.0.0/9".parse().unwrap();
        fake.engine
            .init_swarm(ADDRESSES, Some(pool), SwarmSettings::default())
            .await
            .unwrap();
        fake.engine
            .init_swarm(ADDRESSES, None, SwarmSettings::default())
            .await
            .unwrap();
        assert_eq!(fake.engine.overlay_pools().await.unwrap(), [pool]);
        let asked = fake.asked();
        let error_text = r#""DefaultAddrPool":["10.128.0.0/9"],"SubnetSize":24"#;
        assert!(
            asked[0].contains(error_text) && !asked[1].contains("Pool"),
            "{asked:?}"
        );
    }

    #[tokio::test]
    async fn join_token_by_role_is_redacted_in_debug() {
        let swarm = || reply(r#"{"JoinTokens":{"Manager":"SWMTKN-m","Worker":"SWMTKN-w"}}"#);
        let fake = FakeEngine::with_replies(vec![swarm(), swarm(), reply("{}")]);
        let token = fake.engine.join_token(NodeRole::Manager).await.unwrap();
        assert_eq!(token.expose(), "SWMTKN-m");
        assert!(!format!("{token:?}").contains("SWMTKN"));
        assert_eq!(
            fake.engine
                .join_token(NodeRole::Worker)
                .await
                .unwrap()
                .expose(),
            "SWMTKN-w"
        );
        fake.engine.join_token(NodeRole::Worker).await.unwrap_err();
    }

    #[tokio::test]
    async fn token_rotation_keeps_swarm_settings() {
        let spec = r#"{"Name":"default","Labels":{"a":"b"},"Raft":{"SnapshotInterval":10000},"CAConfig":{"NodeCertExpiry":7776000000000000}}"#;
        let fake = FakeEngine::with_replies(vec![
            reply(&format!(r#"{{"Version":{{"Index":7}},"Spec":{spec}}}"#)),
            reply(""),
            reply("{}"),
        ]);
        fake.engine
            .rotate_join_tokens(&BTreeSet::from([NodeRole::Manager]))
            .await
            .unwrap();
        fake.engine
            .rotate_join_tokens(&BTreeSet::from([NodeRole::Worker]))
            .await
            .unwrap_err();
        let asked = fake.asked();
        let (line, body) = asked[1].split_once(" {").unwrap();
        for part in [
            "/swarm/update?",
            "version=7",
            "rotateWorkerToken=false",
            "rotateManagerToken=true",
        ] {
            assert!(line.contains(part), "{line}");
        }
        let sent: serde_json::Value = serde_json::from_str(&format!("{{{body}")).unwrap();
        assert_eq!(
            sent,
            serde_json::from_str::<serde_json::Value>(spec).unwrap()
        );
        assert_eq!(asked.len(), 3, "no update without the current settings");
    }

    #[tokio::test]
    async fn join_request_names_all_managers() {
        let fake = FakeEngine::with_replies(vec![reply("")]);
        let managers = [[10, 0, 0, 1].into(), [10, 0, 0, 2].into()];
        let token = SecretText::new("SWMTKN-m".to_owned());
        fake.engine
            .join_swarm(&token, &managers, ADDRESSES, true)
            .await
            .unwrap();
        let asked = fake.asked();
        for part in [
            "/swarm/join",
            r#""Availability":"drain""#,
            "10.0.0.1:2377",
            "10.0.0.2:2377",
            r#""AdvertiseAddr":"10.0.0.3""#,
            r#""DataPathAddr":"10.1.0.3""#,
            "SWMTKN-m",
        ] {
            assert!(asked[0].contains(part), "{}", asked[0]);
        }
    }
}
