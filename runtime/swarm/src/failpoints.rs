//! Failpoints: named places at which a test can kill this process, as `kill -9` does. Only in
//! builds with debug assertions.
//!
//! A test names a failpoint in the directory `/run/kit/failpoints`, or in that of the variable
//! `KIT_FAILPOINTS`:
//!
//! - `armed` has one line: `POINT`, `POINT N` for the Nth pass, or `POINT N DETAIL` for the Nth
//!   pass with this detail.
//! - The process renames `armed` to `died` before it dies, so that only one process dies.
//! - If the file `passed` exists, each pass adds a line to it.
//!
//! Only the user of the process may be able to write the directory and the file. The crate `fail`
//! ends a thread by a panic, which a controller survives.

#[cfg(debug_assertions)]
mod armed;

macro_rules! points {
    ($($(#[doc = $doc:expr])+ $point:ident = $name:literal,)+) => {
        /// Place between two effects outside of the process.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Point {
            $($(#[doc = $doc])+ $point,)+
        }

        impl Point {
            /// All failpoints.
            pub const ALL: &[Self] = &[$(Self::$point,)+];

            /// Returns the name for tests.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$point => $name,)+
                }
            }
        }
    };
}

points! {
    /// Before a controller writes the cluster state (`open` or `closed`: its lease).
    StateToWrite = "state-to-write",
    /// The Swarm has the new cluster state; it was not read back yet.
    StateWritten = "state-written",
    /// The cluster state was read back; no provider request was sent yet.
    StateConfirmed = "state-confirmed",
    /// The first manager has created the Swarm, which has no revision yet.
    FirstStateToWrite = "first-state-to-write",
    /// The Swarm has the first revision, but no cluster state.
    FirstRevisionPut = "first-revision-put",
    /// The Swarm has the first cluster state; no volume has the tag `formed`.
    FirstStateWritten = "first-state-written",
    /// Before a call (its verb) under an open lease.
    CallToSend = "call-to-send",
    /// The join ticket of a new machine was created; its machine was not requested yet.
    TicketCreated = "ticket-created",
    /// The lease guard admitted a request of a call (its verb), which was not sent yet. A call has
    /// one or more requests.
    CallAdmitted = "call-admitted",
    /// A call (its verb) was answered; the controller has not processed the answer.
    CallAnswered = "call-answered",
    /// The leader recorded that it transfers the leadership; its Docker Engine still runs.
    EngineToStop = "engine-to-stop",
    /// The leader's Docker Engine was stopped.
    EngineStopped = "engine-stopped",
    /// Before the start of this machine's Docker Engine, because the Swarm has no leader although
    /// enough managers run.
    EngineToStart = "engine-to-start",
    /// This machine's Docker Engine was started.
    EngineStarted = "engine-started",
    /// A join ticket was accepted; the cluster state does not have it as redeemed.
    RedemptionToWrite = "redemption-to-write",
    /// The cluster state has a ticket as redeemed; the machine was not answered yet.
    RedemptionWritten = "redemption-written",
    /// The Swarm's join tokens were rotated (`managers` or `workers`); the cluster state still has
    /// them as used.
    TokensChanged = "tokens-changed",
    /// A command has stored a revision in the Swarm; the cluster state does not name it yet.
    CommitRevisionPut = "commit-revision-put",
    /// A command has committed the cluster state; its local copy is not written yet.
    CommitWritten = "commit-written",
    /// A request of a command (its verb), sent before the cluster is formed or by `kitc recover`,
    /// was admitted but not sent yet.
    OperatorCallAdmitted = "operator-call-admitted",
    /// A call of a command (its verb) was answered; the command has not processed the answer.
    OperatorCallAnswered = "operator-call-answered",
}

/// Passes a failpoint. `detail` distinguishes the passes of one point, such as the verb of a call.
/// The process dies here if a test armed the failpoint.
#[cfg(debug_assertions)]
pub fn fail_point(point: Point, detail: &str) {
    armed::fail_point(point, detail);
}

/// Does nothing in release builds.
#[cfg(not(debug_assertions))]
#[inline(always)]
pub const fn fail_point(_point: Point, _detail: &str) {}
