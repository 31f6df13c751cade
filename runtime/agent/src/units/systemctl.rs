//! Units of a machine with systemd, through `systemctl`.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use async_trait::async_trait;
use kit_swarm::EngineUnit;
use kit_system::mounts::{bind, is_mounted};
use kit_system::{AnyError, PathError, atomic_file};

use super::systemd::{SYSTEMD, Systemd};
use super::{InitSystem, Storage, Unit, UnitError};

/// File without which systemd does not start Docker. Each reboot deletes it, and `kitc boot`
/// creates it once the volume is mounted.
const MAY_START: &str = "/run/kit/engine-may-start";

/// Maximum size of a unit file, in bytes.
const MAX_UNIT_BYTES: usize = 64 << 10;

/// Directory with a link to each enabled unit.
const WANTS: &str = "multi-user.target.wants";

/// Docker's units, with the setting that requires the file [`MAY_START`]. A connection to
/// the socket starts Docker, so both have one. If Docker is started too early, an assertion fails
/// with an error that shows the file. The socket is skipped silently, because its error would hide
/// that one.
const ENGINE_UNITS: [(&str, &str); 2] = [
    ("docker.service", "AssertPathExists"),
    ("docker.socket", "ConditionPathExists"),
];

const CONTAINERD: &str = "containerd.service";

/// The default of containerd's setting `root`: images and the layers of containers.
const CONTAINERD_DATA: &str = "/var/lib/containerd";

/// Rule of udev that runs the boot again when a disk grows, because the boot also grows its file
/// system. The kernel sets `RESIZE` since 5.11.
const RULE: &str = "# Written by Kit. Grows the file system of a volume that grew.\n\
    ACTION==\"change\", SUBSYSTEM==\"block\", ENV{RESIZE}==\"1\", RUN+=\"/bin/systemctl --no-block restart kit-boot.service\"\n";

/// File with this rule.
const RULE_FILE: &str = "/etc/udev/rules.d/90-kit.rules";

/// Names of sshd's unit: in Debian, and in other distributions.
const SSH: [&str; 2] = ["ssh.service", "sshd.service"];

/// Name of drop-in files for units of other packages.
const ADDED: &str = "kit.conf";

#[derive(Debug)]
pub(crate) struct Systemctl {
    units: PathBuf,
    rule: PathBuf,
    may_start: PathBuf,
    systemd: Systemd,
}

impl Systemctl {
    /// Returns systemd with its unit files in `units`.
    pub(crate) fn of_units(units: &Path) -> Self {
        Self {
            units: units.to_owned(),
            rule: RULE_FILE.into(),
            may_start: MAY_START.into(),
            systemd: SYSTEMD,
        }
    }

    /// True if a unit starts with the machine.
    pub(crate) fn is_enabled(&self, name: &str) -> bool {
        self.units.join(format!("{WANTS}/{name}.service")).exists()
    }

    /// Enables a unit, and reloads systemd if unit files `changed`. Returns false if it was
    /// enabled before. A reload runs all generators, which takes seconds on a slow machine;
    /// `enable` includes one.
    async fn enable(&self, name: &str, changed: bool) -> Result<bool, UnitError> {
        let is_new = !self.is_enabled(name);
        if is_new {
            self.systemd.run(&["enable", name]).await?;
        } else if changed {
            self.systemd.run(&["daemon-reload"]).await?;
        }
        Ok(is_new)
    }

    /// Like [`Self::enable`], if no other file than that of the unit may have `changed`. Systemd
    /// reads the file of an unknown unit at its first use, so that needs only its link.
    async fn enable_alone(&self, name: &str, changed: bool) -> Result<bool, UnitError> {
        let unit = format!("{name}.service");
        let has = async |property, value| {
            self.systemd
                .show(property, &unit)
                .await
                .is_ok_and(|found| found == value)
        };
        let is_linked = !self.is_enabled(name)
            && has("NeedDaemonReload", "no").await
            && has("LoadState", "loaded").await
            && symlink(self.units.join(&unit), self.units.join(WANTS).join(&unit)).is_ok();
        Ok(is_linked || self.enable(name, changed).await?)
    }

    /// Stops a unit and removes its file, with the rule of udev if that starts it.
    pub(crate) async fn remove(&self, name: &str) -> Result<(), UnitError> {
        let unit = format!("{name}.service");
        if !self.units.join(&unit).exists() {
            return Ok(());
        }
        self.systemd.run(&["disable", "--now", &unit]).await?;
        if RULE.contains(&format!(" {unit}")) {
            atomic_file::remove(&self.rule)?;
        }
        Ok(atomic_file::remove(&self.units.join(unit))?)
    }

