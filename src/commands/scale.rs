//! `kitc scale`: changes the number of workers through the parameter that sets it, so that the next
//! `kitc apply` keeps it.

use std::path::{Path, PathBuf};

use clap::Args;
use itertools::Itertools as _;
use kit_graph::Population;

use crate::cluster::ClusterArgs;
use crate::cluster::change::ChangeArgs;
use crate::cluster::committed::{CompiledForCluster, RefreshArgs};
use crate::commands::commit::Commit;
use crate::files::quoted_path;
use crate::input::Input;
use crate::input::arguments::InputArgs;
use crate::input::load::cluster_file_of;
use crate::{Console, Exit, Failure, codes};

/// Change the number of machines in a group
#[derive(Debug, Args)]
#[command(
    after_help = "Commits a new value of the parameter that sets the group's `count`. The file's rules apply.
For an environment, edit its file instead.

Examples:
  kitc scale workers=9
  kitc scale cluster.kit workers=9 --yes"
)]
pub(crate) struct Scale {
    /// Group and its new number of machines
    #[arg(value_name = "GROUP=COUNT", value_parser = group_and_count)]
    wanted: (String, u32),

    /// By default, the file that was last applied on this machine.
    #[arg(long, hide = true)]
    file: Option<PathBuf>,

    #[command(flatten)]
    cluster_args: ClusterArgs,

    #[command(flatten)]
    change: ChangeArgs,
}

fn group_and_count(text: &str) -> Result<(String, u32), &'static str> {
    let parsed = text
        .rsplit_once('=')
        .and_then(|(group, count)| Some((group.to_owned(), count.parse().ok()?)));
    parsed.ok_or("expected a group and a number, such as workers=9")
}

impl Scale {
    /// Finds the parameter and commits its new value.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let Self {
            wanted: (group, count),
            file,
            mut cluster_args,
            change: change_args,
        } = self;
        // The name in the file may be a parameter, whose value only the cluster knows.
        if file.is_none() || cluster_args.via().is_some() {
            cluster_args.select(cluster_args.name(None).await?);
        }
        let cannot =
            |why: String| Failure::new(codes::NOT_SCALED, format!("cannot scale {group}: {why}"));
        let file = match file {
            Some(file) => file,
            None => cluster_args
                .remembered_file(&cluster_args.name(None).await?)
                .ok_or_else(|| {
                    cannot("this machine does not know the cluster's file".to_owned())
                        .with_help("add the file to the command")
                })?,
        };
        if cluster_file_of(&file).is_some() {
            let file = quoted_path(&file);
            return Err(cannot(format!(
                "the next `kitc apply` would restore the values of {file}"
            ))
            .with_help(format!(
                "change the count or its parameter in the files, then run `kitc apply {file}`"
            )));
        }
        let unchanged = Input::new(file.clone(), InputArgs::default());
        let now = unchanged
            .for_cluster(&cluster_args, &RefreshArgs::default(), console)
            .await?;
        let command =
            |command: &str| cluster_args.complete(command, &now.graph.cluster.name, Some(&file));
        if !now.is_committed() {
            return Err(cannot(
                "the file or its inputs have changes that are not committed".to_owned(),
            )
            .with_help(format!("`{}` shows them", command("kitc plan FILE"))));
        }
        let groups = &now.graph.groups;
        let moves = now.graph.moves();
        let Some(index) = groups.iter().position(|it| it.name == moves.first(&group)) else {
            let names = groups.iter().map(|it| moves.current(&it.name)).join(", ");
            return Err(cannot(format!("the groups are {names}")));
        };
        let apply = command("kitc apply FILE");
        let help = format!("edit the group or its parameters, then run `{apply}`");
        if let Population::Range { min, max } = groups[index].population {
            let help = format!("change the range in the file, then run `{apply}`");
            return Err(cannot(format!(
                "`autoscale` chooses its count, from {min} to {max}"
            ))
            .with_help(help));
        }
        let Population::Count(before) = groups[index].population else {
            return Err(cannot("it has members, not a count".to_owned()).with_help(help));
        };
        let change = i64::from(count) - i64::from(before);
        let input = match change {
            0 => Some(unchanged),
            _ => {
                Scaling {
                    file: &file,
                    now: &now,
                    group: index,
                    count: before,
                }
                .input(change, &cluster_args)
                .await
            }
        };
        let input = input.ok_or_else(|| {
            cannot("no parameter changes only its count, one for one".to_owned()).with_help(help)
        })?;
        Commit {
            input,
            cluster_args,
            keep: RefreshArgs::default(),
            expect: None,
            base: Some(now.graph.hash),
            change: change_args,
        }
        .run(console)
        .await
    }
}

/// Search for the parameter that sets the count of a group.
struct Scaling<'a> {
    file: &'a Path,
    now: &'a CompiledForCluster,
    /// Index of the group in the graph.
    group: usize,
    count: u32,
}

impl Scaling<'_> {
    /// Returns the file with the parameter whose `change` changes the count by as much, and nothing
    /// else.
    async fn input(&self, change: i64, cluster_args: &ClusterArgs) -> Option<Input> {
        for parameter in &self.now.parameters {
            let Some(value) = parameter.value.as_int() else {
                continue;
            };
            let input_with = |change: i64| {
                let value = value.saturating_add(change).to_string();
                Input::new(
                    self.file.to_owned(),
                    InputArgs::default().with(&parameter.name, &value),
                )
            };
            // If the file refuses the wanted value, a neighbour identifies the parameter, and the
            // commit shows the error.
            for probe in [change, 1, -1] {
                match self
                    .changes_only_count(&input_with(probe), probe, cluster_args)
                    .await
                {
                    Some(true) => return Some(input_with(change)),
                    Some(false) => break,
                    None => {}
                }
            }
        }
        None
    }

    /// None if the file refuses `input`.
    async fn changes_only_count(
        &self,
        input: &Input,
        change: i64,
        cluster_args: &ClusterArgs,
    ) -> Option<bool> {
        let before = &self.now.graph;
        let mut groups = before.groups.clone();
        groups[self.group].population =
            Population::Count(u32::try_from(i64::from(self.count) + change).ok()?);
        let after = input.for_cluster_quietly(cluster_args).await?.graph;
        Some(
            after.groups == groups
                && after.resources == before.resources
                && after.cluster == before.cluster,
        )
    }
}
