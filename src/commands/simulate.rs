//! `kitc simulate`: simulates a cluster and its faults in virtual time, with the production
//! reconciler.

mod search;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{IsTerminal as _, Write as _};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};
use itertools::Itertools as _;
use kit_graph::Graph;
use kit_model::{GroupSpec, Kitc, Policy, Resources};
use kit_simulator::{
    FAULTS, Fault, FaultKind, InvariantViolation, Run, Shape, SimulatedCluster, Simulator,
    StackService, Target, parse_stacks, parse_time,
};
use parking_lot::Mutex;

use self::search::Coverage;
use crate::input::Input;
use crate::input::arguments::{Expected, InputArgs, shell_word};
use crate::output::formats::{Format, counted};
use crate::output::printable::printable_line;
use crate::output::timeline::{Page, flags, json_of, placement_problems, span};
use crate::{Console, Exit, Failure, codes};

/// Runs between two updates of the progress line.
const PROGRESS_STEP: u64 = 20;

/// Maximum number of failed seeds in the output. Most of them have the same few causes.
const MAX_SHOWN: usize = 10;

/// Simulate a cluster in virtual time, or inject faults into a running simulated one
#[derive(Args)]
#[command(after_help = EXAMPLES, subcommand_negates_reqs = true)]
#[command(
    subcommand_help_heading = "Commands for a simulated cluster that `kitc apply` has created"
)]
pub(crate) struct SimulateOrInject {
    #[command(flatten)]
    simulate: Simulate,
    #[cfg(feature = "full")]
    #[command(subcommand)]
    verb: Option<super::sim::Verb>,
}

impl SimulateOrInject {
    pub(crate) fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        #[cfg(feature = "full")]
        if let Some(verb) = self.verb {
            return verb.run(self.simulate.file, console);
        }
        self.simulate.run(console)
    }
}

// The options of a simulation.
#[derive(Args)]
struct Simulate {
    /// Cluster file
    #[arg(required = true)]
    file: Option<PathBuf>,

    #[command(flatten)]
    input_args: InputArgs,

    /// Run the services of this Compose file, and print the longest outage of each; further files
    /// override it, unless they have another stack NAME
    #[arg(long, value_name = "[NAME=]COMPOSE_FILE")]
    stack: Vec<String>,

    /// CPUs and memory of each node, such as 2/4GiB; by default, all reservations fit
    #[arg(long, value_name = "CPUS/MEMORY", requires = "stack", value_parser = node_size)]
    node_size: Option<Resources>,

    /// Let the tasks of this service fail on updated machines, as after a bad image
    #[arg(long, value_name = "SERVICE", requires = "stack")]
    failing_service: Vec<String>,

    /// Random seed for latencies and --faults; 0 simulates the cloud as the file describes it
    #[arg(long, value_name = "N", default_value_t = 0, conflicts_with = "runs")]
    seed: u64,

    /// Run this many random fault schedules on all cores, and report violated invariants
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    runs: Option<u64>,

    /// Let --runs and --faults draw 8 to 14 events of few kinds within minutes
    #[arg(long)]
    dense: bool,

    /// Try each kind of fault at each commit and request of creation, update, growth, shrinking and
    /// repair, or of the given events
    #[arg(long, conflicts_with_all = ["runs", "from", "dense", "seed", "duration"])]
    search: bool,

    /// Number of pairs of faults that --search tries after all single ones
    #[arg(long, value_name = "N", default_value_t = 5000, requires = "search", conflicts_with_all = ["runs", "seed"])]
    pairs: usize,

    /// First seed of --runs
    #[arg(long, value_name = "N", default_value_t = 1, requires = "runs")]
    from: u64,

    /// Kinds of random faults: all, none, or a list (kill,cut,…) [default: all with --runs, --dense
    /// and --search, otherwise none]
    #[arg(long, value_name = "KINDS", value_delimiter = ',', value_parser = kinds_named)]
    faults: Vec<BTreeSet<FaultKind>>,

    /// Simulate at least this much time after the cluster is ready
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    duration: Option<Duration>,

    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: Format,

    /// Also show routine events
    #[arg(long, short)]
    verbose: bool,

    #[command(flatten)]
    schedule: ScheduleFlags,
}

const EXAMPLES: &str = "\
Examples:
  kitc simulate cluster.kit --kill leader@60s                     lose the leader's machine
  kitc simulate cluster.kit --cut managers.m2@30s --update 60s    update during a network failure
  kitc simulate cluster.kit --stack app.yml --update 10s          outages of services in an update
  kitc simulate cluster.kit --runs 10000                          10,000 random fault schedules
  kitc simulate cluster.kit --seed 42 --faults all                one of them, as a timeline
  kitc simulate cluster.kit --search                              each fault at each step
  kitc simulate kill leader                                       in a running simulated cluster