    /// Writes a unit file. Returns false if it has this text already.
    fn write(&self, name: &str, text: &str) -> Result<bool, PathError> {
        write_config(&self.units.join(name), text)
    }
}

/// Writes a configuration file. Returns false if it has this text already.
fn write_config(path: &Path, text: &str) -> Result<bool, PathError> {
    let failed = PathError::at(path);
    let existing = atomic_file::read_limited(path, MAX_UNIT_BYTES).map_err(failed)?;
    if existing.as_deref() == Some(text.as_bytes()) {
        return Ok(false);
    }
    atomic_file::replace_config(path, text.as_bytes()).map_err(failed)?;
    Ok(true)
}

#[async_trait]
impl EngineUnit for Systemctl {
    async fn stop(&self) -> Result<(), AnyError> {
        // First, so that nothing starts Docker again.
        atomic_file::remove(&self.may_start)?;
        self.systemd.stop().await
    }

    async fn start(&self) -> Result<(), AnyError> {
        self.let_engine_start()?;
        self.systemd.start().await
    }
}

#[async_trait]
impl InitSystem for Systemctl {
    async fn keep_running(&self, unit: &Unit) -> Result<bool, UnitError> {
        let name = unit.name;
        let same = !self.write(&format!("{name}.service"), &unit_of(unit))?;
        if same && self.systemd.is_active(name).await {
            return Ok(false);
        }
        self.enable_alone(name, !same).await?;
        self.systemd
            .run(&[if same { "start" } else { "restart" }, name])
            .await?;
        Ok(true)
    }

    async fn install_boot_unit(
        &self,
        boot: &Unit,
        storage: Storage,
    ) -> Result<Option<bool>, UnitError> {
        let unit = format!("{}.service", boot.name);
        let mut changed = self.write(&unit, &unit_of_boot(boot))?;
        // Udev reads new rules by itself. On a host, the rule would kill a `setup` that grows a
        // disk.
        if storage == Storage::Host {
            atomic_file::remove(&self.rule)?;
        } else {
            write_config(&self.rule, RULE)?;
        }
        for (engine, needs) in ENGINE_UNITS
            .into_iter()
            .filter(|_| storage == Storage::Docker)
        {
            changed |= self.write(
                &format!("{engine}.d/{ADDED}"),
                &added_to_engine(needs, &self.may_start),
            )?;
        }
        changed |= match storage {
            Storage::Docker => self.enable(boot.name, changed).await?,
            Storage::Ensemble | Storage::Host => self.enable_alone(boot.name, changed).await?,
        };
        // Systemd skips a unit that it cannot load, and Docker would never start again.
        let state = self.systemd.show("LoadState", &unit).await?;
        if state != "loaded" {
            return Err(UnitError::NotLoaded { unit, state });
        }
        Ok(Some(changed))
    }

    fn let_engine_start(&self) -> Result<(), UnitError> {
        let failed = PathError::at(&self.may_start);
        atomic_file::create_parent(&self.may_start).map_err(failed)?;
        Ok(fs::write(&self.may_start, "").map_err(failed)?)
    }

    async fn move_containerd(&self, on_volume: &Path) -> Result<bool, UnitError> {
        let data = Path::new(CONTAINERD_DATA);
        let is_moved = is_mounted(data).map_err(UnitError::Mounts)?;
        // Without the unit, `setup` may still install containerd. Data in the directory then
        // belongs to another program.
        let has_unit = self.systemd.show("LoadState", CONTAINERD).await? == "loaded";
        let has_data = fs::read_dir(data).is_ok_and(|mut entries| entries.next().is_some());
        if is_moved || (has_data && !has_unit) {
            return Ok(false);
        }
        if has_unit {
            self.systemd.run(&["stop", CONTAINERD]).await?;
        }
        let moved = fs::create_dir_all(on_volume).and_then(|()| bind(on_volume, data));
        // Containerd is started even after an error, because other programs may need it.
        if has_unit {
            self.systemd.run(&["start", CONTAINERD]).await?;
        }
        moved.map_err(|error| UnitError::Mount(on_volume.to_owned(), CONTAINERD_DATA, error))?;
        Ok(true)
    }

    async fn renew_ssh(&self) -> Result<(), UnitError> {
        // A reload keeps open sessions.
        for name in SSH {
            if self.systemd.is_active(name).await {
                self.systemd.run(&["reload", name]).await?;
                break;
            }
        }
        Ok(())
    }

    async fn engine_failure(&self) -> Option<String> {
        self.systemd
            .run(&["is-failed", "--quiet", "docker.service"])
            .await
            .ok()?;
        let log = self.systemd.last_words().await;
        Some(log.unwrap_or_else(|| "its log is empty".to_owned()))
    }

