//! Next step that brings a member's machine back, at its IP address and with its volume.
//!
//! The planner, quorum recovery and the operator's process share [`next_step`]. They differ in who
//! may act, in how they prove that a machine is gone, and in the token of a creation.

use std::net::IpAddr;
use std::sync::Arc;

use kit_model::{
    Action, Address, BootDocument, ClusterState, ClusterUid, Condition, Generation, Inventory,
    Machine, MachineId, MachineRequest, MachineState, Now, Role, Spec, Token, Volume, VolumeState,
};

use crate::observation::members::{ObservedMember, describe_machine};
use crate::reconcile_state::retries::RetryTracker;

/// Next step of a repair.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum RepairStep {
    /// Nothing: the machine runs with its volume.
    Done,
    /// This request, with its reason.
    Send(Action, String),
    /// A new machine. None is listed, and the member's IP address and volume are free.
    Create,
}

/// Returns the next step of a member. `ip` is its fixed address, if it has one.
///
/// # Errors
/// The condition that the step waits for.
pub(crate) fn next_step(
    member: &ObservedMember<'_>,
    ip: Option<IpAddr>,
    has_volume: bool,
    inventory: &Inventory,
) -> Result<RepairStep, Condition> {
    if member.live().count() > 1 {
        let machines = member.live().map(|machine| machine.id.clone()).collect();
        return Err(Condition::TwoMachines { machines });
    }
    let machine = member.newest();
    match machine {
        None => check_ip(ip, inventory)?,
        Some(machine) if machine.state == MachineState::Stopped => {
            let action = Action::StartMachine {
                machine: machine.id.clone(),
            };
            return Ok(RepairStep::Send(
                action,
                describe_machine(machine, inventory.wording()),
            ));
        }
        Some(machine) => check_running(machine)?,
    }
    if has_volume {
        let volume = member.volume().ok_or(Condition::VolumeDeleted {
            has_snapshots: false,
        })?;
        if let Some((action, why)) = volume_step(volume, machine, inventory)? {
            return Ok(RepairStep::Send(action, why));
        }
    }
    Ok(if machine.is_some() {
        RepairStep::Done
    } else {
        RepairStep::Create
    })
}

/// Checks that the state of a machine is not about to change, and is known.
///
/// # Errors
/// The condition that the machine waits for.
pub(crate) fn check_running(machine: &Machine) -> Result<(), Condition> {
    let (state, machine) = (machine.state, machine.id.clone());
    Err(match state {
        MachineState::Pending => Condition::MachinePending { machine },
        MachineState::Stopping => Condition::MachineStopping { machine },
        MachineState::ShuttingDown => Condition::ShuttingDown { machine },
        MachineState::Unknown => Condition::StateUnknown { machine },
        MachineState::Running | MachineState::Stopped | MachineState::Terminated => return Ok(()),
    })
}

/// Checks that no machine and no unmanaged resource uses the IP address of a member without a
/// machine.
///
/// # Errors
/// The user of the address.
pub(crate) fn check_ip(ip: Option<IpAddr>, inventory: &Inventory) -> Result<(), Condition> {
    if let Some(condition) = unmanaged_holder(ip, inventory) {
        return Err(condition);
    }
    let Some(ip) = ip else { return Ok(()) };
    match inventory
        .machines
        .iter()
        .find(|machine| machine.ip == Some(ip) && !machine.state.is_terminal())
    {
        Some(machine) => Err(Condition::IpHeldByMachine {
            machine: machine.id.clone(),
        }),
        None => Ok(()),
    }
}

/// Returns the condition of a member whose IP address an unmanaged resource uses.
pub(crate) fn unmanaged_holder(ip: Option<IpAddr>, inventory: &Inventory) -> Option<Condition> {
    let holder = inventory
        .unmanaged
        .iter()
        .find(|unmanaged| Some(unmanaged.ip) == ip)?;
    Some(Condition::IpHeldByUnmanaged {
        what: holder.what.clone(),
    })
}

/// Returns the request that attaches `volume` to `machine`, or frees it for a new machine. `None`
/// if nothing is left to do.
///
/// # Errors
/// The condition that the volume waits for.
pub(crate) fn volume_step(
    volume: &Volume,
    machine: Option<&Machine>,
    inventory: &Inventory,
) -> Result<Option<(Action, String)>, Condition> {
    let id = || volume.id.clone();
    match (&volume.state, machine) {
        (VolumeState::Creating, _) => Err(Condition::VolumeCreating),
        (VolumeState::Unknown, _) => Err(Condition::VolumeUnknown { volume: id() }),
        (VolumeState::Available, None) => Ok(None),
        (VolumeState::Available, Some(machine)) => {
            let action = Action::AttachVolume {
                volume: id(),
                machine: machine.id.clone(),
            };
            Ok(Some((
                action,
                format!("machine {} runs without its volume", machine.id),
            )))
        }
        (VolumeState::Held(holder), Some(machine)) if holder.machine == machine.id => {
            let busy = || Condition::VolumeBusy {
                volume: id(),
                machine: machine.id.clone(),
            };
            if holder.attached {
                Ok(None)
            } else {
                Err(busy())
            }
        }
        (VolumeState::Held(holder), _) => {
            let machine = holder.machine.clone();
            // A machine that is not listed is not known to be terminated.
            let is_dead = |listed: &Machine| listed.id == machine && listed.state.is_terminal();
            if !inventory.machines.iter().any(is_dead) {
                let is_listed = inventory.machines.iter().any(|it| it.id == machine);
                return Err(Condition::VolumeInUse {
                    volume: id(),
                    machine,
                    is_unmanaged: !is_listed && inventory.strong && inventory.complete,
                });
            }
            let why = format!("volume is still attached to the terminated machine {machine}");
            Ok(Some((
                Action::ForceDetach {
                    volume: id(),
                    machine,
                },
                why,
            )))
        }
    }
}

