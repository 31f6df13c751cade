//! The `kitc` command-line tool. `commands` has one module for each command; the others are what
//! commands share.

// Modules that all commands share have parts that only those for clusters use.
#![cfg_attr(not(feature = "full"), allow(dead_code, unused_imports))]

use std::process::ExitCode;

#[cfg(feature = "full")]
mod cluster;
mod codes;
mod command_line;
mod commands;
mod data_sources;
mod exit;
mod failure;
mod files;
mod input;
#[cfg(feature = "full")]
mod interrupt;
mod output;
mod panic_handler;
#[cfg(feature = "full")]
mod plugins;
mod providers;
mod state_directory;
#[cfg(feature = "full")]
mod status_server;

// Nearly all modules use these three, and import them from here.
use exit::Exit;
use failure::Failure;
use output::console::Console;

fn main() -> ExitCode {
    panic_handler::guard(|| {
        let arguments = Vec::from_iter(std::env::args_os());
        let wants_json = command_line::wants_json(&arguments);
        let parsed = command_line::parse(arguments);
        kit_system::slow::show_with(output::progress::note_slow_answer);
        let color = parsed.as_ref().map(|parsed| parsed.color);
        let mut console = Console::new(color.unwrap_or_default());
        let result = match parsed {
            Ok(parsed) => commands::run(parsed, &mut console),
            Err(error) => console.print_usage(&error),
        };
        match result.and_then(|exit| console.flush().map(|()| exit)) {
            Ok(exit) => exit,
            // After a broken pipe, this prints nothing and exits successfully.
            Err(failure) => {
                console.fail(&failure);
                if wants_json {
                    console.print_errors_as_json();
                }
                failure.exit()
            }
        }
    })
    .into()
}
