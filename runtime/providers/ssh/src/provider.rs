//! Listing of hosts, and the planner's requests to them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use futures_util::future::join_all;
use kit_agent::HOST_RECORD;
use kit_graph::{Secrets, Value};
use kit_model::{
    Action, Address, Admission, Attachment, Call, CallError, ClusterClaim, ClusterUid, ContentHash,
    ErrorClass, Generation, HostPlan, HostProblem, Hosts, Inventory, Kitc, Machine, MachineId,
    MachineRequest, MachineState, Outcome, OwnershipTags, Provider, ProviderError, Spec, StepLog,
    Token, Volume, VolumeId, VolumeState,
};
use kit_system::clock::{Clock as _, SystemClock};
use kit_system::ssh::{InvalidLogin, SshLogin};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::agent::{self, HOST_LIST};
use super::connection::{Connection, KeptLogin, Route, Session};
use super::enroll::HostComparison;
use super::error::HostError;
use super::host_list::{HostEntry, HostList};
use super::protocol::{Change, HostRecord, NewMachine, Report, Request, VolumeTags, refusal};
use super::shared_reports::share_reports;

/// Errors of OpenSSH for a server that runs.
const REFUSED_LOGIN: [&str; 2] = ["Host key verification failed", "Permission denied ("];

/// Answers of hosts by IP address. `None` for a host that is not enrolled.
pub(super) type Reports = BTreeMap<IpAddr, Result<Option<Report>, NoReport>>;

/// Reason why a host has not reported. Managers of all versions exchange it as a JSON string.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize, thiserror::Error)]
#[error("{0}")]
#[serde(transparent)]
pub(super) struct NoReport(pub(super) String);

impl NoReport {
    /// True if the host runs, but the login has failed.
    fn is_refused_login(&self) -> bool {
        REFUSED_LOGIN.iter().any(|text| self.0.contains(text))
    }
}

impl From<HostError> for NoReport {
    fn from(error: HostError) -> Self {
        Self(error.to_string())
    }
}

/// Host in a cluster's file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Target {
    pub(super) address: Address,
    pub(super) login: SshLogin,
    pub(super) is_manager: bool,
}

/// Returns the hosts of a revision.
pub(super) fn targets_of(spec: &Spec) -> Result<BTreeMap<IpAddr, Target>, InvalidLogin> {
    let mut targets = BTreeMap::new();
    for member in spec.members.values() {
        let Some(ip) = member.ip else { continue };
        let is_manager = spec.leader.as_ref() == Some(&member.group);
        let login = SshLogin::of_host(member, ip)?;
        targets.insert(
            ip,
            Target {
                address: member.address.clone(),
                login,
                is_manager,
            },
        );
    }
    Ok(targets)
}

/// Login that an operator has chosen.
pub(super) struct Via {
    pub(super) login: SshLogin,
    /// IP address of its host, if that is known.
    pub(super) ip: Option<IpAddr>,
}

/// Hosts of one cluster.
pub(crate) struct SshProvider {
    pub(super) cluster: String,
    /// IP address of this machine and path of its boot document, if it is a manager. It then logs
    /// in with its own key.
    manager: Option<(IpAddr, PathBuf)>,
    /// Hosts that the operator's file names.
    pub(super) targets: Mutex<BTreeMap<IpAddr, Target>>,
    /// The operator's own login, from `--via`. Its user counts for all hosts.
    pub(super) via: Option<Via>,
    /// True if listings are only displayed, so that a manager may answer for the other hosts.
    is_for_display: AtomicBool,
    /// The newest list so far.
    list: Mutex<Option<HostList>>,
    connections: Mutex<BTreeMap<IpAddr, Arc<Connection>>>,
    /// Logins to new hosts, whose checks and enrollment are a dozen commands.
    shared_logins: Mutex<Vec<(SshLogin, KeptLogin)>>,
    /// The comparison of the last plan.
    pub(super) planned: Mutex<Option<HostComparison>>,
    /// The revision and the secrets that a new cluster starts with.
    pub(super) first_revision: Mutex<Option<Arc<[u8]>>>,
    pub(super) first_secrets: Mutex<Secrets>,
}

pub(super) fn error(error: impl ToString) -> ProviderError {
    ProviderError::new("", error.to_string())
}

