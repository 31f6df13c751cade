//! The `setup` script of a machine. It runs once as root, before Docker starts and the machine
//! joins the Swarm.

use std::fmt::Display;
use std::fs::{self, Permissions};
use std::io;
use std::os::fd::AsFd as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use kit_graph::{MAX_SCRIPT_BYTES, Script, SecretText, Secrets, Value};
use kit_model::{Address, BootStage, Kitc};
use kit_system::file_lock::FileLock;
use kit_system::{atomic_file, private_directory};
use tokio::process::Command;
use tokio::time::{Instant, sleep};

use super::host::package_manager_runs;
use super::{Machine, home_directory, host_name, last_boot_error};
use crate::error::{BootError, ErrorKind, ResultExt as _};

/// The script as the provider resolved it, in the directory of the boot document.
pub(super) const SCRIPT: &str = "setup.json";

/// Exists once the script succeeded.
pub(super) const DONE: &str = "setup.done";

/// Locked while the script runs, and while Kit stops a host.
pub(super) const LOCK: &str = "setup.lock";

/// Timeout for that lock. Docker has 90 s to stop.
pub(super) const LOCK_TIMEOUT: Duration = Duration::from_secs(120);

/// Time after which a running script is reported to the managers. Most scripts end before.
pub(super) const FIRST_REPORT_AFTER: Duration = Duration::from_secs(10);

/// Interval of further reports. That of an ensemble is valid for 30 s.
const REPORT_EVERY: Duration = Duration::from_secs(20);

/// The values of its secret variables, while it runs.
const SECRETS: &str = "setup-secrets";

/// The maximum size of the script's file: its text and its variables, escaped for JSON.
const MAX_FILE_BYTES: usize = 16 * MAX_SCRIPT_BYTES;

/// Script of a machine. Its name is also that of the file that a shell runs.
#[derive(Debug, Clone, Copy)]
pub(super) enum ScriptKind {
    Setup,
    Patch,
}

impl ScriptKind {
    const fn name(self) -> &'static str {
        match self {
            Self::Setup => "setup",
            Self::Patch => "patch",
        }
    }

    fn failed(self, why: impl Display) -> BootError {
        let message = format!("the {} script failed: {why}", self.name());
        BootError::new(ErrorKind::SetupFailed, message)
    }
}

/// Runs a script with the usual umask. With a stricter one, apt cannot read a key that the script
/// downloads, and containers cannot read its files.
const USUAL_UMASK: &str = "umask 022; exec \"$@\"";

/// Runs a script that has secrets. Its files are for root alone, unless it says otherwise.
const PRIVATE_UMASK: &str = "umask 077; exec \"$@\"";

impl Machine<'_> {
    /// Runs the script with these environment variables, unless it succeeded before. Then stops
    /// Docker, which must read its configuration again.
    pub(super) async fn set_up(&mut self, variables: &[(&str, String)]) -> Result<(), BootError> {
        let paths = self.paths;
        if paths.file(DONE).exists() {
            return Ok(());
        }
        let Some(script) = script_at(&paths.file(SCRIPT))? else {
            return Ok(());
        };
        let secrets = self.secrets_of(&script).await?;
        let has_engine = self.document.data.is_none();
        if has_engine {
            // The script may install Docker.
            self.prepare_for_package().await?;
        }
        self.steps.is("boot-setup", "running the setup script");
        let lock = FileLock::take(&paths.file(LOCK), LOCK_TIMEOUT).await;
        let lock = lock.map_err(failed)?;
        let (begun, name) = (Instant::now(), host_name::current());
        tokio::select! {
            result = run(ScriptKind::Setup, &script, &secrets, variables, &paths.document, &paths.run) => {
                result.map_err(|error| error.with_help(help(&self.document.address)))?;
            }
            never = self.report_work(BootStage::Setup) => never,
        }
        if !self.is_host() && host_name::current() != name {
            // The next boot must not take back the name that the script has set.
            self.record_host_name(&host_name::current());
        }
        atomic_file::replace(&paths.file(DONE), b"").map_err(failed)?;
        drop(lock);
        if begun.elapsed() >= FIRST_REPORT_AFTER {
            self.report_stage(BootStage::SetupDone).await;
        }
        self.steps.did("boot-setup", "the setup script succeeded");
        if has_engine {
            self.ensure_engine_stopped().await?;
        }
        Ok(())
    }

    /// Tells the managers again and again that a package manager runs, or else the `usual` stage.
    pub(super) async fn report_work(&self, usual: BootStage) -> ! {
        // A boot that fails again and again gets no more time. An ensemble has its own reports.
        let gets_time = last_boot_error(self.paths).is_none() && self.document.data.is_none();
        sleep(FIRST_REPORT_AFTER).await;
        loop {
            match &usual {
                _ if gets_time && package_manager_runs() => {
                    self.report_stage(BootStage::Packages).await
                }
                // The error of the last boot says more.
                BootStage::PackagesDone if !gets_time => {}
                _ => self.report_stage(usual.clone()).await,
            }
            sleep(REPORT_EVERY).await;
        }
    }
}

