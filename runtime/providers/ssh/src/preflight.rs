//! Checks whether hosts can join a cluster, or be adopted, before anything is changed.

use std::collections::BTreeMap;
use std::net::IpAddr;

use kit_model::{ClusterUid, Kitc, MachineId, NewHost, NodeId};
use kit_system::machine::BOOT_DOCUMENT;
use kit_system::machine_program::{Architecture, MachineProgram, ProgramError};

use super::error::HostError;
use super::inspect::{Facts, FoundNode, FoundSwarm};
use super::provider::Target;

/// File that a node of a Swarm has.
const NODE_CERTIFICATE: &str = "/var/lib/docker/swarm/certificates/swarm-node.crt";

/// Host of the file that has no machine yet.
#[derive(Debug, Clone)]
pub(super) struct Candidate {
    pub(super) ip: IpAddr,
    pub(super) target: Target,
    pub(super) facts: Facts,
    /// True if its member has a `setup` script, which may install Docker.
    pub(super) has_setup: bool,
    /// UDP port of the Swarm's overlay networks.
    pub(super) data_path_port: u16,
    /// True if the cluster has its member already.
    pub(super) is_listed: bool,
    /// True if the cluster exists, and has no member at its IP address.
    pub(super) is_outside: bool,
    /// Address at which the cluster has this host, if that is another one.
    pub(super) former_ip: Option<IpAddr>,
}

impl Candidate {
    pub(super) fn has_docker(&self) -> bool {
        self.facts.has("program", "dockerd")
    }

    /// Returns the `kitc` for its architecture.
    pub(super) fn program(&self) -> Result<MachineProgram, ProgramError> {
        MachineProgram::find(&Architecture::from_name(self.facts.one("arch")))
    }

    /// Returns the node to adopt.
    pub(super) fn node(&self) -> Option<NodeId> {
        self.facts
            .node()
            .filter(|_| self.removed_machine().is_none())
    }

    /// Returns the machine that still runs on it, if the cluster removed the host while it did not
    /// answer, or has it at another address.
    pub(super) fn removed_machine(&self) -> Option<MachineId> {
        let record = self.facts.record().filter(|_| self.is_outside)?;
        Some(record.live_machine()?.id(record.enrollment.ip))
    }

    /// True if it was installed again since it became a member.
    pub(super) fn has_lost_state(&self) -> bool {
        self.is_listed && self.facts.record().is_none() && self.node().is_none()
    }

    pub(super) fn describe(&self) -> NewHost {
        let ip = self.ip;
        let what = match self.node() {
            Some(node) => format!(
                "adopt node {node} on {ip}: install kitc; Docker and its containers keep running"
            ),
            None if self.is_readdressed() => format!(
                "its host now has the address {ip}: Docker restarts, and joins as a new node with its images and volumes; its node ID and labels set by hand are lost"
            ),
            None if self.removed_machine().is_some() => {
                format!("set up host {ip} again: Docker restarts, and joins as a new node")
            }
            None if self.has_lost_state() => {
                format!("set up host {ip} again: it has lost its state, and joins as a new node")
            }
            None if self.has_docker() && self.has_setup => {
                format!("set up host {ip}: install kitc, run `setup`, join the Swarm")
            }
            None if self.has_docker() => format!("set up host {ip}: install kitc, join the Swarm"),
            None if self.has_setup => format!(
                "set up host {ip}: install kitc, run `setup`, install Docker if it is still missing, join the Swarm"
            ),
            None => format!("set up host {ip}: install Docker and kitc, join the Swarm"),
        };
        NewHost {
            is_adopted: self.node().is_some(),
            is_readdressed: self.is_readdressed(),
            is_reinstalled: self.has_lost_state(),
            what,
        }
    }

