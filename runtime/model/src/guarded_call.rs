//! Lease check of a provider call with several requests.

use crate::{Admission, Outcome};

/// Admission of one call. If the lease guard refuses a request, the outcome depends on whether an
/// earlier one was sent.
pub struct GuardedCall<'a> {
    admission: Admission<'a>,
    changed: bool,
}

impl<'a> GuardedCall<'a> {
    /// Starts a call that has sent nothing yet.
    #[must_use]
    pub const fn by(admission: Admission<'a>) -> Self {
        Self {
            admission,
            changed: false,
        }
    }

    /// Returns an admission for additional requests that leave nothing unfinished.
    #[must_use]
    pub const fn aside(&self) -> Self {
        Self::by(self.admission)
    }

    /// Asks the guard, right before a request is sent.
    ///
    /// # Errors
    /// If the guard refuses: `NotSent` for the first request of the call, `Unknown` for a later
    /// one.
    pub fn check_lease(&mut self) -> Result<(), Outcome> {
        (self.admission)().map_err(|why| self.unsent(Outcome::NotSent(why)))?;
        self.changed = true;
        Ok(())
    }

    /// Returns the outcome of the call if one of its requests was not sent.
    #[must_use]
    pub fn unsent(&self, outcome: Outcome) -> Outcome {
        match outcome {
            Outcome::NotSent(why) if self.changed => {
                Outcome::Unknown(format!("started, but not finished: {why}"))
            }
            outcome => outcome,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    #[test]
    fn refusal_after_first_request_is_unknown() {
        let over = AtomicBool::new(true);
        let guard = || {
            if over.load(Ordering::SeqCst) {
                Err("it is over".to_owned())
            } else {
                Ok(())
            }
        };
        let mut call = GuardedCall::by(&guard);
        assert_eq!(
            call.check_lease(),
            Err(Outcome::NotSent("it is over".to_owned()))
        );
        over.store(false, Ordering::SeqCst);
        assert_eq!(call.check_lease(), Ok(()));
        over.store(true, Ordering::SeqCst);
        assert!(
            matches!(call.check_lease(), Err(Outcome::Unknown(why)) if why.ends_with("it is over"))
        );
    }
}
