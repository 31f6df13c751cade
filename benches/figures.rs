//! Performance benchmarks of `kitc` with limits: `cargo bench --bench figures [-- NAME]`.
//!
//! Each figure is the median of several runs of a release build. A helper process (this same
//! binary) runs the command and reports its CPU time and peak memory from `getrusage`. Exits with 1
//! if a figure exceeds its limit.
//!
//! Each run is paired with a fixed workload that measures the speed of this machine at that moment.
//! Time limits are scaled by its ratio to the speed of the reference machine.

#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a benchmark prints its table"
)]

use std::fmt::Write as _;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike as _;

mod inputs;
mod linear_fit;
mod ratios;
mod simulated_times;
mod slowdown;

use slowdown::{Slowdown, slowdown};

/// Resource usage of one run.
#[derive(Clone, Copy, Debug)]
struct Used {
    wall: Duration,
    cpu: Duration,
    bytes: u64,
    /// Hash of the command's output. The same input must give the same output.
    printed: u64,
    /// Speed of this machine during the run.
    slowdown: Slowdown,
}

/// A benchmark and its limits.
struct Figure {
    name: &'static str,
    program: String,
    arguments: Vec<String>,
    runs: usize,
    limits: Limits,
}

/// Upper limits. `None` means that the figure is only printed.
#[derive(Default)]
struct Limits {
    wall: Option<Duration>,
    cpu: Option<Duration>,
    mebibytes: Option<u64>,
}

const fn ms(count: u64) -> Option<Duration> {
    Some(Duration::from_millis(count))
}

/// Example program of kit-planner.
const PLANNER: &str = "ten_thousand";
/// First argument of a call to this binary that runs and measures a command.
const HELPER: &str = "--measure";
/// First argument of a call to this binary that exits at once, to measure the cost of a process.
const NOTHING: &str = "--nothing";

fn main() -> ExitCode {
    let mut arguments = std::env::args().skip(1).peekable();
    match arguments.peek().map(String::as_str) {
        Some(NOTHING) => ExitCode::SUCCESS,
        Some(HELPER) => helper(arguments.skip(1)),
        // cargo passes `--bench`; an argument without a dash selects figures by name.
        _ => measure_all(
            arguments
                .find(|word| !word.starts_with('-'))
                .unwrap_or_default(),
        ),
    }
}