Times count from the moment when the cluster is ready; `boot+20s` counts from the start of its
creation. The target of a fault is `leader`, `follower` or an address (managers.m1). A second time
is its duration: leader@60s+30s. `--help` lists all faults, and `-h` the common ones.";

/// The faults that `-h` shows. `--help` shows all.
const COMMON_FAULTS: [FaultKind; 6] = [
    FaultKind::Kill,
    FaultKind::Stop,
    FaultKind::Cut,
    FaultKind::LoseVolume,
    FaultKind::Update,
    FaultKind::Scale,
];

fn all_kinds() -> BTreeSet<FaultKind> {
    FAULTS.iter().map(|info| info.kind).collect()
}

/// Parses a word of `--faults`.
fn kinds_named(word: &str) -> Result<BTreeSet<FaultKind>, kit_simulator::FaultError> {
    Ok(match word {
        "all" => all_kinds(),
        "none" => BTreeSet::new(),
        word => BTreeSet::from([word.parse()?]),
    })
}

fn node_size(text: &str) -> Result<Resources, Expected> {
    let size = text.split_once('/').and_then(|(cpus, memory)| {
        Some(Resources::new(
            cpus.parse().ok()?,
            kit_graph::parse_bytes(memory).ok()?,
        ))
    });
    size.filter(|size| size.memory > 0 && size.nano_cpus > 0)
        .ok_or(Expected("CPUs and memory, such as 2/4GiB"))
}

/// Options for faults: one for each kind in the simulator's table.
#[derive(Default)]
struct ScheduleFlags(Vec<Fault>);

