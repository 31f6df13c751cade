//! Exit codes.

use std::process::ExitCode;

/// Exit code of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Exit {
    Success = 0,
    /// An error, which was reported.
    Problem = 1,
    /// Invalid command line.
    WrongUsage = 2,
    /// The command has worked, and its result needs attention: an unhealthy cluster, or changes with
    /// `--exit-code`.
    Attention = 3,
    /// Bug in kitc (`EX_SOFTWARE` of sysexits.h).
    Bug = 70,
}

impl Exit {
    /// Returns [`Exit::Problem`] if there is a problem, otherwise [`Exit::Success`].
    pub(crate) fn problem_if(has_problem: bool) -> Exit {
        if has_problem {
            Exit::Problem
        } else {
            Exit::Success
        }
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit as u8)
    }
}
