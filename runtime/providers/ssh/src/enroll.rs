//! Changes of hosts that need the operator's own login: installing Kit, adopting the managers of a
//! Swarm, and removing Kit.
//!
//! Each may be interrupted and repeated.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use futures_util::future::{join_all, try_join, try_join_all};
use kit_graph::{Secrets, Value};
use kit_model::{Address, ClusterUid, Generation, RevisionId, Spec, StepLog, Token};
use kit_system::process::{RootCommand, is_plain};
use kit_system::random::random_uid;

use super::connection::{Route, Session};
use super::error::HostError;
use super::host_list::{HostEntry, HostList};
use super::inspect::{Facts, FoundSwarm, run_script};
use super::new_address::former_ip;
use super::preflight::{Candidate, check_takeover};
use super::protocol::{Change, Enrollment, Report, Request, VolumeTags};
use super::provider::{
    Reports, SshProvider, Target, hosts_behind, is_formed, own_report, targets_of,
};

/// Lets the user `$account` use Docker's socket, as `DOCKER_HOST` does through SSH. It may become root
/// anyway. The group is missing if `setup` installs Docker later.
const ALLOW_DOCKER: &str = r#"PATH=$PATH:/usr/sbin:/sbin
test "$account" = root || { groupadd -f -r docker && usermod -aG docker "$account"; }"#;

/// Age up to which the plan's comparison is used for a new cluster. Its hosts are inspected again
/// after a question to the user.
const COMPARISON_LASTS: Duration = Duration::from_secs(3);

/// Hosts of a file, compared with the cluster.
pub(super) struct HostComparison {
    revision: RevisionId,
    ended_at: Instant,
    list: Option<HostList>,
    reports: Reports,
    /// Hosts that must be enrolled.
    pub(super) new: BTreeMap<IpAddr, Candidate>,
    /// The Swarm that Kit takes over, if the cluster is not formed yet.
    takeover: Option<FoundSwarm>,
}

impl HostComparison {
    /// True if it has just found no cluster and no Swarm for `spec`. Each host still refuses an
    /// enrollment if another command was faster.
    fn is_fresh_start(&self, spec: &Spec) -> bool {
        self.list.is_none()
            && self.takeover.is_none()
            && self.revision == spec.revision
            && self.ended_at.elapsed() < COMPARISON_LASTS
    }

    /// True if Kit will start Docker on the host at `ip`, to give it this configuration. An adopted
    /// node keeps running.
    pub(super) fn will_set_up(&self, ip: IpAddr, content: &kit_model::ContentHash) -> bool {
        match (self.new.get(&ip), self.reports.get(&ip)) {
            (Some(host), _) => host.node().is_none(),
            (None, Some(Ok(Some(report)))) => report
                .record
                .machine
                .iter()
                .any(|it| it.content != *content),
            _ => false,
        }
    }

    /// True if Kit runs on the host at `ip`, and has answered.
    pub(super) fn answers(&self, ip: IpAddr) -> bool {
        matches!(self.reports.get(&ip), Some(Ok(Some(_))))
    }
}

/// Runs `work` for all `items` at once, and returns all errors.
async fn on_all<T, Work>(
    items: impl IntoIterator<Item = T>,
    work: impl Fn(T) -> Work,
) -> Result<(), HostError>
where
    Work: Future<Output = Result<(), HostError>>,
{
    all_errors(
        join_all(items.into_iter().map(work))
            .await
            .into_iter()
            .filter_map(Result::err)
            .collect(),
    )
}

fn all_errors(errors: Vec<HostError>) -> Result<(), HostError> {
    if errors.is_empty() {
        Ok(())
    } else {
        Err(HostError::Several(errors))
    }
}

/// Returns the power command of a member as a shell script.
fn power_of(spec: &Spec, address: &Address) -> Result<Option<String>, HostError> {
    let Some(Value::Script(script)) = spec
        .machine_of(address)
        .and_then(|it| it.properties.get("power"))
    else {
        return Ok(None);
    };
    let rendered = script
        .render("", &Secrets::default())
        .map_err(|error| HostError::InvalidPower(address.clone(), error))?;
    Ok(Some(rendered.script))
}

