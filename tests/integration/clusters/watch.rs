//! `kitc apply FILE --watch` and edits of the file.

use std::fs::{self, File};
use std::thread::sleep;
use std::time::{Duration, Instant};

use super::{Cluster, FILE, TIMEOUT, members};

/// A cluster whose file `shop.kit` is watched.
struct Watched(Cluster);

impl Watched {
    fn new() -> Self {
        let watched = Self(Cluster::applied());
        watched.write("shop.kit", 1);
        watched.0.ok(&["apply", "shop.kit", "--yes"]);
        watched
    }

    /// Starts the watch, or starts it again.
    fn start(&mut self, options: &[&str]) {
        self.0.kill_controllers();
        let log = File::create(self.0.path("log")).expect("a file");
        let mut command = self.0.command(&["apply", "shop.kit", "--watch"]);
        command
            .args(options)
            .stdout(log.try_clone().expect("a file"));
        let child = command.stderr(log).spawn().expect("kitc starts");
        self.0.controllers.push(("all".to_owned(), child));
        self.wait_for("is up to date");
    }

    /// Writes the example with this count of workers.
    fn write(&self, name: &str, count: impl ToString) {
        let text = fs::read_to_string(FILE).expect("the example");
        let count = format!("size - size + {}", count.to_string());
        let text = text.replace("size - managers.count", &count);
        fs::write(self.0.path(name), text).expect("written");
    }

    #[track_caller]
    fn wait_for(&self, text: &str) {
        let (begun, log) = (Instant::now(), || {
            fs::read_to_string(self.0.path("log")).expect("the log")
        });
        while !log().contains(text) {
            assert!(begun.elapsed() < TIMEOUT, "no `{text}` in:\n{}", log());
            sleep(Duration::from_millis(100));
        }
    }

    fn committed_workers(&self) -> usize {
        members(&self.0.status(), "workers").count()
    }
}

#[test]
fn edit_is_only_planned_without_yes() {
    let mut watched = Watched::new();
    watched.start(&[]);
    assert!(!watched.0.ok(&["status", "shop.kit"]).contains("differs"));
    watched.write("shop.kit", 2);
    watched.wait_for("+ workers.2");
    watched.wait_for("`kitc apply shop.kit` commits this plan");
    assert_eq!(watched.committed_workers(), 1);
    let status = watched.0.run(&["status", "shop.kit"]);
    assert!(format!("{status:?}").contains("differs"), "{status:?}");
}

#[test]
fn broken_edit_changes_nothing_and_the_next_one_is_committed() {
    let mut watched = Watched::new();
    watched.start(&["--yes"]);
    watched.write("shop.kit", "unknown");
    watched.wait_for("the edit was not committed");
    assert_eq!(watched.committed_workers(), 1);
    watched.write("shop.kit", 2);
    watched.wait_for("Healthy: 5 nodes");
}

#[test]
fn stale_copy_never_undoes_a_commit() {
    let mut watched = Watched::new();
    watched.start(&["--yes"]);
    watched.write("other.kit", 3);
    watched.0.ok(&["apply", "other.kit", "--yes", "--no-wait"]);
    watched.write("shop.kit", 2);
    watched.wait_for("--watch does not commit it");
    assert_eq!(watched.committed_workers(), 3);

    watched.start(&["--yes"]);
    assert_eq!(watched.committed_workers(), 3);

    // Once the copy has caught up, its edits count again.
    watched.write("shop.kit", 3);
    watched.wait_for("has changed");
    watched.write("shop.kit", 4);
    watched.wait_for("Healthy: 7 nodes");
}

#[test]
fn restart_never_undoes_a_later_parameter() {
    let mut watched = Watched::new();
    for set in ["machine_type=medium", "machine_type=small"] {
        watched.0.ok(&["apply", "shop.kit", "--set", set, "--yes"]);
    }
    let history = watched.0.ok(&["history"]);
    watched.start(&["--yes", "--set", "machine_type=medium"]);
    watched.wait_for("--watch does not commit it");
    assert_eq!(watched.0.ok(&["history"]), history);
}

#[test]
fn edit_never_starts_a_destroyed_cluster() {
    let mut watched = Watched::new();
    watched.start(&["--yes"]);
    watched.0.ok(&["destroy", "--yes", "demo"]);
    watched.write("shop.kit", 2);
    let (_, watch) = watched.0.controllers.last_mut().expect("the watch");
    let begun = Instant::now();
    while watch.try_wait().expect("its state").is_none() {
        assert!(begun.elapsed() < TIMEOUT, "the watch does not end");
        sleep(Duration::from_millis(100));
    }
    assert_eq!(watched.0.status()["health"], "destroyed");
}
