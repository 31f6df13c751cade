//! Services of a machine with systemd, through `systemctl`.

use std::fs;
use std::path::{Path, PathBuf};

use async_trait::async_trait;
use kit_swarm::{EngineService, EngineServiceError, ServiceCommands, run_command};
use kit_system::atomic_file::if_exists;
use kit_system::mounts::{bind, is_mounted};
use kit_system::{PathError, atomic_file};

use super::{Service, ServiceError, Services, Storage};

const SYSTEMCTL: &str = "systemctl";

/// Maximum size of a unit file, in bytes.
const MAX_UNIT_BYTES: usize = 64 << 10;

/// Directory with a link to each enabled unit.
const WANTS: &str = "multi-user.target.wants";

/// Docker's units, with the setting that requires the file [`super::MAY_START`]. A connection to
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

/// Name of the file with this rule.
const RULE_FILE: &str = "90-kit.rules";

/// Names of sshd's unit: in Debian, and in other distributions.
const SSH: [&str; 2] = ["ssh.service", "sshd.service"];

/// Name of drop-in files for units of other packages.
const ADDED: &str = "kit.conf";

#[derive(Debug)]
pub(super) struct Systemctl {
    units: PathBuf,
    /// Directory of udev's rules.
    rules: PathBuf,
    may_start: PathBuf,
    engine: ServiceCommands,
    program: &'static str,
}

impl Systemctl {
    /// Returns systemd with its unit files in `units`. It starts Docker only if the file
    /// `may_start` exists.
    pub(super) fn of_units(units: &Path, rules: &Path, may_start: &Path) -> Self {
        let engine = ServiceCommands::of_systemd();
        Self {
            units: units.to_owned(),
            rules: rules.to_owned(),
            may_start: may_start.to_owned(),
            engine,
            program: SYSTEMCTL,
        }
    }

    async fn run(&self, verb: &str, words: &[&str]) -> Result<(), ServiceError> {
        self.output_of(verb, words).await.map(|_| ())
    }

    /// Runs `systemctl VERB WORDS...` and returns its output.
    async fn output_of(&self, verb: &str, words: &[&str]) -> Result<String, ServiceError> {
        Ok(run_command(&[&[self.program, verb], words].concat()).await?)
    }

    /// Enables a service, and reloads systemd if unit files `changed`. Returns false if it was
    /// enabled before. A reload runs all generators, which takes seconds on a slow machine;
    /// `enable` includes one.
    async fn enable(&self, name: &str, changed: bool) -> Result<bool, ServiceError> {
        let is_new = !self
            .units
            .join(WANTS)
            .join(format!("{name}.service"))
            .exists();
        if is_new {
            self.run("enable", &[name]).await?;
        } else if changed {
            self.run("daemon-reload", &[]).await?;
        }
        Ok(is_new)
    }

