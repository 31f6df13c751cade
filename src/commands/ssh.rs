//! `kitc ssh` and `kitc logs`: run `ssh` for a machine of the cluster, or the provider's own
//! command, such as `docker exec`.

use std::io::IsTerminal as _;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use clap::Args;

use crate::cluster::ClusterOfCommand;
use crate::cluster::hosts::{Access, Hosts};
use crate::{Console, Exit, Failure, codes};

/// Open a shell on a machine, or run a command there
#[derive(Debug, Args)]
#[command(
    after_help = "With --via, that manager is the jump host. The exit code is that of the command.

Examples:
  kitc ssh managers.m1
  kitc ssh workers.3 -- df -h"
)]
pub(crate) struct Ssh {
    #[command(flatten)]
    target: Target,

    /// Command for the machine's shell
    #[arg(last = true)]
    command: Vec<String>,
}

/// Show the logs of Kit, Docker and the setup on a machine
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  kitc logs managers.m1 --follow
  kitc logs workers.3 -n 1000")]
pub(crate) struct Logs {
    #[command(flatten)]
    target: Target,

    /// Also show new lines as they are written
    #[arg(long, short)]
    follow: bool,

    /// Number of past lines
    #[arg(long, short = 'n', value_name = "NUMBER", default_value_t = 200)]
    lines: u32,
}

#[derive(Debug, Args)]
struct Target {
    /// Machine, such as workers.3; the default user is the image's, or that of --via
    #[arg(value_name = "[USER@]ADDRESS")]
    address: String,

    #[command(flatten)]
    cluster: ClusterOfCommand,
}

impl Target {
    /// Returns the access to the machine, and closes the connection to the manager.
    async fn access(self, console: &mut Console) -> Result<Access, Failure> {
        let (user, address) = self
            .address
            .split_once('@')
            .map_or((None, &*self.address), |(a, b)| (Some(a), b));
        let operator = self.cluster.find(console).await?.for_display();
        let (hosts, cluster) = (
            Hosts::of(&operator, &self.cluster.args, user, Some(address)).await?,
            operator.cluster(),
        );
        if hosts
            .spec
            .as_ref()
            .is_ok_and(|spec| kit_operator::is_simulated(&spec.provider.kind))
        {
            return Err(Failure::new(
                codes::NO_LOGIN,
                "simulated machines have no shell and no logs",
            )
            .with_help(format!(
                "`{}` shows what the controllers did",
                self.cluster.args.complete("kitc events", cluster, None)
            )));
        }
        let found = hosts.running.into_iter().next();
        found.map(|host| host.access).ok_or_else(|| {
            if let Some(spec) = hosts
                .spec
                .ok()
                .filter(|spec| !spec.contains(&spec.moves.first(address).as_str().into()))
            {
                let examples = spec.groups.values().filter_map(|group| {
                    Some(group.addresses().next()?.current(&spec.moves).to_string())
                });
                return Failure::new(
                    kit_system::codes::NO_SUCH_MEMBER,
                    format!("cluster {cluster} has no machine {address}"),
                )
                .with_help(format!(
                    "use a whole address, such as {}",
                    Vec::from_iter(examples.take(3)).join(" or ")
                ));
            }
            let status = self.cluster.args.complete("kitc status", cluster, None);
            Failure::new(
                kit_system::codes::NO_SUCH_MEMBER,
                format!("{address} has no running machine"),
            )
            .with_help(format!("`{status}` lists the machines"))
        })
    }
}

impl Ssh {
    /// Replaces this process by the shell or the command.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let line = (!self.command.is_empty()).then(|| self.command.join(" "));
        Err(match self.target.access(console).await? {
            Access::Ssh(login) => exec(login.command().args(line)),
            Access::Shell(shell) => {
                let is_interactive = line.is_none() && std::io::stdin().is_terminal();
                let words = if is_interactive {
                    shell.terminal
                } else {
                    shell.exec
                };
                let line = line
                    .as_deref()
                    .unwrap_or("exec \"$(command -v bash || echo sh)\"");
                exec(command(&words).args(["sh", "-c", line]))
            }
        })
    }
}

impl Logs {
    /// Replaces this process by the program that shows the logs.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let (lines, follow) = (self.lines.to_string(), self.follow.then_some("-f"));
        let units = "-u kit -u 'kit-*' -u docker -u 'cloud-*'";
        let journal = format!(
            "journalctl --no-pager {units} -n {lines} {}",
            follow.unwrap_or_default()
        );
        Err(match self.target.access(console).await? {
            Access::Ssh(login) => exec(&mut login.as_root(&journal)),
            Access::Shell(shell) => match shell.logs {
                Some(logs) => exec(command(&logs).args(["-n", &lines]).args(follow)),
                None => exec(command(&shell.exec).args(["sh", "-c", &journal])),
            },
        })
    }
}

/// Returns the command of a program with its first arguments.
fn command(words: &[String]) -> Command {
    let mut command = Command::new(words.first().map_or("", String::as_str));
    command.args(words.iter().skip(1));
    command
}

/// Returns only if the program cannot be started.
fn exec(command: &mut Command) -> Failure {
    let error = command.exec();
    Failure::new(
        codes::NO_LOGIN,
        format!("cannot run {}: {error}", command.get_program().display()),
    )
}
