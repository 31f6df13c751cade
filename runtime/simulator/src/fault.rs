//! Faults of a run and their notation: `kill leader@60s`, `cut managers.m2@1min+30s`.

use std::str::FromStr;
use std::time::Duration;

use derive_more::Display;
use itertools::Itertools as _;
use kit_graph::{format_duration, parse_duration};
use kit_model::Address;

/// Maximum time in a schedule.
const MAX_FAULT_TIME: Duration = Duration::from_hours(24);

/// Parameters of a kind of fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shape {
    /// A member and a time: `managers.m1@60s`.
    At,
    /// A member, a time and a duration: `managers.m1@60s+30s`.
    For,
    /// A time and a duration, for the whole cluster or cloud: `60s+30s`.
    Everywhere,
    /// A time, for a change by the operator: `60s`.
    Operator,
}

impl Shape {
    pub(crate) const fn has_target(self) -> bool {
        matches!(self, Self::At | Self::For)
    }

    pub(crate) const fn has_duration(self) -> bool {
        matches!(self, Self::For | Self::Everywhere)
    }
}

/// Description of a kind of fault.
#[derive(Debug, Clone, Copy)]
pub struct FaultInfo {
    pub kind: FaultKind,
    /// Name, which is also the option.
    pub name: &'static str,
    /// Parameters.
    pub shape: Shape,
    /// Effect, for the help.
    pub about: &'static str,
    /// Default duration.
    pub usual_duration: Duration,
}

macro_rules! faults {
    ($($kind:ident $name:literal $shape:ident $usual:literal $about:literal;)*) => {
        /// Kind of a fault, or of a change by an operator.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum FaultKind {
            $($kind,)*
        }

        /// Every kind, in the order of help.
        pub const FAULTS: &[FaultInfo] = &[
            $(FaultInfo { kind: FaultKind::$kind, name: $name, shape: Shape::$shape, about: $about, usual_duration: Duration::from_secs($usual) },)*
        ];
    };
}

