//! `kitc plan`: shows the changes that a file would make.

use std::io::Write as _;

use clap::Args;
use kit_operator::DryRun;
use kit_provider::Revision;
use serde::Serialize;

use crate::cluster::ClusterArgs;
use crate::cluster::committed::{ParameterSource, RefreshArgs};
use crate::cluster::compile::NewAnswer;
use crate::cluster::expect::PlanId;
use crate::input::Input;
use crate::output::formats::{Format, write_json};
use crate::output::plan::{json, write, write_list};
use crate::output::printable::printable_line;
use crate::{Console, Exit, Failure};

/// Show the changes that applying a file would make
#[derive(Debug, Args)]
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

    /// Output format: human or json
    #[arg(long, value_enum, default_value_t, hide_possible_values = true)]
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
        let plan = match self.cluster_args.find_operator(&compiled.graph).await? {
            Some(operator) => {
                let plan = operator.plan_apply(&revision).await?;
                operator
                    .check_credentials(&revision.spec, &self.cluster_args.secrets())
                    .await?;
                plan
            }
            None => DryRun::of_nothing(&revision),
        };
        compiled.check_base_revision(&plan)?;
        let new_answers = match plan.base {
            Some(_) => {
                self.input
                    .new_answers(&self.cluster_args, &self.keep, &compiled)
                    .await
            }
            None => Vec::new(),
        };
        let id = PlanId::new(&compiled, &plan);
        match self.format {
            Format::Human => {
                let complete = |command: &str| {
                    self.cluster_args
                        .complete(command, &plan.cluster, Some(&self.input.file))
                };
                write(&plan, &compiled.parameters, &complete, console)?;
                Self::write_answers(&new_answers, console)?;
            }
            Format::Json => {
                let document = JsonPlan {
                    plan: &plan,
                    parameters: &compiled.parameters,
                    new_answers: &new_answers,
                    expect: plan.refused.is_none().then(|| id.to_string()),
                };
                write_json(console.out(), &document)?;
            }
        }
        let has_changes = plan.refused.is_none() && plan.base.as_ref() != Some(&plan.revision);
        if has_changes && self.format == Format::Human {
            // Without the options: a value may be a secret.
            let consent = if plan.review.needs_consent.is_empty() {
                ""
            } else {
                ", and that consent"
            };
            writeln!(
                console.out(),
                "To make these changes, run `kitc apply` with the same options{consent}."
            )?;
        }
        // Also without changes: a pipeline always passes the value on.
        if plan.refused.is_none() && self.format == Format::Human {
            writeln!(console.out(), "To apply only this plan, use --expect {id}")?;
        }
        compiled.warn(console);
        Ok(match (&plan.refused, plan.is_empty()) {
            (Some(_), _) => Exit::Problem,
            (None, false) if self.exit_code => Exit::Changes,
            (None, _) => Exit::Success,
        })
    }

    fn write_answers(answers: &[NewAnswer], console: &mut Console) -> Result<(), Failure> {
        if answers.is_empty() {
            return Ok(());
        }
        let out = console.out();
        writeln!(
            out,
            "Data sources with a new answer since the commit (the cluster keeps the old one):"
        )?;
        write_list(out, answers, |answer| {
            let (before, after) = (json(Some(&answer.committed)), json(Some(&answer.now)));
            format!(
                "{} {before} -> {after}",
                printable_line(&answer.data_source)
            )
        })?;
        Ok(writeln!(out, "  To use the new answers, add --refresh.")?)
    }
}

/// A plan for programs.
#[derive(Serialize)]
struct JsonPlan<'p> {
    #[serde(flatten)]
    plan: &'p DryRun,
    /// The file's parameters, and where their values come from.
    parameters: &'p [ParameterSource],
    /// Data sources whose answer changed since the commit.
    new_answers: &'p [NewAnswer],
    /// The value of `--expect` for this plan. None if it is refused.
    expect: Option<String>,
}
