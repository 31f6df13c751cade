//! Systematic search: each kind of fault at each commit and request of a run.
//!
//! A case is an ordinary schedule with seed 0, so `kitc simulate` can repeat it. It equals its
//! parent's run until the added fault, which therefore hits exactly its commit or request.

use std::collections::BTreeSet;
use std::time::Duration;

use itertools::Itertools as _;
use kit_model::{Address, Policy, Role, Timestamp};
use kit_simulator::{
    FAULTS, Fault, FaultKind, Moment, Origin, Run, SimulatedCluster, Simulator, Target,
};

use crate::clusters::Shapes as _;

/// Number of pairs of faults that are tried for each operation, after all single ones.
const PAIRS: usize = 1_000;

/// Time in which a cluster has shrunk, before it grows again.
const SHRINKING_TIME: Duration = Duration::from_mins(10);

/// A schedule, with the commits and requests that follow its last event.
#[derive(Debug, Clone)]
struct SearchNode {
    faults: Vec<Fault>,
    from: Origin,
    /// Time at which `from` is.
    zero: Timestamp,
    moments: Vec<Moment>,
}

/// Returns the operations that the search covers, each with its name and schedule.
fn scenarios(cluster: &SimulatedCluster) -> Vec<(&'static str, Vec<Fault>)> {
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
    let lost = cluster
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

impl SearchNode {
    /// Runs a schedule. An empty one covers the creation of the cluster.
    fn run(simulator: &Simulator, faults: Vec<Fault>) -> (Self, Run) {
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

    /// Returns each fault of these kinds at each of its moments.
    fn next_faults<'a>(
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
    fn with(&self, fault: Fault) -> Vec<Fault> {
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

#[test]
fn search_crashes_the_leader_at_each_request_of_a_repair() {
    let cluster = SimulatedCluster::of_size(3, 0).expect("a cluster");
    let simulator = Simulator::new(cluster.clone(), Policy::default());
    let kill = Fault::parse(FaultKind::Kill, "managers.m2@10s").expect("a fault");
    let (repair, _) = SearchNode::run(&simulator, vec![kill]);
    let mut interrupted = Vec::new();
    for fault in repair.next_faults(&cluster, &[FaultKind::CrashOnSend].into()) {
        let run = simulator.run(0, &repair.with(fault), Duration::ZERO, true);
        assert_eq!(run.violation, None);
        let crash = run
            .lines
            .iter()
            .position(|line| line.kind == "crash")
            .unwrap_or(0);
        let step = run.lines[..crash].iter().rfind(|line| line.kind == "step");
        interrupted.extend(step.and_then(|line| Some(line.what.split_once(':')?.0.to_owned())));
    }
    interrupted.dedup();
    assert_eq!(
        interrupted,
        ["force-detach volume", "create machine", "attach volume"]
    );
}

#[test]
#[ignore = "takes minutes, even with --release"]
fn no_fault_at_any_step_breaks_an_invariant() {
    let cluster = SimulatedCluster::of_size(3, 2).expect("a cluster");
    let simulator = Simulator::new(cluster.clone(), Policy::default());
    let kinds = FAULTS.iter().map(|info| info.kind).collect();
    let mut broken = Vec::new();
    for (name, events) in scenarios(&cluster) {
        let mut run = |faults: Vec<Fault>| {
            let (node, run) = SearchNode::run(&simulator, faults);
            let flags = run.faults.iter().join(" ");
            broken.extend(
                run.violation
                    .map(|violation| format!("{name}: {flags}: {violation}")),
            );
            node
        };
        let root = run(events);
        let faults = root.next_faults(&cluster, &kinds);
        let singles = faults.map(|fault| run(root.with(fault))).collect_vec();
        assert!(!singles.is_empty(), "{name} has no step");
        let pairs = || {
            singles.iter().flat_map(|node| {
                node.next_faults(&cluster, &kinds)
                    .map(move |fault| (node, fault))
            })
        };
        for (node, fault) in pairs().step_by(pairs().count() / PAIRS + 1) {
            run(node.with(fault));
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
}