faults! {
    Kill "kill" At 0 "terminates the machine; its volume stays";
    Stop "stop" At 0 "stops the machine";
    FreezeMachine "freeze-machine" For 30 "freezes the whole machine, Docker and kitc";
    Freeze "freeze" For 30 "freezes kitc (SIGSTOP); Docker continues";
    FreezeOnSend "freeze-on-send" For 60 "freezes kitc between the lease check and the send of its next request";
    Crash "crash" At 0 "kills kitc; its supervisor restarts it";
    CrashOnCommit "crash-on-commit" At 0 "kills kitc after its next write of the cluster state, before it sends anything";
    CrashOnSend "crash-on-send" At 0 "kills kitc right after it sent its next request";
    Cut "cut" For 30 "cuts the machine off from the others, but not from the provider";
    Isolate "isolate" For 30 "cuts the machine off from the others and from the provider";
    LoseReply "lose-reply" At 0 "loses the answer to the next request";
    LoseCommit "lose-commit" At 0 "loses the answer to the next write of the cluster state";
    LoseCall "lose-call" At 0 "loses the next request";
    DelayCall "delay-call" For 120 "delays the next request, and loses its answer";
    Throttle "throttle" Everywhere 30 "lets the provider refuse requests because of its rate limit";
    Capacity "capacity" Everywhere 60 "lets the provider have no capacity for new machines";
    Lag "lag" Everywhere 120 "delays the provider's listings";
    PartialListing "partial-listing" Everywhere 60 "makes the provider's listings incomplete";
    UnknownState "unknown-state" For 60 "hides the machine's state in the provider's listings";
    LoseVolume "lose-volume" At 0 "deletes the member's volume";
    Wipe "wipe" At 0 "erases the member's disk and reboots its machine";
    Expire "expire" At 0 "lets the node's certificate expire";
    RotateCa "rotate-ca" Operator 0 "rotates the Swarm's CA; disconnected nodes keep the old one";
    StaleVoter "stale-voter" At 0 "wipes the manager and joins it manually, which leaves a stale voter";
    Impersonate "impersonate" At 0 "lets a worker's Docker Engine claim to be this member";
    FalseReport "false-report" For 120 "lets the machine report that it removed other members of its ensemble, or that its boot failed";
    UnmanagedResource "unmanaged-resource" For 120 "assigns the member's IP address to an unmanaged resource once it is free";
    ClockJump "clock-jump" At 0 "moves the machine's wall clock by an hour";
    FailDocker "fail-docker" For 120 "stops Docker on the member's machine, and on new ones";
    FailWorkers "fail-workers" Everywhere 600 "terminates all workers, and stops Docker on new ones";
    SlowStart "slow-start" Everywhere 360 "lets each boot in this time take that much longer";
    Promote "promote" At 0 "makes the worker a manager, with `docker node promote`";
    Demote "demote" At 0 "makes the manager a worker, with `docker node demote`";
    Leave "leave" At 0 "runs `docker swarm leave --force` on the machine";
    RemoveNode "remove-node" At 0 "removes the node, with `docker node rm --force`";
    RewriteDaemonJson "rewrite-daemon-json" At 0 "writes Docker's daemon.json without Kit's labels";
    Update "update" Operator 0 "commits a change that updates every machine";
    Scale "scale" Operator 0 "commits another number of workers";
    Pin "pin" Operator 0 "commits a member at the IP address of a worker without a name";
    Rename "rename" Operator 0 "commits other names for the groups with a count, or the former ones again";
    Resize "resize" Operator 0 "commits fewer managers, or the former number again";
    Rollback "rollback" Operator 0 "commits the previous revision again, if there is one";
    Replace "replace" At 0 "orders a new machine for the member, with `kitc replace`";
    Restore "restore" At 0 "restores the member's volume from a snapshot of this moment, with `kitc replace --snapshot`";
    Pause "pause" Everywhere 60 "pauses the cluster, then resumes it";
    PauseMember "pause-member" For 120 "pauses the member, then resumes it";
    Reboot "reboot" Operator 0 "reboots all hosts, with `kitc reboot`";
    Deploy "deploy" Operator 0 "deploys six services of different kinds, unless --stack has deployed others";
    DeployData "deploy-data" Operator 0 "deploys services with volumes and a bind mount, unless others are deployed";
    Move "move" Operator 0 "commits new addresses for all groups, members and resources, with `moved`";
    Load "load" Everywhere 600 "triples the replicas of each service with reservations";
    Relabel "relabel" Operator 0 "commits other values for the node labels of one group, or the former ones again";
    Availability "availability" Operator 0 "commits in turn: the opposite `tasks` for managers, a drained member in each group, a paused one, and the file's settings";
    BackUp "back-up" Operator 0 "backs up the data of all services; the operator then restores a held member instead of giving its data up";
    MoveData "move-data" Operator 0 "commits each label that only one member has for the next member, which moves its data";
    KillApply "kill-apply" Everywhere 10 "kills the command that creates the cluster, and runs it again later";
    SecondApply "second-apply" Operator 0 "runs the command that creates the cluster a second time, in the same directory";
    OtherApply "other-apply" Operator 0 "runs the command that creates the cluster on another computer too";
}

/// Target of a fault.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Display)]
pub enum Target {
    /// The Swarm leader at that time.
    #[display("leader")]
    Leader,
    /// The first running manager that is not the leader.
    #[display("follower")]
    Follower,
    /// A member or slot.
    Address(Address),
}

/// Start of the time of a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Origin {
    /// The cluster is ready for the first time: `leader@60s`.
    Ready,
    /// The operator starts to create the cluster: `leader@boot+20s`.
    Boot,
}

/// Fault or change at a time.
///
/// It is displayed as the option that causes the same fault.
#[derive(Debug, Clone, PartialEq, Eq, Display)]
#[display("--{} {}", kind.info().name, self.argument())]
pub struct Fault {
    pub kind: FaultKind,
    /// Target. None for faults of the whole cloud.
    pub target: Option<Target>,
    /// Start of the time.
    pub from: Origin,
    pub at: Duration,
    /// Zero if the kind has no duration.
    pub duration: Duration,
}

/// Invalid notation of a fault.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("\"{text}\": {why} ({help})")]
pub struct FaultError {
    pub text: String,
    pub why: String,
    /// A valid example.
    pub help: String,
}

