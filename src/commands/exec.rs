//! `kitc exec`: runs `docker exec` on the node of a task.

use std::io::{IsTerminal as _, stdin, stdout};

use clap::Args;

use crate::cluster::ClusterOfCommand;
use crate::cluster::hosts::Access;
use crate::{Console, Exit, Failure};

/// Run a command in a task of a service, on any node
#[derive(Args)]
#[command(after_help = "\
The command gets standard input, and a terminal if both input and output are one. The exit code is
that of the command.

Examples:
  kitc exec shop_db -- psql -U postgres
  kitc exec shop_db -- pg_dump -U postgres >shop.sql
  kitc exec shop_app.2 -- sh")]
pub(crate) struct Exec {
    /// Service; SERVICE.SLOT or SERVICE.MEMBER chooses a task [default: the first that runs]
    service: String,

    /// Program and its arguments
    #[arg(last = true, required = true)]
    command: Vec<String>,

    /// User in the container [default: that of the service]
    #[arg(long, short)]
    user: Option<String>,

    #[command(flatten)]
    cluster: ClusterOfCommand,
}

impl Exec {
    /// Replaces this process by the command.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let operator = self.cluster.operator(console).await?.for_display();
        super::docker::require_engine(&operator)?;
        let view = operator.view(None).await?;
        let (member, container) = operator.find_task(&view, &self.service).await?;
        let access = Access::to(&operator, view, &self.cluster.cluster_args, &member).await?;
        // That closes the connection to the manager.
        drop((operator, self.cluster));
        // A terminal would add carriage returns to a dump.
        let has_terminal = stdin().is_terminal() && stdout().is_terminal();
        let mut words = vec!["docker", "exec", if has_terminal { "-it" } else { "-i" }];
        words.extend(self.user.iter().flat_map(|user| ["--user", user]));
        words.push(&container);
        words.extend(self.command.iter().map(String::as_str));
        Err(super::ssh::exec(&mut access.as_root(&words, has_terminal)))
    }
}
