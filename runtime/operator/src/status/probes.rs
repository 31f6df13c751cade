//! Nodes that are ready and do not work: their failed probes, and the tasks that they do not start.

use kit_model::{
    Address, Finding, Kitc, Node, NodeId, Probe, ProbeFacts, SwarmService, SwarmView, Task,
    TaskState,
};

use super::facts::DISK_FULL;
use super::mesh::NOT_SERVING;
use super::network::by_node;
use crate::{ConditionReport, MemberReport, Report};

/// Code of each [`Probe`], in their order.
pub const PROBE_CODES: [&str; 4] = ["KIT7130", "KIT7131", "KIT7132", "KIT7133"];

/// Words of a failure, and its likely cause. The first match counts. They only explain a failure.
#[rustfmt::skip]
const CAUSES: &[(Probe, &str, &str)] = &[
    (Probe::Disk, "read-only", "the kernel has stopped writing after an error of the disk"),
    (Probe::Disk, "no space", "the disk is full"),
    (Probe::Disk, "quota", "the disk is full"),
    (Probe::Disk, "hangs", "the disk is frozen, detached or overloaded"),
    (Probe::Disk, "", "the disk or its file system is damaged"),
    (Probe::Tasks, "no such image", "the node cannot pull the image"),
    (Probe::Tasks, "invalid mount", "a directory is missing on the node"),
    (Probe::Tasks, "already in use", "another program has the port or the address"),
    (Probe::Tasks, "already allocated", "another container has the port"),
    (Probe::Tasks, "logging", "Docker's log driver does not work"),
    (Probe::Tasks, "no space", "a disk or /run is full"),
    (Probe::Tasks, "iptables", "a reload of the firewall has removed Docker's rules"),
    (Probe::Tasks, "vxlan interface: file exists", "Docker has left a VXLAN interface behind"),
    (Probe::Tasks, "network", "Docker's networks on the node are stale or full"),
    (Probe::Tasks, "not answer", "Docker or containerd hangs"),
    (Probe::Tasks, Task::HANGS, "Docker waits for a disk, a mount or a registry"),
    (Probe::Tasks, "", "runc or containerd is broken, or the host has reached a limit"),
    (Probe::Overlay, ", to ", "Docker has lost its route between the two nodes, or their network drops VXLAN"),
    (Probe::Overlay, "", "the network card computes wrong checksums for VXLAN, or a firewall drops it"),
    (Probe::Ports, " is 0", "a file in /etc/sysctl.d, or a network manager, has turned forwarding off"),
    (Probe::Ports, "refused", "the task no longer listens, or a firewall rejects the port"),
    (Probe::Ports, "", "a firewall drops forwarded packets, or has removed Docker's rules"),
];

impl MemberReport {
    /// Returns the results of its probes. None if it has not reported any.
    #[must_use]
    pub fn probes(&self) -> Option<&ProbeFacts> {
        self.facts.as_ref()?.probes.as_ref()
    }

    /// Returns the probes that it reports as failed, or for which the status names it.
    pub fn failed_probes(&self) -> impl Iterator<Item = Probe> {
        let is_named = |probe: Probe| {
            self.conditions
                .iter()
                .any(|it| it.code == PROBE_CODES[probe as usize])
        };
        let all = [Probe::Tasks, Probe::Disk, Probe::Overlay, Probe::Ports];
        all.into_iter()
            .filter(move |probe| self.fails(*probe) || is_named(*probe))
    }

    fn fails(&self, probe: Probe) -> bool {
        self.probes()
            .is_some_and(|it| it.failures.contains_key(&probe))
    }

    /// True if it is ready, and no person works on it.
    fn must_work(&self) -> bool {
        self.is_ready() && !self.is_paused()
    }

    /// True if another condition names the cause of a failed probe.
    fn has_explanation(&self, probe: Probe) -> bool {
        let has = |code| self.conditions.iter().any(|it| it.code == code);
        match probe {
            Probe::Disk => has(DISK_FULL),
            Probe::Tasks => has(DISK_FULL) || self.fails(Probe::Disk),
            Probe::Ports => has(NOT_SERVING),
            Probe::Overlay => false,
        }
    }

    /// Returns the nodes to which a port of overlay networks is closed.
    fn closed_to(&self) -> impl Iterator<Item = &NodeId> {
        let closed = self.network().into_iter().flat_map(|it| &it.closed);
        closed
            .filter(|(port, _)| !port.is_only_on_managers())
            .flat_map(|(_, nodes)| nodes)
    }
}