fn has_setup(spec: &Spec, address: &Address) -> bool {
    let setup = spec
        .machine_of(address)
        .and_then(|it| it.properties.get("setup"));
    matches!(setup, Some(Value::Script(_)))
}

/// Returns the Swarm of the managers, if there are `new` hosts.
async fn find_swarm(
    provider: &SshProvider,
    targets: &BTreeMap<IpAddr, Target>,
    new: &BTreeMap<IpAddr, Candidate>,
    is_formed: impl Fn(&IpAddr) -> bool,
) -> Option<FoundSwarm> {
    if new.is_empty() {
        return None;
    }
    let mut managers: Vec<_> = targets
        .iter()
        .filter(|(_, target)| target.is_manager)
        .collect();
    // A formed cluster knows its Swarm. A new manager may be in another one.
    if managers.iter().any(|(ip, _)| is_formed(ip)) {
        managers.retain(|(ip, _)| is_formed(ip));
    }
    for (ip, _) in managers {
        let swarm = match new.get(ip) {
            Some(host) => host.facts.swarm(),
            None => Facts::of(&provider.login(*ip).ok()?)
                .await
                .ok()
                .and_then(|facts| facts.swarm()),
        };
        if swarm.is_some() {
            return swarm;
        }
    }
    None
}

/// Writes the host at `ip` into `list`, with the login and the keys of its report.
pub(super) fn update_entry(
    list: &mut HostList,
    spec: &Spec,
    ip: IpAddr,
    target: Target,
    reports: &Reports,
) -> Result<(), HostError> {
    let report = reports
        .get(&ip)
        .and_then(|report| report.as_ref().ok()?.as_ref());
    let power = power_of(spec, &target.address)?;
    let former = list.hosts.remove(&ip);
    // The member may have been removed, and returns on another host.
    list.hosts.retain(|_, host| host.address != target.address);
    let Target {
        address,
        login,
        is_manager,
    } = target;
    let entry = match (report, former) {
        (Some(report), former) if is_plain(&report.record.enrollment.user, "@") => HostEntry {
            address,
            login,
            user: report.record.enrollment.user.clone(),
            port: report.record.enrollment.port,
            host_keys: report.host_keys.clone(),
            manager_key: report.manager_key.clone().filter(|_| is_manager),
            power,
            fenced_at: former.map_or(0, |former| former.fenced_at),
            is_removed: false,
        },
        // Its login stays, so that a later `apply` still finds the change.
        (_, Some(former)) => HostEntry {
            power,
            is_removed: false,
            ..former
        },
        (_, None) => {
            return Err(HostError::UnsupportedUser.on_member(&address, ip));
        }
    };
    list.hosts.insert(ip, entry);
    Ok(())
}