    async fn is_engine_starting(&self) -> bool {
        let state = self.systemd.show("SubState", "docker.service").await;
        state.is_ok_and(|state| state.starts_with("start"))
    }

    fn is_systemd(&self) -> bool {
        true
    }

    fn engine_log(&self) -> &'static str {
        "`journalctl -u docker`"
    }
}

/// Returns the file of a unit.
fn unit_of(unit: &Unit) -> String {
    format!(
        "[Unit]\nDescription={}\nAfter=network-online.target docker.service\n\
         Wants=network-online.target\n\n[Service]\nExecStart={}\nRestart=always\nRestartSec=2\n\n\
         [Install]\nWantedBy=multi-user.target\n",
        unit.description,
        unit.command.join(" ")
    )
}

/// Returns the unit file of the boot. The boot starts Docker itself, so it must not be ordered
/// before Docker: each would wait for the other. It is no `oneshot`, because systemd before 244
/// refuses one with a restart. With `KillMode=mixed`, a stop first terminates only `kitc`, which
/// waits until a file system is complete.
fn unit_of_boot(boot: &Unit) -> String {
    format!(
        "[Unit]\nDescription={}\nAfter=network-online.target local-fs.target\nWants=network-online.target\n\
         StartLimitIntervalSec=0\n\n\
         [Service]\nType=simple\nRemainAfterExit=yes\nExecStart={}\nRestart=on-failure\nRestartSec=15\n\
         KillMode=mixed\n\n\
         [Install]\nWantedBy=multi-user.target\n",
        boot.description,
        boot.command.join(" ")
    )
}

