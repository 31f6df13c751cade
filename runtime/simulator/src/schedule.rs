//! Random schedules of faults, and their reduction to the faults that matter.
//!
//! Independent faults rarely coincide. Half of the schedules therefore follow a pattern, such as
//! the loss of two managers, or a failure during an update.

use std::collections::BTreeSet;

use kit_model::Address;

use crate::cluster::SimulatedCluster;
use crate::fault::{Fault, FaultKind, Origin, Shape, Target};
use crate::random::{Random, Stream};

/// Maximum number of faults.
const MAX_FAULTS: u64 = 7;

/// Share of the schedules whose Swarm has services.
const SERVICES_PERCENT: u64 = 30;

/// Number of attempts to add a fault to an empty schedule.
const MAX_REDRAWS: u32 = 32;

/// Time of the faults in a schedule that starts with the creation of the cluster. Three managers
/// need two minutes.
const BOOTSTRAP_WINDOW_MS: u64 = 3 * 60 * 1000;

/// Time of the faults in other schedules: as long as an update of three managers.
const WINDOW_MS: u64 = 8 * 60 * 1000;

/// Returns the schedule of `seed` with faults of these kinds.
#[must_use]
pub(crate) fn random_schedule(
    seed: u64,
    cluster: &SimulatedCluster,
    kinds: &BTreeSet<FaultKind>,
) -> Vec<Fault> {
    if kinds.is_empty() {
        return Vec::new();
    }
    let mut random = Random::new(seed, Stream::Schedule);
    // One schedule in eight starts with the creation of the cluster.
    let (from, window_ms) = if random.percent(12) {
        (Origin::Boot, BOOTSTRAP_WINDOW_MS)
    } else {
        (Origin::Ready, WINDOW_MS)
    };
    let mut draw = ScheduleGenerator {
        random,
        cluster,
        kinds,
        from,
        window_ms,
        faults: Vec::new(),
        lost: BTreeSet::new(),
    };
    if draw.from == Origin::Boot && draw.random.percent(50) {
        draw.fault_during_creation();
    }
    match draw.random.below(20) {
        0..=1 => draw.lose_many(false),
        2 => draw.lose_many(true),
        3..=5 => draw.faults_during_update(),
        6 => draw.repeated_failure(),
        7..=10 => draw.lost_answers_during_repair(),
        11..=12 => draw.partitioned_leader(),
        13 => draw.shrink_and_grow(),
        14 => draw.change_by_hand_before_replacement(),
        _ => {}
    }
    let many = draw
        .random
        .within(u64::from(draw.faults.is_empty()), MAX_FAULTS - 1);
    for _ in 0..draw.random.within(u64::from(draw.faults.is_empty()), many) {
        draw.any();
    }
    for _ in 0..MAX_REDRAWS {
        if draw.faults.is_empty() {
            draw.any();
        }
    }
    // Services matter only once the cluster is ready.
    if from == Origin::Ready && Random::new(seed, Stream::Services).percent(SERVICES_PERCENT) {
        draw.add(FaultKind::Deploy, None, 0, 0);
    }
    let mut faults = draw.faults;
    faults.sort_by_key(|fault| fault.at_ms);
    faults
}

struct ScheduleGenerator<'a> {
    random: Random,
    cluster: &'a SimulatedCluster,
    kinds: &'a BTreeSet<FaultKind>,
    from: Origin,
    window_ms: u64,
    faults: Vec<Fault>,
    /// Managers that lose their state. A majority always keeps it.
    lost: BTreeSet<Address>,
}

