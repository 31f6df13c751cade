//! `kitc ssh`: runs `ssh` for a machine of the cluster, or the provider's own
//! command, such as `docker exec`.

use std::io::IsTerminal as _;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use clap::Args;
use kit_model::Kitc;

use crate::cluster::ClusterOfCommand;
use crate::cluster::hosts::{Access, Hosts};
use crate::{Console, Exit, Failure, codes};

/// Open a shell on a machine, run a command there, or show its logs
#[derive(Args)]
#[command(
    after_help = "With --via, that manager is the jump host. The exit code is that of the command.

Examples:
  kitc ssh managers.m1
  kitc ssh workers.3 -- df -h
  kitc ssh managers.m1 --logs --follow"
)]
pub(crate) struct Ssh {
    /// Machine, such as workers.3; the default user is the image's, or that of --via
    #[arg(value_name = "[USER@]ADDRESS")]
    address: String,

    /// Command for the machine's shell
    #[arg(last = true)]
    command: Vec<String>,

    /// Show the logs of Kit, Docker and the setup instead
    #[arg(long, conflicts_with = "command")]
    logs: bool,

    /// With --logs, also show new lines as they are written
    #[arg(long, short, requires = "logs")]
    follow: bool,

    /// With --logs, the number of past lines
    #[arg(
        long,
        short = 'n',
        value_name = "NUMBER",
        default_value_t = 200,
        requires = "logs"
    )]
    lines: u32,

    #[command(flatten)]
    cluster: ClusterOfCommand,
}

impl Ssh {
    /// Returns the access to the machine, and closes the connection to the manager.
    async fn access(self, console: &mut Console) -> Result<Access, Failure> {
        let (user, address) = self
            .address
            .split_once('@')
            .map_or((None, &*self.address), |(a, b)| (Some(a), b));
        let operator = self.cluster.operator(console).await?.for_display();
        let (hosts, cluster) = (
            Hosts::of(&operator, &self.cluster.cluster_args, user, Some(address)).await?,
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
            .with_help(format!("`{}` shows what the controllers did", Kitc::Events)));
        }
        let found = hosts.running.into_iter().next();
        found.map(|host| host.access).ok_or_else(|| {
            Failure::new(
                kit_system::codes::NO_SUCH_MEMBER,
                format!("cluster {cluster} has no running machine {address}"),
            )
            .with_help(format!("`{}` lists the machines", Kitc::Status))
        })
    }

    /// Replaces this process by the shell, the command, or the program that shows the logs.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let line = (!self.command.is_empty()).then(|| shell_line(&self.command));
        let (logs, lines, follow) = (
            self.logs,
            self.lines.to_string(),
            self.follow.then_some("-f"),
        );
        let journal = format!(
            "journalctl --no-pager -u kit -u 'kit-*' -u docker -u 'cloud-*' -n {lines} {}",
            follow.unwrap_or_default()
        );
        Err(match self.access(console).await? {
            Access::Ssh(login) if logs => exec(&mut login.as_root(&journal)),
            Access::Shell(shell) if logs => match shell.logs {
                Some(logs) => exec(command(&logs).args(["-n", &lines]).args(follow)),
                None => exec(command(&shell.exec).args(["sh", "-c", &journal])),
            },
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

/// Returns the line for the machine's shell. Messages suggest commands with `sudo`, and a machine
/// that root logs in to may lack it.
fn shell_line(words: &[String]) -> String {
    const OPTIONAL_SUDO: &str =
        r#"sh -c 'test "$(id -u)" != 0 || command -v sudo >/dev/null || shift; exec "$@"' sh"#;
    let line = words.join(" ");
    match line.starts_with("sudo ") {
        true => format!("{OPTIONAL_SUDO} {line}"),
        false => line,
    }
}

/// Returns the command of a program with its first arguments.
fn command(words: &[String]) -> Command {
    let mut command = Command::new(words.first().map_or("", String::as_str));
    command.args(words.iter().skip(1));
    command
}

/// Returns only if the program cannot be started.
pub(super) fn exec(command: &mut Command) -> Failure {
    let error = command.exec();
    Failure::new(
        codes::NO_LOGIN,
        format!("cannot run {}: {error}", command.get_program().display()),
    )
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    /// Runs `sudo /bin/echo works` on a machine that has only `sh`, `id` and these programs.
    fn output_as(user: u32, programs: &[(&str, &str)]) -> String {
        let directory = tempfile::tempdir().unwrap();
        for (name, target) in [("sh", "/bin/sh")].iter().chain(programs) {
            symlink(target, directory.path().join(name)).unwrap();
        }
        // With `-u`, sh reads the script from its input.
        symlink("/bin/sh", directory.path().join("id")).unwrap();
        let input = directory.path().join("input");
        std::fs::write(&input, format!("echo {user}")).unwrap();
        let output = Command::new("/bin/sh")
            .args(["-c", &shell_line(&["sudo /bin/echo works".to_owned()])])
            .env("PATH", directory.path())
            .stdin(std::fs::File::open(input).unwrap())
            .output();
        String::from_utf8(output.unwrap().stdout).unwrap()
    }

    #[test]
    fn only_root_runs_a_command_without_the_sudo_that_it_lacks() {
        assert_eq!(output_as(0, &[]), "works\n");
        assert_eq!(output_as(1000, &[]), "");
        assert_eq!(output_as(0, &[("sudo", "/bin/echo")]), "/bin/echo works\n");
    }
}