impl FaultKind {
    /// Returns the description.
    #[must_use]
    pub fn info(self) -> &'static FaultInfo {
        // The table defines the kinds, in the same order.
        &FAULTS[self as usize]
    }

    /// False if a schedule has it only on request, so that each seed keeps its faults.
    pub(crate) const fn is_drawn(self) -> bool {
        !matches!(self, Self::BackUp | Self::MoveData) && !self.hits_creation()
    }

    /// True if it concerns the command that creates the cluster.
    pub(crate) const fn hits_creation(self) -> bool {
        matches!(self, Self::KillApply | Self::SecondApply | Self::OtherApply)
    }

    /// True if a manager with this fault loses its Swarm state or its vote.
    pub(crate) const fn loses_state(self) -> bool {
        matches!(
            self,
            Self::LoseVolume
                | Self::Wipe
                | Self::Expire
                | Self::StaleVoter
                | Self::Restore
                | Self::Demote
                | Self::Leave
                | Self::RemoveNode
        )
    }

    /// True if an operator changes the revision, or orders new machines.
    pub(crate) const fn is_change(self) -> bool {
        matches!(
            self,
            Self::Update
                | Self::Scale
                | Self::Pin
                | Self::Rename
                | Self::Resize
                | Self::Rollback
                | Self::Replace
                | Self::Reboot
                | Self::Relabel
                | Self::MoveData
                | Self::Availability
        )
    }

    /// True if a node or a new machine may fail because of it.
    pub(crate) const fn breaks_machines(self) -> bool {
        self.loses_state()
            || matches!(
                self,
                Self::Kill
                    | Self::Stop
                    | Self::FreezeMachine
                    | Self::Cut
                    | Self::Isolate
                    | Self::RotateCa
                    | Self::Impersonate
                    | Self::FalseReport
                    | Self::FailDocker
                    | Self::FailWorkers
                    | Self::SlowStart
            )
    }

    /// True if it concerns only the `kitc` process on a manager.
    pub(crate) const fn hits_controller(self) -> bool {
        matches!(
            self,
            Self::Freeze
                | Self::FreezeOnSend
                | Self::Crash
                | Self::CrashOnCommit
                | Self::CrashOnSend
                | Self::LoseReply
                | Self::LoseCommit
                | Self::LoseCall
                | Self::DelayCall
                | Self::ClockJump
        )
    }

    /// True if controllers may be unable to observe or to act while this fault lasts.
    pub(crate) const fn blinds_controllers(self) -> bool {
        matches!(
            self,
            Self::Throttle | Self::Lag | Self::PartialListing | Self::UnknownState | Self::Isolate
        )
    }
}

impl FromStr for FaultKind {
    type Err = FaultError;

    fn from_str(text: &str) -> Result<Self, FaultError> {
        let info = FAULTS.iter().find(|info| info.name == text);
        info.map(|info| info.kind).ok_or_else(|| FaultError {
            text: text.to_owned(),
            why: "unknown kind of fault".to_owned(),
            help: format!(
                "expected all, none, or {}",
                FAULTS.iter().map(|info| info.name).join(", ")
            ),
        })
    }
}

impl Fault {
    /// Parses the value of the option of `kind`: `leader@60s`, `managers.m1@60s+30s`, `60s+30s`.
    ///
    /// # Errors
    /// When a part is missing, unexpected or not a time, or the duration is zero.
    pub fn parse(kind: FaultKind, text: &str) -> Result<Self, FaultError> {
        let info = kind.info();
        let error = |why: &str| FaultError {
            text: text.to_owned(),
            why: why.to_owned(),
            help: format!("for example --{} {}", info.name, info.example()),
        };
        let has_target = info.shape.has_target();
        let (target, when) = match text.rsplit_once('@') {
            Some((target, when)) if has_target => (
                Some(Target::parse(target).map_err(|why| error(&why.to_string()))?),
                when,
            ),
            Some(_) => return Err(error("it affects the whole cluster and has no member")),
            None if has_target => return Err(error("a member and a time are required")),
            None => (None, text),
        };
        let (from, when) = when
            .strip_prefix("boot+")
            .map_or((Origin::Ready, when), |when| (Origin::Boot, when));
        let (at, duration) = match when.split_once('+') {
            Some(_) if !info.shape.has_duration() => {
                return Err(error("it has no duration"));
            }
            Some((at, duration)) => (at, Some(duration)),
            None => (when, None),
        };
        let time = |text| parse_time(text).map_err(|why| error(&why.to_string()));
        let (at, duration) = (time(at)?, duration.map_or(Ok(info.usual_duration), time)?);
        if info.shape.has_duration() && duration.is_zero() {
            return Err(error("its duration must be longer than 0s"));
        }
        Ok(Self {
            kind,
            target,
            from,
            at,
            duration,
        })
    }

