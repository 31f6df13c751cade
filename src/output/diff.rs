//! The result of `kitc diff` as text, Markdown and JSON.

mod markdown;

use std::collections::BTreeSet;
use std::io::Write;

use itertools::Itertools as _;
use kit_model::Kitc;
use kit_operator::{ChangedValue, PlannedChange, cluster_title};
use kit_planner::Move;
use kit_system::OperatorError;
use serde::Serialize;

pub(crate) use self::markdown::write_markdown;
use crate::output::plan::{
    change_line, counts, write_changed_values, write_list, write_missing_moves, write_moves,
    write_refusal,
};
use crate::output::printable::printable_line;
use crate::{Console, Failure};

/// The changes of all clusters.
#[derive(Debug, Serialize)]
pub(crate) struct Report {
    pub(crate) clusters: Vec<ClusterDiff>,
    /// Parameter files that name no cluster file.
    pub(crate) skipped: BTreeSet<String>,
}

/// The changes of one cluster.
#[derive(Debug, Default, Serialize)]
pub(crate) struct ClusterDiff {
    /// Its name. None if no side compiles.
    pub(crate) cluster: Option<String>,
    /// True if each side compiles, and has the simulated provider.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) simulated: bool,
    /// Its files in the old version, if that has it.
    pub(crate) old: Option<String>,
    /// Its files in the new version, if that has it.
    pub(crate) new: Option<String>,
    pub(crate) verdict: Verdict,
    pub(crate) values: Vec<ChangedValue>,
    /// New addresses. They change no machine.
    pub(crate) moves: Vec<Move>,
    /// Declarations that would keep what is deleted and created under another address.
    pub(crate) missing_moves: Vec<Move>,
    pub(crate) changes: Vec<Qualified<PlannedChange>>,
    pub(crate) refused: Option<Qualified<OperatorError>>,
    pub(crate) assumptions: Vec<Assumption>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Verdict {
    #[default]
    Unchanged,
    Changed,
    /// Only the new version has the cluster.
    New,
    /// Only the old version has the cluster.
    Removed,
    /// A commit would be refused.
    Refused,
    /// The files of one side have errors.
    Failed,
}

/// A change or a refusal, with its certainty.
#[derive(Debug, Serialize)]
pub(crate) struct Qualified<T> {
    #[serde(flatten)]
    pub(crate) item: T,
    /// True if it depends on the answer of a data source.
    pub(crate) uncertain: bool,
}

/// A fact that the comparison cannot know. Both fields together are a sentence.
#[derive(Debug, Serialize)]
pub(crate) struct Assumption {
    /// A data source, a secret or a group.
    pub(crate) subject: String,
    pub(crate) assumed: String,
}

impl ClusterDiff {
    fn name(&self) -> String {
        cluster_title(self.cluster.as_deref().unwrap_or("?"), self.simulated)
    }

    /// `main:cluster.kit -> cluster.kit`
    fn files(&self) -> String {
        let labels = [&self.old, &self.new].into_iter().flatten();
        labels.map(|label| printable_line(label)).join(" -> ")
    }

    /// Returns the result in a few words. They contain no text of the files.
    fn summary(&self) -> String {
        let changes = || counts(self.changes.iter().map(|change| &change.item));
        match self.verdict {
            Verdict::Unchanged => "no changes".to_owned(),
            Verdict::Changed if self.refused.is_some() => format!("may be refused; {}", changes()),
            Verdict::Changed if self.changes.iter().any(|change| change.uncertain) => {
                format!("up to {}", changes())
            }
            Verdict::Changed => changes(),
            Verdict::New => format!("new cluster; {}", changes()),
            Verdict::Removed => format!(
                "its files are removed; it runs until `{}`",
                Kitc::Destroy.name()
            ),
            Verdict::Refused => "refused".to_owned(),
            Verdict::Failed => "not compared, because it does not compile".to_owned(),
        }
    }

    fn write_details(&self, color: bool, out: &mut impl Write) -> Result<(), Failure> {
        write_missing_moves(&self.missing_moves, out)?;
        if let Some(Qualified { item, uncertain }) = &self.refused {
            let title = if *uncertain {
                "Refused, depending on a data source"
            } else {
                "Refused"
            };
            write_refusal(title, item, out)?;
        }
        write_changed_values(&self.values, out)?;
        write_moves(&self.moves, out)?;
        if !self.changes.is_empty() {
            writeln!(out, "Changes:")?;
            write_list(out, &self.changes, |Qualified { item, uncertain }| {
                let note = if *uncertain {
                    " (depends on a data source)"
                } else {
                    ""
                };
                format!("{}{note}", change_line(item, color))
            })?;
        }
        if !self.assumptions.is_empty() {
            writeln!(out, "Assumed:")?;
            write_list(out, &self.assumptions, |Assumption { subject, assumed }| {
                printable_line(&format!("{subject} {assumed}")).into_owned()
            })?;
        }
        Ok(())
    }
}

/// Prints the report for a terminal.
pub(crate) fn write_text(report: &Report, console: &mut Console) -> Result<(), Failure> {
    let color = console.color_out();
    let out = console.out();
    for (index, cluster) in report.clusters.iter().enumerate() {
        if index > 0 {
            writeln!(out)?;
        }
        writeln!(out, "Cluster {}: {}", cluster.name(), cluster.summary())?;
        writeln!(out, "Files: {}", cluster.files())?;
        cluster.write_details(color, out)?;
    }
    write_skipped(report, out)
}

fn write_skipped(report: &Report, out: &mut impl Write) -> Result<(), Failure> {
    if report.skipped.is_empty() {
        return Ok(());
    }
    writeln!(out, "Skipped, because they name no cluster file [KIT6025]:")?;
    let paths = Vec::from_iter(&report.skipped);
    write_list(out, &paths, |path| printable_line(path).into_owned())
}
