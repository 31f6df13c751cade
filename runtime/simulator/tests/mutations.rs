//! Mutations of the planner (`mutations.md`): the simulator reports each one as a broken invariant.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    clippy::print_stdout,
    reason = "builds mutated copies of the planner"
)]

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use kit_graph::{Member, Population, Properties};
use kit_model::{Policy, ServiceMode};
use kit_simulator::{FAULTS, Fault, INVARIANTS, Run, SimulatedCluster, Simulator, TimelineActor};

use crate::clusters::{Shapes as _, service};

const TABLE: &str = include_str!("mutations.md");

/// Names of the mutations to check, separated by spaces. All by default.
const NAMES: &str = "MUTATIONS";

/// Set in the mutated copy: the name of its mutation.
const MUTATED: &str = "KIT_MUTATION";

/// Number of seeds that are tried for one mutation. Most need fewer than twenty.
const MAX_SEEDS: u64 = 600;

/// Managers and workers of the clusters for random schedules.
const SHAPES: [(u32, u32); 5] = [(3, 1), (5, 0), (3, 4), (5, 6), (3, 0)];

#[derive(Default)]
struct Mutation {
    name: &'static str,
    invariants: Vec<&'static str>,
    /// Cluster and faults that show the mistake, if random schedules rarely do.
    schedule: Option<&'static str>,
    /// Arguments of `cargo test` for a test that must fail instead.
    test: Option<&'static str>,
    edits: Vec<Edit>,
}

#[derive(Default)]
struct Edit {
    file: &'static str,
    from: String,
    to: String,
}

fn mutations() -> Vec<Mutation> {
    let mut mutations: Vec<Mutation> = Vec::new();
    let mut is_diff = false;
    let mut file = "";
    for line in TABLE.lines() {
        if let Some((name, invariants)) = line
            .strip_prefix("## ")
            .and_then(|title| title.split_once(": "))
        {
            let invariants = invariants.split_whitespace().collect();
            mutations.push(Mutation {
                name,
                invariants,
                ..Mutation::default()
            });
        }
        let Some(mutation) = mutations.last_mut() else {
            continue;
        };
        if line.starts_with("```") {
            is_diff = line == "```diff";
        } else if let Some(schedule) = line.strip_prefix("Schedule: ") {
            mutation.schedule = Some(schedule);
        } else if let Some(test) = line.strip_prefix("Test: ") {
            mutation.test = Some(test);
        } else if let Some(path) = line.strip_prefix("--- ").filter(|_| is_diff) {
            file = path;
        } else if is_diff {
            let (sign, text) = line.split_at(1);
            if sign == "-"
                && mutation
                    .edits
                    .last()
                    .is_none_or(|edit| edit.file != file || !edit.to.is_empty())
            {
                mutation.edits.push(Edit {
                    file,
                    ..Edit::default()
                });
            }
            let edit = mutation.edits.last_mut().expect("a line to replace");
            let side = if sign == "-" {
                &mut edit.from
            } else {
                &mut edit.to
            };
            side.push_str(text);
            side.push('\n');
        }
    }
    mutations
}

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

#[test]
fn mutations_match_the_source_once() {
    let names: Vec<&str> = mutations().iter().map(|mutation| mutation.name).collect();
    assert!(names.len() >= 45, "{names:?}");
    for mutation in mutations() {
        let name = mutation.name;
        assert_eq!(
            names.iter().filter(|other| **other == name).count(),
            1,
            "{name} occurs twice"
        );
        assert!(
            !mutation.invariants.is_empty() && !mutation.edits.is_empty(),
            "{name}"
        );
        for invariant in &mutation.invariants {
            assert!(
                INVARIANTS.iter().any(|known| known.name == *invariant),
                "{name}: {invariant}"
            );
        }
        if let Some(schedule) = mutation.schedule {
            scheduled(schedule);
        }
        for edit in mutation.edits {
            let source = fs::read_to_string(repository().join(edit.file)).expect(edit.file);
            let count = source.matches(&format!("\n{}", edit.from)).count();
            assert_eq!(
                count, 1,
                "{name}: occurrences in {} of\n{}",
                edit.file, edit.from
            );
        }
    }
}