    /// Checks the host alone. `uid` is that of the cluster, if it has one yet.
    pub(super) fn check(&self, cluster: &str, uid: Option<&ClusterUid>) -> Result<(), HostError> {
        let (facts, ip) = (&self.facts, self.ip);
        let record = facts.record();
        let other = record.as_ref().map(|record| &record.enrollment);
        let other = other
            .filter(|other| other.cluster != cluster || uid.is_some_and(|uid| *uid != other.uid));
        let former = record
            .as_ref()
            .filter(|it| it.live_machine().is_some())
            .map(|it| &it.enrollment.address);
        let finding = if let Some(other) = other {
            format!(
                "it belongs to another cluster, {}; `{}` with the file of that cluster frees it",
                other.cluster,
                Kitc::ReleaseOther
            )
        } else if let Some(former) =
            former.filter(|former| **former != self.target.address && !self.is_outside)
        {
            format!("it still runs as {former}: remove that member, and apply that first")
        } else if record.is_none() && facts.has("file", BOOT_DOCUMENT) {
            "Kit created this machine for another cluster".to_owned()
        } else if let Err(error) = self.program() {
            return Err(error.into());
        } else if !facts.has("file", "/run/systemd/system") {
            "it does not run systemd".to_owned()
        } else if !facts.has("ip", &ip.to_string()) {
            let ips = Vec::from_iter(
                facts
                    .all("ip")
                    .filter(|ip| !matches!(*ip, "127.0.0.1" | "::1")),
            )
            .join(", ");
            format!(
                "its interfaces have the addresses {ips}; set `ip` to one of them, and `host` to the address for SSH"
            )
        } else if let Some(source) = facts
            .all("source")
            .find(|it| *it != ip.to_string() && self.node().is_none())
        {
            format!(
                "it connects to the managers from {source}, and Kit recognizes a node by that: set `ip = {source}`"
            )
        } else if self.target.is_manager && !facts.has("program", "ssh") {
            "a manager needs the program ssh: install OpenSSH's client".to_owned()
        } else if let Some(finding) = self.unmet_requirement() {
            finding
        } else if self.node().is_none()
            && facts.has("file", NODE_CERTIFICATE)
            && record.is_none_or(|record| record.machine.is_none())
        {
            "it has the state of a Swarm, but Docker does not run as an active node; `docker info` there shows why"
                .to_owned()
        } else {
            return Ok(());
        };
        Err(HostError::Check(finding))
    }

    /// Checks that no Docker that Kit does not see is a node at the host's address.
    fn check_address_is_free(&self, swarm: Option<&FoundSwarm>) -> Result<(), HostError> {
        let mut nodes = swarm.iter().flat_map(|swarm| &swarm.nodes);
        let node = nodes.find(|node| node.is_ready && !node.is_manager && node.ip == Some(self.ip));
        // The node of a member stays ready for some seconds after its host was installed again.
        match node.filter(|_| !self.is_listed && self.facts.record().is_none()) {
            Some(node) => Err(HostError::Check(format!(
                "the Swarm has the ready node {} at this address, but the host's docker.service is not that node: \
                 `docker node inspect {}` shows it",
                node.hostname, node.id
            ))),
            None => Ok(()),
        }
    }

    /// Checks that no node and no other new host has the name of a host that joins the Swarm.
    pub(super) fn check_host_name(
        &self,
        swarm: Option<&FoundSwarm>,
        new: &BTreeMap<IpAddr, Self>,
    ) -> Result<(), HostError> {
        let name = self.facts.one("host-name");
        if name.is_empty() || self.is_listed || self.node().is_some() {
            return Ok(());
        }
        // A node that is down may be the one that this host replaces.
        let nodes = swarm.iter().flat_map(|swarm| &swarm.nodes);
        let nodes = nodes
            .filter(|node| node.is_ready)
            .filter_map(|node| Some((node.ip?, node.hostname.as_str())));
        let hosts = new
            .values()
            .map(|host| (host.ip, host.facts.one("host-name")));
        match nodes
            .chain(hosts)
            .find(|(ip, other)| *ip != self.ip && other.eq_ignore_ascii_case(name))
        {
            Some((ip, _)) => Err(HostError::Check(format!(
                "{ip} also has the host name {name}, so a constraint on that name would fit both: run `hostnamectl set-hostname NAME` on the new host"
            ))),
            None => Ok(()),
        }
    }

