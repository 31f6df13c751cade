//! The adapter under random faults. Several processes send overlapping calls, as a leader and its
//! predecessors do. Each request of a call may be lost, lose its reply, or arrive much later, and
//! each lease may end between two of them. `KIT_SCHEDULES` sets the number of schedules.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use kit_conformance::CloudWorld as _;
use kit_model::{
    Action, Authority, BootInstant, Call, CallId, Generation, MachineRequest, MachineState,
    Outcome, Token,
};
use kit_provider::{CloudError, CloudResult};
use parking_lot::Mutex;
use serde_json::json;

use super::{State, StrictCloud, World};

/// Two members with volumes, and two slots whose IP addresses the adapter chooses.
const ADDRESSES: [&str; 4] = ["db.a", "db.b", "web.1", "web.2"];

/// Generation of the machines that are only reserved.
const RESERVED: u64 = 9;

type LateRequest = Box<dyn FnOnce(&State) + Send>;

/// The way to the cloud. It has no faults without a generator.
#[derive(Default)]
pub(crate) struct Network {
    random: Mutex<Option<Rng>>,
    late: Mutex<Vec<LateRequest>>,
}

impl Network {
    /// Returns a number below `limit`, or 0 without faults.
    fn draw(&self, limit: usize) -> usize {
        self.random
            .lock()
            .as_mut()
            .map_or(0, |random| random.usize(..limit))
    }

    async fn delay(&self) {
        for _ in 0..=self.draw(4).pow(3) {
            tokio::task::yield_now().await;
        }
    }
}

impl State {
    pub(crate) async fn send<T>(
        &self,
        request: impl FnOnce(&Self) -> CloudResult<T> + Send + 'static,
    ) -> CloudResult<T> {
        let network = &self.network;
        network.delay().await;
        if network.draw(12) == 1 {
            self.deliver_late_request();
        }
        let reply = match network.draw(20) {
            1 => None,
            2 => {
                drop(request(self));
                None
            }
            3 | 4 => {
                network
                    .late
                    .lock()
                    .push(Box::new(|state| drop(request(state))));
                None
            }
            _ => Some(request(self)),
        };
        if network.random.lock().is_some() {
            self.check_invariants();
        }
        network.delay().await;
        reply.unwrap_or_else(|| Err(CloudError::unknown("no reply")))
    }

    /// Returns false if no request is on its way.
    fn deliver_late_request(&self) -> bool {
        let mut late = self.network.late.lock();
        if late.is_empty() {
            return false;
        }
        let index = self.network.draw(late.len());
        late.swap_remove(index)(self);
        self.check_invariants();
        true
    }

    fn check_invariants(&self) {
        let mut taken = BTreeSet::new();
        let mut take = |what: String| assert!(taken.insert(what.clone()), "{what} is used twice");
        for machine in self
            .machines
            .lock()
            .values()
            .filter(|machine| machine.has_run)
        {
            let address = &machine.labels["kit.address"];
            assert_ne!(
                machine.labels["kit.generation"],
                RESERVED.to_string(),
                "a reserved machine has started"
            );
            take(format!("I5: {}", machine.ips[0]));
            if is_member(address) {
                take(format!("I4: {address}"));
                take(format!("I3: {}", machine.volumes[0]));
            }
        }
        for volume in self
            .volumes
            .lock()
            .values()
            .filter(|volume| volume.is_in_use())
        {
            take(format!("the volume of {}", volume.labels["kit.address"]));
        }
    }
}

fn is_member(address: &str) -> bool {
    address.starts_with("db.")
}

impl World {
    fn request(&self, address: &str, generation: u64) -> Arc<MachineRequest> {
        let ip = is_member(address).then(|| self.ip(u8::from(address == "db.a")));
        let token = Token::of_generation(&self.uid(), &address.into(), Generation(generation));
        let request = json!({
            "address": address, "generation": generation, "token": token, "request": "r",
            "machine": self.machine(), "content": "c", "ip": ip,
            "boot": {
                "uid": self.uid(), "address": address, "generation": generation, "revision": "r",
                "manager": false, "manager_ips": [], "seed": false, "has_volume": ip.is_some(),
            },
        });
        serde_json::from_value(request).unwrap()
    }