impl SshProvider {
    /// Finds the hosts of `spec` that Kit is not running on yet, and checks them. Changes nothing.
    pub(super) async fn compare_hosts(&self, spec: &Spec) -> Result<HostComparison, HostError> {
        let targets = targets_of(spec)?;
        self.targets.lock().extend(targets.clone());
        let (list, reports) = match self.observe_with_few_logins().await? {
            Some((list, reports)) => (Some(list), reports),
            None => (None, Reports::new()),
        };
        let listed = |ip: &IpAddr| {
            list.as_ref()?
                .hosts
                .get(ip)
                .filter(|host| host.address == targets[ip].address)
        };
        let report = |ip: &IpAddr| listed(ip).and(own_report(list.as_ref()?, *ip, &reports));
        // A manager cannot log in to a host that was installed again, but its operator may.
        let is_down = |ip: &IpAddr| listed(ip).is_some() && matches!(reports.get(ip), Some(Err(_)));
        let is_new = |ip: &&IpAddr| {
            report(ip).is_none_or(|it| it.record.machine.is_none())
                && (!is_down(ip) || self.is_on_manager())
        };
        let inspect = async |ip: &IpAddr| {
            let manager = targets
                .iter()
                .find(|(other, target)| target.is_manager && *other != ip);
            let peer = manager.map(|(other, _)| *other);
            let (login, account) = (self.share_login(*ip)?, targets[ip].login.user());
            Ok::<_, HostError>((*ip, Facts::of_new_host(&login, account, peer).await))
        };
        let (mut new, mut errors) = (BTreeMap::new(), Vec::new());
        for (ip, facts) in try_join_all(targets.keys().filter(is_new).map(inspect)).await? {
            let target = targets[&ip].clone();
            match facts {
                Ok(facts) if is_down(&ip) && facts.record().is_some() => {}
                Ok(facts) => {
                    let is_outside = list
                        .as_ref()
                        .is_some_and(|list| !list.hosts.contains_key(&ip));
                    new.insert(
                        ip,
                        Candidate {
                            ip,
                            has_setup: has_setup(spec, &target.address),
                            data_path_port: spec.swarm.port(),
                            former_ip: list.as_ref().and_then(|list| former_ip(list, ip, &facts)),
                            target,
                            facts,
                            is_listed: listed(&ip).is_some(),
                            is_outside,
                        },
                    );
                }
                Err(_) if is_down(&ip) => {}
                Err(error) => {
                    errors.push(HostError::NoRootLogin(error).on_member(&target.address, ip))
                }
            }
        }
        let has_formed_volume = |ip: &IpAddr| report(ip).is_some_and(|it| it.record.is_formed());
        let swarm = find_swarm(self, &targets, &new, has_formed_volume).await;
        let adopts = new.values().any(|host| host.node().is_some());
        let uid = list.as_ref().map(|list| &list.uid);
        for host in new.values() {
            if let Err(finding) = host
                .check(&self.cluster, uid)
                .and_then(|()| host.check_former_address(swarm.as_ref()))
                .and_then(|()| host.check_node(swarm.as_ref().filter(|_| adopts)))
                .and_then(|()| host.check_host_name(swarm.as_ref(), &new))
            {
                errors.push(finding.on_member(&host.target.address, host.ip));
            }
        }
        errors.extend(
            targets
                .values()
                .filter_map(|target| power_of(spec, &target.address).err()),
        );
        let takeover =
            swarm.filter(|_| adopts && list.as_ref().is_none_or(|list| !is_formed(list, &reports)));
        if let (Some(swarm), true) = (&takeover, errors.is_empty()) {
            check_takeover(swarm, &targets, &new)?;
            if let Some(difference) = swarm.settings.difference(&spec.swarm) {
                return Err(HostError::Check(difference.to_string()));
            }
        }
        all_errors(errors)?;
        Ok(HostComparison {
            revision: spec.revision.clone(),
            ended_at: Instant::now(),
            list,
            reports,
            new,
            takeover,
        })
    }

