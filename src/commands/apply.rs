//! `kitc apply`: creates or changes a cluster and waits until it is up to date.

mod checkout;
mod controller;
mod firewall;
mod manager_tasks;
#[cfg(feature = "aws")]
mod stack;
mod watch;

use std::io::Write as _;
use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime};

use clap::Args;
use itertools::Itertools as _;
use kit_controller::{Hooks, IfRunning};
use kit_graph::Graph;
use kit_model::{Address, Consent, Hook, Kitc, RevisionId, Spec};
use kit_operator::{ControllerSet, DryRun, Operator, Order, Progress as _, Route};
use kit_provider::Revision;
use kit_system::OperatorError;
use kit_system::codes::{BASE_MOVED, DESTROYED};
use serde_json::json;
use tokio::time::sleep;

use crate::cluster::addresses::first_address_in;
use crate::cluster::change::{ConsentArgs, TIMEOUT};
use crate::cluster::committed::{Committed, CompiledForCluster, RefreshArgs};
use crate::cluster::data_moves::with_sizes;
use crate::cluster::expect::PlanId;
use crate::cluster::notices::update_iam_policy;
use crate::cluster::{ClusterArgs, notices};
use crate::input::Input;
use crate::input::arguments::InputArgs;
use crate::output::formats::Format;
use crate::output::log::{self, events};
use crate::output::progress::{ProgressDisplay, write_line};
use crate::output::{confirm, plan, status};
use crate::providers::PROVIDERS;
use crate::status_server::{Listen, Listener, serve};
use crate::{Console, Exit, Failure, codes, interrupt};

/// Interval between checks for new managers whose controllers this process runs.
const HOST_EVERY: Duration = Duration::from_secs(2);

/// Delay before the next attempt to read the cluster.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Attempts to connect to a manager of a cluster that has just started.
const CONNECT_ATTEMPTS: u32 = 3;

/// Create or change a cluster and wait until it is up to date
#[derive(Default, Args)]
#[command(after_help = "Examples:
  kitc apply cluster.kit                            show the plan, prompt, then apply it
  kitc apply cluster.kit --yes                      apply without a prompt
  kitc apply cluster.kit --expect PLAN --yes        apply only the plan that was reviewed
  kitc apply cluster.kit --no-wait --yes            commit the change, and exit
  kitc apply cluster.kit --watch                    stay, and show the plan of each edit
  kitc apply --allow-outage                         continue a change that is on hold
  kitc apply --watch                                on a manager: run its own controller
  kitc apply cluster.kit --watch --listen 127.0.0.1:24864
                                                    also serve a status page for a browser

With --watch --yes, each edit is committed if it needs no further consent. A file with errors
changes nothing. After a commit from another copy of the file, or a rollback, --watch commits
nothing until the file has the committed revision again.

Ctrl-C is safe at any time: run the same command again to continue.")]
pub(crate) struct Apply {
    /// Cluster file or environment file; - reads standard input. With --watch or a consent, it is
    /// optional: the committed revision then stays
    #[arg(required_unless_present_any = ["watch", "allow_outage", "allow_data_loss"])]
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
    #[arg(
        long,
        value_name = "MEMBER",
        requires = "file",
        conflicts_with = "watch"
    )]
    evict: Option<Address>,

    /// Watch the file and the cluster until Ctrl-C, and run the controllers of a simulated cluster
    #[arg(long, conflicts_with = "dry_run")]
    watch: bool,

    /// Let controllers in this terminal run the file's autoscaling hooks, with your rights
    #[arg(long)]
    run_hooks: bool,

    /// Run only the controller of this manager, such as managers.m1
    #[arg(long = "as", value_name = "MEMBER", requires = "watch", conflicts_with_all = ["allow_outage", "allow_data_loss"])]
    controller: Option<Address>,

    #[command(flatten)]
    listen: Listen,

    /// Exit once the change is committed, or a new Swarm is initialized; the managers do the rest
    #[arg(long, conflicts_with = "watch")]
    no_wait: bool,

    /// Fail if the cluster is not up to date after this time [default: 30min; longer with
    /// `start_timeout`]
    #[arg(long, value_name = "DURATION", value_parser = kit_graph::parse_duration)]
    timeout: Option<Duration>,

    /// Output format; JSON has one object per event
    #[arg(long, value_enum, default_value_t)]
    format: Format,

    /// Run a new simulated cloud this many times faster than real time
    #[arg(long, value_name = "TIMES", requires = "file", value_parser = clap::value_parser!(u32).range(1..=i64::from(kit_operator::MAX_PACE)))]
    pace: Option<u32>,

    /// True for an edit that `--watch` has noticed. It never creates a cluster.
    #[arg(skip)]
    is_edit: bool,

    /// Time just before the command first read its files.
    #[arg(skip)]
    read_at: Option<SystemTime>,

    /// With `--watch`, the state of Git at that time.
    #[arg(skip)]
    checkout: Option<checkout::Checkout>,
}

