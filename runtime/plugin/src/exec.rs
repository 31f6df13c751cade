//! Commands on a machine, through the `exec` of its listing.

use std::process::Command;

use async_trait::async_trait;
use kit_provider::{CloudError, CloudMachine, CloudResult, Exec, Shell};
use kit_system::process::{last_error_line, run_with_streams};
use kit_system::ssh::{NO_CREDENTIALS, NO_FORWARDINGS};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{Plugin, protocol};

/// Takes a number N, the N words of a plugin's command, and a command for the machine. Runs the
/// first with the second as one more argument: a line of shell that uses `sudo` if it must.
const RUN_AS_ONE_LINE: &str = r#"words=$1; shift
line='exec $([ "$(id -u)" = 0 ] || echo sudo -n)'
for word do
  shift
  if [ "$words" -gt 0 ]; then
    words=$((words - 1))
    set -- "$@" "$word"
  else
    line="$line '$(printf "%s'" "$word" | sed "s/'/'\\\\''/g; \$s/\\\\''\$//")"
  fi
done
exec "$@" "$line""#;

/// Takes the place of an `exec` that a listing lacks.
const NO_EXEC: &str = "echo 'the listing of the plugin has no `exec` for this machine' >&2; exit 1";

/// Returns a command that runs its further arguments on the machine.
fn with_arguments(exec: Option<&Vec<String>>) -> Vec<String> {
    let shell = |script: &str| ["sh", "-c", script, "sh"].map(str::to_owned).to_vec();
    let Some(mut exec) = exec.filter(|exec| !exec.is_empty()).cloned() else {
        return shell(NO_EXEC);
    };
    // As in Kit's own logins, the machine gets none of the operator's credentials.
    if exec[0].rsplit('/').next() == Some("ssh") {
        let options = NO_CREDENTIALS.iter().chain(&NO_FORWARDINGS);
        exec.splice(1..1, options.map(ToString::to_string));
    }
    [shell(RUN_AS_ONE_LINE), vec![exec.len().to_string()], exec].concat()
}

#[async_trait]
impl Exec for Plugin {
    /// The command is usually `ssh`, and a login to a distant or busy machine takes seconds.
    fn start_time(&self) -> std::time::Duration {
        std::time::Duration::from_secs(7)
    }

    async fn run(
        &self,
        machine: &CloudMachine,
        command: &[&str],
        input: &mut (dyn AsyncRead + Send + Unpin),
        output: &mut (dyn AsyncWrite + Send + Unpin),
    ) -> CloudResult {
        let exec = self.shell(machine).exec;
        let mut program = Command::new(&exec[0]);
        program.args(&exec[1..]).args(command);
        let result = run_with_streams(program, input, output).await;
        match result.map_err(CloudError::unknown)? {
            (status, _) if status.success() => Ok(()),
            (_, errors) if errors.trim_ascii().is_empty() => Err(CloudError::command_failed(&[])),
            // SSH prints warnings first.
            (_, errors) => Err(CloudError::CommandFailed(last_error_line(
                &String::from_utf8_lossy(&errors),
            ))),
        }
    }

    fn shell(&self, machine: &CloudMachine) -> Shell {
        let listing = self.latest();
        let is_listed = |it: &&protocol::Machine| it.id == machine.id.as_str();
        let listed = listing.machines.iter().find(is_listed);
        let exec = listed.and_then(|it| it.exec.as_ref());
        let terminal = listed.and_then(|it| it.terminal.as_ref());
        let ip = machine.ips.first();
        Shell {
            exec: with_arguments(exec),
            terminal: with_arguments(terminal.or(exec)),
            logs: None,
            ansible: Vec::from_iter(ip.map(|ip| ("ansible_host", ip.to_string()))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ssh_forwards_no_credentials() {
        let exec = ["/usr/bin/ssh", "-T", "root@10.0.0.11"]
            .map(str::to_owned)
            .to_vec();
        let command = with_arguments(Some(&exec)).join(" ");
        assert!(
            command
                .ends_with("8 /usr/bin/ssh -a -k -x -o ClearAllForwardings=yes -T root@10.0.0.11")
        );
    }

    #[test]
    fn arguments_reach_the_machine_unchanged() {
        // Its `id` prints 0, so the line needs no `sudo`.
        let exec = ["sh", "-c", "id() { echo 0; }; eval \"$1\"", "it's"].map(str::to_owned);
        let arguments = [
            "",
            "a b",
            "'",
            "it's",
            "$(x) `y` \\ \"",
            "a\n'\n\n",
            "-n",
            "*",
        ];
        let command = with_arguments(Some(&exec.to_vec()));
        let output = std::process::Command::new(&command[0])
            .args(&command[1..])
            .args(["printf", "<%s>"])
            .args(arguments)
            .output()
            .unwrap();
        let expected = arguments.map(|it| format!("<{it}>")).concat();
        assert_eq!(String::from_utf8_lossy(&output.stdout), expected);
    }
}
