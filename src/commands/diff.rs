//! `kitc diff`: shows the changes between two versions of a cluster's files, without the cluster.

mod git;
mod unknown;
mod version;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};

use self::version::{Environment, Version};
use crate::input::arguments::{InputArgs, assignment};
use crate::output::diff::{self, ClusterDiff, Report, Verdict};
use crate::output::formats::write_json;
use crate::{Console, Exit, Failure};

/// Show the changes between two versions of the files, without a cluster
#[derive(Args)]
#[command(after_help = "Examples:
  kitc diff old.kit new.kit
  kitc diff main .                             all clusters and environments below this directory
  kitc diff main envs/prod.kit                 one environment
  kitc diff main . --format markdown           a comment for a pull request
  kitc diff v1:prod/cluster.kit envs/prod/cluster.kit

OLD and NEW are a cluster file, an environment file or a directory. REVISION:PATH reads it from Git,
with its modules and parameter files. A revision alone has the path of the other side.

A cluster file stands for all environment files that name it, unless --params is given.

The command needs no credentials and no secrets, and queries no data source. It lists what it
assumes about them. It exits with 1 if a change would be refused.")]
pub(crate) struct Diff {
    /// The version that the cluster runs: PATH, REVISION:PATH or REVISION
    old: String,

    /// The changed version, in the same forms
    new: String,

    /// Set a parameter on both sides; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = assignment)]
    set: Vec<String>,

    /// Use this parameter file, which each side reads from its own revision; may be repeated
    #[arg(long, value_name = "FILE")]
    params: Vec<PathBuf>,

    /// Read answers of data sources from a snapshot, for both sides; it need not have all
    #[arg(long, value_name = "SNAPSHOT.json")]
    metadata: Option<PathBuf>,

    /// Exit with 3 if there are changes
    #[arg(long)]
    exit_code: bool,

    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: DiffFormat,
}

#[derive(Clone, Copy, Debug, Default, ValueEnum)]
enum DiffFormat {
    #[default]
    Human,
    Json,
    Markdown,
}

impl Diff {
    /// Compiles the environments of both versions, and prints the changes of each.
    pub(crate) fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let (old, new) = Version::pair(&self.old, &self.new)?;
        let input_args = InputArgs::without_secrets(self.set, self.params, self.metadata);
        let commits = old.commits(&new);
        let are_files = !old.is_directory() && !new.is_directory();
        let mut before = old.compile(&input_args, console)?;
        let after = new.compile(&input_args, console)?;
        after.check_distinct()?;
        if let ([], [added], true) = (&before.environments[..], &after.environments[..], are_files)
        {
            // Another file may have defined its cluster.
            before = old.into_directory().compile(&input_args, console)?;
            before
                .environments
                .retain(|it| it.cluster().is_some() && it.cluster() == added.cluster());
        }
        if before.environments.is_empty() && after.environments.is_empty() {
            return Err(new.has_no_cluster());
        }
        let clusters = pairs(&before.environments, &after.environments, are_files)
            .into_iter()
            .map(|(old, new)| cluster_diff(old, new, &after.skipped));
        let report = Report {
            clusters: clusters.collect::<Result<_, _>>()?,
            skipped: &before.skipped | &after.skipped,
        };
        match self.format {
            DiffFormat::Human => diff::write_text(&report, console)?,
            DiffFormat::Json => write_json(console.out(), &report)?,
            DiffFormat::Markdown => {
                diff::write_markdown(&report, commits.as_deref(), console.out())?
            }
        }
        let verdicts = || report.clusters.iter().map(|cluster| cluster.verdict);
        if verdicts().any(|verdict| matches!(verdict, Verdict::Refused | Verdict::Failed)) {
            Ok(Exit::Problem)
        } else if self.exit_code && verdicts().any(|verdict| verdict != Verdict::Unchanged) {
            Ok(Exit::Attention)
        } else {
            Ok(Exit::Success)
        }
    }
}

/// An environment in the old version and in the new one. One of them may lack it.
type Pair<'e> = (Option<&'e Environment>, Option<&'e Environment>);

/// Finds the former version of each environment: by its files, or else by the name of its cluster.
fn pairs<'e>(old: &'e [Environment], new: &'e [Environment], are_files: bool) -> Vec<Pair<'e>> {
    if let ([old], [new], true) = (old, new, are_files) {
        return vec![(Some(old), Some(new))];
    }
    let mut unpaired = Vec::from_iter(old);
    let mut pairs: Vec<Pair<'e>> = new.iter().map(|new| (None, Some(new))).collect();
    let rules: [fn(&Environment, &Environment) -> bool; 2] = [
        |old, new| old.key == new.key,
        |old, new| old.cluster().is_some() && old.cluster() == new.cluster(),
    ];
    for is_same in rules {
        for ((former, _), new) in pairs.iter_mut().zip(new) {
            if former.is_none() {
                let position = unpaired.iter().position(|old| is_same(old, new));
                *former = position.map(|position| unpaired.remove(position));
            }
        }
    }
    pairs.extend(unpaired.into_iter().map(|old| (Some(old), None)));
    pairs
}

fn cluster_diff(
    old: Option<&Environment>,
    new: Option<&Environment>,
    skipped: &BTreeSet<String>,
) -> Result<ClusterDiff, Failure> {
    let name = [new, old]
        .into_iter()
        .flatten()
        .find_map(Environment::cluster);
    let mut diff = ClusterDiff {
        cluster: name.map(str::to_owned),
        old: old.map(|old| old.label.clone()),
        new: new.map(|new| new.label.clone()),
        ..ClusterDiff::default()
    };
    let before = old.map(|old| old.preview.as_ref());
    let after = new.map(|new| new.preview.as_ref());
    // A pull request must not make a real cluster look harmless.
    let mut sides = [before, after].into_iter().flatten();
    diff.simulated = sides.all(|side| {
        side.is_some_and(|it| kit_operator::is_simulated(&it.graph.cluster.provider.kind))
    });
    match (before, after) {
        // Its file still exists, without its `use`.
        (_, None)
            if old.is_some_and(|old| {
                skipped
                    .iter()
                    .any(|path| Path::new(path).ends_with(&old.key))
            }) =>
        {
            diff.verdict = Verdict::Failed
        }
        (_, None) => diff.verdict = Verdict::Removed,
        (Some(None), _) | (_, Some(None)) => diff.verdict = Verdict::Failed,
        (before, Some(Some(after))) => unknown::compare(before.flatten(), after, &mut diff)?,
    }
    Ok(diff)
}
