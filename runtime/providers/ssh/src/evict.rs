//! Eviction of a worker's host. Unlike a removal, it sends nothing to the host and believes nothing
//! that the host says.

use std::net::IpAddr;

use kit_model::{Address, Node, NodeId, StepLog};
use kit_system::process::is_plain;
use thiserror::Error;

use super::error::HostError;
use super::host_list::HostList;
use super::inspect::run_script;
use super::provider::{SshProvider, own_report};

/// Reason why a member cannot be evicted.
#[derive(Debug, PartialEq, Eq, Error)]
pub(super) enum NotEvictable {
    #[error("the cluster has no host and no node of it")]
    Unknown,
    #[error(
        "it is a manager. If it was stolen, the attacker has the Swarm's CA and all secrets: create a new cluster"
    )]
    Manager,
    #[error("its node has the invalid ID {0:?}")]
    InvalidNode(String),
}

/// Host and nodes that the cluster still has of a member.
#[derive(Debug, PartialEq, Eq)]
struct Eviction {
    /// Its host. None after an eviction that was interrupted.
    ip: Option<IpAddr>,
    /// Its node, and any other one that connects from its host.
    nodes: Vec<NodeId>,
}

impl Eviction {
    fn plan(list: &HostList, nodes: &[Node], address: &Address) -> Result<Self, NotEvictable> {
        let host = list.find(address);
        let ip = host.map(|(ip, _)| ip);
        let is_own = |node: &&Node| {
            node.address.as_ref() == Some(address) || (ip.is_some() && node.ip == ip)
        };
        let nodes: Vec<&Node> = nodes.iter().filter(is_own).collect();
        if host.is_some_and(|(_, host)| host.is_manager())
            || nodes.iter().any(|node| node.manager.is_some())
        {
            return Err(NotEvictable::Manager);
        }
        if let Some(node) = nodes.iter().find(|node| !is_plain(node.id.as_str(), "")) {
            return Err(NotEvictable::InvalidNode(node.id.to_string()));
        }
        if ip.is_none() && nodes.is_empty() {
            return Err(NotEvictable::Unknown);
        }
        Ok(Self {
            ip,
            nodes: nodes.into_iter().map(|node| node.id.clone()).collect(),
        })
    }

    /// Returns the commands for a manager. The token is first: with the former one, the host could
    /// join again as a new node.
    fn script(&self) -> String {
        let docker = "docker -H unix:///var/run/docker.sock";
        let mut commands = vec![format!(
            "{docker} swarm join-token --rotate --quiet worker >/dev/null"
        )];
        commands.extend(
            self.nodes
                .iter()
                .map(|node| format!("{docker} node rm --force {node}")),
        );
        commands.join(" &&\n")
    }
}

impl SshProvider {
    /// Removes the host of `address` from the list, rotates the workers' join token, and removes
    /// its nodes among `nodes` from the Swarm. May be interrupted and repeated.
    pub(super) async fn evict(
        &self,
        address: &Address,
        nodes: &[Node],
        step: StepLog<'_>,
    ) -> Result<(), HostError> {
        let (list, reports) = self.newest_list().await?;
        let mut list = list.ok_or(HostError::NoList)?;
        let eviction = Eviction::plan(&list, nodes, address)?;
        // First, because the leader gives join tokens only to listed hosts.
        if let Some(ip) = eviction.ip {
            list.hosts.remove(&ip);
            list.raise_version();
            self.publish(&list, &reports).await?;
            step(&format!(
                "{address}: the managers no longer log in to {ip}; Kit's files and its secrets stay on it"
            ));
        }
        let mut errors = Vec::new();
        for ip in list
            .managers()
            .into_iter()
            .filter(|ip| own_report(&list, *ip, &reports).is_some())
        {
            match run_script(&self.login(ip)?, &eviction.script()).await {
                Ok(_) => {
                    step(&format!(
                        "{address}: the Swarm has no node of it any more, and the workers' join token is rotated"
                    ));
                    return Ok(());
                }
                Err(error) => errors.push(HostError::OnHost(ip, Box::new(error.into()))),
            }
        }
        Err(HostError::NodeNotRemoved(Box::new(HostError::Several(
            errors,
        ))))
    }
}

#[cfg(test)]
mod tests {
    use kit_model::{Availability, NodeRole, NodeState};

    use super::*;
    use crate::host_list::tests::{ip, three_hosts};

    fn node(id: &str, address: Option<&str>, from: u8) -> Node {
        Node {
            id: id.into(),
            claim: None,
            address: address.map(Address::from),
            generation: None,
            ip: Some(ip(from)),
            role: NodeRole::Worker,
            availability: Availability::Active,
            state: NodeState::Ready,
            manager: None,
            host_name: None,
            engine_version: None,
            resources: kit_model::Resources::NONE,
            running_tasks: 0,
            changed_at: None,
            labels: Default::default(),
            version: 1,
        }
    }

    #[test]
    fn ready_nodes_of_the_member_and_of_its_host_are_removed_after_the_rotation() {
        let nodes = [
            node("moved", Some("workers.w1"), 99),
            node("second", None, 2),
            node("w2", Some("workers.w2"), 3),
        ];
        let eviction = Eviction::plan(&three_hosts(), &nodes, &"workers.w1".into()).unwrap();
        assert_eq!(eviction.ip, Some(ip(2)));
        assert_eq!(
            eviction
                .script()
                .replace("docker -H unix:///var/run/docker.sock ", ""),
            "swarm join-token --rotate --quiet worker >/dev/null &&\nnode rm --force moved &&\nnode rm --force second"
        );
    }

    #[test]
    fn interrupted_eviction_continues_with_the_node() {
        let eviction = Eviction::plan(
            &three_hosts(),
            &[node("n", Some("workers.w9"), 9)],
            &"workers.w9".into(),
        );
        assert_eq!(
            eviction,
            Ok(Eviction {
                ip: None,
                nodes: vec!["n".into()]
            })
        );
    }

    #[test]
    fn manager_unknown_member_and_invalid_node_are_refused() {
        let refusal = |address: &str| {
            Eviction::plan(
                &three_hosts(),
                &[node("a;b", Some("workers.w2"), 3)],
                &address.into(),
            )
            .unwrap_err()
        };
        assert_eq!(refusal("managers.m1"), NotEvictable::Manager);
        assert_eq!(refusal("workers.w9"), NotEvictable::Unknown);
        assert_eq!(
            refusal("workers.w2"),
            NotEvictable::InvalidNode("a;b".to_owned())
        );
    }
}