impl ScheduleGenerator<'_> {
    fn add(&mut self, kind: FaultKind, target: Option<Target>, at_ms: u64, for_ms: u64) {
        if self.kinds.contains(&kind) && self.cluster.can_have(kind) {
            self.faults.push(Fault {
                kind,
                target,
                from: self.from,
                at_ms,
                for_ms,
            });
        }
    }

    fn time(&mut self) -> u64 {
        self.random.below(self.window_ms)
    }

    fn manager(&mut self) -> Target {
        if self.random.percent(35) {
            return Target::Leader;
        }
        if self.random.percent(15) {
            return Target::Follower;
        }
        self.named_manager()
    }

    fn named_manager(&mut self) -> Target {
        self.random
            .pick(self.cluster.managers())
            .cloned()
            .map_or(Target::Leader, Target::Address)
    }

    fn any_member(&mut self) -> Target {
        if self.random.percent(30) {
            let others = self.cluster.others();
            if let Some(address) = self.random.pick(&others) {
                return Target::Address(address.clone());
            }
        }
        self.manager()
    }

    /// Returns a member of a stateful service, or any member if there is none.
    fn reporting_member(&mut self) -> Target {
        let services = self
            .cluster
            .spec()
            .groups
            .values()
            .filter(|group| group.service.is_some());
        let members: Vec<&Address> = services.flat_map(|group| &group.members).collect();
        match self.random.pick(&members) {
            Some(&address) => Target::Address(address.clone()),
            None => self.any_member(),
        }
    }

    fn worker(&mut self) -> Option<Target> {
        self.random
            .pick(&self.cluster.workers())
            .cloned()
            .map(Target::Address)
    }

    /// Decides if a worker instead of a manager loses its state.
    fn is_for_worker(&mut self, kind: FaultKind) -> bool {
        !matches!(kind, FaultKind::StaleVoter | FaultKind::Demote)
            && !self.cluster.workers().is_empty()
            && self.random.percent(40)
    }

    /// Returns a manager that may lose its state, if a majority keeps it.
    fn replaceable_manager(&mut self) -> Option<Target> {
        let managers = self.cluster.managers();
        let address = self.random.pick(managers)?.clone();
        if !self.lost.contains(&address) && self.lost.len() >= (managers.len().max(1) - 1) / 2 {
            return None;
        }
        self.lost.insert(address.clone());
        Some(Target::Address(address))
    }

    fn duration(&mut self, kind: FaultKind) -> u64 {
        let (low, high) = match kind {
            FaultKind::Cut | FaultKind::Isolate => (3_000, 120_000),
            FaultKind::Freeze | FaultKind::FreezeMachine => (1_000, 150_000),
            FaultKind::FreezeOnSend => (2_000, 200_000),
            FaultKind::DelayCall => (5_000, 299_000),
            FaultKind::UnmanagedResource => (60_000, 300_000),
            FaultKind::SlowStart => (60_000, 480_000),
            FaultKind::FailDocker | FaultKind::FailWorkers if self.random.percent(15) => {
                (1_200_000, 2_400_000)
            }
            FaultKind::FailDocker | FaultKind::FailWorkers => (30_000, 400_000),
            _ => (10_000, 200_000),
        };
        self.random.within(low, high)
    }

    fn any(&mut self) {
        let kinds: Vec<FaultKind> = self
            .kinds
            .iter()
            .copied()
            .filter(|kind| *kind != FaultKind::Deploy)
            .collect();
        let Some(kind) = self.random.pick(&kinds).copied() else {
            return;
        };
        let at_ms = self.time();
        self.one(kind, at_ms);
    }

    fn one(&mut self, kind: FaultKind, at_ms: u64) {
        let for_ms = match kind.info().shape {
            Shape::For | Shape::Everywhere => self.duration(kind),
            Shape::At | Shape::Operator => 0,
        };
        let target = match kind {
            // A cluster with only one or two managers does not survive the loss of one.
            kind if kind.loses_state() && self.from == Origin::Boot => return,
            FaultKind::Promote => match self.worker() {
                Some(target) => Some(target),
                None => return,
            },
            kind if kind.loses_state() && self.is_for_worker(kind) => self.worker(),
            kind if kind.loses_state() => match self.replaceable_manager() {
                Some(target) => Some(target),
                None => return,
            },
            FaultKind::UnmanagedResource => Some(self.named_manager()),
            FaultKind::FalseReport => Some(self.reporting_member()),
            FaultKind::Kill
            | FaultKind::Replace
            | FaultKind::RewriteDaemonJson
            | FaultKind::Stop
            | FaultKind::FreezeMachine
            | FaultKind::Cut
            | FaultKind::Isolate
            | FaultKind::UnknownState
            | FaultKind::FailDocker => Some(self.any_member()),
            _ => match kind.info().shape {
                Shape::At | Shape::For => Some(self.manager()),
                Shape::Everywhere | Shape::Operator => None,
            },
        };
        self.add(kind, target, at_ms, for_ms);
    }

    /// A majority of the managers, or all, fail within seconds.
    fn lose_many(&mut self, all: bool) {
        let managers = self.cluster.managers().to_vec();
        let many = if all {
            managers.len()
        } else {
            managers.len() / 2 + 1
        };
        let skip = usize::try_from(self.random.below(managers.len() as u64)).unwrap_or(0);
        let at_ms = self.time();
        for address in managers.iter().cycle().skip(skip).take(many) {
            let at_ms = at_ms + self.random.below(25_000);
            let kind = if self.random.percent(75) {
                FaultKind::Kill
            } else {
                FaultKind::Stop
            };
            self.add(kind, Some(Target::Address(address.clone())), at_ms, 0);
        }
    }

    /// Faults during an update.
    fn faults_during_update(&mut self) {
        let at_ms = self.random.below(self.window_ms / 4);
        self.add(FaultKind::Update, None, at_ms, 0);
        for _ in 0..self.random.within(0, 2) {
            let at_ms = at_ms + self.random.below(180_000);
            self.any_of(
                &[
                    FaultKind::Kill,
                    FaultKind::Cut,
                    FaultKind::CrashOnSend,
                    FaultKind::Freeze,
                    FaultKind::Rollback,
                ],
                at_ms,
            );
        }
    }

    /// Removes managers and adds them again, with a fault in between.
    fn shrink_and_grow(&mut self) {
        let mut at_ms = self.random.below(self.window_ms / 4);
        self.add(FaultKind::Resize, None, at_ms, 0);
        for _ in 0..self.random.within(0, 2) {
            let at_ms = at_ms + self.random.below(180_000);
            self.any_of(
                &[
                    FaultKind::Kill,
                    FaultKind::Stop,
                    FaultKind::Crash,
                    FaultKind::LoseReply,
                ],
                at_ms,
            );
        }
        at_ms += self.random.below(300_000);
        let back = if self.random.percent(50) {
            FaultKind::Resize
        } else {
            FaultKind::Rollback
        };
        self.add(back, None, at_ms, 0);
    }

    /// A person changes a node, and then Kit has to replace machines.
    fn change_by_hand_before_replacement(&mut self) {
        let at_ms = self.random.below(self.window_ms / 4);
        let kinds = [
            FaultKind::Promote,
            FaultKind::RewriteDaemonJson,
            FaultKind::Leave,
            FaultKind::RemoveNode,
        ];
        self.any_of(&kinds, at_ms);
        let target = self
            .faults
            .last()
            .and_then(|fault| fault.target.clone())
            .unwrap_or(Target::Leader);
        let at_ms = at_ms + self.random.below(60_000);
        match self.random.below(3) {
            0 => self.add(FaultKind::Update, None, at_ms, 0),
            1 => self.add(FaultKind::Kill, Some(target), at_ms, 0),
            _ => {
                self.add(FaultKind::Replace, Some(target), at_ms, 0);
                self.one(FaultKind::Replace, at_ms);
            }
        }
    }

    /// The first manager fails while the others join, or an operator commits a change.
    fn fault_during_creation(&mut self) {
        let at_ms = self.random.below(self.window_ms);
        if self.random.percent(70) {
            self.add(FaultKind::Kill, Some(Target::Leader), at_ms, 0);
        }
        if self.random.percent(50) {
            let at_ms = self.random.below(self.window_ms);
            self.any_of(
                &[FaultKind::Update, FaultKind::Scale, FaultKind::Resize],
                at_ms,
            );
        }
    }

    /// One member fails several times.
    fn repeated_failure(&mut self) {
        let target = self.named_manager();
        let mut at_ms = self.random.below(60_000);
        if self.random.percent(50) {
            self.add(FaultKind::FailDocker, Some(target), at_ms, 2_400_000);
            return;
        }
        for _ in 0..self.random.within(2, 4) {
            self.add(FaultKind::Kill, Some(target.clone()), at_ms, 0);
            at_ms += self.random.within(5_000, 120_000);
        }
    }

    /// Requests and answers are lost while a member is repaired.
    fn lost_answers_during_repair(&mut self) {
        let at_ms = self.time();
        let target = self.any_member();
        let kind = if self.random.percent(70) {
            FaultKind::Kill
        } else {
            FaultKind::Stop
        };
        self.add(kind, Some(target), at_ms, 0);
        for _ in 0..self.random.within(1, 3) {
            let at_ms = at_ms + self.random.below(60_000);
            self.any_of(
                &[
                    FaultKind::LoseReply,
                    FaultKind::LoseCommit,
                    FaultKind::LoseCall,
                    FaultKind::DelayCall,
                    FaultKind::CrashOnCommit,
                    FaultKind::CrashOnSend,
                    FaultKind::FreezeOnSend,
                    FaultKind::Lag,
                    FaultKind::PartialListing,
                ],
                at_ms,
            );
        }
    }

    /// The leader is frozen or partitioned during a repair, so that another one takes over.
    fn partitioned_leader(&mut self) {
        let at_ms = self.time();
        let target = self.any_member();
        self.add(FaultKind::Kill, Some(target), at_ms, 0);
        let at_ms = at_ms + self.random.below(40_000);
        let kinds = [
            FaultKind::Cut,
            FaultKind::Freeze,
            FaultKind::FreezeMachine,
            FaultKind::FreezeOnSend,
        ];
        if let Some(kind) = self.random.pick(&kinds).copied() {
            let for_ms = self.duration(kind);
            self.add(kind, Some(Target::Leader), at_ms, for_ms);
            if self.random.percent(50) {
                let at_ms = at_ms + self.random.below(30_000);
                self.add(FaultKind::Cut, Some(Target::Leader), at_ms, for_ms);
            }
        }
    }

    fn any_of(&mut self, kinds: &[FaultKind], at_ms: u64) {
        if let Some(kind) = self.random.pick(kinds).copied() {
            self.one(kind, at_ms);
        }
    }
}

