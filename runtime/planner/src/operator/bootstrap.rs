//! Plan for a new cluster: its resources, the volumes, the first manager, and the machines that
//! boot next to it.

use std::sync::Arc;

use kit_model::{
    Action, Address, Condition, CreationKey, CreationSecret, Generation, HostProblem, Inventory,
    Machine, MachineState, MemberSpec, Plan, SwarmView, Token,
};

use super::{NextStep, OperatorPlanner, add, is_formed, send, terminate};
use crate::enrollment::first_machines::first_machines;
use crate::observation::members::{ObservedMember, ObservedState};
use crate::repair::{self, RepairStep, machine_request};
use crate::step::waits;

/// Maximum number of requests for other machines in one plan. They are sent at once, and the next
/// listing shows whether the leader has taken over.
const MAX_REQUESTS: usize = 25;

impl OperatorPlanner<'_> {
    /// Plans the creation of a cluster. It may be interrupted and repeated at any point. Returns
    /// an empty plan if the Swarm was formed.
    ///
    /// Without a `key`, or if the first manager has another key or revision, it plans no other
    /// machine. The leader then creates them.
    #[must_use]
    pub fn bootstrap(mut self, key: Option<&CreationKey>) -> Plan {
        let Self {
            spec, inventory, ..
        } = self;
        if is_formed(inventory) {
            return Plan::default();
        }
        if !inventory.complete {
            // A formed volume may be missing.
            return waits(Condition::PartialListing);
        }
        let mut plan = self.create_resources(Generation(0));
        // Without a network, an unmanaged resource with a member's IP address is in another one.
        let has_network = plan == Plan::default();
        let Some(seed) = spec.seed() else { return plan };
        // The leader expects that a machine whose operation it has adopted has its volumes.
        let mut owners = spec.managers().to_vec();
        if key.is_some() && inventory.live_machines_of(&seed.address).next().is_none() {
            owners.extend(
                first_machines(spec)
                    .into_iter()
                    .filter(|it| it.group() != seed.group),
            );
        }
        for volume in owners.iter().flat_map(volumes_of) {
            add(&mut plan, &volume, self.volume_step(&volume, Generation(0)));
        }
        if plan == Plan::default() {
            plan = self.plan_machines(seed, key);
        }
        // The operator can free the IP addresses of the other members before the leader needs them.
        for (address, member) in &spec.members {
            if has_network
                && *address != seed.address
                && let Some(condition) = repair::unmanaged_holder(member.ip, inventory)
            {
                add(&mut plan, address, Err(condition));
            }
        }
        plan
    }

    fn plan_machines(&mut self, seed: &MemberSpec, key: Option<&CreationKey>) -> Plan {
        let (spec, swarm) = (self.spec, SwarmView::default());
        let observed = ObservedState::new(spec, self.inventory, &swarm);
        self.retries
            .note_created(|address, token| observed.created_with(address, token));
        let first = observed.member(&seed.address);
        let mut plan = Plan::default();
        for machine in self.machines_to_end(seed, first) {
            add(
                &mut plan,
                &machine.ownership.address,
                self.termination_step(machine),
            );
        }
        plan.steps.truncate(MAX_REQUESTS);
        if plan != Plan::default() {
            return plan;
        }
        add(
            &mut plan,
            &seed.address,
            self.first_manager_step(seed, first, key),
        );
        let accepts = |key: &&CreationKey| {
            // Another operator may be discarding it for a first manager with another key.
            let staying = first
                .live()
                .filter(|it| it.state != MachineState::ShuttingDown);
            let mut tokens = staying.map(|machine| &machine.ownership.token);
            tokens.any(|token| key.mark(token, &spec.revision) == *token)
        };
        let Some(key) = key.filter(accepts) else {
            return plan;
        };
        for address in first_machines(spec) {
            // Only the first manager holds up the Swarm. The leader reports what the others need.
            if plan.steps.len() < MAX_REQUESTS
                && let Ok(step) = self.other_machine_step(&address, &observed, key)
            {
                add(&mut plan, &address, Ok(step));
            }
        }
        plan
    }

    /// Returns the machines of an earlier file that must end before `seed` gets its machine.
    fn machines_to_end(&self, seed: &MemberSpec, first: &ObservedMember<'_>) -> Vec<&Machine> {
        let live = self.inventory.live_machines();
        if has_other_first_manager(seed, self.inventory) {
            // All others wait for the former first manager. It goes last, because only it shows that.
            let (former, others): (Vec<_>, Vec<_>) = live.partition(|it| has_key(it));
            if others.is_empty() { former } else { others }
        } else if first.live().all(|machine| self.must_go(machine)) {
            live.filter(|it| self.must_go(it)).collect()
        } else {
            // The first manager stays, so its Swarm may get nodes at any moment.
            Vec::new()
        }
    }

    /// True if a machine is from an earlier file, and has no leader to replace it. A host must have
    /// failed, because its `setup` may still run.
    fn must_go(&self, machine: &Machine) -> bool {
        let tags = &machine.ownership;
        let problem = self.inventory.problems.get(&machine.id);
        (!self.spec.contains(&tags.address)
            || self.spec.content_of(&tags.address) != Some(&tags.content))
            && tags.generation == Generation(0)
            && (!self.inventory.self_reported
                || matches!(problem, Some(HostProblem::BootFailed(_))))
    }

    fn termination_step(&self, machine: &Machine) -> NextStep {
        if machine.state == MachineState::ShuttingDown {
            repair::check_running(machine)?;
        }
        let why = "the file changed before the Swarm was initialized";
        self.unless_pending(&machine.ownership.address, terminate(machine), why)
    }

    fn first_manager_step(
        &mut self,
        seed: &MemberSpec,
        member: &ObservedMember<'_>,
        key: Option<&CreationKey>,
    ) -> NextStep {
        let Self {
            spec,
            uid,
            inventory,
            ..
        } = *self;
        let address = &seed.address;
        if let RepairStep::Send(action, why) =
            repair::next_step(member, seed.ip, seed.volume.is_some(), inventory)?
        {
            return send(action, &why);
        }
        if let Some(machine) = member.live().next() {
            return Err(Condition::Joining {
                machine: machine.id.clone(),
            });
        }
        let (token, why) = match member.dead() {
            None => (
                Token::of_generation(uid, address, Generation(0)),
                "first manager of a new cluster".to_owned(),
            ),
            Some(dead) => (
                Token::of_recovery(uid, address, &dead.id, &seed.content),
                inventory.wording().choose(
                    format!("the first manager {} was terminated", dead.id),
                    "Docker was stopped on the first manager".into(),
                ) + " before it initialized the Swarm",
            ),
        };

        let token = key
            .map(|key| key.mark(&token, &spec.revision))
            .unwrap_or(token);
        let token = self.retries.token(address, token, self.now);
        self.creation_step(address, token, key.cloned().map(CreationSecret::Key), &why)
    }

    /// Creates a machine once for each configuration. Only the leader replaces one that has failed,
    /// because it counts the failures (I16).
    fn other_machine_step(
        &self,
        address: &Address,
        observed: &ObservedState<'_>,
        key: &CreationKey,
    ) -> NextStep {
        let Self {
            spec,
            uid,
            inventory,
            ..
        } = *self;
        let member = observed.member(address);
        let next = repair::next_step(
            member,
            spec.ip_of(address),
            spec.has_volume(address),
            inventory,
        )?;
        if let RepairStep::Send(action, why) = next {
            return self.unless_pending(address, action, &why);
        }
        if let Some(data) = observed.member(&address.data_volume()).volume()
            && let Some((action, why)) = repair::volume_step(data, member.newest(), inventory)?
        {
            return self.unless_pending(address, action, &why);
        }
        let is_untried = |content: &_| {
            member
                .machines
                .iter()
                .all(|it| it.ownership.content != *content)
        };
        let token = match (next, member.dead(), spec.content_of(address)) {
            (RepairStep::Create, None, _) => Token::of_generation(uid, address, Generation(0)),
            (RepairStep::Create, Some(dead), Some(content)) if is_untried(content) => {
                Token::of_recovery(uid, address, &dead.id, content)
            }
            _ => return Ok(None),
        };
        if self.retries.created_machine(address, &token).is_some() {
            return Ok(None);
        }
        let voucher = CreationSecret::Voucher(key.voucher(uid, address));
        let why = inventory
            .wording()
            .choose("none exists yet", "it is new in the cluster");
        self.creation_step(address, token, Some(voucher), why)
    }

    fn creation_step(
        &self,
        address: &Address,
        token: Token,
        secret: Option<CreationSecret>,
        why: &str,
    ) -> NextStep {
        let Some(mut request) = machine_request(self.uid, self.spec, address, Generation(0), token)
        else {
            return Ok(None);
        };
        // A machine that knows no manager joins no Swarm.
        request.boot.creation = secret.filter(|_| !request.boot.manager_ips.is_empty());
        if request.ip.is_none() {
            request.reserved_ips =
                Arc::new(self.spec.members.values().filter_map(|it| it.ip).collect());
        }
        self.unless_pending(address, Action::CreateMachine(Arc::new(request)), why)
    }
}

/// True if the creation of a cluster has begun with another first manager than `seed`, or with
/// another IP address of it. All machines then start over, because they wait for that one.
#[must_use]
pub fn has_other_first_manager(seed: &MemberSpec, inventory: &Inventory) -> bool {
    let is_elsewhere = |it: &Machine| {
        it.ownership.address != seed.address || it.ip.is_some_and(|ip| Some(ip) != seed.ip)
    };
    let first_managers = || inventory.machines.iter().filter(|it| has_key(it));
    first_managers().next().is_some() && first_managers().all(is_elsewhere)
}

/// True for a machine that was created as a first manager.
fn has_key(machine: &Machine) -> bool {
    machine.ownership.token.is_marked()
}

/// Returns the addresses of the volumes that a member may have.
fn volumes_of(member: &Address) -> [Address; 2] {
    [member.clone(), member.data_volume()]
}
