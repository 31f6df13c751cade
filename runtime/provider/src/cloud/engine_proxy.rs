//! An HTTP proxy from a socket on this computer to the Docker Engine of a machine.
//!
//! Kit's client opens a connection for each request. A connection to a machine costs a login and a
//! start of `docker`, so the proxy uses each one for many requests.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use http_body_util::{BodyExt as _, Either, Full};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{CONNECTION, CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use kit_model::MachineId;
use parking_lot::Mutex;
use tokio::io::DuplexStream;
use tokio::net::UnixListener;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use crate::AccessError;

/// Time after which an unused connection is closed instead of used: a firewall may have dropped it.
const MAX_IDLE: Duration = Duration::from_secs(90);

/// Time for the command of a broken connection to end with its error.
const EXIT_TIMEOUT: Duration = Duration::from_secs(1);

const BUFFER_BYTES: usize = 64 << 10;

/// The way to the Docker Engine of one member.
#[async_trait]
pub(super) trait Dialer: Send + Sync + 'static {
    /// Returns the member's current machine.
    async fn machine(&self) -> Result<MachineId, AccessError>;

    /// Connects `stream` to the Engine of that machine, until one side closes.
    async fn dial(&self, stream: DuplexStream) -> Result<(), AccessError>;
}

/// A connection to an Engine. Its command ends when it is dropped.
struct Upstream {
    machine: MachineId,
    sender: SendRequest<Full<Bytes>>,
    command: JoinSet<Result<(), AccessError>>,
    used_at: Instant,
}

struct Proxy<D> {
    dialer: Arc<D>,
    /// Connections that are idle, or still deliver the body of an answer.
    pool: Mutex<Vec<Upstream>>,
}

/// Forwards the requests of each client. If the Engine cannot be reached, the client gets the
/// status 503 with a message in Docker's format. A request that changes something is sent once.
pub(super) async fn serve(dialer: impl Dialer, listener: UnixListener) {
    let proxy = Arc::new(Proxy {
        dialer: Arc::new(dialer),
        pool: Mutex::default(),
    });
    let mut clients = JoinSet::new();
    while let Ok((client, _)) = listener.accept().await {
        while clients.try_join_next().is_some() {}
        let proxy = Arc::clone(&proxy);
        let service = service_fn(move |request| Arc::clone(&proxy).answer(request));
        clients.spawn(Builder::new().serve_connection(TokioIo::new(client), service));
    }
}

impl<D: Dialer> Proxy<D> {
    async fn answer(
        self: Arc<Self>,
        request: Request<Incoming>,
    ) -> Result<Response<Either<Incoming, Full<Bytes>>>, Infallible> {
        Ok(match self.forward(request).await {
            Ok(response) => response.map(Either::Left),
            Err(error) => unavailable(&error).map(Either::Right),
        })
    }

    /// If the client gives up, this future is dropped, and with it the connection that hangs.
    async fn forward(&self, request: Request<Incoming>) -> Result<Response<Incoming>, AccessError> {
        let (mut head, body) = request.into_parts();
        head.headers.remove(CONNECTION);
        let body = body.collect().await.map_err(AccessError::other)?;
        let request = Request::from_parts(head, Full::new(body.to_bytes()));
        let machine = self.dialer.machine().await?;
        // An idle connection may have ended unnoticed, as in a reboot.
        while let Some(upstream) = self.take_idle(&machine) {
            match self.send(upstream, request.clone()).await {
                Err(_) if request.method().is_safe() => {}
                result => return result,
            }
        }
        self.send(self.connect(machine).await?, request).await
    }

    fn take_idle(&self, machine: &MachineId) -> Option<Upstream> {
        let mut pool = self.pool.lock();
        pool.retain(|it| {
            let is_expired = it.sender.is_ready() && it.used_at.elapsed() > MAX_IDLE;
            it.machine == *machine && !it.sender.is_closed() && !is_expired
        });
        let latest = pool.iter().rposition(|it| it.sender.is_ready())?;
        Some(pool.remove(latest))
    }

    async fn connect(&self, machine: MachineId) -> Result<Upstream, AccessError> {
        let (near, far) = tokio::io::duplex(BUFFER_BYTES);
        let (sender, connection) = handshake(TokioIo::new(near))
            .await
            .map_err(AccessError::other)?;
        // It ends with the command.
        tokio::spawn(connection);
        let (dialer, mut command) = (Arc::clone(&self.dialer), JoinSet::new());
        command.spawn(async move { dialer.dial(far).await });
        Ok(Upstream {
            machine,
            sender,
            command,
            used_at: Instant::now(),
        })
    }

    async fn send(
        &self,
        mut upstream: Upstream,
        request: Request<Full<Bytes>>,
    ) -> Result<Response<Incoming>, AccessError> {
        match upstream.sender.send_request(request).await {
            Ok(response) => {
                upstream.used_at = Instant::now();
                self.pool.lock().push(upstream);
                Ok(response)
            }
            Err(error) => match timeout(EXIT_TIMEOUT, upstream.command.join_next()).await {
                Ok(Some(Ok(Err(cause)))) => Err(cause),
                _ => Err(AccessError::other(error)),
            },
        }
    }
}