impl Args for ScheduleFlags {
    fn augment_args(command: Command) -> Command {
        FAULTS
            .iter()
            .fold(command.next_help_heading("Faults"), |command, info| {
                let value = match info.shape {
                    Shape::At => "WHO@TIME",
                    Shape::For => "WHO@TIME+TIME",
                    Shape::Everywhere => "TIME+TIME",
                    Shape::Operator => "TIME",
                };
                let default = match info.usual_duration.as_secs() {
                    0 => String::new(),
                    seconds => format!(" [default: +{seconds}s]"),
                };
                command.arg(
                    Arg::new(info.name)
                        .long(info.name)
                        .value_name(value)
                        .action(ArgAction::Append)
                        .hide_short_help(!COMMON_FAULTS.contains(&info.kind))
                        .value_parser(move |text: &str| Fault::parse(info.kind, text))
                        .help(capitalised(info.about) + &default),
                )
            })
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for ScheduleFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        // Events with the same time happen in the order of their options, so that a printed
        // schedule repeats its run.
        let mut faults = BTreeMap::new();
        for info in FAULTS {
            let positions = matches.indices_of(info.name).unwrap_or_default();
            faults.extend(
                positions.zip(
                    matches
                        .get_many::<Fault>(info.name)
                        .unwrap_or_default()
                        .cloned(),
                ),
            );
        }
        Ok(Self(faults.into_values().collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

fn capitalised(text: &str) -> String {
    let mut letters = text.chars();
    letters
        .next()
        .map(|first| first.to_uppercase().chain(letters).collect())
        .unwrap_or_default()
}

/// Fails if a command for a running cluster has an option of a simulation. clap's own check would
/// count the file and global options too.
pub(crate) fn check_options(matches: &ArgMatches) -> Result<(), clap::Error> {
    let Some(name) = matches.subcommand_name() else {
        return Ok(());
    };
    let command = Simulate::augment_args(Command::new("simulate"));
    let is_set = |option: &&Arg| {
        matches.value_source(option.get_id().as_str()) == Some(ValueSource::CommandLine)
    };
    let Some(option) = command
        .get_arguments()
        .filter(is_set)
        .find_map(Arg::get_long)
    else {
        return Ok(());
    };
    let why = format!(
        "`{}` acts on a running cluster, and takes no --{option} of a simulation\n",
        Kitc::SimulateFile(name.into())
    );
    Err(clap::Error::raw(ErrorKind::ArgumentConflict, why))
}

impl Simulate {
    /// Runs one simulation and prints it, or many with `--runs` and prints the failures.
    fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let source = self.source(console)?;
        let cluster = source.cluster()?;
        self.check_targets(&cluster)?;
        match self.runs {
            Some(runs) => {
                check_placement(&cluster)?;
                let shows_progress = console.is_interactive() && self.format == Format::Human;
                let results = self.run_on_all_cores(&source, runs, shows_progress);
                self.report(&source, &cluster, &results, &[], console)
            }
            None if self.search => self.search(&source, &cluster, console),
            None => self.show_one(&source, &cluster, console),
        }
    }

    fn kinds(&self) -> BTreeSet<FaultKind> {
        if self.faults.is_empty() && (self.runs.is_some() || self.search || self.dense) {
            return all_kinds();
        }
        self.faults.iter().flatten().copied().collect()
    }

    /// Compiles the file, and reads the stacks.
    fn source(&self, console: &mut Console) -> Result<Source, Failure> {
        let file = self
            .file
            .as_ref()
            .expect("clap requires a file or a command");
        let compiled =
            Input::new(file.clone(), self.input_args.clone()).compile_offline(console)?;
        let mut source = Source {
            command: self
                .input_args
                .command("simulate", file, &compiled.parameters),
            graph: compiled.graph,
            stack: Vec::new(),
            node_size: self.node_size,
        };
        let variables = std::env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        let read = |path: &str| std::fs::read_to_string(path);
        let stacks = parse_stacks(&self.stack, read, variables.collect()).map_err(|error| {
            let failure = Failure::new(codes::NOT_SIMULATED, error.message);
            error.help.into_iter().fold(failure, Failure::with_help)
        })?;
        source.stack = stacks.services;
        for note in &stacks.notes {
            writeln!(console.err(), "note: {}", printable_line(note))?;
        }
        for path in &self.stack {
            source
                .command
                .push_str(&format!(" --stack {}", shell_word(path)));
        }
        let mut services = source.stack.iter();
        let has_reservations = services.any(|service| service.listed.reserved != Resources::NONE);
        let has_load = |fault: &Fault| fault.kind == FaultKind::Load;
        if !has_reservations && self.schedule.0.iter().any(has_load) {
            let note =
                "--load has no effect, because no service of a --stack reserves CPUs or memory";
            writeln!(console.err(), "note: {note}")?;
        }
        if let Some(size) = self.node_size {
            let (cpus, memory) = (
                size.nano_cpus / Resources::CPU,
                kit_graph::format_bytes(size.memory),
            );
            source
                .command
                .push_str(&format!(" --node-size {cpus}/{memory}"));
        } else if has_reservations {
            let note = "all reservations fit, because the size of the nodes is unknown; add it, as in --node-size 2/4GiB";
            writeln!(console.err(), "note: {note}")?;
        }
        let mut kinds = self
            .schedule
            .0
            .iter()
            .map(|fault| fault.kind)
            .chain(self.kinds());
        if !self.failing_service.is_empty() && !kinds.any(|kind| kind == FaultKind::Update) {
            let why = "--failing-service has no effect without an update: add --update 10s";
            return Err(Failure::wrong_usage(codes::NOT_SIMULATED, why));
        }
        for name in &self.failing_service {
            let Some(service) = source
                .stack
                .iter_mut()
                .find(|service| service.listed.name == *name)
            else {
                return Err(Failure::wrong_usage(
                    codes::NOT_SIMULATED,
                    format!("the stack has no replicated or global service {name}"),
                ));
            };
            service.fails_on_new_machines = true;
            source
                .command
                .push_str(&format!(" --failing-service {}", shell_word(name)));
        }
        Ok(source)
    }

    /// Fails if the target of a fault does not exist: the cluster would seem to survive the fault.
    fn check_targets(&self, cluster: &SimulatedCluster) -> Result<(), Failure> {
        let spec = cluster.spec();
        for fault in &self.schedule.0 {
            let Some(Target::Address(address)) = &fault.target else {
                continue;
            };
            // Scaling may create a slot later. Members must be in the file.
            let scales = self
                .schedule
                .0
                .iter()
                .any(|fault| fault.kind == FaultKind::Scale);
            let may_grow = |group: &GroupSpec| scales || group.autoscale.is_some();
            let may_exist_later =
                address.slot().is_some() && spec.group_of(address).is_some_and(may_grow);
            if !spec.contains(address) && !may_exist_later {
                let first_slots = spec
                    .groups
                    .values()
                    .filter_map(|group| group.addresses().next());
                let first_slots = first_slots.filter(|address| address.slot().is_some());
                let members = spec.members.keys().take(MAX_SHOWN).cloned();
                let examples = members.chain(first_slots).join(", ");
                let text = format!("the cluster has no machine {address}");
                return Err(
                    Failure::wrong_usage(codes::NOT_SIMULATED, text).with_help(format!(
                        "use `leader`, `follower`, or an address: {examples}"
                    )),
                );
            }
        }
        Ok(())
    }

    /// Runs the faults of the options and the random ones of the seed.
    fn run_seed(
        &self,
        simulator: &Simulator,
        seed: u64,
        kinds: &BTreeSet<FaultKind>,
        timeline: bool,
    ) -> Run {
        let mut faults = self.schedule.0.clone();
        faults.extend(if self.dense {
            simulator.dense_schedule(seed, kinds)
        } else {
            simulator.schedule(seed, kinds)
        });
        simulator.run(seed, &faults, self.duration.unwrap_or_default(), timeline)
    }

    /// Returns the command that repeats a run.
    fn command_for(&self, source: &Source, run: &Run) -> String {
        let mut words = vec![source.command.clone(), format!("--seed {}", run.seed)];
        words.extend(
            self.duration
                .map(|duration| format!("--duration {}ms", duration.as_millis())),
        );
        for fault in &run.faults {
            words.push(format!(
                "--{} {}",
                fault.kind.info().name,
                shell_word(fault.argument())
            ));
        }
        words.join(" ")
    }

    fn show_one(
        &self,
        source: &Source,
        cluster: &SimulatedCluster,
        console: &mut Console,
    ) -> Result<Exit, Failure> {
        let simulator = Simulator::new(cluster.clone(), Policy::default());
        let run = self.run_seed(&simulator, self.seed, &self.kinds(), true);
        match self.format {
            Format::Human => {
                Page::new(&run, console.color_out()).show(cluster, self.verbose, console.out())?;
                if run.violation.is_some() {
                    writeln!(console.out(), "Run: {}", self.command_for(source, &run))?;
                }
            }
            Format::Json => writeln!(console.out(), "{}", json_of(&run))?,
        }
        let fits = placement_problems(&run).next().is_none();
        Ok(Exit::problem_if(run.violation.is_some() || !fits))
    }

    /// Prints the results of many runs, and the shortest schedules of the first broken ones.
    fn report(
        &self,
        source: &Source,
        cluster: &SimulatedCluster,
        results: &Results,
        coverage: &[&Coverage],
        console: &mut Console,
    ) -> Result<Exit, Failure> {
        let at_least = self.duration.unwrap_or_default();
        let reduce = |run: &Run| {
            let simulator = Simulator::new(cluster.clone(), Policy::default());
            let shortest = simulator.run(
                run.seed,
                &simulator.shortest(run, at_least),
                at_least,
                false,
            );
            Some(Finding {
                seed: run.seed,
                schedule: flags(&run.faults),
                shortest: flags(&shortest.faults),
                command: self.command_for(source, &shortest),
                breach: shortest.violation?,
            })
        };
        let findings = Vec::from_iter(results.broken.values().take(MAX_SHOWN).filter_map(reduce));
        match self.format {
            Format::Human => print_findings(&findings, results, console)?,
            Format::Json => {
                let all = serde_json::json!({
                    "runs": results.runs, "broken": results.broken.len(),
                    "coverage": coverage, "findings": findings,
                });
                writeln!(console.out(), "{all:#}")?;
            }
        }
        Ok(Exit::problem_if(!results.broken.is_empty()))
    }

    fn run_on_all_cores(&self, source: &Source, runs: u64, shows_progress: bool) -> Results {
        let (kinds, results) = (self.kinds(), Mutex::new(Results::new()));
        // Threads that share a cluster wait for each other's reference counts, so each one gets its
        // own. The caller has reported the errors.
        let simulator = || Some(Simulator::new(source.cluster().ok()?, Policy::default()));
        on_all_cores(runs, simulator, |simulator, index| {
            let seed = self.from.saturating_add(index);
            if let Some(simulator) = simulator {
                let run = self.run_seed(simulator, seed, &kinds, false);
                results
                    .lock()
                    .add(seed, run, shows_progress.then_some(runs));
            }
        });
        results.into_inner()
    }
}

/// Calls `work` for each number below `count`. Each thread has its own `state`.
fn on_all_cores<T>(count: u64, state: impl Fn() -> T + Sync, work: impl Fn(&T, u64) + Sync) {
    let next = AtomicU64::new(0);
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        for _ in (0..count).take(cores) {
            scope.spawn(|| {
                let state = state();
                while let index = next.fetch_add(1, Ordering::Relaxed)
                    && index < count
                {
                    work(&state, index);
                }
            });
        }
    });
    if std::io::stderr().is_terminal() {
        let _ = write!(std::io::stderr(), "\x1b[2K");
    }
}

/// Fails if no node fits a task: its service would seem to survive all faults.
fn check_placement(cluster: &SimulatedCluster) -> Result<(), Failure> {
    if cluster.stack().is_empty() {
        return Ok(());
    }
    let run = Simulator::new(cluster.clone(), Policy::default()).run(0, &[], Duration::ZERO, false);
    let problem = placement_problems(&run).next();
    problem.map_or(Ok(()), |problem| {
        Err(Failure::new(
            codes::NOT_SIMULATED,
            format!("no node fits {problem}"),
        ))
    })
}

/// Source of the simulated cluster.
struct Source {
    graph: Graph,
    stack: Vec<StackService>,
    node_size: Option<Resources>,
    /// Start of a command that simulates the same cluster.
    command: String,
}

impl Source {
    fn cluster(&self) -> Result<SimulatedCluster, Failure> {
        let kind = &self.graph.cluster.provider.kind;
        // Without its provider, a cluster would be simulated with the wrong kind of cloud.
        #[cfg(not(feature = "full"))]
        if kind != "sim.Provider" {
            crate::providers::PROVIDERS.definition(kind)?;
        }
        let mut cluster = SimulatedCluster::new(self.graph.clone())
            .map_err(|error| Failure::new(codes::NOT_SIMULATED, error))?;
        let provider = crate::providers::PROVIDERS.definition(kind);
        if provider.is_ok_and(|provider| !provider.has_tokens) {
            cluster = cluster.without_tokens();
        }
        if let Some(size) = self.node_size {
            cluster = cluster.with_node_size(size);
        }
        Ok(cluster.with_stack(&self.stack))
    }
}

/// Results of many runs.
struct Results {
    begun: Instant,
    runs: u64,
    virtual_time: Duration,
    faults: usize,
    /// Runs that violated an invariant, by their number.
    broken: BTreeMap<u64, Run>,
}

impl Results {
    fn new() -> Self {
        Self {
            begun: Instant::now(),
            runs: 0,
            virtual_time: Duration::ZERO,
            faults: 0,
            broken: BTreeMap::new(),
        }
    }