    /// Stops a service and removes its unit, with the rule of udev if that starts it.
    pub(super) async fn remove(&self, name: &str) -> Result<(), ServiceError> {
        let unit = format!("{name}.service");
        if !self.units.join(&unit).exists() {
            return Ok(());
        }
        self.run("disable", &["--now", &unit]).await?;
        let rule = RULE
            .contains(&format!(" {unit}"))
            .then(|| self.rules.join(RULE_FILE));
        rule.into_iter()
            .chain([self.units.join(unit)])
            .try_for_each(|path| atomic_file::remove(&path))?;
        Ok(())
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
impl EngineService for Systemctl {
    async fn stop(&self) -> Result<(), EngineServiceError> {
        // First, so that nothing starts Docker again.
        if_exists(fs::remove_file(&self.may_start))
            .map_err(PathError::at(&self.may_start))
            .map_err(ServiceError::File)?;
        self.engine.stop().await
    }

    async fn start(&self) -> Result<(), EngineServiceError> {
        self.let_engine_start()?;
        self.engine.start().await
    }

    async fn failure(&self) -> Option<String> {
        self.engine.failure().await
    }

    async fn is_starting(&self) -> bool {
        self.engine.is_starting().await
    }
}

#[async_trait]
impl Services for Systemctl {
    async fn keep_running(&self, service: &Service) -> Result<bool, ServiceError> {
        let name = service.name;
        let same = !self.write(&format!("{name}.service"), &unit_of(service))?;
        if same && self.run("is-active", &[name]).await.is_ok() {
            return Ok(false);
        }
        self.enable(name, !same).await?;
        self.run(if same { "start" } else { "restart" }, &[name])
            .await?;
        Ok(true)
    }

    async fn install_boot_service(
        &self,
        boot: &Service,
        storage: Storage,
    ) -> Result<Option<bool>, ServiceError> {
        let unit = format!("{}.service", boot.name);
        let mut changed = self.write(&unit, &unit_of_boot(boot))?;
        // Udev reads new rules by itself. On a host, the rule would kill a `setup` that grows a
        // disk.
        if storage == Storage::Host {
            atomic_file::remove(&self.rules.join(RULE_FILE))?;
        } else {
            write_config(&self.rules.join(RULE_FILE), RULE)?;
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
        changed |= self.enable(boot.name, changed).await?;
        // Systemd skips a unit that it cannot load, and Docker would never start again.
        let state = self.output_of("show", &["-p", "LoadState", &unit]).await?;
        match state.trim().strip_prefix("LoadState=").unwrap_or_default() {
            "loaded" => Ok(Some(changed)),
            other => Err(ServiceError::NotLoaded {
                unit,
                state: other.to_owned(),
            }),
        }
    }

    fn let_engine_start(&self) -> Result<(), ServiceError> {
        let failed = PathError::at(&self.may_start);
        atomic_file::create_parent(&self.may_start).map_err(failed)?;
        Ok(fs::write(&self.may_start, "").map_err(failed)?)
    }

    async fn move_containerd(&self, on_volume: &Path) -> Result<bool, ServiceError> {
        let state = self
            .output_of("show", &["-p", "LoadState", CONTAINERD])
            .await?;
        let data = Path::new(CONTAINERD_DATA);
        let is_moved = is_mounted(data).map_err(ServiceError::Mounts)?;
        // Without the unit, `setup` may still install containerd. Data in the directory then
        // belongs to another program.
        let has_unit = state.trim() == "LoadState=loaded";
        let has_data = fs::read_dir(data).is_ok_and(|mut entries| entries.next().is_some());
        if is_moved || (has_data && !has_unit) {
            return Ok(false);
        }
        if has_unit {
            self.run("stop", &[CONTAINERD]).await?;
        }
        let moved = fs::create_dir_all(on_volume).and_then(|()| bind(on_volume, data));
        // Containerd is started even after an error, because other programs may need it.
        if has_unit {
            self.run("start", &[CONTAINERD]).await?;
        }
        moved.map_err(|error| ServiceError::Mount(on_volume.to_owned(), CONTAINERD_DATA, error))?;
        Ok(true)
    }

    async fn renew_ssh(&self) -> Result<(), ServiceError> {
        // A reload keeps open sessions.
        for name in SSH {
            if self.run("is-active", &[name]).await.is_ok() {
                return self.run("reload", &[name]).await;
            }
        }
        Ok(())
    }

    fn is_systemd(&self) -> bool {
        true
    }

    fn engine_log(&self) -> &'static str {
        "`journalctl -u docker`"
    }
}

/// Returns the unit file of a service.
fn unit_of(service: &Service) -> String {
    format!(
        "[Unit]\nDescription={}\nAfter=network-online.target docker.service\n\
         Wants=network-online.target\n\n[Service]\nExecStart={}\nRestart=always\nRestartSec=2\n\n\
         [Install]\nWantedBy=multi-user.target\n",
        service.description,
        service.command.join(" ")
    )
}

/// Returns the unit file of the boot. The boot starts Docker itself, so it must not be ordered
/// before Docker: each would wait for the other. It is no `oneshot`, because systemd before 244
/// refuses one with a restart. With `KillMode=mixed`, a stop first terminates only `kitc`, which
/// waits until a file system is complete.
fn unit_of_boot(boot: &Service) -> String {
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
        let path = directory.join("systemctl");
        let asked = directory.join("asked");
        let wants = directory.join("units").join(WANTS);
        let text = format!(
            "#!/bin/sh\necho \"$*\" >>{}\n[ \"$1\" != enable ] || {{ mkdir -p {wants}; : >{wants}/$2.service; }}\n\
             [ \"$1\" != show ] || echo \"LoadState=$(cat {state} 2>/dev/null || echo loaded)\"\n",
            asked.display(),
            state = directory.join("load-state").display(),
            wants = wants.display()
        );
        fs::write(&path, text).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
        let line = |verb: &str| {
            vec![
                path.display().to_string(),
                verb.to_owned(),
                "docker".to_owned(),
            ]
        };
        Systemctl {
            units: directory.join("units"),
            rules: directory.join("rules"),
            may_start: directory.join("run/engine-may-start"),
            engine: ServiceCommands::of_commands(line("stop"), line("start")),
            program: Box::leak(path.display().to_string().into_boxed_str()),
        }
    }

    const SHOW: &str = "show -p LoadState kit-boot.service";

    #[tokio::test]
    async fn refused_boot_unit_is_reported_each_time() {
        let directory = tempfile::tempdir().unwrap();
        let systemd = machine(directory.path());
        let boot = Service {
            name: "kit-boot",
            description: "Kit boots",
            command: vec!["/usr/local/bin/kitc".to_owned()],
        };
        for state in ["bad-setting", "error", "masked", ""] {
            fs::write(directory.path().join("load-state"), state).unwrap();
            let why = systemd
                .install_boot_service(&boot, Storage::Docker)
                .await
                .unwrap_err()
                .to_string();
            assert!(why.contains(&format!("did not load it ({state})")), "{why}");
        }
        fs::write(directory.path().join("load-state"), "loaded").unwrap();
        assert_eq!(
            systemd
                .install_boot_service(&boot, Storage::Docker)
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
        let boot = |file: &str| Service {
            name: "kit-boot",
            description: "Kit boots this machine",
            command: ["/usr/local/bin/kitc", "boot", file]
                .map(str::to_owned)
                .to_vec(),
        };
        assert_eq!(
            systemd
                .install_boot_service(&boot("/var/lib/kit/boot.json"), Storage::Docker)
                .await
                .unwrap(),
            Some(true)
        );
        assert_eq!(asked(), ["enable kit-boot", SHOW]);
        assert_eq!(
            systemd
                .install_boot_service(&boot("/var/lib/kit/boot.json"), Storage::Docker)
                .await
                .unwrap(),
            Some(false)
        );
        assert_eq!(asked(), [SHOW]);
        // The unit file was changed by another version of kitc or by a person.
        assert_eq!(
            systemd
                .install_boot_service(&boot("/other.json"), Storage::Docker)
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
                .install_boot_service(&boot("/other.json"), Storage::Docker)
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
        assert_eq!(asked(), ["start docker", "stop docker", "stop docker"]);
    }
}
