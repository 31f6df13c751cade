//! Command-line definition: global options, subcommands and the top-level help.

mod deferred;

use std::ffi::OsString;
use std::path::Path;

use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use clap_complete::Shell;

use crate::command_line::deferred::Deferred;
use crate::commands;
use crate::input::find_files::is_kit;
use crate::output::console::Color;

/// Define a Docker Swarm cluster in one typed file; Kit creates it and keeps it healthy
#[derive(Parser)]
#[command(
    name = "kitc",
    version,
    arg_required_else_help = true,
    disable_help_subcommand = true,
    override_usage = "kitc [OPTIONS] <COMMAND>",
    max_term_width = 100,
    help_template = "{about}\n\n{usage-heading} {usage}\n\n{before-help}Options:\n{options}{after-help}\n"
)]
pub(crate) struct CommandLine {
    /// Use colours: auto (on a terminal, unless NO_COLOR is set), always or never
    #[arg(
        long,
        global = true,
        value_name = "WHEN",
        value_enum,
        default_value_t,
        hide_possible_values = true,
        hide_default_value = true
    )]
    pub(crate) color: Color,

    /// Print completions for a shell: bash, zsh or fish
    #[arg(long, value_name = "SHELL", hide_possible_values = true)]
    pub(crate) completions: Option<Shell>,

    #[command(subcommand)]
    pub(crate) command: Option<Command>,
}

/// Arguments of a command that needs the feature `full`. Other builds do not compile its module.
macro_rules! if_full {
    ($arguments:ty) => {
        cfg_select! {
            feature = "full" => { Deferred<$arguments> }
            _ => { Deferred<commands::left_out::LeftOut> }
        }
    };
}

/// Subcommands. Each is defined in the module of its name.
#[derive(Subcommand)]
pub(crate) enum Command {
    /// Create a cluster file from a template
    Init(Deferred<commands::init::Init>),

    /// Find all errors in a file, without a network
    Check(Deferred<commands::check::Check>),

    /// Format files
    Fmt(Deferred<commands::fmt::Fmt>),

    /// Run the tests in files
    Test(Deferred<commands::test::Test>),

    /// Show the changes between two versions of the files, without a cluster
    Diff(if_full!(commands::diff::Diff)),

    /// Fetch and pin the remote modules that a file uses
    Lock(Deferred<commands::lock::Lock>),

    /// Take over a running Swarm
    Import(if_full!(commands::import::Import)),

    /// Print the resource graph of a file as JSON
    Compile(Deferred<commands::compile::Compile>),

    /// Browse the data sources, or write a snapshot of them
    Metadata(if_full!(commands::metadata::Metadata)),

    /// Print IAM policies, or export a CloudFormation template
    Aws(if_full!(commands::aws::Aws)),

    /// Show the changes that applying a file would make
    Plan(if_full!(commands::plan::Plan)),

    /// Create or change a cluster and wait until it is up to date
    Apply(if_full!(commands::apply::Apply)),

    /// Commit an earlier revision again
    Rollback(if_full!(commands::rollback::Rollback)),

    /// Pause changes and repairs until `kitc resume`
    Pause(if_full!(commands::pause::Pause)),

    /// End a pause, or retry after repeated failures
    Resume(if_full!(commands::resume::Resume)),

    /// Move the tasks of a node to other nodes, and give it no new ones
    Drain(if_full!(commands::drain::Drain)),

    /// Open a shell on a machine, run a command there, or show its logs
    Ssh(if_full!(commands::ssh::Ssh)),

    /// Run a command in a task of a service, on any node
    Exec(if_full!(commands::exec::Exec)),

    /// Run Docker's client against a manager
    Docker(if_full!(commands::docker::Docker)),

    /// Replace a member's machine, its volume or its Swarm node
    Replace(if_full!(commands::replace::Replace)),
    /// Patch and reboot hosts, with the drains and quorum rules of an update
    Reboot(if_full!(commands::reboot::Reboot)),

