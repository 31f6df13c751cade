//! Words for machines and volumes in messages. Each message is rendered once, in the words of the
//! cluster's platform.

use crate::{Action, Condition, Finding, Inventory, Kitc, short_duration};

/// Words that a provider's users know.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Wording {
    /// Kit creates and terminates machines and volumes.
    #[default]
    Machines,
    /// The hosts exist without Kit, which sets them up, and starts and stops Docker on them.
    Hosts,
}

impl Wording {
    /// Returns the one of two texts that is in these words.
    pub fn choose<T>(self, machines: T, hosts: T) -> T {
        match self {
            Self::Machines => machines,
            Self::Hosts => hosts,
        }
    }
}

impl Inventory {
    /// Returns the words for the listed machines and volumes.
    #[must_use]
    pub const fn wording(&self) -> Wording {
        if self.self_reported {
            Wording::Hosts
        } else {
            Wording::Machines
        }
    }
}

impl Action {
    /// Returns its name for messages.
    #[must_use]
    pub fn verb_in(&self, wording: Wording) -> &'static str {
        let on_hosts = match self {
            Self::CreateMachine(_) => "set up host",
            Self::TerminateMachine { .. } => "stop Docker",
            Self::StartMachine { .. } => "start Docker",
            Self::RebootMachine { .. } => "reboot host",
            Self::CreateVolume { .. } => "register host",
            Self::MarkFormed { .. } => "record Swarm state",
            Self::RetireVolume { .. } => "move Swarm state aside",
            _ => self.verb(),
        };
        wording.choose(self.verb(), on_hosts)
    }
}

impl Condition {
    /// Returns its problem, followed by the advice.
    #[must_use]
    pub fn message_in(&self, wording: Wording) -> String {
        self.finding_in(wording).to_string()
    }

    /// Returns its problem and the advice apart. `Display` has only the problem, for machines.
    #[must_use]
    pub fn finding_in(&self, wording: Wording) -> Finding {
        let advice = match self {
            Self::VolumeDeleted {
                has_snapshots: true,
            } => "It can be restored from its last snapshot",
            Self::VolumeDeleted { .. } => &format!(
                "{}; managers, and members of an ensemble that can join again, get their data from the others",
                wording.choose(
                    "Its replacement starts with an empty volume",
                    "It can join as a new node"
                )
            ),
            Self::VolumeInUse {
                is_unmanaged: true, ..
            } => "Kit continues when it is detached",
            Self::IpHeldByUnmanaged { .. } => "Kit continues when the address is free",
            Self::MassFailure { .. } => "If the network is not the cause, order the repair",
            Self::ImageUnavailable { .. } => {
                "Kit tries again every 30s. Push the image, renew the login of the service, or load the image on another node"
            }
            Self::HostRefuses { .. } => {
                "If it was installed again, check that your own `ssh` reaches it, and apply the file"
            }
            Self::BootFailed { .. } => {
                "An update stops at the group's `start_timeout`. If the file is the cause, correct it and apply it"
            }
            Self::PromotedByHand { .. } => "Demote it on a manager",
            // After a drain or a reboot, a rollback would undo a revision that is not the cause.
            Self::ServiceHarmed(_) => &format!(
                "The remaining machines stay. Remove the cause first; `{}` shows how",
                Kitc::Explain(self.code().into())
            ),
            Self::WaitingForRoom {
                is_overdue: true, ..
            } => {
                "It continues by itself then. Add nodes, lower the replicas, or continue without these tasks"
            }
            Self::ServiceWouldEnd { .. } => "Change the service, or allow that",
            Self::DataAtRisk { .. } => "Move the data, or consent to its loss",
            Self::DataLost { .. } => {
                "Now is the moment to restore that data, or to consent to its loss"
            }
            Self::DataKept { .. } => "Repair the machine, or save the data and consent to its loss",
            _ => "",
        };
        Finding {
            problem: self.problem_in(wording),
            advice: advice.to_owned(),
        }
    }

    fn problem_in(&self, wording: Wording) -> String {
        match self {
            _ if wording == Wording::Machines => self.to_string(),
            Self::PartialListing => "some hosts of managers do not answer".into(),
            Self::ListingFailed { why } => format!("cannot ask the hosts: {why}"),
            Self::StateUnknown { .. } | Self::VolumeUnknown { .. } => {
                "the host does not answer".into()
            }
            Self::VolumeDeleted { .. } => "the host has lost its Swarm state".into(),
            Self::NewNode {
                why,
                keeps_disk: false,
                ..
            } => format!("the host does not use its Swarm state: {why}"),
            Self::Joining { .. } => "the host is being set up; its node is not ready yet".into(),
            Self::NodeDown { grace_left } => format!(
                "node is down; Kit reboots the host in {}",
                short_duration(*grace_left)
            ),
            Self::Rebooting { left } => format!(
                "host was rebooted; Kit stops Docker and sets it up again if it is not healthy in {}",
                short_duration(*left)
            ),
            Self::OperatorTerminates { .. } => "Docker must restart on the only manager".into(),
            _ => self.to_string(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn termination_on_a_host_stops_docker() {
        let action = Action::TerminateMachine {
            machine: "i-1".into(),
        };
        assert_eq!(action.verb_in(Wording::Machines), "terminate machine");
        assert_eq!(action.verb_in(Wording::Hosts), "stop Docker");
    }

    #[test]
    fn quoted_error_keeps_its_words() {
        let why = "no machine".to_owned();
        let message = Condition::ListingFailed { why }.message_in(Wording::Hosts);
        assert_eq!(message, "cannot ask the hosts: no machine");
    }
}
