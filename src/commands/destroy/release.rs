//! `kitc release`: removes Kit from the hosts of a cluster, and leaves their Swarm running.

use std::io::Write as _;

use clap::Args;
use kit_operator::Progress as _;
use kit_system::ssh::SshLogin;

use crate::cluster::ClusterArgs;
use crate::input::Input;
use crate::output::confirm;
use crate::output::printable::printable_line;
use crate::output::progress::ProgressLine;
use crate::{Console, Exit, Failure};

/// Remove Kit from the hosts of a cluster; the Swarm keeps running
#[derive(Debug, Args)]
#[command(after_help = "\
Takes back `kitc import swarm`, also an interrupted one, or `kitc apply` on hosts of std/ssh. Removes
Kit's services, keys, labels and revisions. Docker, the Swarm and its services are not touched, and
nothing repairs them any more. `kitc apply FILE` adopts them again.")]
pub(crate) struct Release {
    #[command(flatten)]
    input: Input,

    #[command(flatten)]
    cluster_args: ClusterArgs,

    /// Skip the confirmation prompt
    #[arg(long, short)]
    yes: bool,
}

impl Release {
    /// Shows the hosts, prompts and removes Kit from them.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let graph = self
            .input
            .cluster_graph(&self.cluster_args, console)
            .await?;
        let (name, provider) = (
            printable_line(&graph.cluster.name),
            &graph.cluster.provider.kind,
        );
        if !crate::providers::PROVIDERS.has_hosts(provider) {
            let why = format!(
                "only hosts of std/ssh can be released, and cluster {name} uses {provider}"
            );
            return Err(Failure::new(kit_system::codes::PROVIDER_NOT_SERVED, why)
                .with_help("`kitc pause` stops all changes and repairs"));
        }
        let progress = ProgressLine::new(&graph.moves());
        let confirm = |hosts: &[(kit_model::Address, std::net::IpAddr)], silent: &[String]| {
            progress.finish();
            writeln!(
                console.out(),
                "Release cluster {name}: remove Kit and its revisions; Docker and the Swarm stay"
            )?;
            for (address, ip) in hosts {
                writeln!(
                    console.out(),
                    "  - {:<16} {ip}",
                    printable_line(address.as_str())
                )?;
            }
            for why in silent {
                writeln!(
                    console.out(),
                    "  ! {}; Kit stays there until you release again",
                    printable_line(why)
                )?;
            }
            confirm::confirm(console, "Remove Kit from these hosts?", self.yes)?;
            console.flush()
        };
        let directory = self
            .cluster_args
            .clusters()
            .directory_of(&graph.cluster.name);
        let via = self.cluster_args.via().map(SshLogin::parse).transpose()?;
        let released = kit_ssh::release_hosts(&graph, &directory, via, confirm, &|line| {
            progress.step(line)
        })
        .await;
        progress.finish();
        released?;
        writeln!(
            console.out(),
            "cluster {name} is released; the program /usr/local/bin/kitc stays on its hosts"
        )?;
        Ok(Exit::Success)
    }
}
