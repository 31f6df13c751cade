//! Clusters on the simulated cloud. Each has a directory that the processes of this machine share.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use kit_controller::{Context, spec_of};
use kit_graph::Graph;
use kit_model::{
    Address, BootDocument, BootReport, Host, HostState, Kitc, MachineState, Policy, millis,
};
use kit_sim::{CloudFault, Engine, Sender, SimCloud, SimFile, SimFileError, SimSettings};
use kit_system::clock::{Clock as _, SystemClock};
use kit_system::{OperatorError, ResultExt as _, atomic_file, codes, private_directory, random};

use super::Endpoints;
use crate::{Clusters, Operator, Result};

/// Maximum speed of a simulated cloud, compared to a real one. A lease must still last much longer
/// than writing a file.
pub const MAX_PACE: u32 = 20;

/// The provider's type in a graph.
const PROVIDER: &str = "sim.Provider";

/// File in a cluster's directory with its simulated cloud.
const CLOUD_FILE: &str = "cloud.json";

/// A cluster on the simulated cloud.
#[derive(Clone)]
pub struct SimulatedCloud {
    cluster: String,
    directory: PathBuf,
    pub(super) file: SimFile,
    pub(super) policy: Policy,
}

/// True if clusters on the provider with this type are simulated.
#[must_use]
pub fn is_simulated(provider: &str) -> bool {
    provider == PROVIDER
}

/// Returns the name of a cluster for people: `shop`, or `shop (simulated)`.
#[must_use]
pub fn cluster_title(name: &str, is_simulated: bool) -> String {
    match is_simulated {
        true => format!("{name} (simulated)"),
        false => name.to_owned(),
    }
}

impl Operator {
    /// True if the cluster has no real machines.
    #[must_use]
    pub fn is_simulated(&self) -> bool {
        self.route() == crate::Route::Simulated
    }

    /// Returns the [`cluster_title`].
    #[must_use]
    pub fn title(&self) -> String {
        cluster_title(self.cluster(), self.is_simulated())
    }
}

fn pace_in(directory: &Path) -> Result<u32> {
    let path = directory.join("pace");

    match atomic_file::read_json(&path, 16)
        .at_path(&path)?
        .unwrap_or(1)
    {
        pace @ 1..=MAX_PACE => Ok(pace),
        _ => Err(format!("expected a number from 1 to {MAX_PACE}")).at_path(&path),
    }
}

/// Returns the default policy with shorter times.
fn policy_at(pace: u32) -> Policy {
    let mut policy = Policy::default();
    let pace = u64::from(pace);
    for time in [
        &mut policy.lease_duration,
        &mut policy.lease_margin,
        &mut policy.takeover_wait,
        &mut policy.standby_every,
        &mut policy.observe_every,
        &mut policy.idle_every,
        &mut policy.absence_interval,
        &mut policy.settle_time,
        &mut policy.after_election,
        &mut policy.stable_for,
        &mut policy.report_timeout,
        &mut policy.reset_failures_after,
        &mut policy.join_timeout,
        &mut policy.reboot_timeout,
        &mut policy.recovery_after,
        &mut policy.recovery_stagger,
        &mut policy.backoff,
        &mut policy.backoff_max,
    ] {
        *time = Duration::from_millis((millis(*time) / pace).max(1));
    }
    policy
}

fn unusable(error: SimFileError) -> OperatorError {
    let code = if matches!(error, SimFileError::Missing(_)) {
        codes::NO_CLUSTER
    } else {
        codes::STATE_UNREADABLE
    };
    OperatorError::from_source(code, error)
}

