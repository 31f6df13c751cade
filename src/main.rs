//! The `kitc` command-line tool. Each subcommand has its own module.

use std::process::ExitCode;

mod apply;
mod boot;
mod check;
mod cluster;
mod codes;
mod command_line;
mod commit;
mod committed;
mod compile;
mod completions;
mod compose;
mod confirm;
mod console;
mod data_sources;
mod deferred;
mod destroy;
mod doc;
mod drain;
mod event_text;
mod events;
mod exit;
mod explain;
mod export;
mod failure;
mod files;
mod find_files;
mod findings;
mod fix;
mod fmt;
mod formats;
mod github;
mod graph;
mod guarantees;
mod history;
mod hosts;
mod iam;
mod import;
mod init;
mod inputs;
mod interrupt;
mod inventory;
mod json_diagnostics;
mod junit;
mod lock;
mod log;
mod lsp;
mod metadata;
mod panic_handler;
mod pause;
mod plan;
mod printable;
mod progress;
mod providers;
mod rebalance;
mod recover;
mod release;
mod remote;
mod render;
mod replace;
mod restore;
mod resume;
mod rollback;
mod sarif;
mod scale;
mod shell_check;
mod sim;
mod simulate;
mod ssh;
mod status;
mod status_server;
mod test;
mod test_files;
mod timeline;
mod timestamp;
mod upgrade;
mod watch_exit;

use command_line::{Command, CommandLine};
use console::Console;
use exit::Exit;
use failure::Failure;

fn main() -> ExitCode {
    panic_handler::guard(|| {
        let arguments = match command_line::parse(std::env::args_os()) {
            Ok(arguments) => arguments,
            Err(exit) => return exit,
        };
        let mut console = Console::new(arguments.color);
        match run(arguments, &mut console).and_then(|exit| console.flush().map(|()| exit)) {
            Ok(exit) => exit,
            // Broken pipe: exit successfully.
            Err(Failure::OutputClosed) => Exit::Fine,
            Err(failure) => {
                console.fail(&failure);
                failure.exit()
            }
        }
    })
    .into()
}

fn run(arguments: CommandLine, console: &mut Console) -> Result<Exit, Failure> {
    // These two start their log, which includes the trace.
    if !matches!(arguments.command, Command::Apply(_) | Command::Boot(_)) {
        log::start_trace();
    }
    match arguments.command {
        Command::Init(verb) => verb.0.run(console),
        Command::Check(verb) => verb.0.run(console),
        Command::Fmt(verb) => verb.0.run(console),
        Command::Lock(verb) => verb.0.run(console),
        Command::Metadata(verb) => verb.0.run(console),
        Command::Import(verb) => verb.0.run(console),
        Command::Compile(verb) => verb.0.run(console),
        Command::Doc(verb) => verb.0.run(console),
        Command::Export(verb) => verb.0.run(console),
        Command::Iam(verb) => verb.0.run(console),
        Command::Graph(verb) => verb.0.run(console),
        Command::Plan(verb) => verb.0.run(console),
        Command::Apply(verb) => verb.0.run(console),
        Command::Commit(verb) => verb.0.run(console),
        Command::Rollback(verb) => verb.0.run(console),
        Command::Pause(verb) => verb.0.run(console),
        Command::Resume(verb) => verb.0.run(console),
        Command::Replace(verb) => verb.0.run(console),
        Command::Scale(verb) => verb.0.run(console),
        Command::Drain(verb) => verb.0.run(console),
        Command::Rebalance(verb) => verb.0.run(console),
        Command::Ssh(verb) => verb.0.run(),
        Command::Logs(verb) => verb.0.run(),
        Command::Inventory(verb) => verb.0.run(console),
        Command::Restore(verb) => verb.0.run(console),
        Command::Recover(verb) => verb.0.run(console),
        Command::Upgrade(verb) => verb.0.run(console),
        Command::Destroy(verb) => verb.0.run(console),
        Command::Release(verb) => verb.0.run(console),
        Command::Status(verb) => verb.0.run(console),
        Command::History(verb) => verb.0.run(console),
        Command::Events(verb) => verb.0.run(console),
        Command::Sim(verb) => verb.0.run(console),
        Command::Simulate(verb) => verb.0.run(console),
        Command::Test(verb) => verb.0.run(console),
        Command::Explain(verb) => verb.0.run(console),
        Command::Boot(verb) => verb.0.run(console),
        Command::Host(verb) => verb.0.run(),
        Command::Lsp(verb) => verb.0.run(console),
        Command::Completions(verb) => verb.0.run(console),
    }
}
