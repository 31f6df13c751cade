//! Admission of a call with several requests. The gate is asked before each request that changes something. If it refuses one, the
//! outcome depends on whether an earlier request was sent.

use kit_model::{Admission, Outcome};

/// Admission of one call.
pub(crate) struct GuardedCall<'a> {
    admission: Admission<'a>,
    changed: bool,
}

impl<'a> GuardedCall<'a> {
    pub(crate) const fn by(admission: Admission<'a>) -> Self {
        Self { admission, changed: false }
    }

    /// Asks the lease guard, right before a request is sent.
    ///
    /// # Errors
    /// If the lease guard refuses: `NotSent` for the first request of the call, `Unknown` for a later one.
    pub(crate) fn check_lease(&mut self) -> Result<(), Outcome> {
        match (self.admission)() {
            Ok(()) => {
                self.changed = true;
                Ok(())
            }
            Err(why) if self.changed => Err(Outcome::Unknown(format!("started, but not finished: {why}"))),
            Err(why) => Err(Outcome::NotSent(why)),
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
        let gate = || if over.load(Ordering::SeqCst) { Err("it is over".to_owned()) } else { Ok(()) };
        let mut call = GuardedCall::by(&gate);
        assert_eq!(call.check_lease(), Err(Outcome::NotSent("it is over".to_owned())));
        over.store(false, Ordering::SeqCst);
        assert_eq!(call.check_lease(), Ok(()));
        over.store(true, Ordering::SeqCst);
        assert!(matches!(call.check_lease(), Err(Outcome::Unknown(why)) if why.ends_with("it is over")));
    }
}