impl Clusters<'_> {
    /// True if the cluster has a simulated cloud.
    pub(super) fn has_cloud(&self, cluster: &str) -> bool {
        self.directory_of(cluster).join(CLOUD_FILE).is_file()
    }

    /// Checks that the simulated cloud of `cluster` can have this speed. Changes nothing.
    ///
    /// # Errors
    /// If the cloud exists with another speed.
    pub fn check_pace(&self, cluster: &str, pace: u32) -> Result<()> {
        if self.has_cloud(cluster)
            && let known = pace_in(&self.directory_of(cluster))?
            && known != pace
        {
            let why = format!("the simulated cloud of {cluster} already has --pace {known}");
            return Err(OperatorError::new(codes::SIM_REFUSED, why)
                .with_help("the pace cannot be changed later; leave out `--pace`"));
        }
        Ok(())
    }

    /// Sets the speed of the simulated cloud of `cluster` and its controllers, compared to a real
    /// one. Only possible before it is created: controllers with different lease times would not be
    /// safe.
    ///
    /// # Errors
    /// If the cloud exists with another speed, or the directory cannot be written.
    pub fn set_pace(&self, cluster: &str, pace: u32) -> Result<()> {
        if self.has_cloud(cluster) {
            return self.check_pace(cluster, pace);
        }
        let directory = self.directory_of(cluster);
        let path = directory.join("pace");
        private_directory::create(&directory)
            .and_then(|()| {
                atomic_file::replace(&path, pace.clamp(1, MAX_PACE).to_string().as_bytes())
            })
            .at_path(&path)
    }

    /// Returns the cloud of `graph`. Creates a missing one.
    ///
    /// # Errors
    /// If the simulated cloud cannot be read or written.
    pub(super) fn create_cloud(&self, graph: &Graph) -> Result<SimulatedCloud> {
        let directory = self.directory_of(&graph.cluster.name);
        let mut settings = SimSettings::from_provider(&graph.cluster.provider)
            .context(codes::CANNOT_APPLY, PROVIDER)?;
        if let Ok(spec) = kit_model::Spec::from_graph(graph) {
            settings.ticket_lifetime = spec.ticket_lifetime(settings.ticket_lifetime);
        }
        let pace = pace_in(&directory)?;
        settings.speed_up(pace);
        let seed = random::bytes()
            .map(u64::from_le_bytes)
            .context(codes::STATE_UNREADABLE, "cannot get a random seed")?;
        private_directory::create(&directory).at_path(&directory)?;
        SimFile::open(&directory, settings, seed, Arc::new(|| SystemClock.now()))
            .map_err(unusable)?;
        self.load_cloud(&graph.cluster.name)
    }

    /// Returns the cloud of an existing simulated cluster.
    ///
    /// # Errors
    /// If the simulated cloud cannot be read.
    pub(super) fn load_cloud(&self, name: &str) -> Result<SimulatedCloud> {
        let directory = self.directory_of(name);
        let pace = pace_in(&directory)?;
        let file =
            SimFile::open_existing(&directory, Arc::new(|| SystemClock.now())).map_err(unusable)?;
        Ok(SimulatedCloud {
            cluster: name.to_owned(),
            directory,
            file,
            policy: policy_at(pace),
        })
    }
}

impl SimulatedCloud {
    /// Returns the operations on its cluster.
    #[must_use]
    pub fn operator(&self) -> Operator {
        let (provider, endpoints) = (
            self.file.provider(Sender::Operator),
            Endpoints::Simulated(self.clone()),
        );
        Operator::new(
            &self.cluster,
            self.directory.clone(),
            Arc::new(provider),
            endpoints,
        )
    }

    pub(super) fn context_of(&self, member: &Address) -> Context {
        let on_member = Arc::new(self.file.on_member(member.clone()));
        Context {
            cluster: self.cluster.clone(),
            provider: Arc::new(self.file.provider(Sender::Member(member.clone()))),
            detector: Arc::clone(&on_member) as _,
            swarm: Arc::clone(&on_member) as _,
            store: on_member,
            host: Arc::new(SimulatedHost {
                file: self.file.clone(),
                member: member.clone(),
            }),
            clock: Arc::new(SystemClock),
        }
    }
}

/// The simulated machine of a controller.
struct SimulatedHost {
    file: SimFile,
    member: Address,
}

#[async_trait]
impl Host for SimulatedHost {
    async fn state(&self) -> HostState {
        let state = self
            .file
            .with(|cloud| match cloud.newest_machine(&self.member) {
                Some(machine) if machine.runs() => HostState::Running(machine.boot_id()),
                Some(machine) if machine.frozen => HostState::Frozen,
                _ => HostState::Down("no simulated machine is running".to_owned()),
            });
        state.unwrap_or_else(|error| HostState::Down(error.to_string()))
    }

    async fn boot_document(&self) -> Option<BootDocument> {
        let read = |cloud: &mut SimCloud| {
            Some(BootDocument::clone(
                &cloud.newest_machine(&self.member)?.boot,
            ))
        };
        self.file.with(read).ok()?
    }

    async fn boot_reports(&self) -> Vec<(Address, BootReport)> {
        let reports = self.file.with(|cloud| {
            let reports = cloud.boot_reports(&self.member);
            // The simulated machines of ensembles follow the orders of this leader, as real
            // ones do through its join service.
            if reports
                .iter()
                .any(|(_, report)| matches!(report, BootReport::Ensemble(_)))
                && let Ok(Some(state)) = cloud.cluster_state(&self.member)
                && let Some(bytes) = cloud.committed_revision()
                && let Ok(spec) = spec_of(&bytes, &state.value.revision)
            {
                cloud.order_ensembles(&kit_planner::memberships(&state.value, &spec, &reports));
            }
            reports
        });
        reports.unwrap_or_default()
    }
}

impl SimulatedCloud {
    /// Reads or changes the simulated cloud.
    fn with_cloud<T>(&self, access: impl FnOnce(&mut SimCloud) -> T) -> Result<T> {
        self.file.with(access).map_err(unusable)
    }

