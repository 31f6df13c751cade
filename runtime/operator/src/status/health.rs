//! Health of a cluster and its members, in the words of `kitc status`, the web page and the
//! metrics.

use kit_model::{Condition, Kitc, MachineState, OperationKind, ServiceShortage, short_age};
use kit_planner::Next;
use serde::Serialize;
use strum::IntoStaticStr;

use super::conditions::{MAX_NAMES, grouped, list};
use super::table::MAX_ROWS_PER_GROUP;
use crate::{ConditionGroup, ConditionReport, MemberReport, MemberState, Report, ResourceReport};

/// Health of a cluster.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, IntoStaticStr)]
#[serde(rename_all = "kebab-case")]
pub enum Health {
    /// All nodes are ready and up to date, and each service has a task.
    Healthy,
    /// Nodes are created, replaced or removed, because the revision changed. Or a service starts.
    Updating,
    /// Nodes failed, the leader could not repair them now, or a service has no task.
    Degraded,
    /// The Swarm has no leader.
    Down,
    /// A person paused the cluster: Kit changes and repairs nothing.
    Paused,
    /// Something does not resolve by itself.
    #[strum(serialize = "Action required")]
    ActionRequired,
    /// The state of some nodes cannot be observed from this machine now.
    #[default]
    Unknown,
    /// The first manager has not created the cluster yet.
    Creating,
    /// No cluster of this name exists.
    #[strum(serialize = "Not created")]
    NotCreated,
    /// The cluster is being destroyed.
    Destroying,
    /// The cluster was destroyed; volumes are kept.
    Destroyed,
}

impl Health {
    /// True if a person should look at the cluster. `kitc status` then exits with 3.
    #[must_use]
    pub const fn needs_attention(self) -> bool {
        !matches!(
            self,
            Self::Healthy | Self::Updating | Self::Creating | Self::Destroying | Self::Destroyed
        )
    }

    /// The name that people read.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.into()
    }
}

/// True if the headline or the table shows the condition.
fn is_shown_elsewhere(condition: &ConditionReport) -> bool {
    matches!(
        condition.reason,
        Some(
            Condition::Paused { .. } | Condition::NoQuorum { .. } | Condition::CreatingNodes { .. }
        )
    )
}

impl Report {
    pub(crate) fn health_of(&self) -> Health {
        let any = |state| self.count(|member| member.state == state) > 0;
        let is_changing = |member: &MemberReport| match member.state {
            MemberState::Ready => member.outdated,
            // After an election, which is part of each update, the nodes are unknown for some
            // seconds.
            MemberState::Unknown => member.operation == Some(OperationKind::Update),
            _ => true,
        };
        match () {
            () if self.destroyed => Health::Destroyed,
            () if self.destroying => Health::Destroying,
            () if self.uid.is_none() => Health::NotCreated,
            () if !self.formed && self.listed => Health::Creating,
            () if !self.formed && self.revision.is_none() => Health::Unknown,
            () if !self.swarm_visible && !self.needs_recovery => Health::Unknown,
            () if self.leader_moves => Health::Updating,
            () if self.has_only_silent_managers() => Health::Unknown,
            () if self.unreachable.is_some() => Health::Down,
            () if self.needs_person() => Health::ActionRequired,
            () if self.paused.is_some() => Health::Paused,
            () if any(MemberState::NotReady) => Health::Degraded,
            () if self.members.iter().any(is_changing) => Health::Updating,
            () if self.members.is_empty() || any(MemberState::Unknown) || !self.listed => {
                Health::Unknown
            }
            () if self.all_conditions().any(|condition| {
                matches!(condition.reason, Some(Condition::ListingFailed { .. }))
            }) =>
            {
                Health::Degraded
            }
            () if self.are_tasks_unreadable => Health::Unknown,
            () if self.services.iter().any(|it| !it.down.is_empty()) => Health::Degraded,
            () if self.services.iter().any(|it| !it.starting.is_empty()) => Health::Updating,
            () if self.resources.iter().all(|one| one.ready) => Health::Healthy,
            () => Health::Updating,
        }
    }

    /// Returns the number of members and slots for which `holds` is true.
    fn count(&self, holds: impl Fn(&MemberReport) -> bool) -> usize {
        self.members.iter().filter(|member| holds(member)).count()
    }

    /// Returns the number of managers whose machines run, and that of all managers.
    fn running_managers(&self) -> (usize, usize) {
        (
            self.count(|member| member.is_manager() && member.is_running()),
            self.count(MemberReport::is_manager),
        )
    }

