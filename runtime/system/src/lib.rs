//! The operating system for the controller, the agent, the operator and the providers:
//! files, clocks, processes, ssh and TLS. Their errors with a code are here too.
//!
//! Files are replaced atomically and read with a limit, because a machine can lose power at any
//! time, and another one may have written them:
//!
//! ```
//! use kit_system::atomic_file;
//!
//! let directory = tempfile::tempdir()?;
//! let path = directory.path().join("state");
//! atomic_file::replace(&path, b"formed")?;
//! assert_eq!(atomic_file::read_limited(&path, 16)?.as_deref(), Some(&b"formed"[..]));
//! assert!(atomic_file::read_limited(&path, 2).is_err());
//! # Ok::<(), std::io::Error>(())
//! ```

pub mod atomic_file;
pub mod clock;
pub mod codes;
pub mod console;
pub mod engine_proxy;
mod error;
pub mod event_log;
pub mod file_lock;
pub mod file_name;
pub mod limiter;
pub mod machine;
pub mod machine_program;
pub mod mounts;
pub mod own_address;
pub mod own_program;
pub mod private_directory;
pub mod process;
pub mod random;
pub mod slow;
pub mod ssh;
pub mod stack;
pub mod tls;

pub use error::{AnyError, OperatorError, PathError, ResultExt, root_cause};

/// Returns an event loop for this thread, with I/O and timers.
///
/// # Errors
/// If the process can open no more files.
pub fn event_loop() -> Result<tokio::runtime::Runtime, OperatorError> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    runtime.context(codes::STATE_UNREADABLE, "cannot start an event loop")
}
