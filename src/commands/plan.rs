//! `kitc plan`: shows the changes that a file would make.

use std::collections::BTreeMap;
use std::io::Write as _;

use clap::Args;
use kit_graph::Properties;
use kit_model::Kitc;
use kit_operator::DryRun;
use kit_provider::Revision;
use serde::Serialize;

use crate::cluster::ClusterArgs;
use crate::cluster::committed::{ParameterSource, RefreshArgs};
use crate::cluster::data_moves::with_sizes;
use crate::cluster::expect::PlanId;
use crate::input::Input;
use crate::output::formats::{Format, write_json};
use crate::output::plan::write;
use crate::{Console, Exit, Failure};

/// Show the changes that applying a file would make
#[derive(Args)]
#[command(after_help = "Examples:
  kitc plan cluster.kit
  kitc plan cluster.kit --set size=7 --exit-code    exits with 3 if there are changes
  kitc plan cluster.kit --format json | jq .quorum
  kitc plan cluster.kit --format json | jq -r .expect
                                                    the value for `kitc apply --expect`")]
pub(crate) struct Plan {
    #[command(flatten)]
    input: Input,

    #[command(flatten)]
    cluster_args: ClusterArgs,

    #[command(flatten)]
    keep: RefreshArgs,

    /// Exit with 3 if there are changes
    #[arg(long)]
    exit_code: bool,

    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: Format,
}

impl Plan {
    /// Prints the plan.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let compiled = self
            .input
            .for_cluster(&self.cluster_args, &self.keep, console)
            .await?;
        let revision = Revision::of(&compiled.graph)?;
        let operator = self.cluster_args.find_operator(&compiled.graph).await?;
        let plan = match &operator {
            Some(operator) => {
                let plan = with_sizes(
                    operator.plan_apply(&revision).await?,
                    operator,
                    &self.cluster_args,
                )
                .await;
                operator
                    .check_credentials(&revision.spec, &self.cluster_args.secrets())
                    .await?;
                plan
            }
            None => DryRun::of_nothing(&revision),
        };
        compiled.check_base_revision(&plan)?;
        let id = PlanId::new(&compiled, &plan);
        match self.format {
            Format::Human => {
                write(&plan, &compiled, console)?;
                if plan.refused.is_none() {
                    write_next_step(&plan, &id, console)?;
                }
            }
            Format::Json => {
                let document = JsonPlan {
                    plan: &plan,
                    parameters: &compiled.parameters,
                    secrets: kit_operator::secret_receivers(&compiled.graph),
                    stored_files: compiled.stored_files(),
                    outputs: match &operator {
                        Some(operator) => operator.outputs(&compiled.graph).await,
                        None => compiled.graph.outputs.clone(),
                    },
                    expect: plan.refused.is_none().then(|| id.to_string()),
                };
                write_json(console.out(), &document)?;
            }
        }
        Ok(match (&plan.refused, plan.is_empty()) {
            (Some(_), _) => Exit::Problem,
            (None, false) if self.exit_code => Exit::Attention,
            (None, _) => Exit::Success,
        })
    }
}

/// Prints how to apply a plan.
fn write_next_step(plan: &DryRun, id: &PlanId, console: &mut Console) -> std::io::Result<()> {
    if plan.base.as_ref() != Some(&plan.revision) {
        // Without the options: a value may be a secret.
        let consent = if plan.review.needs_consent.is_empty() {
            ""
        } else {
            ", and that consent"
        };
        let apply = console.suggestions.complete(&Kitc::Apply.to_string());
        writeln!(
            console.out(),
            "To make these changes, run `{apply}` with your other options{consent}."
        )?;
    }
    // Also without changes: a pipeline always passes the value on.
    writeln!(console.out(), "To apply only this plan, use --expect {id}")
}

/// A plan for programs.
#[derive(Serialize)]
struct JsonPlan<'p> {
    #[serde(flatten)]
    plan: &'p DryRun,
    /// The file's parameters, and where their values come from.
    parameters: &'p [ParameterSource],
    /// The values that get each secret.
    secrets: BTreeMap<String, Vec<String>>,
    stored_files: Vec<String>,
    /// A runtime field without a value yet is a reference.
    outputs: Properties,
    /// The value of `--expect` for this plan. None if it is refused.
    expect: Option<String>,
}