    /// True if the managers whose machines do not answer are a majority, which may have a leader.
    fn may_be_cut_off(&self) -> bool {
        let silent = self.count(|member| {
            member.is_manager()
                && member
                    .machines
                    .iter()
                    .any(|it| it.state == MachineState::Unknown)
        });
        silent > self.count(MemberReport::is_manager) / 2
    }

    /// True if no manager names a leader, and no planned change of the leader explains that.
    #[must_use]
    pub fn has_no_known_leader(&self) -> bool {
        self.health == Health::Down
            || (self.health == Health::Unknown && self.has_only_silent_managers())
    }

    /// True if most managers run, and none says that the Swarm has no leader. The fault may then be
    /// on the way from this machine.
    fn has_only_silent_managers(&self) -> bool {
        let (running, all) = self.running_managers();
        self.unreachable.is_some()
            && self.swarm_visible
            && !self.needs_recovery
            && running > all / 2
            && self.electing_managers() == 0
    }

    /// Returns the number of managers that answer that the Swarm has no leader.
    pub(super) fn electing_managers(&self) -> usize {
        self.unreachable_causes.len() - self.connection_errors.len()
    }

    /// Services of the Swarm that lack tasks.
    #[must_use]
    pub fn lacking_services(&self) -> &[ServiceShortage] {
        self.services
            .as_ref()
            .map_or(&[], |services| &services.lacking)
    }

    /// Names the services without a task, if no node needs anything.
    fn services_without_task(&self) -> Option<String> {
        let is_at_rest = self.members.iter().all(|it| it.is_ready() && !it.outdated);
        let services = self.services.as_ref().filter(|_| is_at_rest)?;
        let names = |all: &[String]| list(all.iter(), MAX_NAMES);
        match self.health {
            Health::Degraded => Some(format!("no task of {} runs", names(&services.down)?)),
            Health::Updating => Some(format!(
                "no task of {} runs yet",
                names(&services.starting)?
            )),
            _ => None,
        }
    }

    /// True if a problem does not end without a person.
    fn needs_person(&self) -> bool {
        self.controller_down.is_some()
            || self
                .resources
                .iter()
                .any(|resource| self.is_deleted(resource))
            || self
                .all_conditions()
                .any(|condition| condition.action_required)
    }

    /// True if a resource is gone. An operator creates each one before the commit, and the managers
    /// cannot.
    fn is_deleted(&self, resource: &ResourceReport) -> bool {
        resource.id.is_none() && self.formed && self.listed && self.revision.is_some()
    }

    /// Returns the member or slot with this address.
    pub fn member(&self, address: &str) -> Option<&MemberReport> {
        self.members
            .iter()
            .find(|member| member.address.as_str() == address)
    }

    /// Returns the conditions of the cluster, and then those of its members.
    pub fn all_conditions(&self) -> impl Iterator<Item = &ConditionReport> {
        self.conditions
            .iter()
            .chain(self.members.iter().flat_map(|member| &member.conditions))
    }

