//! Runs the provider conformance tests with a cloud in memory that is as unlike EC2 as [`Cloud`]
//! allows. It restricts labels as Kubernetes does, has unique names and no tokens, forgets deleted
//! machines, accepts an IP address or a volume twice, and refuses creations that took effect.

mod faults;

use std::assert_matches;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use kit_conformance::CloudWorld;
use kit_graph::{Instance, Properties, Value};
use kit_model::{
    Action, Address, Authority, BootInstant, Call, CallId, ClusterUid, MachineState, Outcome,
    Provider,
};
use kit_provider::labels::Labels;
use kit_provider::{
    Cloud, CloudError, CloudMachine, CloudProvider, CloudResource, CloudResult, CloudVolume,
    Launch, NewObject, NewVolume, Object, Power, Scope,
};
use parking_lot::Mutex;

/// The shortest limit that [`Cloud::max_label_length`] allows.
const MAX_LABEL_LENGTH: usize = 36;

/// Objects of one kind, by name.
type Table<T> = Mutex<BTreeMap<String, T>>;

/// Clones are clients of the same cloud.
#[derive(Default, Clone)]
struct StrictCloud(Arc<State>);

impl std::ops::Deref for StrictCloud {
    type Target = State;

    fn deref(&self) -> &State {
        &self.0
    }
}

#[derive(Default)]
struct State {
    network: faults::Network,
    claims: Table<Labels>,
    resources: Table<CloudResource>,
    volumes: Table<CloudVolume>,
    machines: Table<CloudMachine>,
    next_id: AtomicU32,
}

fn create<T>(table: &Table<T>, name: &str, labels: &Labels, object: T) -> CloudResult {
    for (label, value) in labels {
        let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
        assert!(
            value.len() <= MAX_LABEL_LENGTH && value.chars().all(is_allowed),
            "the label {label} has the value {value}"
        );
    }
    let mut table = table.lock();
    if table.contains_key(name) {
        return Err(CloudError::conflict("NameInUse", format!("{name} exists")));
    }
    table.insert(name.to_owned(), object);
    Ok(())
}

fn list<T: Clone>(table: &Table<T>) -> CloudResult<Vec<T>> {
    Ok(table.lock().values().cloned().collect())
}

fn remove<T>(table: &Table<T>, name: &str) -> CloudResult {
    let object = table.lock().remove(name);
    object.map(drop).ok_or_else(|| not_found(name))
}

fn not_found(name: &str) -> CloudError {
    CloudError::NotFound(format!("{name} does not exist"))
}

/// The answer to a creation that has taken effect.
fn late_refusal() -> CloudResult {
    Err(CloudError::not_yet("Busy", "try again later"))
}

impl StrictCloud {
    async fn change_machine(
        &self,
        machine: &CloudMachine,
        change: impl FnOnce(&mut CloudMachine) + Send + 'static,
    ) -> CloudResult {
        let machine = machine.clone();
        self.send(move |state| {
            let mut machines = state.machines.lock();
            let current = machines
                .values_mut()
                .find(|current| current.id == machine.id);
            current.map(change).ok_or_else(|| not_found(&machine.name))
        })
        .await
    }
}

/// Requests yield, so that concurrent calls interleave.
#[async_trait]
impl Cloud for StrictCloud {
    async fn claim(&self, cluster: &str) -> CloudResult<Option<Labels>> {
        Ok(self.claims.lock().get(cluster).cloned())
    }

    async fn create_claim(&self, cluster: &str, labels: &Labels) -> CloudResult {
        create(&self.claims, cluster, labels, labels.clone())?;
        late_refusal()
    }

    async fn machines(&self, _scope: Scope<'_>) -> CloudResult<Vec<CloudMachine>> {
        self.send(|state| list(&state.machines)).await
    }

    async fn volumes(&self, _uid: &ClusterUid) -> CloudResult<Vec<CloudVolume>> {
        self.send(|state| list(&state.volumes)).await
    }

    async fn resources(&self, _uid: &ClusterUid) -> CloudResult<Vec<CloudResource>> {
        list(&self.resources)
    }

    async fn create_resource(&self, new: &NewObject, _resource: &Instance) -> CloudResult {
        let resource = CloudResource {
            name: new.name.as_str().into(),
            id: new.name.clone(),
            labels: new.labels.clone(),
            load_balancer: None,
            subnet: "10.0.0.0/24".parse().ok(),
            is_ready: true,
        };
        create(&self.resources, &new.name, &new.labels, resource)?;
        late_refusal()
    }

    async fn create_volume(&self, volume: &NewVolume<'_>) -> CloudResult {
        let NewObject { name, labels, .. } = volume.object.clone();
        let volume = CloudVolume {
            id: name.as_str().into(),
            labels: labels.clone(),
            bytes: None,
            zone: None,
            created: None,
            snapshots: Vec::new(),
            state: None,
        };
        self.send(move |state| create(&state.volumes, &name, &labels, volume))
            .await
    }

    async fn set_flag(&self, volume: &CloudVolume, flag: &str, is_set: bool) -> CloudResult {
        let (name, flag) = (volume.id.to_string(), flag.to_owned());
        self.send(move |state| {
            let mut volumes = state.volumes.lock();
            let volume = volumes.get_mut(&name).ok_or_else(|| not_found(&name))?;
            volume.labels.insert(flag, is_set.to_string());
            Ok(())
        })
        .await
    }

