//! `kitc apply`: creates or changes a cluster and waits until it is up to date. With `--watch` it
//! also runs controllers.

mod manager_tasks;
mod watch_exit;

use std::io::Write as _;
use std::path::PathBuf;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Args;
use itertools::Itertools as _;
use kit_controller::{ControllerExit, Hooks, IfRunning, ThisMachine};
use kit_graph::Graph;
use kit_model::{Address, Consent, Hook, RevisionId, Spec};
use kit_operator::{
    Connection, ControllerSet, DryRun, Operator, Order, Progress as _, Report, Route,
};
use kit_provider::Revision;
use kit_system::machine::{BOOT_DOCUMENT, MANAGER_DIRECTORY};
use kit_system::{OperatorError, codes};
use serde_json::json;
use tokio::time::sleep;

use crate::cluster::change::{ConsentArgs, TIMEOUT};
use crate::cluster::committed::{CompiledForCluster, RefreshArgs};
use crate::cluster::expect::PlanId;
use crate::cluster::{ClusterArgs, notices, remote};
use crate::input::Input;
use crate::input::arguments::{InputArgs, duration};
use crate::output::formats::Format;
use crate::output::log::{LogOptions, events};
use crate::output::printable::printable_line;
use crate::output::progress::ProgressLine;
use crate::output::{confirm, plan, status};
use crate::providers::PROVIDERS;
use crate::status_server::{Listen, Listener, serve};
use crate::{Console, Exit, Failure, interrupt};

/// Interval between checks for new managers whose controllers this process runs.
const HOST_EVERY: Duration = Duration::from_secs(2);

/// Delay before the next attempt to read the cluster.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Attempts to connect to a manager of a cluster that has just started.
const CONNECT_ATTEMPTS: u32 = 3;

/// Create or change a cluster and wait until it is up to date
#[derive(Debug, Default, Args)]
#[command(after_help = "Examples:
  kitc apply cluster.kit                            show the plan, prompt, then apply it
  kitc apply cluster.kit --yes                      apply without a prompt
  kitc apply cluster.kit --expect PLAN --yes        apply only the plan that was reviewed
  kitc apply cluster.kit --watch                    also run the controllers in this terminal
  kitc apply cluster.kit --watch --as managers.m1   run only the controller of managers.m1
  kitc apply --watch                                on a manager: run its own controller
  kitc apply cluster.kit --watch --listen 127.0.0.1:24864
                                                    also serve a status page for a browser

`kitc apply FILE` creates or changes a cluster and waits until it is up to date.
`kitc commit FILE` changes a running cluster without waiting; use it in pipelines.
`kitc apply FILE --watch` also runs the controller in this terminal, which simulated clusters need;
real clusters run it on their managers.

Ctrl-C is safe at any time: run the same command again to continue.")]
pub(crate) struct Apply {
    /// Cluster file or environment file; - reads standard input. On a manager, --watch needs no file
    #[arg(required_unless_present = "watch")]
    file: Option<PathBuf>,

    #[command(flatten)]
    input_args: InputArgs,

    #[command(flatten)]
    cluster_args: ClusterArgs,

    #[command(flatten)]
    keep: RefreshArgs,

    /// Refuse any other plan than this one; `kitc plan` prints the value
    #[arg(long, value_name = "PLAN", requires = "file", conflicts_with_all = ["controller", "evict"])]
    expect: Option<PlanId>,

    #[command(flatten)]
    consent: ConsentArgs,

    /// Cut off the stolen host of a worker that the file no longer has, without its help
    #[arg(long, value_name = "MEMBER", conflicts_with = "watch")]
    evict: Option<Address>,

    /// Run the controllers in this terminal until Ctrl-C; simulated clusters need this
    #[arg(long, conflicts_with = "dry_run")]
    watch: bool,

    /// Let controllers in this terminal run the file's autoscaling hooks, with your rights
    #[arg(long)]
    run_hooks: bool,

    /// Run only the controller of this manager, such as managers.m1
    #[arg(long = "as", value_name = "MEMBER", requires = "watch")]
    controller: Option<Address>,

    #[command(flatten)]
    listen: Listen,

    /// Exit once the Swarm is initialized; the managers then create the other machines
    #[arg(long, conflicts_with = "watch")]
    no_follow: bool,

