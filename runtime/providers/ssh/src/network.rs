//! Probes of the network to and from new hosts, before Kit is installed on them. Once they are
//! nodes, their agents probe it all the time.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use futures_util::future::join_all;
use itertools::Itertools as _;
use kit_model::{Address, Kitc, Spec, SwarmPort, describe_closed_port};
use kit_swarm::{DEFAULT_MTU, MTU_OPTION};
use tokio::time::timeout;

use super::enroll::HostComparison;
use super::error::HostError;
use super::inspect::{Facts, run_script};
use super::preflight::Candidate;
use super::provider::SshProvider;

const SCRIPT: &str = include_str!("probe.sh");

/// Timeout of the script, with the wait for other logins.
const PROBE_TIMEOUT: Duration = Duration::from_secs(180);

/// Number of hosts that each new one probes, in addition to the managers.
const MAX_PEERS: usize = 16;

/// Host that answers, and is part of the file.
struct Host<'a> {
    address: &'a Address,
    ip: IpAddr,
    data_path_ip: IpAddr,
    is_manager: bool,
    /// None for a host that is part of the cluster already.
    new: Option<&'a Candidate>,
}

impl Host<'_> {
    fn ports(&self) -> impl Iterator<Item = SwarmPort> {
        let is_needed = |port: &SwarmPort| self.is_manager || !port.is_only_on_managers();
        SwarmPort::ALL.into_iter().filter(is_needed)
    }

    fn ip_of(&self, port: SwarmPort) -> IpAddr {
        match port {
            SwarmPort::DataPath => self.data_path_ip,
            _ => self.ip,
        }
    }

    fn must_join(&self) -> bool {
        self.new.is_some_and(|host| host.node().is_none())
    }

    /// True if its `setup` may still change its firewall.
    fn will_run_setup(&self) -> bool {
        self.must_join() && self.new.is_some_and(|host| host.has_setup)
    }
}

/// Probes between the hosts of one file.
struct Probes<'a> {
    spec: &'a Spec,
    hosts: Vec<Host<'a>>,
}

/// Results of all probes. A path is a pair of indexes of hosts: from, and to.
#[derive(Default)]
struct Results {
    closed: BTreeMap<SwarmPort, Vec<(usize, usize)>>,
    /// The largest packet of the narrowest path.
    narrowest: Option<(u32, (usize, usize))>,
    /// MTU of the first manager's interface.
    seed_mtu: Option<u32>,
    /// Hosts on which the script did not run.
    unprobed: Vec<usize>,
}

impl<'a> Probes<'a> {
    /// Returns the hosts that the one at `index` probes. Old hosts probe only new ones.
    fn peers(&self, index: usize) -> Vec<usize> {
        let (hosts, source) = (&self.hosts, &self.hosts[index]);
        if source.new.is_none() && !source.is_manager {
            return Vec::new();
        }
        let ring = (index + 1..hosts.len()).chain(0..index);
        let others = ring.filter(|peer| source.new.is_some() || hosts[*peer].new.is_some());
        let (managers, workers): (Vec<_>, Vec<_>) = others.partition(|it| hosts[*it].is_manager);
        let workers = workers.into_iter().take(MAX_PEERS);
        managers.into_iter().chain(workers).sorted().collect()
    }

    /// Returns a port as the script writes it: `10.0.0.2/7946`.
    fn word(&self, host: &Host<'_>, port: SwarmPort) -> String {
        let number = port.number(self.spec.swarm.port());
        format!("{}/{number}", host.ip_of(port))
    }

    fn script(&self, peers: &[usize]) -> String {
        let words = |is_wanted: fn(SwarmPort) -> bool| {
            let hosts = peers.iter().map(|peer| &self.hosts[*peer]);
            let ports = hosts.flat_map(|host| host.ports().map(move |port| (host, port)));
            let wanted = ports.filter(|(_, port)| is_wanted(*port));
            wanted.map(|(host, port)| self.word(host, port)).join(" ")
        };
        format!(
            "tcp='{}' udp='{}' mtu='{}'\n{SCRIPT}",
            words(|port| port.protocol() == "tcp"),
            words(|port| port.protocol() == "udp"),
            words(|port| port == SwarmPort::DataPath),
        )
    }

    /// True if the output of the script shows that a port of `host` is closed.
    fn is_closed(&self, output: &Facts, host: &Host<'_>, port: SwarmPort) -> bool {
        let is = |state, port: SwarmPort| {
            let word = self.word(host, port);
            output.has(state, &format!("{} {word}", port.protocol()))
        };
        // Docker does not answer UDP probes, and neither does an earlier version of Kit.
        let would_answer = match host.new {
            _ if port.protocol() == "tcp" => true,
            Some(host) => {
                let start = format!("udp {} ", port.number(self.spec.swarm.port()));
                !host.facts.all("listener").any(|it| it.starts_with(&start))
            }
            None => is("open", SwarmPort::GossipUdp) || is("open", SwarmPort::DataPath),
        };
        would_answer && is("silent", port)
    }

