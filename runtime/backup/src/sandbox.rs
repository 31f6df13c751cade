//! A container of a service on a copy of its data, without a network. No client can write to a
//! database that is half loaded, and it runs on a drained node too.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use itertools::Itertools as _;
use kit_model::{DATA_LABEL, DataService, TaskFile};
use kit_swarm::{Engine, ServiceDefinition};
use kit_system::PathError;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::process::Command;
use tokio::time::{Instant, sleep, timeout};

use crate::labels::shell;
use crate::places::{Places, expand, items, text};
use crate::{Error, Member, Result};

/// Name of the container. A member runs one job at a time.
pub(crate) const NAME: &str = "kit-restore";

/// Time for a start, a stop or the pull of an image.
const STEP_WITHIN: Duration = Duration::from_mins(15);

/// Time for a server to accept clients once it listens, if it has no health check.
const SETTLE: Duration = Duration::from_secs(3);

/// Inputs of a container that only a running task has. A receipt stores them. It has no
/// `Debug`, because of the secrets.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct TaskContext {
    /// Secrets and configs. Docker gives them only to tasks.
    files: Vec<(TaskFile, Vec<u8>)>,
    /// Owner and mode of the first directory with data.
    pub(crate) directory: Option<TaskFile>,
    /// True if it had a TCP port.
    listens: bool,
}

impl TaskContext {
    pub(crate) async fn of(
        engine: &Engine,
        service: &DataService,
        places: &Places,
        task: &Value,
    ) -> Result<Self> {
        let mut context = Self {
            listens: listens(task),
            ..Self::default()
        };
        for file in &service.files {
            let user = format!("--user={}:{}", file.uid, file.gid);
            let content = docker(
                engine,
                &["exec", &user, text(&task["Id"]), "cat", &file.path],
            )
            .await?;
            context.files.push((file.clone(), content));
        }
        if let Some(place) = places.all.first() {
            let top = place.path.metadata().map_err(PathError::at(&place.path))?;
            context.directory = Some(TaskFile {
                path: place.target.clone(),
                uid: top.uid(),
                gid: top.gid(),
                mode: top.mode(),
            });
        }
        Ok(context)
    }

    /// Adds what the service has got since its backup.
    pub(crate) fn complete_from(&mut self, current: Self) {
        self.files.extend(current.files);
        self.listens |= current.listens;
    }
}

pub(crate) fn set_owner(path: &Path, like: &TaskFile) -> Result<()> {
    chown(path, Some(like.uid), Some(like.gid))?;
    Ok(fs::set_permissions(
        path,
        Permissions::from_mode(like.mode & 0o3777),
    )?)
}

/// True if a container listens on a TCP port, other than that of Docker's DNS. The images of
/// PostgreSQL and MariaDB initialize with a temporary server that has only a unix socket.
fn listens(container: &Value) -> bool {
    let table = |name| {
        fs::read_to_string(format!("/proc/{}/net/{name}", container["State"]["Pid"]))
            .unwrap_or_default()
    };
    container["HostConfig"]["NetworkMode"] != "host"
        && (table("tcp") + &table("tcp6")).lines().any(|line| {
            matches!(line.split_whitespace().collect_vec()[..], [_, local, _, "0A", ..] if !local.starts_with("0B00007F:"))
        })
}

/// The running container. It is removed when this value is dropped, or by the next job.
pub(crate) struct Sandbox<'a> {
    engine: &'a Engine,
}

impl<'a> Sandbox<'a> {
    /// Starts it, and waits until it is ready. `data` has paths in the container with their copies.
    pub(crate) async fn start(
        member: &'a Member<'a>,
        service: &ServiceDefinition,
        name: &str,
        context: &TaskContext,
        data: &[(&str, PathBuf)],
    ) -> Result<Self> {
        let (engine, spec) = (&member.engine, &service.template["ContainerSpec"]);
        let image = text(&spec["Image"]);
        if docker(engine, &["image", "inspect", image]).await.is_err() {
            (member.progress)(format!("pulling {image}"));
            docker(engine, &["pull", "--quiet", image]).await?;
        }
        (member.progress)(format!("starting {name} on the copy, without a network"));
        let bind = |target: &str, source: &Path, is_read_only: bool| json!({"Type": "bind", "Target": target, "Source": source, "ReadOnly": is_read_only});
        let mut mounts =
            Vec::from_iter(data.iter().map(|(target, copy)| bind(target, copy, false)));
        for (index, file) in service.data.files.iter().enumerate() {
            if let Some((_, content)) = context.files.iter().find(|(it, _)| it.path == file.path) {
                let path = member.directories.scratch().join(format!("file-{index}"));
                fs::write(&path, content)?;
                set_owner(&path, file)?;
                mounts.push(bind(&file.path, &path, true));
            }
        }
        // It gets its configuration, but can change nothing outside, and gets no socket.
        for mount in items(&spec["Mounts"])
            .filter(|it| !data.iter().any(|(target, _)| it["Target"] == *target))
        {
            let source = Path::new(text(&mount["Source"]));
            match text(&mount["Type"]) {
                "tmpfs" => mounts.push(mount.clone()),
                "volume" if mount["ReadOnly"] == true => mounts.push(mount.clone()),
                "bind"
                    if source.is_file()
                        || (source.is_dir()
                            && (mount["ReadOnly"] == true || source.starts_with("/etc"))) =>
                {
                    mounts.push(bind(text(&mount["Target"]), source, true));
                }
                _ => {}
            }
        }
        let env = items(&spec["Env"])
            .map(|it| expand(text(it), name).unwrap_or_else(|| text(it).to_owned()));
        let body = json!({
            "Image": image,
            "Entrypoint": spec["Command"],
            "Cmd": spec["Args"],
            "Env": env.collect_vec(),
            "User": spec["User"],
            "WorkingDir": spec["Dir"],
            "Hostname": expand(text(&spec["Hostname"]), name),
            "StopSignal": spec["StopSignal"],
            "Healthcheck": spec["Healthcheck"],
            "Labels": {DATA_LABEL: "disposable"},
            "HostConfig": {
                "NetworkMode": "none",
                "Mounts": mounts,
                "Init": spec["Init"],
                "GroupAdd": spec["Groups"],
                "CapAdd": spec["CapabilityAdd"],
                "CapDrop": spec["CapabilityDrop"],
                "Ulimits": spec["Ulimits"],
                "Memory": service.template["Resources"]["Limits"]["MemoryBytes"],
            },
        });
        let sandbox = Self { engine };
        engine.create("containers", NAME, &body).await?;
        docker(engine, &["start", NAME]).await?;
        sandbox.wait_until_ready(context.listens).await?;
        Ok(sandbox)
    }