    /// The cluster's health in one line: `Updating: 2 of 9 nodes up to date`.
    #[must_use]
    pub fn headline(&self) -> String {
        let (ready, all) = (self.count(MemberReport::is_ready), self.members.len());
        let (running, managers) = self.running_managers();
        let nodes = format!("{all} {}", if all == 1 { "node" } else { "nodes" });
        let detail = match self.health {
            Health::Healthy => {
                let unmanaged = match self.unmanaged_nodes.len() {
                    0 => String::new(),
                    count => format!(", {count} not in the file"),
                };
                let services = match self.lacking_services().len() {
                    0 => String::new(),
                    1 => ", but 1 service lacks tasks".to_owned(),
                    count => format!(", but {count} services lack tasks"),
                };
                format!("{nodes} ready and up to date{unmanaged}{services}")
            }
            Health::Updating if self.leader_moves => {
                "another manager becomes the Swarm leader".into()
            }
            Health::Updating | Health::Degraded
                if let Some(services) = self.services_without_task() =>
            {
                format!("{nodes} ready, but {services}")
            }
            Health::Updating => {
                let current = self.count(|member| member.is_ready() && !member.outdated);
                format!("{current} of {nodes} up to date")
            }
            Health::Degraded if ready == all => {
                format!("{nodes} ready, but the leader cannot repair any")
            }
            Health::Degraded => {
                let failed = self.count(|member| member.state == MemberState::NotReady);
                format!("{failed} of {nodes} NotReady")
            }
            // Without a revision, the managers are not known.
            Health::Down if !self.listed || managers == 0 => "no manager answers".into(),
            Health::Down if self.may_be_cut_off() => format!(
                "cut off from most managers, or they are down: {running} of {managers} in reach. \
                 Workers keep running their tasks."
            ),
            Health::Down => {
                let why = if running.saturating_sub(self.electing_managers()) > managers / 2 {
                    "no manager in reach sees a Swarm leader"
                } else if running > managers / 2 {
                    "the Swarm has no leader"
                } else {
                    "quorum lost"
                };
                format!(
                    "{why}, {running} of {managers} managers running. Workers keep running their tasks."
                )
            }
            Health::ActionRequired | Health::Creating => format!("{ready} of {nodes} ready"),
            Health::Paused => self.paused.clone().unwrap_or_default(),
            Health::Unknown if !self.swarm_visible => {
                "the Swarm is not reachable from this machine".into()
            }
            Health::Unknown if self.has_only_silent_managers() => {
                format!("no manager answers, although {running} of {managers} are running")
            }
            Health::Unknown if !self.listed => "the provider did not list all machines".into(),
            Health::Unknown if all == 0 => "the committed revision cannot be read".into(),
            Health::Unknown if self.are_tasks_unreadable => "Docker did not list the tasks".into(),
            Health::Unknown => format!("{ready} of {nodes} ready; the others are not known yet"),
            Health::Destroyed => {
                let volumes = list(self.volumes.iter(), MAX_ROWS_PER_GROUP).unwrap_or_default();
                format!("volumes {volumes} are kept")
            }
            Health::NotCreated | Health::Destroying => return self.health.name().to_owned(),
        };
        format!("{}: {detail}", self.health.name())
    }

    /// The committed revision: `Revision 0fe780581234, committed 4m ago by ops@laptop`.
    #[must_use]
    pub fn revision_line(&self) -> Option<String> {
        let revision = self.revision.as_ref()?.short();
        let Some(commit) = &self.commit else {
            return Some(format!("Revision {revision}"));
        };
        let age = short_age(self.observed_at - commit.at);
        Some(format!(
            "Revision {revision}, committed {age} ago by {}",
            commit.by
        ))
    }

    /// The controller that changes and repairs the cluster: `Controller managers.m1, idle`. None if
    /// none does: `causes` has the reason.
    #[must_use]
    pub fn controller_line(&self) -> Option<String> {
        let is_up = self.unreachable.is_none() && self.controller_down.is_none();
        // Only the controller on the Swarm leader acts.
        let holder = self
            .leader
            .as_ref()
            .or(self.holder.as_ref())
            .filter(|_| is_up)?;
        let state = match self.next {
            Next::Unknown => "state unknown",
            Next::Nothing | Next::NeedsPerson => "idle",
            Next::Acts { .. } | Next::Waits | Next::WaitsForElection => "active",
        };
        Some(format!("Controller {holder}, {state}"))
    }

