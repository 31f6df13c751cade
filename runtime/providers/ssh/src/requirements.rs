//! Requirements for the operating system and the Docker Engine of a new host. Each finding says
//! what would fail later, and how to correct it.

use kit_model::SwarmPort;
use kit_system::machine::ENGINE_STATE;
use serde_json::{Map, Value};

use super::inspect::Facts;
use super::preflight::Candidate;

const CONFIG: &str = "/etc/docker/daemon.json";

/// Maximum difference between the clocks of a host and of the operator, in seconds. The
/// certificates of a Swarm are valid from an hour before their creation (`CertBackdate` in
/// swarmkit).
const MAX_CLOCK_DIFFERENCE_S: u64 = 3600;

/// Returns the finding for a host with a Docker that is not `docker.service`. Kit would install a
/// second one.
pub(super) fn foreign_engine(facts: &Facts) -> Option<&'static str> {
    if facts.has("snap", "docker") {
        Some(
            "its Docker is a snap, which has its own service and data directory: replace it by the package docker.io or \
             docker-ce, and save its volumes first",
        )
    } else {
        facts.all("other-engine").next().and(Some(
            "a Docker answers at /var/run/docker.sock, but it is not the service docker.service of systemd: stop it, or \
             run it as that service",
        ))
    }
}

impl Candidate {
    /// Returns the first requirement that the host does not meet.
    pub(super) fn unmet_requirement(&self) -> Option<String> {
        self.system_finding()
            .or_else(|| self.installation_finding())
            .or_else(|| self.settings_finding())
            .or_else(|| self.port_finding())
    }

    fn system_finding(&self) -> Option<String> {
        let facts = &self.facts;
        let ahead_s: i64 = facts.one("clock-ahead").parse().unwrap_or(0);
        Some(if let Some(path) = facts.all("read-only").next() {
            format!("{path} is read-only, but Kit writes there: make it writable for root")
        } else if let Some(user) = facts.all("no-user").next() {
            format!(
                "it has no user {user}, with which the managers log in: create it, or change `user`"
            )
        } else if let Some(setting) = facts.all("no-keys").next() {
            format!(
                "its sshd has `{setting}`, but the managers log in with keys in ~/.ssh/authorized_keys: allow that for {}",
                facts.one("user")
            )
        } else if ahead_s.unsigned_abs() > MAX_CLOCK_DIFFERENCE_S {
            format!(
                "its clock is {} minutes {} that of this computer, so the Swarm's certificates may be invalid: \
                 run `timedatectl set-ntp true` where the time is wrong",
                ahead_s.unsigned_abs() / 60,
                if ahead_s > 0 { "ahead of" } else { "behind" }
            )
        } else {
            return None;
        })
    }

    /// Checks that Kit can start and stop the host's Docker, or install one.
    fn installation_finding(&self) -> Option<String> {
        let facts = &self.facts;
        let has_unit = |property| facts.has("unit", property);
        let finding = if let Some(finding) = foreign_engine(facts) {
            finding
        } else if has_unit("LoadState=masked") {
            "its docker.service is masked: run `systemctl unmask docker.service docker.socket`"
        } else if !self.has_docker() && !facts.has("program", "apt-get") && !self.has_setup {
            "it has no Docker, and Kit installs that only with apt: install Docker first, or in `setup`"
        } else if !self.has_docker() {
            return None;
        } else if !has_unit("LoadState=loaded") {
            "its Docker is not the service docker.service of systemd: install the package docker.io or docker-ce"
        } else if facts.has("socket-unit", "LoadState=not-found") {
            "it has no unit docker.socket, which Kit stops together with Docker: add that of Docker's package"
        } else if has_unit("CanReload=no") {
            "its docker.service cannot reload, so Docker would not get Kit's labels: add \
             `ExecReload=/bin/kill -s HUP $MAINPID` with `systemctl edit docker.service`"
        } else if has_unit("ActiveState=active")
            && facts.has("program", "docker")
            && facts.info().is_null()
        {
            "its Docker runs, but does not answer at /var/run/docker.sock: add `unix:///var/run/docker.sock` to its \
             `hosts`, or see `journalctl -u docker`"
        } else {
            return None;
        };
        Some(finding.to_owned())
    }

    /// Checks the settings of the running Docker, and those that it would get with its next start.
    fn settings_finding(&self) -> Option<String> {
        let (facts, info) = (&self.facts, self.facts.info());
        let config = match facts.one("config").trim() {
            "" => Value::Null,
            text => match serde_json::from_str::<Map<String, Value>>(text) {
                Ok(settings) => Value::Object(settings),
                Err(error) => {
                    return Some(format!(
                        "{CONFIG} is invalid, so Docker would not start: {error}"
                    ));
                }
            },
        };
        let flag = ["--label", "--config-file"].into_iter().find(|flag| {
            facts
                .all("argument")
                .any(|argument| argument.split('=').next() == Some(flag))
        });
        let is_nftables =
            |driver: &Value| driver.as_str().is_some_and(|it| it.starts_with("nftables"));
        let root = facts.all("elsewhere").find(|root| !root.is_empty());
        Some(if let Some(flag) = flag {
            format!(
                "dockerd runs with {flag}, so it would not get Kit's labels: move these settings to {CONFIG}"
            )
        } else if config["live-restore"] == true {
            format!(
                "{CONFIG} has `live-restore`, with which Docker refuses a Swarm: set it to false, and run \
                 `systemctl reload docker`"
            )
        } else if info["LiveRestoreEnabled"] == true {
            "Docker runs with `live-restore`, with which it refuses a Swarm: remove `--live-restore` from its options \
             (`systemctl cat docker` shows their files), and restart it"
                .to_owned()
        } else if is_nftables(&info["FirewallBackend"]["Driver"])
            || is_nftables(&config["firewall-backend"])
        {
            format!(
                "Docker uses the firewall backend nftables, which Swarm does not support: set `firewall-backend` to \
                 \"iptables\" in {CONFIG}, and restart Docker"
            )
        } else {
            let root = root?;
            format!("Docker's data is in {root}: make {ENGINE_STATE} a symbolic link to it")
        })
    }

    /// Checks that no other program has a port of the Swarm.
    fn port_finding(&self) -> Option<String> {
        // Docker and Kit have the ports of a node, also of one that has lost its Swarm.
        let state = &self.facts.swarm_info()["LocalNodeState"];
        if self.facts.record().is_some() || state.as_str().is_some_and(|it| it != "inactive") {
            return None;
        }
        let is_needed = |port: &SwarmPort| self.target.is_manager || !port.is_only_on_managers();
        let mut ports = SwarmPort::ALL.into_iter().filter(is_needed);
        ports.find_map(|port| {
            let start = format!("{} {} ", port.protocol(), port.number(self.data_path_port));
            let mut listeners = self.facts.all("listener");
            let owner = listeners.find_map(|it| it.strip_prefix(&start))?;
            // Interfaces of the kernel have no program, and share the port of VXLAN.
            let owner = Some(owner).filter(|program| !program.is_empty())?;
            let port = port.name(self.data_path_port);
            Some(format!(
                "{owner} uses port {port}, which the Swarm needs: move it to another port"
            ))
        })
    }
}
