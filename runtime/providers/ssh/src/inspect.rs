//! State of a host before Kit is installed on it. A shell script reads it, and changes nothing.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use kit_model::{Availability, IpNet, Kitc, NodeId, SwarmSettings};
use kit_system::clock::{Clock as _, SystemClock};
use kit_system::ssh::{SshError, SshLogin};
use kit_system::{OperatorError, codes};
use serde_json::Value;
use thiserror::Error;
use tokio::time::timeout;

use super::protocol::HostRecord;
use super::requirements::foreign_engine;

const SCRIPT: &str = include_str!("inspect.sh");

/// Runs a script from standard input as root. Its arguments are the user and the connection of the
/// login, which `sudo` hides.
const RUN_SCRIPT: &str = r#"sh -c 'set -- sh -s "$(id -un)" "$SSH_CONNECTION"; test "$(id -u)" = 0 || exec sudo -n "$@"; exec "$@"'"#;

/// Timeout of the script, with the wait for other logins. Docker waits 20 s for a leader of the
/// Swarm, in each of three requests.
const INSPECT_TIMEOUT: Duration = Duration::from_secs(180);

/// Error of a shell script on a host.
#[derive(Debug, Error)]
pub(super) enum InspectError {
    #[error(transparent)]
    Ssh(#[from] SshError),
    #[error("no answer within {} s", INSPECT_TIMEOUT.as_secs())]
    Timeout,
    #[error("its login does not run shell commands")]
    NoShell,
}

/// Runs a shell script as root on a host, and returns its output.
pub(super) async fn run_script(login: &SshLogin, script: &str) -> Result<String, InspectError> {
    // The shell reads the whole script before a command can read standard input.
    let input = format!("{{\n{script}\n}} </dev/null\n");
    let output = login.run_as_user(RUN_SCRIPT, input.as_bytes()).await?;
    Ok(String::from_utf8_lossy(&output).into_owned())
}

/// Output of `inspect.sh`.
#[derive(Debug, Clone)]
pub(super) struct Facts(pub(super) String);

/// Swarm, as one of its managers reports it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FoundSwarm {
    /// The node of that manager.
    pub manager: NodeId,
    /// All nodes, in order of host name.
    pub nodes: Vec<FoundNode>,
    /// Address pools of its overlay networks.
    pub overlay_pools: Vec<IpNet>,
    /// Its port and prefix length for overlay networks.
    pub settings: SwarmSettings,
    /// True if a manager needs a key after each start of Docker.
    pub is_autolocked: bool,
}

/// Node of a Swarm that Kit does not manage yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FoundNode {
    pub id: NodeId,
    /// The host name that it reports.
    pub hostname: String,
    /// The address that a manager advertises, or from which a worker connects.
    pub ip: Option<IpAddr>,
    /// True for a manager.
    pub is_manager: bool,
    /// True for the leader.
    pub is_leader: bool,
    /// True if it is ready and, as a manager, reachable.
    pub is_ready: bool,
    /// Its labels in the Swarm.
    pub labels: BTreeMap<String, String>,
    pub availability: Availability,
}

impl Facts {
    pub(super) async fn of(login: &SshLogin) -> Result<Self, InspectError> {
        Self::of_new_host(login, None, None).await
    }

    /// Also checks the `account` of the managers, which is that of the login by default, and finds
    /// the source address of the host's connections to `peer`.
    pub(super) async fn of_new_host(
        login: &SshLogin,
        account: Option<&str>,
        peer: Option<IpAddr>,
    ) -> Result<Self, InspectError> {
        let script = format!(
            "account={} peer={} now={}\n{SCRIPT}",
            account.unwrap_or_default(),
            peer.map(|ip| ip.to_string()).unwrap_or_default(),
            SystemClock.now().wall.since_epoch().as_secs()
        );
        let facts = Self(
            timeout(INSPECT_TIMEOUT, run_script(login, &script))
                .await
                .map_err(|_| InspectError::Timeout)??,
        );
        if facts.has("end", "done") {
            Ok(facts)
        } else {
            Err(InspectError::NoShell)
        }
    }

    pub(super) fn all<'f>(&'f self, name: &'f str) -> impl Iterator<Item = &'f str> {
        self.0.lines().filter_map(move |line| {
            line.strip_prefix("fact ")?
                .strip_prefix(name)?
                .strip_prefix(' ')
        })
    }

    pub(super) fn one<'f>(&'f self, name: &'f str) -> &'f str {
        self.all(name).next().unwrap_or_default()
    }

    pub(super) fn has(&self, name: &str, value: &str) -> bool {
        self.all(name).any(|found| found == value)
    }

    /// Returns Kit's record on the host, if it was enrolled before.
    pub(super) fn record(&self) -> Option<HostRecord> {
        serde_json::from_str(self.one("record")).ok()
    }

