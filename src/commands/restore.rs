//! `kitc recover --from-backup`: restores a cluster whose managers have all lost their Swarm state.

use std::io::Write as _;

use kit_graph::Graph;
use kit_model::Spec;
use kit_operator::{Operator, RestoreStage};
use kit_provider::Revision;
use kit_swarm::Backup;
use kit_system::codes;

use crate::cluster::change::ChangeArgs;
use crate::cluster::committed::{Committed, RefreshArgs};
use crate::cluster::{AnyCluster, notices};
use crate::commands::backup::describe;
use crate::commands::commit::Commit;
use crate::output::confirm;
use crate::output::progress::ProgressLine;
use crate::{Console, Exit, Failure, interrupt};

/// Starts the Swarm from `backup`, commits the cluster's file if one is given, and lets the other
/// machines join.
pub(super) async fn restore(
    backup: &Backup,
    mut cluster: AnyCluster,
    yes: bool,
    console: &mut Console,
) -> Result<Exit, Failure> {
    let (origin, name) = (&backup.origin, &backup.graph.cluster.name);
    let stored = Revision::of(&backup.graph)?;
    let graph = match cluster.input() {
        Some(file) => {
            let committed = Committed::read(&stored)?;
            file.graph_after(committed, &cluster.cluster_args, console)
                .await?
        }
        None => backup.graph.clone(),
    };
    let spec = Revision::of(&graph)?.spec;
    console.moves.clone_from(&spec.moves);
    check_same_cluster(backup, &stored.spec, &spec, cluster.cluster_args.selected())?;
    let operator = open(&cluster, &graph)?;
    writeln!(console.out(), "the backup is intact: {}", describe(backup))?;
    if operator.check_restore(origin, &spec).await? == RestoreStage::Needed {
        writeln!(
            console.out(),
            "Services, secrets and configs return to that time. Services that were created later are stopped.\n\
             All tasks that are newer than the backup stop at once, also those of unchanged services; Docker starts others.\n\
             {} starts the Swarm. The other managers, and workers that joined later, join as new nodes.",
            origin.member.current(&spec.moves)
        )?;
        confirm::confirm(console, &format!("Restore {name}?"), yes)?;
        let progress = ProgressLine::new(&console.moves);
        let restored = interrupt::or_fail(operator.restore_swarm(backup, &spec, &progress)).await;
        progress.finish();
        restored??;
    }
    writeln!(console.out(), "the Swarm runs again, with new join tokens")?;
    cluster.cluster_args.select(name.clone());
    cluster.cluster_args.clusters().create(&graph)?;
    if let Some(input) = cluster.input() {
        writeln!(
            console.out(),
            "committing the file; this command then ends the pause, and orders the repair of the other nodes"
        )?;
        let commit = Commit {
            input,
            cluster_args: cluster.cluster_args.reopened(),
            keep: RefreshArgs::default(),
            expect: None,
            base: None,
            change: ChangeArgs::with_yes(yes),
        };
        commit.run(console).await?;
    }
    let operator = cluster.cluster_args.reopened().operator().await?;
    let progress = ProgressLine::new(&console.moves);
    let rejoining = interrupt::or_fail(operator.finish_restore(origin, &progress)).await;
    progress.finish();
    for address in rejoining?? {
        writeln!(console.out(), "{address} joins as a new node")?;
    }
    writeln!(
        console.out(),
        "{name} is restored; its controller brings the other nodes back\n  Run: {}",
        cluster.complete("kitc status", name)
    )?;
    let paused = origin.paused.as_deref();
    notices::warn_if_on_hold(&operator, paused, &cluster.cluster_args, console).await?;
    Ok(Exit::Success)
}

/// Returns the operator that reaches the cluster through its provider. Writes nothing.
fn open(cluster: &AnyCluster, graph: &Graph) -> Result<Operator, Failure> {
    let clusters = cluster.cluster_args.clusters();
    clusters.check_provider(&graph.cluster.provider.kind)?;
    let connection = clusters.of_graph(graph)?;
    let why = "a simulated cluster has no backups";
    Ok(Operator::new(
        connection.ok_or_else(|| Failure::new(codes::BAD_BACKUP, why))?,
    ))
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
