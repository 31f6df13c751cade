//! `kitc recover`: recovers a cluster that has lost its quorum.

use std::io::Write as _;

use clap::Args;
use kit_model::{Address, Kitc};
use kit_operator::{Recovered, Recovery, Route};

use crate::cluster::addresses::first_address_in;
use crate::cluster::{AnyCluster, notices};
use crate::output::confirm;
use crate::output::progress::ProgressDisplay;
use crate::{Console, Exit, Failure};

/// Recover a cluster that has lost its quorum
#[derive(Args)]
#[command(after_help = "\
Starts or replaces the managers' machines, on their own volumes. The cluster gets the last
committed revision that this machine knows. The file is used only if this machine knows none.

If all managers have lost their disks, `kitc restore` restores a backup.")]
pub(crate) struct Recover {
    #[command(flatten)]
    cluster: AnyCluster,

    /// If the managers' certificates have expired, or most of their hosts or volumes are lost:
    /// restart the Swarm from the state of this manager, which must be the newest
    #[arg(long, value_name = "MEMBER")]
    force_new_cluster: Option<Address>,

    /// Skip the confirmation prompt
    #[arg(long, short)]
    yes: bool,
}

impl Recover {
    /// Shows the revision, prompts and recovers the managers.
    pub(crate) async fn run(mut self, console: &mut Console) -> Result<Exit, Failure> {
        let tunnel = self.cluster.open_tunnel().await?;
        let help =
            "add the cluster's file to the command: a Swarm without a leader cannot return it";
        let operator = self
            .cluster
            .announced_if_simulated(console)
            .await
            .map_err(|failure| match tunnel {
                Some(_) => failure.with_help_for(kit_system::codes::NO_CLUSTER, help),
                None => failure,
            })?;
        let desired_revision = self.cluster.desired_revision(&operator, console).await?;
        let spec = &desired_revision.revision.spec;
        console.moves.clone_from(&spec.moves);
        let recovery = Recovery {
            force_new_cluster: self
                .force_new_cluster
                .as_ref()
                .map(|member| first_address_in(spec, member.as_str()))
                .transpose()?,
            tunnel,
        };
        // The recovery checks this again, because the answer to the prompt may take long.
        if !self.yes {
            operator.check_recovery(spec, &recovery).await?;
        }
        let known = match desired_revision.is_committed {
            true => "the last committed one that this machine knows",
            false => "from the file: this machine does not know the committed revision",
        };
        writeln!(
            console.out(),
            "using revision {}, {known}",
            spec.revision.short()
        )?;
        if let Some(member) = &self.force_new_cluster {
            writeln!(
                console.out(),
                "--force-new-cluster can lose the last confirmed change of the Swarm, such as a service update, a new secret or a \
                 `{}`: if Docker on {member} was killed or lost power, its Raft log does not mark that change as committed. \
                 Changes that never reached {member} are lost too.\n\
                 After the recovery, check your last changes with `docker service ls` and `{}`, and repeat missing ones.",
                Kitc::Apply.name(),
                Kitc::History
            )?;
        }
        let name = operator.cluster();
        confirm::confirm(
            console,
            &format!("Recover the managers of {name}?"),
            self.yes,
        )?;
        let recovered = ProgressDisplay::of(&spec.moves, async |progress| {
            operator.recover(spec, &recovery, progress).await
        })
        .await?;
        // Registers the cluster on this machine, as `kitc apply` does.
        self.cluster
            .cluster_args
            .create_operator(&desired_revision.graph)
            .await?;
        if recovered == Recovered::Runs {
            console.print(&format!(
                "enough managers of {name} are running to elect a leader, whose controller \
                 repairs the other nodes; `{}` shows the progress",
                Kitc::Status
            ))?;
            return Ok(Exit::Success);
        }
        operator.record_command().await;
        writeln!(
            console.out(),
            "{name} has a leader again; its controllers repair the other nodes"
        )?;
        if let Recovered::StartedAgain(lost) = &recovered {
            for member in lost {
                let member = member.current(&spec.moves);
                let when = match operator.route() {
                    Route::ProviderOnly => &format!(
                        "after `{}`, because its Swarm state is lost or its certificate has expired",
                        Kitc::Rejoin(member.as_str().into())
                    ),
                    _ if crate::providers::PROVIDERS.has_hosts(&spec.provider.kind) => {
                        "when its host answers; if the host is lost, replace it in the file"
                    }
                    _ => {
                        "on its volume, because its Swarm state is lost or its certificate has expired"
                    }
                };
                console.print(&format!("{member} joins as a new node {when}"))?;
            }
        }
        notices::warn_if_on_hold(&operator, None, console).await?;
        Ok(Exit::Success)
    }
}