    /// Returns the value of the option.
    #[must_use]
    pub fn argument(&self) -> String {
        let target = self
            .target
            .as_ref()
            .map(|target| format!("{target}@"))
            .unwrap_or_default();
        let duration = if self.kind.info().shape.has_duration() {
            format!("+{}", format_duration(self.duration))
        } else {
            String::new()
        };
        let from = if self.from == Origin::Boot {
            "boot+"
        } else {
            ""
        };
        format!("{target}{from}{}{duration}", format_duration(self.at))
    }
}

impl FaultInfo {
    /// Returns an example value of the option.
    #[must_use]
    pub const fn example(&self) -> &'static str {
        match self.shape {
            Shape::At => "leader@60s",
            Shape::For => "leader@60s+30s",
            Shape::Everywhere => "60s+30s",
            Shape::Operator => "60s",
        }
    }
}

/// Text that is no [`Target`].
#[derive(Debug, thiserror::Error)]
enum TargetError {
    #[error("a member is required")]
    Missing,
    #[error("\"{0}\" is not a member; expected leader, follower or an address such as managers.m1")]
    Invalid(String),
}

impl Target {
    fn parse(text: &str) -> Result<Self, TargetError> {
        match text {
            "" => Err(TargetError::Missing),
            "leader" => Ok(Self::Leader),
            "follower" => Ok(Self::Follower),
            address if address.contains('.') => Ok(Self::Address(Address::from(address))),
            other => Err(TargetError::Invalid(other.to_owned())),
        }
    }
}

/// Text that [`parse_time`] refuses.
#[derive(Debug, thiserror::Error)]
pub enum TimeError {
    #[error("\"{0}\" is not a time, such as 500ms, 60s or 2min")]
    Invalid(String),
    #[error("\"{0}\" is longer than a day")]
    TooLong(String),
}

/// Parses a time.
///
/// # Errors
/// When it is not a duration, or longer than a day.
pub fn parse_time(text: &str) -> Result<Duration, TimeError> {
    let time = parse_duration(text).map_err(|_| TimeError::Invalid(text.to_owned()))?;
    if time > MAX_FAULT_TIME {
        return Err(TimeError::TooLong(text.to_owned()));
    }
    Ok(time)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{FAULTS, Fault, FaultKind, Origin, Target};

    #[test]
    fn notation_round_trips() {
        for info in FAULTS {
            let fault = Fault::parse(info.kind, info.example()).expect(info.name);
            let again = Fault::parse(info.kind, &fault.argument()).expect(info.name);
            assert_eq!(fault, again);
            assert_eq!(info.name.parse(), Ok(info.kind));
        }
    }

    #[test]
    fn errors_name_the_problem() {
        for (kind, text, part) in [
            (FaultKind::Kill, "60s", "a member and a time"),
            (FaultKind::Kill, "m1@60s", "not a member"),
            (FaultKind::Kill, "leader@soon", "not a time"),
            (FaultKind::Kill, "leader@60s+5s", "no duration"),
            (FaultKind::Cut, "leader@60s+0s", "longer than 0s"),
            (FaultKind::Kill, "leader@400d", "longer than a day"),
            (FaultKind::Throttle, "leader@60s", "whole cluster"),
            (FaultKind::Kill, "@60s", "a member is required"),
        ] {
            let error = Fault::parse(kind, text).expect_err(text);
            assert!(error.to_string().contains(part), "{error}");
        }
    }

    #[test]
    fn target_and_times_are_parsed() {
        let fault = Fault::parse(FaultKind::Cut, "managers.m1@90s+2min").expect("a fault");
        assert_eq!(fault.target, Some(Target::Address("managers.m1".into())));
        assert_eq!(
            (fault.at, fault.duration),
            (Duration::from_secs(90), Duration::from_mins(2))
        );
        assert_eq!(fault.to_string(), "--cut managers.m1@90s+2min");
        let fault = Fault::parse(FaultKind::Cut, "leader@boot+20s+30s").expect("a fault");
        assert_eq!(
            (fault.from, fault.at, fault.duration),
            (
                Origin::Boot,
                Duration::from_secs(20),
                Duration::from_secs(30)
            )
        );
        assert_eq!(fault.to_string(), "--cut leader@boot+20s+30s");
    }
}