/// Returns the drop-in file that prevents an early start of Docker.
fn added_to_engine(needs: &str, may_start: &Path) -> String {
    format!(
        "# Written by Kit. Docker starts once `kitc boot` knows that the volume is this machine\'s own: `journalctl -u kit-boot`\n\
         # says what it waits for.\n[Unit]\n{needs}={}\n",
        may_start.display()
    )
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    /// Returns a `systemctl` that records its calls.
    fn machine(directory: &Path) -> Systemctl {
        let asked = directory.join("asked");
        let wants = directory.join("units").join(WANTS);
        let text = format!(
            "#!/bin/sh\necho \"$*\" >>{}\n[ \"$1\" != enable ] || {{ mkdir -p {wants}; : >{wants}/$2.service; }}\n\
             [ \"$1\" != show ] || echo \"LoadState=$(cat {state} 2>/dev/null || echo loaded)\"\n",
            asked.display(),
            state = directory.join("load-state").display(),
            wants = wants.display()
        );
        Systemctl {
            units: directory.join("units"),
            rule: directory.join("rules/90-kit.rules"),
            may_start: directory.join("run/engine-may-start"),
            systemd: Systemd {
                systemctl: program(&directory.join("systemctl"), &text),
                journalctl: "false",
            },
        }
    }

    /// Writes a script, and returns its path.
    fn program(path: &Path, text: &str) -> &'static str {
        fs::write(path, text).unwrap();
        fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
        path.display().to_string().leak()
    }

    #[tokio::test]
    async fn failed_start_shows_reason_and_log() {
        let directory = tempfile::tempdir().unwrap();
        let mut machine = machine(directory.path());
        // What systemctl 257 and Docker 28 wrote when Docker could not create its network rules.
        let fails = "#!/bin/sh
            [ $1 = start ] || exit 0
            echo 'Job for docker.service failed because the control process exited with error code.' >&2
            echo 'See \"systemctl status docker.service\" for details.' >&2; exit 1";
        let log = "#!/bin/sh\nprintf 'level=info msg=x\nfailed to start daemon: no NAT\nlevel=info msg=y\n'";
        machine.systemd = Systemd {
            systemctl: program(&directory.path().join("fails"), fails),
            journalctl: program(&directory.path().join("log"), log),
        };
        let why = machine.start().await.unwrap_err().to_string();
        let end = "exited with error code.; Docker's log ends with: failed to start daemon: no NAT";
        assert!(why.ends_with(end), "{why}");
        assert_eq!(
            machine.engine_failure().await.unwrap(),
            "failed to start daemon: no NAT"
        );
        machine.systemd.systemctl = "false";
        assert_eq!(machine.engine_failure().await, None);
    }

    #[tokio::test]
    async fn new_unit_needs_a_reload_only_if_systemd_says_so() {
        for (answer, reloads) in [("no", false), ("yes", true)] {
            let directory = tempfile::tempdir().unwrap();
            let mut machine = machine(directory.path());
            let text = format!(
                "#!/bin/sh\ncase $3 in NeedDaemonReload) echo $3={answer} ;; *) {} \"$@\" ;; esac",
                machine.systemd.systemctl
            );
            machine.systemd.systemctl = program(&directory.path().join("answers"), &text);
            fs::create_dir_all(machine.units.join(WANTS)).unwrap();
            let unit = Unit {
                name: "kit",
                description: "Kit",
                command: vec!["kitc".to_owned()],
            };

            machine.keep_running(&unit).await.unwrap();

            assert!(machine.is_enabled("kit"));
            let calls = fs::read_to_string(directory.path().join("asked")).unwrap();
            assert_eq!(calls.contains("enable"), reloads, "{calls}");
        }
    }

    const SHOW: &str = "show -p LoadState kit-boot.service";

    #[tokio::test]
    async fn refused_boot_unit_is_reported_each_time() {
        let directory = tempfile::tempdir().unwrap();
        let systemd = machine(directory.path());
        let boot = Unit {
            name: "kit-boot",
            description: "Kit boots",
            command: vec!["/usr/local/bin/kitc".to_owned()],
        };
        for state in ["bad-setting", "error", "masked", ""] {
            fs::write(directory.path().join("load-state"), state).unwrap();
            let why = systemd
                .install_boot_unit(&boot, Storage::Docker)
                .await
                .unwrap_err()
                .to_string();
            assert!(why.contains(&format!("did not load it ({state})")), "{why}");
        }
        fs::write(directory.path().join("load-state"), "loaded").unwrap();
        assert_eq!(
            systemd
                .install_boot_unit(&boot, Storage::Docker)
                .await
                .unwrap(),
            Some(false)
        );
        // Systemd before 244 refuses a oneshot service with a restart.
        let unit = fs::read_to_string(directory.path().join("units/kit-boot.service")).unwrap();
        assert!(
            unit.contains("\nRestart=on-failure\n") && !unit.contains("oneshot"),
            "{unit}"
        );
    }

    #[tokio::test]
    async fn systemd_runs_kitc_boot_before_docker() {
        let directory = tempfile::tempdir().unwrap();
        let systemd = machine(directory.path());
        let asked = || {
            let path = directory.path().join("asked");
            let lines = fs::read_to_string(&path).unwrap_or_default();
            let _ = fs::remove_file(path);
            lines.lines().map(str::to_owned).collect::<Vec<_>>()
        };
        let boot = |file: &str| Unit {
            name: "kit-boot",
            description: "Kit boots this machine",
            command: ["/usr/local/bin/kitc", "boot", file]
                .map(str::to_owned)
                .to_vec(),
        };
        assert_eq!(
            systemd
                .install_boot_unit(&boot("/var/lib/kit/boot.json"), Storage::Docker)
                .await
                .unwrap(),
            Some(true)
        );
        assert_eq!(asked(), ["enable kit-boot", SHOW]);
        assert_eq!(
            systemd
                .install_boot_unit(&boot("/var/lib/kit/boot.json"), Storage::Docker)
                .await
                .unwrap(),
            Some(false)
        );
        assert_eq!(asked(), [SHOW]);
        // The unit file was changed by another version of kitc or by a person.
        assert_eq!(
            systemd
                .install_boot_unit(&boot("/other.json"), Storage::Docker)
                .await
                .unwrap(),
            Some(true)
        );
        assert_eq!(asked(), ["daemon-reload", SHOW]);
        fs::remove_file(
            directory
                .path()
                .join("units")
                .join(WANTS)
                .join("kit-boot.service"),
        )
        .unwrap();
        fs::remove_file(directory.path().join("units/docker.socket.d/kit.conf")).unwrap();
        assert_eq!(
            systemd
                .install_boot_unit(&boot("/other.json"), Storage::Docker)
                .await
                .unwrap(),
            Some(true)
        );
        assert_eq!(asked(), ["enable kit-boot", SHOW]);
        let may_start = directory.path().join("run/engine-may-start");
        for (unit, needs) in ENGINE_UNITS {
            let added =
                fs::read_to_string(directory.path().join(format!("units/{unit}.d/kit.conf")))
                    .unwrap();
            assert!(
                added.contains(&format!("\n{needs}={}\n", may_start.display())),
                "{added}"
            );
        }
        // The file exists from a request to start Docker until Docker is stopped.
        assert!(!may_start.exists());
        systemd.start().await.unwrap();
        assert!(may_start.exists());
        systemd.stop().await.unwrap();
        assert!(!may_start.exists());
        systemd.stop().await.unwrap();
        let stop = "stop docker.socket docker.service";
        let reset = "reset-failed docker.service docker.socket";
        assert_eq!(
            asked(),
            [reset, "start --job-mode=fail docker.service", stop, stop]
        );
    }
}