    /// Returns problems and pending changes, one entry for each cause. Those that require action
    /// come first.
    #[must_use]
    pub fn causes(&self) -> Vec<ConditionGroup> {
        let mut causes = Vec::new();
        match self.health {
            Health::Destroyed => {
                return vec![note(
                    "to start the cluster again on its volumes, apply its file with the same options as before",
                    Kitc::Apply,
                )];
            }
            Health::Destroying | Health::NotCreated => return causes,
            Health::Creating => {
                causes.push(note(
                    &format!(
                        "the Swarm has not formed yet. If `{}` has failed or was interrupted, \
                         run it again with the same options",
                        Kitc::Apply.name()
                    ),
                    Kitc::Apply,
                ));
            }
            Health::Unknown if !self.swarm_visible => {
                causes.push(note(
                    "only a manager knows the state of the nodes, and none answers now. After the loss of a manager, the others elect a \
                     leader within half a minute: try again then. If the SSH connection times out, check that the firewall admits this computer's address",
                    Kitc::Status,
                ));
            }
            Health::Down if self.may_be_cut_off() => causes.push(remark(
"the other managers may have a leader: check them and the network before a recovery".to_owned())),
_ if self.needs_recovery => {}
            _ => causes.extend(self.controller_cause()),
        }
        if let Some(why) = &self.paused {
            let text = "changes and repairs are on hold until the pause ends";
            // A worse state takes the headline.
            causes.push(match self.health {
                Health::Paused => note(text, Kitc::Resume),
                _ => note(&format!("paused: {why}; {text}"), Kitc::Resume),
            });
        }
        causes.extend(grouped(
            self.all_conditions()
                .filter(|condition| !is_shown_elsewhere(condition)),
        ));
        causes.extend(self.leader_cause());
        for resource in self.resources.iter().filter(|resource| !resource.ready) {
            let address = &resource.address;
            causes.push(match resource.id {
                Some(_) => remark(format!("{address}: is being created")),
                None if self.is_deleted(resource) => {
                    let why = "the provider no longer has it. Only an operator can create it again";
                    urgent(note(&format!("{address}: {why}"), Kitc::Apply))
                }
                None => remark(format!("{address}: is not created yet")),
            });
        }
        let mut lacking = self.lacking_services().iter();
        for shortage in lacking.by_ref().take(MAX_ROWS_PER_GROUP) {
            let command = Kitc::ServiceTasks((&shortage.service).into());
            causes.push(match shortage.why {
                Some(_) => note(&shortage.to_string(), command),
                None => remark(shortage.to_string()),
            });
        }
        if let more @ 1.. = lacking.len() {
            causes.push(note(
                &format!("{more} more services lack tasks"),
                Kitc::StatusAsJson,
            ));
        }
        // Docker wants no task of a global service that fits no node, so it lacks none.
        let down = self.services.iter().flat_map(|it| &it.down);
        let unplaced = down.filter(|name| {
            self.lacking_services()
                .iter()
                .all(|it| it.service != **name)
        });
        causes.extend(unplaced.take(MAX_ROWS_PER_GROUP).map(|name| {
            note(
                &format!(
                    "service {name} is global, and has no task on a node that is ready and active"
                ),
                Kitc::docker(["service", "inspect", "--pretty", name.as_str()]),
            )
        }));
        // Its sentence refers to the lines above it.
        let next = self
            .next_step()
            .filter(|next| **next != Next::Waits || !causes.is_empty());
        causes.extend(next.map(|next| remark(next.to_string())));
        causes
    }

    fn controller_cause(&self) -> Option<ConditionGroup> {
        let why = self.controller_down.as_ref()?;
        let text = format!("controller {why}: changes and repairs are on hold");
        let cause = match self.controllers_elsewhere {
            false => note(
                &format!(
                    "{text}. The managers are simulated, so a command on this computer must run their controllers"
                ),
                Kitc::ApplyAndWatch,
            ),
            true => remark(format!(
                "{text}. Its machine restarts the service `kit`; the service's log has the reason"
            )),
        };
        Some(urgent(cause))
    }

    /// Points to the leader if only it knows why changes wait.
    fn leader_cause(&self) -> Option<ConditionGroup> {
        let leader = self.conditions_on.as_ref()?;
        let ip = self.member(leader.as_str()).and_then(|member| member.ip);
        let ip = ip.map_or("MANAGER".into(), |ip| ip.to_string());
        Some(note(
            &format!("the reasons are known on {leader}, the Swarm leader"),
            Kitc::StatusVia(format!("ssh://USER@{ip}").as_str().into()),
        ))
    }

    /// Returns what Kit does next, unless the cluster needs nothing, or another line says who must
    /// act.
    fn next_step(&self) -> Option<&Next> {
        let is_unfinished = matches!(
            self.health,
            Health::Updating | Health::Degraded | Health::Down | Health::ActionRequired
        );
        let is_said = match self.next {
            Next::Acts { .. } => false,
            Next::NeedsPerson => true,
            _ => self.health == Health::ActionRequired || self.controller_down.is_some(),
        };
        (is_unfinished && !is_said && self.services_without_task().is_none()).then_some(&self.next)
    }
}

/// Marks a cause as one that does not resolve by itself.
fn urgent(cause: ConditionGroup) -> ConditionGroup {
    ConditionGroup {
        action_required: true,
        ..cause
    }
}

/// Returns a cause that needs no action and has no command.
fn remark(text: String) -> ConditionGroup {
    ConditionGroup {
        text,
        action_required: false,
        commands: Vec::new(),
    }
}

/// Returns a cause that needs no action, with a command that may help.
fn note(text: &str, command: Kitc) -> ConditionGroup {
    ConditionGroup {
        commands: vec![command.to_string()],
        ..remark(text.to_owned())
    }
}