    /// Installs Kit on the new hosts of `spec`, and gives all hosts the list with them. Adopts the
    /// managers of a running Swarm. Returns the members with a host that was installed again.
    pub(super) async fn prepare(
        &self,
        spec: &Spec,
        step: StepLog<'_>,
    ) -> Result<Vec<Address>, HostError> {
        let planned = self.planned.lock().take();
        let HostComparison {
            list: before,
            mut reports,
            new,
            takeover,
            ..
        } = match planned.filter(|it| it.is_fresh_start(spec)) {
            Some(planned) => planned,
            None => self.compare_hosts(spec).await?,
        };
        let mut list = match &before {
            Some(list) => list.clone(),
            None => {
                // An interrupted command may have enrolled some hosts.
                let enrolled = new
                    .values()
                    .find_map(|host| Some(host.facts.record()?.enrollment.uid));
                let uid = enrolled.map_or_else(random_uid, Ok)?;
                HostList {
                    cluster: self.cluster.clone(),
                    uid,
                    version: 0,
                    hosts: BTreeMap::new(),
                }
            }
        };
        on_all(new.values(), |host| async move {
            let program = self.install_program(host, step);
            let result = try_join(program, self.allow_docker(host.ip, &host.target)).await;
            result
                .map(drop)
                .map_err(|error| error.on_member(&host.target.address, host.ip))
        })
        .await?;
        let (mut hosts, mut enrolled) = (new.values(), Vec::new());
        // The record on the first host is the claim. Two commands with different IDs would otherwise
        // each get some of the hosts.
        if before.is_none()
            && let Some(first) = hosts.next()
        {
            enrolled.push(self.enroll(&list.uid, first).await);
        }
        if enrolled.iter().all(Result::is_ok) {
            enrolled.extend(join_all(hosts.map(|host| self.enroll(&list.uid, host))).await);
        }
        let mut errors = Vec::new();
        for (host, report) in new.values().zip(enrolled) {
            match report {
                Ok(report) => drop(reports.insert(host.ip, Ok(Some(report)))),
                Err(error) => errors.push(error.on_member(&host.target.address, host.ip)),
            }
        }
        all_errors(errors)?;
        let mut changed: Vec<IpAddr> = new.keys().copied().collect();
        list.hosts
            .values_mut()
            .for_each(|host| host.is_removed = true);
        for (ip, target) in targets_of(spec)? {
            let has_other_login = list
                .hosts
                .get(&ip)
                .is_some_and(|host| host.login != target.login);
            if has_other_login && !new.contains_key(&ip) {
                let record = async {
                    let facts = Facts::of(&self.login(ip)?).await?;
                    self.allow_docker(ip, &target).await?;
                    self.record(&list.uid, ip, &target, &facts).await
                };
                match record.await {
                    Ok(mut report) => {
                        // As for a new host, the managers may have no key there.
                        report.list_version = 0;
                        reports.insert(ip, Ok(Some(report)));
                        changed.push(ip);
                    }
                    Err(_) if own_report(&list, ip, &reports).is_none() => {}
                    Err(error) => return Err(error.on_member(&target.address, ip)),
                }
            }
            update_entry(&mut list, spec, ip, target, &reports)?;
        }
        if before.as_ref() != Some(&list) {
            list.raise_version();
        }
        self.publish(&list, &reports).await?;
        if !changed.is_empty() {
            self.check_logins(&list, &reports, &changed).await?;
        }
        if let Some(swarm) = takeover {
            self.adopt_managers(spec, &list.uid, &swarm, &new, step)
                .await?;
        }
        Ok(new
            .into_values()
            .filter(Candidate::has_lost_state)
            .map(|host| host.target.address)
            .collect())
    }

    /// Installs `kitc` on a host.
    async fn install_program(&self, host: &Candidate, step: StepLog<'_>) -> Result<(), HostError> {
        let (address, facts) = (&host.target.address, &host.facts);
        let login = &self.login(host.ip)?;
        let program = host.program()?;
        let path = program.path()?;
        if facts.one("kitc") != program.sha256() {
            step(&format!("{address}: install kitc on {}", host.ip));
            let install = RootCommand::install_kitc(&path, program.sha256(), false);
            login.run(install).await?;
        }
        Ok(())
    }

    /// Lets the user of a manager use Docker's socket. See [`ALLOW_DOCKER`].
    async fn allow_docker(&self, ip: IpAddr, target: &Target) -> Result<(), HostError> {
        if target.is_manager {
            let account = target.login.user().unwrap_or("$1");
            let script = format!("account={account}\n{ALLOW_DOCKER}");
            run_script(&self.login(ip)?, &script).await?;
        }
        Ok(())
    }

    /// Records the member on its host. Its boot installs Docker.
    async fn enroll(&self, uid: &ClusterUid, host: &Candidate) -> Result<Report, HostError> {
        let (login, facts) = (&self.login(host.ip)?, &host.facts);
        if let Some(machine) = host.removed_machine() {
            let leave = (!host.is_readdressed()).then_some(Change::Leave);
            for change in std::iter::once(Change::Terminate(machine)).chain(leave) {
                Route::Operator(login.clone()).change(uid, change).await?;
            }
            // Its node is gone.
            return self
                .record(uid, host.ip, &host.target, &Facts::of(login).await?)
                .await;
        }
        self.record(uid, host.ip, &host.target, facts).await
    }

