//! `kitc recover`: recovers a cluster that has lost its quorum.

mod from_backup;

use std::io::Write as _;
use std::path::PathBuf;

use clap::Args;
use kit_model::Address;
use kit_operator::{Recovered, Recovery, Route, open_backup};

use crate::cluster::{AnyCluster, notices};
use crate::output::confirm;
use crate::output::progress::ProgressLine;
use crate::{Console, Exit, Failure, interrupt};

/// Recover a cluster that has lost its quorum
#[derive(Debug, Args)]
#[command(after_help = "\
Starts or replaces the managers' machines, on their own volumes. The cluster gets the last
committed revision that this machine knows. The file is used only if this machine knows none.

If all managers have lost their disks, --from-backup restores a file of `kitc backup`. With a
cluster file, that is committed afterwards; without one, the backup's revision stays.")]
pub(crate) struct Recover {
    #[command(flatten)]
    cluster: AnyCluster,

    /// If the managers' certificates have expired, or most of their hosts or volumes are lost:
    /// restart the Swarm from the state of this manager, which must be the newest
    #[arg(long, value_name = "MEMBER")]
    force_new_cluster: Option<Address>,

    /// If no manager has a Swarm state any more: restore this backup
    #[arg(long, value_name = "BACKUP", requires = "identity")]
    #[arg(conflicts_with_all = ["force_new_cluster", "via"])]
    from_backup: Option<PathBuf>,

    /// File with the private key that decrypts the backup
    #[arg(long, short, value_name = "FILE", requires = "from_backup")]
    identity: Option<PathBuf>,

    /// Skip the confirmation prompt
    #[arg(long, short)]
    yes: bool,
}

impl Recover {
    /// Shows the revision, prompts and recovers the managers.
    pub(crate) async fn run(mut self, console: &mut Console) -> Result<Exit, Failure> {
        if let Some((path, identity)) = self.from_backup.as_ref().zip(self.identity.as_ref()) {
            let backup = open_backup(path, identity)?;
            return from_backup::restore(&backup, self.cluster, self.yes, console).await;
        }
        let tunnel = self.cluster.open_tunnel().await?;
        let help =
            "add the cluster's file to the command: a Swarm without a leader cannot return it";
        let operator = self
            .cluster
            .operator(console)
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
                .map(|member| member.first(&spec.moves)),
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
                 `kitc apply`: if Docker on {member} was killed or lost power, its Raft log does not mark that change as committed. \
                 Changes that never reached {member} are lost too.\n\
                 After the recovery, check your last changes with `docker service ls` and `kitc history`, and repeat missing ones."
            )?;
        }
        let name = operator.cluster();
        confirm::confirm(
            console,
            &format!("Recover the managers of {name}?"),
            self.yes,
        )?;
        let progress = ProgressLine::new(&spec.moves);
        let recovered = interrupt::or_fail(operator.recover(spec, &recovery, &progress)).await;
        progress.finish();
        let recovered = recovered??;
        // Registers the cluster on this machine, as `kitc apply` does.
        self.cluster
            .cluster_args
            .create_operator(&desired_revision.graph)
            .await?;
        if recovered == Recovered::Runs {
            writeln!(
                console.out(),
                "enough managers of {name} are running to elect a leader, whose controller repairs the other nodes\n  Run: {}",
                self.cluster.complete("kitc status", name)
            )?;
            return Ok(Exit::Success);
        }
        operator.record_command().await;
        writeln!(
            console.out(),
            "{name} has a leader again; its controllers repair the other nodes"
        )?;
        if let Recovered::StartedAgain(lost) = &recovered
            && !lost.is_empty()
        {
            if operator.route() == Route::ProviderOnly {
                let named: Vec<String> = lost
                    .iter()
                    .map(|member| format!("--rejoin {member}"))
                    .collect();
                writeln!(
                    console.out(),
                    "other managers have lost their Swarm state, or their certificates have expired; let them join as new nodes on their volumes\n  \
                     Run: {}",
                    self.cluster
                        .complete(&format!("kitc resume {}", named.join(" ")), name)
                )?;
                return Ok(Exit::Success);
            }
            for member in lost {
                let when = match crate::providers::PROVIDERS.has_hosts(&spec.provider.kind) {
                    true => "when its host answers; if the host is lost, replace it in the file",
                    false => {
                        "on its volume, because its Swarm state is lost or its certificate has expired"
                    }
                };
                let member = member.current(&spec.moves);
                writeln!(console.out(), "{member} joins as a new node {when}")?;
            }
        }
        notices::warn_if_on_hold(&operator, None, &self.cluster.cluster_args, console).await?;
        Ok(Exit::Success)
    }
}
