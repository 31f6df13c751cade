//! Command-line definition: global options, subcommands and the top-level help.

mod deferred;

use std::ffi::OsString;
use std::path::Path;

use clap::error::ErrorKind;
use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};

use crate::command_line::deferred::Deferred;
use crate::input::find_files::is_kit;
use crate::output::console::Color;
use crate::{Exit, commands};

/// Define a Docker Swarm cluster in one typed file; Kit creates it and keeps it healthy
#[derive(Debug, Parser)]
#[command(
    name = "kitc",
    version,
    subcommand_required = true,
    arg_required_else_help = true,
    disable_help_subcommand = true,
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

    #[command(subcommand)]
    pub(crate) command: Command,
}

/// Subcommands. Each is defined in the module of its name.
#[derive(Debug, Subcommand)]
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
    Diff(Deferred<commands::diff::Diff>),

    /// Fetch and pin the remote modules that a file uses
    #[command(hide = true)]
    Lock(Deferred<commands::lock::Lock>),

    /// Take over a running Swarm, or convert an InfraKit document
    Import(Deferred<commands::import::Import>),

    /// Print the resource graph of a file as JSON, or draw it
    Compile(Deferred<commands::compile::Compile>),

    /// Query data sources, set values for a cluster, or write a snapshot
    Metadata(Deferred<commands::metadata::Metadata>),

    /// Write an HTML reference from the `##` comments in files
    #[command(hide = true)]
    Doc(Deferred<commands::doc::Doc>),

    /// Print IAM policies, adopt EC2 resources, or export a CloudFormation template
    Aws(Deferred<commands::aws::Aws>),

    /// Test whether a provider plugin keeps the promises that Kit needs
    #[command(hide = true)]
    Conformance(Deferred<commands::conformance::Conformance>),

    /// Show the changes that applying a file would make
    Plan(Deferred<commands::plan::Plan>),

    /// Create or change a cluster and wait until it is up to date
    Apply(Deferred<commands::apply::Apply>),

    /// Change a running cluster without waiting
    Commit(Deferred<commands::commit::Commit>),

    /// Commit an earlier revision again
    Rollback(Deferred<commands::rollback::Rollback>),

    /// Pause changes and repairs until `kitc resume`
    Pause(Deferred<commands::pause::Pause>),

    /// End a pause, or retry after repeated failures
    Resume(Deferred<commands::resume::Resume>),

    /// Change the number of machines in a group
    Scale(Deferred<commands::scale::Scale>),

    /// Move the tasks of a node to other nodes, and give it no new ones
    Drain(Deferred<commands::drain::Drain>),

    /// Spread the tasks of services evenly over the nodes again
    Rebalance(Deferred<commands::rebalance::Rebalance>),

    /// Open a shell on a machine, or run a command there
    Ssh(Deferred<commands::ssh::Ssh>),

    /// Show the logs of Kit, Docker and the setup on a machine
    Logs(Deferred<commands::ssh::Logs>),

    /// Print the running machines as a dynamic inventory for Ansible
    #[command(hide = true)]
    Inventory(Deferred<commands::inventory::Inventory>),

    /// Replace a machine, although it is up to date
    Replace(Deferred<commands::replace::Replace>),
    /// Patch and reboot hosts, with the drains and quorum rules of an update
    Reboot(Deferred<commands::reboot::Reboot>),

    /// Restore a member's volume from a snapshot
    Restore(Deferred<commands::restore::Restore>),

    /// Write an encrypted backup of the Swarm: services, secrets, configs and revisions
    Backup(Deferred<commands::backup::Backup>),

    /// Recover a cluster that has lost its quorum
    Recover(Deferred<commands::recover::Recover>),

    /// Destroy a cluster; volumes are kept unless you list them
    Destroy(Deferred<commands::destroy::Destroy>),

    /// Remove Kit from the hosts of a cluster; the Swarm keeps running
    #[command(hide = true)]
    Release(Deferred<commands::release::Release>),

    /// Install this version of kitc on all managers and hosts, one at a time
    Upgrade(Deferred<commands::upgrade::Upgrade>),

    /// Show the health of a cluster, its problems and its nodes
    Status(Deferred<commands::status::Status>),

    /// List the revisions of a cluster and their changes
    History(Deferred<commands::history::History>),

    /// Show the events of a cluster's controllers
    Events(Deferred<commands::events::Events>),

    /// Simulate a cluster in virtual time, or inject faults into a running simulated one
    Simulate(Deferred<commands::simulate::SimulateOrInject>),

    /// Explain an error code or an invariant, or show where a value in a file comes from
    Explain(Deferred<commands::explain::Explain>),

    /// Boot a machine of a cluster; machines run this themselves
    #[command(hide = true)]
    Boot(Deferred<commands::boot::Boot>),

    /// Answer requests on a host; Kit runs this itself over SSH
    #[command(hide = true)]
    Host(Deferred<commands::boot::Host>),

    /// Run the language server; editors start it themselves
    #[command(hide = true)]
    Lsp(Deferred<commands::lsp::Lsp>),

    /// Print shell completions
    #[command(hide = true)]
    Completions(Deferred<commands::completions::Completions>),
}

