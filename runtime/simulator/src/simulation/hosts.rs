//! Hosts that Kit cannot create, as with `std/ssh`, on top of the simulated cloud.
//!
//! | on a host | in the simulated cloud |
//! | --- | --- |
//! | Kit sets up the host, or stops Docker | a machine is created with its volume, or terminated, at once |
//! | the host reboots as planned | it is off for [`REBOOT_TIME`] after its machine was created |
//! | the host is off | its machine is stopped, and only a power command or a person can start it |
//! | the host is off, frozen or cut off, or its SSH server is down | it is listed in an unknown state, and refuses requests |
//!
//! A person helps only when the status asks for that, or has named the host for half an hour. So a
//! status that promises too much leads to a cluster that does not converge (I21).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kit_model::{
    Action, Address, Attachment, Call, ContentHash, ErrorClass, Generation, HostProblem, Inventory,
    Machine, MachineId, MachineState, MaintenanceReport, MemberSpec, Outcome, OwnershipTags,
    Timestamp, Token, Volume, VolumeId, VolumeState,
};
use kit_sim::{CloudFault, Sender, SimSettings, SimVolumeState, refusal};

use super::{Simulation, Task};
use crate::fault::{Fault, FaultKind};
use crate::run::TimelineActor;

/// Time from the first request of the status until a person has switched a host on.
const PERSON_DELAY: Duration = Duration::from_secs(90);

/// Time for which a person lets a Swarm leader try power commands. All three for
/// one host fit into it.
const PATIENCE: Duration = Duration::from_mins(35);

/// Time of a planned reboot.
const REBOOT_TIME: Duration = Duration::from_secs(40);

/// Power and SSH servers of the hosts. Times are milliseconds of virtual time.
#[derive(Debug, Clone, Default)]
pub(super) struct Hosts {
    off: BTreeMap<Address, HostOff>,
    /// End of the time in which a host's SSH server is down.
    without_ssh: BTreeMap<Address, Timestamp>,
    /// Generation of each host's last planned reboot, and its end.
    reboots: BTreeMap<Address, (Generation, Timestamp)>,
}

#[derive(Debug, Clone)]
struct HostOff {
    /// True if its power command does not help.
    is_broken: bool,
    /// Time of the failure.
    since: Timestamp,
    /// Time when a person was first asked to look at it.
    asked_at: Option<Timestamp>,
}

impl Hosts {
    /// Returns the next time at which an SSH server answers again.
    pub(super) fn next_login(&self, at: Timestamp) -> Option<Timestamp> {
        let reboots = self.reboots.values().map(|(_, until)| until);
        let ends = self.without_ssh.values().chain(reboots);
        ends.copied().filter(|until| *until > at).min()
    }

    fn is_off(&self, address: &Address, at: Timestamp) -> bool {
        let reboot = self.reboots.get(address);
        self.off.contains_key(address) || reboot.is_some_and(|(_, until)| at < *until)
    }
}

/// Changes the settings of a cloud to those of hosts: each answers for itself, and executes a
/// request at once.
pub(super) const fn use_host_settings(settings: &mut SimSettings) {
    settings.strong_listings = true;
    settings.listing_lag = Duration::ZERO;
    settings.freed_permille = 1_000;
    // A host keeps the record of its last machine.
    settings.forget_after = Duration::from_millis(u64::MAX / 2);
    [
        settings.pending_time,
        settings.stop_time,
        settings.shutdown_time,
        settings.volume_time,
        settings.attach_time,
        settings.detach_time,
    ] = [Duration::from_millis(1); 6];
}

/// Returns the ID in the listing of a host that does not answer.
fn unreachable_machine(address: &Address) -> MachineId {
    MachineId::new(format!("i-host-{address}"))
}

fn has_power(member: &MemberSpec) -> bool {
    member
        .machine
        .properties
        .get("power")
        .is_some_and(|power| *power != kit_graph::Value::Null)
}

impl Simulation {
    /// Starts a fault that has another effect on a host than in a cloud. Returns false for all
    /// others.
    pub(super) fn start_host_fault(&mut self, fault: &Fault, target: &Address) -> bool {
        let Some(hosts) = &mut self.hosts else {
            return false;
        };
        match fault.kind {
            FaultKind::Kill | FaultKind::Stop => {
                let is_broken = fault.kind == FaultKind::Kill;
                hosts.off.insert(
                    target.clone(),
                    HostOff {
                        is_broken,
                        since: self.at,
                        asked_at: None,
                    },
                );
            }
            FaultKind::UnknownState => {
                _ = hosts
                    .without_ssh
                    .insert(target.clone(), self.at + fault.duration)
            }
            // Hosts have no API that could stay reachable.
            FaultKind::Isolate => _ = self.cloud.inject(&CloudFault::Cut(target.clone())),
            _ => return false,
        }
        self.touch();
        true
    }

