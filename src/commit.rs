//! `kitc commit`: changes a running cluster without waiting.

use std::io::Write as _;

use clap::Args;
use kit_lang::Code;
use kit_model::{RevisionId, Spec};
use kit_operator::Operator;
use kit_provider::Revision;

use crate::cluster::{ClusterArgs, block_on};
use crate::committed::RefreshArgs;
use crate::compile::Input;
use crate::console::Console;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::printable::printable_line;
use crate::progress::ProgressLine;
use crate::{confirm, plan};

/// Change a running cluster without waiting
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  kitc commit cluster.kit --set size=7
  kitc commit cluster.kit --base 3f9a01 --yes      fail if the committed revision changed

`kitc commit FILE` changes a running cluster without waiting; use it in pipelines.
`kitc apply FILE` creates or changes a cluster and waits until it is up to date.")]
pub(crate) struct Commit {
    #[command(flatten)]
    pub(crate) input: Input,

    #[command(flatten)]
    pub(crate) cluster_args: ClusterArgs,

    #[command(flatten)]
    pub(crate) keep: RefreshArgs,

    /// Fail unless this revision is committed now; the first digits of its hash are enough
    #[arg(long, value_name = "REVISION")]
    pub(crate) base: Option<String>,

    /// Allow drains that may end a service permanently, such as one with a restart limit
    #[arg(long)]
    pub(crate) allow_outage: bool,

    /// Skip the confirmation prompt
    #[arg(long, short)]
    pub(crate) yes: bool,
}

impl Commit {
    /// Shows the plan, prompts and commits the new revision.
    pub(crate) fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let compiled = self.input.for_cluster(&self.cluster_args, &self.keep, console)?;
        let graph = &compiled.graph;
        let revision = Revision::of(graph)?;
        let operator = self.cluster_args.existing(graph)?;
        let planned = block_on(async { Ok(operator.dry_run(&revision).await?) })?;
        compiled.check_base_revision(&planned)?;
        plan::write(&planned, &compiled.parameters, console)?;
        compiled.warn(console);
        let base = planned.base.clone().ok_or_else(|| Failure::from(operator.not_formed()))?;
        if let Some(wanted) = &self.base {
            self.same(wanted, &base)?;
        }
        plan::refused(&planned)?;
        if !self.allow_outage {
            planned.check_services()?;
        }
        if base == revision.spec.revision {
            writeln!(console.out(), "revision {} is already committed", base.short())?;
            if self.yes {
                update_permissions(&operator, &revision.spec, console)?;
            }
            return Ok(Exit::Fine);
        }
        confirm::confirm(console, "Commit these changes?", self.yes)?;
        update_permissions(&operator, &revision.spec, console)?;
        self.cluster_args.store_key(graph)?;
        block_on(async { Ok(operator.store_secrets(&revision.spec, &self.cluster_args.secrets()).await?) })?;
        let changed = block_on(async { Ok(operator.commit(&base, &revision, &ProgressLine::new()).await?) })?;
        if planned.may_end_services() {
            block_on(async { Ok(operator.allow_ending_services(&revision.spec).await?) })?;
        }
        self.cluster_args.remember_file(&graph.cluster.name, self.input.file());
        writeln!(console.out(), "committed revision {} (was {})", changed.now.value.revision.short(), base.short())?;
        warn_if_on_hold(&operator, planned.paused.as_deref(), &self.cluster_args, console)?;
        Ok(Exit::Fine)
    }

    fn same(&self, wanted: &str, base: &RevisionId) -> Result<(), Failure> {
        let digits = wanted.strip_prefix("sha256:").unwrap_or(wanted);
        if !digits.is_empty() && base.as_str().trim_start_matches("sha256:").starts_with(digits) {
            return Ok(());
        }
        Err(Failure::new(
            Code(kit_system::codes::BASE_MOVED),
            format!("--base expects revision {wanted}, but revision {} is committed", base.short()),
        )
        .with_help("`kitc history` lists the changes since then; run `kitc plan FILE` again before you commit"))
    }
}

/// Updates the managers' permissions and prints the result on standard error.
pub(crate) fn update_permissions(operator: &Operator, spec: &Spec, console: &mut Console) -> Result<(), Failure> {
    if let Some(line) = block_on(async { Ok(update_iam_policy(operator, spec).await) })? {
        let _ = writeln!(console.err(), "{line}");
    }
    Ok(())
}

/// Adds missing permissions to the managers' role. Returns a line for the user, or none if there is nothing to report. An error is
/// only a warning: the managers continue and report each denied request.
pub(crate) async fn update_iam_policy(operator: &Operator, spec: &Spec) -> Option<String> {
    match operator.update_iam_policy(spec).await {
        Ok(whose) => whose.map(|whose| format!("{whose} has all permissions that the managers need")),
        Err(error) => Some(format!(
            "warning: the managers may lack permissions: {}; `kitc iam FILE --of administrator` prints the policy to update them",
            printable_line(&error.message)
        )),
    }
}

/// Warns if committed changes do not start now: the cluster is paused, or no controller runs.
pub(crate) fn warn_if_on_hold(
    operator: &Operator,
    paused: Option<&str>,
    cluster_args: &ClusterArgs,
    console: &mut Console,
) -> Result<(), Failure> {
    let report = block_on(async { Ok(operator.report(None).await?) })?;
    let complete = |command: &str| cluster_args.complete(command, &report.cluster, None);
    let mut lines = Vec::new();
    if let Some(why) = paused {
        let command = complete("kitc resume");
        lines.push(format!("the cluster is paused ({}): changes start after `{command}`", printable_line(why)));
    }
    if let Some(why) = &report.controller_down {
        lines.push(match report.controllers_elsewhere {
            true => format!("controller {why}: changes and repairs are on hold"),
            false => controller_down(why, &complete(WATCH)),
        });
    }
    for line in lines {
        // An error on standard error has nowhere to be reported.
        let _ = writeln!(console.err(), "warning: {line}");
    }
    Ok(())
}

/// Command that runs the controllers of a simulated cluster.
pub(crate) const WATCH: &str = "kitc apply FILE --watch";

/// Warning for a cluster without a controller.
pub(crate) fn controller_down(why: &str, command: &str) -> String {
    format!("controller {why}: changes and repairs are on hold until you run `{command}`")
}