/// Subcommands by topic, in the order of the help. A test checks that none is missing.
const GROUPS: &[(&str, &[&str])] = &[
    (
        "Files",
        &[
            "init", "check", "fmt", "test", "diff", "import", "compile", "metadata", "explain",
        ],
    ),
    (
        "Clusters",
        &[
            "plan", "apply", "commit", "scale", "rollback", "pause", "resume", "backup", "recover",
            "upgrade", "destroy",
        ],
    ),
    (
        "Machines",
        &[
            "drain",
            "rebalance",
            "reboot",
            "replace",
            "restore",
            "ssh",
            "logs",
        ],
    ),
    ("Status", &["status", "history", "events"]),
    ("Providers", &["simulate", "aws"]),
];

/// The commands with a [`crate::cluster::ClusterOfCommand`], and their other positional arguments. clap has
/// no optional argument before these.
const FILE_FIRST: [(&str, &str); 11] = [
    ("drain", "<ADDRESS>"),
    ("logs", "<[USER@]ADDRESS>"),
    ("pause", "[MEMBER]"),
    ("rebalance", ""),
    ("reboot", "<GROUP|MEMBER>..."),
    ("replace", "<ADDRESS>"),
    ("restore", "<ADDRESS> [SNAPSHOT]"),
    ("resume", "[ADDRESS]"),
    ("rollback", "[REVISION]"),
    ("scale", "<GROUP=COUNT>"),
    ("ssh", "<[USER@]ADDRESS> [-- <COMMAND>...]"),
];

const EXAMPLES: &str = "\
Examples:
  kitc check cluster.kit                            find all errors in a file
  kitc plan cluster.kit --set size=5                show the changes, apply nothing
  kitc apply cluster.kit                            create or change the cluster
  kitc simulate cluster.kit --kill leader@60s       simulate the loss of a machine
  kitc explain KIT5001                              explain an error code

Other programs run `kitc lsp` (editors), `kitc inventory` (Ansible) and `kitc completions` (shells).
`kitc lock FILE` fetches and pins the remote modules that a file uses.
`kitc doc FILE` writes an HTML reference from the `##` comments.
`kitc release` removes Kit from the hosts of a cluster; the Swarm keeps running.
`kitc conformance FILE` tests the provider plugin of a file.

Exit codes: 0 success, 1 a problem in the input or the cluster, 2 wrong usage,
3 changes pending (--exit-code of plan and diff), 70 a bug in kitc.
`kitc COMMAND --help` describes a command.";

/// Returns the definition of the command line. Help and shell completions use it too.
pub(crate) fn definition() -> clap::Command {
    let mut command = CommandLine::command();
    for (name, arguments) in FILE_FIRST {
        let usage = format!("kitc {name} [FILE] [OPTIONS] {arguments}");
        command = command.mut_subcommand(name, |subcommand| {
            subcommand.override_usage(usage.trim_end().to_owned())
        });
    }
    let verbs = grouped(&command);
    command.before_help(verbs).after_help(EXAMPLES)
}

fn grouped(command: &clap::Command) -> String {
    let mut text = String::new();
    for (title, verbs) in GROUPS {
        let mut lines = String::new();
        for verb in *verbs {
            let Some(found) = command.find_subcommand(verb) else {
                continue;
            };
            let about = found
                .get_about()
                .map(ToString::to_string)
                .unwrap_or_default();
            lines.push_str(&format!("  {verb:<12} {about}\n"));
        }
        if !lines.is_empty() {
            text.push_str(&format!("{title}:\n{lines}\n"));
        }
    }
    text
}

/// Returns the position of the `.kit` file among the arguments of a command of [`FILE_FIRST`].
fn position_of_file(arguments: &[OsString]) -> Option<usize> {
    // The values of options are neither a command nor its file.
    let is_value = |index: usize| {
        ["--color", "--reason", "--file"]
            .iter()
            .any(|option| arguments[index - 1] == *option)
    };
    let mut positions = (1..arguments.len())
        .take_while(|index| arguments[*index] != "--")
        .filter(|index| {
            !is_value(*index) && !arguments[*index].as_encoded_bytes().starts_with(b"-")
        });
    let command = &arguments[positions.next()?];
    // `workers.kit` may be a member.
    let is_file = |path: &Path| is_kit(path) && (path.exists() || path.components().count() > 1);
    positions
        .find(|index| is_file(arguments[*index].as_ref()))
        .filter(|_| FILE_FIRST.iter().any(|(name, _)| command == name))
}

/// Parses the command line. `Err` is the exit code after `--help`, `--version` or wrong usage,
/// whose text is printed here. A `.kit` file after a command of [`FILE_FIRST`] becomes its `--file`.
pub(crate) fn parse(arguments: impl IntoIterator<Item = OsString>) -> Result<CommandLine, Exit> {
    let mut arguments = Vec::from_iter(arguments);
    if let Some(position) = position_of_file(&arguments) {
        arguments.insert(position, "--file".into());
    }
    let parsed = definition()
        .try_get_matches_from(arguments)
        .and_then(|matches| CommandLine::from_arg_matches(&matches));
    parsed.map_err(|error| {
        // A closed pipe is not an error.
        let _ = error.print();
        match error.kind() {
            ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => Exit::Success,
            _ => Exit::WrongUsage,
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_definition_is_valid() {
        definition().debug_assert();
    }

    #[test]
    fn help_shows_each_command_once() {
        let command = CommandLine::command();
        for verb in command.get_subcommands() {
            let count = GROUPS
                .iter()
                .flat_map(|(_, verbs)| *verbs)
                .filter(|name| **name == verb.get_name())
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
            GROUPS.iter().map(|(_, verbs)| verbs.len()).sum::<usize>() <= 32,
            "a new command must replace another one"
        );
    }
}
