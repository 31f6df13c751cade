//! `kitc simulate --search`: each fault at each commit and request, and then pairs of faults.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use kit_model::Policy;
use kit_simulator::{Fault, FaultKind, SearchNode, SimulatedCluster, Simulator};
use parking_lot::Mutex;

use super::{Finding, Results, Simulate, Source, check_placement, print_findings, redraw};
use crate::output::formats::Format;
use crate::{Console, Exit, Failure};

/// Number of cases between two updates of the progress line.
const PROGRESS_STEP: usize = 20;

/// Cases of one operation that the search has run.
#[derive(serde::Serialize)]
struct Coverage {
    operation: &'static str,
    /// Commits and requests of the run without faults.
    steps: usize,
    single_faults: usize,
    pairs: usize,
    possible_pairs: usize,
}

struct Search {
    simulator: Simulator,
    kinds: BTreeSet<FaultKind>,
    shows_progress: bool,
    runs: usize,
    results: Mutex<Results>,
}

impl Simulate {
    pub(super) fn search(
        &self,
        source: &Source,
        cluster: &SimulatedCluster,
        console: &mut Console,
    ) -> Result<Exit, Failure> {
        self.check_targets(cluster)?;
        check_placement(cluster)?;
        let (begun, is_human) = (Instant::now(), self.format == Format::Human);
        let mut search = Search {
            simulator: Simulator::new(cluster.clone(), Policy::default()),
            kinds: self.kinds(),
            shows_progress: is_human && console.is_interactive(),
            runs: 0,
            results: Mutex::default(),
        };
        let scenarios = match &self.schedule.0[..] {
            [] => cluster.search_scenarios(),
            events => vec![("events", events.to_vec())],
        };
        let (mut covered, mut pairs_left) = (Vec::new(), self.pairs);
        for (index, (operation, events)) in scenarios.iter().enumerate() {
            let coverage = search.cover(
                operation,
                events,
                pairs_left.div_ceil(scenarios.len() - index),
            );
            let Coverage {
                steps,
                single_faults,
                pairs,
                possible_pairs,
                ..
            } = coverage;
            pairs_left -= pairs;
            if is_human && steps == 0 {
                writeln!(
                    console.out(),
                    "{operation:9} has no step of a controller to search"
                )?;
            } else if is_human {
                writeln!(
                    console.out(),
                    "{operation:9} {steps:3} steps: all {single_faults} single faults, {pairs} of {possible_pairs} pairs"
                )?;
                console.out().flush()?;
            }
            covered.push(coverage);
        }
        let (runs, results) = (search.runs as u64, search.results.into_inner());
        let findings = self.findings(
            source,
            std::slice::from_ref(cluster),
            results.broken.values(),
        );
        if is_human {
            print_findings(&findings, &results, runs, begun.elapsed(), console)?;
        } else {
            let findings = Vec::from_iter(findings.iter().map(Finding::to_json));
            let all = serde_json::json!({
                "runs": runs, "broken": results.broken.len(),
                "coverage": covered, "findings": findings,
            });
            writeln!(console.out(), "{all:#}")?;
        }
        Ok(Exit::problem_if(!results.broken.is_empty()))
    }
}

impl Search {
    /// Runs all single faults during `events`, and at most `max_pairs` pairs at equal distances.
    fn cover(&mut self, operation: &'static str, events: &[Fault], max_pairs: usize) -> Coverage {
        let roots = self.run_all(operation, &[events.to_vec()]);
        let singles = Vec::from_iter(self.cases(&roots).map(|(node, fault)| node.with(fault)));
        let nodes = self.run_all(&format!("{operation}, single faults"), &singles);
        let possible_pairs = self.cases(&nodes).count();
        let chosen = self
            .cases(&nodes)
            .step_by((possible_pairs / max_pairs.max(1)).max(1))
            .take(max_pairs);
        let pairs = Vec::from_iter(chosen.map(|(node, fault)| node.with(fault)));
        self.run_all(&format!("{operation}, pairs"), &pairs);
        Coverage {
            operation,
            steps: roots.iter().map(SearchNode::moments).sum(),
            single_faults: singles.len(),
            pairs: pairs.len(),
            possible_pairs,
        }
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
    fn run_all(&mut self, title: &str, schedules: &[Vec<Fault>]) -> Vec<SearchNode> {
        let (next, nodes) = (AtomicUsize::new(0), Mutex::new(vec![None; schedules.len()]));
        let work = || {
            while let index = next.fetch_add(1, Ordering::Relaxed)
                && let Some(schedule) = schedules.get(index)
            {
                let (node, run) = SearchNode::run(&self.simulator, schedule.clone());
                nodes.lock()[index] = Some(node);
                let mut results = self.results.lock();
                results.add((self.runs + index) as u64, run);
                if self.shows_progress && index.is_multiple_of(PROGRESS_STEP) {
                    redraw(&format!(
                        "{title}: {index} of {}, {} failed",
                        schedules.len(),
                        results.broken.len()
                    ));
                }
            }
        };
        std::thread::scope(|scope| {
            for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
                scope.spawn(work);
            }
        });
        if self.shows_progress {
            redraw("");
        }
        self.runs += schedules.len();
        nodes.into_inner().into_iter().flatten().collect()
    }
}
