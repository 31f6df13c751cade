//! The supervisor: the first process of a machine without systemd. It boots the machine,
//! and supervises Docker and the controller.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use kit_model::Address;
use kit_system::atomic_file::if_exists;
use kit_system::event_log::EventSink;
use kit_system::{PathError, private_directory};
use tokio::net::{UnixListener, UnixStream};
use tokio::time::timeout;

use super::ENGINE;
use super::restarting::{RestartUntil, SupervisedUnit, UnitEvents};
use super::supervised::{Answer, Request, read_line, write_line};
use crate::error::{BootError, ErrorKind, ResultExt as _};

/// Name of the boot as a unit. It ends once it succeeded.
const BOOT: &str = "boot";

/// Timeout for reading a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Configuration of the supervisor.
pub struct Supervision {
    /// Path of the socket for requests.
    pub socket: PathBuf,
    /// Docker's command. The boot starts it.
    pub engine: Vec<String>,
    /// The command that boots the machine.
    pub boot: Vec<String>,
    /// The member of the machine, if it is known.
    pub address: Option<Address>,
    /// Receiver of events.
    pub events: Arc<dyn EventSink>,
}

/// Boots the machine and supervises its units until `end`. Then stops them, Docker last.
///
/// # Errors
/// If the socket cannot be created.
pub async fn supervise(
    supervision: Supervision,
    end: impl Future<Output = ()>,
) -> Result<(), BootError> {
    let Supervision {
        socket,
        engine,
        boot,
        address,
        events,
    } = supervision;
    let reporter = UnitEvents { events, address };
    #[cfg(target_os = "linux")]
    for why in super::as_privileged::make_writable() {
        reporter.warn("service-ground", why);
    }
    let listener = listen(&socket).map_err(PathError::at(&socket)).context(
        ErrorKind::EngineNotStarted,
        "cannot create the socket of the supervisor",
    )?;
    let booting = SupervisedUnit::start(BOOT, boot, RestartUntil::Succeeded, reporter.clone());
    let mut table = Table {
        engine,
        units: BTreeMap::new(),
        reporter,
    };
    let mut end = pin!(end);
    loop {
        tokio::select! {
            biased;
            () = &mut end => break,
            Ok((stream, _)) = listener.accept() => table.answer(stream).await,
        }
    }
    drop(listener);
    booting.stop().await;
    table.stop_all().await;
    // The next boot creates it again.
    let _ = fs::remove_file(&socket);
    Ok(())
}

/// Creates a socket that only root can use.
fn listen(socket: &Path) -> std::io::Result<UnixListener> {
    private_directory::create_parent(socket)?;
    if_exists(fs::remove_file(socket))?;
    let listener = UnixListener::bind(socket)?;
    fs::set_permissions(socket, fs::Permissions::from_mode(0o600))?;
    Ok(listener)
}

/// The running units of the machine.
struct Table {
    /// Docker's command.
    engine: Vec<String>,
    units: BTreeMap<String, SupervisedUnit>,
    reporter: UnitEvents,
}

impl Table {
    async fn answer(&mut self, mut stream: UnixStream) {
        let Ok(Ok(request)) = timeout(REQUEST_TIMEOUT, read_line(&mut stream)).await else {
            return;
        };
        let done = |changed| Answer::Done { changed };
        let answer = match request {
            Request::Start { unit } if unit == ENGINE => {
                done(self.keep(unit, self.engine.clone()).await)
            }
            Request::Start { unit } => Answer::Failed {
                why: format!("no unit {unit} on this machine"),
            },
            Request::Stop { unit } => done(self.stop(&unit).await),
            Request::Keep { unit, command } => done(self.keep(unit, command).await),
        };
        // The client may be gone.
        let _ = write_line(&mut stream, &answer).await;
    }

    /// Returns false if the unit runs with this command already.
    async fn keep(&mut self, name: String, command: Vec<String>) -> bool {
        if self.units.get(&name).is_some_and(|unit| unit.is(&command)) {
            return false;
        }
        self.stop(&name).await;
        let unit =
            SupervisedUnit::start(&name, command, RestartUntil::Stopped, self.reporter.clone());
        self.units.insert(name, unit);
        true
    }

    /// Returns false if the unit does not run.
    async fn stop(&mut self, name: &str) -> bool {
        let Some(unit) = self.units.remove(name) else {
            return false;
        };
        unit.stop().await;
        true
    }

    /// Stops all units, Docker last, because the others use it.
    async fn stop_all(mut self) {
        let engine = self.units.remove(ENGINE);
        for unit in self.units.into_values().chain(engine) {
            unit.stop().await;
        }
    }
}