    async fn wait_until_ready(&self, must_listen: bool) -> Result<()> {
        let begun = Instant::now();
        loop {
            let container = self.engine.container(NAME).await?.unwrap_or_default();
            if container["State"]["Running"] != true || begun.elapsed() > STEP_WITHIN {
                return Err(self.failure("the start of its container").await);
            }
            if !must_listen || listens(&container) {
                // Docker would run it only after its interval.
                let test = items(&container["Config"]["Healthcheck"]["Test"])
                    .map(text)
                    .collect_vec();
                let command = match &test[..] {
                    ["CMD", words @ ..] => [&["exec", NAME], words].concat(),
                    ["CMD-SHELL", words @ ..] => [&["exec", NAME, "sh", "-c"], words].concat(),
                    _ => break,
                };
                if docker(self.engine, &command).await.is_ok() {
                    return Ok(());
                }
            }
            sleep(Duration::from_secs(1)).await;
        }
        sleep(SETTLE).await;
        Ok(())
    }

    /// Runs the shell code of a label.
    pub(crate) async fn run(&self, label: &str, code: &str, input: Stdio) -> Result<()> {
        let mut command = client(self.engine, &["exec", "--interactive", NAME]);
        command.args(shell(code)).stdin(input).stdout(Stdio::null());
        output(label, command).await.map(drop)
    }

    /// Lets the service write its data and end.
    pub(crate) async fn stop(self) -> Result<()> {
        docker(
            self.engine,
            &["stop", "-t", &(STEP_WITHIN.as_secs() / 2).to_string(), NAME],
        )
        .await?;
        let container = self.engine.container(NAME).await?.unwrap_or_default();
        // The other two mean that SIGINT or SIGTERM has ended it.
        match container["State"]["ExitCode"].as_i64() {
            Some(0 | 130 | 143) => Ok(()),
            _ => Err(self.failure("the shutdown of its container").await),
        }
    }

    async fn failure(&self, what: &str) -> Error {
        let log = client(self.engine, &["logs", "--tail=3", NAME])
            .output()
            .await;
        Error::Failed(
            what.to_owned(),
            last_lines(
                &log.map(|it| [it.stdout, it.stderr].concat())
                    .unwrap_or_default(),
            ),
        )
    }

    /// Removes the container of a job that was killed.
    pub(crate) async fn remove_leftover(engine: &'a Engine) {
        if let Ok(Some(_)) = engine.container(NAME).await {
            drop(Self { engine });
        }
    }
}

impl Drop for Sandbox<'_> {
    fn drop(&mut self) {
        let _ = client(self.engine, &["rm", "--force", "--volumes", NAME])
            .into_std()
            .output();
    }
}

/// Returns the option that selects `engine` in Docker's client.
pub(crate) fn host_option(engine: &Engine) -> String {
    format!("--host=unix://{}", engine.socket().display())
}

pub(crate) fn client(engine: &Engine, arguments: &[&str]) -> Command {
    let mut command = Command::new("docker");
    command
        .arg(host_option(engine))
        .args(arguments)
        .kill_on_drop(true);
    command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    command
}

pub(crate) async fn docker(engine: &Engine, arguments: &[&str]) -> Result<Vec<u8>> {
    let name = format!("docker {}", arguments[0]);
    let answer = timeout(STEP_WITHIN, output(&name, client(engine, arguments))).await;
    answer.map_err(|_| Error::Stalled(STEP_WITHIN, name))?
}

async fn output(name: &str, mut command: Command) -> Result<Vec<u8>> {
    let child = command
        .spawn()
        .map_err(|error| Error::Failed(name.to_owned(), error.to_string()))?;
    // It may have the end of a pipe.
    drop(command);
    let output = child.wait_with_output().await?;
    match output.status.success() {
        true => Ok(output.stdout),
        false if output.stderr.is_empty() => {
            Err(Error::Failed(name.to_owned(), output.status.to_string()))
        }
        false => Err(Error::Failed(name.to_owned(), last_lines(&output.stderr))),
    }
}

fn last_lines(output: &[u8]) -> String {
    String::from_utf8_lossy(output)
        .lines()
        .filter(|line| !line.trim().is_empty())
        .tail(3)
        .join("; ")
}