fn unavailable(error: &AccessError) -> Response<Full<Bytes>> {
    let message = format!("cannot connect to Docker inside the machine: {error}");
    let body = serde_json::json!({ "message": message }).to_string();
    let mut response = Response::new(Full::from(body));
    *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
    let json = HeaderValue::from_static("application/json");
    response.headers_mut().insert(CONTENT_TYPE, json);
    response
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use tempfile::TempDir;
    use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
    use tokio::net::UnixStream;

    use super::*;

    /// A machine whose Engine answers each request with the number of its connection.
    #[derive(Default)]
    struct FakeMachine {
        id: String,
        logins: u32,
        open_connections: u32,
        /// Connections up to this number break at their next request.
        broken_up_to: u32,
        requests: Vec<String>,
    }

    type Shared = Arc<Mutex<FakeMachine>>;

    struct OpenConnection(Shared);

    impl Drop for OpenConnection {
        fn drop(&mut self) {
            self.0.lock().open_connections -= 1;
        }
    }

    #[async_trait]
    impl Dialer for Shared {
        async fn machine(&self) -> Result<MachineId, AccessError> {
            Ok(self.lock().id.as_str().into())
        }

        async fn dial(&self, stream: DuplexStream) -> Result<(), AccessError> {
            self.lock().logins += 1;
            self.lock().open_connections += 1;
            let (_open, number) = (OpenConnection(Arc::clone(self)), self.lock().logins);
            let mut lines = BufReader::new(stream).lines();
            while let Some(line) = lines.next_line().await? {
                let Some(request) = line.strip_suffix(" HTTP/1.1") else {
                    continue;
                };
                self.lock().requests.push(request.to_owned());
                if number <= self.lock().broken_up_to {
                    return Err("connection reset".into());
                }
                if request != "GET /hang" {
                    let answer = format!("HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n{number}");
                    lines.get_mut().write_all(answer.as_bytes()).await?;
                }
            }
            Ok(())
        }
    }

    struct Setup {
        machine: Shared,
        socket: PathBuf,
        _directory: TempDir,
    }

    impl Setup {
        fn new() -> Self {
            let (machine, directory) = (Shared::default(), tempfile::tempdir().unwrap());
            let socket = directory.path().join("docker.sock");
            let listener = UnixListener::bind(&socket).unwrap();
            tokio::spawn(serve(Arc::clone(&machine), listener));
            Self {
                machine,
                socket,
                _directory: directory,
            }
        }

        async fn send(&self, request: &str) -> UnixStream {
            let mut client = UnixStream::connect(&self.socket).await.unwrap();
            let head = format!("{request} HTTP/1.1\r\nHost: docker\r\nConnection: close\r\n\r\n");
            client.write_all(head.as_bytes()).await.unwrap();
            client
        }

        /// Returns the body of the answer.
        async fn ask(&self, request: &str) -> String {
            let (mut client, mut answer) = (self.send(request).await, String::new());
            client.read_to_string(&mut answer).await.unwrap();
            answer.split_once("\r\n\r\n").unwrap().1.to_owned()
        }

        async fn wait_until(&self, condition: impl Fn(&FakeMachine) -> bool) {
            let poll = async {
                while !condition(&self.machine.lock()) {
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
            };
            timeout(Duration::from_secs(30), poll).await.unwrap();
        }
    }

    #[tokio::test]
    async fn requests_share_one_login() {
        let proxy = Setup::new();
        for request in ["GET /version", "GET /info", "POST /configs/create"] {
            assert_eq!(proxy.ask(request).await, "1");
        }
    }

    #[tokio::test]
    async fn new_machine_gets_a_new_connection() {
        let proxy = Setup::new();
        proxy.ask("GET /info").await;
        proxy.machine.lock().id = "successor".to_owned();
        assert_eq!(proxy.ask("GET /info").await, "2");
        proxy.wait_until(|it| it.open_connections == 1).await;
    }

    #[tokio::test]
    async fn read_on_a_broken_connection_is_repeated() {
        let proxy = Setup::new();
        proxy.ask("GET /info").await;
        proxy.machine.lock().broken_up_to = 1;
        assert_eq!(proxy.ask("GET /info").await, "2");
    }

    #[tokio::test]
    async fn write_on_a_broken_connection_is_sent_once() {
        let proxy = Setup::new();
        proxy.ask("GET /info").await;
        proxy.machine.lock().broken_up_to = 1;
        assert_eq!(
            proxy.ask("POST /configs/create").await,
            r#"{"message":"cannot connect to Docker inside the machine: connection reset"}"#
        );
        assert_eq!(
            proxy.machine.lock().requests,
            ["GET /info", "POST /configs/create"]
        );
    }

    #[tokio::test]
    async fn command_ends_when_its_client_gives_up() {
        let proxy = Setup::new();
        let client = proxy.send("GET /hang").await;
        proxy.wait_until(|it| !it.requests.is_empty()).await;
        assert_eq!(proxy.ask("GET /info").await, "2");
        drop(client);
        proxy.wait_until(|it| it.open_connections == 1).await;
    }
}