#[test]
fn each_rule_of_the_gate_has_a_mutation_and_a_row_in_the_architecture() {
    let read = |path| fs::read_to_string(repository().join(path)).expect(path);
    let (gate, page) = (
        read("runtime/planner/src/gate.rs"),
        read("docs/contributing/architecture.md"),
    );
    let rows =
        |table| str::lines(table).map_while(|row| Some((row, row.trim().split_once(':')?.0)));
    let rules = Vec::from_iter(gate.split(" rules! {\n").skip(1).flat_map(rows));
    assert!(!rules.is_empty());
    for (row, rule) in rules {
        assert!(
            TABLE.contains(&format!("\n-{row}\n```")),
            "no mutation removes {rule}"
        );
        assert!(
            page.contains(&format!("| `{rule}` |")),
            "the architecture lacks {rule}"
        );
    }
}

#[test]
#[ignore = "builds the simulator once for each mutation"]
fn mutations_break_their_invariants() {
    if let Ok(name) = std::env::var(MUTATED) {
        let mutation = mutations()
            .into_iter()
            .find(|mutation| mutation.name == name)
            .expect("a known mutation");
        return find_breach(&mutation);
    }
    let names = std::env::var(NAMES).unwrap_or_default();
    let chosen: Vec<&str> = names.split_whitespace().collect();
    let mutations: Vec<Mutation> = mutations()
        .into_iter()
        .filter(|it| chosen.is_empty() || chosen.contains(&it.name))
        .collect();
    assert!(mutations.len() >= chosen.len(), "no such mutation: {names}");
    let copy = Path::new(env!("CARGO_TARGET_TMPDIR")).join("mutations");
    copy_sources(&copy);
    let missed: Vec<&str> = mutations
        .iter()
        .filter(|it| !is_caught(it, &copy))
        .map(|it| it.name)
        .collect();
    assert!(
        missed.is_empty(),
        "no invariant was reported for {missed:?}"
    );
}

/// Copies the sources with their modification times, so that later builds are incremental.
fn copy_sources(copy: &Path) {
    let _first_run = fs::remove_dir_all(copy.join("source"));
    fs::create_dir_all(copy.join("source")).expect("a folder for the copy");
    let script = "git ls-files -z --cached --others --exclude-standard \
                  | tar -c --null -T - --ignore-failed-read 2>/dev/null | tar -x -C \"$1\"";
    let source = copy.join("source");
    let status = Command::new("sh")
        .args(["-c", script, "sh"])
        .arg(&source)
        .current_dir(repository())
        .status();
    assert!(
        status.expect("sh").success(),
        "cannot copy the sources to {}",
        source.display()
    );
}

/// Builds and runs a mutated copy. Returns true if it reports one of the invariants, for a seed
/// that breaks nothing here.
fn is_caught(mutation: &Mutation, copy: &Path) -> bool {
    let originals: Vec<(PathBuf, String)> = mutation
        .edits
        .iter()
        .map(|edit| {
            let path = copy.join("source").join(edit.file);
            let source = fs::read_to_string(&path).expect(edit.file);
            let mutated =
                source.replacen(&format!("\n{}", edit.from), &format!("\n{}", edit.to), 1);
            fs::write(&path, mutated).expect(edit.file);
            (path, source)
        })
        .collect();
    let (package, test) = match mutation.test {
        Some(test) if test.starts_with("--test simulator") => ("kit-simulator", test),
        Some(test) => ("kit-planner", test),
        None => (
            "kit-simulator",
            "--test simulator mutations_break -- --ignored --nocapture",
        ),
    };
    let output = Command::new(env!("CARGO"))
        .args([
            "test",
            "--locked",
            "--config=profile.dev.debug=false",
            "-p",
            package,
        ])
        .args(test.split(' '))
        .env("CARGO_INCREMENTAL", "1")
        .env(MUTATED, mutation.name)
        .env("CARGO_TARGET_DIR", copy.join("target"))
        .current_dir(copy.join("source"))
        .output()
        .expect("cargo");
    for (path, source) in originals.iter().rev() {
        fs::write(path, source).expect("the original source");
    }
    let found = String::from_utf8_lossy(&output.stdout);
    if mutation.test.is_some() && found.contains("test result: FAILED") {
        println!("{:36} {test} failed", mutation.name);
        return true;
    }
    let Some((seed, violation)) = found
        .lines()
        .find_map(|line| line.strip_prefix("breach ")?.split_once(' '))
    else {
        println!(
            "{:36} missed\n{found}{}",
            mutation.name,
            String::from_utf8_lossy(&output.stderr)
        );
        return false;
    };
    println!("{:36} seed {seed:4} {violation}", mutation.name);
    let unmutated = run(mutation, &clusters(mutation), seed.parse().expect("a seed"));
    assert_eq!(
        unmutated.violation, None,
        "{} seed {seed} without the mutation",
        mutation.name
    );
    true
}