/// Returns the variables for scripts that install packages.
pub(crate) fn environment() -> Vec<(String, String)> {
    let settings = fs::read_to_string("/etc/environment").unwrap_or_default();
    let own = [
        // Debian's packages must not prompt, because the script has no terminal.
        ("DEBIAN_FRONTEND", "noninteractive"),
        // After apt, Ubuntu's needrestart would restart the service that runs the script.
        ("NEEDRESTART_SUSPEND", "1"),
    ];
    proxy_settings(&settings)
        .chain(own)
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

/// Returns the proxy's variables in a file of `pam_env`. Logins get them, and services do not.
fn proxy_settings(file: &str) -> impl Iterator<Item = (&str, &str)> {
    file.lines().filter_map(|line| {
        let (name, value) = line.trim().trim_start_matches("export ").split_once('=')?;
        let is_proxy = ["http_proxy", "https_proxy", "no_proxy"].contains(&&*name.to_lowercase());
        is_proxy.then(|| (name, value.trim_matches(['"', '\''])))
    })
}

pub(super) fn script_at(path: &Path) -> Result<Option<Script>, BootError> {
    let script = match atomic_file::read_json(path, MAX_FILE_BYTES) {
        Ok(None) => Ok(None),
        Ok(Some(Value::Script(script))) => Ok(Some(*script)),
        Ok(Some(_)) => Err(io::Error::other("expected a script")),
        Err(error) => Err(error),
    };
    script.context(ErrorKind::BadDocument, path.display())
}

fn failed(why: impl Display) -> BootError {
    ScriptKind::Setup.failed(why)
}

/// Returns where the output of a failed `setup` of `member` is. It does not say what happens next:
/// the cluster state keeps this text after the last attempt.
fn help(member: &Address) -> String {
    format!("`{}` shows its output", Kitc::Logs(member.as_str().into()))
}

/// Removes a file when it goes out of scope.
struct Removed(PathBuf);

impl Drop for Removed {
    fn drop(&mut self) {
        // It is in memory, and the next run replaces it.
        let _ = fs::remove_file(&self.0);
    }
}

pub(super) async fn run(
    kind: ScriptKind,
    script: &Script,
    secrets: &Secrets,
    variables: &[(&str, String)],
    document: &Path,
    memory: &Path,
) -> Result<(), BootError> {
    let (path, hidden) = (document.with_file_name(kind.name()), memory.join(SECRETS));
    let rendered = script
        .render(&hidden.display().to_string(), secrets)
        .map_err(|error| kind.failed(error))?;
    let _removed = Removed(hidden.clone());
    write(&path, &rendered.script, &hidden, rendered.secrets.as_ref())
        .map_err(|error| kind.failed(format!("cannot write it: {error}")))?;
    let mut command = Command::new("sh");
    let umask = match rendered.secrets {
        Some(_) => PRIVATE_UMASK,
        None => USUAL_UMASK,
    };
    command.args(["-c", umask, "sh"]);
    if !rendered.script.starts_with("#!") {
        command.arg("sh");
    }
    command.envs(variables.iter().map(|(name, value)| (name, value)));
    // Programs need it to find files such as ~/.docker/config.json. Neither systemd nor cloud-init
    // sets it.
    command.env("HOME", home_directory());
    command.envs(environment());
    // Standard output may be a log of events.
    let output = io::stderr()
        .as_fd()
        .try_clone_to_owned()
        .map_or_else(|_| Stdio::null(), Stdio::from);
    command
        .arg(&path)
        .stdin(Stdio::null())
        .stdout(output)
        .kill_on_drop(true);
    match command.status().await {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(kind.failed(status)),
        Err(error) => Err(kind.failed(format!("cannot run it: {error}"))),
    }
}

fn write(path: &Path, script: &str, hidden: &Path, secrets: Option<&SecretText>) -> io::Result<()> {
    atomic_file::replace_private(path, script.as_bytes())?;
    fs::set_permissions(path, Permissions::from_mode(0o700))?;
    let Some(secrets) = secrets else {
        return Ok(());
    };
    private_directory::create_parent(hidden)?;
    atomic_file::replace_private(hidden, secrets.expose().as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn script(text: &str) -> Script {
        let variables = [
            ("TOKEN".to_owned(), Value::Secret("token".to_owned())),
            ("A".to_owned(), "it's".into()),
        ];
        Script {
            text: text.to_owned(),
            variables: variables.into_iter().collect(),
        }
    }

    #[test]
    fn help_names_the_member() {
        assert!(help(&"workers.2".into()).starts_with("`kitc ssh workers.2 --logs` shows"));
    }

    #[test]
    fn scripts_get_only_the_proxy_from_the_environment_of_logins() {
        let file = "PATH=/bin\n#no_proxy=a\nexport HTTPS_PROXY=\"http://proxy:3128\"\n";
        assert_eq!(
            Vec::from_iter(proxy_settings(file)),
            [("HTTPS_PROXY", "http://proxy:3128")]
        );
    }

    #[tokio::test]
    async fn secrets_file_is_removed_after_the_script() {
        let directory = tempfile::tempdir().unwrap();
        let (document, memory) = (
            directory.path().join("boot.json"),
            directory.path().join("run"),
        );
        let secrets: Secrets = [("token".to_owned(), SecretText::new("hunt'er".to_owned()))]
            .into_iter()
            .collect();
        let out = directory.path().join("out").display().to_string();
        let text = format!(
            "stat -c %a {}/*secrets >{out}\necho \"$A $TOKEN $HOME\" >>{out}\n",
            memory.display()
        );
        for first_line in ["", "#!/bin/sh -eu\n"] {
            run(
                ScriptKind::Setup,
                &script(&format!("{first_line}{text}")),
                &secrets,
                &[],
                &document,
                &memory,
            )
            .await
            .unwrap();
            let home = std::env::home_dir().unwrap();
            assert_eq!(
                fs::read_to_string(&out).unwrap(),
                format!("600\nit's hunt'er {}\n", home.display())
            );
            assert_eq!(
                fs::metadata(&out).unwrap().permissions().mode() & 0o777,
                0o600
            );
            assert_eq!(fs::read_dir(&memory).unwrap().count(), 0);
            assert!(
                !fs::read_to_string(document.with_file_name("setup"))
                    .unwrap()
                    .contains("hunt")
            );
            fs::remove_file(&out).unwrap();
        }
        let error = run(
            ScriptKind::Setup,
            &script("exit 3"),
            &secrets,
            &[],
            &document,
            &memory,
        )
        .await
        .unwrap_err();
        assert!(error.message.contains("exit status: 3"), "{error}");
        assert_eq!(fs::read_dir(&memory).unwrap().count(), 0);
        let error = run(
            ScriptKind::Setup,
            &script(""),
            &Secrets::default(),
            &[],
            &document,
            &memory,
        )
        .await
        .unwrap_err();
        assert!(error.message.contains("depends on token"), "{error}");
    }

    #[tokio::test]
    async fn only_a_script_with_secrets_writes_private_files() {
        let directory = tempfile::tempdir().unwrap();
        let (document, out) = (
            directory.path().join("boot.json"),
            directory.path().join("out"),
        );
        let secrets = Secrets::from_iter([("token".to_owned(), SecretText::new("t".to_owned()))]);
        let with_secret = script(&format!("umask >{}", out.display()));
        let plain = Script {
            variables: [].into_iter().collect(),
            ..with_secret.clone()
        };
        for (script, umask) in [(plain, "0022\n"), (with_secret, "0077\n")] {
            let result = run(
                ScriptKind::Setup,
                &script,
                &secrets,
                &[],
                &document,
                directory.path(),
            )
            .await;
            result.unwrap();
            assert_eq!(fs::read_to_string(&out).unwrap(), umask);
        }
    }

    #[test]
    fn script_file_round_trip() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(SCRIPT);
        assert_eq!(script_at(&path).unwrap(), None);
        let whole = script("echo\n");
        fs::write(
            &path,
            serde_json::to_vec(&Value::Script(Box::new(whole.clone()))).unwrap(),
        )
        .unwrap();
        assert_eq!(script_at(&path).unwrap(), Some(whole));
        for wrong in ["", "{", "\"echo\""] {
            fs::write(&path, wrong).unwrap();
            assert_eq!(script_at(&path).unwrap_err().kind, ErrorKind::BadDocument);
        }
    }
}
