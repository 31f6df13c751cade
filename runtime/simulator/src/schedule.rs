//! Random schedules of faults, and their reduction to the faults that matter.
//!
//! Independent faults rarely coincide. Half of the schedules therefore follow a pattern, such as
//! the loss of two managers, or a failure during an update.

use std::collections::BTreeSet;
use std::time::Duration;

use kit_model::{Address, millis};

use crate::cluster::SimulatedCluster;
use crate::fault::{Fault, FaultKind, Origin, Target};
use crate::random::{Random, Stream};

/// Maximum number of faults.
const MAX_FAULTS: u64 = 7;

/// Share of the schedules whose Swarm has services.
const SERVICES_PERCENT: u64 = 30;

/// Number of attempts to add a fault to an empty schedule.
const MAX_REDRAWS: u32 = 32;

/// Time of the faults in a schedule that starts with the creation of the cluster. Three managers
/// need two minutes.
const BOOTSTRAP_WINDOW: Duration = Duration::from_mins(3);

/// Time of the faults in other schedules: as long as an update of three managers.
const WINDOW: Duration = Duration::from_mins(8);

/// Returns the schedule of `seed` with faults of these kinds.
pub(crate) fn random_schedule(
    seed: u64,
    cluster: &SimulatedCluster,
    kinds: &BTreeSet<FaultKind>,
) -> Vec<Fault> {
    let mut draw = ScheduleGenerator::new(seed, cluster, kinds);
    // One schedule in eight starts with the creation of the cluster.
    if draw.random.percent(12) {
        (draw.from, draw.window) = (Origin::Boot, BOOTSTRAP_WINDOW);
        if draw.random.percent(50) {
            draw.fault_during_creation();
        }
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
    let least = u64::from(draw.faults.is_empty());
    let many = draw.random.within(least, MAX_FAULTS - 1);
    for _ in 0..draw.random.within(least, many) {
        draw.any();
    }
    for _ in 0..MAX_REDRAWS {
        if draw.faults.is_empty() {
            draw.any();
        }
    }
    // Services matter only once the cluster is ready.
    let mut services = Random::new(seed, Stream::Services);
    let kind = [FaultKind::Deploy, FaultKind::DeployData]
        .into_iter()
        .find(|_| services.percent(SERVICES_PERCENT));
    if let Some(kind) = kind.filter(|_| draw.from == Origin::Ready) {
        draw.one(kind, Duration::ZERO);
    }
    draw.random = Random::new(seed, Stream::Maintenance);
    draw.maintenance();
    draw.finish(seed)
}

/// Returns the dense schedule of `seed`: 8 to 14 events in 2 to 8 minutes, of two kinds of changes and
/// four other kinds. With so few kinds, one change often overtakes another.
pub(crate) fn dense_schedule(
    seed: u64,
    cluster: &SimulatedCluster,
    kinds: &BTreeSet<FaultKind>,
) -> Vec<Fault> {
    let mut draw = ScheduleGenerator::new(seed, cluster, kinds);
    draw.window = Duration::from_mins(draw.random.within(2, 8));
    let possible = kinds
        .iter()
        .copied()
        .filter(|kind| kind.is_drawn() && cluster.can_have(*kind) && *kind != FaultKind::Load);
    let (changes, others): (Vec<_>, Vec<_>) =
        possible.partition(|kind| kind.is_change() && *kind != FaultKind::Pin);
    let pools = [&changes, &changes, &others, &others, &others, &others];
    let chosen = Vec::from_iter(
        pools
            .into_iter()
            .filter_map(|pool| draw.random.pick(pool).copied()),
    );
    if draw.random.percent(2 * SERVICES_PERCENT) {
        draw.any_of(&[FaultKind::Deploy, FaultKind::DeployData], Duration::ZERO);
    }
    for _ in 0..draw.random.within(8, 14) {
        let at = draw.time();
        draw.any_of(&chosen, at);
    }
    draw.finish(seed)
}

/// Returns services, 2 to 5 changes of any kinds that overlap, and up to three other events. A dense
/// schedule has only two kinds of changes, and its many faults excuse most outages.
pub(crate) fn schedule_of_changes(
    seed: u64,
    cluster: &SimulatedCluster,
    kinds: &BTreeSet<FaultKind>,
) -> Vec<Fault> {
    let mut draw = ScheduleGenerator::new(seed, cluster, kinds);
    draw.window = Duration::from_mins(draw.random.within(1, 8));
    let possible = kinds
        .iter()
        .copied()
        .filter(|kind| kind.is_drawn() && cluster.can_have(*kind) && *kind != FaultKind::Load);
    let (changes, others): (Vec<_>, Vec<_>) = possible.partition(|kind| kind.is_change());
    draw.any_of(&[FaultKind::Deploy, FaultKind::DeployData], Duration::ZERO);
    for (pool, fewest, most) in [(&changes, 2, 5), (&others, 0, 3)] {
        for _ in 0..draw.random.within(fewest, most) {
            let at = draw.time();
            draw.any_of(pool, at);
        }
    }
    draw.finish(seed)
}

/// Returns one to three moves of data, and a part of the dense schedule of `seed`. Half of the moves
/// also get a fault or a rollback in their first minute.
pub(crate) fn schedule_of_moves(
    seed: u64,
    cluster: &SimulatedCluster,
    kinds: &BTreeSet<FaultKind>,
) -> Vec<Fault> {
    use FaultKind::{
        Crash, CrashOnCommit, Cut, DelayCall, FreezeMachine, FreezeOnSend, Kill, LoseCommit,
        Rollback, Stop,
    };
    let mut draw = ScheduleGenerator::new(seed, cluster, kinds);
    draw.random = Random::new(seed, Stream::DataMoves);
    draw.faults = dense_schedule(seed, cluster, kinds);
    let share = draw.random.within(10, 100);
    draw.faults.retain(|_| draw.random.percent(share));
    for _ in 0..draw.random.within(1, 3) {
        let at = draw.random.time_below(WINDOW / 2);
        draw.one(FaultKind::MoveData, at);
        if draw.random.percent(50) {
            let nearby = [
                Crash,
                CrashOnCommit,
                Cut,
                DelayCall,
                FreezeMachine,
                FreezeOnSend,
                Kill,
                LoseCommit,
                Rollback,
                Stop,
            ];
            draw.some_of(&nearby, 1, at, Duration::from_mins(1));
        }
    }
    draw.faults.sort_by_key(|fault| fault.at);
    draw.faults
}

struct ScheduleGenerator<'a> {
    random: Random,
    cluster: &'a SimulatedCluster,
    kinds: &'a BTreeSet<FaultKind>,
    from: Origin,
    window: Duration,
    faults: Vec<Fault>,
    /// Managers that lose their state. A majority always keeps it.
    lost: BTreeSet<Address>,
}