impl Apply {
    /// Returns `kitc apply FILE` with the default options.
    pub(crate) fn of_input(input: Input, cluster_args: ClusterArgs, yes: bool) -> Self {
        Self {
            file: Some(input.file),
            input_args: input.input_args,
            cluster_args,
            consent: ConsentArgs {
                yes,
                ..ConsentArgs::default()
            },
            ..Self::default()
        }
    }

    /// Adds `--no-wait`.
    pub(crate) fn without_wait(mut self) -> Self {
        self.no_wait = true;
        self
    }

    fn input(&self) -> Option<Input> {
        Some(Input::new(self.file.clone()?, self.input_args.clone()))
    }

    /// Returns `--timeout`, or its default for `spec`.
    fn time_limit(&self, spec: &Spec) -> Duration {
        self.timeout
            .unwrap_or_else(|| spec.time_for_starts(TIMEOUT))
    }

    /// Applies the file, or runs the controller of this machine if no file is given.
    pub(crate) async fn run(mut self, console: &mut Console) -> Result<Exit, Failure> {
        log::start(console.color_err());
        let listener = self.listen.bind();
        if self.file.is_none() {
            self.input_args.check_unused()?;
        }
        if self.file.is_none() && self.watch {
            if self.consent.allow_outage || !self.consent.allow_data_loss.is_empty() {
                let why = "--watch without a file only runs a controller, and takes no consent";
                return Err(Failure::wrong_usage(codes::WRONG_USAGE, why));
            }
            // A manager's controller must run without its status page too.
            let listener = listener.inspect_err(|failure| console.fail(failure));
            return self
                .watch_here(listener.ok().flatten())
                .await
                .map(|()| Exit::Success);
        }
        let listener = listener?;
        self.read_at = Some(SystemTime::now());
        let watched = self.input().filter(|_| self.watch);
        self.checkout = watched.map(|input| checkout::Checkout::of(&input.file));
        let mut compiled = self.compile(console).await?;
        if self.open_firewalls(&compiled, console).await? {
            // The committed revision has the values of parameters and data sources.
            compiled = self.compile(console).await?;
        }
        let revision = Revision::of(&compiled.graph)?;
        // Before the confirmation prompt.
        let clusters = self.cluster_args.clusters();
        clusters.check_name(&compiled.graph.cluster)?;
        if let Some(pace) = self.pace {
            clusters.check_pace(&revision.spec.cluster, pace)?;
        }
        match &self.controller {
            Some(member) => {
                let member = first_address_in(&revision.spec, member.as_str())?;
                self.run_controller(&compiled.graph, &revision, member, listener)
                    .await?;
            }
            None => {
                self.converge(&compiled, &revision, listener, console)
                    .await?
            }
        }
        Ok(Exit::Success)
    }