    /// Restore a service, a member that has lost its disk, or the whole cluster
    Restore(if_full!(commands::restore::Restore)),

    /// Take, list or check backups of the Swarm and of the data of services
    Backup(if_full!(commands::backup::Backup)),

    /// Recover a cluster that has lost its quorum
    Recover(if_full!(commands::recover::Recover)),

    /// Destroy a cluster; volumes are kept unless you list them
    Destroy(if_full!(commands::destroy::Destroy)),

    /// Install this version of kitc on all managers and hosts, one at a time
    Upgrade(if_full!(commands::upgrade::Upgrade)),

    /// Show the health of a cluster, its problems and its nodes
    Status(if_full!(commands::status::Status)),

    /// List the revisions of a cluster and their changes
    History(if_full!(commands::history::History)),

    /// Show the events of a cluster's controllers
    Events(if_full!(commands::events::Events)),

    /// Simulate a cluster in virtual time, or inject faults into a running simulated one
    Simulate(Deferred<commands::simulate::SimulateOrInject>),

    /// Explain an error code, an invariant or a module, or where a value comes from
    Explain(Deferred<commands::explain::Explain>),

    /// Boot a machine of a cluster; machines run this themselves
    #[command(hide = true)]
    Boot(if_full!(commands::boot::Boot)),

    /// Answer requests on a host; Kit runs this itself over SSH
    #[command(hide = true)]
    Host(if_full!(commands::boot::Host)),

    /// Run the language server; editors start it themselves
    #[command(hide = true)]
    Lsp(if_full!(commands::lsp::Lsp)),
}

/// Subcommands by topic, in the order of the help. A test checks that none is missing.
const GROUPS: [(&str, &str); 5] = [
    (
        "Files",
        "init check fmt test diff lock import compile metadata explain",
    ),
    (
        "Clusters",
        "plan apply docker rollback pause resume backup restore recover upgrade destroy",
    ),
    ("Machines", "drain reboot replace ssh exec"),
    ("Status", "status history events"),
    ("Providers", "simulate aws"),
];

/// The commands with a [`crate::cluster::ClusterOfCommand`], and their other positional arguments. clap has
/// no optional argument before these.
const FILE_FIRST: [(&str, &str); 10] = [
    ("docker", "<COMMAND>..."),
    ("drain", "<ADDRESS>"),
    ("exec", "<SERVICE> -- <COMMAND>..."),
    ("pause", "[MEMBER]"),
    ("reboot", "<GROUP|MEMBER>..."),
    ("replace", "<ADDRESS>"),
    ("restore", "[SERVICE|MEMBER|BACKUP]"),
    ("resume", "[ADDRESS]"),
    ("rollback", "[REVISION]"),
    ("ssh", "<[USER@]ADDRESS> [-- <COMMAND>...]"),
];

const EXAMPLES: &str = "\
Examples:
  kitc check cluster.kit                            find all errors in a file
  kitc plan envs/prod.kit                           show the changes, apply nothing
  kitc apply cluster.kit --set size=5               create or change the cluster
  kitc simulate cluster.kit --kill leader@60s       simulate the loss of a machine
  kitc explain KIT5001                              explain an error code

A command that can stop or delete something asks first. Without a terminal, it needs --yes.
With --format json, standard output has only JSON: the result, or else an array of errors.
Exit codes: 0 success, 1 an error, 2 wrong usage, 70 a bug in kitc, and 3 if the result needs
attention: an unhealthy `status`, or changes with --exit-code.

`kitc COMMAND --help` describes a command. Editors run `kitc lsp`.";

/// Returns the definition of the command line. Help and shell completions use it too.
pub(crate) fn definition() -> clap::Command {
    let mut command = CommandLine::command();
    for (name, arguments) in FILE_FIRST {
        let usage = format!("kitc {name} [FILE] [OPTIONS] {arguments}");
        command = command.mut_subcommand(name, |subcommand| subcommand.override_usage(usage));
    }
    let verbs = grouped(&command);
    command.before_help(verbs).after_help(EXAMPLES)
}