/// Returns the refusal of a call that may succeed later.
fn not_yet(why: impl ToString) -> CallError {
    refusal(ErrorClass::NotYet, why)
}

impl SshProvider {
    /// Returns the provider for an operator whose file has these hosts.
    pub(super) fn new(cluster: &str, targets: BTreeMap<IpAddr, Target>) -> Self {
        Self {
            cluster: cluster.to_owned(),
            manager: None,
            targets: targets.into(),
            via: None,
            is_for_display: false.into(),
            list: None.into(),
            connections: Mutex::default(),
            shared_logins: Mutex::default(),
            planned: None.into(),
            first_revision: None.into(),
            first_secrets: Mutex::default(),
        }
    }

    /// Returns the provider of the manager with the boot document at `document`.
    pub(crate) fn on_manager(document: &Path) -> Result<Self, HostError> {
        let record: Option<HostRecord> = agent::read(&document.with_file_name(HOST_RECORD))?;
        let own = record.ok_or(HostError::NotEnrolled)?.enrollment;
        let list = agent::read(&document.with_file_name(HOST_LIST))?.into();
        Ok(Self {
            manager: Some((own.ip, document.to_owned())),
            list,
            ..Self::new(&own.cluster, BTreeMap::new())
        })
    }

    pub(super) const fn is_on_manager(&self) -> bool {
        self.manager.is_some()
    }

    pub(super) fn known_list(&self) -> Option<HostList> {
        self.list.lock().clone()
    }

    fn listed_members(&self, is_wanted: fn(&HostEntry) -> bool) -> Vec<Address> {
        let list = self.known_list();
        let hosts = list.into_iter().flat_map(|list| list.hosts.into_values());
        hosts.filter(is_wanted).map(|host| host.address).collect()
    }

    pub(super) fn save_list(&self, list: Option<HostList>) {
        *self.list.lock() = list;
    }

    /// Returns the operator's login to a host: from the file, or else from the list, with the user
    /// of `--via`.
    pub(super) fn login(&self, ip: IpAddr) -> Result<SshLogin, HostError> {
        let (login, shared) = (self.separate_login(ip)?, self.shared_logins.lock());
        Ok(match shared.iter().find(|(known, _)| *known == login) {
            Some((_, kept)) => login.within(&kept.shared),
            None => login,
        })
    }

    /// Like [`Self::login`], and lets all later commands on that host share the login.
    pub(super) fn share_login(&self, ip: IpAddr) -> Result<SshLogin, HostError> {
        let login = self.separate_login(ip)?;
        // Without a directory, each command logs in.
        if self.login(ip)? == login
            && let Ok(kept) = KeptLogin::new()
        {
            self.shared_logins.lock().push((login, kept));
        }
        self.login(ip)
    }

    fn separate_login(&self, ip: IpAddr) -> Result<SshLogin, HostError> {
        let of_file = self
            .targets
            .lock()
            .get(&ip)
            .map(|target| target.login.clone());
        let listed = || Some(self.list.lock().as_ref()?.hosts.get(&ip)?.login.clone());
        let login = of_file.or_else(listed).ok_or(HostError::UnknownHost(ip))?;
        Ok(match &self.via {
            Some(via) if via.ip == Some(ip) => via.login.clone(),
            Some(via) => login.with_user(via.login.user())?,
            None => login,
        })
    }

    /// Returns the host of a member.
    pub(super) fn ip_of(&self, address: &Address) -> Result<IpAddr, HostError> {
        let listed = self
            .list
            .lock()
            .as_ref()
            .and_then(|list| Some(list.find(address)?.0));
        let of_file = || {
            self.targets
                .lock()
                .iter()
                .find(|(_, it)| it.address == *address)
                .map(|(ip, _)| *ip)
        };
        listed
            .or_else(of_file)
            .ok_or_else(|| HostError::NotSetUp(address.clone()))
    }

    /// True for a manager of the list. The file decides only for a host that the list lacks.
    pub(super) fn is_manager(&self, ip: IpAddr) -> bool {
        let listed = self
            .list
            .lock()
            .as_ref()
            .and_then(|list| Some(list.hosts.get(&ip)?.is_manager()));
        listed.unwrap_or_else(|| {
            self.targets
                .lock()
                .get(&ip)
                .is_some_and(|target| target.is_manager)
        })
    }