    async fn create_machine(&self, launch: &Launch<'_>) -> CloudResult {
        let NewObject { name, labels, .. } = launch.object.clone();
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let machine = CloudMachine {
            id: id.to_string().as_str().into(),
            name: name.clone(),
            noun: "server",
            labels: labels.clone(),
            state: MachineState::Stopped,
            has_run: false,
            ips: Vec::new(),
            volumes: Vec::new(),
            networks: Vec::new(),
            public_ip: None,
            type_name: None,
            created: None,
            end: None,
        };
        self.send(move |state| create(&state.machines, &name, &labels, machine))
            .await?;
        late_refusal()
    }

    async fn prepare_machine(&self, machine: &CloudMachine, launch: &Launch<'_>) -> CloudResult {
        let (ip, volume) = (launch.ip, launch.volume.map(|volume| volume.id.clone()));
        let prepare = move |machine: &mut CloudMachine| {
            machine.ips = vec![ip];
            machine.volumes = Vec::from_iter(volume);
        };
        self.change_machine(machine, prepare).await
    }

    async fn power(&self, machine: &CloudMachine, power: Power) -> CloudResult {
        let switch = move |machine: &mut CloudMachine| {
            machine.has_run |= power == Power::Start;
            machine.state = match power {
                Power::Start | Power::Reboot => MachineState::Running,
                // Its machines hang.
                Power::ShutDown => machine.state,
                Power::Off => MachineState::Stopped,
            };
        };
        self.change_machine(machine, switch).await
    }

    async fn delete(&self, object: Object<'_>) -> CloudResult {
        match object {
            Object::Claim(cluster, _) => remove(&self.claims, cluster),
            Object::Resource(resource) => remove(&self.resources, &resource.id),
            Object::Volume(volume) => remove(&self.volumes, volume.id.as_str()),
            Object::Machine(machine) => {
                let machine = machine.clone();
                self.send(move |state| {
                    let mut machines = state.machines.lock();
                    let current = machines.get(&machine.name);
                    match current.filter(|it| it.id == machine.id).map(|it| it.state) {
                        None => return Err(not_found(&machine.name)),
                        Some(MachineState::Running) => {
                            return Err(CloudError::not_yet("Running", "the server runs"));
                        }
                        Some(_) => machines.remove(&machine.name),
                    };
                    Ok(())
                })
                .await
            }
        }
    }

    fn max_label_length(&self) -> Option<usize> {
        Some(MAX_LABEL_LENGTH)
    }
}

struct World(Arc<dyn Provider>);

fn instance(kind: &str, properties: Properties) -> Arc<Instance> {
    let kind = kind.to_owned();
    Arc::new(Instance { kind, properties })
}

impl World {
    async fn new() -> Self {
        Self::on(StrictCloud::default()).await
    }

    async fn on(cloud: StrictCloud) -> Self {
        let world = Self(CloudProvider::for_operator("test", cloud).provider);
        world
            .create_resource("net".into(), world.resource().1)
            .await;
        world
    }
}

#[async_trait]
impl CloudWorld for World {
    fn provider(&self) -> &dyn Provider {
        &*self.0
    }

    fn cluster(&self) -> String {
        "a-name-that-is-longer-than-the-limit-of-labels".to_owned()
    }

    fn uid(&self) -> ClusterUid {
        // Each object has this label, and the cloud accepts it only encoded.
        ClusterUid::new("clusters/1")
    }

    fn resource(&self) -> (Address, Arc<Instance>) {
        let network = instance("strict.Network", Properties::new());
        ("networks[\"other\"]".into(), network)
    }

    fn machine(&self) -> Arc<Instance> {
        let network = ("network".to_owned(), Value::Ref("net".to_owned()));
        instance("strict.Machine", Properties::from_iter([network]))
    }

    fn volume(&self) -> Arc<Properties> {
        Arc::default()
    }

    fn ip(&self, number: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, 10 + number])
    }

    async fn pass(&self, _duration: Duration) {}

    fn timeout(&self) -> Duration {
        Duration::ZERO
    }
}

kit_conformance::provider_promises!(World::new().await);

#[tokio::test]
async fn power_is_cut_only_after_the_timeout_and_within_a_lease() {
    let world = World::new().await;
    kit_conformance::provider::new_machine_runs_with_its_tags(&world).await;
    let (provider, uid) = (world.provider(), world.uid());
    let machines = async || provider.list(&uid, &[]).await.unwrap().machines;
    let call = Call {
        id: CallId(0),
        address: "contract.a".into(),
        authority: Authority::Operator,
        not_after: BootInstant::MAX,
        action: Action::TerminateMachine {
            machine: machines().await[0].id.clone(),
        },
    };
    let send = async || provider.send(&uid, &call, &|| Ok(())).await;
    let send_late = async || {
        provider
            .send(&uid, &call, &|| Err(kit_model::Refusal::Expired))
            .await
    };

    provider.set_shutdown_timeout(Duration::from_mins(1));
    assert_matches!(send_late().await, Outcome::NotSent(_));
    assert_matches!(send().await, Outcome::Begun(_));
    assert_matches!(send().await, Outcome::Refused(_));
    assert_eq!(machines().await[0].state, MachineState::ShuttingDown);

    provider.set_shutdown_timeout(Duration::ZERO);
    assert_matches!(send_late().await, Outcome::NotSent(_));
    assert_eq!(machines().await[0].state, MachineState::Running);
    assert_eq!(send().await, Outcome::Done);
    assert_eq!(machines().await, []);
}
