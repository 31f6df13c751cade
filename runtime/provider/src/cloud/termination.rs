//! Termination of machines: a shutdown, a power cut if that takes too long, and the deletion.
//!
//! A shutdown may outlast a lease, so no call waits for it. The first call asks for it, listings
//! show the machine as shutting down, and a later call deletes it. Only this process knows the
//! start of the shutdown: the next leader asks again, and waits again.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use kit_model::{ClusterUid, MachineId, MachineState, Outcome};

use super::provider::change;
use super::{CloudError, CloudMachine, CloudProvider, CloudResult, Object, Power};

/// Time for a shutdown. By default, Docker gives each container 10 s.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_mins(1);

/// The shutdowns that this process has asked for.
pub(super) struct Shutdowns {
    pub(super) timeout: Duration,
    by_machine: BTreeMap<MachineId, Shutdown>,
}

struct Shutdown {
    first_sent: Instant,
    is_accepted: bool,
}

impl Default for Shutdowns {
    fn default() -> Self {
        Self {
            timeout: SHUTDOWN_TIMEOUT,
            by_machine: BTreeMap::new(),
        }
    }
}

impl Shutdowns {
    /// Sets the state of a listed machine that still has time for its shutdown.
    pub(super) fn observe(&mut self, machine: &mut CloudMachine) {
        let shutdown = self.by_machine.get(&machine.id);
        let is_accepted = shutdown.is_some_and(|shutdown| shutdown.is_accepted);
        if machine.is_off() {
            self.by_machine.remove(&machine.id);
        } else if is_accepted && !self.is_overdue(&machine.id) {
            machine.state = MachineState::ShuttingDown;
        }
    }

    fn is_overdue(&self, id: &MachineId) -> bool {
        let shutdown = self.by_machine.get(id);
        shutdown.is_some_and(|shutdown| shutdown.first_sent.elapsed() >= self.timeout)
    }

    fn record(&mut self, id: &MachineId, is_accepted: bool) {
        let shutdown = self.by_machine.entry(id.clone()).or_insert(Shutdown {
            first_sent: Instant::now(),
            is_accepted,
        });
        shutdown.is_accepted |= is_accepted;
    }
}

impl CloudProvider {
    pub(super) async fn terminate(&self, uid: &ClusterUid, id: &MachineId) -> CloudResult<Outcome> {
        let Some(machine) = self.machine(uid, id).await? else {
            return Ok(Outcome::Done);
        };
        if machine.state == MachineState::ShuttingDown {
            let why = format!("{} {id} is still shutting down", machine.noun);
            return Err(CloudError::not_yet("MachineState", why));
        }
        if !machine.is_off() {
            if !self.shutdowns.lock().is_overdue(id) && self.shut_down(&machine).await? {
                return Ok(Outcome::Begun(format!(
                    "{} {id} has {} s to shut down",
                    machine.noun,
                    self.shutdowns.lock().timeout.as_secs()
                )));
            }
            let request = self.cloud.power(&machine, Power::Off);
            match change("turn off machine", request).await {
                Ok(()) | Err(CloudError::NotFound(_)) => {}
                Err(error) => return Err(error),
            }
        }
        self.delete(Object::Machine(&machine)).await?;
        self.shutdowns.lock().by_machine.remove(id);
        Ok(Outcome::Done)
    }

    /// Asks a machine to shut down. Returns false if the cloud cannot do that.
    async fn shut_down(&self, machine: &CloudMachine) -> CloudResult<bool> {
        let request = self.cloud.power(machine, Power::ShutDown);
        match change("shut down machine", request).await {
            Err(error) if error.is_lasting() => Ok(false),
            Err(error @ (CloudError::NotSent(_) | CloudError::Unreachable(_))) => Err(error),
            // The time also runs after an error, so that repeated errors cannot stop a repair.
            result => {
                self.shutdowns.lock().record(&machine.id, result.is_ok());
                result.map(|()| true)
            }
        }
    }
}
