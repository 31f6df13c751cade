//! Final lease check before a request is sent.

use std::time::Duration;

use kit_model::{Action, Authority, BootInstant, Call, Lease, Now, Policy, Refusal};

/// The requests that a process may send now. The driver copies it after each event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum LeaseGuard {
    /// No request.
    #[default]
    Closed,
    /// Those of this lease.
    Lease(Lease),
    /// Those of a quorum recovery.
    Recovery { not_after: BootInstant },
    /// Those of an operator.
    Operator,
}

impl LeaseGuard {
    /// Checks that `call` may be sent now.
    ///
    /// # Errors
    /// The reason why it must not.
    pub fn admit(&self, call: &Call, policy: &Policy, now: Now) -> Result<(), Refusal> {
        let not_after = match (*self, call.authority) {
            (Self::Lease(lease), Authority::Lease(epoch)) => {
                if epoch != lease.epoch {
                    return Err(Refusal::OtherEpoch {
                        call: epoch,
                        open: lease.epoch,
                    });
                }
                lease.not_after
            }
            (Self::Recovery { not_after }, Authority::Recovery) => {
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
            (Self::Operator, Authority::Operator) => call.not_after,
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
    use kit_model::{Address, CallId, Epoch, MachineId, Timestamp};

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
        let guard = LeaseGuard::Lease(Lease {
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
        let guard = LeaseGuard::Recovery {
            not_after: BootInstant::from_millis(10_000),
        };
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
                LeaseGuard::Closed.admit(&call(authority, start()), &policy, at(0)),
                Err(Refusal::NoLease)
            );
        }
    }
}
