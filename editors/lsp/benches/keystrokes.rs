//! Latency and memory benchmarks of the language server: `cargo bench -p kit-lsp --bench
//! keystrokes`.
//!
//! Measures the time from a keystroke to the diagnostics for several file sizes, the memory growth
//! after many edits, and the start of `kitc lsp` if a release build of `kitc` is in the same target
//! directory. Exits with 1 if a limit is exceeded. Limits are scaled by the speed of this machine
//! relative to the reference machine.

#![allow(clippy::print_stdout, reason = "a benchmark prints its table")]

#[path = "../tests/client/mod.rs"]
mod client;
#[path = "../../../benches/slowdown/mod.rs"]
mod slowdown;

use std::fmt::Write as _;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

use client::{Client, url};
use serde_json::json;
use slowdown::slowdown;

/// File size in lines, number of edits, and limit for the 95th percentile.
const SIZES: [(usize, usize, Duration); 2] = [
    (100, 400, Duration::from_millis(5)),
    (5_000, 300, Duration::from_millis(100)),
];

/// Interval between measurements of the machine's speed.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Number of edits in the memory benchmark.
const EDITS: usize = 10_000;
/// Maximum memory growth in bytes after the first tenth of the edits.
const GROWTH: u64 = 8 << 20;

/// Limit from process start to the first response.
const START: Duration = Duration::from_millis(30);

fn main() -> ExitCode {
    let mut failed = false;
    let here = slowdown();
    println!(
        "compared to the reference machine: {:.1} times the CPU time, {:.1} times the wall time",
        here.cpu, here.wall
    );
    for (lines, edits, limit) in SIZES {
        let (text, place) = file(lines);
        let (taken, there) = keystrokes(&text, place, edits);
        let (median, p95) = (taken[edits / 2], taken[edits * 95 / 100]);
        let what = format!(
            "{lines} lines, p95 scaled to the reference machine (measured: p95 {p95:.1?}, median {median:.1?})"
        );
        failed |= report(&what, there[edits * 95 / 100], limit);
    }
    let grown = memory();
    let is_over = grown > GROWTH;
    println!(
        "{} memory after {EDITS} edits: +{} KiB",
        if is_over { "OVER" } else { "fine" },
        grown >> 10
    );
    failed |= is_over;
    match beside() {
        Some(kitc) => {
            let mut times: Vec<Duration> = (0..20).map(|_| start(&kitc)).collect();
            times.sort();
            failed |= report(
                "start to first answer, median of 20",
                times[10],
                START.mul_f64(slowed()),
            );
        }
        None => println!("skipped: start of kitc lsp (no release build of kitc found)"),
    }
    if failed {
        ExitCode::FAILURE
    } else {
        ExitCode::SUCCESS
    }
}

/// Wall time factor of this machine relative to the reference machine: the median of several
/// measurements.
fn slowed() -> f64 {
    let mut seen: Vec<f64> = (0..9).map(|_| slowdown().wall).collect();
    seen.sort_by(f64::total_cmp);
    seen[seen.len() / 2]
}

fn report(what: &str, took: Duration, limit: Duration) -> bool {
    let is_over = took > limit;
    println!(
        "{} {what}: {took:.1?} (at most {limit:.0?})",
        if is_over { "OVER" } else { "fine" }
    );
    is_over
}

/// Generates a file with `lines` lines. Also returns the line number and column of the end of a
/// name in the middle.
fn file(lines: usize) -> (String, (usize, usize)) {
    let mut text = String::from(
        "use std/sim\nuse std/swarm\n\nparam size: int = 5\n\ncluster {\n  name     = \"demo\"\n  provider = sim.Provider {}\n  \
         leader   = managers\n}\n\nresource net = sim.Network { cidr = 10.0.0.0/8, subnet = 10.0.0.0/16 }\n\n\
         let node = sim.Machine { image = \"a\", network = net }\n\ngroup managers: swarm.Manager {\n  machine = node\n",
    );
    for member in 1..=3 {
        let _ = writeln!(
            text,
            "  member m{member} {{ ip = 10.0.0.1{member}, volume = {{ size = 20GiB }} }}"
        );
    }
    text.push_str("}\n\n");
    let mut number = 0;
    let mut broken_at = None;
    let mut count = text.matches('\n').count();
    while count < lines {
        if count >= lines / 2 && broken_at.is_none() {
            // `let total_N = size + N`: the end of `size`.
            broken_at = Some((count + 1, format!("let total_{number} = size").len()));
        }
        let _ = write!(
            text,
            "## Group {number} of them.\nlet total_{number} = size + {number}\nlet info_{number} = {{\n  a = total_{number} * 2\n  \
             b = \"x-${{total_{number}}}\"\n}}\n\ngroup g{number}: swarm.Worker {{\n  machine = node\n  \
             count   = if info_{number}.a > 3 then 1 else 2\n}}\n\n"
        );
        count += 12;
        number += 1;
    }
    (text, broken_at.unwrap_or((0, 0)))
}

