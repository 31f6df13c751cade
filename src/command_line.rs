//! Command-line definition: global options, subcommands and the top-level help.

use std::ffi::OsString;

use clap::error::ErrorKind;
use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};

use crate::console::Color;
use crate::deferred::Deferred;
use crate::exit::Exit;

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
    Init(Deferred<crate::init::Init>),

    /// Find all errors in a file, without a network
    Check(Deferred<crate::check::Check>),

    /// Format files
    Fmt(Deferred<crate::fmt::Fmt>),

    /// Run the tests in files
    Test(Deferred<crate::test::Test>),

    /// Fetch and pin the remote modules that a file uses
    Lock(Deferred<crate::lock::Lock>),

    /// Take over a running Swarm, adopt EC2 resources, or convert an InfraKit document
    Import(Deferred<crate::import::Import>),

    /// Print the resource graph of a file as JSON
    Compile(Deferred<crate::compile::Compile>),

    /// Query data sources, set values for a cluster, or write a snapshot
    Metadata(Deferred<crate::metadata::Metadata>),

    /// Write an HTML reference from the `##` comments in files
    Doc(Deferred<crate::doc::Doc>),

    /// Export a cluster as a template for another tool
    Export(Deferred<crate::export::Export>),

    /// Print the IAM policies that a cluster on EC2 needs, or create its managers' role
    Iam(Deferred<crate::iam::Iam>),

    /// Draw the resource graph of a file
    Graph(Deferred<crate::graph::Draw>),

    /// Show the changes that applying a file would make
    Plan(Deferred<crate::plan::Plan>),

    /// Create or change a cluster and wait until it is up to date
    Apply(Deferred<crate::apply::Apply>),

    /// Change a running cluster without waiting
    Commit(Deferred<crate::commit::Commit>),

    /// Commit an earlier revision again
    Rollback(Deferred<crate::rollback::Rollback>),

    /// Pause changes and repairs until `kitc resume`
    Pause(Deferred<crate::pause::Pause>),

    /// End a pause, or retry after repeated failures
    Resume(Deferred<crate::resume::Resume>),

    /// Change the number of machines in a group
    Scale(Deferred<crate::scale::Scale>),

    /// Move the tasks of a node to other nodes, and give it no new ones
    Drain(Deferred<crate::drain::Drain>),

    /// Spread the tasks of services evenly over the nodes again
    Rebalance(Deferred<crate::rebalance::Rebalance>),

    /// Open a shell on a machine, or run a command there
    Ssh(Deferred<crate::ssh::Ssh>),

    /// Show the logs of Kit, Docker and the setup on a machine
    Logs(Deferred<crate::ssh::Logs>),

    /// Print the running machines as a dynamic inventory for Ansible
    Inventory(Deferred<crate::inventory::Inventory>),

    /// Replace a machine, although it is up to date
    Replace(Deferred<crate::replace::Replace>),

    /// Restore a member's volume from a snapshot
    Restore(Deferred<crate::restore::Restore>),

    /// Recover a cluster that has lost its quorum
    Recover(Deferred<crate::recover::Recover>),

    /// Destroy a cluster; volumes are kept unless you list them
    Destroy(Deferred<crate::destroy::Destroy>),

    /// Remove Kit from the hosts of a cluster; the Swarm keeps running
    Release(Deferred<crate::release::Release>),

    /// Install this version of kitc on all managers, one at a time
    Upgrade(Deferred<crate::upgrade::Upgrade>),

    /// Show the health of a cluster, its problems and its nodes
    Status(Deferred<crate::status::Status>),

    /// List the revisions of a cluster and their changes
    History(Deferred<crate::history::History>),

    /// Show the events of a cluster's controllers
    Events(Deferred<crate::events::Events>),

    /// Inject faults into a simulated cluster, or show its actual state
    Sim(Deferred<crate::sim::Sim>),

    /// Simulate a cluster and its faults in virtual time
    Simulate(Deferred<crate::simulate::Simulate>),

    /// Explain an error code or an invariant, or show where a value in a file comes from
    Explain(Deferred<crate::explain::Explain>),

    /// Boot a machine of a cluster; machines run this themselves
    Boot(Deferred<crate::boot::Boot>),

    /// Answer requests on a host; Kit runs this itself over SSH
    Host(Deferred<crate::boot::Host>),

    /// Run the language server; editors start it themselves
    Lsp(Deferred<crate::lsp::Lsp>),

    /// Print shell completions
    Completions(Deferred<crate::completions::Completions>),
}

/// Subcommands by topic, in the order of the help. A test checks that none is missing.
const GROUPS: &[(&str, &[&str])] = &[
    (
        "Files",
        &[
            "init", "check", "fmt", "test", "lock", "import", "compile", "graph", "iam", "export", "metadata", "doc",
            "explain",
        ],
    ),
    (
        "Clusters",
        &[
            "plan", "apply", "commit", "scale", "rollback", "pause", "resume", "recover", "upgrade", "destroy",
            "release",
        ],
    ),
    ("Machines", &["drain", "rebalance", "replace", "restore", "ssh", "logs"]),
    ("Status", &["status", "history", "events", "inventory"]),
    ("Simulation", &["simulate", "sim"]),
    ("Other", &["boot", "host", "lsp", "completions"]),
];

const EXAMPLES: &str = "\
Examples:
  kitc check cluster.kit                            find all errors in a file
  kitc plan cluster.kit --set size=5                show the changes, apply nothing
  kitc apply cluster.kit                            create or change the cluster
  kitc simulate cluster.kit --kill leader@60s       simulate the loss of a machine
  kitc explain KIT5001                              explain an error code

Exit codes: 0 success, 1 a problem in the input or the cluster, 2 wrong usage,
3 changes pending (plan --exit-code), 70 a bug in kitc.
`kitc COMMAND --help` describes a command.";

/// Returns the definition of the command line. Help and shell completions use it too.
pub(crate) fn definition() -> clap::Command {
    let command = CommandLine::command();
    let verbs = grouped(&command);
    command.before_help(verbs).after_help(EXAMPLES)
}

fn grouped(command: &clap::Command) -> String {
    let mut text = String::new();
    for (title, verbs) in GROUPS {
        let mut lines = String::new();
        for verb in *verbs {
            let Some(found) = command.find_subcommand(verb) else { continue };
            let about = found.get_about().map(ToString::to_string).unwrap_or_default();
            lines.push_str(&format!("  {verb:<12} {about}\n"));
        }
        if !lines.is_empty() {
            text.push_str(&format!("{title}:\n{lines}\n"));
        }
    }
    text
}

/// Parses the command line. `Err` is the exit code after `--help`, `--version` or wrong usage, whose text is printed here.
pub(crate) fn parse(arguments: impl IntoIterator<Item = OsString>) -> Result<CommandLine, Exit> {
    let parsed =
        definition().try_get_matches_from(arguments).and_then(|matches| CommandLine::from_arg_matches(&matches));
    parsed.map_err(|error| {
        // A closed pipe is not an error.
        let _ = error.print();
        match error.kind() {
            ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => Exit::Fine,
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
            let shown = GROUPS.iter().flat_map(|(_, verbs)| *verbs).filter(|name| **name == verb.get_name()).count();
            assert_eq!(shown, 1, "`{}` occurs {shown} times in GROUPS", verb.get_name());
            assert!(verb.get_about().is_some(), "`{}` has no help text", verb.get_name());
        }
    }
}
