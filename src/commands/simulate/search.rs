//! `kitc simulate --search`: each fault at each commit and request, and then pairs of faults.

use std::collections::BTreeSet;
use std::io::Write as _;

use kit_model::Policy;
use kit_simulator::{Fault, FaultKind, SearchNode, SimulatedCluster, Simulator};
use parking_lot::Mutex;

use super::{Results, Simulate, Source, check_placement, on_all_cores};
use crate::output::formats::Format;
use crate::{Console, Exit, Failure, codes};

/// Cases of one operation that the search has run.
#[derive(serde::Serialize)]
pub(super) struct Coverage {
    operation: &'static str,
    /// Commits and requests of the run without faults.
    steps: usize,
    single_faults: usize,
    pairs: usize,
    possible_pairs: usize,
}

/// Operation under search.
struct Operation {
    coverage: Coverage,
    /// Its schedules with one fault.
    singles: Vec<Vec<Fault>>,
    /// Their nodes, once they have run.
    nodes: Vec<SearchNode>,
}

struct Search {
    simulator: Simulator,
    kinds: BTreeSet<FaultKind>,
    shows_progress: bool,
    runs: usize,
    /// Number of runs at the end, if it is known yet.
    expected: Option<usize>,
    results: Mutex<Results>,
}

impl Simulate {
    pub(super) fn search(
        &self,
        source: &Source,
        cluster: &SimulatedCluster,
        console: &mut Console,
    ) -> Result<Exit, Failure> {
        check_placement(cluster)?;
        let is_human = self.format == Format::Human;
        let mut search = Search {
            simulator: Simulator::new(cluster.clone(), Policy::default()),
            kinds: self.kinds(),
            shows_progress: is_human && console.is_interactive(),
            runs: 0,
            expected: None,
            results: Mutex::new(Results::new()),
        };
        let scenarios = match &self.schedule.0[..] {
            [] => cluster.search_scenarios(),
            events => vec![("events", events.to_vec())],
        };
        let mut operations = Vec::from_iter(
            scenarios
                .into_iter()
                .map(|(name, events)| search.prepare(name, events)),
        );
        let singles = operations.iter().map(|operation| operation.singles.len());
        let singles: usize = singles.sum();
        if singles == 0 && search.results.lock().broken.is_empty() {
            let why =
                "nothing to search: none of these kinds of faults can hit a commit or request";
            return Err(Failure::wrong_usage(codes::NOT_SIMULATED, why).with_help(
                "leave out --faults, or end the events with one that Kit acts on, such as --update 10s",
            ));
        }
        search.expected = Some(search.runs + singles + self.pairs);
        for operation in &mut operations {
            search.run_single_faults(operation);
            let Coverage {
                operation,
                steps,
                single_faults,
                ..
            } = operation.coverage;
            if is_human {
                let cases = match steps {
                    0 => "has no step of a controller to search".to_owned(),
                    1 => format!("  1 step:  all {single_faults} single faults"),
                    _ => format!("{steps:3} steps: all {single_faults} single faults"),
                };
                writeln!(console.out(), "{operation:9} {cases}")?;
                console.out().flush()?;
            }
        }
        let (pairs, possible) = search.run_pairs(&mut operations, self.pairs);
        if is_human {
            writeln!(console.out(), "{:9} {pairs} of {possible}", "pairs")?;
        }
        let coverage = Vec::from_iter(operations.iter().map(|operation| &operation.coverage));
        let results = search.results.into_inner();
        self.report(source, cluster, &results, &coverage, console)
    }
}

impl Search {
    /// Runs `events` without a further fault, which gives the steps to search.
    fn prepare(&mut self, name: &'static str, events: Vec<Fault>) -> Operation {
        let roots = self.run_all(&[events]);
        let singles = Vec::from_iter(self.cases(&roots).map(|(node, fault)| node.with(fault)));
        Operation {
            coverage: Coverage {
                operation: name,
                steps: roots.iter().map(SearchNode::moments).sum(),
                single_faults: singles.len(),
                pairs: 0,
                possible_pairs: 0,
            },
            singles,
            nodes: Vec::new(),
        }
    }

    fn run_single_faults(&mut self, operation: &mut Operation) {
        operation.nodes = self.run_all(&operation.singles);
        operation.coverage.possible_pairs = self.cases(&operation.nodes).count();
    }

    /// Runs `wanted` pairs at equal distances. Returns how many have run, and how many exist.
    fn run_pairs(&mut self, operations: &mut [Operation], wanted: usize) -> (usize, usize) {
        let all = operations.iter().map(|operation| &operation.coverage);
        let possible: usize = all.map(|coverage| coverage.possible_pairs).sum();
        let wanted = wanted.min(possible);
        self.expected = Some(self.runs + wanted);
        let (mut wanted_left, mut possible_left) = (wanted, possible);
        for Operation {
            coverage, nodes, ..
        } in operations
        {
            coverage.pairs = wanted_left * coverage.possible_pairs / possible_left.max(1);
            wanted_left -= coverage.pairs;
            possible_left -= coverage.possible_pairs;
            let distance = (coverage.possible_pairs / coverage.pairs.max(1)).max(1);
            let chosen = self.cases(nodes).step_by(distance).take(coverage.pairs);
            let pairs = Vec::from_iter(chosen.map(|(node, fault)| node.with(fault)));
            self.run_all(&pairs);
        }
        (wanted, possible)
    }

    fn cases<'a>(
        &'a self,
        nodes: &'a [SearchNode],
    ) -> impl Iterator<Item = (&'a SearchNode, Fault)> {
        nodes.iter().flat_map(|node| {
            node.next_faults(self.simulator.cluster(), &self.kinds)
                .map(move |fault| (node, fault))
        })
    }

    /// Runs the schedules on all cores, and returns their nodes in the same order.
    fn run_all(&mut self, schedules: &[Vec<Fault>]) -> Vec<SearchNode> {
        let nodes = Mutex::new(vec![None; schedules.len()]);
        let expected = self
            .expected
            .filter(|_| self.shows_progress)
            .map(|runs| runs as u64);
        on_all_cores(
            schedules.len() as u64,
            || (),
            |(), index| {
                let (node, run) =
                    SearchNode::run(&self.simulator, schedules[index as usize].clone());
                nodes.lock()[index as usize] = Some(node);
                self.results
                    .lock()
                    .add(self.runs as u64 + index, run, expected);
            },
        );
        self.runs += schedules.len();
        nodes.into_inner().into_iter().flatten().collect()
    }
}