    /// Compiles the file, or else returns the committed revision.
    async fn compile(&self, console: &mut Console) -> Result<CompiledForCluster, Failure> {
        if let Some(input) = self.input() {
            return input
                .for_cluster(&self.cluster_args, &self.keep, console)
                .await;
        }
        let graph = self
            .cluster_args
            .operator()
            .await?
            .committed_graph()
            .await?;
        console.moves = graph.moves();
        console.suggestions = self.cluster_args.suggestions(&graph.cluster.name, None);
        Ok(Committed::new(graph).again())
    }

    /// Returns whether the controllers of this process run hooks. Without a file, it is the service
    /// of a manager.
    const fn hooks(&self) -> Hooks {
        if self.run_hooks || self.file.is_none() && self.watch {
            Hooks::Run
        } else {
            Hooks::Refuse
        }
    }

    /// Shows the hooks of a simulated cluster, because its controllers run on this computer.
    fn show_hooks(&self, spec: &Spec) {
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
            let Some(hook) = group.autoscale.iter().find_map(|range| range.hook.as_ref()) else {
                continue;
            };
            let hook = match hook {
                Hook::Command(script) => {
                    let variables = script
                        .variables
                        .iter()
                        .map(|(name, value)| format!("{name}={}", json!(value)));
                    variables.chain([script.text.trim().to_owned()]).join("; ")
                }
                Hook::Prometheus { url, query } => format!("query {url} for {query}"),
            };
            write_line(&format!(
                "warning: the autoscaling hook of {} {when}: {hook}",
                group.name
            ));
        }
    }

    /// Returns the operator for the cluster. Creates the cluster's state on this machine if it is
    /// missing.
    async fn operator(&self, graph: &Graph) -> Result<Operator, Failure> {
        if let Some(pace) = self.pace {
            let clusters = self.cluster_args.clusters();
            clusters.set_pace(&graph.cluster.name, pace)?;
        }
        self.cluster_args.create_operator(graph).await
    }

    /// Shows the plan, prompts, creates the cluster or commits the change, and waits as the options
    /// ask.
    async fn converge(
        &self,
        compiled: &CompiledForCluster,
        revision: &Revision,
        listener: Option<Listener>,
        console: &mut Console,
    ) -> Result<(), Failure> {
        let (begun, graph, spec) = (Instant::now(), &compiled.graph, &revision.spec);
        let Some(change) = self.plan_and_confirm(compiled, revision, console).await? else {
            return Ok(());
        };
        // After the confirmation, so that a rejected plan leaves no files.
        let mut operator = self.operator(graph).await?;
        let (is_new, mut restarts) = (change.planned.base.is_none(), change.planned.restarts);
        if is_new {
            let secrets = self.cluster_args.secrets();
            operator.check_credentials(spec, &secrets).await?;
            operator.set_first_secrets(spec, secrets, restarts)?;
            self.remember_file(spec);
        }
        let has_controllers = is_new || !self.no_wait || self.consent.allow_outage;
        let mut members = spec.managers().to_vec();
        members.retain(|member| has_controllers && operator.can_run_controller(member));
        let mut hosted = ControllerSet::start(
            &operator,
            &members,
            &events(self.format),
            IfRunning::Wait,
            self.hooks(),
        )?;
        let _serving = serve(listener, &operator, spec, &members)?;
        if operator.route() == Route::ProviderOnly {
            let start = ProgressDisplay::of(&spec.moves, async |progress| {
                self.start_in_cloud(&operator, revision, restarts, progress)
                    .await
            });
            match start.await? {
                Some(manager) => (operator, restarts) = (manager, false),
                None => {
                    return self
                        .wait_through_provider(&operator, revision, begun, console)
                        .await;
                }
            }
        }
        let work = async {
            ProgressDisplay::of(&spec.moves, async |progress| {
                if !change.is_stale {
                    self.bootstrap_or_restart(&operator, revision, restarts, progress)
                        .await?;
                    match self.carry_out(&operator, &change, progress).await {
                        Ok(()) => self.remember_file(spec),
                        // Another revision was committed first: a watch follows that one.
                        Err(error)
                            if self.watch && self.expect.is_none() && error.code == BASE_MOVED =>
                        {
                            progress.step(&error.in_one_line())
                        }
                        Err(error) => return Err(error),
                    }
                }
                if !self.no_wait && !self.watch {
                    operator
                        .follow(spec, self.time_limit(spec), progress)
                        .await?;
                    operator.prune_hosts(&|line| progress.step(line)).await?;
                }
                Ok(())
            })
            .await?;
            if self.watch {
                let watch = self.watch(&operator, (compiled, spec), begun, console);
                return interrupt::or_fail(watch).await.unwrap_or(Ok(()));
            }
            if !self.no_wait {
                return self.summarize(&operator, graph, spec, begun, console).await;
            }
            let new = spec.revision.short();
            let message = match &change.planned.base {
                None => format!(
                    "cluster {} is running, and its controllers add the other nodes",
                    spec.cluster
                ),
                Some(base) if *base == spec.revision => {
                    format!("revision {new} is already committed")
                }
                Some(base) => format!("committed revision {new} (was {})", base.short()),
            };
            self.print_result(&message, begun, console)
        };
        // A future of its own: `work` must go on while a slow provider lists, or its lease expires.
        let result = tokio::select! {
            result = Box::pin(work) => result,
            error = host_committed(&mut hosted, &operator), if has_controllers => Err(error.into()),
        };
        hosted.stop().await;
        result?;
        if !has_controllers {
            notices::warn_if_on_hold(&operator, change.planned.paused.as_deref(), console).await?;
        } else if !self.watch && operator.route() == Route::Simulated {
            let controllers = operator.report(Some(spec)).await?.controllers;
            if !controllers
                .iter()
                .any(|other| other.runs && other.process != std::process::id())
            {
                console.warn(&notices::controller_down("stops with this process"));
            }
        }
        Ok(())
    }

    fn remember_file(&self, spec: &Spec) {
        if let Some(input) = self.input() {
            self.cluster_args
                .remember_file(&spec.cluster, &input, &spec.revision);
        }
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
        let operator = self.cluster_args.find_operator(graph).await?;
        if let Some(operator) = &operator
            && operator.route() == Route::ProviderOnly
            && operator.is_formed().await?
            && !operator.is_destroyed(&revision.spec).await
        {
            // Managers without a permission may be unable to restore their quorum, and then none of
            // them answers.
            if self.consent.yes && !self.consent.dry_run && self.expect.is_none() {
                update_iam_policy(
                    operator,
                    &revision.spec,
                    &ProgressDisplay::new(&revision.spec.moves),
                )
                .await;
            }
            return Err(operator.needs_a_manager(&revision.spec).await.into());
        }
        let planned = match operator {
            Some(operator) => {
                let plan = match &evicted {
                    Some(address) => operator.plan_eviction(revision, address).await?,
                    None => operator.plan_apply(revision).await?,
                };
                with_sizes(plan, &operator, &self.cluster_args).await
            }
            None => DryRun::of_nothing(revision),
        };
        compiled.check_base_revision(&planned)?;
        if self.is_edit && planned.base.is_none() {
            let why = format!("cluster {} was destroyed", planned.cluster);
            return Err(Failure::new(DESTROYED, why));
        }
        if self.format == Format::Human {
            plan::write(&planned, compiled, console)?;
            console.flush()?;
        } else if self.consent.dry_run {
            writeln!(
                console.out(),
                "{}",
                json!({ "kind": "plan", "plan": planned })
            )?;
        }
        self.show_hooks(&revision.spec);
        if let Some(expected) = &self.expect {
            expected.check(compiled, &planned)?;
        }
        let applied = self
            .input()
            .and_then(|input| self.cluster_args.applied_revision(&planned.cluster, &input));
        let mut change = ConfirmedChange {
            revision,
            consent: Consent::default(),
            last_known: compiled.committed_revision().cloned(),
            has_changes: (!planned.is_empty()
                && (!planned.only_waits || self.consent.allow_outage))
                || planned.base.as_ref() != Some(&planned.revision),
            // A service may start this command again and again, with a file that gets old.
            is_stale: self.watch
                && self.consent.yes
                && self.expect.is_none()
                && planned.base.as_ref().is_some_and(|base| {
                    *base != planned.revision && Some(base) != applied.as_ref()
                }),
            evicted,
            planned,
        };
        if change.is_stale {
            console.warn(&watch::stale_file_warning());
            return Ok(Some(change));
        }
        plan::check_allowed(&change.planned)?;
        let Some(consent) = self.consent.check(&change.planned.review, console)? else {
            return Ok(None);
        };
        change.consent = consent;
        if let Some(address) = &change.evicted {
            let address = address.current(&revision.spec.moves);
            console.warn(&format!("{address} is evicted: its node is removed at once, without a drain, and the workers' join token is rotated"));
        }
        if change.has_changes || change.evicted.is_some() || !change.consent.is_empty() {
            let question = match &change.planned.paused {
                Some(_) => &format!(
                    "The cluster is paused: changes start after `{}`. Commit them now?",
                    Kitc::Resume
                ),
                None => "Apply these changes?",
            };
            confirm::confirm(
                console,
                &console.suggestions.in_text(question),
                self.consent.yes,
            )?;
        }
        Ok(Some(change))
    }

    /// Stores the secrets and the revision in a formed cluster, then evicts and allows outages.
    async fn carry_out(
        &self,
        operator: &Operator,
        change: &ConfirmedChange<'_>,
        progress: &ProgressDisplay,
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
            update_iam_policy(operator, spec, progress).await;
        }
        if cluster_state.value.revision != spec.revision {
            self.commit(operator, change, &cluster_state.value.revision, progress)
                .await?;
        } else {
            operator.repair_revision(revision, progress).await?;
            operator
                .remember(&cluster_state, Some(&revision.bytes))
                .await;
            operator
                .update_resources(spec, spec, &change.planned.differences, progress)
                .await?;
            operator.update_swarm_options(spec, spec, progress).await?;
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
        progress: &ProgressDisplay,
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
        if base != *current && planned.base.is_none() {
            return Err(operator.formed_by_another(current));
        }
        operator
            .commit(
                &base,
                revision,
                &change.consent,
                &planned.differences,
                progress,
            )
            .await?;
        if !self.no_wait {
            let (new, base) = (revision.spec.revision.short(), base.short());
            progress.step(&format!("committed revision {new} (was {base})"));
        }
        Ok(())
    }

    /// Creates the cluster, or restarts a destroyed one on its volumes, up to the point where its
    /// leader continues. Returns true if this command created the first manager.
    async fn bootstrap_or_restart(
        &self,
        operator: &Operator,
        revision: &Revision,
        restarts: bool,
        progress: &ProgressDisplay,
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
        progress: &ProgressDisplay,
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
        progress.step("the Swarm is initialized, and its managers add the other nodes");
        Err(operator.needs_a_manager(&revision.spec).await)
    }

    /// Waits for a new cluster that this machine sees only through the provider's account. The
    /// managers add the other nodes.
    async fn wait_through_provider(
        &self,
        operator: &Operator,
        revision: &Revision,
        begun: Instant,
        console: &mut Console,
    ) -> Result<(), Failure> {
        let (cluster, spec) = (operator.cluster(), &revision.spec);
        let message = if self.no_wait {
            operator.check_managers_have_revision(revision).await?;
            format!("cluster {cluster} is running, and its managers add the other nodes")
        } else {
            let time_limit = self.time_limit(spec);
            ProgressDisplay::of(&spec.moves, async |progress| {
                operator
                    .wait_through_provider(revision, time_limit, progress)
                    .await
            })
            .await?;
            // This machine cannot read the Swarm, so the message names no revision.
            format!(
                "the managers of cluster {cluster} are ready and its machines are running ({:.1} s)\nWorkers and services may \
                 still be starting",
                begun.elapsed().as_secs_f64()
            )
        };
        let message = format!(
            "{message}\nThis computer cannot log in to a manager; `{}` shows why",
            Kitc::Status
        );
        self.print_result(&message, begun, console)?;
        match self.format {
            Format::Human => {
                plan::write_outputs(&operator.outputs(&revision.graph()?).await, console)
            }
            Format::Json => Ok(()),
        }
    }

    /// Prints the result of a command that has no report of the cluster.
    fn print_result(
        &self,
        message: &str,
        begun: Instant,
        console: &mut Console,
    ) -> Result<(), Failure> {
        match self.format {
            Format::Human => console.print(message)?,
            Format::Json => {
                let took_ms = begun.elapsed().as_millis() as u64;
                let line = json!({ "kind": "summary", "took_ms": took_ms, "message": message });
                writeln!(console.out(), "{line}")?;
            }
        }
        console.flush()
    }

    /// Prints the status and the outputs of a cluster that is up to date.
    async fn summarize(
        &self,
        operator: &Operator,
        graph: &Graph,
        spec: &Spec,
        begun: Instant,
        console: &mut Console,
    ) -> Result<(), Failure> {
        let took = begun.elapsed();
        let mut report = operator.report(Some(spec)).await?;
        // The controllers of this process report their state a moment after they start.
        let until = Instant::now() + RETRY_INTERVAL;
        while self.watch && report.controller_down.is_some() && Instant::now() < until {
            sleep(RETRY_INTERVAL / 10).await;
            report = operator.report(Some(spec)).await?;
        }
        let (report, outputs) = (report.at_current_addresses(), operator.outputs(graph).await);
        if self.format == Format::Json {
            let took_ms = took.as_millis() as u64;
            let line = json!({ "kind": "summary", "took_ms": took_ms, "report": report, "outputs": outputs });
            writeln!(console.out(), "{line}")?;
            return console.flush();
        }
        status::write(&report, false, console)?;
        let (revision, seconds) = (spec.revision.short(), took.as_secs_f64());
        let state = match report.members.iter().any(|member| member.outdated) {
            true => "will be updated later",
            false => "is up to date",
        };
        console.print(&format!(
            "cluster {} {state} (revision {revision}, {seconds:.1} s)",
            operator.title()
        ))?;
        plan::write_outputs(&outputs, console)?;
        if let Some(login) = operator.found_login() {
            login.add_to_known_hosts().await;
        }
        if operator.route().reaches_other_machines() {
            let command = console
                .suggestions
                .complete(&Kitc::docker(["node", "ls"]).to_string());
            console.print(&format!("To use the Swarm: {command}"))?;
        }
        console.flush()
    }
}

/// A change that the user has confirmed.
struct ConfirmedChange<'a> {
    revision: &'a Revision,
    planned: DryRun,
    consent: Consent,
    /// The last revision that this command knew, also of a destroyed cluster.
    last_known: Option<RevisionId>,
    /// False if the cluster is up to date with `revision`, or gets there without this command.
    has_changes: bool,
    /// True if the file may lack the committed changes, and is not committed.
    is_stale: bool,
    evicted: Option<Address>,
}

/// Runs the controllers of managers as they are committed. Returns the first error of one.
async fn host_committed(hosted: &mut ControllerSet, operator: &Operator) -> OperatorError {
    loop {
        tokio::select! {
            Some(Err(error)) = hosted.ended() => return error,
            () = sleep(HOST_EVERY) => {}
        }
        if operator.route().reaches_other_machines() {
            continue;
        }
        let mut members = operator.committed_managers().await;
        members.retain(|member| operator.can_run_controller(member));
        if let Err(error) = hosted.host(&members) {
            return error;
        }
    }
}