    /// Lets the machines follow the power of their hosts, and gives new ones the host's disk.
    pub(super) fn update_hosts(&mut self) {
        let Some(hosts) = &self.hosts else { return };
        let (cluster, hosts) = (Arc::clone(&self.cluster), hosts.clone());
        for address in cluster.spec().members.keys() {
            let Some(machine) = self.cloud.newest_machine(address) else {
                continue;
            };
            let volume = self
                .cloud
                .volumes_at(address)
                .find(|volume| volume.state == SimVolumeState::Available);
            // The states are right for each of these, so none fails.
            match (machine.state, hosts.is_off(address, self.at), volume) {
                (MachineState::Running, true, _) => {
                    _ = self.cloud.inject(&CloudFault::Stop(address.clone()))
                }
                (MachineState::Stopped, false, _) => {
                    _ = self.cloud.inject(&CloudFault::Start(address.clone()))
                }
                (MachineState::Running, false, Some(volume)) => {
                    let action = Action::AttachVolume {
                        volume: volume.id.clone(),
                        machine: machine.id.clone(),
                    };
                    self.execute_by_hand(address, action);
                }
                _ => {}
            }
        }
    }

    /// True if `from` can log in to the host of `address`. A manager needs no login to its own
    /// host.
    fn host_answers(&self, from: &Sender, address: &Address) -> bool {
        let Some(hosts) = &self.hosts else {
            return true;
        };
        let is_cut_off = |address: &Address| {
            self.cloud
                .live_machines_at(address)
                .any(|it| it.is_cut_off() || it.frozen)
        };
        match from {
            _ if hosts.is_off(address, self.at) => false,
            Sender::Member(member) if member == address => true,
            Sender::Member(member) if is_cut_off(member) => false,
            _ => {
                !is_cut_off(address)
                    && hosts
                        .without_ssh
                        .get(address)
                        .is_none_or(|until| self.at >= *until)
            }
        }
    }

    /// Converts a listing of the cloud to what the hosts answer. Without hosts, it stays as it is.
    pub(super) fn list_hosts(&self, from: &Sender, mut inventory: Inventory) -> Inventory {
        let Some(hosts) = &self.hosts else {
            return inventory;
        };
        inventory.self_reported = true;
        inventory.machines.retain(|machine| {
            let address = &machine.ownership.address;
            self.host_answers(from, address)
                && self
                    .cloud
                    .machines_at(address)
                    .last()
                    .is_some_and(|it| it.id == machine.id)
        });
        for machine in &inventory.machines {
            let reboot = hosts.reboots.get(&machine.ownership.address);
            let report = MaintenanceReport {
                done: reboot.map_or(Generation(0), |(generation, _)| *generation),
                ..MaintenanceReport::default()
            };
            inventory.maintenance.insert(machine.id.clone(), report);
        }
        for machine in inventory
            .machines
            .iter_mut()
            .filter(|machine| !machine.state.is_terminal())
        {
            machine.state = MachineState::Running;
        }
        inventory
            .volumes
            .retain(|volume| self.host_answers(from, &volume.ownership.address));
        for volume in &mut inventory.volumes {
            let mut live = inventory
                .machines
                .iter()
                .filter(|machine| !machine.state.is_terminal());
            let machine =
                live.find(|machine| machine.ownership.address == volume.ownership.address);
            let attachment = machine.map(|machine| Attachment {
                machine: machine.id.clone(),
                attached: true,
            });
            volume.state = attachment.map_or(VolumeState::Available, VolumeState::Held);
        }
        let is_formed = kit_planner::is_formed(&inventory);
        let spec = &self.wanted;
        // An operator lists a host before the commit, whose answer may be lost.
        let committed = self.history.spec().into_iter();
        let added = committed
            .flat_map(|committed| committed.members.values())
            .filter(|member| !spec.contains(&member.address));
        let listed = spec.members.values().chain(added);
        for member in listed.filter(|member| !self.host_answers(from, &member.address)) {
            let is_manager = spec.leader.as_ref() == Some(&member.group);
            // The Swarm may have been initialized there.
            inventory.complete &= is_formed || !is_manager;
            let ownership = OwnershipTags {
                uid: self.uid.clone(),
                address: member.address.clone(),
                generation: Generation(0),
                content: ContentHash::new(""),
                token: Token::new(""),
            };
            let id = unreachable_machine(&member.address);
            inventory.volumes.push(Volume {
                id: VolumeId::new(format!("vol-host-{}", member.address)),
                ownership: ownership.clone(),
                state: VolumeState::Unknown,
                formed: is_formed && is_manager,
            });
            inventory.machines.push(Machine {
                id: id.clone(),
                ownership,
                state: MachineState::Unknown,
                ip: member.ip,
            });
            let problem = HostProblem::Unreachable {
                why: "timeout".to_owned(),
                has_power: has_power(member),
                is_running: false,
            };
            inventory.problems.insert(id, problem);
        }
        inventory
    }