    fn create_volume(&self, address: &str, generation: u64) -> Action {
        let (address, generation) = (address.into(), Generation(generation));
        Action::CreateVolume {
            token: Token::of_volume(&self.uid(), &address, generation),
            address,
            generation,
            properties: self.volume(),
            machine: self.machine(),
            ip: None,
            snapshot: None,
        }
    }

    async fn execute(&self, cloud: &StrictCloud, action: Action) -> Outcome {
        let call = Call {
            id: CallId(0),
            address: "any".into(),
            authority: Authority::Operator,
            not_after: BootInstant::MAX,
            action,
        };
        let lease = || match cloud.network.draw(16) {
            1 => Err(kit_model::Refusal::Expired),
            _ => Ok(()),
        };
        self.0.send(&self.uid(), &call, &lease).await
    }

    async fn send_random_calls(&self, cloud: &StrictCloud) {
        let draw = |limit| cloud.network.draw(limit);
        for _ in 0..16 {
            let (address, generation) = (ADDRESSES[draw(ADDRESSES.len())], draw(3) as u64);
            let machine = cloud
                .machines
                .lock()
                .values()
                .nth(draw(5))
                .map(|machine| machine.id.clone());
            let action = match (draw(8), machine) {
                (0, Some(machine)) => Action::TerminateMachine { machine },
                (1, Some(machine)) => Action::DiscardMachine { machine },
                (2 | 3, _) if is_member(address) => self.create_volume(address, generation),
                (4, _) if is_member(address) => {
                    Action::ReserveMachine(self.request(address, RESERVED))
                }
                _ => Action::CreateMachine(self.request(address, generation)),
            };
            self.execute(cloud, action).await;
        }
    }
}

async fn run_schedule(seed: u64) {
    let cloud = StrictCloud::default();
    let process = async || {
        let world = World::on(cloud.clone()).await;
        world.0.set_shutdown_timeout(Duration::ZERO);
        world
    };
    let (one, two, three) = (process().await, process().await, process().await);
    *cloud.network.random.lock() = Some(Rng::with_seed(seed));
    tokio::join!(
        one.send_random_calls(&cloud),
        two.send_random_calls(&cloud),
        three.send_random_calls(&cloud)
    );

    // A new leader gives each address a new machine. Requests that arrive afterwards do no harm (I19).
    *cloud.network.random.lock() = None;
    let list = async || one.0.list(&one.uid(), &[]).await.unwrap();
    for _ in ["shut down", "delete"] {
        for machine in list().await.machines {
            one.execute(
                &cloud,
                Action::TerminateMachine {
                    machine: machine.id,
                },
            )
            .await;
        }
    }
    for address in ADDRESSES {
        if is_member(address) && list().await.volume_of(&address.into()).is_none() {
            assert_eq!(
                one.execute(&cloud, one.create_volume(address, 5)).await,
                Outcome::Done
            );
        }
        assert_eq!(
            one.execute(&cloud, Action::CreateMachine(one.request(address, 5)))
                .await,
            Outcome::Done
        );
    }
    let before = list().await;
    while cloud.deliver_late_request() {}
    let after = list().await;
    assert_eq!(
        Vec::from_iter(after.machines.iter().map(|machine| machine.state)),
        [MachineState::Running; 4]
    );
    assert_eq!(
        (after.machines, after.volumes),
        (before.machines, before.volumes)
    );
}

#[tokio::test]
async fn lost_and_late_requests_violate_no_invariant() {
    let schedules = std::env::var("KIT_SCHEDULES").map_or(300, |count| count.parse().unwrap());
    for seed in 0..schedules {
        assert!(
            tokio::spawn(run_schedule(seed)).await.is_ok(),
            "seed {seed}"
        );
    }
}
