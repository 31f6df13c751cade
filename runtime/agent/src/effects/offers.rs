//! The endpoints that this node offers, and its conclusions from what its witnesses agree on.
//!
//! A firewall may hide a port from the other nodes on purpose. So a silent port is a failure only if
//! one of the same witnesses has reached it before, or reaches it on another node of the group.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;
use std::{fs, io};

use futures_util::future::join_all;
use kit_model::{Agreement, Endpoint, MeshFacts, NodeId, Probe, WitnessOrder, WitnessReport};
use kit_swarm::Endpoints;
use kit_system::{atomic_file, own_address};

use super::connection::connect;
use super::{CONFIRMED_AFTER, Effects, Streak};

/// The witnesses that have last reached each port.
type Reached = BTreeMap<u16, BTreeSet<NodeId>>;

/// Maximum number of ports in it. Docker may choose another one for each task.
const MAX_REACHED: usize = 256;

/// Time for which a task may refuse connections. One that stops closes its port first.
const TASK_STOPS_WITHIN: Duration = Duration::from_secs(75);

pub(crate) struct Offers<'a> {
    effects: &'a Effects,
    /// File with [`Reached`]. It outlasts a reboot, at which many faults of a firewall begin.
    file: PathBuf,
    offered: BTreeSet<Endpoint>,
    /// Ports that have answered this node itself.
    answered: BTreeSet<Endpoint>,
    agreements: Vec<Agreement>,
    own: Option<IpAddr>,
    /// A port that this node finds silent without a witness, and the reason.
    own_finding: Option<(u16, String)>,
    streak: Streak,
    /// Ports that refuse this node itself.
    refusals: BTreeMap<Endpoint, Streak>,
}

impl<'a> Offers<'a> {
    pub(crate) fn new(effects: &'a Effects, file: PathBuf) -> Self {
        Self {
            effects,
            file,
            offered: BTreeSet::new(),
            answered: BTreeSet::new(),
            agreements: Vec::new(),
            own: None,
            own_finding: None,
            streak: Streak::default(),
            refusals: BTreeMap::new(),
        }
    }

    /// Returns the report about the `endpoints` of this node, which has the address `own`.
    pub(crate) async fn report(
        &mut self,
        endpoints: Endpoints,
        own: Option<IpAddr>,
        mesh: &MeshFacts,
    ) -> WitnessReport {
        let Endpoints {
            all: offers,
            namespaces,
        } = endpoints;
        self.effects.round.send_if_modified(|it| {
            std::mem::replace(&mut it.namespaces, namespaces) != it.namespaces
        });
        let results = self.effects.findings.borrow().results.clone();
        let mut report = WitnessReport { offers, results }.sanitized();
        self.own = own;
        let silent = self.connect_to_own_ports(&mut report.offers, mesh).await;
        self.offered.clone_from(&report.offers);
        // Without its rule, Docker's own listener completes each handshake, and accepts nothing.
        let unrouted = mesh
            .unrouted
            .iter()
            .find(|port| self.offered.contains(&Endpoint::MeshPort(**port)));
        self.own_finding = unrouted
            .map(|port| (*port, "Docker's rule for it is missing".to_owned()))
            .or(silent);
        report
    }

    /// Removes the ports that refuse: a task may need minutes until it listens, and a port of the
    /// mesh may be for UDP. Returns the port of a task that has stopped answering.
    async fn connect_to_own_ports(
        &mut self,
        offers: &mut BTreeSet<Endpoint>,
        mesh: &MeshFacts,
    ) -> Option<(u16, String)> {
        let own = self.own?;
        let is_of_mesh = |it: &Endpoint| matches!(it, Endpoint::MeshPort(_));
        let is_unrouted =
            |it: &Endpoint| matches!(it, Endpoint::MeshPort(port) if mesh.unrouted.contains(port));
        offers.retain(|it| !is_unrouted(it) || self.answered.contains(it));
        let mut attempts = Vec::new();
        for offer in offers.iter().cloned() {
            let is_due = !is_of_mesh(&offer) || !self.answered.contains(&offer);
            if let Some(port) = offer.port().filter(|_| is_due) {
                attempts.push(async move { (offer, port, connect((own, port)).await) });
            }
        }
        self.answered.retain(|it| offers.contains(it));
        let (mut silent, mut refusals) = (None, std::mem::take(&mut self.refusals));
        for (offer, port, result) in join_all(attempts).await {
            let Err(error) = result else {
                self.answered.insert(offer);
                continue;
            };
            let mut why = self.answered.contains(&offer).then(|| error.to_string());
            if error.kind() == io::ErrorKind::ConnectionRefused {
                offers.remove(&offer);
                let streak = refusals.remove(&offer).unwrap_or_default();
                why = self
                    .refusals
                    .entry(offer)
                    .or_insert(streak)
                    .add(why, TASK_STOPS_WITHIN);
            }
            silent = silent.or(why.map(|why| (port, why)));
        }
        silent
    }

