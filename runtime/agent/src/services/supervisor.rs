//! The service supervisor: the first process of a machine without systemd. It boots the machine,
//! and supervises Docker and the controller.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use kit_model::Address;
use kit_system::atomic_file::if_exists;
use kit_system::event_log::EventSink;
use kit_system::{OperatorError, PathError, ResultExt as _, codes, private_directory};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::Mutex;
use tokio::time::timeout;

use super::ENGINE;
use super::restarting::{RestartUntil, ServiceEvents, SupervisedService};
use super::supervised::{Answer, Request, read_line, write_line};

/// Name of the boot as a service. It ends once it succeeded.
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

/// Boots the machine and supervises its services until `end`. Then stops them, Docker last.
///
/// # Errors
/// If the socket cannot be created.
pub async fn supervise(
    supervision: Supervision,
    end: impl Future<Output = ()>,
) -> Result<(), OperatorError> {
    let Supervision {
        socket,
        engine,
        boot,
        address,
        events,
    } = supervision;
    let reporter = ServiceEvents { events, address };
    #[cfg(target_os = "linux")]
    for why in super::as_privileged::make_writable() {
        reporter.warn("service-ground", why);
    }
    let listener = listen(&socket).map_err(PathError::at(&socket)).context(
        codes::ENGINE_NOT_STARTED,
        "cannot create the socket of the service supervisor",
    )?;
    let table = Table {
        commands: BTreeMap::from([(ENGINE.to_owned(), engine)]),
        services: BTreeMap::new(),
        reporter: reporter.clone(),
    };
    let table = Arc::new(Mutex::new(table));
    let booting = SupervisedService::start(BOOT, boot, RestartUntil::Succeeded, reporter);
    let request_text = {
        let table = Arc::clone(&table);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(answer(stream, Arc::clone(&table)));
            }
        })
    };
    end.await;
    booting.stop().await;
    request_text.abort();
    table.lock().await.stop_all().await;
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

async fn answer(mut stream: UnixStream, table: Arc<Mutex<Table>>) {
    let Ok(Ok(request)) = timeout(REQUEST_TIMEOUT, read_line::<Request>(&mut stream)).await else {
        return;
    };
    let answer = table.lock().await.execute(request).await;
    // The client may be gone.
    let _ = write_line(&mut stream, &answer).await;
}

/// The services of the machine: their commands, and those that run.
struct Table {
    commands: BTreeMap<String, Vec<String>>,
    services: BTreeMap<String, SupervisedService>,
    reporter: ServiceEvents,
}

impl Table {
    async fn execute(&mut self, request: Request) -> Answer {
        match request {
            Request::Start { service } => match self.commands.get(&service).cloned() {
                Some(command) => Answer::Done {
                    changed: self.keep(service, command).await,
                },
                None => Answer::Failed {
                    why: format!("no service {service} on this machine"),
                },
            },
            Request::Stop { service } => {
                let services = self.services.remove(&service);
                let changed = services.is_some();
                if let Some(services) = services {
                    services.stop().await;
                }
                Answer::Done { changed }
            }
            Request::Keep { service, command } => Answer::Done {
                changed: self.keep(service, command).await,
            },
        }
    }

    async fn keep(&mut self, service: String, command: Vec<String>) -> bool {
        match self.services.remove(&service) {
            Some(services) if services.is(&command) => {
                self.services.insert(service, services);
                return false;
            }
            Some(other) => other.stop().await,
            None => {}
        }
        let services = SupervisedService::start(
            &service,
            command.clone(),
            RestartUntil::Stopped,
            self.reporter.clone(),
        );
        self.commands.insert(service.clone(), command);
        self.services.insert(service, services);
        true
    }

    /// Stops all services, Docker last, because the others use it.
    async fn stop_all(&mut self) {
        let engine = self.services.remove(ENGINE);
        for services in std::mem::take(&mut self.services)
            .into_values()
            .chain(engine)
        {
            services.stop().await;
        }
    }
}
