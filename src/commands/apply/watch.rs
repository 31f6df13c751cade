//! `kitc apply FILE --watch`: follows the cluster's revisions, and the edits of the file.

use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime};

use itertools::Itertools as _;
use kit_model::{Kitc, RevisionId, Spec};
use kit_operator::{DestroyOutcome, Operator};
use kit_provider::Revision;
use kit_system::codes;
use tokio::time::sleep;

use super::{Apply, RETRY_INTERVAL};
use crate::cluster::committed::CompiledForCluster;
use crate::input::Input;
use crate::output::progress::{ProgressDisplay, write_line};
use crate::{Console, Failure, files};

/// Interval between looks at the files. An edit counts once they have not changed for this long,
/// because an editor or Git may be in the middle of it.
const FILE_INTERVAL: Duration = Duration::from_secs(1);

/// Interval between checks that the cluster exists. It is long, because each queries the provider.
const PROVIDER_INTERVAL: Duration = Duration::from_secs(5);

/// Longest tick of the kernel's clock for files. A write can seem this much older than it is.
const FILE_CLOCK_TICK: Duration = Duration::from_millis(10);

impl Apply {
    /// Runs until the cluster is destroyed.
    pub(super) async fn watch(
        &self,
        operator: &Operator,
        (compiled, spec): (&CompiledForCluster, &Spec),
        begun: Instant,
        console: &mut Console,
    ) -> Result<(), Failure> {
        let mut for_edits = console.reopened();
        let input = self.input().filter(|input| !files::is_stdio(&input.file));
        let edits = async {
            match input {
                Some(input) => self.follow_edits(input, compiled, &mut for_edits).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            Err(failure) = self.follow_commits(operator, compiled, begun, console) => Err(failure),
            never = edits => never,
            () = until_destroyed(operator, spec) => Ok(()),
        }
    }

    /// Shows the progress of each committed revision, and the status once the cluster has it.
    async fn follow_commits(
        &self,
        operator: &Operator,
        compiled: &CompiledForCluster,
        mut begun: Instant,
        console: &mut Console,
    ) -> Result<!, Failure> {
        let (mut reached, mut obstacle) = (None, None);
        loop {
            // A new cluster may lose its only manager before it has answered. `follow` recovers it.
            let is_new = reached.is_none() && compiled.committed_revision().is_none();
            let committed = operator.committed_graph().await.ok();
            if let Some(graph) = committed.or_else(|| is_new.then(|| compiled.graph.clone()))
                && reached.as_ref() != Some(&graph.hash)
            {
                let spec = Revision::of(&graph)?.spec;
                let progress = ProgressDisplay::new(&spec.moves);
                let followed = operator
                    .follow(&spec, self.time_limit(&spec), &progress)
                    .await;
                drop(progress);
                match followed {
                    Ok(())
                        if self
                            .summarize(operator, &graph, &spec, begun, console)
                            .await
                            .is_err() => {}
                    Ok(()) => (reached, obstacle) = (Some(graph.hash), None),
                    Err(error) if error.code == codes::DESTROYED => return Err(error.into()),
                    Err(error) if error.code == codes::BASE_MOVED => {}
                    Err(error) => {
                        if obstacle.replace(error.message.clone()).as_ref() != Some(&error.message)
                        {
                            console.warn(&format!("{}; --watch continues", error.in_one_line()));
                        }
                    }
                }
            }
            sleep(RETRY_INTERVAL).await;
            if obstacle.is_none() {
                begun = Instant::now();
            }
        }
    }

    /// Handles each edit of the files. An error is printed, and changes nothing.
    async fn follow_edits(
        &self,
        input: Input,
        compiled: &CompiledForCluster,
        console: &mut Console,
    ) -> ! {
        let cluster = &compiled.graph.cluster.name;
        let mut history = FileHistory {
            applied: self.cluster_args.applied_revision(cluster, &input),
            last: RevisionId::new(compiled.graph.hash.as_str()),
        };
        let mut paths = input.source_names();
        let mut handled = stamps(&paths);
        let mut seen = handled.clone();
        // The prompt and the creation of a cluster take minutes, and an edit in that time counts.
        // Stamps cannot be taken earlier: the search for the paths would empty a pipe of `--secret`.
        if self.read_at.is_some_and(|at| changed_since(&paths, at)) {
            handled.clear();
        }
        loop {
            sleep(FILE_INTERVAL).await;
            if std::mem::replace(&mut seen, stamps(&paths)) != seen || seen == handled {
                continue;
            }
            if self.checkout.as_ref().is_some_and(|it| !it.is_current()) {
                handled.clone_from(&seen);
                console.warn(OTHER_COMMIT);
                continue;
            }
            // A broken file no longer names its modules.
            paths = paths
                .into_iter()
                .chain(input.source_names())
                .unique()
                .collect();
            handled = stamps(&paths);
            write_line(&format!(
                "{} or a file that it reads has changed",
                files::display_path(&input.file)
            ));
            if let Err(failure) = self
                .apply_edit(&input, cluster, &mut history, console)
                .await
            {
                console.fail(&failure);
                console.warn("the edit was not committed; --watch continues");
            }
            let _ = console.flush();
        }
    }

    /// Shows the plan, and commits it with `--yes`. The other consents of the command line, and
    /// `--refresh`, were for its first plan.
    async fn apply_edit(
        &self,
        input: &Input,
        cluster: &str,
        history: &mut FileHistory,
        console: &mut Console,
    ) -> Result<(), Failure> {
        let mut cluster_args = self.cluster_args.reopened();
        cluster_args.select(cluster.to_owned());
        let mut edit = Self::of_input(input.clone(), cluster_args, true).without_wait();
        (edit.format, edit.run_hooks, edit.expect) =
            (self.format, self.run_hooks, self.expect.clone());
        edit.is_edit = true;
        edit.keep.policies.clone_from(&self.keep.policies);
        let compiled = edit.compile(console).await?;
        let revision = Revision::of(&compiled.graph)?;
        let id = &revision.spec.revision;
        let before = std::mem::replace(&mut history.last, id.clone());
        let committed = compiled.committed_revision();
        if committed.is_some_and(|committed| [&before, id].contains(&committed)) {
            history.applied = committed.cloned();
        }
        let is_stale = committed.is_none() || committed != history.applied.as_ref();
        edit.consent.dry_run = compiled.is_committed() || is_stale || !self.consent.yes;
        Box::pin(edit.converge(&compiled, &revision, None, console)).await?;
        match edit.consent.dry_run {
            true if compiled.is_committed() => {}
            true if is_stale => console.warn(&stale_file_warning()),
            true => write_line(
                &console
                    .suggestions
                    .in_text(&format!("`{}` commits this plan", Kitc::Apply)),
            ),
            false => history.applied = Some(id.clone()),
        }
        Ok(())
    }
}

/// Warning for files that a checkout, a pull or a merge has changed.
const OTHER_COMMIT: &str = "Git has checked out another commit, so --watch does not read the files. \
    Return to the former commit, or review this one and start the command again";

/// Warning for a file that may lack the changes of the committed revision.
pub(super) fn stale_file_warning() -> String {
    format!(
        "the committed revision does not come from this copy of the file, so --watch does not commit it. \
    `{}` prints the committed file; `{}` commits this one",
        Kitc::CommittedSource,
        Kitc::Apply
    )
}

/// Revisions that a watched file has had.
struct FileHistory {
    /// The last one that was the committed revision, too. An edit is committed only on top of it.
    applied: Option<RevisionId>,
    /// The one of the last text without errors. Another command may commit it.
    last: RevisionId,
}

/// True if one of the regular files may have been written or replaced after `time`.
fn changed_since(paths: &[PathBuf], time: SystemTime) -> bool {
    let files = paths.iter().filter_map(|path| path.metadata().ok());
    files.filter(std::fs::Metadata::is_file).any(|file| {
        let seconds = file.ctime().try_into().unwrap_or(0);
        let changed = Duration::new(seconds, file.ctime_nsec().try_into().unwrap_or(0));
        SystemTime::UNIX_EPOCH + changed + FILE_CLOCK_TICK >= time
    })
}

/// Returns values that change with each write to one of the files.
fn stamps(paths: &[PathBuf]) -> Vec<Option<[i128; 4]>> {
    let stamp = |file: std::fs::Metadata| {
        [
            file.ino().into(),
            file.size().into(),
            file.ctime().into(),
            file.ctime_nsec().into(),
        ]
    };
    paths
        .iter()
        .map(|path| path.metadata().ok().map(stamp))
        .collect()
}

/// Waits until the cluster is destroyed, and says so. A new cluster of the same name is another one.
pub(super) async fn until_destroyed(operator: &Operator, spec: &Spec) {
    let mut uid = None;
    let volumes = loop {
        match &uid {
            None => {
                uid = operator
                    .cluster_claim()
                    .await
                    .ok()
                    .flatten()
                    .map(|claim| claim.uid)
            }
            Some(uid) => match operator.over(uid, Some(spec)).await {
                Some(DestroyOutcome::Gone) => break "no volumes are left".to_owned(),
                Some(DestroyOutcome::Kept(ids)) => {
                    break format!("volumes {} are kept", ids.iter().join(", "));
                }
                None => {}
            },
        }
        sleep(PROVIDER_INTERVAL.max(operator.provider().listing_pace().longest)).await;
    };
    write_line(&format!(
        "cluster {} was destroyed; {volumes}",
        operator.cluster()
    ));
}
