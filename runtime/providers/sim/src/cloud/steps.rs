//! A cloud without idempotency tokens, in which a creation takes several requests.
//!
//! The first request leaves an unfinished machine or volume with a unique name, and the last one
//! puts it into use. This follows `kit_provider::CloudProvider`, which sends them to real clouds.

use kit_model::{
    Action, Address, CallError, ClusterUid, ErrorClass, Generation, MachineId, MachineRequest,
    Outcome, Token, UnfinishedMachine,
};
use serde::{Deserialize, Serialize};

use super::SimCloud;
use crate::records::{Key, machine_id, machine_key};
use crate::swarm::refusal;

/// One request of a call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CallStep {
    /// The call has only one request.
    Whole,
    /// Creates an unfinished machine or volume, unless its name is in use.
    Create,
    /// Puts the unfinished machine or volume with this number into use.
    Finish(u64),
    /// No request is needed, because a listing shows the result.
    Known(Outcome),
}

/// A machine or volume that was never in use.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Unfinished {
    address: Address,
    token: Token,
    is_machine: bool,
}

impl Unfinished {
    fn from_action(action: &Action) -> Option<Self> {
        let (address, token) = match action {
            Action::CreateMachine(request) => (&request.address, &request.token),
            Action::CreateVolume { address, token, .. } => (address, token),
            _ => return None,
        };
        Some(Self {
            address: address.clone(),
            token: token.clone(),
            is_machine: matches!(action, Action::CreateMachine(_)),
        })
    }
}

impl SimCloud {
    /// Returns the next request of a call, as its sender decides after a listing. Discards what
    /// other creations have left unfinished for the same member.
    pub fn next_step(&mut self, action: &Action) -> CallStep {
        let Some(wanted) =
            Unfinished::from_action(action).filter(|_| self.settings.creates_in_steps)
        else {
            return CallStep::Whole;
        };
        if self.is_finished(&wanted) {
            return CallStep::Known(Outcome::Done);
        }
        if !wanted.is_machine && self.volumes_at(&wanted.address).next().is_some() {
            let why = format!("{} has another volume", wanted.address);
            let error = refusal(ErrorClass::NotYet, "VolumeExists", why);
            return CallStep::Known(Outcome::Refused(error));
        }
        self.touch();
        self.unfinished.retain(|_, other| {
            *other == wanted
                || (&other.address, other.is_machine) != (&wanted.address, wanted.is_machine)
        });
        self.key_of(&wanted)
            .map_or(CallStep::Create, CallStep::Finish)
    }

    /// Executes a request that [`Self::next_step`] returned, at any later time. Returns none for
    /// [`CallStep::Whole`].
    pub fn execute_step(
        &mut self,
        uid: &ClusterUid,
        action: &Action,
        step: &CallStep,
    ) -> Option<Outcome> {
        let result = match step {
            CallStep::Whole => return None,
            CallStep::Known(outcome) => return Some(outcome.clone()),
            CallStep::Create => self.create_unfinished(Unfinished::from_action(action)?),
            CallStep::Finish(key) => self.finish(uid, action, *key),
        };
        Some(result.map_or_else(Outcome::Refused, |()| Outcome::Done))
    }

    /// Creates the stopped successor of a member. Its start needs capacity again, as on Incus.
    pub(super) fn reserve_machine(&mut self, request: &MachineRequest) -> Result<(), CallError> {
        self.check_capacity()?;
        let wanted = Unfinished {
            address: request.address.clone(),
            token: request.token.clone(),
            is_machine: true,
        };
        self.create_unfinished(wanted)
    }

    fn create_unfinished(&mut self, wanted: Unfinished) -> Result<(), CallError> {
        self.check_rate_limit()?;
        if !self.is_finished(&wanted) && self.key_of(&wanted).is_none() {
            let key = self.next_key();
            self.unfinished.insert(key, wanted);
            self.touch();
        }
        Ok(())
    }

    /// A refusal, as for lack of capacity, leaves the unfinished machine behind.
    fn finish(&mut self, uid: &ClusterUid, action: &Action, key: Key) -> Result<(), CallError> {
        if !self.unfinished.contains_key(&key) {
            let why = "another request has finished or discarded it";
            return Err(refusal(ErrorClass::NotYet, "NotFound", why));
        }
        self.cloud_call(uid, action)?;
        self.unfinished.remove(&key);
        self.touch();
        if let Action::CreateMachine(request) = action
            && request.token == Token::of_generation(uid, &request.address, request.generation)
        {
            self.check_not_revived(&request.address, request.generation);
        }
        Ok(())
    }

    fn check_not_revived(&mut self, address: &Address, generation: Generation) {
        let newest = self.generations.entry(address.clone()).or_default();
        if generation < *newest {
            let what = format!("generation {generation} of {address} starts after {newest}");
            self.history.violated("I19", what);
        }
        *newest = generation.max(*newest);
    }

    /// Deletes a machine if it is still unfinished.
    pub(super) fn discard_machine(&mut self, machine: &MachineId) {
        if let Some(key) = machine_key(machine) {
            self.unfinished.remove(&key);
        }
    }

    /// Returns the machines that were created and never started.
    pub fn unfinished_machines(&self) -> impl Iterator<Item = UnfinishedMachine> {
        let machines = self.unfinished.iter().filter(|(_, it)| it.is_machine);
        machines.map(|(key, machine)| UnfinishedMachine {
            id: machine_id(*key),
            address: machine.address.clone(),
        })
    }

    fn is_finished(&self, wanted: &Unfinished) -> bool {
        if wanted.is_machine {
            let mut machines = self.live_machines_at(&wanted.address);
            machines.any(|machine| machine.ownership.token == wanted.token)
        } else {
            let mut volumes = self.volumes.values();
            volumes.any(|volume| volume.ownership.token == wanted.token)
        }
    }

    fn key_of(&self, wanted: &Unfinished) -> Option<Key> {
        let (key, _) = self.unfinished.iter().find(|(_, other)| *other == wanted)?;
        Some(*key)
    }
}
