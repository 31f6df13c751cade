//! Download of `kitc` by new machines: plain HTTP on the port of the join service. The hash in a
//! machine's user data protects the content.

use std::path::PathBuf;
use std::time::Duration;

use futures_util::TryStreamExt as _;
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt as _, Empty, StreamBody};
use hyper::body::{Bytes, Frame, Incoming};
use hyper::header::CONTENT_LENGTH;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use kit_system::limiter::{Limiter, accept};
use kit_system::machine::PROGRAM_PATH;
use kit_system::own_program::{OWN_PROGRAM, own_sha256};
use tokio::fs::File;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_util::io::ReaderStream;

use super::server::DOWNLOADS;

/// Timeout for a request.
const REQUEST_WITHIN: Duration = Duration::from_secs(5);

/// Timeout for a download, as in the prelude of user data.
const SENT_WITHIN: Duration = Duration::from_secs(300);

/// Size of one read. Each read waits for another thread: with the default of 4 KiB, a busy manager
/// took minutes for one download.
const CHUNK_BYTES: usize = 1 << 20;

/// Returns the path of the running program, if it has this SHA-256.
#[must_use]
pub fn own_program(sha256: &str) -> Option<PathBuf> {
    own_sha256()
        .is_ok_and(|own| own == sha256)
        .then(|| OWN_PROGRAM.into())
}

/// Serves only the running program, on a first manager that has no Swarm yet. Runs until it is
/// dropped.
pub async fn serve_own_program(listener: TcpListener) {
    let mut limiter = Limiter::new(DOWNLOADS);
    loop {
        let (stream, from) = accept(&listener).await;
        limiter.admit(from, false, |_| serve(stream, &own_program));
    }
}

/// Answers one request for a program. Errors of the client are ignored: it tries again.
pub(crate) async fn serve(stream: TcpStream, find: &(impl Fn(&str) -> Option<PathBuf> + Sync)) {
    let service = service_fn(|request: Request<Incoming>| async move {
        let sha256 = request.uri().path().strip_prefix(PROGRAM_PATH);
        let found = match sha256.and_then(find) {
            Some(path) => opened(&path).await.ok(),
            None => None,
        };
        Ok::<_, !>(found.unwrap_or_else(not_found))
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(REQUEST_WITHIN)
        .keep_alive(false)
        .serve_connection(TokioIo::new(stream), service);
    let _ = timeout(SENT_WITHIN, connection).await;
}

type Body = BoxBody<Bytes, std::io::Error>;

async fn opened(path: &std::path::Path) -> std::io::Result<Response<Body>> {
    let file = File::open(path).await?;
    let length = file.metadata().await?.len();
    let chunks = ReaderStream::with_capacity(file, CHUNK_BYTES);
    let mut response = Response::new(StreamBody::new(chunks.map_ok(Frame::data)).boxed());
    response.headers_mut().insert(CONTENT_LENGTH, length.into());
    Ok(response)
}

fn not_found() -> Response<Body> {
    let mut response = Response::new(Empty::new().map_err(|never| never).boxed());
    *response.status_mut() = StatusCode::NOT_FOUND;
    response
}