    fn route(&self, ip: IpAddr) -> Result<Route, HostError> {
        let listed = self
            .list
            .lock()
            .as_ref()
            .and_then(|list| list.hosts.get(&ip).cloned());
        Ok(match (&self.manager, listed) {
            (Some((own, document)), Some(host)) => Route::from_manager(document, *own, ip, &host)?,
            _ => Route::Operator(self.login(ip)?),
        })
    }

    pub(super) fn connection(&self, ip: IpAddr) -> Result<Arc<Connection>, HostError> {
        let (route, is_manager) = (self.route(ip)?, self.is_manager(ip));
        let mut connections = self.connections.lock();
        let known = connections
            .get(&ip)
            .filter(|known| known.route == route)
            .cloned();
        let connection = known.unwrap_or_else(|| Connection::new(route, is_manager));
        connections.insert(ip, Arc::clone(&connection));
        Ok(connection)
    }

    pub(super) fn has_connection(&self, ip: IpAddr) -> bool {
        self.connections.lock().contains_key(&ip)
    }

    /// Keeps an open connection for later requests to the host at `ip`.
    pub(super) fn keep_connection(&self, ip: IpAddr, connection: Arc<Connection>) {
        self.connections.lock().insert(ip, connection);
    }

    /// Asks hosts for their state, all at once.
    pub(super) async fn reports(&self, ips: impl IntoIterator<Item = IpAddr>) -> Reports {
        let report = async |ip| {
            let connection = self.connection(ip)?;
            let report = Arc::clone(&connection).report().await?;
            if let (Some(kept), Route::Operator(login)) =
                (connection.take_unused_login(), &connection.route)
            {
                self.shared_logins.lock().push((login.clone(), kept));
            }
            Ok::<_, HostError>(report)
        };
        let ask = async |ip| (ip, report(ip).await.map_err(NoReport::from));
        join_all(ips.into_iter().map(ask))
            .await
            .into_iter()
            .collect()
    }

    /// Returns the newest list among those of the managers, and their reports. Lists of workers
    /// never count.
    pub(super) async fn newest_list(&self) -> Result<(Option<HostList>, Reports), HostError> {
        let mut managers =
            BTreeSet::from_iter(self.known_list().iter().flat_map(HostList::managers));
        for (ip, target) in self.targets.lock().iter() {
            if target.is_manager {
                managers.insert(*ip);
            }
        }
        let reports = self.reports(managers).await;
        self.follow_list(&reports).await?;
        Ok((self.known_list(), reports))
    }

    /// Reads the list of a manager in `reports` if it is newer. Returns true if it was.
    pub(super) async fn follow_list(&self, reports: &Reports) -> Result<bool, HostError> {
        let known = self.known_list();

        let newer = reports
            .iter()
            .filter(|(ip, _)| self.is_manager(**ip))
            .filter_map(|(ip, report)| {
                let report = report.as_ref().ok()?.as_ref()?;
                let own = &report.record.enrollment;
                let is_ours = own.cluster == self.cluster
                    && known.as_ref().is_none_or(|list| list.uid == own.uid);
                let is_newer = report.list_version > known.as_ref().map_or(0, |list| list.version);
                (is_ours && own.is_manager && is_newer).then_some((report.list_version, *ip))
            });
        let Some((_, ip)) = newer.max() else {
            return Ok(false);
        };
        let list: Option<HostList> = self.connection(ip)?.read(Request::GetList).await?;
        let list = list.ok_or(HostError::NoListOn(ip))?;
        if let Some((own, _)) = &self.manager {
            // Its file `known_hosts` needs the new hosts.
            let change = Change::SetList(list.copy_for(*own));
            Route::Local.change(&list.uid, change).await?;
        }
        self.save_list(Some(list));
        Ok(true)
    }

    /// Returns the newest list, and the reports of all its hosts.
    pub(super) async fn observe(&self) -> Result<Option<(HostList, Reports)>, HostError> {
        if self.known_list().is_none() {
            self.newest_list().await?;
        }
        loop {
            let Some(list) = self.known_list() else {
                return Ok(None);
            };
            self.connections
                .lock()
                .retain(|ip, _| list.hosts.contains_key(ip) || self.manager.is_none());
            let reports = self.reports(list.hosts.keys().copied()).await;
            if !self.follow_list(&reports).await? {
                return Ok(Some((list, reports)));
            }
        }
    }