    /// Checks that the host's node belongs to `swarm`, with the role and the address of the file.
    pub(super) fn check_node(&self, swarm: Option<&FoundSwarm>) -> Result<(), HostError> {
        let Some(id) = self.node() else {
            return self.check_address_is_free(swarm);
        };
        let Some(node) = swarm.and_then(|swarm| swarm.nodes.iter().find(|node| node.id == id))
        else {
            return Err(HostError::Check(format!(
                "it is node {id} of a Swarm, but no manager in the file lists that node"
            )));
        };
        let finding = match (node.is_manager, self.target.is_manager) {
            (true, false) => format!(
                "it is a manager of the Swarm: list it as one, or run `docker node demote {id}`"
            ),
            (false, true) => format!(
                "it is a worker of the Swarm: list it as one, or run `docker node promote {id}`"
            ),
            _ if !node.is_ready => format!("the Swarm reports its node {id} as not ready"),
            _ => match node.ip.filter(|ip| *ip != self.ip) {
                Some(ip) => format!("the Swarm knows it as {ip}: set `ip = {ip}`"),
                None => return Ok(()),
            },
        };
        Err(HostError::Check(finding))
    }
}

/// Checks that Kit can take over `swarm` with the hosts of a file. The managers must be the same: a
/// leader without a controller would repair nothing, and a first manager outside of the Swarm would
/// initialize a second one.
pub(super) fn check_takeover(
    swarm: &FoundSwarm,
    targets: &BTreeMap<IpAddr, Target>,
    new: &BTreeMap<IpAddr, Candidate>,
) -> Result<(), HostError> {
    if swarm.is_autolocked {
        return Err(HostError::Check(
            "the Swarm has autolock, so a manager that restarts needs a person; \
                    `docker swarm update --autolock=false` turns it off"
                .to_owned(),
        ));
    }
    let managers = || swarm.nodes.iter().filter(|node| node.is_manager);
    if let Some(node) = managers().find(|node| !node.ip.is_some_and(|ip| targets.contains_key(&ip)))
    {
        let ip = node.ip.map(|ip| format!(" at {ip}")).unwrap_or_default();
        return Err(HostError::Check(format!(
            "the file lacks the manager {}{ip}: add it, or run `docker node demote {}`",
            node.hostname, node.id
        )));
    }
    let host_of = |node: &FoundNode| new.get(&node.ip?).filter(|host| host.node().is_none());
    if let Some((node, host)) = managers().find_map(|node| Some((node, host_of(node)?))) {
        return Err(HostError::Check(format!(
            "{} ({}) no longer runs as the manager {}: run `docker node demote {}` on another manager, and add the host to the file after the takeover",
            host.target.address, host.ip, node.hostname, node.id
        )));
    }
    match targets
        .iter()
        .find(|(ip, target)| target.is_manager && !managers().any(|node| node.ip == Some(**ip)))
    {
        Some((ip, target)) => Err(HostError::Check(format!(
            "{} ({ip}) is not a manager of the Swarm: add it to the file after the takeover",
            target.address
        ))),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host_list::tests::{ip, three_hosts};

    const FRESH: &str =
        "fact ip 10.0.0.1\nfact file /run/systemd/system\nfact program ssh\nfact program apt-get\n";
    const DOCKER: &str = "fact program dockerd\nfact unit LoadState=loaded\n";
    const NODE: &str = "fact info {\"Swarm\":{\"NodeID\":\"n1\",\"LocalNodeState\":\"active\"}}\n";

    fn targets() -> BTreeMap<IpAddr, Target> {
        let hosts = three_hosts().hosts.into_iter();
        hosts
            .map(|(ip, it)| {
                (
                    ip,
                    Target {
                        is_manager: it.is_manager(),
                        address: it.address,
                        login: it.login,
                    },
                )
            })
            .collect()
    }

    fn manager(facts: &[&str]) -> Candidate {
        let facts = Facts(format!(
            "Welcome!\nfact arch {}\n{}",
            std::env::consts::ARCH,
            facts.concat()
        ));
        Candidate {
            ip: ip(1),
            target: targets().remove(&ip(1)).unwrap(),
            facts,
            has_setup: false,
            data_path_port: kit_model::DOCKER_DATA_PATH_PORT,
            is_listed: false,
            is_outside: false,
            former_ip: None,
        }
    }

    /// A Swarm with the nodes n1, n2, … at 10.0.0.1, 10.0.0.2, … and these roles.
    fn swarm(roles: &[&str]) -> FoundSwarm {
        let node = |(n, role): (u8, &&str)| {
            let raft = if *role == "manager" {
                r#","ManagerStatus":{"Reachability":"reachable"}"#
            } else {
                ""
            };
            let status = format!(r#""Status":{{"State":"ready","Addr":"10.0.0.{n}"}}"#);
            format!(
                "fact node {{\"ID\":\"n{n}\",\"Spec\":{{\"Role\":\"{role}\"}},{status}{raft}}}\n"
            )
        };
        manager(&[NODE, &(1..).zip(roles).map(node).collect::<String>()])
            .facts
            .swarm()
            .unwrap()
    }

    #[test]
    fn new_host_with_the_name_of_another_is_refused() {
        let host = manager(&[FRESH, "fact host-name debian\n"]);
        let mut swarm = swarm(&["worker", "manager"]);
        let mut new = BTreeMap::from([(ip(1), host.clone())]);
        swarm.nodes[0].hostname = "debian".to_owned();
        host.check_host_name(Some(&swarm), &new).unwrap();
        swarm.nodes[1].hostname = "Debian".to_owned();
        let error = host.check_host_name(Some(&swarm), &new).unwrap_err();
        assert!(error.to_string().starts_with("10.0.0.2 also has"));
        new.insert(
            ip(3),
            Candidate {
                ip: ip(3),
                ..host.clone()
            },
        );
        host.check_host_name(None, &new).unwrap_err();
    }

    #[test]
    fn host_at_a_new_address_is_stopped_only_if_the_former_one_is_dead() {
        let record = serde_json::json!({
            "enrollment": {
                "cluster": "shop", "uid": "u", "address": "managers.m1", "ip": "10.0.0.2",
                "is_manager": true, "user": "admin", "port": 22,
            },
            "machine": {
                "generation": 1, "token": "t", "content": "c", "created_wall_ms": 0,
                "list_version": 1, "is_terminated": false,
            },
        });
        let with = |fact| Candidate {
            is_outside: true,
            former_ip: Some(ip(2)),
            ..manager(&[FRESH, NODE, &format!("fact record {record}\n"), fact])
        };
        let host = with("");
        assert!(host.describe().is_readdressed);
        assert!(
            host.removed_machine()
                .unwrap()
                .as_str()
                .starts_with("10.0.0.2-")
        );
        host.check_former_address(None).unwrap();
        host.check_former_address(Some(&swarm(&["worker", "manager"])))
            .unwrap_err();
        with("fact ip 10.0.0.2\n")
            .check_former_address(None)
            .unwrap_err();
    }

    #[test]
    fn hosts_with_and_without_docker_pass() {
        for facts in [
            &[FRESH][..],
            &[FRESH, DOCKER],
            &[FRESH, "fact listener udp 4789 \n"],
            &[FRESH, DOCKER, NODE, "fact argument --label-like\n"],
        ] {
            manager(facts).check("shop", None).unwrap();
        }
    }

    #[test]
    fn hosts_that_kit_would_break_are_refused() {
        let certificate = format!("fact file {NODE_CERTIFICATE}\n");
        for (fact, error) in [
            (
                "fact argument --label=zone=a\n",
                "dockerd runs with --label",
            ),
            (
                "fact source 10.0.0.7\n",
                "it connects to the managers from 10.0.0.7",
            ),
            (
                "fact elsewhere /data/docker\n",
                "Docker's data is in /data/docker",
            ),
            (
                "fact socket-unit LoadState=not-found\n",
                "it has no unit docker.socket",
            ),
            ("fact snap docker\n", "its Docker is a snap"),
            ("fact other-engine 28.1.1\n", "a Docker answers at"),
            (
                "fact unit CanReload=no\n",
                "its docker.service cannot reload",
            ),
            (
                "fact unit LoadState=masked\n",
                "its docker.service is masked",
            ),
            (
                "fact unit ActiveState=active\nfact program docker\nfact info {\"ServerErrors\":[\"\"]}\n",
                "its Docker runs, but does not answer",
            ),
            (
                "fact info {\"LiveRestoreEnabled\":true}\n",
                "Docker runs with `live-restore`",
            ),
            (
                "fact config {\"live-restore\": true}\n",
                "/etc/docker/daemon.json has `live-restore`",
            ),
            (
                "fact config {\"mtu\": 1400,}\n",
                "/etc/docker/daemon.json is invalid",
            ),
            (
                "fact config {\"firewall-backend\": \"nftables\"}\n",
                "Docker uses the firewall backend nftables",
            ),
            (
                "fact read-only /usr/local/bin\n",
                "/usr/local/bin is read-only",
            ),
            ("fact no-user admin\n", "it has no user admin"),
            (
                "fact no-keys authorizedkeysfile none\n",
                "its sshd has `authorizedkeysfile none`",
            ),
            (
                "fact clock-ahead -7200\n",
                "its clock is 120 minutes behind",
            ),
            (
                "fact listener udp 7946 \"serf\"\n",
                "\"serf\" uses port 7946/udp",
            ),
            (&certificate, "it has the state of a Swarm"),
            (
                "fact file /var/lib/kit/boot.json\n",
                "Kit created this machine",
            ),
        ] {
            let found = manager(&[FRESH, DOCKER, fact])
                .check("shop", None)
                .unwrap_err()
                .to_string();
            assert!(found.starts_with(error), "{found}");
        }
    }

    #[test]
    fn host_without_a_program_for_its_architecture_is_refused() {
        let mut host = manager(&[]);
        host.facts = Facts(format!("fact arch riscv64\n{FRESH}"));
        let error = host.check("shop", None).unwrap_err().to_string();
        assert!(error.contains("kitc for Linux on riscv64"), "{error}");
    }

    #[test]
    fn host_without_apt_needs_a_setup() {
        let mut host = manager(&[&FRESH.replace("apt-get", "dnf")]);
        let error = host.check("shop", None).unwrap_err().to_string();
        assert!(
            error.ends_with("install Docker first, or in `setup`"),
            "{error}"
        );
        host.has_setup = true;
        host.check("shop", None).unwrap();
    }

    #[test]
    fn ports_of_an_adopted_node_are_its_own() {
        let host = manager(&[FRESH, DOCKER, NODE, "fact listener tcp 2377 \"dockerd\"\n"]);
        host.check("shop", None).unwrap();
    }

    #[test]
    fn host_at_the_address_of_a_ready_node_is_refused() {
        let error = manager(&[FRESH]).check_node(Some(&swarm(&["worker"])));
        assert!(
            error
                .unwrap_err()
                .to_string()
                .contains("docker node inspect n1")
        );
    }

    #[test]
    fn node_needs_the_swarm_and_role_of_the_file() {
        let host = manager(&[NODE]);
        host.check_node(Some(&swarm(&["manager"]))).unwrap();
        assert!(
            host.check_node(Some(&swarm(&["worker"])))
                .unwrap_err()
                .to_string()
                .contains("docker node promote n1")
        );
        assert!(
            host.check_node(None)
                .unwrap_err()
                .to_string()
                .contains("no manager in the file")
        );
    }

    #[test]
    fn takeover_needs_the_same_managers() {
        check_takeover(
            &swarm(&["manager", "worker", "worker", "worker"]),
            &targets(),
            &BTreeMap::new(),
        )
        .unwrap();
        let unlisted = check_takeover(
            &swarm(&["manager", "worker", "worker", "manager"]),
            &targets(),
            &BTreeMap::new(),
        );
        assert!(
            unlisted
                .unwrap_err()
                .to_string()
                .contains("docker node demote n4")
        );
        let outside = check_takeover(&swarm(&["worker", "manager"]), &targets(), &BTreeMap::new());
        assert!(
            outside
                .unwrap_err()
                .to_string()
                .starts_with("managers.m1 (10.0.0.1) is not a manager")
        );
    }

    #[test]
    fn takeover_refuses_a_manager_without_its_node() {
        let swarm = swarm(&["manager", "worker", "worker"]);
        let check = |facts| {
            check_takeover(
                &swarm,
                &targets(),
                &BTreeMap::from([(ip(1), manager(&[facts]))]),
            )
        };
        check(NODE).unwrap();
        assert!(
            check(FRESH)
                .unwrap_err()
                .to_string()
                .starts_with("managers.m1 (10.0.0.1) no longer runs as the manager")
        );
    }
}