/// Maximum number of runs to reduce a schedule.
const MAX_TRIALS: usize = 400;

/// Times are rounded to the first of these that still breaks the invariant: `--kill leader@1min`,
/// not `--kill leader@61237ms`.
const ROUNDINGS_MS: [u64; 3] = [60_000, 10_000, 1_000];

/// Removes faults from `schedule`, then shortens and rounds their times, as long as `breaks`
/// returns true.
pub(crate) fn shrink(schedule: &[Fault], mut breaks: impl FnMut(&[Fault]) -> bool) -> Vec<Fault> {
    let mut trials = 0_usize;
    let mut holds = |candidate: &[Fault]| {
        trials += 1;
        trials <= MAX_TRIALS && breaks(candidate)
    };
    let mut best = schedule.to_vec();
    drop_parts(&mut best, &mut holds);
    shorten(&mut best, &mut holds);
    round(&mut best, &mut holds);
    best
}

/// Removes halves of the schedule first, then smaller parts, then single faults.
fn drop_parts(best: &mut Vec<Fault>, holds: &mut impl FnMut(&[Fault]) -> bool) {
    let mut size = best.len().div_ceil(2).max(1);
    while !best.is_empty() {
        let mut dropped = false;
        let mut from = 0;
        while from < best.len() {
            let to = (from + size).min(best.len());
            let candidate: Vec<Fault> = best[..from].iter().chain(&best[to..]).cloned().collect();
            if holds(&candidate) {
                *best = candidate;
                dropped = true;
            } else {
                from = to;
            }
        }
        if size > 1 {
            size = size.div_ceil(2);
        } else if !dropped {
            return;
        }
    }
}