/// Runs a command and prints its wall time in ns, CPU time in µs, peak memory in bytes, and the
/// hash of its output.
fn helper(mut arguments: impl Iterator<Item = String>) -> ExitCode {
    let Some(program) = arguments.next() else {
        return ExitCode::FAILURE;
    };
    let began = Instant::now();
    let output = Command::new(program)
        .args(arguments)
        .stdin(Stdio::null())
        .stderr(Stdio::null())
        .output();
    let wall = began.elapsed();
    let Ok(output) = output else {
        return ExitCode::FAILURE;
    };
    let mut printed = DefaultHasher::new();
    output.stdout.hash(&mut printed);
    let Ok(usage) = getrusage(UsageWho::RUSAGE_CHILDREN) else {
        return ExitCode::FAILURE;
    };
    let cpu = usage.user_time().num_microseconds() + usage.system_time().num_microseconds();
    // `ru_maxrss` is in KiB on Linux.
    println!(
        "{} {} {} {}",
        wall.as_nanos(),
        cpu,
        usage.max_rss() * 1024,
        printed.finish()
    );
    if output.status.success() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

fn run_once(program: &str, arguments: &[String]) -> Result<Used, String> {
    let slowdown = slowdown();
    let ourselves = std::env::current_exe().map_err(|error| error.to_string())?;
    let output = Command::new(ourselves)
        .args([HELPER, program])
        .args(arguments)
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .map_err(|error| error.to_string())?;
    let report = String::from_utf8_lossy(&output.stdout);
    let mut numbers = report.split_whitespace().map(str::parse::<u64>);
    match (
        output.status.success(),
        numbers.next(),
        numbers.next(),
        numbers.next(),
        numbers.next(),
    ) {
        (true, Some(Ok(wall)), Some(Ok(cpu)), Some(Ok(bytes)), Some(Ok(printed))) => Ok(Used {
            wall: Duration::from_nanos(wall),
            cpu: Duration::from_micros(cpu),
            bytes,
            printed,
            slowdown,
        }),
        _ => Err(format!(
            "{program} {}: {}",
            arguments.join(" "),
            String::from_utf8_lossy(&output.stderr)
        )),
    }
}

/// Returns the median of each value, after one run that warms the caches.
fn median(program: &str, arguments: &[String], runs: usize) -> Result<Used, String> {
    let first = run_once(program, arguments)?;
    let used = (0..runs)
        .map(|_| run_once(program, arguments))
        .collect::<Result<Vec<Used>, String>>()?;
    if used.iter().any(|one| one.printed != first.printed) {
        return Err("the output differs between runs".to_owned());
    }
    let middle = |mut all: Vec<u64>| {
        all.sort_unstable();
        all[all.len() / 2]
    };
    let nanos = |time: Duration| u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
    let cpu = middle(used.iter().map(|one| nanos(one.cpu)).collect());
    let wall = middle(used.iter().map(|one| nanos(one.wall)).collect());
    // Each run is scaled by the slowdown measured with it.
    let cpu_there = middle(
        used.iter()
            .map(|one| nanos(one.cpu.div_f64(one.slowdown.cpu)))
            .collect(),
    );
    let wall_there = middle(
        used.iter()
            .map(|one| nanos(one.wall.div_f64(one.slowdown.wall)))
            .collect(),
    );
    Ok(Used {
        slowdown: Slowdown {
            cpu: cpu as f64 / cpu_there as f64,
            wall: wall as f64 / wall_there as f64,
        },
        wall: Duration::from_nanos(wall),
        cpu: Duration::from_nanos(cpu),
        bytes: middle(used.iter().map(|one| one.bytes).collect()),
        printed: first.printed,
    })
}

/// Builds the examples of the planner, and returns the path of one. `kitc plan` would need a running
/// cluster to plan for existing machines.
fn planner(example: &str) -> Result<String, String> {
    let cargo = std::env::var("CARGO").unwrap_or_else(|_| "cargo".to_owned());
    let built = Command::new(cargo)
        .args([
            "build",
            "--release",
            "--quiet",
            "-p",
            "kit-planner",
            "--examples",
        ])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .status()
        .map_err(|error| error.to_string())?;
    if !built.success() {
        return Err(format!("the example {example} was not built"));
    }
    let examples = Path::new(env!("CARGO_BIN_EXE_kitc")).with_file_name("examples");
    Ok(examples.join(example).to_string_lossy().into_owned())
}

fn figures(directory: &Path) -> std::io::Result<Vec<Figure>> {
    let file = |name: &str, text: &str| -> std::io::Result<String> {
        let path: PathBuf = directory.join(name);
        std::fs::write(&path, text)?;
        Ok(path.to_string_lossy().into_owned())
    };
    let generated = file("generated.kit", &inputs::generated_members(10_000))?;
    let literal = file("literal.kit", &inputs::literal_members(5_000))?;
    let biggest = biggest_example()?;
    let wide = wide_example(directory)?;
    let state = directory.join("state").to_string_lossy().into_owned();
    let kitc = env!("CARGO_BIN_EXE_kitc");
    let planner = planner(PLANNER).map_err(std::io::Error::other)?;
    let of = |program: &str, name, arguments: &[&str], runs, limits| Figure {
        name,
        program: program.to_owned(),
        arguments: arguments.iter().map(|word| (*word).to_owned()).collect(),
        runs,
        limits,
    };
    let figure = |name, arguments: &[&str], runs, limits| of(kitc, name, arguments, runs, limits);
    Ok(vec![
        figure(
            "check of the example, new process",
            &["check", "examples/swarm-sim.kit"],
            101,
            Limits {
                wall: ms(3),
                ..Limits::default()
            },
        ),
        figure(
            "check of the largest example, new process",
            &["check", &biggest],
            101,
            Limits {
                wall: ms(5),
                ..Limits::default()
            },
        ),
        figure(
            "compile 10,000 members from a `for`",
            &["compile", &generated],
            11,
            Limits {
                cpu: ms(20),
                mebibytes: Some(25),
                ..Limits::default()
            },
        ),
        figure(
            "compile 5,000 literal members in 50,000 lines",
            &["compile", &literal],
            11,
            Limits {
                cpu: ms(300),
                ..Limits::default()
            },
        ),
        figure(
            "format the same file",
            &["fmt", "--check", &literal],
            11,
            Limits {
                cpu: ms(200),
                ..Limits::default()
            },
        ),
        figure(
            "plan of 10,000 new machines",
            &["plan", &wide, "--set", "size=10000", "--state-dir", &state],
            5,
            Limits {
                cpu: ms(250),
                mebibytes: Some(200),
                ..Limits::default()
            },
        ),
        of(
            &planner,
            "plan of 10,000 existing machines",
            &["10000"],
            5,
            Limits {
                cpu: ms(250),
                mebibytes: Some(200),
                ..Limits::default()
            },
        ),
        of(
            &planner,
            "the same with a tenth of them missing",
            &["10000", "10"],
            5,
            Limits {
                cpu: ms(250),
                mebibytes: Some(200),
                ..Limits::default()
            },
        ),
        figure(
            "simulation until 1,000 workers are ready",
            &["simulate", &wide, "--set", "size=1003"],
            5,
            Limits {
                cpu: ms(200),
                ..Limits::default()
            },
        ),
        figure(
            "simulation until 5,000 workers are ready",
            &["simulate", &wide, "--set", "size=5003"],
            3,
            Limits {
                cpu: ms(1000),
                ..Limits::default()
            },
        ),
        figure(
            "simulated update of 1,000 workers",
            &["simulate", &wide, "--set", "size=1003", "--update", "10s"],
            3,
            Limits {
                cpu: ms(1400),
                mebibytes: Some(88),
                ..Limits::default()
            },
        ),
        figure(
            "simulated update of 10,000 workers",
            &["simulate", &wide, "--set", "size=10003", "--update", "10s"],
            1,
            Limits::default(),
        ),
    ])
}

/// Writes the simulated example with a larger subnet, and returns its path. Its own has room for
/// 4,093 machines.
fn wide_example(directory: &Path) -> std::io::Result<String> {
    let example = std::fs::read_to_string(
        Path::new(env!("CARGO_MANIFEST_DIR")).join("examples/swarm-sim.kit"),
    )?;
    let path = directory.join("wide.kit");
    std::fs::write(&path, example.replace("172.31.16.0/20", "172.31.0.0/16"))?;
    Ok(path.to_string_lossy().into_owned())
}

/// Returns the path of the largest example, relative to the repository.
fn biggest_example() -> std::io::Result<String> {
    let mut biggest = (0, String::new());
    for entry in std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("examples"))? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.ends_with(".kit") {
            biggest = biggest.max((entry.metadata()?.len(), format!("examples/{name}")));
        }
    }
    Ok(biggest.1)
}

