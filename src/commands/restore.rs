//! `kitc restore`: restores the data of services, or a cluster whose managers have all lost their
//! Swarm state.

mod data;

use std::io::Write as _;
use std::path::PathBuf;

use clap::Args;
use kit_graph::Graph;
use kit_model::{Kitc, Spec};
use kit_operator::{Operator, RestoreStage, changed_values, open_backup};
use kit_provider::Revision;
use kit_swarm::Backup;
use kit_system::codes;

use crate::cluster::committed::Committed;
use crate::cluster::{ClusterOfCommand, notices};
use crate::commands::apply::Apply;
use crate::commands::backup::describe;
use crate::output::progress::ProgressDisplay;
use crate::output::{confirm, plan};
use crate::{Console, Exit, Failure};

/// Restore a service, a member that has lost its disk, or the whole cluster
#[derive(Args)]
#[command(after_help = "Examples:
  kitc restore managers.m3                     a member that has lost its disk
  kitc restore shop_db --at 2h                 a service, from a backup that is at least that old
  kitc restore cluster.kit --secret backup_key=@.secrets/repository.key
                                               all that is lost: the Swarm, and the data of members
  kitc restore cluster.kit shop.age --identity .secrets/backup.key
                                               only the Swarm, from a file

The command shows the age of each backup, and asks. It keeps the data that it replaces. After an
interruption, run it again.

The Swarm starts with the revision in the backup, and runs its scripts. With a cluster file, the
command first shows how that revision differs, and commits the file afterwards.

For the snapshot of a member's volume, see `kitc replace --help`.")]
pub(crate) struct Restore {
    /// Service, or member that waits for its data; with --identity, a file of `kitc backup`
    /// [default: all that is lost]
    #[arg(value_name = "SERVICE|MEMBER|BACKUP")]
    target: Option<String>,

    /// File with the private key that decrypts BACKUP
    #[arg(long, short, value_name = "KEY", requires = "target")]
    #[arg(conflicts_with_all = ["via", "at", "from", "on"])]
    identity: Option<PathBuf>,

    #[command(flatten)]
    data: data::DataArgs,

    /// Skip the confirmation prompts
    #[arg(long, short)]
    yes: bool,

    #[command(flatten)]
    cluster: ClusterOfCommand,
}

impl Restore {
    pub(crate) async fn run(mut self, console: &mut Console) -> Result<Exit, Failure> {
        if let Some((file, identity)) = self.target.as_ref().zip(self.identity.as_ref()) {
            let backup = open_backup(file.as_ref(), identity)?;
            return self.restore_swarm(&backup, console).await;
        }
        if let Some(input) = self.cluster.input().filter(|_| self.target.is_none())
            && !self.has_swarm(console).await
        {
            self.cluster.cluster_args = self.cluster.cluster_args.reopened();
            let backup = self.data.fetch_swarm(&input, console).await?;
            self.restore_swarm(&backup, console).await?;
            self.cluster.cluster_args = self.cluster.cluster_args.reopened();
        }
        let operator = self.cluster.operator(console).await?;
        self.data
            .restore(
                self.target.as_deref(),
                &operator,
                &self.cluster.cluster_args,
                self.yes,
                console,
            )
            .await?;
        Ok(Exit::Success)
    }

    /// True if the Swarm answers, and no restore of it is unfinished.
    async fn has_swarm(&self, console: &mut Console) -> bool {
        match self.cluster.operator(console).await {
            Ok(operator) => operator
                .data_layout()
                .await
                .is_ok_and(|it| !it.is_restoring),
            Err(_) => false,
        }
    }