fn shorten(best: &mut [Fault], holds: &mut impl FnMut(&[Fault]) -> bool) {
    for index in 0..best.len() {
        // 17 steps reduce a day to a second.
        for _ in 0..17 {
            let mut candidate = best.to_vec();
            candidate[index].for_ms /= 2;
            if candidate[index].for_ms < 1_000 || !holds(&candidate) {
                break;
            }
            best.clone_from_slice(&candidate);
        }
    }
}

fn round(best: &mut [Fault], holds: &mut impl FnMut(&[Fault]) -> bool) {
    for index in 0..best.len() {
        for field in [at_ms, for_ms] {
            for rounding in ROUNDINGS_MS {
                let mut candidate = best.to_vec();
                let time = field(&mut candidate[index]);
                let rounded = *time / rounding * rounding;
                if *time == rounded {
                    break;
                }
                *time = rounded;
                if rounded > 0 && holds(&candidate) {
                    best.clone_from_slice(&candidate);
                    break;
                }
            }
        }
    }
}

const fn at_ms(fault: &mut Fault) -> &mut u64 {
    &mut fault.at_ms
}

const fn for_ms(fault: &mut Fault) -> &mut u64 {
    &mut fault.for_ms
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::{MAX_TRIALS, random_schedule, shrink};
    use crate::cluster::SimulatedCluster;
    use crate::fault::{FAULTS, Fault, FaultKind, Origin, Target};

    #[test]
    fn schedules_have_all_kinds_and_keep_a_majority() {
        let cluster = SimulatedCluster::of_size(3, 2).expect("a cluster");
        let all: BTreeSet<FaultKind> = FAULTS.iter().map(|info| info.kind).collect();
        let mut seen = BTreeSet::new();
        for seed in 0..2_000 {
            let schedule = random_schedule(seed, &cluster, &all);
            assert!(!schedule.is_empty());
            let lost: BTreeSet<&Target> = schedule
                .iter()
                .filter(|fault| {
                    matches!(
                        fault.kind,
                        FaultKind::LoseVolume
                            | FaultKind::Wipe
                            | FaultKind::Expire
                            | FaultKind::StaleVoter
                    )
                })
                .filter_map(|fault| fault.target.as_ref())
                .filter(|target| target.to_string().starts_with("managers."))
                .collect();
            assert!(lost.len() <= 1, "{schedule:?}");
            seen.extend(schedule.iter().map(|fault| fault.kind));
        }
        assert_eq!(seen, all);
    }

    #[test]
    fn schedules_have_only_the_requested_kinds() {
        let cluster = SimulatedCluster::of_size(5, 0).expect("a cluster");
        let kinds = BTreeSet::from([FaultKind::Kill]);
        for seed in 0..200 {
            assert!(
                random_schedule(seed, &cluster, &kinds)
                    .iter()
                    .all(|fault| fault.kind == FaultKind::Kill)
            );
        }
        assert!(random_schedule(1, &cluster, &BTreeSet::new()).is_empty());
    }

    fn fault(kind: FaultKind, at_ms: u64, for_ms: u64) -> Fault {
        Fault {
            kind,
            target: None,
            from: Origin::Ready,
            at_ms,
            for_ms,
        }
    }

    #[test]
    fn shrinking_keeps_what_breaks_and_rounds_times() {
        let schedule: Vec<Fault> = (0..20)
            .map(|n| {
                fault(
                    if n % 7 == 3 {
                        FaultKind::Throttle
                    } else {
                        FaultKind::Lag
                    },
                    10_123 + n * 7_001,
                    90_777,
                )
            })
            .collect();
        let short = shrink(&schedule, |candidate| {
            candidate
                .iter()
                .filter(|fault| fault.kind == FaultKind::Throttle && fault.for_ms > 20_000)
                .count()
                >= 2
        });
        assert_eq!(short.len(), 2);
        assert!(
            short
                .iter()
                .all(|fault| fault.at_ms % 10_000 == 0 && fault.for_ms < 46_000),
            "{short:?}"
        );
    }

    #[test]
    fn shrinking_is_bounded() {
        let schedule: Vec<Fault> = (0..500).map(|n| fault(FaultKind::Lag, n, n)).collect();
        let mut trials = 0;
        shrink(&schedule, |_| {
            trials += 1;
            false
        });
        assert!(trials <= MAX_TRIALS);
    }
}