    /// Returns the errors of the logins of `manager` to the other hosts.
    pub(super) async fn login_errors_of(
        &self,
        manager: IpAddr,
    ) -> Result<BTreeMap<IpAddr, String>, HostError> {
        self.route(manager)?.request(&Request::CheckLogins).await
    }

    /// Checks that the managers that do not answer this process do not answer another manager
    /// either.
    pub(super) async fn check_lost_managers(&self) -> Result<(), HostError> {
        let Some((list, reports)) = self.observe().await? else {
            return Ok(());
        };
        let (answering, silent): (Vec<IpAddr>, Vec<IpAddr>) = list
            .managers()
            .into_iter()
            .partition(|ip| reports.get(ip).is_some_and(Result::is_ok));
        for manager in answering
            .into_iter()
            .filter(|ip| !silent.is_empty() && own_report(&list, *ip, &reports).is_some())
        {
            let errors = self.login_errors_of(manager).await?;
            if let Some((ip, Err(why))) = reports
                .iter()
                .find(|(ip, _)| silent.contains(ip) && !errors.contains_key(ip))
            {
                let (from, to) = (&list.hosts[&manager].address, &list.hosts[ip].address);
                return Err(HostError::Check(format!(
                    "{to} ({ip}) runs and answers {from}, but this computer cannot log in: {why}"
                )));
            }
        }
        Ok(())
    }

    /// Sends a change to the host at `ip`. The error names the host.
    pub(super) async fn change_host(
        &self,
        ip: IpAddr,
        uid: &ClusterUid,
        change: Change,
    ) -> Result<(), HostError> {
        self.route(ip)?
            .change(uid, change)
            .await
            .map_err(|error| HostError::OnHost(ip, Box::new(error)))
    }

    /// Sends the request of a call once, after the login and the check of the lease.
    async fn execute(
        &self,
        uid: &ClusterUid,
        call: &Call,
        admission: Admission<'_>,
    ) -> Result<Outcome, CallError> {
        let (ip, request) = self.request_of(uid, call).await?;
        // From now on, listings ask the host itself, so that they show the effect.
        let connection = self.connection(ip).map_err(not_yet)?;
        let mut session = Session::open(&connection.route, false)
            .await
            .map_err(not_yet)?
            .ok_or_else(|| not_yet(format!("Kit is not installed; run `{}`", Kitc::Apply)))?;
        if let Err(why) = admission() {
            return Ok(Outcome::NotSent(why.to_string()));
        }
        match session.send_request(&request).await {
            Ok(answer) => answer.map(|()| Outcome::Done),
            Err(why) => Ok(Outcome::Unknown(why.to_string())),
        }
    }

    /// Returns the host that executes a call, and its request.
    async fn request_of(
        &self,
        uid: &ClusterUid,
        call: &Call,
    ) -> Result<(IpAddr, Request), CallError> {
        let ip = self.ip_of(&call.address).map_err(not_yet)?;
        let change = match &call.action {
            Action::CreateVolume {
                generation,
                token,
                snapshot: None,
                ..
            } => Change::CreateVolume(VolumeTags {
                generation: *generation,
                token: token.clone(),
                formed: false,
            }),
            Action::MarkFormed { volume } => Change::MarkFormed(volume.clone()),
            Action::RetireVolume { volume } => Change::RetireVolume(volume.clone()),
            Action::CreateMachine(request) => {
                Change::CreateMachine(Box::new(self.new_machine(request)))
            }
            Action::StartMachine { machine } => Change::Start(machine.clone()),
            Action::TerminateMachine { machine } => Change::Terminate(machine.clone()),
            Action::RebootMachine { machine } if *machine == unreachable_machine(ip) => {
                let manager = self.running_manager().await;
                let manager = manager.ok_or_else(|| not_yet("no manager can run its `power`"))?;
                return Ok((manager, Request::RunPower { ip }));
            }
            Action::RebootMachine { machine } => Change::Reboot(machine.clone()),
            other => {
                return Err(refusal(
                    ErrorClass::Fatal,
                    format!("cannot {} on a host", other.verb()),
                ));
            }
        };
        Ok((ip, Request::Change(uid.clone(), Box::new(change))))
    }