    /// Returns the result of a request that a host refuses, or of a power command. `None` if the
    /// cloud executes it.
    pub(super) fn execute_on_host(&mut self, from: &Sender, call: &Call) -> Option<Outcome> {
        self.hosts
            .as_ref()
            .filter(|_| !call.action.is_for_swarm())?;
        let address = &call.address;
        let refused = |class, why: &str| Outcome::Refused(refusal(class, "Host", why));
        match &call.action {
            Action::RebootMachine { machine } if *machine == unreachable_machine(address) => {
                self.run_power_command(address);
                Some(Outcome::Done)
            }
            _ if !self.host_answers(from, address) => {
                Some(refused(ErrorClass::NotYet, "the host does not answer"))
            }
            Action::CreateMachine(request) => {
                let last = self.cloud.machines_at(address).last()?;
                let is_taken =
                    !last.state.is_terminal() || last.ownership.generation > request.generation;
                let is_new = last.ownership.token != request.token;
                if request.boot.maintenance.is_some() && is_new && !is_taken {
                    let reboot = (request.generation, self.at + REBOOT_TIME);
                    self.hosts.as_mut()?.reboots.insert(address.clone(), reboot);
                    self.schedule(reboot.1, Task::EndReboot);
                }
                (is_taken && is_new)
                    .then(|| refused(ErrorClass::Conflict, "the host has another machine"))
            }
            _ => None,
        }
    }

    /// Turns a host off and on again. A broken one stays off.
    fn run_power_command(&mut self, address: &Address) {
        let Some(hosts) = &mut self.hosts else { return };
        hosts.without_ssh.remove(address);
        hosts
            .off
            .retain(|other, off| other != address || off.is_broken);
        // Fails for a host that was off, which starts instead.
        let _ = self.cloud.inject(&CloudFault::Reboot(address.clone()));
        self.touch();
        self.wake_controllers();
    }

    /// Does what the status asks of a person on hosts: switches them on. Returns whether it asks
    /// for `kitc recover`; `None` in a cloud.
    pub(super) fn attend_to_hosts(&mut self, is_formed: bool) -> Option<bool> {
        if self.hosts.as_ref()?.off.is_empty() && self.cloud.leader().is_some() {
            return Some(false);
        }
        let inventory = self.list_as_operator();
        let outlook = self.outlook(inventory.as_deref());
        let needs_recovery = outlook.needs_recovery();
        let wanted = Arc::clone(&self.wanted);
        let at = self.at;
        let is_asked = |address: &Address, off: &HostOff| {
            let mut own = outlook
                .conditions
                .iter()
                .filter(|blocked| blocked.address.as_ref() == Some(address));
            let is_overdue = at >= off.since + PATIENCE;
            // `kitc apply` and `kitc recover` name the hosts that they wait for. One that left the
            // file is switched on some day.
            !is_formed
                || needs_recovery
                || !wanted.members.contains_key(address)
                || own.any(|blocked| blocked.reason.needs_action() || is_overdue)
        };
        let is_switched_on = |address: &Address, off: &mut HostOff| {
            is_asked(address, off) && at >= *off.asked_at.get_or_insert(at) + PERSON_DELAY
        };
        let hosts = self.hosts.as_mut()?;
        for (address, _) in Vec::from_iter(hosts.off.extract_if(.., is_switched_on)) {
            self.touch();
            self.wake_controllers();
            self.log(
                TimelineActor::Operator,
                "power",
                Some(&address),
                "switches the host on",
            );
        }
        Some(needs_recovery)
    }
}