/// Machine that a recovery replaces.
pub(crate) struct LostMachine {
    pub(crate) id: MachineId,
    pub(crate) generation: Generation,
}

impl LostMachine {
    /// Returns the newest terminated machine, or one that no listing shows any more. Its volume and
    /// the revision identify the latter.
    pub(crate) fn of(dead: Option<&Machine>, volume: &Volume, spec: &Spec) -> Self {
        match dead {
            Some(dead) => Self {
                id: dead.id.clone(),
                generation: dead.ownership.generation,
            },
            None => Self {
                id: unlisted_machine(volume, spec),
                generation: volume.ownership.generation,
            },
        }
    }
}

/// True if a machine was created without an operation, so that its generation does not tell when.
pub(crate) fn is_from_recovery(machine: &Machine) -> bool {
    let tags = &machine.ownership;
    let of_operation = Token::of_generation(&tags.uid, &tags.address, tags.generation);
    !tags.token.equals_without_mark(&of_operation)
}

/// Returns a substitute for the ID of a machine that the provider no longer lists.
pub(crate) fn unlisted_machine(volume: &Volume, spec: &Spec) -> MachineId {
    MachineId::new(format!("{} {}", volume.id, spec.revision))
}

/// Returns the request that creates a member's machine again while nothing can be committed. Every
/// process with the same revision arrives at the same token. The IP address prevents a second
/// machine from another one. The complete listing of `listed` does not show one. `None` if the
/// revision has no such member.
pub(crate) fn recreate(
    uid: &ClusterUid,
    spec: &Spec,
    address: &Address,
    lost: &LostMachine,
    retries: &mut RetryTracker,
    listed: Now,
) -> Option<Action> {
    let token = Token::of_recovery(uid, address, &lost.id, spec.content_of(address)?)
        .in_revision(&spec.revision);
    let token = retries.token(address, token, listed);
    let request = machine_request(uid, spec, address, lost.generation, token)?;
    // The Swarm exists, so the first manager must not initialize another one.
    Some(Action::CreateMachine(Arc::new(with_boot(
        request,
        |boot| boot.seed = false,
    ))))
}

/// Returns the request for the machine of `address`, or `None` if the revision has no such member
/// or slot.
#[must_use]
pub fn machine_request(
    uid: &ClusterUid,
    spec: &Spec,
    address: &Address,
    generation: Generation,
    token: Token,
) -> Option<MachineRequest> {
    let group = spec.group_of(address)?;
    let content = spec.content_of(address)?.clone();
    let member = spec.members.get(address);
    let ip = member.and_then(|member| member.ip);
    let boot = BootDocument {
        uid: uid.clone(),
        address: address.clone(),
        generation,
        revision: spec.revision.clone(),
        manager: group.role == Role::Manager,
        manager_ips: if group.role == Role::Plain {
            Vec::new()
        } else {
            spec.manager_ips()
        },
        // Only the first machine of the first manager may initialize a Swarm.
        seed: generation == Generation(0)
            && spec.seed().is_some_and(|seed| seed.address == *address),
        has_volume: spec.has_volume(address),
        health: group.health.is_some(),
        data: group
            .ensemble
            .as_ref()
            .map(|ensemble| ensemble.data.clone()),
        docker_version: group.docker_version.clone(),
        docker_source: group.docker_source.clone().map(Box::new),
        ..BootDocument::default()
    };
    Some(MachineRequest {
        hash: MachineRequest::hash_of(address, generation, &content, ip, &boot),
        address: address.clone(),
        generation,
        token,
        machine: Arc::clone(member.map_or(&group.machine, |member| &member.machine)),
        content,
        ip,
        reserved_ips: Arc::default(),
        boot,
    })
}

/// Returns the request with the idempotency token that a Swarm leader uses for this generation.
#[must_use]
pub fn leader_request(
    uid: &ClusterUid,
    spec: &Spec,
    address: &Address,
    generation: Generation,
) -> Option<MachineRequest> {
    let token = Token::of_generation(uid, address, generation);
    machine_request(uid, spec, address, generation, token)
}

/// Returns the request with a changed boot document, and its new hash.
pub(crate) fn with_boot(
    mut request: MachineRequest,
    change: impl FnOnce(&mut BootDocument),
) -> MachineRequest {
    change(&mut request.boot);
    request.hash = MachineRequest::hash_of(
        &request.address,
        request.generation,
        &request.content,
        request.ip,
        &request.boot,
    );
    request
}

/// Returns the cluster state without the destruction, if an operator restarted the cluster on its
/// volumes: neither the destruction nor a leader created `machine`, the leader's own one.
pub(crate) fn restarted(state: &ClusterState, machine: &Machine) -> Option<ClusterState> {
    (is_from_recovery(machine) && !state.ended.contains(&machine.id)).then(|| ClusterState {
        destroying: false,
        ..state.clone()
    })
}