impl Report {
    /// Adds a condition for each failed probe. The members must have their other conditions.
    pub(super) fn check_probes(&mut self, swarm: &SwarmView) {
        let members = by_node(&self.members);
        let mut found = Vec::new();
        let services = swarm.workload.services();
        let mut starts = swarm.failed_starts();
        for node in &swarm.nodes {
            let member = members.get(&node.id).filter(|it| it.must_work());
            let Some((member, probes)) = member.and_then(|it| Some((it, it.probes()?))) else {
                continue;
            };
            let mut failures = probes.failures.clone();
            if let Some(why) = starts.remove(&node.id) {
                failures.entry(Probe::Tasks).or_insert(why);
            }
            // One condition for both directions.
            let names_path = |other: &MemberReport| {
                other.address < member.address
                    && other
                        .probes()
                        .is_some_and(|it| it.unreached.contains_key(&node.id))
            };
            for (other, (network, error)) in &probes.unreached {
                if let Some(other) = members
                    .get(other)
                    .filter(|it| it.must_work() && !it.fails(Probe::Overlay) && !names_path(it))
                {
                    let why = format!("network {network}, to {}: {error}", other.address);
                    failures.entry(Probe::Overlay).or_insert(why);
                }
            }
            failures.retain(|probe, _| match probe {
                Probe::Ports => !services.iter().any(|it| replaces_port(it, node)),
                Probe::Overlay => !self.has_closed_port(member, node),
                Probe::Tasks | Probe::Disk => true,
            } && !member.has_explanation(*probe));
            found.extend(failures.iter().map(|(probe, why)| {
                condition(&member.address, *probe, why, swarm.nodes.len() > 1)
            }));
        }
        for condition in found {
            if let Some(member) = self
                .members
                .iter_mut()
                .find(|it| condition.address.as_ref() == Some(&it.address))
            {
                member.conditions.push(condition);
            }
        }
    }

    /// True if the status names a closed port from or to a member.
    fn has_closed_port(&self, member: &MemberReport, node: &Node) -> bool {
        let mut targets = self.members.iter().flat_map(MemberReport::closed_to);
        !self.ports.closed.is_empty()
            && (member.closed_to().next().is_some() || targets.any(|it| *it == node.id))
    }
}

/// True if a task with a port of the host stops or starts on `node`. It may close the port early.
fn replaces_port(service: &SwarmService, node: &Node) -> bool {
    service.ports.iter().any(|port| !port.is_ingress)
        && service.tasks.iter().any(|task| {
            task.node.as_ref() == Some(&node.id)
                && matches!(task.state, TaskState::Stopping | TaskState::Starting)
        })
}

/// Leaves out the middle of a long error, so that a notification has room for the cause and the
/// command. Docker names the step first, and the reason last.
fn shortened(why: &str) -> String {
    const START: usize = 40;
    const END: usize = 130;
    let mut letters = Vec::from_iter(why.chars());
    if letters.len() > START + END {
        letters.splice(START..letters.len() - END, ['…']);
    }
    String::from_iter(letters)
}

fn condition(address: &Address, probe: Probe, why: &str, has_peers: bool) -> ConditionReport {
    let (code, words) = (PROBE_CODES[probe as usize], why.to_lowercase());
    let effect = match probe {
        Probe::Tasks => "tasks do not start on it",
        Probe::Disk => "it cannot write to Docker's disk",
        Probe::Overlay => "TCP does not pass an overlay network",
        Probe::Ports => "a published port does not answer",
    };
    let command = match probe {
        Probe::Disk if has_peers => Kitc::Drain(address.into()),
        Probe::Ports if words.contains("ip_forward is 0") => {
            Kitc::ssh(address, ["sudo", "sysctl", "-w", "net.ipv4.ip_forward=1"])
        }
        _ => Kitc::Explain(code.into()),
    };
    let cause = CAUSES
        .iter()
        .find(|it| it.0 == probe && words.contains(it.1));
    let problem = format!("{effect}: {}", shortened(why));
    ConditionReport {
        address: Some(address.clone()),
        message: Finding {
            problem: problem.clone(),
            advice: cause
                .map(|it| format!("Likely cause: {}", it.2))
                .unwrap_or_default(),
        },
        ..ConditionReport::urgent(code, problem, Some(command))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_failure_has_its_words_a_cause_and_a_page() {
        for probe in [Probe::Tasks, Probe::Disk, Probe::Overlay, Probe::Ports] {
            let found = condition(&"web.a".into(), probe, &("step: ".repeat(60) + "odd"), true);
            assert!(found.message.to_string().len() < 320);
            assert!(found.message.to_string().contains(": odd. Likely cause: "));
            assert!(kit_model::condition_pages().any(|page| page[0] == found.code));
        }
    }

    #[test]
    fn network_card_is_not_blamed_for_one_path() {
        let cause = |why| condition(&"web.a".into(), Probe::Overlay, why, true).message;
        let one_path = cause("network ingress, to web.b: timed out").advice;
        assert!(one_path.contains("Docker has lost its route"), "{one_path}");
        let all_paths = cause("network ingress: timed out").advice;
        assert!(all_paths.contains("network card"), "{all_paths}");
    }
}