/// Prints the first breach of an invariant that the mutation must break.
fn find_breach(mutation: &Mutation) {
    let clusters = clusters(mutation);
    for seed in 1..=MAX_SEEDS {
        let run = run(mutation, &clusters, seed);
        // One event may break several invariants.
        let others = run.lines.iter().filter_map(|line| match line.who {
            TimelineActor::Invariant(name) => Some((name, &line.what)),
            _ => None,
        });
        let first = run.violation.iter().map(|it| (it.invariant, &it.what));
        let mut breaches = first.chain(others);
        if let Some((name, what)) = breaches.find(|(name, _)| mutation.invariants.contains(name)) {
            println!("breach {seed} {name}: {what}");
            return;
        }
    }
}

/// Returns the clusters that the seeds take turns with.
fn clusters(mutation: &Mutation) -> Vec<Simulator> {
    let clusters = match mutation.schedule {
        Some(schedule) => vec![scheduled(schedule).0],
        None => SHAPES
            .map(|(managers, workers)| of_size(managers, workers))
            .to_vec(),
    };
    clusters
        .into_iter()
        // The times of the schedules were chosen for this order. `creation.rs` tests the other one.
        .map(|cluster| Simulator::new(cluster.in_two_boots(), Policy::default()))
        .collect()
}

fn run(mutation: &Mutation, clusters: &[Simulator], seed: u64) -> Run {
    let cluster = &clusters[usize::try_from(seed).expect("a seed") % clusters.len()];
    let faults = match mutation.schedule {
        Some(schedule) => scheduled(schedule).1,
        None => cluster.schedule(seed, &FAULTS.iter().map(|info| info.kind).collect()),
    };
    cluster.run(seed, &faults, Duration::ZERO, true)
}

fn of_size(managers: u32, workers: u32) -> SimulatedCluster {
    SimulatedCluster::of_size(managers, workers).expect("a cluster")
}

/// Parses `3 managers, 4 workers, --kill managers.m1@30s`. Instead of workers, it may have `5
/// members of an ensemble`, or `2 workers on hosts`.
fn scheduled(text: &str) -> (SimulatedCluster, Vec<Fault>) {
    let mut parts = text.splitn(3, ", ");
    let mut part = || parts.next().expect(text);
    let number = |part: &str| {
        part.split(' ')
            .next()
            .and_then(|number| number.parse().ok())
            .expect(text)
    };
    let (managers, workers, flags) = (number(part()), part(), part());
    let cluster = match workers.ends_with("members of an ensemble") {
        true => of_size(managers, 0)
            .with_service(number(workers))
            .expect(text),
        false if workers.ends_with("on hosts") => {
            SimulatedCluster::of_hosts(managers, number(workers)).expect(text)
        }
        false if workers.ends_with("with a stack") => {
            let mut web = service("web", ServiceMode::Replicated(number(workers)), &[]);
            web.start_time = Duration::from_secs(40);
            web.listed.budget_label = Some("1".to_owned());
            of_size(managers, number(workers)).with_stack(&[web])
        }
        false if workers.ends_with("with a floating IP") => {
            crate::traffic::with_floating_ip(number(workers), workers.contains("members"))
        }
        false if workers.ends_with("with a load balancer") => {
            crate::traffic::with_load_balancer(number(workers))
        }
        false if workers.ends_with("with volumes") => of_size(managers, 0)
            .with_databases(number(workers))
            .expect(text),
        false => of_size(managers, number(workers)),
    };
    let cluster = if workers.ends_with("with IP addresses") {
        with_ip_addresses(&cluster)
    } else {
        cluster
    };
    let words: Vec<&str> = flags.split_whitespace().collect();
    let fault = |pair: &[&str]| {
        Fault::parse(
            pair[0].trim_start_matches("--").parse().expect(text),
            pair[1],
        )
    };
    (
        cluster,
        words
            .chunks(2)
            .map(|pair| fault(pair).expect(text))
            .collect(),
    )
}

/// Gives each worker a fixed IP address.
fn with_ip_addresses(cluster: &SimulatedCluster) -> SimulatedCluster {
    let mut graph = cluster.graph().clone();
    for group in &mut graph.groups {
        if let Population::Count(count) = group.population {
            let member = |n| Member {
                id: format!("w{n}"),
                ip: format!("10.0.16.{}", 200 + n).parse().ok(),
                volume: None,
                machine: Properties::new(),
            };
            group.population = Population::Members((1..=count).map(member).collect());
        }
    }
    graph.hash = graph.content_hash();
    SimulatedCluster::new(graph).expect("a cluster")
}
