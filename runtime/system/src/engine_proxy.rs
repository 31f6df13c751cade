//! An HTTP proxy from a socket on this computer to the Docker Engine of a machine.
//!
//! Kit's client opens a connection for each request. A connection to a machine costs a login and a
//! start of `docker`, so the proxy uses each one for many requests.

use std::sync::Arc;
use std::time::Duration;

use http_body_util::{Either, Full};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{CONNECTION, CONTENT_TYPE, HeaderValue, UPGRADE};
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper::upgrade::{self, OnUpgrade};
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::io::DuplexStream;
use tokio::net::UnixListener;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use crate::AnyError;

/// Time after which an unused connection is closed instead of used: a firewall may have dropped it.
const MAX_IDLE: Duration = Duration::from_secs(90);

/// Time for the command of a broken connection to end with its error.
const EXIT_TIMEOUT: Duration = Duration::from_secs(1);

const BUFFER_BYTES: usize = 64 << 10;

/// A body that passes through, or one of the proxy itself.
type Body = Either<Incoming, Full<Bytes>>;

/// The way to the Docker Engine of one member.
pub trait Dialer: Send + Sync + 'static {
    /// Returns a name of the member's current machine. Connections to another one are closed.
    fn machine(&self) -> impl Future<Output = Result<String, AnyError>> + Send;

    /// Connects `stream` to the Engine of that machine, until the Engine closes.
    fn dial(&self, stream: DuplexStream) -> impl Future<Output = Result<(), AnyError>> + Send;
}

/// A connection to an Engine. Its command ends when it is dropped.
struct Upstream {
    machine: String,
    sender: SendRequest<Body>,
    command: JoinSet<Result<(), AnyError>>,
    used_at: Instant,
}

struct Proxy<D> {
    dialer: Arc<D>,
    /// Connections that are idle, or still deliver the body of an answer.
    pool: Mutex<Vec<Upstream>>,
}

/// Forwards the requests of each client. If the Engine cannot be reached, the client gets the
/// status 503 with a message in Docker's format. A request that changes something is sent once.
pub async fn serve(dialer: impl Dialer, listener: UnixListener) {
    let proxy = Arc::new(Proxy {
        dialer: Arc::new(dialer),
        pool: Mutex::default(),
    });
    let mut clients = JoinSet::new();
    while let Ok((client, _)) = listener.accept().await {
        while clients.try_join_next().is_some() {}
        let proxy = Arc::clone(&proxy);
        let service = service_fn(move |request| Arc::clone(&proxy).answer(request));
        let connection = Builder::new().serve_connection(TokioIo::new(client), service);
        clients.spawn(connection.with_upgrades());
    }
}

impl<D: Dialer> Proxy<D> {
    async fn answer(self: Arc<Self>, request: Request<Incoming>) -> Result<Response<Body>, !> {
        Ok(match self.forward(request).await {
            Ok(response) => response.map(Either::Left),
            Err(error) => unavailable(&error).map(Either::Right),
        })
    }

    /// If the client gives up, this future is dropped, and with it the connection that hangs.
    async fn forward(
        &self,
        mut request: Request<Incoming>,
    ) -> Result<Response<Incoming>, AnyError> {
        let machine = self.dialer.machine().await?;
        if request.headers().contains_key(UPGRADE) {
            let client = upgrade::on(&mut request);
            let mut upstream = self.connect(machine).await?;
            let mut response = upstream.send(request.map(Either::Left)).await?;
            if response.status() == StatusCode::SWITCHING_PROTOCOLS {
                tokio::spawn(upstream.relay(client, upgrade::on(&mut response)));
            } else {
                self.pool.lock().push(upstream);
            }
            return Ok(response);
        }
        let (mut head, body) = request.into_parts();
        head.headers.remove(CONNECTION);
        // An idle connection may have ended unnoticed, as in a reboot.
        while head.method.is_safe()
            && let Some(upstream) = self.take_idle(&machine)
        {
            let request = Request::from_parts(head.clone(), Either::Right(Full::default()));
            if let Ok(response) = self.send(upstream, request).await {
                return Ok(response);
            }
        }
        let upstream = match self.take_idle(&machine) {
            Some(upstream) => upstream,
            None => self.connect(machine).await?,
        };
        let request = Request::from_parts(head, Either::Left(body));
        self.send(upstream, request).await
    }

