//! `kitc status`: shows the health of a cluster, its problems and its nodes.

mod ansible;

use std::io::Write as _;
use std::time::Duration;

use clap::{Args, ValueEnum};
use kit_graph::Properties;
use kit_model::Kitc;
use kit_operator::{Operator, Report};
use kit_provider::Revision;
use serde::Serialize;

use crate::cluster::AnyCluster;
use crate::output::formats::write_json;
use crate::output::status::write;
use crate::{Console, Exit, Failure};

/// Show the health of a cluster, its problems and its nodes
#[derive(Args)]
#[command(after_help = "Examples:
  kitc status                        the only cluster on this machine
  kitc status cluster.kit            also says if the file differs from the committed revision
  kitc status > /dev/null || page    exits with 3 if a person should look
  kitc status --format json | jq -r .outputs.entry
  kitc status --format json | jq '.members[] | select(.state != \"ready\")'")]
pub(crate) struct Status {
    #[command(flatten)]
    cluster: AnyCluster,

    /// List the nodes of large groups one by one, with all columns and the facts that all nodes report
    #[arg(long)]
    all: bool,

    /// Output format; ansible is a dynamic inventory
    #[arg(long, value_enum, default_value_t)]
    format: Format,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
enum Format {
    #[default]
    Human,
    Json,
    Ansible,
}

/// The status for programs.
#[derive(Serialize)]
struct JsonStatus<'a> {
    #[serde(flatten)]
    report: &'a Report,
    /// Outputs of the last known revision.
    outputs: Properties,
    /// True if the command's file has another revision. None without a file that compiles.
    file_differs: Option<bool>,
}

impl Status {
    /// Prints the state. Exits with 3 if a person should look.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let operator = self.cluster.operator(console).await?;
        if self.format == Format::Ansible {
            if operator.is_simulated() {
                writeln!(console.err(), "Cluster {}", operator.title())?;
            }
            return ansible::write(&operator, &self.cluster.cluster_args, console).await;
        }
        let operator = operator.for_display();
        let result = self.show(&operator, console).await;
        // `watch kitc status` would otherwise use up the requests that a repair needs.
        let pause = operator.provider().listing_pace().shortest.as_secs();
        if pause > 0 {
            writeln!(
                console.err(),
                "note: less than half of the provider's API requests are left; pausing for {pause} s, so that a loop leaves some for repairs"
            )?;
            console.flush()?;
            tokio::time::sleep(Duration::from_secs(pause)).await;
        }
        result
    }

    async fn show(&self, operator: &Operator, console: &mut Console) -> Result<Exit, Failure> {
        let mut report = operator.report(None).await?;
        let input = self.cluster.input();
        let of_file = match &input {
            Some(input) => input.for_cluster_quietly(&self.cluster.cluster_args).await,
            None => None,
        };
        if let (None, Some(compiled)) = (&report.revision, &of_file) {
            // Nothing is committed yet, or this machine does not know it: the file names the nodes.
            report = operator
                .report(Some(&Revision::of(&compiled.graph)?.spec))
                .await?;
        }
        operator.add_differences(&mut report).await;
        let mut report = report.at_current_addresses();
        let is_compared = input.is_some() && report.revision.is_some() && !report.destroyed;
        let file_differs = of_file
            .filter(|_| is_compared)
            .map(|compiled| !compiled.is_committed());
        report.warnings.extend(
            match file_differs {
                Some(true) => Some(format!(
                    "the file differs from the committed revision; `{}` shows how",
                    Kitc::Plan
                )),
                None if is_compared => Some(format!(
                    "the file has errors or lacks inputs, so it may differ from the committed \
                 revision; `{}` shows which",
                    Kitc::Plan
                )),
                _ => None,
            }
            .map(|text| console.suggestions.in_text(&text)),
        );
        if self.format == Format::Json {
            let known = match report.via.is_some() {
                true => operator.committed_graph().await.ok(),
                false => operator.cached_graph().await,
            };
            let outputs = match known {
                Some(graph) => operator.outputs(&graph).await,
                None => Properties::new(),
            };
            write_json(
                console.out(),
                &JsonStatus {
                    report: &report,
                    outputs,
                    file_differs,
                },
            )?;
        } else {
            write(&report, self.all, console)?;
        }
        Ok(if report.health.needs_attention() || report.destroyed {
            Exit::Attention
        } else {
            Exit::Success
        })
    }
}