    /// Returns this manager, or else one that answers.
    async fn running_manager(&self) -> Option<IpAddr> {
        if let Some((own, _)) = &self.manager {
            return Some(*own);
        }
        let reports = self.reports(self.known_list()?.managers()).await;
        reports
            .into_iter()
            .find(|(_, report)| matches!(report, Ok(Some(_))))
            .map(|(ip, _)| ip)
    }

    pub(super) fn new_machine(&self, request: &MachineRequest) -> NewMachine {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let secrets = Some(self.first_secrets.lock().clone()).filter(|secrets| !secrets.is_empty());
        let script = |name| {
            let field = request.machine.properties.get(name);
            field.filter(|it| matches!(it, Value::Script(_))).cloned()
        };
        let patches = request.boot.maintenance.is_some_and(|work| work.patch);
        NewMachine {
            boot: request.boot.clone(),
            token: request.token.clone(),
            content: request.content.clone(),
            setup: script("setup"),
            patch: script("patch").filter(|_| patches),
            revision: self
                .first_revision
                .lock()
                .as_deref()
                .filter(|_| request.boot.seed)
                .map(text),
            secrets: secrets
                .filter(|_| request.boot.seed)
                .map(|secrets| text(&secrets.to_json())),
        }
    }
}

/// Returns the ID that represents the machine of a host that does not answer.
fn unreachable_machine(ip: IpAddr) -> MachineId {
    MachineId::new(ip.to_string())
}

/// Returns the ID that represents the volume of a host that does not answer.
fn unreachable_volume(ip: IpAddr) -> VolumeId {
    VolumeId::new(format!("{ip}-disk"))
}

/// Returns the report of a host, if it is enrolled as the member that the list names.
pub(super) fn own_report<'r>(
    list: &HostList,
    ip: IpAddr,
    reports: &'r Reports,
) -> Option<&'r Report> {
    let report = reports.get(&ip)?.as_ref().ok()?.as_ref()?;
    let own = &report.record.enrollment;
    (own.uid == list.uid && own.address == list.hosts.get(&ip)?.address).then_some(report)
}

/// True if a manager has the state of the cluster's Swarm.
pub(super) fn is_formed(list: &HostList, reports: &Reports) -> bool {
    let is_formed = |ip| own_report(list, ip, reports).is_some_and(|it| it.record.is_formed());
    list.managers().into_iter().any(is_formed)
}

/// Returns the hosts that answered and have an older list.
pub(super) fn hosts_behind(list: &HostList, reports: &Reports) -> Vec<IpAddr> {
    let is_behind = |ip: &IpAddr| {
        own_report(list, *ip, reports).is_some_and(|it| it.list_version < list.version)
    };
    list.hosts.keys().copied().filter(is_behind).collect()
}

/// Converts the reports of hosts. Cluster, member and IP address come from the list, never from a
/// host. Hosts that do not answer are left out, unless they are `wanted`. Without any such address,
/// the managers are.
fn inventory_of(list: &HostList, reports: &Reports, wanted: &[IpAddr]) -> Inventory {
    let mut inventory = Inventory {
        complete: true,
        strong: true,
        self_reported: true,
        ..Inventory::default()
    };
    let is_formed = is_formed(list, reports);
    for (ip, host) in &list.hosts {
        if let Some(report) = own_report(list, *ip, reports) {
            add_report(&mut inventory, &list.uid, (*ip, host), report);
            continue;
        }
        // The Swarm may have been initialized there.
        inventory.complete &=
            is_formed || !host.is_manager() || reports.get(ip).is_some_and(Result::is_ok);
        let is_wanted = if wanted.is_empty() {
            host.is_manager()
        } else {
            wanted.contains(ip)
        };
        if !is_wanted {
            continue;
        }
        // A restart does not help a host that refuses the login, and would interrupt its setup.
        let (why, is_silent) = match reports.get(ip) {
            Some(Err(why)) if why.is_refused_login() => {
                (why.0.trim_end_matches('.').to_owned(), false)
            }
            Some(Err(why)) => (why.to_string(), true),
            _ => ("Kit is not installed on it".to_owned(), false),
        };
        let id = unreachable_machine(*ip);
        let ownership = OwnershipTags {
            uid: list.uid.clone(),
            address: host.address.clone(),
            generation: Generation(0),
            content: ContentHash::new(""),
            token: Token::new(""),
        };
        let formed = is_formed && host.is_manager();
        inventory.volumes.push(Volume {
            id: unreachable_volume(*ip),
            ownership: ownership.clone(),
            state: VolumeState::Unknown,
            formed,
        });
        inventory.machines.push(Machine {
            id: id.clone(),
            ownership,
            state: MachineState::Unknown,
            ip: Some(*ip),
        });
        inventory.problems.insert(
            id,
            HostProblem::Unreachable {
                why,
                has_power: is_silent && host.power.is_some(),
                is_running: !is_silent,
            },
        );
    }
    inventory
        .machines
        .sort_by(|one, other| one.id.cmp(&other.id));
    inventory
        .volumes
        .sort_by(|one, other| one.id.cmp(&other.id));
    inventory
}