    /// Returns the member or slot in `text`, or the Swarm leader for `leader`.
    fn resolve_address(&self, text: &str) -> Result<Address> {
        if text != "leader" {
            return Ok(Address::from(text));
        }
        self.with_cloud(|cloud| cloud.leader())?
            .ok_or("the simulated Swarm has no leader")
            .with_code(codes::SIM_REFUSED)
    }

    fn inflict(&self, fault: &CloudFault) -> Result<()> {
        self.with_cloud(|cloud| cloud.inject(fault))?
            .map_err(|error| {
                OperatorError::new(codes::SIM_REFUSED, error).with_help(format!(
                    "`{}` shows the simulated machines",
                    Kitc::SimulatedStatus
                ))
            })
    }

    /// Applies a fault to the member or slot in `text`, and returns its address.
    ///
    /// # Errors
    /// If the machine does not exist, or its state does not allow this fault.
    pub fn inject(&self, text: &str, fault: impl FnOnce(Address) -> CloudFault) -> Result<Address> {
        let address = self.resolve_address(text)?;
        self.inflict(&fault(address.clone()))?;
        Ok(address)
    }

    /// Applies a fault to an IP address, or to that of a member or slot.
    ///
    /// # Errors
    /// If it has no IP address, or the address does not allow this fault.
    pub fn inject_at_ip(
        &self,
        text: &str,
        fault: impl FnOnce(IpAddr) -> CloudFault,
    ) -> Result<IpAddr> {
        let ip = match text.parse() {
            Ok(ip) => ip,
            Err(_) => {
                let address = self.resolve_address(text)?;
                self.with_cloud(|cloud| cloud.machines_at(&address).last()?.ip)?
                    .ok_or(format!(
                        "no simulated machine of {address} has an IP address"
                    ))
                    .with_code(codes::SIM_REFUSED)?
            }
        };
        self.inflict(&fault(ip))?;
        Ok(ip)
    }

    /// Describes the simulated cloud for the operator. Includes terminated machines only with
    /// `all`.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn truth(&self, all: bool) -> Result<Vec<String>> {
        self.with_cloud(|cloud| truth_of(cloud, all))
    }

    /// Returns the moves of the committed revision, also while the Swarm has no leader.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn moves(&self) -> Result<kit_graph::Moves> {
        let bytes = self.with_cloud(|cloud| cloud.committed_revision());
        let graph = bytes?.and_then(|it| Graph::from_bytes(&it).ok());
        Ok(graph.map(|graph| graph.moves()).unwrap_or_default())
    }

    /// Returns all addresses that a machine or volume in the simulated cloud ever had.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn addresses(&self) -> Result<std::collections::BTreeSet<Address>> {
        self.with_cloud(|cloud| {
            let machines = cloud
                .machines()
                .map(|machine| machine.ownership.address.clone());
            let volumes = cloud
                .volumes()
                .map(|volume| volume.ownership.address.clone());
            machines.chain(volumes).collect()
        })
    }
}

fn truth_of(cloud: &SimCloud, all: bool) -> Vec<String> {
    let mut lines = Vec::new();
    let leader = cloud
        .leader()
        .map_or_else(|| "none".to_owned(), |leader| leader.to_string());
    let voters = cloud.voters();
    let healthy = voters.iter().filter(|voter| voter.healthy).count();
    lines.push(format!(
        "leader: {leader}; managers: {healthy} of {} ready, {} needed",
        voters.len(),
        cloud.majority()
    ));
    let mut gone = 0;
    for machine in cloud.machines() {
        if machine.state.is_terminal() && !all {
            gone += 1;
            continue;
        }
        let state = kit_planner::machine_state(machine.state);
        let ip = machine
            .ip
            .map_or_else(|| "-".to_owned(), |ip| ip.to_string());
        let mut line = format!(
            "{:<14} {:<16} {} {state}",
            machine.ownership.address.as_str(),
            ip,
            machine.id
        );
        if machine.frozen {
            line.push_str(", frozen");
        }
        if machine.is_cut_off() {
            line.push_str(", cut off");
        }
        if machine.state == MachineState::Running {
            line.push_str(match machine.engine {
                Engine::Up => ", Docker running",
                Engine::Off => ", Docker starting",
                Engine::Dead => ", Docker failed",
            });
        }
        lines.push(line);
    }
    if gone > 0 {
        lines.push(format!("{gone} terminated machines (shown with --all)"));
    }
    for volume in cloud.volumes() {
        let holder = cloud.holder_of(volume).map_or_else(
            || "not attached".to_owned(),
            |holder| format!("attached to {holder}"),
        );
        lines.push(format!(
            "{:<14} {} {holder}",
            volume.ownership.address.as_str(),
            volume.id
        ));
    }
    lines
}