    /// Adds the output of the script on the host at `from`.
    fn read(&self, from: usize, output: &Facts, results: &mut Results) {
        if !output.has("end", "done") {
            // An operator may have no login to a host that the managers have.
            let is_new = self.hosts[from].new.is_some();
            results.unprobed.extend(is_new.then_some(from));
            return;
        }
        let seed = self.spec.seed().map(|seed| &seed.address);
        for to in self.peers(from) {
            let host = &self.hosts[to];
            for port in host.ports().filter(|it| self.is_closed(output, host, *it)) {
                results.closed.entry(port).or_default().push((from, to));
            }
            let start = format!("{} ", self.word(host, SwarmPort::DataPath));
            let sizes = output.all("mtu").find_map(|it| it.strip_prefix(&start));
            let sizes = sizes.and_then(|it| it.split(' ').flat_map(str::parse).collect_tuple());
            if let Some((interface, path)) = sizes {
                if seed == Some(self.hosts[from].address) {
                    results.seed_mtu = Some(interface);
                }
                let paths = results.narrowest.into_iter().chain([(path, (from, to))]);
                results.narrowest = paths.min();
            }
        }
    }

    /// Returns the warnings, or an error if a host could not join.
    fn findings(&self, results: &Results, has_swarm: bool) -> Result<Vec<String>, HostError> {
        let name = |index: &usize| self.hosts[*index].address;
        let (mut warnings, mut errors) = (Vec::new(), Vec::new());
        for (port, paths) in &results.closed {
            let named = Vec::from_iter(paths.iter().map(|(from, to)| (name(from), name(to))));
            let finding = describe_closed_port(*port, self.spec.swarm.port(), &named).to_string();
            let stops_a_join = |(from, to): &(usize, usize)| {
                let ends = [&self.hosts[*from], &self.hosts[*to]];
                ends.iter().any(|it| it.must_join()) && !ends.iter().any(|it| it.will_run_setup())
            };
            if port.is_only_on_managers() && paths.iter().any(stops_a_join) {
                errors.push(HostError::Check(finding));
            } else {
                warnings.push(finding);
            }
        }
        if !errors.is_empty() {
            errors.extend(warnings.into_iter().map(HostError::Check));
            return Err(HostError::Several(errors));
        }
        if let Some((mtu, (from, to))) = results.narrowest.filter(|(mtu, _)| *mtu < DEFAULT_MTU) {
            let ingress = self.spec.swarm.ingress_mtu.map(u32::from);
            let ingress = ingress.or(results.seed_mtu).unwrap_or(DEFAULT_MTU);
            let for_ingress = (!has_swarm).then(|| match ingress > mtu {
                true => format!("write `ingress_mtu = {mtu}` in the managers' group, and "),
                false => "Kit sizes the network ingress for that; ".to_owned(),
            });
            warnings.push(format!(
                "the largest packet that {} can send to {} has {mtu} bytes: {}create overlay networks with the option {MTU_OPTION}={mtu}",
                name(&from),
                name(&to),
                for_ingress.unwrap_or_default()
            ));
        }
        if !results.unprobed.is_empty() {
            let hosts = results.unprobed.iter().map(name).join(", ");
            warnings.push(format!(
                "{hosts}: the network was not probed from there, which needs bash. `{}` shows \
                 it after the change",
                Kitc::Status
            ));
        }
        Ok(warnings)
    }

    fn of(spec: &'a Spec, comparison: &'a HostComparison) -> Self {
        let host = |member: &'a kit_model::MemberSpec| {
            let ip = member.ip?;
            let new = comparison.new.get(&ip);
            (new.is_some() || comparison.answers(ip)).then(|| Host {
                address: &member.address,
                ip,
                data_path_ip: spec.data_path_ip(&member.address).unwrap_or(ip),
                is_manager: spec.managers().contains(&member.address),
                new,
            })
        };
        let hosts = spec.members.values().filter_map(host).collect();
        Self { spec, hosts }
    }

    /// Checks that each new host has its address for overlay networks.
    fn check_addresses(&self) -> Result<(), HostError> {
        for host in &self.hosts {
            let ip = host.data_path_ip;
            let lacks_it = |new: &Candidate| !new.facts.has("ip", &ip.to_string());
            if ip != host.ip && host.new.is_some_and(lacks_it) && !host.will_run_setup() {
                let finding = format!("none of its interfaces has its `data_path_ip`, {ip}");
                return Err(HostError::Check(finding).on_member(host.address, host.ip));
            }
        }
        Ok(())
    }
}

impl SshProvider {
    /// Probes the ports of the Swarm and the largest packet, to and from the new hosts. Returns
    /// warnings. Changes nothing.
    ///
    /// # Errors
    /// If a new host could not join, because a port of a manager is closed.
    pub(super) async fn probe_network(
        &self,
        spec: &Spec,
        comparison: &HostComparison,
    ) -> Result<Vec<String>, HostError> {
        let probes = Probes::of(spec, comparison);
        probes.check_addresses()?;
        let run = async |from: usize| {
            let peers = Some(probes.peers(from)).filter(|peers| !peers.is_empty())?;
            let (login, script) = (self.login(probes.hosts[from].ip), probes.script(&peers));
            let output = timeout(PROBE_TIMEOUT, run_script(&login.ok()?, &script)).await;
            let output = output.ok().and_then(Result::ok).unwrap_or_default();
            Some((from, Facts(output)))
        };
        let mut results = Results::default();
        let outputs = join_all((0..probes.hosts.len()).map(run)).await;
        for (from, output) in outputs.into_iter().flatten() {
            probes.read(from, &output, &mut results);
        }
        let has_swarm = probes.hosts.iter().any(|host| !host.must_join());
        probes.findings(&results, has_swarm)
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests;
