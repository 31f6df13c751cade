//! `kitc destroy --keep-swarm`: removes Kit from the hosts of a cluster, and leaves their Swarm running.

use std::io::Write as _;

use kit_model::Kitc;
use kit_system::ssh::SshLogin;

use crate::cluster::ClusterArgs;
use crate::input::Input;
use crate::output::confirm;
use crate::output::printable::printable_line;
use crate::output::progress::write_line;
use crate::{Console, Exit, Failure};

/// Shows the hosts, prompts and removes Kit from them. `yes` is the confirmed name.
pub(super) async fn run(
    input: &Input,
    cluster_args: &ClusterArgs,
    yes: Option<&str>,
    console: &mut Console,
) -> Result<Exit, Failure> {
    let graph = input.cluster_graph(cluster_args, console).await?;
    let (name, provider) = (
        printable_line(&graph.cluster.name),
        &graph.cluster.provider.kind,
    );
    if !crate::providers::PROVIDERS.has_hosts(provider) {
        let why =
            format!("only hosts of std/ssh can be released, and cluster {name} uses {provider}");
        return Err(Failure::new(kit_system::codes::PROVIDER_NOT_SERVED, why)
            .with_help(format!("`{}` stops all changes and repairs", Kitc::Pause)));
    }
    let confirm = |hosts: &[(kit_model::Address, std::net::IpAddr)], silent: &[String]| {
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
                "  ! {}; Kit stays there until you run this command again",
                printable_line(why)
            )?;
        }
        confirm::confirm_by_name(
            console,
            "Remove Kit from these hosts?",
            &graph.cluster.name,
            yes,
        )
    };
    let directory = cluster_args.clusters().directory_of(&graph.cluster.name);
    let via = cluster_args.via().map(SshLogin::parse).transpose()?;
    let step = |line: &str| write_line(&graph.moves().in_text(line));
    kit_ssh::release_hosts(&graph, &directory, via, confirm, &step).await?;
    writeln!(
        console.out(),
        "cluster {name} is released; the program /usr/local/bin/kitc stays on its hosts"
    )?;
    Ok(Exit::Success)
}
