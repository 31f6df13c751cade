//! `kitc commit`: changes a running cluster without waiting.

use std::io::Write as _;

use clap::Args;
use kit_operator::Order;
use kit_provider::Revision;

use crate::cluster::ClusterArgs;
use crate::cluster::change::ChangeArgs;
use crate::cluster::committed::RefreshArgs;
use crate::cluster::expect::PlanId;
use crate::cluster::notices::update_permissions;
use crate::input::Input;
use crate::output::progress::ProgressLine;
use crate::output::{confirm, plan};
use crate::{Console, Exit, Failure};

/// Change a running cluster without waiting
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  kitc commit cluster.kit --set size=7
  kitc commit cluster.kit --expect PLAN --yes      commit only the plan that was reviewed

`kitc commit FILE` changes a running cluster without waiting; use it in pipelines.
`kitc apply FILE` creates or changes a cluster and waits until it is up to date.")]
pub(crate) struct Commit {
    #[command(flatten)]
    pub(crate) input: Input,

    #[command(flatten)]
    pub(crate) cluster_args: ClusterArgs,

    #[command(flatten)]
    pub(crate) keep: RefreshArgs,

    /// Refuse any other plan than this one; `kitc plan` prints the value
    #[arg(long, value_name = "PLAN")]
    pub(crate) expect: Option<PlanId>,

    /// Hash of the revision that must be committed now.
    #[arg(skip)]
    pub(crate) base: Option<String>,

    #[command(flatten)]
    pub(crate) change: ChangeArgs,
}

impl Commit {
    /// Shows the plan, prompts and commits the new revision.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let compiled = self
            .input
            .for_cluster(&self.cluster_args, &self.keep, console)
            .await?;
        let graph = &compiled.graph;
        let revision = Revision::of(graph)?;
        let operator = self.cluster_args.existing(graph).await?;
        let planned = operator.dry_run(&revision).await?;
        compiled.check_base_revision(&planned)?;
        let complete = |command: &str| {
            self.cluster_args
                .complete(command, &planned.cluster, Some(&self.input.file))
        };
        plan::write(&planned, &compiled.parameters, &complete, console)?;
        compiled.warn(console);
        let base = planned.base.clone().ok_or_else(|| operator.not_formed())?;
        if self
            .base
            .as_ref()
            .is_some_and(|wanted| wanted != base.as_str())
        {
            let why = format!("revision {} was committed in the meantime", base.short());
            return Err(Failure::new(kit_system::codes::BASE_MOVED, why)
                .with_help("run the same command again"));
        }
        if let Some(expected) = &self.expect {
            expected.check(&compiled, &planned)?;
        }
        plan::check_allowed(&planned)?;
        let Some(consent) = self.change.consent.check(&planned.review, console)? else {
            return Ok(Exit::Success);
        };
        let (yes, paused) = (self.change.consent.yes, planned.paused.as_deref());
        if base == revision.spec.revision {
            writeln!(
                console.out(),
                "revision {} is already committed",
                base.short()
            )?;
            if yes {
                update_permissions(&operator, &revision.spec, console).await;
            }
            if !consent.is_empty() {
                confirm::confirm(console, "Continue with these changes?", yes)?;
                operator.order(&Order::Continue, &consent).await?;
            }
            return self.change.wait(&operator, console).await;
        }
        confirm::confirm(console, "Commit these changes?", yes)?;
        update_permissions(&operator, &revision.spec, console).await;
        self.cluster_args.store_key(graph).await?;
        operator
            .store_secrets(&revision.spec, &self.cluster_args.secrets())
            .await?;
        let changed = operator
            .commit(
                &base,
                &revision,
                &consent,
                &ProgressLine::new(&revision.spec.moves),
            )
            .await?;

        self.cluster_args
            .remember_file(&graph.cluster.name, &self.input.file);
        writeln!(
            console.out(),
            "committed revision {} (was {})",
            changed.now.value.revision.short(),
            base.short()
        )?;
        self.change
            .finish(&operator, paused, &self.cluster_args, console)
            .await
    }
}
