//! Reasons for which a machine must be replaced. The planner, the forecast and the status all ask
//! here.

use std::cmp::Reverse;
use std::net::IpAddr;

use kit_model::{
    Address, Approval, ClusterState, Machine, MachineState, Maintenance, MaintenanceOrder, Volume,
    Wording,
};

use crate::observation::members::ObservedState;

/// Reason for which Kit replaces a machine that works, the most urgent one first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outdated {
    /// It uses this IP address of another member.
    InTheWay(IpAddr),
    /// An operator wants a new machine or another volume.
    Ordered,
    /// Its host must be patched or rebooted.
    Maintenance,
    /// The revision has another configuration for it.
    Configuration,
}

impl Outdated {
    pub(crate) fn describe(self, wording: Wording) -> String {
        let (machines, hosts) = match self {
            Self::InTheWay(ip) => {
                return format!(
                    "its IP address {ip} now belongs to another member or is a floating IP"
                );
            }
            Self::Maintenance => return "its maintenance is due".to_owned(),
            Self::Ordered => (
                "an operator wants a new machine for it",
                "an operator wants it set up again",
            ),
            Self::Configuration => ("machine is outdated", "its setup is outdated"),
        };
        wording.choose(machines, hosts).to_owned()
    }
}

impl<'a> ObservedState<'a> {
    /// Returns why a live machine must be replaced. Only orders of a maintenance that are
    /// `in_force` count. The removal of its member is no such reason.
    pub(crate) fn why_outdated(
        &self,
        machine: &Machine,
        state: Option<&ClusterState>,
        in_force: impl Fn(&MaintenanceOrder) -> bool,
    ) -> Option<Outdated> {
        let tags = &machine.ownership;
        if let Some(ip) = self.ip_of_another(machine) {
            return Some(Outdated::InTheWay(ip));
        }
        match state {
            Some(state) if self.is_ordered(&tags.address, state) => Some(Outdated::Ordered),
            Some(state)
                if Maintenance::is_due(state, self.spec, self.inventory, machine, in_force) =>
            {
                Some(Outdated::Maintenance)
            }
            _ => (*self.spec.content_of(&tags.address)? != tags.content)
                .then_some(Outdated::Configuration),
        }
    }

    /// Returns the machine that stays: the one with the volume, with a ready node, without another
    /// member's IP address, and with the wanted configuration, in this order. Of two others the older
    /// one stays, because it has proven itself.
    pub(crate) fn kept_machine(
        &self,
        address: &Address,
        state: &ClusterState,
    ) -> Option<&'a Machine> {
        let member = self.member(address);
        let holder = member
            .volume()
            .and_then(Volume::holder)
            .map(|holder| &holder.machine);
        let wanted = self.spec.content_of(address);
        // Only a wave runs the group's `health` script on a successor.
        let trusts_successors = self.spec.group_of(address).is_some_and(|group| {
            let stopped = state.stopped_updates.get(&group.name);
            group.health.is_none()
                && stopped.is_none_or(|stopped| stopped.revision != state.revision)
        });
        member.live().max_by_key(|machine| {
            let node = member.node_of(machine);
            let generation = machine.ownership.generation;
            let is_wanted = trusts_successors && wanted == Some(&machine.ownership.content);
            let runs = machine.is_running();
            (
                machine.state != MachineState::ShuttingDown,
                holder == Some(&machine.id),
                runs && node.is_some_and(|node| node.is_ready()),
                (runs, node.is_some()),
                self.ip_of_another(machine).is_none(),
                is_wanted.then_some(generation),
                Reverse(generation),
                &machine.id,
            )
        })
    }

    /// Returns the IP address of a machine if it belongs to another member.
    pub(crate) fn ip_of_another(&self, machine: &Machine) -> Option<IpAddr> {
        let own = self.spec.ip_of(&machine.ownership.address);
        machine
            .ip
            .filter(|ip| own != Some(*ip) && self.pinned_ips().contains(ip))
    }

    /// True if an operator wants a new machine or another volume, and the member still has the old
    /// one.
    pub(crate) fn is_ordered(&self, member: &Address, state: &ClusterState) -> bool {
        state.approvals.iter().any(|approval| match approval {
            Approval::Replace { address, after } if address == member => self
                .member(member)
                .live()
                .any(|machine| machine.ownership.generation < *after),
            _ => approval.restoration().is_some_and(|(source, after)| {
                let volume = self.member(approval.address()).volume();
                approval.member() == *member
                    && volume.is_none_or(|volume| !source.is_restored(volume, after))
            }),
        })
    }
}