    fn take_idle(&self, machine: &str) -> Option<Upstream> {
        let mut pool = self.pool.lock();
        pool.retain(|it| {
            let is_expired = it.sender.is_ready() && it.used_at.elapsed() > MAX_IDLE;
            it.machine == machine && !it.sender.is_closed() && !is_expired
        });
        let latest = pool.iter().rposition(|it| it.sender.is_ready())?;
        Some(pool.remove(latest))
    }

    async fn connect(&self, machine: String) -> Result<Upstream, AnyError> {
        let (near, far) = tokio::io::duplex(BUFFER_BYTES);
        let (sender, connection) = handshake(TokioIo::new(near)).await?;
        // It ends with the command.
        tokio::spawn(connection.with_upgrades());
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
        request: Request<Body>,
    ) -> Result<Response<Incoming>, AnyError> {
        let response = upstream.send(request).await?;
        self.pool.lock().push(upstream);
        Ok(response)
    }
}

impl Upstream {
    async fn send(&mut self, request: Request<Body>) -> Result<Response<Incoming>, AnyError> {
        match self.sender.send_request(request).await {
            Ok(response) => {
                self.used_at = Instant::now();
                Ok(response)
            }
            Err(error) => match timeout(EXIT_TIMEOUT, self.command.join_next()).await {
                Ok(Some(Ok(Err(cause)))) => Err(cause),
                _ => Err(error.into()),
            },
        }
    }

    /// Passes bytes in both directions, as `docker exec` and `docker build` need. The command runs
    /// for that time.
    async fn relay(self, client: OnUpgrade, engine: OnUpgrade) -> Result<(), AnyError> {
        let (client, engine) = tokio::try_join!(client, engine)?;
        tokio::io::copy_bidirectional(&mut TokioIo::new(client), &mut TokioIo::new(engine)).await?;
        Ok(())
    }
}

fn unavailable(error: &AnyError) -> Response<Full<Bytes>> {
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

    impl Dialer for Shared {
        async fn machine(&self) -> Result<String, AnyError> {
            Ok(self.lock().id.clone())
        }

        async fn dial(&self, stream: DuplexStream) -> Result<(), AnyError> {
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
                if request == "POST /exec" {
                    return echo_after_the_end_of_input(lines.into_inner()).await;
                }
                if request != "GET /hang" {
                    let answer = format!("HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n{number}");
                    lines.get_mut().write_all(answer.as_bytes()).await?;
                }
            }
            Ok(())
        }
    }

    async fn echo_after_the_end_of_input(
        mut stream: BufReader<DuplexStream>,
    ) -> Result<(), AnyError> {
        while stream.read_line(&mut String::new()).await? > "\r\n".len() {}
        let head = "HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n";
        stream.write_all(head.as_bytes()).await?;
        let mut input = Vec::new();
        stream.read_to_end(&mut input).await?;
        Ok(stream.write_all(&input).await?)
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
    async fn upgraded_connection_still_answers_after_the_end_of_its_input() {
        let proxy = Setup::new();
        let mut client = BufReader::new(UnixStream::connect(&proxy.socket).await.unwrap());
        let head =
            "POST /exec HTTP/1.1\r\nHost: docker\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n";
        client.write_all(head.as_bytes()).await.unwrap();
        while client.read_line(&mut String::new()).await.unwrap() > "\r\n".len() {}
        client.write_all(b"select 1").await.unwrap();
        client.shutdown().await.unwrap();
        let mut output = String::new();
        client.read_to_string(&mut output).await.unwrap();
        assert_eq!(output, "select 1");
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
