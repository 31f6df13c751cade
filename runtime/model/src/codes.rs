//! Documentation pages of the codes of [`crate::Condition`].

/// Documentation page of a condition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ConditionPage {
    /// Stable code, such as `KIT7001`.
    pub code: &'static str,
    pub title: &'static str,
    /// Page in Markdown.
    pub page: &'static str,
}

macro_rules! pages {
    ($($code:literal: $title:literal,)*) => {
        /// Pages of all conditions, in order of code.
        pub const REASONS: &[ConditionPage] = &[$(ConditionPage {
            code: $code,
            title: $title,
            page: include_str!(concat!("../codes/", $code, ".md")),
        }),*];
    };
}

pages! {
    "KIT7001": "the cluster is paused",
    "KIT7002": "the cluster is being destroyed",
    "KIT7003": "this kitc is too old for the cluster state",
    "KIT7004": "the cluster state is missing from the Swarm",
    "KIT7005": "the first manager has not initialized the Swarm yet",
    "KIT7007": "waiting for the previous controller's lease to expire",
    "KIT7008": "the provider returned an incomplete list of machines and volumes",
    "KIT7009": "cannot list machines and volumes",
    "KIT7010": "cannot list the Swarm's nodes",
    "KIT7011": "cannot read the committed revision",
    "KIT7012": "machine not found",
    "KIT7013": "the provider does not report the state of the machine",
    "KIT7014": "machine is starting",
    "KIT7015": "machine is stopping",
    "KIT7016": "machine is terminating",
    "KIT7017": "volume is being created",
    "KIT7018": "volume is being attached or detached",
    "KIT7019": "volume is attached to another machine",
    "KIT7020": "volume was deleted",
    "KIT7021": "IP address is in use by another machine of this cluster",
    "KIT7022": "IP address is in use by an unmanaged resource",
    "KIT7023": "two machines are running for one member",
    "KIT7024": "node cannot rejoin the Swarm with its old state",
    "KIT7025": "node has not joined the Swarm yet",
    "KIT7026": "node is down",
    "KIT7027": "a new Swarm leader was elected",
    "KIT7028": "machine was rebooted",
    "KIT7029": "node is ready and stabilizing",
    "KIT7030": "the provider did not confirm a request",
    "KIT7031": "the Swarm would lose its quorum",
    "KIT7032": "two voting nodes have the same IP address",
    "KIT7033": "one at a time: waiting for another member",
    "KIT7034": "too many nodes of the group are unavailable",
    "KIT7035": "node is draining",
    "KIT7036": "too many nodes are down at once",
    "KIT7037": "replacement failed three times and is on hold",
    "KIT7038": "update stopped because a node failed",
    "KIT7039": "waiting to retry a request",
    "KIT7040": "the only manager must be replaced",
    "KIT7041": "another version of kitc started this operation",
    "KIT7042": "too many operations are running",
    "KIT7044": "the Swarm has no leader",
    "KIT7045": "automatic recovery has not started yet",
    "KIT7046": "waiting for another resource",
    "KIT7047": "the Swarm leader is next: another manager takes over first",
    "KIT7048": "the Swarm does not report the state of the node yet",
    "KIT7049": "node is being demoted",
    "KIT7050": "nodes of the group are being created",
    "KIT7051": "the provider does not report the state of the volume",
    "KIT7052": "one manager at a time: another manager is next",
    "KIT7053": "waiting until a surplus machine is removed",
    "KIT7054": "the cluster state is damaged",
    "KIT7055": "the machine of the only manager must be replaced",
    "KIT7056": "replacement machines failed while the Swarm has no leader",
    "KIT7057": "waiting until the Swarm reports a node as down",
    "KIT7058": "service is not healthy",
    "KIT7059": "member is leaving its service",
    "KIT7060": "service of a new member does not start",
    "KIT7061": "waiting for a load balancer",
    "KIT7062": "the autoscaling hook failed",
    "KIT7063": "host does not answer, and Kit restarts it",
    "KIT7064": "host does not answer, and Kit cannot restart it",
    "KIT7065": "the boot of a machine failed",
    "KIT7066": "the cluster state is full",
    "KIT7067": "a removed machine keeps running until the new ones are Ready",
    "KIT7071": "the cluster cannot recover by itself",
    "KIT7072": "a worker was promoted by hand",
    "KIT7073": "a node belongs to no member",
    "KIT7074": "a machine has the wrong IP address",
    "KIT7081": "the setup script is running",
    "KIT7082": "a script, a package manager or a planned reboot is running on a host",
    "KIT7083": "an update waits for the maintenance window",
    "KIT7084": "a member is paused",
    "KIT7091": "an update waits for a service",
    "KIT7092": "an update stopped because a service did not recover",
    "KIT7093": "a drain may end a service permanently",
    "KIT7094": "an update waits for the health script",
    "KIT7095": "no capacity for additional machines",
    "KIT7096": "a change would lose the data of a service",
    "KIT7097": "a service has no node",
    "KIT7100": "the disk with Docker's data is full",
    "KIT7101": "a port of the Swarm is closed",
}

#[cfg(test)]
mod tests {
    use super::REASONS;

    #[test]
    fn pages_begin_with_code_and_title() {
        for reason in REASONS {
            assert!(
                reason
                    .page
                    .starts_with(&format!("# {}: {}\n", reason.code, reason.title)),
                "wrong first line in the page of {}",
                reason.code
            );
        }
    }

    #[test]
    fn every_condition_code_has_a_page() {
        let source = include_str!("plan.rs");
        let given: Vec<&str> = source
            .split('"')
            .filter(|part| part.len() == 7 && part.starts_with("KIT7"))
            .collect();
        assert!(!given.is_empty());
        for code in given {
            assert!(
                REASONS.iter().any(|reason| reason.code == code),
                "{code} has no page"
            );
        }
    }
}
