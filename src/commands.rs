//! One module for each command. A command parses its arguments, calls a library and prints.

#[cfg(feature = "full")]
pub(crate) mod apply;
#[cfg(feature = "full")]
#[cfg_attr(not(feature = "aws"), path = "commands/without_aws.rs")]
pub(crate) mod aws;
#[cfg(feature = "full")]
pub(crate) mod backup;
#[cfg(feature = "full")]
pub(crate) mod boot;
pub(crate) mod check;
pub(crate) mod compile;
#[cfg(feature = "full")]
pub(crate) mod destroy;
#[cfg(feature = "full")]
pub(crate) mod diff;
#[cfg(feature = "full")]
pub(crate) mod docker;
#[cfg(feature = "full")]
pub(crate) mod drain;
#[cfg(feature = "full")]
pub(crate) mod events;
#[cfg(feature = "full")]
pub(crate) mod exec;
pub(crate) mod explain;
pub(crate) mod fmt;
#[cfg(feature = "full")]
pub(crate) mod history;
#[cfg(feature = "full")]
pub(crate) mod import;
pub(crate) mod init;
#[cfg(not(feature = "full"))]
pub(crate) mod left_out;
pub(crate) mod lock;
#[cfg(feature = "full")]
pub(crate) mod lsp;
#[cfg(feature = "full")]
pub(crate) mod metadata;
#[cfg(feature = "full")]
pub(crate) mod pause;
#[cfg(feature = "full")]
pub(crate) mod plan;
#[cfg(feature = "full")]
pub(crate) mod reboot;
#[cfg(feature = "full")]
pub(crate) mod recover;
#[cfg(feature = "full")]
pub(crate) mod replace;
#[cfg(feature = "full")]
pub(crate) mod restore;
#[cfg(feature = "full")]
pub(crate) mod resume;
#[cfg(feature = "full")]
pub(crate) mod rollback;
#[cfg(feature = "full")]
pub(crate) mod sim;
pub(crate) mod simulate;
#[cfg(feature = "full")]
pub(crate) mod ssh;
#[cfg(feature = "full")]
pub(crate) mod status;
pub(crate) mod test;
#[cfg(feature = "full")]
pub(crate) mod upgrade;

use std::pin::Pin;

use crate::command_line::{Command, CommandLine, definition};
use crate::output::log;
use crate::{Console, Exit, Failure, codes, state_directory};

/// Runs a command. Those that reach a cluster share one event loop, on this thread; those for files
/// need none.
pub(crate) fn run(arguments: CommandLine, console: &mut Console) -> Result<Exit, Failure> {
    let command = match (arguments.command, arguments.completions) {
        (Some(command), None) => command,
        (None, Some(shell)) => {
            // `generate` panics if its writer fails, so it writes to memory.
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut definition(), "kitc", &mut script);
            return console.write_output(None, &script).map(|()| Exit::Success);
        }
        _ => {
            let why = "expected either a command or --completions";
            return Err(Failure::wrong_usage(codes::WRONG_USAGE, why));
        }
    };
    // These two start their log, which includes the trace.
    if !matches!(command, Command::Apply(_) | Command::Boot(_)) {
        log::start_trace();
    }
    if !matches!(
        command,
        Command::Boot(_) | Command::Host(_) | Command::Lsp(_)
    ) {
        state_directory::refuse_links()?;
    }
    let work: Pin<Box<dyn Future<Output = Result<Exit, Failure>>>> = match command {
        Command::Init(command) => return command.0.run(console),
        Command::Check(command) => return command.0.run(console),
        Command::Fmt(command) => return command.0.run(console),
        Command::Lock(command) => return command.0.run(console),
        Command::Compile(command) => return command.0.run(console),
        Command::Simulate(command) => return command.0.run(console),
        Command::Test(command) => return command.0.run(console),
        Command::Explain(command) => return command.0.run(console),
        #[cfg(feature = "full")]
        Command::Diff(command) => return command.0.run(console),
        #[cfg(feature = "full")]
        Command::Lsp(command) => return command.0.run(),
        #[cfg(feature = "full")]
        Command::Metadata(command) => return command.0.run(console),
        Command::Import(command) => Box::pin(command.0.run(console)),
        Command::Aws(command) => Box::pin(command.0.run(console)),
        Command::Plan(command) => Box::pin(command.0.run(console)),
        Command::Apply(command) => Box::pin(command.0.run(console)),
        Command::Rollback(command) => Box::pin(command.0.run(console)),
        Command::Pause(command) => Box::pin(command.0.run(console)),
        Command::Resume(command) => Box::pin(command.0.run(console)),
        Command::Replace(command) => Box::pin(command.0.run(console)),
        Command::Reboot(command) => Box::pin(command.0.run(console)),
        Command::Drain(command) => Box::pin(command.0.run(console)),
        Command::Docker(command) => Box::pin(command.0.run(console)),
        Command::Exec(command) => Box::pin(command.0.run(console)),
        Command::Ssh(command) => Box::pin(command.0.run(console)),
        Command::Restore(command) => Box::pin(command.0.run(console)),
        Command::Backup(command) => Box::pin(command.0.run(console)),
        Command::Recover(command) => Box::pin(command.0.run(console)),
        Command::Upgrade(command) => Box::pin(command.0.run(console)),
        Command::Destroy(command) => Box::pin(command.0.run(console)),
        Command::Status(command) => Box::pin(command.0.run(console)),
        Command::History(command) => Box::pin(command.0.run(console)),
        Command::Events(command) => Box::pin(command.0.run(console)),
        Command::Boot(command) => Box::pin(command.0.run(console)),
        #[cfg(feature = "full")]
        Command::Host(command) => Box::pin(command.0.run()),
        #[cfg(not(feature = "full"))]
        _ => return Err(left_out::refusal()),
    };
    block_on(work)
}

/// Runs `work` in a new event loop on this thread.
fn block_on<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let runtime = kit_system::event_loop()?;
    let result = runtime.block_on(work);
    // Do not wait for calls that hang.
    runtime.shutdown_background();
    result
}
