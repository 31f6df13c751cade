//! Tests of the supervisor, with shell scripts as units.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kit_swarm::EngineUnit as _;
use kit_system::event_log::{EventRecord, EventSink};
use rustix::process::{Pid, Signal, kill_process};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use super::supervised::Supervised;
use super::{InitSystem, Supervision, Unit, supervise};

/// Timeout of each step, including pauses between restarts.
const TIME_LIMIT: Duration = Duration::from_secs(60);

#[derive(Default)]
struct EventRecorder(Mutex<Vec<String>>);

impl EventSink for EventRecorder {
    fn event(&self, event: &EventRecord) {
        self.0.lock().unwrap().push(event.report.message.clone());
    }
}

async fn until<T>(what: &str, mut observe: impl FnMut() -> Option<T>) -> T {
    let begun = Instant::now();
    loop {
        if let Some(found) = observe() {
            return found;
        }
        assert!(
            begun.elapsed() < TIME_LIMIT,
            "no {what} within {TIME_LIMIT:?}"
        );
        sleep(Duration::from_millis(50)).await;
    }
}

/// Returns a script that writes its process ID to `file`, and a line when it is terminated.
fn script(file: &Path, then: &str) -> Vec<String> {
    let text = format!(
        "echo $$ >> {0}; trap 'echo ended >> {0}; exit 0' TERM; {then}",
        file.display()
    );
    ["sh", "-c", &text].map(str::to_owned).to_vec()
}

fn lines(file: &Path) -> Vec<String> {
    fs::read_to_string(file)
        .unwrap_or_default()
        .lines()
        .map(str::to_owned)
        .collect()
}

/// Returns the process ID in the last line. None if it is another line, or the process `not`.
fn last_process(file: &Path, not: Option<Pid>) -> Option<Pid> {
    let process = Pid::from_raw(lines(file).last()?.parse().ok()?)?;
    (Some(process) != not && runs(process)).then_some(process)
}

/// True if the process exists and is not a zombie.
fn runs(process: Pid) -> bool {
    let stat =
        fs::read_to_string(format!("/proc/{}/stat", process.as_raw_nonzero())).unwrap_or_default();
    stat.rsplit_once(')')
        .is_some_and(|(_, after_name)| !after_name.trim_start().starts_with('Z'))
}

// A single test, because processes are found by the name of their unit and its supervisor, and
// all tests share a process.
#[tokio::test]
async fn units_are_supervised_and_stopped_in_order() {
    const WAITS: &str = "while :; do sleep 0.05; done";
    let directory = tempfile::tempdir().unwrap();
    let at = |name: &str| directory.path().join(name);
    let recorded = Arc::new(EventRecorder::default());
    let (end, ended) = oneshot::channel::<()>();
    let socket = at("run/services.sock");
    // Docker's first process leaves a child process behind.
    let engine = script(
        &at("engine"),
        &format!(
            "(echo $(exec sh -c 'echo $PPID') > {}; {WAITS}) & {WAITS}",
            at("behind").display()
        ),
    );
    // The first boot fails and is repeated.
    let boot = script(
        &at("boot"),
        &format!("[ $(wc -l < {}) -gt 1 ]; exit $?", at("boot").display()),
    );
    let supervision = Supervision {
        socket: socket.clone(),
        engine,
        boot,
        address: Some("managers.m1".into()),
        events: Arc::clone(&recorded) as Arc<dyn EventSink>,
    };
    let supervised = tokio::spawn(supervise(supervision, async {
        let _ = ended.await;
    }));
    until("second boot", || {
        (lines(&at("boot")).len() == 2).then_some(())
    })
    .await;
    let init_system = Supervised::at(&socket);
    assert!(!at("engine").exists(), "the boot starts Docker");

    init_system.start().await.unwrap();
    let first = until("engine", || last_process(&at("engine"), None)).await;
    init_system.start().await.unwrap();
    let behind = until("process left behind", || last_process(&at("behind"), None)).await;
    kill_process(first, Signal::KILL).unwrap();
    let second = until("second engine", || last_process(&at("engine"), Some(first))).await;
    // Docker is restarted only after all its previous processes have ended.
    assert!(!runs(behind));
    assert_eq!(
        lines(&at("engine")),
        [first, second].map(|process| process.as_raw_nonzero().to_string())
    );

    let controller = |file: &str| Unit {
        name: "kit",
        description: "",
        command: script(&at(file), WAITS),
    };
    assert!(
        init_system
            .keep_running(&controller("replica"))
            .await
            .unwrap()
    );
    let kept = until("controller", || last_process(&at("replica"), None)).await;
    assert!(
        !init_system
            .keep_running(&controller("replica"))
            .await
            .unwrap()
    );
    assert!(
        init_system
            .keep_running(&controller("another"))
            .await
            .unwrap(),
        "a changed command restarts the unit"
    );
    assert_eq!(
        lines(&at("replica")),
        [kept.as_raw_nonzero().to_string(), "ended".to_owned()]
    );
    until("other controller", || last_process(&at("another"), None)).await;

    init_system.stop().await.unwrap();
    assert_eq!(
        lines(&at("engine")).last().map(String::as_str),
        Some("ended")
    );
    assert!(!runs(second));
    // Docker is not restarted.
    sleep(Duration::from_millis(1500)).await;
    assert_eq!(
        lines(&at("engine")).last().map(String::as_str),
        Some("ended")
    );
    init_system.start().await.unwrap();
    let third = until("third engine", || last_process(&at("engine"), Some(second))).await;

    end.send(()).unwrap();
    supervised.await.unwrap().unwrap();
    assert!(!runs(third));
    let when = |name: &str| fs::metadata(at(name)).unwrap().modified().unwrap();
    assert!(when("another") <= when("engine"), "Docker is stopped last");
    assert!(!socket.exists());
    let why = init_system.start().await.unwrap_err().to_string();
    assert!(why.contains("services.sock"), "{why}");
    let lines = recorded.0.lock().unwrap().clone();
    assert!(
        lines
            .iter()
            .any(|line| line.starts_with("boot ended: exit status: 1")),
        "{lines:?}"
    );
    assert!(
        lines
            .iter()
            .any(|line| line.contains("docker ended: signal: 9")),
        "{lines:?}"
    );
}

#[tokio::test]
async fn missing_supervisor_is_reported() {
    let nowhere = PathBuf::from("/nowhere/services.sock");
    let why = Supervised::at(&nowhere)
        .stop()
        .await
        .unwrap_err()
        .to_string();
    assert!(why.contains("/nowhere/services.sock"), "{why}");
}
