//! `kitc boot`: boots a machine of a cluster, as its boot document describes. `kitc host`: answers
//! requests on a host.

use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use kit_agent::{BootPaths, SUPERVISOR_SOCKET, Supervision};
use kit_backup::Message;
use kit_provider::KitcError;
use kit_system::event_log::EventLog;
use kit_system::machine::{BOOT_DOCUMENT, ENGINE_STATE, boot_document_at};
use kit_system::own_program::KITC;

use crate::cluster::remote;
use crate::output::formats::Format;
use crate::output::log::{self, RecordedEvents};
use crate::providers::PROVIDERS;
use crate::{Console, Exit, Failure, interrupt};

/// Configuration file of the Docker Engine.
const ENGINE_CONFIG: &str = "/etc/docker/daemon.json";

/// Directory of the SSH host keys.
const SSH: &str = "/etc/ssh";

/// Directory of systemd units.
const UNITS: &str = "/etc/systemd/system";

/// Kit's directory in memory.
const RUN: &str = "/run/kit";

/// Boot a machine of a cluster; machines run this themselves
#[derive(Args)]
#[command(after_help = "\
Mounts the machine's volume, starts Docker, joins the Swarm and starts the controller. The
machine's user data runs this command. It is safe to run again: completed steps are skipped.
Docker is not started if the volume belongs to another machine. Containers without an init system
run `kitc boot --supervise COMMAND...`, which also keeps the Docker Engine and the controller
running.")]
pub(crate) struct Boot {
    /// Boot document of the machine
    #[arg(value_name = "FILE", default_value = BOOT_DOCUMENT)]
    document: PathBuf,

    /// Keep running after the boot and supervise the controller and the Docker Engine, which this
    /// command starts
    #[arg(long, value_name = "COMMAND", num_args = 1.., allow_hyphen_values = true, group = "mode")]
    supervise: Option<Vec<String>>,

    /// Print the Swarm state on the volume as JSON, for `kitc recover`
    #[arg(long, hide = true, group = "mode")]
    state: bool,

    /// Print the error of the last boot as JSON, for `kitc apply`
    #[arg(long, hide = true, group = "mode")]
    last_error: bool,

    /// Restart the Swarm from the Raft state on the volume, as its only manager, for
    /// `kitc recover --force-new-cluster`
    #[arg(long, hide = true, group = "mode")]
    force_new_cluster: bool,

    /// Print the archive of a new backup, not encrypted, for `kitc backup`
    #[arg(long, hide = true, group = "mode")]
    backup: bool,

    /// Print the key for the fingerprints of secrets, for `kitc apply`
    #[arg(long, hide = true, group = "mode")]
    key: bool,

    /// Give the archive on standard input to the boot, for `kitc restore`
    #[arg(long, hide = true, group = "mode")]
    restore: bool,

    /// Run the backup or restore on standard input, until that is closed
    #[arg(long, hide = true, group = "mode")]
    data: bool,

    /// Print the images on standard input that their registries refuse, for `kitc plan`
    #[arg(long, hide = true, group = "mode")]
    images: bool,

    /// Run the ensemble of this machine and report its health
    #[arg(long, hide = true, group = "mode")]
    service: bool,

    /// Report rebalance recommendations of this spot instance to the managers
    #[arg(long, hide = true, group = "mode")]
    rebalance: bool,

    /// Report the facts of this machine to the managers
    #[arg(long, hide = true, group = "mode")]
    facts: bool,

    /// Output format; JSON has one object per line
    #[arg(long, value_enum, default_value_t)]
    format: Format,
}