/// Numbers of members in the files for the scaling benchmark: 2,500 to 50,000 lines.
const SIZES: [usize; 8] = [250, 500, 1_000, 1_500, 2_000, 3_000, 4_000, 5_000];

/// Measures `check` over file sizes. Returns a chart, and whether the CPU time grows linearly.
/// Times are scaled to the reference machine.
fn over_size(directory: &Path) -> Result<(String, bool), String> {
    let mut points = Vec::new();
    for size in SIZES {
        let text = inputs::literal_members(size);
        let path = directory.join(format!("{size}.kit"));
        std::fs::write(&path, &text).map_err(|error| error.to_string())?;
        let used = median(
            env!("CARGO_BIN_EXE_kitc"),
            &["check".to_owned(), path.to_string_lossy().into_owned()],
            7,
        )?;
        points.push((
            text.lines().count() as f64,
            used.cpu.as_secs_f64() / used.slowdown.cpu * 1e3,
        ));
    }
    Ok(linear_fit::chart(&points))
}

/// Duration of the measurement of an idle controller.
const IDLE: Duration = Duration::from_secs(20);
/// CPU time during `IDLE`, which is 0.5 % of a core.
const IDLE_CPU: Option<Duration> = ms(100);

/// Measures the controller of a converged cluster while nothing changes.
fn idle(state: &Path) -> Result<Used, String> {
    let state = state.to_string_lossy().into_owned();
    let command = |arguments: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kitc"));
        command
            .args([
                "apply",
                "examples/swarm-sim.kit",
                "--yes",
                "--state-dir",
                &state,
            ])
            .args(arguments);
        command
            .current_dir(env!("CARGO_MANIFEST_DIR"))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        command
    };
    let made = command(&["--pace", "10"])
        .status()
        .map_err(|error| error.to_string())?;
    if !made.success() {
        return Err("the cluster did not converge".to_owned());
    }
    let mut controller = command(&["--watch", "--as", "managers.m1"])
        .spawn()
        .map_err(|error| error.to_string())?;
    // Excludes the start.
    std::thread::sleep(Duration::from_secs(5));
    let before = used_by(controller.id());
    std::thread::sleep(IDLE);
    let after = used_by(controller.id());
    let slowdown = slowdown();
    let ended = controller.try_wait().map_err(|error| error.to_string())?;
    let _ = controller.kill();
    let _ = controller.wait();
    match (ended, before, after) {
        (None, Some((before, _)), Some((after, bytes))) => Ok(Used {
            wall: IDLE,
            cpu: after.saturating_sub(before),
            bytes,
            printed: 0,
            slowdown,
        }),
        _ => Err("the controller exited".to_owned()),
    }
}

