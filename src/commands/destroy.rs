//! `kitc destroy`: terminates the machines of a cluster and deletes its resources.

mod release;

use std::collections::BTreeSet;
use std::io::Write as _;

use clap::Args;
use itertools::Itertools as _;
use kit_model::VolumeId;
use kit_operator::{DestroyPlan, Operator};

use crate::cluster::AnyCluster;
use crate::output::confirm;
use crate::output::formats::counted;
use crate::output::printable::printable;
use crate::output::progress::ProgressDisplay;
use crate::{Console, Exit, Failure};

/// Destroy a cluster; volumes are kept unless you list them
#[derive(Args)]
#[command(after_help = "Examples:
  kitc destroy cluster.kit                         show the plan, prompt, keep all volumes
  kitc destroy cluster.kit --yes demo              the same without a prompt
  kitc destroy cluster.kit --volumes vol-1,vol-2   also delete these volumes with all their data

`kitc apply FILE` starts the cluster again on the volumes that were kept.")]
pub(crate) struct Destroy {
    #[command(flatten)]
    cluster: AnyCluster,

    /// Skip the confirmation prompt; NAME must be the cluster's name
    #[arg(long, short, value_name = "NAME")]
    yes: Option<String>,

    /// IDs of volumes to delete with all their data, separated by commas
    #[arg(long, value_name = "ID,ID", value_delimiter = ',')]
    volumes: Vec<VolumeId>,

    /// Only remove Kit from hosts of std/ssh: its services, keys, labels and revisions. Docker and the
    /// Swarm keep running, and `kitc apply FILE` adopts them again
    #[arg(long, requires = "file", conflicts_with = "volumes")]
    keep_swarm: bool,
}

impl Destroy {
    /// Shows the plan, prompts and destroys the cluster.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        if let Some(input) = self.cluster.input().filter(|_| self.keep_swarm) {
            return release::run(
                &input,
                &self.cluster.cluster_args,
                self.yes.as_deref(),
                console,
            )
            .await;
        }
        let operator = self.cluster.operator(console).await?;
        let name = operator.cluster();
        // Without a cluster, the file would be compiled, and might ask for its parameters.
        operator.check_exists().await?;
        let desired_revision = self.cluster.desired_revision(&operator, console).await?;
        let spec = &desired_revision.revision.spec;
        console.moves.clone_from(&spec.moves);
        let volumes = BTreeSet::from_iter(self.volumes);
        let planned = operator.plan_destruction(spec, &volumes).await?;
        let planned = planned.at_current_addresses(&spec.moves);
        write(&operator.title(), &planned, &operator, console)?;
        confirm::confirm_by_name(
            console,
            &format!("Destroy {}?", printable(name)),
            name,
            self.yes.as_deref(),
        )?;
        let destroyed = ProgressDisplay::of(&spec.moves, async |progress| {
            operator.destroy(spec, &volumes, progress).await
        })
        .await?;
        let summary = format!(
            "{} is destroyed: {}, {} deleted, {} kept",
            printable(&operator.title()),
            operator.wording().choose(
                format!("{} terminated", counted(destroyed.machines, "machine")),
                format!("Docker stopped on {}", counted(destroyed.machines, "host"))
            ),
            counted(destroyed.removed.len(), "volume"),
            destroyed.kept.len()
        );
        writeln!(console.out(), "{summary}")?;
        for kept in destroyed.kept.iter().filter(|_| !operator.has_hosts()) {
            writeln!(console.out(), "  kept {}", printable(kept.as_str()))?;
        }
        Ok(Exit::Success)
    }
}

/// Prints the plan: everything that is deleted, and the volumes that are kept.
fn write(
    name: &str,
    planned: &DestroyPlan,
    operator: &Operator,
    console: &mut Console,
) -> Result<(), Failure> {
    let out = console.out();
    let summary = format!(
        "Destroy cluster {}: {} {} and {}; keep {}",
        printable(name),
        operator.wording().choose(
            format!("delete {},", counted(planned.machines.len(), "machine")),
            format!(
                "stop Docker on {}, delete",
                counted(planned.machines.len(), "host")
            )
        ),
        counted(planned.resources.len(), "resource"),
        counted(planned.removed.len(), "volume"),
        counted(planned.kept.len(), "volume"),
    );
    writeln!(out, "{summary}")?;
    let machines = planned
        .machines
        .iter()
        .map(|(address, id)| match operator.has_hosts() {
            true => format!("- {address:<16} stop Docker"),
            false => format!("- {address:<16} machine {id}"),
        });
    let resources = planned
        .resources
        .iter()
        .map(|address| format!("- {address:<16} resource"));
    let retired = |id: &VolumeId| {
        if planned.retired.contains(id) {
            " (no longer used)"
        } else {
            ""
        }
    };
    let loss = operator
        .wording()
        .choose(" WITH ALL ITS DATA", ": its Swarm state is moved aside");
    let removed = planned.removed.iter();
    let removed = removed.map(|(address, id)| {
        let snapshots = match planned.lose_snapshots.contains(id) {
            true => " AND SNAPSHOTS",
            false => "",
        };
        format!(
            "- {address:<16} volume {id}{}{loss}{snapshots}",
            retired(id)
        )
    });
    let kept = planned.kept.iter();
    let kept = kept.map(|(address, id)| match operator.has_hosts() {
        true => format!("  {address:<16} Docker's data is kept"),
        false => format!("  {address:<16} volume {id}{} is kept", retired(id)),
    });
    for line in removed.chain(resources).chain(kept).chain(machines) {
        writeln!(out, "  {}", printable(&line))?;
    }
    if planned.kept.is_empty() && operator.provider().permissions().is_some() {
        writeln!(
            out,
            "No volume stays, so the managers' role is deleted too. A new cluster needs a new one."
        )?;
    }
    if !planned.snapshots.is_empty() {
        writeln!(
            out,
            "These snapshots stay, with the data and the secrets of their volumes:"
        )?;
    }
    for (address, snapshots) in &planned.snapshots {
        let ids = snapshots.iter().join(", ");
        writeln!(out, "    {}", printable(&format!("{address:<16} {ids}")))?;
    }
    if let Some(why) = &planned.snapshots_unknown {
        writeln!(
            out,
            "Kit cannot list the snapshots, which may stay: {}",
            printable(why)
        )?;
    }
    Ok(())
}