impl Boot {
    /// Boots the machine, or answers an operator's computer, which reads an error as JSON.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let answers_operator =
            self.state || self.force_new_cluster || self.backup || self.key || self.restore;
        match (self.format, self.run_mode(console).await) {
            (Format::Json, Err(Failure::Coded(failure, exit))) if answers_operator => {
                let error = KitcError {
                    code: failure.code.to_string(),
                    message: failure.message,
                };
                writeln!(console.err(), "{}", serde_json::json!(error))?;
                Ok(exit)
            }
            (_, result) => result,
        }
    }

    async fn run_mode(self, console: &mut Console) -> Result<Exit, Failure> {
        log::start(console.color_err());
        let paths = paths(self.document.clone())?;
        let directory = self.document.parent().unwrap_or(Path::new("."));
        let events = RecordedEvents {
            manager: None,
            shown: log::events(self.format),
            file: EventLog::in_directory(directory),
        };
        if let Some(engine) = self.supervise {
            let word = |path: &Path| path.display().to_string();
            let format = match self.format {
                Format::Human => "human",
                Format::Json => "json",
            };
            let (program, document) = (word(&paths.program), word(&self.document));
            let boot = [&program, "boot", &document, "--format", format];
            // The boot itself reports an unreadable document.
            let readable = boot_document_at(&self.document).ok().flatten();
            let supervision = Supervision {
                socket: SUPERVISOR_SOCKET.into(),
                engine,
                boot: boot.map(str::to_owned).to_vec(),
                address: readable.map(|document| document.address),
                events: Arc::new(events),
            };
            kit_agent::supervise(supervision, interrupt::received()).await?;
            return Ok(Exit::Success);
        }
        if self.service {
            kit_agent::run_ensemble(&paths, Arc::new(events), interrupt::received()).await?;
            return Ok(Exit::Success);
        }
        if self.data {
            return run_data_job(&paths).await;
        }
        if self.images {
            let images = serde_json::from_reader(std::io::stdin()).map_err(std::io::Error::from)?;
            let refused = remote::engine_of_this_machine()?
                .refused_images(images, &paths.state)
                .await;
            writeln!(console.out(), "{}", serde_json::json!(refused))?;
            return Ok(Exit::Success);
        }
        if self.facts {
            kit_agent::report_facts(paths, Arc::new(events)).await?;
            return Ok(Exit::Success);
        }
        if self.rebalance {
            match kit_agent::report_rebalance(&paths, &PROVIDERS).await? {}
        }
        if self.last_error {
            writeln!(
                console.out(),
                "{}",
                serde_json::json!(kit_agent::last_boot_error(&paths))
            )?;
            return Ok(Exit::Success);
        }
        if self.backup || self.key {
            let bytes = match self.backup {
                true => kit_agent::take_backup(&paths).await?,
                false => (kit_agent::cluster_key(&paths).await?)
                    .map_or_else(Vec::new, |key| key.expose().into()),
            };
            let mut output = std::io::stdout();
            output.write_all(&bytes)?;
            output.flush()?;
            return Ok(Exit::Success);
        }
        if self.restore {
            let mut archive = Vec::new();
            std::io::stdin().read_to_end(&mut archive)?;
            kit_agent::receive_backup(&paths, &archive)?;
            return Ok(Exit::Success);
        }
        if self.state {
            let state = kit_agent::manager_state(&paths).await?;
            writeln!(console.out(), "{}", serde_json::json!(state))?;
            return Ok(Exit::Success);
        }

        let booted = kit_agent::boot_machine(
            &paths,
            &PROVIDERS,
            self.force_new_cluster,
            &events,
            interrupt::received(),
        );
        if booted.await? {
            return Ok(Exit::Success);
        }
        let _ = writeln!(
            std::io::stderr(),
            "interrupted; run the same command again to continue"
        );
        Ok(Exit::Problem)
    }
}

async fn run_data_job(paths: &BootPaths) -> Result<Exit, Failure> {
    let mut line = String::new();
    std::io::stdin().read_line(&mut line)?;
    // The parser's error may quote a secret.
    let why = "this kitc does not know the job";
    let job = serde_json::from_str(&line)
        .map_err(|_| Failure::new(kit_system::codes::BACKUP_FAILED, why))?;
    let closed = tokio::task::spawn_blocking(|| std::io::stdin().read(&mut [0]));
    let cancelled = async {
        tokio::select! {
            _ = closed => {}
            () = interrupt::received() => {}
        }
    };
    let send = |message: Message| writeln!(std::io::stdout(), "{}", serde_json::json!(message));
    let progress = |text| drop(send(Message::Progress(text)));
    send(Message::Done(
        kit_agent::run_data_job(paths, job, &progress, cancelled).await?,
    ))?;
    Ok(Exit::Success)
}

/// Answer requests on a host; Kit runs this itself over SSH
#[derive(Args)]
pub(crate) struct Host {}

impl Host {
    /// Answers the requests on standard input.
    pub(crate) async fn run(self) -> Result<Exit, Failure> {
        let paths = paths(BOOT_DOCUMENT.into())?;
        kit_ssh::serve_host(&paths, std::io::stdin().lock(), std::io::stdout()).await?;
        Ok(Exit::Success)
    }
}

/// Returns the paths on this machine.
pub(super) fn paths(document: PathBuf) -> Result<BootPaths, Failure> {
    Ok(BootPaths {
        document,
        state: ENGINE_STATE.into(),
        engine_config: ENGINE_CONFIG.into(),
        ssh: SSH.into(),
        console: "/dev/console".into(),
        units: UNITS.into(),
        run: RUN.into(),
        socket: remote::engine_of_this_machine()?.socket().to_owned(),
        program: std::env::current_exe().unwrap_or_else(|_| KITC.into()),
    })
}
