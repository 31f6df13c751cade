//! Final lease check before a request is sent.

use std::time::Duration;

use kit_model::{Action, Authority, BootInstant, Call, Epoch, Lease, Now, Policy};

/// The requests that a process may send now. The driver copies it after each event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LeaseGuard(Allowed);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum Allowed {
    #[default]
    Nothing,
    Lease(Lease),
    Recovery {
        not_after: BootInstant,
    },
    Operator,
}

/// Reason why a request must not be sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// This process has no lease.
    #[error("no lease")]
    NoLease,
    /// The request belongs to another lease.
    #[error("the lease of epoch {call} was replaced by epoch {open}")]
    OtherEpoch {
        /// Epoch of the request.
        call: Epoch,
        /// Epoch of the current lease.
        open: Epoch,
    },
    #[error("the lease has expired")]
    Expired,
    /// The lease is about to expire.
    #[error("the lease expires in {} ms; {} ms are needed", .left.as_millis(), .needed.as_millis())]
    TooLate { left: Duration, needed: Duration },
    /// Quorum recovery may not send this request.
    #[error("automatic quorum recovery may not send this request")]
    NotForRecovery,
}

impl LeaseGuard {
    /// Allows no request.
    #[must_use]
    pub const fn closed() -> Self {
        Self(Allowed::Nothing)
    }

    /// Allows the requests of this lease.
    #[must_use]
    pub const fn lease(lease: Lease) -> Self {
        Self(Allowed::Lease(lease))
    }

    /// Allows the requests of a quorum recovery.
    #[must_use]
    pub const fn recovery(not_after: BootInstant) -> Self {
        Self(Allowed::Recovery { not_after })
    }

    /// Allows only requests of an operator.
    #[must_use]
    pub const fn operator() -> Self {
        Self(Allowed::Operator)
    }

    /// Checks that `call` may be sent now.
    ///
    /// # Errors
    /// The reason why it must not.
    pub fn admit(&self, call: &Call, policy: &Policy, now: Now) -> Result<(), Refusal> {
        let not_after = match (self.0, call.authority) {
            (Allowed::Lease(lease), Authority::Lease(epoch)) => {
                if epoch != lease.epoch {
                    return Err(Refusal::OtherEpoch {
                        call: epoch,
                        open: lease.epoch,
                    });
                }
                lease.not_after
            }
            (Allowed::Recovery { not_after }, Authority::Recovery) => {
                let is_allowed = matches!(
                    call.action,
                    Action::StartMachine { .. }
                        | Action::CreateMachine(_)
                        | Action::AttachVolume { .. }
                        | Action::ForceDetach { .. }
                );
                if !is_allowed {
                    return Err(Refusal::NotForRecovery);
                }
                not_after
            }
            (Allowed::Operator, Authority::Operator) => call.not_after,
            _ => return Err(Refusal::NoLease),
        };
        let needed = policy.lease_margin;
        match not_after.min(call.not_after) - now.boot {
            Duration::ZERO => Err(Refusal::Expired),
            left if left < needed => Err(Refusal::TooLate { left, needed }),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use kit_model::{Address, CallId, MachineId, Timestamp};

    use super::*;

    fn call(authority: Authority, action: Action) -> Call {
        Call {
            id: CallId(1),
            address: Address::from("managers.m1"),
            authority,
            not_after: BootInstant::from_millis(10_000),
            action,
        }
    }

    fn start() -> Action {
        Action::StartMachine {
            machine: MachineId::from("i-1"),
        }
    }

    fn at(boot_ms: u64) -> Now {
        Now {
            boot: BootInstant::from_millis(boot_ms),
            wall: Timestamp::ZERO,
        }
    }

    #[test]
    fn lease_allows_its_epoch_until_the_margin() {
        let policy = Policy::default();
        let guard = LeaseGuard::lease(Lease {
            epoch: Epoch(7),
            not_after: BootInstant::from_millis(10_000),
        });
        let call = call(Authority::Lease(Epoch(7)), start());
        assert_eq!(guard.admit(&call, &policy, at(9_000)), Ok(()));
        assert_eq!(
            guard.admit(&call, &policy, at(9_001)),
            Err(Refusal::TooLate {
                left: Duration::from_millis(999),
                needed: Duration::from_secs(1)
            })
        );
        let other = super::tests::call(Authority::Lease(Epoch(6)), start());
        assert_eq!(
            guard.admit(&other, &policy, at(0)),
            Err(Refusal::OtherEpoch {
                call: Epoch(6),
                open: Epoch(7)
            })
        );
    }

    #[test]
    fn quorum_recovery_terminates_nothing() {
        let policy = Policy::default();
        let guard = LeaseGuard::recovery(BootInstant::from_millis(10_000));
        assert_eq!(
            guard.admit(&call(Authority::Recovery, start()), &policy, at(0)),
            Ok(())
        );
        let take = Action::ForceDetach {
            volume: kit_model::VolumeId::from("vol-1"),
            machine: MachineId::from("i-1"),
        };
        assert_eq!(
            guard.admit(&call(Authority::Recovery, take), &policy, at(0)),
            Ok(())
        );
        let end = Action::TerminateMachine {
            machine: MachineId::from("i-1"),
        };
        assert_eq!(
            guard.admit(&call(Authority::Recovery, end), &policy, at(0)),
            Err(Refusal::NotForRecovery)
        );
        assert_eq!(
            guard.admit(&call(Authority::Lease(Epoch(1)), start()), &policy, at(0)),
            Err(Refusal::NoLease)
        );
    }

    #[test]
    fn closed_guard_allows_nothing() {
        let policy = Policy::default();
        for authority in [
            Authority::Lease(Epoch(0)),
            Authority::Recovery,
            Authority::Operator,
        ] {
            assert_eq!(
                LeaseGuard::closed().admit(&call(authority, start()), &policy, at(0)),
                Err(Refusal::NoLease)
            );
        }
    }
}