fn grouped(command: &clap::Command) -> String {
    let mut text = String::new();
    for (title, verbs) in GROUPS {
        text += &format!("{title}:\n");
        for verb in verbs
            .split(' ')
            .filter_map(|verb| command.find_subcommand(verb))
        {
            let about = verb.get_about().unwrap_or_default();
            text += &format!("  {:<12} {about}\n", verb.get_name());
        }
        text.push('\n');
    }
    text
}

/// Returns the position of the `.kit` file among the arguments of a command of [`FILE_FIRST`].
fn position_of_file(arguments: &[OsString]) -> Option<usize> {
    // The values of options are neither a command nor its file.
    let is_value = |index: usize| {
        "--cluster --color --file --metadata --params --reason --secret --set --state-dir --via"
            .split(' ')
            .any(|option| arguments[index - 1] == option)
    };
    let mut positions = (1..arguments.len())
        .take_while(|index| arguments[*index] != "--")
        .filter(|index| {
            !is_value(*index) && !arguments[*index].as_encoded_bytes().starts_with(b"-")
        });
    let command = &arguments[positions.next()?];
    // `workers.kit` may be a member, but it is no command of Docker.
    let is_file = |path: &Path| {
        is_kit(path) && (command == "docker" || path.exists() || path.components().count() > 1)
    };
    positions
        // Docker's own arguments may be `.kit` files.
        .take(if command == "docker" { 1 } else { usize::MAX })
        .find(|index| is_file(arguments[*index].as_ref()))
        .filter(|_| FILE_FIRST.iter().any(|(name, _)| command == name))
}

/// Returns true if the arguments have `--format json`, even if others are invalid.
pub(crate) fn wants_json(arguments: &[OsString]) -> bool {
    let options = arguments
        .split(|word| word == "--")
        .next()
        .unwrap_or_default();
    options.iter().any(|word| word == "--format=json")
        || options.windows(2).any(|pair| pair == ["--format", "json"])
}

/// Parses the command line. A `.kit` file after a command of [`FILE_FIRST`] becomes its `--file`.
///
/// # Errors
/// For wrong usage, and for `--help` and `--version`.
pub(crate) fn parse(mut arguments: Vec<OsString>) -> Result<CommandLine, clap::Error> {
    if let Some(position) = position_of_file(&arguments) {
        arguments.insert(position, "--file".into());
    }
    let matches = definition().try_get_matches_from(arguments)?;
    if let Some(("simulate", matches)) = matches.subcommand() {
        commands::simulate::check_options(matches)?;
    }
    CommandLine::from_arg_matches(&matches)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_definition_is_valid() {
        definition().debug_assert();
    }

    #[test]
    fn missing_file_is_not_passed_to_docker() {
        let position =
            |line: &str| position_of_file(&Vec::from_iter(line.split(' ').map(OsString::from)));
        assert_eq!(position("kitc docker clustr.kit service ls"), Some(2));
        assert_eq!(position("kitc docker --set a=1 b.kit node ls"), Some(4));
        assert_eq!(position("kitc docker config create app app.kit"), None);
    }

    #[test]
    fn help_shows_each_command_once() {
        let command = CommandLine::command();
        for verb in command.get_subcommands() {
            let count = GROUPS
                .iter()
                .flat_map(|(_, verbs)| verbs.split(' '))
                .filter(|name| *name == verb.get_name())
                .count();
            assert_eq!(
                count,
                usize::from(!verb.is_hide_set()),
                "`{}` occurs {count} times in GROUPS",
                verb.get_name()
            );
            assert!(
                verb.get_about().is_some(),
                "`{}` has no help text",
                verb.get_name()
            );
        }
        assert!(
            command.get_subcommands().count() <= 34,
            "a new command must replace another one"
        );
    }
}
