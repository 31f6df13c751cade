//! The `kitc` command-line tool. `commands` has one module for each command; the others are what
//! commands share.

use std::process::ExitCode;

mod cluster;
mod codes;
mod command_line;
mod commands;
mod data_sources;
mod exit;
mod failure;
mod files;
mod input;
mod interrupt;
mod output;
mod panic_handler;
mod plugins;
mod providers;
mod state_directory;
mod status_server;

// Nearly all modules use these three, and import them from here.
use exit::Exit;
use failure::Failure;
use output::console::Console;

fn main() -> ExitCode {
    panic_handler::guard(|| {
        let arguments = match command_line::parse(std::env::args_os()) {
            Ok(arguments) => arguments,
            Err(exit) => return exit,
        };
        kit_system::slow::show_with(output::progress::note_slow_answer);
        let mut console = Console::new(arguments.color);
        match commands::run(arguments.command, &mut console)
            .and_then(|exit| console.flush().map(|()| exit))
        {
            Ok(exit) => exit,
            // After a broken pipe, this prints nothing and exits successfully.
            Err(failure) => {
                console.fail(&failure);
                failure.exit()
            }
        }
    })
    .into()
}