    /// With the `expected` number of runs, it also shows the progress. An error on standard error
    /// has nowhere to be reported.
    fn add(&mut self, number: u64, run: Run, expected: Option<u64>) {
        self.runs += 1;
        if let Some(expected) = expected.filter(|_| self.runs.is_multiple_of(PROGRESS_STEP)) {
            let (runs, failed) = (self.runs, self.broken.len());
            let _ = write!(
                std::io::stderr(),
                "\x1b[2K{runs} of {expected} runs, {failed} failed\r"
            );
        }
        self.virtual_time += run.ended_at.since_epoch();
        self.faults += run.faults.len();
        if run.violation.is_some() {
            self.broken.insert(number, run);
        }
    }
}

/// Schedule that violated an invariant.
#[derive(serde::Serialize)]
struct Finding {
    seed: u64,
    /// The violation by `shortest`.
    breach: InvariantViolation,
    schedule: Vec<String>,
    /// As few of these faults as possible that violate the same invariant.
    shortest: Vec<String>,
    /// Command that repeats `shortest`.
    command: String,
}

fn print_findings(
    findings: &[Finding],
    results: &Results,
    console: &mut Console,
) -> Result<(), Failure> {
    let out = console.out();
    for Finding {
        seed,
        breach: violation,
        command,
        ..
    } in findings
    {
        let invariant = violation.invariant;
        writeln!(
            out,
            "invariant {invariant} violated with seed {seed} after {}",
            span(violation.at.since_epoch())
        )?;
        writeln!(out, "  expected: never {}", violation.never)?;
        writeln!(out, "  found:    {}", violation.what)?;
        writeln!(
            out,
            "  help:     `{}` describes this invariant",
            Kitc::Explain(invariant.into())
        )?;
        writeln!(out, "  Run: {command}\n")?;
    }
    let broken = results.broken.len();
    if broken > findings.len() {
        writeln!(out, "… and {} more runs\n", broken - findings.len())?;
    }
    writeln!(
        out,
        "{} with {}, {:.1} hours of virtual time, in {:.1} s: {}",
        counted(results.runs as usize, "run"),
        counted(results.faults, "fault"),
        results.virtual_time.as_secs_f64() / 3600.0,
        results.begun.elapsed().as_secs_f64(),
        match broken {
            0 => "no invariant was violated, and all clusters recovered".to_owned(),
            1 => "1 run violated an invariant".to_owned(),
            many => format!("{many} runs violated an invariant"),
        }
    )?;
    Ok(())
}