    /// Follows the `orders` of the managers that have answered the last report. The first one names
    /// the targets. Without any, the former ones stay.
    pub(crate) fn conclude(&mut self, orders: &[&WitnessOrder]) {
        if let Some(first) = orders.first() {
            self.effects.round.send_if_modified(|it| {
                std::mem::replace(&mut it.targets, first.targets.clone()) != it.targets
            });
            self.agreements = orders.iter().flat_map(|it| it.agreements.clone()).collect();
        }
        self.agreements
            .retain(|it| self.offered.contains(&it.endpoint));
        let overlay = self.agreements.iter().find_map(|it| {
            let (network, error) = (it.endpoint.network()?, it.result.as_ref().err()?);
            Some(format!("network {network}: {error}"))
        });
        self.effects.set(Probe::Overlay, overlay);
        self.effects.set(Probe::Ports, self.port_failure());
    }

    fn port_failure(&mut self) -> Option<String> {
        let describe = |(port, why)| format!("port {port}: {why}");
        let own = self.own_finding.take().or_else(|| self.unforwarded_port());
        let own = self.streak.add(own.map(describe), CONFIRMED_AFTER);
        let Some(silent) = self.silent_port().map(describe) else {
            return own;
        };
        let setting = self.forwarding_off().map(|it| format!(", and {it}"));
        Some(silent + &setting.unwrap_or_default())
    }

    /// Returns a port that the witnesses should reach, and do not.
    fn silent_port(&self) -> Option<(u16, String)> {
        let ports = || {
            self.agreements
                .iter()
                .filter_map(|it| Some((it.endpoint.port()?, it)))
        };
        ports().next()?;
        let former: Reached = atomic_file::read_json(&self.file, 1 << 20)
            .ok()
            .flatten()
            .unwrap_or_default();
        let mut reached = Reached::from_iter(former.clone().into_iter().take(MAX_REACHED));
        let expected = ports().filter(|(_, it)| it.result.is_ok() || it.answers_in_group);
        reached.extend(expected.map(|(port, it)| (port, it.witnesses.clone())));
        if reached != former {
            // After an error, the next report tries again.
            let _ = atomic_file::replace_unsynced(&self.file, &serde_json::to_vec(&reached).ok()?);
        }
        ports().find_map(|(port, it)| {
            let error = it.result.clone().err()?;
            (!reached.get(&port)?.is_disjoint(&it.witnesses)).then_some((port, error))
        })
    }

    /// Returns a port that no client can reach. It needs no witness, which a firewall or a Swarm of
    /// one node may not allow. But Docker's proxy can serve without forwarding, so an answer counts.
    fn unforwarded_port(&self) -> Option<(u16, String)> {
        let port = self.offered.iter().find_map(Endpoint::port)?;
        if self.agreements.iter().any(|it| it.result.is_ok()) {
            return None;
        }
        Some((port, self.forwarding_off()?))
    }

    /// Names the setting that keeps the kernel from forwarding packets to the tasks.
    fn forwarding_off(&self) -> Option<String> {
        let is_off =
            |name: &str| fs::read(format!("/proc/sys/{name}")).is_ok_and(|it| it == b"0\n");
        let interface = own_address::interface_with(self.own?)?;
        let own = format!("net/ipv4/conf/{interface}/forwarding");
        let name = if is_off("net/ipv4/ip_forward") {
            "net.ipv4.ip_forward"
        } else {
            &own
        };
        is_off(&own).then(|| format!("{name} is 0"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silent_port_fails_only_if_one_of_its_witnesses_has_reached_it() {
        let (effects, directory) = (Effects::new(), tempfile::tempdir().unwrap());
        let fails = |witness: &str, answers: bool, answers_in_group| {
            // Each call is a new process.
            let mut offers = Offers::new(&effects, directory.path().join("ports"));
            let (endpoint, result) = (
                Endpoint::MeshPort(80),
                answers.then_some(()).ok_or(String::new()),
            );
            offers.offered.insert(endpoint.clone());
            let agreements = vec![Agreement {
                endpoint,
                witnesses: [witness.into()].into(),
                result,
                answers_in_group,
            }];
            offers.conclude(&[&WitnessOrder {
                agreements,
                ..WitnessOrder::default()
            }]);
            effects.facts().worst_failure() == Some(Probe::Ports)
        };
        assert!(!fails("a", false, false));
        assert!(!fails("a", true, false));
        assert!(fails("a", false, false));
        assert!(!fails("b", false, false));
        assert!(fails("b", false, true));
    }

    #[tokio::test]
    async fn port_is_offered_while_its_task_listens_and_fails_after_the_time_for_a_stop() {
        let (effects, own) = (Effects::new(), IpAddr::from([127, 0, 0, 1]));
        let mut offers = Offers::new(&effects, PathBuf::new());
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind((own, 0).into()).unwrap();
        let port = socket.local_addr().unwrap().port();
        let mut offered = async || {
            let endpoints = Endpoints {
                all: [Endpoint::HostPort { port, id: 1 }].into(),
                ..Endpoints::default()
            };
            let report = offers
                .report(endpoints, Some(own), &MeshFacts::default())
                .await;
            (report.offers.len(), offers.own_finding.is_some())
        };
        assert_eq!(offered().await, (0, false));
        let listener = socket.listen(8).unwrap();
        assert_eq!(offered().await, (1, false));
        // A process that another test starts has a copy of the socket for a moment.
        let _ = rustix::net::shutdown(&listener, rustix::net::Shutdown::Both);
        drop(listener);
        assert_eq!(offered().await, (0, false));
        tokio::time::pause();
        tokio::time::advance(TASK_STOPS_WITHIN).await;
        tokio::time::resume();
        assert_eq!(offered().await, (0, true));
    }
}