impl<'a> ScheduleGenerator<'a> {
    const fn new(seed: u64, cluster: &'a SimulatedCluster, kinds: &'a BTreeSet<FaultKind>) -> Self {
        Self {
            random: Random::new(seed, Stream::Schedule),
            cluster,
            kinds,
            from: Origin::Ready,
            window: WINDOW,
            faults: Vec::new(),
            lost: BTreeSet::new(),
        }
    }

    /// Adds a fault without a duration.
    fn hit(&mut self, kind: FaultKind, target: Target, at: Duration) {
        self.add(kind, Some(target), at, Duration::ZERO);
    }

    /// Kills a machine with this probability, or else stops it.
    fn kill_or_stop(&mut self, percent: u64, target: Target, at: Duration) {
        let kind = if self.random.percent(percent) {
            FaultKind::Kill
        } else {
            FaultKind::Stop
        };
        self.hit(kind, target, at);
    }
    fn add(&mut self, kind: FaultKind, target: Option<Target>, at: Duration, duration: Duration) {
        if self.kinds.contains(&kind) && self.cluster.can_have(kind) {
            self.faults.push(Fault {
                kind,
                target,
                from: self.from,
                at,
                duration,
            });
        }
    }

    fn time(&mut self) -> Duration {
        self.random.time_below(self.window)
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

    /// Returns a member of an ensemble, or any member if there is none.
    fn reporting_member(&mut self) -> Target {
        let services = self
            .cluster
            .spec()
            .groups
            .values()
            .filter(|group| group.ensemble.is_some());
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

    fn duration(&mut self, kind: FaultKind) -> Duration {
        let (low_ms, high_ms) = match kind {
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
        self.random.time_within(low_ms, high_ms)
    }

    fn any(&mut self) {
        let kinds: Vec<FaultKind> = self
            .kinds
            .iter()
            .copied()
            .filter(|kind| {
                kind.is_drawn()
                    && !matches!(
                        kind,
                        FaultKind::DeployData
                            | FaultKind::Deploy
                            | FaultKind::Reboot
                            | FaultKind::PauseMember
                            | FaultKind::Move
                            | FaultKind::Load
                            | FaultKind::Relabel
                            | FaultKind::Availability
                    )
            })
            .collect();
        if let Some(&kind) = self.random.pick(&kinds) {
            let at = self.time();
            self.one(kind, at);
        }
    }

    fn one(&mut self, kind: FaultKind, at: Duration) {
        let shape = kind.info().shape;
        let duration = if shape.has_duration() {
            self.duration(kind)
        } else {
            Duration::ZERO
        };
        let target = match kind {
            // A cluster with only one or two managers does not survive the loss of one.
            kind if kind.loses_state() && self.from == Origin::Boot => return,
            FaultKind::Promote => self.worker(),
            kind if kind.loses_state() && self.is_for_worker(kind) => self.worker(),
            kind if kind.loses_state() => self.replaceable_manager(),
            FaultKind::UnmanagedResource => Some(self.named_manager()),
            FaultKind::FalseReport => Some(self.reporting_member()),
            FaultKind::Kill
            | FaultKind::Replace
            | FaultKind::PauseMember
            | FaultKind::RewriteDaemonJson
            | FaultKind::Stop
            | FaultKind::FreezeMachine
            | FaultKind::Cut
            | FaultKind::Isolate
            | FaultKind::UnknownState
            | FaultKind::FailDocker => Some(self.any_member()),
            _ => shape.has_target().then(|| self.manager()),
        };
        if target.is_some() || !shape.has_target() {
            self.add(kind, target, at, duration);
        }
    }

    /// A majority of the managers, or all, fail within seconds.
    fn lose_many(&mut self, all: bool) {
        let managers = self.cluster.managers();
        let many = if all {
            managers.len()
        } else {
            managers.len() / 2 + 1
        };
        let skip = self.random.below(managers.len() as u64) as usize;
        let at = self.time();
        for address in managers.iter().cycle().skip(skip).take(many) {
            let at = at + self.random.time_below(Duration::from_secs(25));
            self.kill_or_stop(75, Target::Address(address.clone()), at);
        }
    }

    fn faults_during_update(&mut self) {
        let at = self.random.time_below(self.window / 4);
        self.one(FaultKind::Update, at);
        self.some_of(
            &[
                FaultKind::Kill,
                FaultKind::Cut,
                FaultKind::CrashOnSend,
                FaultKind::Freeze,
                FaultKind::Rollback,
            ],
            0,
            at,
            Duration::from_mins(3),
        );
    }

    /// Removes managers and adds them again, with a fault in between.
    fn shrink_and_grow(&mut self) {
        let mut at = self.random.time_below(self.window / 4);
        self.one(FaultKind::Resize, at);
        self.some_of(
            &[
                FaultKind::Kill,
                FaultKind::Stop,
                FaultKind::Crash,
                FaultKind::LoseReply,
            ],
            0,
            at,
            Duration::from_mins(3),
        );
        at += self.random.time_below(Duration::from_mins(5));
        let back = if self.random.percent(50) {
            FaultKind::Resize
        } else {
            FaultKind::Rollback
        };
        self.one(back, at);
    }

    /// A person changes a node, and then Kit has to replace machines.
    fn change_by_hand_before_replacement(&mut self) {
        let at = self.random.time_below(self.window / 4);
        let kinds = [
            FaultKind::Promote,
            FaultKind::RewriteDaemonJson,
            FaultKind::Leave,
            FaultKind::RemoveNode,
        ];
        self.any_of(&kinds, at);
        let target = self
            .faults
            .last()
            .and_then(|fault| fault.target.clone())
            .unwrap_or(Target::Leader);
        let at = at + self.random.time_below(Duration::from_mins(1));
        match self.random.below(3) {
            0 => self.one(FaultKind::Update, at),
            1 => self.hit(FaultKind::Kill, target, at),
            _ => {
                self.hit(FaultKind::Replace, target, at);
                self.one(FaultKind::Replace, at);
            }
        }
    }

    /// An operator reboots the hosts, pauses a member, moves addresses or changes nodes, in
    /// addition to the other faults.
    fn maintenance(&mut self) {
        let is_alone = self.faults.is_empty();
        for (kind, percent) in [
            (FaultKind::Reboot, 30),
            (FaultKind::PauseMember, 10),
            (FaultKind::Move, 20),
            (FaultKind::Move, 5),
            (FaultKind::Relabel, 5),
            (FaultKind::Availability, 5),
        ] {
            if is_alone || self.random.percent(percent) {
                let at = self.time();
                self.one(kind, at);
            }
        }
    }

    /// Lets the services of a cluster with a range grow and shrink. Returns all faults in order.
    fn finish(mut self, seed: u64) -> Vec<Fault> {
        let mut groups = self.cluster.spec().groups.values();
        if self.from == Origin::Ready && groups.any(|group| group.autoscale.is_some()) {
            self.random = Random::new(seed, Stream::Load);
            for _ in 0..self.random.within(1, 3) {
                let at = self.time();
                self.one(FaultKind::Load, at);
            }
        }
        self.faults.sort_by_key(|fault| fault.at);
        self.faults
    }

    /// The first manager fails while the others join, or an operator commits a change.
    fn fault_during_creation(&mut self) {
        let at = self.time();
        if self.random.percent(70) {
            self.hit(FaultKind::Kill, Target::Leader, at);
        }
        if self.random.percent(50) {
            let at = self.time();
            self.any_of(
                &[FaultKind::Update, FaultKind::Scale, FaultKind::Resize],
                at,
            );
        }
    }

    /// One member fails several times.
    fn repeated_failure(&mut self) {
        let target = self.named_manager();
        let mut at = self.random.time_below(Duration::from_mins(1));
        if self.random.percent(50) {
            self.add(
                FaultKind::FailDocker,
                Some(target),
                at,
                Duration::from_mins(40),
            );
            return;
        }
        for _ in 0..self.random.within(2, 4) {
            self.hit(FaultKind::Kill, target.clone(), at);
            at += self.random.time_within(5_000, 120_000);
        }
    }

    /// Requests and answers are lost while a member is repaired.
    fn lost_answers_during_repair(&mut self) {
        let at = self.time();
        let target = self.any_member();
        self.kill_or_stop(70, target, at);
        self.some_of(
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
            1,
            at,
            Duration::from_mins(1),
        );
    }

    /// The leader is frozen or partitioned during a repair, so that another one takes over.
    fn partitioned_leader(&mut self) {
        let at = self.time();
        let target = self.any_member();
        self.hit(FaultKind::Kill, target, at);
        let at = at + self.random.time_below(Duration::from_secs(40));
        let kinds = [
            FaultKind::Cut,
            FaultKind::Freeze,
            FaultKind::FreezeMachine,
            FaultKind::FreezeOnSend,
        ];
        if let Some(kind) = self.random.pick(&kinds).copied() {
            let duration = self.duration(kind);
            self.add(kind, Some(Target::Leader), at, duration);
            if self.random.percent(50) {
                let at = at + self.random.time_below(Duration::from_secs(30));
                self.add(FaultKind::Cut, Some(Target::Leader), at, duration);
            }
        }
    }

    /// Adds at least `least` faults and up to two more, within `window` after `start`.
    fn some_of(&mut self, kinds: &[FaultKind], least: u64, start: Duration, window: Duration) {
        for _ in 0..self.random.within(least, least + 2) {
            let at = start + self.random.time_below(window);
            self.any_of(kinds, at);
        }
    }

    fn any_of(&mut self, kinds: &[FaultKind], at: Duration) {
        if let Some(kind) = self.random.pick(kinds).copied() {
            self.one(kind, at);
        }
    }
}

/// Maximum number of runs to reduce a schedule.
const MAX_TRIALS: usize = 400;

/// Times are rounded to the first of these that still breaks the invariant: `--kill leader@1min`,
/// not `--kill leader@61237ms`.
const ROUNDINGS: [Duration; 3] = [
    Duration::from_mins(1),
    Duration::from_secs(10),
    Duration::from_secs(1),
];

/// Removes faults from `schedule`, then shortens and rounds their times, as long as `breaks`
/// returns true.
pub(crate) fn shrink(schedule: &[Fault], mut breaks: impl FnMut(&[Fault]) -> bool) -> Vec<Fault> {
    let mut trials = 0_usize;
    let mut holds = |candidate: &[Fault]| {
        trials += 1;
        trials <= MAX_TRIALS && breaks(candidate)
    };
    let mut best = schedule.to_vec();
    remove_faults(&mut best, &mut holds);
    shorten(&mut best, &mut holds);
    round(&mut best, &mut holds);
    best
}

/// Removes one fault after the other, until each one is needed.
fn remove_faults(best: &mut Vec<Fault>, holds: &mut impl FnMut(&[Fault]) -> bool) {
    let mut is_shorter = true;
    while std::mem::take(&mut is_shorter) {
        for index in (0..best.len()).rev() {
            let fault = best.remove(index);
            if holds(best) {
                is_shorter = true;
            } else {
                best.insert(index, fault);
            }
        }
    }
}

fn shorten(best: &mut [Fault], holds: &mut impl FnMut(&[Fault]) -> bool) {
    for index in 0..best.len() {
        loop {
            let mut candidate = best.to_vec();
            candidate[index].duration = Duration::from_millis(millis(best[index].duration) / 2);
            if candidate[index].duration < Duration::from_secs(1) || !holds(&candidate) {
                break;
            }
            best.clone_from_slice(&candidate);
        }
    }
}

fn round(best: &mut [Fault], holds: &mut impl FnMut(&[Fault]) -> bool) {
    for index in 0..best.len() {
        for field in [at, duration] {
            for rounding in ROUNDINGS {
                let mut candidate = best.to_vec();
                let time = field(&mut candidate[index]);
                let rounded =
                    Duration::from_millis(millis(*time) / millis(rounding) * millis(rounding));
                if *time == rounded {
                    break;
                }
                *time = rounded;
                if !rounded.is_zero() && holds(&candidate) {
                    best.clone_from_slice(&candidate);
                    break;
                }
            }
        }
    }
}

const fn at(fault: &mut Fault) -> &mut Duration {
    &mut fault.at
}

const fn duration(fault: &mut Fault) -> &mut Duration {
    &mut fault.duration
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use std::collections::BTreeSet;

    use super::{MAX_TRIALS, random_schedule, shrink};
    use crate::cluster::SimulatedCluster;
    use crate::clusters::Shapes as _;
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
        // Only hosts are rebooted, and only groups with a range get a load.
        seen.extend([FaultKind::Reboot, FaultKind::Load]);
        seen.extend(all.iter().filter(|kind| !kind.is_drawn()));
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

    fn fault(kind: FaultKind, at: Duration, duration: Duration) -> Fault {
        Fault {
            kind,
            target: None,
            from: Origin::Ready,
            at,
            duration,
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
                    Duration::from_millis(10_123 + n * 7_001),
                    Duration::from_millis(90_777),
                )
            })
            .collect();
        let short = shrink(&schedule, |candidate| {
            candidate
                .iter()
                .filter(|fault| {
                    fault.kind == FaultKind::Throttle && fault.duration > Duration::from_secs(20)
                })
                .count()
                >= 2
        });
        assert_eq!(short.len(), 2);
        assert!(
            short.iter().all(|fault| fault.at.as_millis() % 10_000 == 0
                && fault.duration < Duration::from_secs(46)),
            "{short:?}"
        );
    }

    #[test]
    fn shrinking_is_bounded() {
        let schedule: Vec<Fault> = (0..500)
            .map(Duration::from_millis)
            .map(|time| fault(FaultKind::Lag, time, time))
            .collect();
        let mut trials = 0;
        shrink(&schedule, |_| {
            trials += 1;
            false
        });
        assert!(trials <= MAX_TRIALS);
    }
}
