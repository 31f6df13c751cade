//! `kitc apply FILE --watch` and edits of the file.

use std::cell::Cell;
use std::fs::{self, File};
use std::thread::sleep;
use std::time::{Duration, Instant};

use super::{Cluster, FILE, TIMEOUT, members};

/// A cluster whose file `shop.kit` is watched.
struct Watched {
    cluster: Cluster,
    /// Length of the log at the last edit, in bytes. Earlier output says nothing about that edit.
    edited_at: Cell<usize>,
}

impl Watched {
    fn of(cluster: Cluster) -> Self {
        let watched = Self {
            cluster,
            edited_at: Cell::new(0),
        };
        watched.write("shop.kit", 1);
        watched
    }

    fn new() -> Self {
        let watched = Self::of(Cluster::applied());
        watched.cluster.ok(&["apply", "shop.kit", "--yes"]);
        watched
    }

    /// Starts the watch, or starts it again, and waits for its first summary.
    fn start(&mut self, options: &[&str]) {
        self.spawn(options);
        self.wait_for("is up to date (revision");
    }

    fn spawn(&mut self, options: &[&str]) {
        self.edited_at.set(0);
        self.cluster.kill_controllers();
        let log = File::create(self.cluster.path("log")).expect("a file");
        let mut command = self.cluster.command(&["apply", "shop.kit", "--watch"]);
        command
            .args(options)
            .stdout(log.try_clone().expect("a file"));
        let child = command.stderr(log).spawn().expect("kitc starts");
        self.cluster.controllers.push(("all".to_owned(), child));
    }

    /// Writes the example with this count of workers.
    fn write(&self, name: &str, count: impl ToString) {
        let text = fs::read_to_string(FILE).expect("the example");
        let count = format!("size - size + {}", count.to_string());
        let text = text.replace("size - managers.count", &count);
        self.edited_at.set(self.log().len());
        // The watch must never read half of the file.
        fs::write(self.cluster.path("new"), text).expect("written");
        fs::rename(self.cluster.path("new"), self.cluster.path(name)).expect("renamed");
    }

    fn log(&self) -> Vec<u8> {
        fs::read(self.cluster.path("log")).unwrap_or_default()
    }

    /// Waits until the watch has printed `text` after the last edit.
    #[track_caller]
    fn wait_for(&self, text: &str) {
        let (begun, log) = (Instant::now(), || {
            String::from_utf8_lossy(&self.log()[self.edited_at.get()..]).into_owned()
        });
        while !log().contains(text) {
            assert!(begun.elapsed() < TIMEOUT, "no `{text}` in:\n{}", log());
            sleep(Duration::from_millis(100));
        }
    }

    fn committed_workers(&self) -> usize {
        members(&self.cluster.status(), "workers").count()
    }
}

#[test]
fn edit_is_only_planned_without_yes() {
    let mut watched = Watched::new();
    watched.start(&[]);
    assert!(
        !watched
            .cluster
            .ok(&["status", "shop.kit"])
            .contains("differs")
    );
    watched.write("shop.kit", 2);
    watched.wait_for("+ workers.2");
    watched.wait_for("`kitc apply shop.kit` commits this plan");
    assert_eq!(watched.committed_workers(), 1);
    let status = watched.cluster.run(&["status", "shop.kit"]);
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
    watched
        .cluster
        .ok(&["apply", "other.kit", "--yes", "--no-wait"]);
    watched.write("shop.kit", 2);
    watched.wait_for("--watch does not commit it");
    assert_eq!(watched.committed_workers(), 3);

    watched.start(&["--yes"]);
    assert_eq!(watched.committed_workers(), 3);

    // Once the copy has caught up, its edits count again.
    watched.write("shop.kit", 3);
    // Only the plan shows that the watch has read this text. It prints "has changed" before that.
    watched.wait_for("Plan: no changes");
    watched.write("shop.kit", 4);
    watched.wait_for("Healthy: 7 nodes");
}

#[test]
fn restart_never_undoes_a_later_parameter() {
    let mut watched = Watched::new();
    for set in ["machine_type=medium", "machine_type=small"] {
        watched
            .cluster
            .ok(&["apply", "shop.kit", "--set", set, "--yes"]);
    }
    let history = watched.cluster.ok(&["history"]);
    watched.start(&["--yes", "--set", "machine_type=medium"]);
    watched.wait_for("--watch does not commit it");
    assert_eq!(watched.cluster.ok(&["history"]), history);
}

#[test]
fn edit_never_starts_a_destroyed_cluster() {
    let mut watched = Watched::new();
    watched.start(&["--yes"]);
    watched.cluster.ok(&["destroy", "--yes", "demo"]);
    watched.write("shop.kit", 2);
    let (_, watch) = watched.cluster.controllers.last_mut().expect("the watch");
    let begun = Instant::now();
    while watch.try_wait().expect("its state").is_none() {
        assert!(begun.elapsed() < TIMEOUT, "the watch does not end");
        sleep(Duration::from_millis(100));
    }
    assert_eq!(watched.cluster.status()["health"], "destroyed");
}

#[test]
fn edit_during_the_creation_is_committed() {
    let mut watched = Watched::of(Cluster {
        directory: tempfile::tempdir().expect("a directory"),
        controllers: Vec::new(),
    });
    watched.spawn(&["--yes", "--pace", "20"]);
    watched.wait_for("Plan: ");
    watched.write("shop.kit", 2);
    watched.wait_for("Healthy: 5 nodes");
}

#[test]
fn checkout_of_another_commit_is_no_edit() {
    let mut watched = Watched::new();
    let directory = watched.cluster.path(".");
    let git = |arguments: &str| {
        let mut git = kit_loader::Project::git(&directory);
        git.args(["-c", "user.name=Ada", "-c", "user.email=ada@example.com"]);
        git.args(arguments.split(' '))
            .env("GIT_CONFIG_GLOBAL", "/dev/null");
        assert!(
            git.output().expect("git runs").status.success(),
            "{arguments}"
        );
    };
    for arguments in [
        "init -b main",
        "add shop.kit",
        "commit -m one",
        "switch -c other",
    ] {
        git(arguments);
    }
    watched.write("shop.kit", 3);
    git("commit -am three");
    git("switch main");
    watched.start(&["--yes"]);

    git("switch other");
    watched.wait_for("Git has checked out another commit");
    assert_eq!(watched.committed_workers(), 1);

    git("switch main");
    watched.write("shop.kit", 2);
    git("commit -am two");
    watched.wait_for("Healthy: 5 nodes");
}
