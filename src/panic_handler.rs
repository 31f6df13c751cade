//! Panic handler: a bug in kitc prints a message instead of a backtrace, and has its own exit code.

use std::io::Write as _;
use std::panic::{self, AssertUnwindSafe};

use parking_lot::Mutex;

use crate::Exit;

/// Location and message of the first panic, from the panic hook.
static CAUSE: Mutex<Option<String>> = Mutex::new(None);

/// Runs `work`; a panic becomes a message on standard error and [`Exit::Bug`].
pub(crate) fn guard(work: impl FnOnce() -> Exit) -> Exit {
    panic::set_hook(Box::new(|info| {
        // The first panic is the cause. Later ones happen during cleanup.
        CAUSE.lock().get_or_insert_with(|| info.to_string());
    }));
    panic::catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|_| {
        let cause = CAUSE.lock().take().unwrap_or_default();
        let version = env!("CARGO_PKG_VERSION");
        let message = format!(
            "error: this is a bug in kitc {version}, not in your file: {cause}\n  \
             help: please report it, with the command and the file that show it\n"
        );
        // An error on standard error has nowhere to be reported.
        let _ = std::io::stderr().write_all(message.as_bytes());
        Exit::Bug
    })
}
