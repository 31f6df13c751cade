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

#[cfg(debug_assertions)]
pub use armed::fail_point;

/// Place between two effects outside of the process. Its name for tests is in kebab case.
#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::IntoStaticStr, strum::VariantArray)]
#[strum(serialize_all = "kebab-case")]
pub enum Point {
    /// Before a controller writes the cluster state (`open` or `closed`: its lease).
    StateToWrite,
    /// The Swarm has the new cluster state; it was not read back yet.
    StateWritten,
    /// The cluster state was read back; no provider request was sent yet.
    StateConfirmed,
    /// The first manager has created the Swarm, which has no revision yet.
    FirstStateToWrite,
    /// The Swarm has the first revision, but no cluster state.
    FirstRevisionPut,
    /// The Swarm has the first cluster state; no volume has the tag `formed`.
    FirstStateWritten,
    /// Before a call (its verb) under an open lease.
    CallToSend,
    /// The join ticket of a new machine was created; its machine was not requested yet.
    TicketCreated,
    /// The lease guard admitted a request of a call (its verb), which was not sent yet. A call has
    /// one or more requests.
    CallAdmitted,
    /// A call (its verb) was answered; the controller has not processed the answer.
    CallAnswered,
    /// The leader recorded that it transfers the leadership; its Docker Engine still runs.
    EngineToStop,
    /// The leader's Docker Engine was stopped.
    EngineStopped,
    /// Before the start of this machine's Docker Engine, because the Swarm has no leader although
    /// enough managers run.
    EngineToStart,
    /// This machine's Docker Engine was started.
    EngineStarted,
    /// A join ticket was accepted; the cluster state does not have it as redeemed.
    RedemptionToWrite,
    /// The cluster state has a ticket as redeemed; the machine was not answered yet.
    RedemptionWritten,
    /// The Swarm's join tokens were rotated (`managers` or `workers`); the cluster state still has
    /// them as used.
    TokensChanged,
    /// A command has stored a revision in the Swarm; the cluster state does not name it yet.
    CommitRevisionPut,
    /// A command has committed the cluster state; its local copy is not written yet.
    CommitWritten,
    /// A request of a command (its verb), sent before the cluster is formed or by `kitc recover`,
    /// was admitted but not sent yet.
    OperatorCallAdmitted,
    /// A call of a command (its verb) was answered; the command has not processed the answer.
    OperatorCallAnswered,
}

impl Point {
    /// Returns the name for tests.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.into()
    }
}

/// Does nothing in release builds.
#[cfg(not(debug_assertions))]
#[inline(always)]
pub const fn fail_point(_point: Point, _detail: &str) {}