fn add_report(
    inventory: &mut Inventory,
    uid: &ClusterUid,
    (ip, host): (IpAddr, &HostEntry),
    report: &Report,
) {
    let record = &report.record;
    let tags = |generation, token: &Token, content| OwnershipTags {
        uid: uid.clone(),
        address: host.address.clone(),
        generation,
        content,
        token: token.clone(),
    };
    if let Some(volume) = &record.volume {
        let holder = record.live_machine().map(|machine| Attachment {
            machine: machine.id(ip),
            attached: true,
        });
        inventory.volumes.push(Volume {
            id: volume.id(ip),
            ownership: tags(volume.generation, &volume.token, ContentHash::new("")),
            state: holder.map_or(VolumeState::Available, VolumeState::Held),
            formed: volume.formed && host.is_manager(),
        });
    }
    let Some(machine) = &record.machine else {
        return;
    };
    let state = match () {
        () if machine.is_terminated => MachineState::Terminated,
        () if report.is_started => MachineState::Running,
        () => MachineState::Stopped,
    };
    let id = machine.id(ip);
    let problem = report
        .problem
        .clone()
        .filter(|problem| !matches!(problem, HostProblem::Unreachable { .. }))
        .map(|problem| match problem {
            HostProblem::BootFailed(why) => {
                HostProblem::BootFailed(kit_model::plain_text(&why, usize::MAX))
            }
            other => other,
        });
    inventory
        .problems
        .extend(problem.map(|problem| (id.clone(), problem)));
    inventory
        .busy
        .extend(report.work.map(|work| (id.clone(), work)));
    let maintenance = report.maintenance.clone();
    inventory
        .maintenance
        .extend(maintenance.map(|maintenance| (id.clone(), maintenance)));
    let ownership = tags(machine.generation, &machine.token, machine.content.clone());
    inventory.machines.push(Machine {
        id,
        ownership,
        state,
        ip: Some(ip),
    });
}

#[async_trait]
impl Provider for SshProvider {
    async fn cluster_claim(&self, _cluster: &str) -> Result<Option<ClusterClaim>, ProviderError> {
        if let Some(list) = self.known_list() {
            return Ok(Some(ClusterClaim { uid: list.uid }));
        }
        let (list, reports) = self.newest_list().await.map_err(error)?;
        let failed = reports
            .iter()
            .filter_map(|(ip, report)| Some(format!("{ip}: {}", report.as_ref().err()?)));
        let failed: Vec<String> = failed.collect();
        match list {
            // A manager that does not answer may have the cluster.
            None if !failed.is_empty() => Err(error(format!(
                "cannot log in as root or with sudo: {}",
                failed.join("; ")
            ))),
            list => Ok(list.map(|list| ClusterClaim { uid: list.uid })),
        }
    }

    async fn claim_cluster(
        &self,
        _cluster: &str,
        _uid: ClusterUid,
    ) -> Result<ClusterClaim, ProviderError> {
        // The hosts got the cluster's ID when they were prepared.
        Err(error(
            "the hosts are not set up; run the same command again",
        ))
    }

    async fn release_cluster(
        &self,
        _cluster: &str,
        _uid: &ClusterUid,
    ) -> Result<(), ProviderError> {
        self.release(&|_| ()).await.map_err(error)
    }

    fn hosts(&self) -> Option<&dyn Hosts> {
        Some(self)
    }