/// Times from an edit to the new diagnostics, sorted: as measured, and scaled to the reference
/// machine. The machine's speed is measured between the edits, because it changes within a second
/// if other processes are running.
fn keystrokes(
    text: &str,
    (line, column): (usize, usize),
    edits: usize,
) -> (Vec<Duration>, Vec<Duration>) {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("one.kit");
    let mut client = Client::start(&[directory.path()], &directory.path().join("pages"));
    client.open(&path, text);
    client.settle();
    let (mut taken, mut there) = (Vec::with_capacity(edits), Vec::with_capacity(edits));
    let mut before = slowdown().wall;
    while taken.len() < edits {
        let first = taken.len();
        let began = Instant::now();
        while taken.len() < edits && began.elapsed() < POLL_INTERVAL {
            let pressed = Instant::now();
            edit(&mut client, &path, taken.len(), line, column);
            client.next_diagnostics(&url(&path));
            taken.push(pressed.elapsed());
        }
        let after = slowdown().wall;
        let slowed = f64::midpoint(before, after);
        there.extend(taken[first..].iter().map(|time| time.div_f64(slowed)));
        before = after;
    }
    client.end();
    taken.sort();
    there.sort();
    (taken, there)
}

/// Appends a letter to a name, or removes it again, so that each edit changes the diagnostics.
fn edit(client: &mut Client, path: &Path, version: usize, line: usize, column: usize) {
    let place = |character: usize| json!({ "line": line, "character": character });
    let (end, text) = if version.is_multiple_of(2) {
        (column, "x")
    } else {
        (column + 1, "")
    };
    let version = i32::try_from(version).expect("few edits") + 2;
    client.change(
        path,
        version,
        json!([{ "range": { "start": place(column), "end": place(end) }, "text": text }]),
    );
}

/// Memory growth between the first tenth of the edits and the last.
fn memory() -> u64 {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("one.kit");
    let (text, (line, column)) = file(500);
    let mut client = Client::start(&[directory.path()], &directory.path().join("pages"));
    client.open(&path, &text);
    client.settle();
    let mut early = 0;
    for version in 0..EDITS {
        edit(&mut client, &path, version, line, column);
        client.next_diagnostics(&url(&path));
        if version == EDITS / 10 {
            early = resident();
        }
    }
    client.end();
    resident().saturating_sub(early)
}

/// Resident memory of this process in bytes.
fn resident() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kilobytes = line
        .and_then(|line| line.split_whitespace().next())
        .and_then(|number| number.parse::<u64>().ok());
    kilobytes.unwrap_or(0) << 10
}

fn beside() -> Option<PathBuf> {
    let own = std::env::current_exe().ok()?;
    let kitc = own.parent()?.parent()?.join("kitc");
    kitc.is_file().then_some(kitc)
}

/// Time from starting the process to its response to `initialize`.
fn start(kitc: &Path) -> Duration {
    let body =
        json!({ "jsonrpc": "2.0", "id": 1, "method": "initialize", "params": { "capabilities": {} } }).to_string();
    let began = Instant::now();
    let mut server = Command::new(kitc)
        .arg("lsp")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .expect("kitc starts");
    let mut input = server.stdin.take().expect("a pipe");
    write!(input, "Content-Length: {}\r\n\r\n{body}", body.len()).expect("the server reads");
    let mut output = BufReader::new(server.stdout.take().expect("a pipe"));
    let mut length = 0;
    loop {
        let mut line = String::new();
        output.read_line(&mut line).expect("the server answers");
        if let Some(number) = line.trim().strip_prefix("Content-Length: ") {
            length = number.parse().expect("a number");
        }
        if line.trim().is_empty() {
            break;
        }
    }
    let mut answer = vec![0; length];
    output.read_exact(&mut answer).expect("the whole answer");
    let took = began.elapsed();
    drop(input);
    server.wait().expect("kitc ends");
    took
}
