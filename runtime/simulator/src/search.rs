//! Systematic search: each kind of fault at each commit and request of a run.
//!
//! A case is an ordinary schedule with seed 0, so `kitc simulate` can repeat it. It equals its
//! parent's run until the added fault, which therefore hits exactly its commit or request.

use std::collections::BTreeSet;
use std::time::Duration;

use kit_model::{Address, Role, Timestamp};

use crate::{Fault, FaultKind, Origin, Run, SimulatedCluster, Simulator, Target};

/// Time in which a cluster has shrunk, before it grows again.
const SHRINKING_TIME: Duration = Duration::from_mins(10);

/// A commit or a request of a controller. An operator's request for a new cluster counts as one of
/// the first manager.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Moment {
    pub(crate) at: Timestamp,
    pub(crate) actor: Address,
    /// Address of the request. `None` for a commit.
    pub(crate) subject: Option<Address>,
}

/// A schedule, with the commits and requests that follow its last event.
#[derive(Debug, Clone)]
pub struct SearchNode {
    faults: Vec<Fault>,
    from: Origin,
    /// Time at which `from` is.
    zero: Timestamp,
    moments: Vec<Moment>,
}

impl SimulatedCluster {
    /// Returns the operations that the search covers by default, each with its name and schedule.
    #[must_use]
    pub fn search_scenarios(&self) -> Vec<(&'static str, Vec<Fault>)> {
        use FaultKind::{Kill, Resize, Scale, Update};
        let event = |kind, target, at| Fault {
            kind,
            target,
            from: Origin::Ready,
            at,
            duration: Duration::ZERO,
        };
        let now = |kind| event(kind, None, Duration::ZERO);
        let later = |kind| event(kind, None, SHRINKING_TIME);
        let lost = self
            .others()
            .into_iter()
            .take(1)
            .map(Target::Address)
            .chain([Target::Leader]);
        vec![
            ("creation", Vec::new()),
            ("update", vec![now(Update)]),
            ("growth", vec![now(Resize), later(Resize), later(Scale)]),
            // The second change of the count is the smaller one.
            ("shrinking", vec![now(Scale), later(Scale), later(Resize)]),
            (
                "repair",
                lost.map(|target| event(Kill, Some(target), Duration::ZERO))
                    .collect(),
            ),
        ]
    }
}

impl SearchNode {
    /// Runs a schedule. An empty one covers the creation of the cluster.
    #[must_use]
    pub fn run(simulator: &Simulator, faults: Vec<Fault>) -> (Self, Run) {
        let mut run = simulator.run(0, &faults, Duration::ZERO, false);
        let last = faults
            .iter()
            .max_by_key(|fault| (fault.from == Origin::Ready, fault.at));
        let (from, start) = last.map_or((Origin::Boot, Duration::ZERO), |fault| {
            (fault.from, fault.at)
        });
        let zero = run
            .ready_at
            .filter(|_| from == Origin::Ready)
            .unwrap_or(Timestamp::ZERO);
        let mut moments = std::mem::take(&mut run.moments);
        moments.retain(|moment| moment.at >= zero + start && run.violation.is_none());
        (
            Self {
                faults,
                from,
                zero,
                moments,
            },
            run,
        )
    }

    /// Number of its commits and requests. A run with a violation has none.
    #[must_use]
    pub const fn moments(&self) -> usize {
        self.moments.len()
    }

    /// Returns each fault of these kinds at each of its moments.
    pub fn next_faults<'a>(
        &'a self,
        cluster: &'a SimulatedCluster,
        kinds: &'a BTreeSet<FaultKind>,
    ) -> impl Iterator<Item = Fault> {
        self.moments.iter().flat_map(move |moment| {
            let bystander = cluster.managers().iter().find(|manager| {
                **manager != moment.actor && Some(*manager) != moment.subject.as_ref()
            });
            let subject = moment.subject.as_ref().filter(|subject| {
                **subject != moment.actor && cluster.spec().group_of(subject).is_some()
            });
            let members = [Some(&moment.actor), subject, bystander]
                .into_iter()
                .flatten();
            let cases = members
                .map(Some)
                .chain([None])
                .flat_map(|target| kinds.iter().map(move |kind| (*kind, target)));
            cases
                .filter(move |(kind, target)| self.can_hit(cluster, moment, *kind, *target))
                .map(|(kind, target)| Fault {
                    kind,
                    target: target.cloned().map(Target::Address),
                    from: self.from,
                    at: moment.at - self.zero,
                    duration: kind.info().usual_duration,
                })
        })
    }

    /// Returns its schedule with one more fault.
    #[must_use]
    pub fn with(&self, fault: Fault) -> Vec<Fault> {
        self.faults.iter().cloned().chain([fault]).collect()
    }

    fn can_hit(
        &self,
        cluster: &SimulatedCluster,
        moment: &Moment,
        kind: FaultKind,
        target: Option<&Address>,
    ) -> bool {
        use FaultKind::{Demote, Deploy, DeployData, Promote, StaleVoter};
        if !cluster.can_have(kind) || target.is_some() != kind.info().shape.has_target() {
            return false;
        }
        let role = target
            .and_then(|target| cluster.spec().group_of(target))
            .map(|group| group.role);
        match kind {
            Deploy | DeployData => self.from == Origin::Ready,
            _ if kind.hits_creation() => self.from == Origin::Boot,
            Promote => role == Some(Role::Worker),
            StaleVoter | Demote if role != Some(Role::Manager) => false,
            _ if kind.hits_controller() => target == Some(&moment.actor),
            // Nothing but a backup helps once a majority has lost its state.
            _ if kind.loses_state() => {
                self.from == Origin::Ready
                    && match role {
                        Some(Role::Manager) => {
                            cluster.managers().len() >= 3
                                && !self.faults.iter().any(|fault| fault.kind.loses_state())
                        }
                        role => role == Some(Role::Worker),
                    }
            }
            _ => true,
        }
    }
}