    /// Starts the Swarm from the backup, commits the cluster's file if one is given, and lets the other
    /// machines join.
    async fn restore_swarm(
        &mut self,
        backup: &Backup,
        console: &mut Console,
    ) -> Result<Exit, Failure> {
        let (cluster, yes) = (&mut self.cluster, self.yes);
        let (origin, name) = (&backup.origin, &backup.graph.cluster.name);
        let stored = Revision::of(&backup.graph)?;
        let graph = match cluster.input() {
            Some(file) => {
                let committed = Committed::new(backup.graph.clone());
                file.graph_after(committed, &cluster.cluster_args, console)
                    .await?
            }
            None => backup.graph.clone(),
        };
        let wanted = Revision::of(&graph)?;
        let spec = &*wanted.spec;
        console.moves.clone_from(&spec.moves);
        check_same_cluster(backup, &stored.spec, spec, cluster.cluster_args.selected())?;
        let operator = open(cluster, &graph)?;
        writeln!(
            console.out(),
            "the backup is intact: {}, {} old",
            describe(backup),
            kit_model::short_age(operator.now().wall - origin.taken_at)
        )?;
        if operator.check_restore(origin, spec).await? == RestoreStage::Needed {
            writeln!(
                console.out(),
                "Services, secrets and configs return to that time. Services that were created later are stopped.\n\
             All tasks that are newer than the backup stop at once, also those of unchanged services; Docker starts others.\n\
             A member that has lost data of services takes no task until that is restored too, or given up [KIT7110].\n\
             Kit no longer knows of a member that got another `data_volume` after the backup: that one takes tasks.\n\
             {} starts the Swarm. The other managers, and workers that joined later, join as new nodes.",
                origin.member.current(&spec.moves)
            )?;
            // Everyone with the public key can write a backup. The file's graph has no fingerprints.
            let mut differences = changed_values(&wanted, &stored);
            differences.retain(|value| !backup.graph.fingerprints.contains_key(&value.address));
            if !differences.is_empty() {
                console.print("Until the file is committed, the machines run the backup's revision, which differs from it.")?;
                plan::write_changed_values(&differences, console.out())?;
            }
            confirm::confirm(console, &format!("Restore {name}?"), yes)?;
            ProgressDisplay::of(&spec.moves, async |progress| {
                operator.restore_swarm(backup, spec, progress).await
            })
            .await?;
        }
        writeln!(console.out(), "the Swarm runs again, with new join tokens")?;
        cluster.cluster_args.select(name.clone());
        cluster.cluster_args.clusters().create(&graph)?;
        if let Some(input) = cluster.input() {
            writeln!(
                console.out(),
                "committing the file; this command then ends the pause, and orders the repair of the other nodes"
            )?;
            Apply::of_input(input, cluster.cluster_args.reopened(), yes)
                .without_wait()
                .run(console)
                .await?;
        }
        let operator = cluster.cluster_args.reopened().operator().await?;
        let rejoining = ProgressDisplay::of(&spec.moves, async |progress| {
            operator.finish_restore(origin, progress).await
        });
        for address in rejoining.await? {
            let address = address.current(&spec.moves);
            writeln!(console.out(), "{address} joins as a new node")?;
        }
        console.suggestions = cluster.cluster_args.suggestions(name, None);
        console.print(&format!(
            "the Swarm of {name} is restored; its controller brings the other nodes back, and \
             `{}` shows the progress",
            Kitc::Status
        ))?;
        notices::warn_if_on_hold(&operator, origin.paused.as_deref(), console).await?;
        Ok(Exit::Success)
    }
}

/// Returns the operator that reaches the cluster through its provider. Writes nothing.
fn open(cluster: &ClusterOfCommand, graph: &Graph) -> Result<Operator, Failure> {
    let clusters = cluster.cluster_args.clusters();
    clusters.check_provider(&graph.cluster.provider.kind)?;
    clusters.check_name(&graph.cluster)?;
    let operator = clusters.of_graph(graph)?;
    let why = "a simulated cluster has no backups";
    operator.ok_or_else(|| Failure::new(codes::BAD_BACKUP, why))
}

/// Checks that the file and `--cluster` name the cluster of the backup, and that its manager keeps
/// its IP address. At another one, Docker would announce the old address for ever.
fn check_same_cluster(
    backup: &Backup,
    stored: &Spec,
    wanted: &Spec,
    selected: Option<&str>,
) -> Result<(), Failure> {
    let (name, member) = (&stored.cluster, &backup.origin.member);
    let mut names = selected.into_iter().chain([wanted.cluster.as_str()]);
    let why = if let Some(other) = names.find(|other| other != name) {
        format!("the backup is from cluster {name}, not from {other}")
    } else if stored.provider.kind != wanted.provider.kind {
        format!("the backup is from a cluster on {}", stored.provider.kind)
    } else if let Some(ip) = stored.ip_of(member)
        && (wanted.ip_of(member) != Some(ip) || !wanted.managers().contains(member))
    {
        format!(
            "the backup can be restored only on {member} at {ip}, and the file has no such manager"
        )
    } else {
        return Ok(());
    };
    Err(Failure::new(codes::BAD_BACKUP, why))
}