    /// Returns the part of `docker info` about the Swarm. Null if Docker does not answer.
    pub(super) fn swarm_info(&self) -> Value {
        self.info()["Swarm"].clone()
    }

    /// Returns the output of `docker info`. Null if Docker does not answer.
    pub(super) fn info(&self) -> Value {
        let info: Value = serde_json::from_str(self.one("info")).unwrap_or_default();
        // The client also prints it without a server.
        if info["ServerErrors"].is_array() {
            Value::Null
        } else {
            info
        }
    }

    /// Returns the host's node, if Docker runs as an active one.
    pub(super) fn node(&self) -> Option<NodeId> {
        let swarm = self.swarm_info();
        swarm["NodeID"]
            .as_str()
            .filter(|_| swarm["LocalNodeState"] == "active")
            .map(NodeId::from)
    }

    /// Returns the Swarm, if the host is one of its managers and it has a leader.
    pub(super) fn swarm(&self) -> Option<FoundSwarm> {
        let nodes = self
            .all("node")
            .map(|node| found_node(&serde_json::from_str(node).ok()?));
        let mut nodes: Vec<FoundNode> = nodes.collect::<Option<_>>()?;
        nodes.sort_by(|one, other| (&one.hostname, one.ip).cmp(&(&other.hostname, other.ip)));
        let cluster = &self.swarm_info()["Cluster"];
        let pools = cluster["DefaultAddrPool"].as_array().into_iter().flatten();
        let (port, size) = (&cluster["DataPathPort"], &cluster["SubnetSize"]);
        let mut settings = SwarmSettings::from_docker(port.as_u64(), size.as_u64());
        let heartbeat = cluster["Spec"]["Dispatcher"]["HeartbeatPeriod"].as_u64();
        settings.options.dispatcher_heartbeat = heartbeat.map(std::time::Duration::from_nanos);
        Some(FoundSwarm {
            settings,
            manager: self.node().filter(|_| !nodes.is_empty())?,
            nodes,
            overlay_pools: pools
                .filter_map(|pool| pool.as_str()?.parse().ok())
                .collect(),
            is_autolocked: cluster["Spec"]["EncryptionConfig"]["AutoLockManagers"] == true,
        })
    }
}

fn found_node(node: &Value) -> Option<FoundNode> {
    let (status, manager) = (&node["Status"], &node["ManagerStatus"]);
    let is_manager = node["Spec"]["Role"] == "manager" || manager.is_object();
    let advertised = manager["Addr"]
        .as_str()
        .and_then(|text| Some(text.parse::<SocketAddr>().ok()?.ip()));
    Some(FoundNode {
        id: node["ID"].as_str()?.into(),
        hostname: node["Description"]["Hostname"]
            .as_str()
            .unwrap_or_default()
            .to_owned(),
        ip: advertised
            .or_else(|| status["Addr"].as_str()?.parse().ok())
            .filter(|ip| !ip.is_unspecified()),
        labels: serde_json::from_value(node["Spec"]["Labels"].clone()).unwrap_or_default(),
        availability: serde_json::from_value(node["Spec"]["Availability"].clone())
            .unwrap_or(Availability::Active),
        is_manager,
        is_leader: manager["Leader"] == true,
        is_ready: status["State"] == "ready"
            && (!is_manager || manager["Reachability"] == "reachable"),
    })
}

/// Returns the Swarm of the manager with this login. Changes nothing.
///
/// # Errors
/// If the login fails, the host is not a manager of a Swarm with a leader, or Kit manages it
/// already.
pub async fn inspect_swarm(login: &SshLogin) -> Result<FoundSwarm, OperatorError> {
    let url = login.url();
    let facts = Facts::of(login).await.map_err(|why| {
        OperatorError::caused_by(codes::NOT_REACHABLE, format!("cannot log in to {url}"), why)
            .with_help(format!(
                "`ssh {url} sudo -n true` must work without a password or a question"
            ))
    })?;
    if facts.has("file", kit_system::machine::BOOT_DOCUMENT) {
        return Err(
            OperatorError::new(codes::CANNOT_ADOPT, format!("Kit manages {url} already"))
                .with_help(format!(
                    "`{}` shows its cluster",
                    Kitc::StatusVia(url.as_str().into())
                )),
        );
    }
    if let Some(finding) = foreign_engine(&facts) {
        let why = format!("{url}: {finding}");
        return Err(OperatorError::new(codes::HOST_REFUSED, why));
    }
    facts.swarm().ok_or_else(|| {
        OperatorError::new(
            codes::NOT_A_MANAGER,
            format!("{url} is not a manager of a Swarm with a leader"),
        )
        .with_help(format!("`ssh {url} sudo docker node ls` shows the reason"))
    })
}