/// Returns the CPU time and peak memory of a running process.
fn used_by(process: u32) -> Option<(Duration, u64)> {
    // The first number of schedstat is the CPU time in nanoseconds.
    let schedule = std::fs::read_to_string(format!("/proc/{process}/schedstat")).ok()?;
    let nanos = schedule.split_whitespace().next()?.parse().ok()?;
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    let kibibytes: u64 = status
        .lines()
        .find_map(|line| line.strip_prefix("VmHWM:"))?
        .trim()
        .trim_end_matches(" kB")
        .parse()
        .ok()?;
    Some((Duration::from_nanos(nanos), kibibytes * 1024))
}

fn measure_all(wanted: String) -> ExitCode {
    if cfg!(debug_assertions) {
        eprintln!("a debug build is too slow for these limits; run `cargo bench --bench figures`");
        return ExitCode::FAILURE;
    }
    let directory = tempfile::tempdir().expect("a directory for the inputs");
    let figures = figures(directory.path()).expect("the inputs are written");
    let ourselves = std::env::current_exe()
        .expect("a path of this program")
        .to_string_lossy()
        .into_owned();
    let mut good = true;
    println!(
        "{:<50} {:>10} {:>10} {:>10}   limit x slowdown of this machine",
        "", "wall", "CPU", "memory"
    );
    match median(&ourselves, &[NOTHING.to_owned()], 101) {
        Ok(used) => println!(
            "{}",
            row("a process that does nothing", used, &Limits::default()).0
        ),
        Err(error) => println!("{error}"),
    }
    for figure in figures
        .iter()
        .filter(|figure| figure.name.contains(&wanted))
    {
        match median(&figure.program, &figure.arguments, figure.runs) {
            Ok(used) => {
                let (row, within) = row(figure.name, used, &figure.limits);
                println!("{row}");
                good &= within;
            }
            Err(error) => {
                println!("{:<50} failed: {error}", figure.name);
                good = false;
            }
        }
    }
    let wide = wide_example(directory.path()).expect("the input is written");
    good &= simulated_times::measure(&wide, &wanted);
    good &= ratios::measure(&wide, &wanted);
    let size_name = "CPU time of `check` over the file size";
    if size_name.contains(&wanted) {
        match over_size(directory.path()) {
            Ok((chart, linear)) => {
                println!("{size_name}:\n{chart}");
                good &= linear;
            }
            Err(error) => {
                println!("{size_name:<50} failed: {error}");
                good = false;
            }
        }
    }
    let idle_name = "idle controller";
    if idle_name.contains(&wanted) {
        match idle(&directory.path().join("idle")) {
            Ok(used) => {
                let (row, within) = row(
                    idle_name,
                    used,
                    &Limits {
                        cpu: IDLE_CPU,
                        mebibytes: Some(20),
                        wall: None,
                    },
                );
                println!("{row}");
                good &= within;
            }
            Err(error) => {
                println!("{idle_name:<50} failed: {error}");
                good = false;
            }
        }
    }
    if good {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

/// Formats one line of the table. Also returns whether the figure is within its limits.
fn row(name: &str, used: Used, limits: &Limits) -> (String, bool) {
    let shown = |time: Duration| format!("{:.1} ms", time.as_secs_f64() * 1e3);
    let mebibytes = used.bytes as f64 / f64::from(1 << 20);
    let mut text = format!(
        "{name:<50} {:>10} {:>10} {:>6.1} MiB  ",
        shown(used.wall),
        shown(used.cpu),
        mebibytes
    );
    let mut within = true;
    let mut limit = |shown: String, kept: bool| {
        let _ = write!(text, " {shown}{}", if kept { "" } else { " EXCEEDED" });
        within &= kept;
    };
    let times = |ratio: f64| {
        if ratio > 1.0 {
            format!(" x {ratio:.1}")
        } else {
            String::new()
        }
    };
    if let Some(most) = limits.wall {
        limit(
            format!("wall {}{}", shown(most), times(used.slowdown.wall)),
            used.wall <= most.mul_f64(used.slowdown.wall),
        );
    }
    if let Some(most) = limits.cpu {
        limit(
            format!("CPU {}{}", shown(most), times(used.slowdown.cpu)),
            used.cpu <= most.mul_f64(used.slowdown.cpu),
        );
    }
    if let Some(most) = limits.mebibytes {
        limit(format!("memory {most} MiB"), mebibytes <= most as f64);
    }
    (text, within)
}