    async fn list(&self, uid: &ClusterUid, ips: &[IpAddr]) -> Result<Inventory, ProviderError> {
        let at = SystemClock.now();
        let observed = if self.is_for_display.load(Ordering::Relaxed) {
            self.observe_through_manager().await
        } else {
            self.observe_with_few_logins().await
        };
        let observed = observed
            .map_err(error)?
            .filter(|(list, _)| list.uid == *uid);
        let (list, reports) = observed.ok_or_else(|| error(HostError::NoList))?;
        if self.is_on_manager() {
            share_reports(&reports);
            // A host that was off has missed changes, such as the key of a new manager. After an
            // error, the next listing tries again.
            for ip in hosts_behind(&list, &reports) {
                let update =
                    Request::Change(uid.clone(), Box::new(Change::SetList(list.copy_for(ip))));
                // A host that never answers must not delay the repair of others.
                self.connection(ip)
                    .map_err(error)?
                    .send_in_background(update);
            }
        }
        Ok(Inventory {
            at,
            ..inventory_of(&list, &reports, ips)
        })
    }

    async fn send(&self, uid: &ClusterUid, call: &Call, admission: Admission<'_>) -> Outcome {
        self.execute(uid, call, admission)
            .await
            .unwrap_or_else(Outcome::Refused)
    }

    async fn remove_resource(
        &self,
        _uid: &ClusterUid,
        _address: &Address,
    ) -> Result<(), ProviderError> {
        Ok(())
    }

    async fn remove_volume(
        &self,
        uid: &ClusterUid,
        volume: &VolumeId,
    ) -> Result<(), ProviderError> {
        let is_host = |ip: &IpAddr| volume.as_str().starts_with(&format!("{ip}-disk-"));
        let ip = self
            .known_list()
            .and_then(|list| list.hosts.into_keys().find(is_host));
        let ip =
            ip.ok_or_else(|| error(format!("no host that answers has the volume {volume}")))?;
        self.change_host(ip, uid, Change::RetireVolume(volume.clone()))
            .await
            .map_err(error)
    }
}

#[async_trait]
impl Hosts for SshProvider {
    async fn check_hosts(&self, spec: &Spec) -> Result<HostPlan, ProviderError> {
        let hosts = self.compare_hosts(spec).await.map_err(error)?;
        let new = hosts.new.values();
        let mut plan = HostPlan {
            new: new
                .map(|host| (host.target.address.clone(), host.describe()))
                .collect(),
            warnings: self.probe_network(spec, &hosts).await.map_err(error)?,
            engines: Vec::new(),
        };
        self.check_docker(spec, &hosts, &mut plan)
            .await
            .map_err(error)?;
        *self.planned.lock() = Some(hosts);
        Ok(plan)
    }

    async fn prepare_hosts(
        &self,
        spec: &Spec,
        step: StepLog<'_>,
    ) -> Result<Vec<Address>, ProviderError> {
        self.prepare(spec, step).await.map_err(error)
    }

    async fn connect_to_all(&self) -> Result<(), ProviderError> {
        self.observe().await.map(drop).map_err(error)
    }

    fn list_for_display(&self) {
        self.is_for_display
            .store(!self.is_on_manager(), Ordering::Relaxed);
    }

    fn named_manager(&self) -> Option<Address> {
        let ip = self.via.as_ref()?.ip?;
        Some(self.known_list()?.hosts.get(&ip)?.address.clone())
    }

    fn managers(&self) -> Vec<Address> {
        self.listed_members(HostEntry::is_manager)
    }

    async fn expect_cluster(&self, spec: &Spec, uid: &ClusterUid) -> Result<(), ProviderError> {
        self.rebuild_list(spec, uid).await.map_err(error)
    }

    fn removed_hosts(&self) -> Vec<Address> {
        self.listed_members(|host| host.is_removed)
    }

    async fn prune_hosts(
        &self,
        members: &[Address],
        step: StepLog<'_>,
    ) -> Result<(), ProviderError> {
        self.prune(members, step).await.map_err(error)
    }

    async fn evict_host(
        &self,
        address: &Address,
        nodes: &[kit_model::Node],
        step: StepLog<'_>,
    ) -> Result<(), ProviderError> {
        self.evict(address, nodes, step).await.map_err(error)
    }

    async fn confirm_lost_managers(&self) -> Result<(), ProviderError> {
        self.check_lost_managers().await.map_err(error)
    }

    async fn fence_managers(&self, managers: &[Address]) -> Result<(), ProviderError> {
        self.fence(managers).await.map_err(error)
    }
}

#[cfg(test)]
pub(super) mod tests;