    /// Fail if the cluster is not up to date after this time [default: 30min; longer with
    /// `start_timeout`]
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    timeout: Option<Duration>,

    /// Output format: human or json (one object per event)
    #[arg(long, value_enum, default_value_t, hide_possible_values = true)]
    format: Format,

    #[command(flatten)]
    log: LogOptions,

    /// Run a new simulated cloud this many times faster than real time
    #[arg(long, value_name = "TIMES", value_parser = clap::value_parser!(u32).range(1..=i64::from(kit_operator::MAX_PACE)))]
    pace: Option<u32>,
}

impl Apply {
    /// Returns `kitc apply FILE` with the default options.
    pub(crate) fn of_file(file: PathBuf, yes: bool) -> Self {
        Self {
            file: Some(file),
            consent: ConsentArgs {
                yes,
                ..ConsentArgs::default()
            },
            ..Self::default()
        }
    }

    /// Returns `--timeout`, or its default for `spec`.
    fn time_limit(&self, spec: &Spec) -> Duration {
        self.timeout
            .unwrap_or_else(|| spec.time_for_starts(TIMEOUT))
    }

    /// Applies the file, or runs the controller of this machine if no file is given.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        self.log.start(console.color_err());
        let listener = self.listen.bind();
        let Some(file) = self.file.clone() else {
            self.input_args.check_unused()?;
            return self.watch_here(or_none(listener)).await;
        };
        let listener = listener?;
        let input = Input::new(file, self.input_args.clone());
        let compiled = input
            .for_cluster(&self.cluster_args, &self.keep, console)
            .await?;
        let revision = Revision::of(&compiled.graph)?;
        if let Some(pace) = self.pace {
            // Before the confirmation prompt.
            kit_operator::check_pace(&compiled.graph, self.cluster_args.state_directory(), pace)?;
        }
        match &self.controller {
            Some(member) => {
                let member = member.first(&revision.spec.moves);
                self.run_controller(&compiled.graph, &revision, member, listener)
                    .await
            }
            None => self.converge(&compiled, &revision, listener, console).await,
        }
    }

    /// Returns whether the controllers of this process run hooks. Without a file, it is the service
    /// of a manager.
    const fn hooks(&self) -> Hooks {
        if self.run_hooks || self.file.is_none() {
            Hooks::Run
        } else {
            Hooks::Refuse
        }
    }

    /// Shows the hooks of a simulated cluster, because its controllers run on this computer.
    fn show_hooks(&self, spec: &Spec, console: &mut Console) -> Result<(), Failure> {
        let when = if self.run_hooks {
            "runs on this computer"
        } else {
            "runs only with --run-hooks, on this computer"
        };
        for group in spec
            .groups
            .values()
            .filter(|_| kit_operator::is_simulated(&spec.provider.kind))
        {
            let Some(autoscale) = &group.autoscale else {
                continue;
            };
            let hook = match &autoscale.hook {
                Hook::Command(script) => {
                    let variables = script
                        .variables
                        .iter()
                        .map(|(name, value)| format!("{name}={}", json!(value)));
                    variables.chain([script.text.trim().to_owned()]).join("; ")
                }
                Hook::Prometheus { url, query } => format!("query {url} for {query}"),
            };
            let warning = format!("the autoscaling hook of {} {when}: {hook}", group.name);
            writeln!(console.err(), "warning: {}", printable_line(&warning))?;
        }
        Ok(())
    }

    /// Returns the operator for the cluster. Creates the cluster's state on this machine if it is
    /// missing.
    async fn operator(&self, graph: &Graph) -> Result<Operator, Failure> {
        if let Some(pace) = self.pace {
            kit_operator::set_pace(graph, self.cluster_args.state_directory(), pace)?;
        }
        let operator = self.cluster_args.create_operator(graph).await?;
        if let Some(file) = &self.file {
            self.cluster_args.remember_file(&graph.cluster.name, file);
        }
        Ok(operator)
    }

    /// Runs the controller of one manager until this process ends.
    async fn run_controller(
        &self,
        graph: &Graph,
        revision: &Revision,
        member: Address,
        listener: Option<Listener>,
    ) -> Result<Exit, Failure> {
        let leaders = revision.spec.managers();
        if !leaders.contains(&member) {
            return Err(Failure::new(
                codes::NO_SUCH_MEMBER,
                format!(
                    "{member} is not a manager of cluster {}",
                    graph.cluster.name
                ),
            )
            .with_help(format!("the managers are {}", leaders.iter().join(", "))));
        }
        let operator = self.operator(graph).await?;
        if !operator.connection.can_run_controller(&member) {
            return Err(runs_on_its_manager(&member));
        }

        if operator.route() == Route::Simulated {
            operator
                .connection
                .cache_first_revision(&member, revision)
                .await?;
        }
        self.run_one_controller(&operator, member, &revision.spec, listener)
            .await
    }

    /// Runs the controller of this machine, which is a manager. It reads the cluster from the
    /// machine's boot document and the Swarm.
    async fn watch_here(&self, listener: Option<Listener>) -> Result<Exit, Failure> {
        let machine = ThisMachine::new(BOOT_DOCUMENT);
        let member = machine.read_boot_document()?.address;
        if let Some(other) = self.controller.as_ref().filter(|other| **other != member) {
            return Err(runs_on_its_manager(other).with_help(format!("this machine is {member}")));
        }
        let engine = remote::engine_of_this_machine()?;

        let mut reported = false;
        let (connection, graph) = loop {
            let service = kit_agent::engine_of_this_machine();
            match Connection::of_this_machine(
                &machine,
                engine.clone(),
                service,
                MANAGER_DIRECTORY,
                &PROVIDERS,
            )
            .await
            {
                Ok(found) => break found,
                // A new machine has not joined the Swarm yet.
                Err(error) if error.code == codes::NO_MANAGER_ANSWERS => {
                    if !reported {
                        let _ = writeln!(
                            std::io::stderr(),
                            "waiting for the Swarm: {}",
                            error.in_one_line()
                        );
                    }
                    reported = true;
                }
                Err(error) => return Err(error.into()),
            }
            tokio::select! {
                () = interrupt::received() => return Ok(Exit::Success),
                () = sleep(RETRY_INTERVAL) => {}
            }
        };
        let spec = Revision::of(&graph)?.spec;
        let join_service = connection
            .prepare_controller(Arc::clone(&spec), events(self.format))
            .await?;
        let operator = Operator::new(connection);
        let _tasks =
            manager_tasks::start(&operator, &member, join_service, graph, events(self.format))?;
        self.run_one_controller(&operator, member, &spec, listener)
            .await
    }

    /// Runs the controller of `member` until it is stopped or the cluster is destroyed.
    async fn run_one_controller(
        &self,
        operator: &Operator,
        member: Address,
        spec: &Arc<Spec>,
        listener: Option<Listener>,
    ) -> Result<Exit, Failure> {
        let members = [member];
        let mut hosted = ControllerSet::start(
            &operator.connection,
            &members,
            &events(self.format),
            IfRunning::Exit,
            self.hooks(),
        )?;
        let _serving = serve(listener, operator, spec, &members)?;
        tokio::select! {
            () = interrupt::received() => {
                hosted.stop().await;
                Ok(Exit::Success)
            }
            over = watch_exit::until_over(operator, spec) => {
                hosted.stop().await;
                watch_exit::print_notice(operator, &over);
                Ok(Exit::Success)
            }
            // The service manager starts the new version.
            () = replaced() => {
                hosted.stop().await;
                Ok(Exit::Success)
            }
            end = hosted.ended() => match end {
                Some(Ok((member, ControllerExit::AlreadyRunning))) => Err(runs_in_another_process(&member)),
                Some(Err(error)) => Err(error.into()),
                Some(Ok((_, ControllerExit::Stopped))) | None => Ok(Exit::Success),
            },
        }
    }

    /// Shows the plan, prompts, creates the cluster or commits the change, and waits until it is up
    /// to date.
    async fn converge(
        &self,
        compiled: &CompiledForCluster,
        revision: &Revision,
        listener: Option<Listener>,
        console: &mut Console,
    ) -> Result<Exit, Failure> {
        let mut connected = None;
        let exit = self
            .create_or_commit(compiled, revision, listener, &mut connected, console)
            .await?;
        if let (Format::Human, Some(operator)) = (self.format, connected) {
            plan::write_outputs(&operator.outputs(&compiled.graph).await, console)?;
            if let Some(login) = operator.connection.found_login() {
                login.add_to_known_hosts().await;
                let url = login.url();
                let host = url.trim_start_matches("ssh://");
                writeln!(
                    console.out(),
                    "To use the Swarm:\n  ssh {host}\n  export DOCKER_HOST={url}"
                )?;
            }
        }
        Ok(exit)
    }

    /// Does the work of [`Self::converge`]. Sets `last_operator` to the operator that it ends with.
    async fn create_or_commit(
        &self,
        compiled: &CompiledForCluster,
        revision: &Revision,
        listener: Option<Listener>,
        last_operator: &mut Option<Operator>,
        console: &mut Console,
    ) -> Result<Exit, Failure> {
        let begun = Instant::now();
        let graph = &compiled.graph;
        let Some(change) = self.plan_and_confirm(compiled, revision, console).await? else {
            return Ok(Exit::Success);
        };
        // After the confirmation, so that a rejected plan leaves no files.
        let mut operator = last_operator.insert(self.operator(graph).await?).clone();
        if change.planned.base.is_none() {
            operator
                .check_credentials(&revision.spec, &self.cluster_args.secrets())
                .await?;
            let secrets = self.cluster_args.secrets();
            operator.set_first_secrets(&revision.spec, secrets, change.planned.restarts)?;
        }
        let progress = ProgressLine::new(&revision.spec.moves);
        let mut members = revision.spec.managers().to_vec();
        members.retain(|member| operator.connection.can_run_controller(member));
        let mut hosted = ControllerSet::start(
            &operator.connection,
            &members,
            &events(self.format),
            IfRunning::Wait,
            self.hooks(),
        )?;
        let _serving = serve(listener, &operator, &revision.spec, &members)?;
        let mut restarts = change.planned.restarts;
        if operator.route() == Route::ProviderOnly {
            let start = self.start_in_cloud(&operator, revision, restarts, &progress);
            let manager = interrupt::or_fail(start)
                .await
                .and_then(|manager| Ok(manager?));
            match manager.inspect_err(|_| progress.finish())? {
                Some(manager) => (operator, restarts) = (manager, false),
                None => {
                    return self
                        .wait_through_provider(&operator, revision, &progress, begun, console)
                        .await;
                }
            }
        }
        *last_operator = Some(operator.clone());
        let work = pin!(async {
            self.bootstrap_or_restart(&operator, revision, restarts, &progress)
                .await?;
            self.carry_out(&operator, &change, &progress).await?;
            self.follow(&operator, &revision.spec, &progress).await
        });
        let converged = tokio::select! {
            converged = host_while(&mut hosted, &operator, work) => converged,
            () = interrupt::received() => {
                progress.finish();
                hosted.stop().await;
                return Err(interrupt::failure());
            }
        };
        progress.finish();
        let spec = match converged {
            Ok(spec) => spec,
            Err(error) => {
                hosted.stop().await;
                return Err(error.into());
            }
        };
        if self.no_follow {
            hosted.stop().await;
            let cluster = operator.cluster();
            let message = format!(
                "cluster {cluster} is running, and its controllers create the other machines"
            );
            self.print_result(&message, begun, console)?;
            self.warn_without_controller(&operator, &revision.spec, console)
                .await?;
            return Ok(Exit::Success);
        }
        self.summarize(&operator, &spec, begun.elapsed(), console)
            .await?;
        self.watch_or_stop(hosted, &members, &operator, &spec, console)
            .await
    }

    /// Prints the plan, checks that it is allowed, and asks for confirmation. `None` for a dry run.
    async fn plan_and_confirm<'a>(
        &self,
        compiled: &CompiledForCluster,
        revision: &'a Revision,
        console: &mut Console,
    ) -> Result<Option<ConfirmedChange<'a>>, Failure> {
        let graph = &compiled.graph;
        let evicted = self.evict.as_ref().map(|it| it.first(&revision.spec.moves));
        if let Some(address) = &evicted {
            kit_operator::check_eviction(&PROVIDERS, &revision.spec, address)?;
        }
        if let Some(operator) = self.cluster_args.find_operator(graph).await?
            && operator.route() == Route::ProviderOnly
            && operator.is_formed().await?
            && !operator.is_destroyed(&revision.spec).await
        {
            // Managers without a permission may be unable to restore their quorum, and then none of
            // them answers.
            if self.consent.yes && !self.consent.dry_run && self.expect.is_none() {
                update_iam_policy(
                    &operator,
                    revision,
                    &ProgressLine::new(&revision.spec.moves),
                )
                .await;
            }
            return Err(operator.needs_a_manager(&revision.spec).await.into());
        }
        let planned = match self.cluster_args.find_operator(graph).await? {
            Some(operator) => operator.plan_apply(revision).await?,
            None => DryRun::of_nothing(revision),
        };
        compiled.check_base_revision(&planned)?;
        if self.format == Format::Human {
            let complete = |command: &str| {
                self.cluster_args
                    .complete(command, &planned.cluster, self.file.as_deref())
            };
            plan::write(&planned, &compiled.parameters, &complete, console)?;
            console.flush()?;
        } else if self.consent.dry_run {
            writeln!(
                console.out(),
                "{}",
                json!({ "kind": "plan", "plan": planned })
            )?;
        }
        compiled.warn(console);
        self.show_hooks(&revision.spec, console)?;
        if let Some(expected) = &self.expect {
            expected.check(compiled, &planned)?;
        }
        plan::check_allowed(&planned)?;
        let Some(consent) = self.consent.check(&planned.review, console)? else {
            return Ok(None);
        };
        let has_changes =
            !planned.is_empty() || planned.base.as_ref() != Some(&revision.spec.revision);
        if let Some(address) = &evicted {
            let effect = "its node is removed at once, without a drain, and the workers' join token is rotated";
            writeln!(
                console.err(),
                "warning: {} is evicted: {effect}",
                printable_line(address.as_str())
            )?;
        }
        if has_changes || evicted.is_some() || !consent.is_empty() {
            let question = match &planned.paused {
                Some(_) => {
                    "The cluster is paused: changes start after `kitc resume`. Commit them now?"
                }
                None => "Apply these changes?",
            };
            confirm::confirm(console, question, self.consent.yes)?;
        }
        Ok(Some(ConfirmedChange {
            revision,
            planned,
            consent,
            last_known: compiled.committed_revision().cloned(),
            has_changes,
            evicted,
        }))
    }

    /// Stores the secrets and the revision in a formed cluster, then evicts and allows outages.
    async fn carry_out(
        &self,
        operator: &Operator,
        change: &ConfirmedChange<'_>,
        progress: &ProgressLine,
    ) -> Result<(), OperatorError> {
        let revision = change.revision;
        let spec = &revision.spec;
        let time_limit = self.time_limit(spec);
        let cluster_state = operator
            .cluster_state(spec, change.planned.restarts, time_limit, progress)
            .await?;
        self.cluster_args.share_key(operator).await?;
        operator
            .store_secrets(spec, &self.cluster_args.secrets())
            .await?;
        if change.has_changes || self.consent.yes {
            update_iam_policy(operator, revision, progress).await;
        }
        if cluster_state.value.revision != spec.revision {
            self.commit(operator, change, &cluster_state.value.revision, progress)
                .await?;
        } else {
            operator.repair_revision(revision, progress).await?;
            operator
                .remember(&cluster_state, Some(&revision.bytes))
                .await;
            operator.update_resources(spec, spec, progress).await?;
            if !change.consent.is_empty() {
                operator.order(&Order::Continue, &change.consent).await?;
            }
        }
        if change.has_changes || change.evicted.is_some() {
            operator.record_command().await;
        }
        if let Some(address) = &change.evicted {
            operator.evict(spec, address, progress).await?;
        }

        if self.consent.allow_outage && spec.manager_group().is_some_and(|group| group.count == 1) {
            operator
                .carry_out_outage(spec, time_limit, progress)
                .await?;
        }
        Ok(())
    }

    /// Commits the revision of `change` to a cluster that has the revision `current`.
    async fn commit(
        &self,
        operator: &Operator,
        change: &ConfirmedChange<'_>,
        current: &RevisionId,
        progress: &ProgressLine,
    ) -> Result<(), OperatorError> {
        let ConfirmedChange {
            revision, planned, ..
        } = change;
        // The plan was shown for this base. The commit fails if another revision was
        // committed since.
        let base = match &planned.base {
            Some(base) => base.clone(),
            // Another operator may have restarted and changed the cluster.
            None if planned.restarts && self.expect.is_some() => {
                let last_known = change.last_known.as_ref();
                last_known.unwrap_or(&revision.spec.revision).clone()
            }
            None if planned.restarts || operator.has_sent_first(current) => current.clone(),
            None => revision.spec.revision.clone(),
        };
        let committed = if base == *current || planned.base.is_some() {
            operator
                .commit(&base, revision, &change.consent, progress)
                .await
                .map(|_| ())
        } else {
            Err(operator.formed_by_another(current))
        };
        match committed {
            Ok(_) => {
                let (new, base) = (revision.spec.revision.short(), base.short());
                progress.step(&format!("committed revision {new} (was {base})"));
            }
            // Another revision was committed first: a watch follows that one.
            Err(error)
                if self.watch && self.expect.is_none() && error.code == codes::BASE_MOVED =>
            {
                progress.step(&error.in_one_line());
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Waits for the cluster as the options ask. Returns the revision that it has followed.
    async fn follow(
        &self,
        operator: &Operator,
        spec: &Arc<Spec>,
        progress: &ProgressLine,
    ) -> Result<Arc<Spec>, OperatorError> {
        if self.no_follow {
            return Ok(Arc::clone(spec));
        }
        if self.watch {
            return self.follow_commits(operator, spec, progress).await;
        }
        operator
            .follow(spec, self.time_limit(spec), progress)
            .await?;
        operator.prune_hosts(&|line| progress.step(line)).await?;
        Ok(Arc::clone(spec))
    }

    /// Stops the controllers of this process: at once, or at the end of `--watch`.
    async fn watch_or_stop(
        &self,
        mut hosted: ControllerSet,
        members: &[Address],
        operator: &Operator,
        spec: &Arc<Spec>,
        console: &mut Console,
    ) -> Result<Exit, Failure> {
        if self.watch && !others_run(members, operator, spec).await? {
            let ended = tokio::select! {
                ended = self.watch_on(&mut hosted, operator) => ended,
                over = watch_exit::until_over(operator, spec) => {
                    watch_exit::print_notice(operator, &over);
                    Ok(())
                }
            };
            hosted.stop().await;
            return ended.map(|()| Exit::Success);
        }
        hosted.stop().await;
        if self.watch && self.listen.is_wanted() && operator.route() != Route::Simulated {
            // The controllers run on the managers. This process only serves the status page.
            tokio::select! {
                () = interrupt::received() => {}
                over = watch_exit::until_over(operator, spec) => watch_exit::print_notice(operator, &over),
            }
            return Ok(Exit::Success);
        }
        if self.watch {
            return Err(nothing_to_watch());
        }
        self.warn_without_controller(operator, spec, console)
            .await?;
        Ok(Exit::Success)
    }

    /// Waits until the cluster is up to date with its committed revision, which may change. Fails
    /// only if the cluster is destroyed.
    async fn follow_commits(
        &self,
        operator: &Operator,
        spec: &Arc<Spec>,
        progress: &ProgressLine,
    ) -> Result<Arc<Spec>, OperatorError> {
        let mut spec = Arc::clone(spec);
        loop {
            let error = match operator
                .follow(&spec, self.time_limit(&spec), progress)
                .await
            {
                Ok(_) => return Ok(spec),
                Err(error) if error.code == codes::DESTROYED => return Err(error),
                Err(error) => error,
            };
            progress.step(&format!("{}; --watch continues", error.in_one_line()));
            sleep(RETRY_INTERVAL).await;
            if let Ok((_, graph)) = operator.committed_graph().await
                && let Ok(committed) = Revision::of(&graph)
            {
                spec = committed.spec;
            }
        }
    }

    /// Creates the cluster, or restarts a destroyed one on its volumes, up to the point where its
    /// leader continues. Returns true if this command created the first manager.
    async fn bootstrap_or_restart(
        &self,
        operator: &Operator,
        revision: &Revision,
        restarts: bool,
        progress: &ProgressLine,
    ) -> Result<bool, OperatorError> {
        let timeout = self.time_limit(&revision.spec);
        let created_first_manager = operator.bootstrap(revision, timeout, progress).await?;
        if restarts {
            operator.restart(&revision.spec, progress).await?;
        }
        Ok(created_first_manager)
    }

    /// Creates or restarts a cluster of which `operator` sees only the provider, and connects to a
    /// manager. Returns none if this command has created the Swarm and cannot log in: the managers
    /// need no help.
    async fn start_in_cloud(
        &self,
        operator: &Operator,
        revision: &Revision,
        restarts: bool,
        progress: &ProgressLine,
    ) -> Result<Option<Operator>, OperatorError> {
        let created_first_manager = self
            .bootstrap_or_restart(operator, revision, restarts, progress)
            .await?;
        // Docker does not answer for some seconds while the second manager joins.
        for _ in 0..CONNECT_ATTEMPTS {
            match operator.connect().await {
                Ok(Some(manager)) => return Ok(Some(manager)),
                Ok(None) => {}
                Err(error) => progress.waits_for(&error.in_one_line()),
            }
            sleep(RETRY_INTERVAL).await;
        }
        if created_first_manager {
            return Ok(None);
        }
        // The Swarm has the revision of an earlier command.
        progress.step("the Swarm is initialized, and its managers create the other machines");
        Err(operator.needs_a_manager(&revision.spec).await)
    }

    /// Waits for a new cluster that this machine sees only through the provider's account. The
    /// managers create the other machines.
    async fn wait_through_provider(
        &self,
        operator: &Operator,
        revision: &Revision,
        progress: &ProgressLine,
        begun: Instant,
        console: &mut Console,
    ) -> Result<Exit, Failure> {
        let cluster = operator.cluster();
        let follows = async {
            if self.no_follow {
                operator.check_managers_have_revision(revision).await?;
                return Ok(format!(
                    "cluster {cluster} is running, and its managers create the other machines"
                ));
            }
            operator
                .wait_through_provider(revision, self.time_limit(&revision.spec), progress)
                .await?;
            // This machine cannot read the Swarm, so the message names no revision.
            Ok(format!(
                "the managers of cluster {cluster} are ready and its machines are running ({:.1} s)\nWorkers and services may \
                 still be starting",
                begun.elapsed().as_secs_f64()
            ))
        };
        let result: Result<Result<String, Failure>, Failure> = interrupt::or_fail(follows).await;
        progress.finish();
        let message = format!(
            "{}\nThis computer cannot log in to a manager; `kitc status` shows why",
            result??
        );
        self.print_result(&message, begun, console)?;
        Ok(Exit::Success)
    }

    /// Prints the result of a command that has no report of the cluster.
    fn print_result(
        &self,
        message: &str,
        begun: Instant,
        console: &mut Console,
    ) -> Result<(), Failure> {
        match self.format {
            Format::Human => writeln!(console.out(), "{message}")?,
            Format::Json => {
                let took_ms = begun.elapsed().as_millis() as u64;
                let line = json!({ "kind": "summary", "took_ms": took_ms, "message": message });
                writeln!(console.out(), "{line}")?;
            }
        }
        console.flush()
    }

    async fn summarize(
        &self,
        operator: &Operator,
        spec: &Spec,
        took: Duration,
        console: &mut Console,
    ) -> Result<(), Failure> {
        let mut report = operator.report(Some(spec)).await?;
        // The controllers of this process report their state a moment after they start.
        let until = Instant::now() + RETRY_INTERVAL;
        while self.watch && report.controller_down.is_some() && Instant::now() < until {
            sleep(RETRY_INTERVAL / 10).await;
            report = operator.report(Some(spec)).await?;
        }
        let report = report.at_current_addresses();
        match self.format {
            Format::Json => {
                let line = json!({ "kind": "summary", "took_ms": took.as_millis() as u64, "report": report });
                writeln!(console.out(), "{line}")?;
            }
            Format::Human => {
                status::write(
                    &report,
                    false,
                    &|command| {
                        self.cluster_args
                            .complete(command, &report.cluster, self.file.as_deref())
                    },
                    console,
                )?;
                let (revision, seconds) = (spec.revision.short(), took.as_secs_f64());
                let state = if report.members.iter().any(|member| member.outdated) {
                    "will be updated later"
                } else {
                    "is up to date"
                };
                writeln!(
                    console.out(),
                    "cluster {} {state} (revision {revision}, {seconds:.1} s)",
                    report.cluster
                )?;
            }
        }
        console.flush()
    }

    /// Warns if no controller repairs the cluster after this process ends.
    async fn warn_without_controller(
        &self,
        operator: &Operator,
        spec: &Spec,
        console: &mut Console,
    ) -> Result<(), Failure> {
        if operator.route() != Route::Simulated {
            return Ok(());
        }
        let report = operator.report(Some(spec)).await?;
        if members_of_other_processes(&report).is_empty() {
            // An error on standard error has nowhere to be reported.
            let command =
                self.cluster_args
                    .complete(notices::WATCH, &report.cluster, self.file.as_deref());
            let warning = notices::controller_down("stops with this process", &command);
            let _ = writeln!(console.err(), "warning: {warning}");
        }
        Ok(())
    }

    async fn watch_on(
        &self,
        hosted: &mut ControllerSet,
        operator: &Operator,
    ) -> Result<(), Failure> {
        loop {
            tokio::select! {
                () = sleep(HOST_EVERY) => host_committed(hosted, operator).await?,
                () = interrupt::received() => return Ok(()),
                end = hosted.ended() => match end {
                    // Another process already runs the controller of that manager.
                    Some(Ok((_, ControllerExit::AlreadyRunning | ControllerExit::Stopped))) => {}
                    Some(Err(error)) => return Err(error.into()),
                    None => return Err(nothing_to_watch()),
                },
            }
        }
    }
}

/// Returns true if other processes run the controllers of all `members`. The report may lack new
/// controllers of this process.
async fn others_run(
    members: &[Address],
    operator: &Operator,
    spec: &Spec,
) -> Result<bool, Failure> {
    let report = operator.report(Some(spec)).await?;
    let theirs = members_of_other_processes(&report);
    Ok(members.iter().all(|member| theirs.contains(&member)))
}

/// Returns the managers whose controllers run in another process.
fn members_of_other_processes(report: &Report) -> Vec<&Address> {
    report
        .controllers
        .iter()
        .filter(|controller| controller.runs && controller.process != std::process::id())
        .map(|controller| &controller.member)
        .collect()
}

/// Waits until `kitc upgrade` has replaced this program.
async fn replaced() {
    while !kit_system::own_program::is_replaced() {
        sleep(RETRY_INTERVAL).await;
    }
}

/// A change that the user has confirmed.
struct ConfirmedChange<'a> {
    revision: &'a Revision,
    planned: DryRun,
    consent: Consent,
    /// The last revision that this command knew, also of a destroyed cluster.
    last_known: Option<RevisionId>,
    /// False if the cluster is already up to date with `revision`.
    has_changes: bool,
    evicted: Option<Address>,
}

/// Does `work`, and runs the controllers of managers that are committed during it.
async fn host_while<T>(
    hosted: &mut ControllerSet,
    operator: &Operator,
    work: Pin<&mut impl Future<Output = Result<T, OperatorError>>>,
) -> Result<T, OperatorError> {
    // A future of its own: `work` must go on while a slow provider lists, or its lease expires.
    let hosting = async {
        loop {
            sleep(HOST_EVERY).await;
            host_committed(hosted, operator).await?;
        }
    };
    tokio::select! {
        done = work => done,
        failed = hosting => failed,
    }
}

async fn host_committed(
    hosted: &mut ControllerSet,
    operator: &Operator,
) -> Result<(), OperatorError> {
    let mut members = operator.committed_managers().await;
    members.retain(|member| operator.connection.can_run_controller(member));
    hosted.host(&members)
}

async fn update_iam_policy(operator: &Operator, revision: &Revision, progress: &ProgressLine) {
    if let Some(line) = notices::update_iam_policy(operator, &revision.spec).await {
        progress.step(&line);
    }
}

/// Returns the listener, or none with a warning: a manager's controller must run without its status
/// page too.
fn or_none(listener: Result<Option<Listener>, Failure>) -> Option<Listener> {
    listener.unwrap_or_else(|failure| {
        let why = match failure {
            Failure::Coded(failure) => failure.message,
            Failure::Reported | Failure::OutputClosed => String::new(),
        };
        // An error on standard error has nowhere to be reported.
        let _ = writeln!(
            std::io::stderr(),
            "warning: the status page is not available: {why}"
        );
        None
    })
}

fn nothing_to_watch() -> Failure {
    Failure::new(
        codes::RUNS_ELSEWHERE,
        "other processes already run the controllers of all managers",
    )
}

fn runs_on_its_manager(member: &Address) -> Failure {
    Failure::new(
        codes::NO_SUCH_MEMBER,
        format!("the controller of {member} runs on its own machine, not on this one"),
    )
}

fn runs_in_another_process(member: &Address) -> Failure {
    Failure::new(
        codes::RUNS_ELSEWHERE,
        format!("another process already runs the controller of {member}"),
    )
    .with_help("to run it here, stop the other process first")
}
