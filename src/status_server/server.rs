//! HTTP server with limits on its own thread, so that it can neither block nor crash the
//! controller.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use kit_model::{Address, Spec};
use kit_operator::Operator;
use kit_system::limiter::{Limiter, Limits, Place, Stage};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::timeout;

use super::listener::{Listener, cannot};
use super::page::Page;
use super::routes::ServerState;
use super::status_cache::StatusCache;
use crate::Failure;
use crate::output::progress::write_line;

/// Open connections. A browser has up to six.
const LIMITS: Limits = Limits {
    total: 64,
    per_address: 32,
};

/// Maximum time for a client to send the request headers.
const HEADER_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum duration of a connection, including a new observation and a slow transfer.
const CONNECTION_WITHIN: Duration = Duration::from_secs(20);

/// Maximum size of the request headers: hyper's minimum, which is enough for a browser's cookies
/// for localhost.
const MAX_STATE_BYTES: usize = 8 * 1024;

/// Maximum number of request headers: several times what a browser sends.
const MAX_HEADERS: usize = 64;

/// Number of threads. An observation reads files, which blocks one of them.
const THREADS: usize = 2;

/// Paths that a server answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    All,
    /// Only `/metrics` and `/healthz`. Prometheus may use any name of the machine.
    Metrics,
}

/// Running server. It stops when dropped.
#[derive(Debug)]
pub(crate) struct Server {
    _stop: watch::Sender<()>,
}

impl Server {
    /// Starts the server. `spec` describes the cluster while nothing is committed; `members` are
    /// the managers whose controllers this process runs.
    pub(super) fn start(
        listener: Listener,
        scope: Scope,
        operator: Operator,
        spec: Arc<Spec>,
        members: Vec<Address>,
    ) -> Result<Self, Failure> {
        let address = listener.address();
        let (stop, mut stopped) = watch::channel(());
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(THREADS)
            .enable_all()
            .build();
        let started = runtime.and_then(|runtime| {
            std::thread::Builder::new()
                .name("status-server".to_owned())
                .spawn(move || {
                    let served = runtime.block_on(async {
                        let cache = StatusCache::start(operator.clone(), spec);
                        let state = ServerState {
                            scope,
                            operator,
                            members,
                            cache,
                            page: Page::new(),
                        };
                        tokio::select! {
                            // The sender never sends, so this resolves when it is dropped.
                            _ = stopped.changed() => Ok(()),
                            served = serve(listener, Arc::new(state)) => served,
                        }
                    });
                    if let Err(error) = served {
                        let why = format!("the HTTP server stopped: {error}");
                        write_line(&format!("warning: {why}. The controller continues to run"));
                    }
                    runtime.shutdown_background();
                })
        });
        started.map_err(|error| cannot(address, &error))?;
        Ok(Self { _stop: stop })
    }
}

async fn serve(listener: Listener, state: Arc<ServerState>) -> io::Result<()> {
    let socket = TcpListener::from_std(listener.socket)?;
    let answer = |stream, place| answer(stream, Arc::clone(&state), place);
    Limiter::new(LIMITS).serve(socket, answer).await;
    Ok(())
}

/// Answers one request per connection. Errors of the client are ignored.
async fn answer(stream: TcpStream, state: Arc<ServerState>, place: Place) {
    let Ok(local) = stream.local_addr() else {
        return;
    };
    let service = service_fn(move |request: Request<Incoming>| {
        place.advance(Stage::Active);
        let (state, request) = (Arc::clone(&state), request.map(drop));
        async move { Ok::<_, !>(state.answer(request, local.ip()).await) }
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .max_buf_size(MAX_STATE_BYTES)
        .max_headers(MAX_HEADERS)
        // An idle connection would use up one of the limited number.
        .keep_alive(false)
        .serve_connection(TokioIo::new(stream), service);
    let _ = timeout(CONNECTION_WITHIN, connection).await;
}