    /// Records the member and the login on a host.
    async fn record(
        &self,
        uid: &ClusterUid,
        ip: IpAddr,
        target: &Target,
        facts: &Facts,
    ) -> Result<Report, HostError> {
        let (address, is_manager, login) = (&target.address, &target.is_manager, self.login(ip)?);
        // The managers keep the user of the file, also if an operator has another one.
        let user = target.login.user();
        let enrollment = Enrollment {
            cluster: self.cluster.clone(),
            uid: uid.clone(),
            address: address.clone(),
            ip,
            is_manager: *is_manager,
            user: user.unwrap_or_else(|| facts.one("user")).to_owned(),
            port: facts.one("port").parse().unwrap_or(22),
            adopts: facts.node(),
        };
        let mut session = Session::open(&Route::Operator(login), true)
            .await?
            .ok_or(HostError::NoKitc)?;
        let enroll = Request::Change(uid.clone(), Box::new(Change::Enroll(enrollment)));
        session.request::<()>(&enroll).await?;
        Ok(session.request(&Request::Report).await?)
    }

    /// Sends `list` to the hosts that answered and have an older one. The managers bring the others
    /// up to date later, and also workers that fail.
    pub(super) async fn publish(
        &self,
        list: &HostList,
        reports: &Reports,
    ) -> Result<(), HostError> {
        let send = async |ip: IpAddr| {
            let change = Change::SetList(list.copy_for(ip));
            let route = match own_report(list, ip, reports) {
                // It does not know the managers' keys yet.
                Some(Report {
                    list_version: 0, ..
                }) => Route::Operator(self.login(ip)?),
                _ => self.connection(ip)?.route.clone(),
            };
            match (route.change(&list.uid, change).await, &list.hosts[&ip]) {
                (Err(error), host) if host.is_manager() => Err(error.on_member(&host.address, ip)),
                _ => Ok(()),
            }
        };
        on_all(hosts_behind(list, reports), send).await?;
        self.save_list(Some(list.clone()));
        Ok(())
    }

    /// Checks that the managers can log in to the `new` hosts, and new managers to all that answer.
    async fn check_logins(
        &self,
        list: &HostList,
        reports: &Reports,
        new: &[IpAddr],
    ) -> Result<(), HostError> {
        let answers = |ip: &IpAddr| own_report(list, *ip, reports).is_some();
        let check = async |manager: IpAddr| {
            let errors = self.login_errors_of(manager).await?;
            let matters = |ip: &IpAddr| answers(ip) && (new.contains(ip) || new.contains(&manager));
            let Some((ip, why)) = errors.iter().find(|(ip, _)| matters(ip)) else {
                return Ok(());
            };
            let (from, to) = (&list.hosts[&manager].address, &list.hosts[ip]);
            Err(HostError::Check(format!(
                "{from} cannot log in to {} at {ip}, port {}: {why}",
                to.address, to.port
            )))
        };
        on_all(list.managers().into_iter().filter(answers), check).await
    }

    /// Starts Kit on the managers of a running Swarm. The controller on its leader then writes the
    /// cluster state, and adopts the workers.
    async fn adopt_managers(
        &self,
        spec: &Spec,
        uid: &ClusterUid,
        swarm: &FoundSwarm,
        new: &BTreeMap<IpAddr, Candidate>,
        step: StepLog<'_>,
    ) -> Result<(), HostError> {
        let mut managers: Vec<&Candidate> =
            new.values().filter(|host| host.target.is_manager).collect();
        // The leader is last, because its controller would adopt the others at the same time.
        managers.sort_by_key(|host| {
            swarm
                .nodes
                .iter()
                .any(|node| node.is_leader && node.ip == Some(host.ip))
        });
        for host in managers {
            let (address, generation) = (&host.target.address, Generation(0));
            step(&format!("{address}: adopt its node"));
            let volume = VolumeTags {
                generation,
                token: Token::of_volume(uid, address, generation),
                formed: false,
            };
            self.change_host(host.ip, uid, Change::CreateVolume(volume))
                .await?;
            let token = Token::of_generation(uid, address, generation);
            let request = kit_planner::machine_request(uid, spec, address, generation, token);
            let mut request = request.ok_or_else(|| HostError::UnknownMember(address.clone()))?;
            // Any of them may lead. None initializes a Swarm, because each has a node.
            request.boot.seed = true;
            self.change_host(
                host.ip,
                uid,
                Change::CreateMachine(Box::new(self.new_machine(&request))),
            )
            .await?;
        }
        Ok(())
    }

