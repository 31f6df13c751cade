//! `kitc docker`: runs Docker's client against a manager of the cluster.

use std::ffi::OsString;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;

use clap::Args;
use kit_model::Kitc;
use kit_operator::Operator;
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::Command;

use crate::cluster::ClusterOfCommand;
use crate::{Console, Exit, Failure, codes, interrupt};

/// Variables with which Docker's client would choose another Engine, or expect TLS.
const OVERRIDES: [&str; 3] = ["DOCKER_CONTEXT", "DOCKER_TLS", "DOCKER_TLS_VERIFY"];

/// Run Docker's client against a manager
#[derive(Args)]
#[command(
    after_help = "The manager is the Swarm leader, if it answers. Options of kitc come before Docker's command. The exit code is that of `docker`.

Examples:
  kitc docker stack deploy --compose-file stack.yml shop
  kitc docker envs/prod.kit service ls"
)]
pub(crate) struct Docker {
    #[command(flatten)]
    cluster: ClusterOfCommand,

    /// Command of Docker, with its options
    #[arg(required = true, trailing_var_arg = true)]
    command: Vec<OsString>,
}

impl Docker {
    /// Runs `docker`, and keeps the connection to the manager open for it.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let operator = self.cluster.operator(console).await?;
        require_engine(&operator)?;
        let (_connected, socket) = operator.docker_socket().await?;
        run_client(&socket, &self.command).await.map_err(|error| {
            Failure::new(codes::NO_LOGIN, format!("cannot run docker: {error}"))
                .with_help("install Docker's client on this computer; it needs no Engine")
        })
    }
}

/// Fails if the cluster is simulated.
pub(super) fn require_engine(operator: &Operator) -> Result<(), Failure> {
    if !operator.is_simulated() {
        return Ok(());
    }
    let why = "a simulated cluster has no Docker Engine";
    Err(Failure::new(codes::NO_LOGIN, why).with_help(format!(
        "`{}` simulates the services of a stack",
        Kitc::SimulateStack
    )))
}

async fn run_client(socket: &Path, arguments: &[OsString]) -> std::io::Result<Exit> {
    let mut docker = Command::new("docker");
    docker.args(arguments);
    docker.env("DOCKER_HOST", format!("unix://{}", socket.display()));
    for name in OVERRIDES {
        docker.env_remove(name);
    }
    let mut child = docker.spawn()?;
    let status = tokio::select! {
        status = child.wait() => status,
        () = interrupt::received() => {
            // A terminal sends its signal to both processes, but a CI job only to this one.
            if let Some(pid) = child.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
                let _ = kill_process(pid, Signal::TERM);
            }
            child.wait().await
        }
    }?;
    // As in a shell.
    let code = status.code().or(status.signal().map(|signal| 128 + signal));
    let code = code.and_then(|code| u8::try_from(code).ok());
    Ok(code.map_or(Exit::Problem, Exit::OfProgram))
}
