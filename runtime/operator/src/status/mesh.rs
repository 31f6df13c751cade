//! Faults of the routing mesh and of service discovery, from the facts of the nodes. A fault counts
//! only if a service needs what is missing.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use kit_model::{Address, Finding, Kitc, MeshFacts, NodeId, SwarmService, TaskState};

use super::conditions::{MAX_NAMES, list};
use crate::{ConditionReport, Report};

/// Code of a node that does not serve.
pub const NOT_SERVING: &str = "KIT7102";

/// Code of a task that is missing in DNS.
pub const NOT_IN_DNS: &str = "KIT7103";

impl Report {
    /// Adds a condition for each node with a broken mesh, and for each service with a task that is
    /// missing in DNS. The members must have their facts.
    pub(super) fn check_mesh(&mut self, services: &[SwarmService]) {
        let mut unregistered: BTreeMap<&str, Vec<Address>> = BTreeMap::new();
        for member in self.members.iter_mut().filter(|member| member.is_ready()) {
            let (Some(facts), [node]) = (&member.facts, &member.nodes[..]) else {
                continue;
            };
            for service in services {
                if is_unregistered(service, &node.id, &facts.mesh) {
                    let members = unregistered.entry(&service.name).or_default();
                    members.push(member.address.clone());
                }
            }
            let is_named = member.conditions.iter().any(|one| one.code == NOT_SERVING);
            let fault = mesh_fault(&member.address, &node.id, &facts.mesh, services);
            member.conditions.extend(fault.filter(|_| !is_named));
        }
        for (service, members) in unregistered {
            let members = list(members.iter(), MAX_NAMES).unwrap_or_default();
            let text =
                format!("its task on {members} runs, but is not in DNS and gets no requests");
            let command = Kitc::ForceUpdate(service.into());
            self.conditions.push(ConditionReport {
                address: Some(SwarmService::address_of(service)),
                ..ConditionReport::urgent(NOT_IN_DNS, text, Some(command))
            });
        }
    }
}

fn has_task(service: &SwarmService, node: Option<&NodeId>, state: TaskState) -> bool {
    let mut tasks = service.tasks.iter();
    tasks.any(|task| task.state == state && (node.is_none() || task.node.as_ref() == node))
}

/// Docker takes a task out of DNS before it stops it.
fn is_unregistered(service: &SwarmService, node: &NodeId, facts: &MeshFacts) -> bool {
    facts.unregistered.contains(&service.name)
        && has_task(service, Some(node), TaskState::Running)
        && !has_task(service, Some(node), TaskState::Stopping)
}

fn mesh_fault(
    address: &Address,
    node: &NodeId,
    facts: &MeshFacts,
    services: &[SwarmService],
) -> Option<ConditionReport> {
    let running = || {
        let all = services.iter();
        all.filter(|service| has_task(service, None, TaskState::Running))
    };
    let needs_ipvs = |service: &&SwarmService| {
        service.ports.iter().any(|port| port.is_ingress)
            || (service.has_virtual_ip && has_task(service, Some(node), TaskState::Running))
    };
    let harmed = running().filter(needs_ipvs).map(|service| &service.name);
    let ports = running().flat_map(SwarmService::mesh_ports).sorted();
    let unrouted = ports.filter(|port| facts.unrouted.contains(port));
    let (finding, command) = match (list(harmed, MAX_NAMES), list(unrouted, MAX_NAMES)) {
        (Some(names), _) if facts.lacks_ipvs => (
            Finding {
                problem: format!(
                    "its kernel has no IPVS, so the published ports and virtual IPs of {names} do not work there"
                ),
                advice: "Use a kernel with the module ip_vs".to_owned(),
            },
            Kitc::Explain(NOT_SERVING.into()),
        ),
        (_, Some(ports)) => (
            Finding {
                problem: format!(
                    "it has lost Docker's ingress rules, so connections to port {ports} hang there"
                ),
                advice: "Docker writes them again when it starts".to_owned(),
            },
            Kitc::Replace(address.into()),
        ),
        _ => return None,
    };
    Some(ConditionReport {
        address: Some(address.clone()),
        message: finding.clone(),
        ..ConditionReport::urgent(NOT_SERVING, finding.problem, Some(command))
    })
}

#[cfg(test)]
mod tests {
    use kit_model::{PublishedPort, ServiceMode, Task};

    use super::*;

    /// Returns a service with a virtual IP and a running task on the node `n1`.
    fn web(ingress_port: Option<u16>) -> SwarmService {
        let port = |number| PublishedPort {
            number,
            protocol: "tcp".to_owned(),
            is_ingress: true,
        };
        SwarmService {
            has_virtual_ip: true,
            ports: ingress_port.into_iter().map(port).collect(),
            tasks: vec![Task {
                node: Some("n1".into()),
                state: TaskState::Running,
                error: None,
                reserved: kit_model::Resources::NONE,
            }],
            ..SwarmService::new("web", ServiceMode::Replicated(1))
        }
    }

    fn problem(node: &str, facts: &MeshFacts, service: SwarmService) -> String {
        let fault = mesh_fault(&"workers.1".into(), &node.into(), facts, &[service]);
        fault.map(|it| it.message.problem).unwrap_or_default()
    }

    #[test]
    fn missing_ipvs_counts_where_a_service_needs_it() {
        let facts = MeshFacts {
            lacks_ipvs: true,
            ..MeshFacts::default()
        };
        assert!(problem("n1", &facts, web(None)).contains("no IPVS"));
        assert!(problem("n2", &facts, web(Some(80))).contains("no IPVS"));
        assert_eq!(problem("n2", &facts, web(None)), "");
    }

    #[test]
    fn listener_without_a_rule_counts_only_at_a_published_port() {
        let facts = MeshFacts {
            unrouted: [22, 8080].into(),
            ..MeshFacts::default()
        };
        assert!(problem("n2", &facts, web(Some(8080))).contains("port 8080 hang"));
        assert_eq!(problem("n2", &facts, web(Some(80))), "");
    }
}