    /// Removes the hosts of `members` from the list, if an operator marked them and they have
    /// stopped or do not answer. The leader and an operator may do this at the same time.
    pub(super) async fn prune(
        &self,
        members: &[Address],
        step: StepLog<'_>,
    ) -> Result<(), HostError> {
        let Some((before, reports)) = self.observe().await? else {
            return Ok(());
        };
        let has_ended = |ip| {
            own_report(&before, ip, &reports).is_none_or(|it| it.record.live_machine().is_none())
        };
        let mut list = before.clone();
        list.remove_hosts(|ip, host| members.contains(&host.address) && has_ended(ip));
        if list == before {
            return Ok(());
        }
        for (ip, host) in before
            .hosts
            .iter()
            .filter(|(ip, _)| !list.hosts.contains_key(ip))
        {
            let address = &host.address;
            let left = match own_report(&before, *ip, &reports) {
                Some(_) => self.change_host(*ip, &list.uid, Change::Leave).await,
                None => Err(HostError::Silent(*ip)),
            };
            let has_no_kit = async || matches!(self.reports([*ip]).await.get(ip), Some(Ok(None)));
            step(&match left {
                Err(why) if !has_no_kit().await => {
                    format!(
                        "{address}: it has no access any more, but Kit's files and keys may still be on it: {why}"
                    )
                }
                _ => format!("{address}: Kit is removed from {ip}; Docker's data and kitc stay"),
            });
        }
        self.publish(&list, &reports).await
    }

    /// Makes sure that these managers stop, now or when they answer again: the Swarm is about to
    /// start again without them.
    pub(super) async fn fence(&self, managers: &[Address]) -> Result<(), HostError> {
        let (mut list, reports) = self.observe().await?.ok_or(HostError::NoList)?;
        list.raise_version();
        for host in list
            .hosts
            .values_mut()
            .filter(|host| managers.contains(&host.address))
        {
            host.fenced_at = list.version;
        }
        self.publish(&list, &reports).await
    }

    /// Returns the hosts of the file and the list that Kit is installed on, with their enrollments;
    /// and the errors of those that do not answer.
    pub(super) async fn enrolled_hosts(
        &self,
    ) -> Result<(Vec<(IpAddr, Enrollment)>, Vec<String>), HostError> {
        let (list, _) = self.newest_list().await?;
        let of_file: Vec<IpAddr> = self.targets.lock().keys().copied().collect();
        let listed = list
            .into_iter()
            .flat_map(|list| list.hosts.into_keys())
            .filter(|ip| !of_file.contains(ip));
        let (mut hosts, mut errors) = (Vec::new(), Vec::new());
        for (ip, report) in self.reports(listed.chain(of_file.clone())).await {
            match report {
                Ok(report) => hosts.extend(report.map(|report| (ip, report.record.enrollment))),
                Err(why) => errors.push(format!("cannot log in to {ip}: {why}")),
            }
        }
        hosts.retain(|(_, own)| own.cluster == self.cluster);
        Ok((hosts, errors))
    }

    /// Removes Kit from all hosts that answer. Docker and the Swarm keep running.
    pub(super) async fn release(&self, step: StepLog<'_>) -> Result<(), HostError> {
        // A controller that only this process cannot reach would continue.
        self.check_lost_managers().await?;
        let (mut hosts, _) = self.enrolled_hosts().await?;
        // The managers are last, because they have the list.
        hosts.sort_by_key(|(_, own)| own.is_manager);
        let managers = hosts.iter().filter(|(_, own)| own.is_manager);
        on_all(managers, |(ip, own)| {
            self.change_host(*ip, &own.uid, Change::StopController)
        })
        .await?;
        let mut errors = Vec::new();
        // No controller runs any more, so an error must not leave Kit on the other hosts.
        for (ip, own) in hosts {
            step(&format!("{}: remove Kit from {ip}", own.address));
            errors.extend(
                self.change_host(ip, &own.uid, Change::Uninstall)
                    .await
                    .err(),
            );
        }
        self.save_list(None);
        all_errors(errors)
    }
}
