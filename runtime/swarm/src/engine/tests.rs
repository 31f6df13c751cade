use std::assert_matches;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU32, Ordering};

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixListener;
use tokio::sync::oneshot;

use super::*;

/// Behavior of a fake engine for the next request.
pub(crate) enum Reply {
    /// Answers with this status and body.
    Complete(u16, String),
    /// Disconnects in the middle of its answer.
    Incomplete,
    /// Disconnects without an answer.
    Disconnect,
    /// Never answers.
    None,
    /// Behaves so after this signal. Later requests wait.
    After(oneshot::Receiver<()>, Box<Reply>),
}

/// Fake engine with prepared answers that records its requests.
pub(crate) struct FakeEngine {
    pub(crate) engine: Engine,
    pub(crate) asked: Arc<Mutex<Vec<String>>>,
    /// Number of requests for its API versions.
    negotiations: Arc<AtomicU32>,
    _directory: tempfile::TempDir,
}

impl FakeEngine {
    pub(crate) fn with_replies(answers: Vec<Reply>) -> Self {
        let mut answers = VecDeque::from(answers);
        Self::answering(move |_| answers.pop_front().expect("unexpected request"))
    }

    /// Starts an engine that answers each request by `answer`, which gets the request line and
    /// the body.
    pub(crate) fn answering(mut answer: impl FnMut(&str) -> Reply + Send + 'static) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("docker.sock");
        let listener = UnixListener::bind(&socket).unwrap();
        let asked = Arc::new(Mutex::new(Vec::new()));
        let received = Arc::clone(&asked);
        let negotiations = Arc::new(AtomicU32::new(0));
        let negotiated = Arc::clone(&negotiations);
        tokio::spawn(async move {
            let mut kept = Vec::new();
            while let Ok((mut stream, _)) = listener.accept().await {
                let request = read_request(&mut stream).await;
                // As Docker 20.10, but it requires the version. Tests see the requests without
                // it.
                let mut answer = match request.split_once(" /v1.41/") {
                    Some((method, rest)) => {
                        let request = format!("{method} /{rest}");
                        let answer = answer(&request);
                        received.lock().push(request);
                        answer
                    }
                    None if request == "GET /version" => {
                        negotiated.fetch_add(1, Ordering::SeqCst);
                        reply(r#"{"ApiVersion":"1.41","MinAPIVersion":"1.12"}"#)
                    }
                    None => error_reply(
                        400,
                        &format!("wrong version in the request line: {request}"),
                    ),
                };
                while let Reply::After(signal, later) = answer {
                    signal.await.unwrap();
                    answer = *later;
                }
                match answer {
                    Reply::Complete(status, body) => {
                        let head =
                            format!("HTTP/1.1 {status} x\r\nContent-Type: application/json\r\n");
                        let head = format!(
                            "{head}Connection: close\r\nContent-Length: {}\r\n\r\n",
                            body.len()
                        );
                        stream
                            .write_all(&[head.as_bytes(), body.as_bytes()].concat())
                            .await
                            .unwrap();
                    }
                    Reply::Incomplete => stream
                        .write_all(b"HTTP/1.1 200 x\r\nContent-Length: 99\r\n\r\n{")
                        .await
                        .unwrap(),
                    Reply::Disconnect => drop(stream),
                    Reply::None | Reply::After(..) => kept.push(stream),
                }
            }
        });
        Self {
            engine: Engine::at(socket),
            asked,
            negotiations,
            _directory: directory,
        }
    }

    pub(crate) fn asked(&self) -> Vec<String> {
        self.asked.lock().clone()
    }
}

pub(crate) fn reply(body: &str) -> Reply {
    Reply::Complete(200, body.to_owned())
}

pub(crate) fn error_reply(status: u16, message: &str) -> Reply {
    Reply::Complete(
        status,
        serde_json::json!({ "message": message }).to_string(),
    )
}

/// Reads a request and returns its first line and body.
async fn read_request(stream: &mut tokio::net::UnixStream) -> String {
    let mut bytes = Vec::new();
    loop {
        let text = String::from_utf8_lossy(&bytes).into_owned();
        if let Some((head, body)) = text.split_once("\r\n\r\n") {
            let length = head
                .lines()
                .find_map(|line| {
                    line.to_ascii_lowercase()
                        .strip_prefix("content-length: ")?
                        .parse()
                        .ok()
                })
                .unwrap_or(0);
            if body.len() >= length {
                let first = head
                    .lines()
                    .next()
                    .unwrap_or_default()
                    .trim_end_matches(" HTTP/1.1");
                return format!("{first} {body}").trim_end().to_owned();
            }
        }
        let mut part = [0; 4096];
        let read = stream.read(&mut part).await.unwrap();
        assert_ne!(read, 0, "incomplete request");
        bytes.extend_from_slice(&part[..read]);
    }
}

#[test]
fn docker_host_and_contexts_choose_the_socket() {
    let directory = tempfile::tempdir().unwrap();
    let write = |path: &str, text: &str| {
        let path = directory.path().join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    };
    let socket = |variables: &[(&str, &str)]| {
        let config = ("DOCKER_CONFIG", directory.path().to_str().unwrap());
        let find = |name: &str| {
            variables
                .iter()
                .chain([&config])
                .find(|(known, _)| *known == name)
        };
        socket_from(|name| find(name).map(|(_, value)| value.into()))
            .map_err(|error| error.to_string())
    };
    assert_eq!(
        socket(&[]),
        Ok(DEFAULT_SOCKET.into()),
        "without any setting"
    );
    // Files as `docker context create` and `docker context use` write them.
    let context = |host: &str, name: &str| {
        format!(
            r#"{{"Name":"{name}","Metadata":{{}},"Endpoints":{{"docker":{{"Host":"{host}","SkipTLSVerify":false}}}}}}"#
        )
    };
    write(
        "contexts/meta/1a/meta.json",
        &context("unix:///run/user/1000/docker.sock", "rootless"),
    );
    write(
        "contexts/meta/2b/meta.json",
        &context("ssh://ops@build", "build"),
    );
    write("config.json", r#"{"auths":{},"currentContext":"rootless"}"#);
    assert_eq!(socket(&[]), Ok("/run/user/1000/docker.sock".into()));
    assert_eq!(
        socket(&[("DOCKER_CONTEXT", "default")]),
        Ok(DEFAULT_SOCKET.into())
    );
    assert_eq!(
        socket(&[
            ("DOCKER_HOST", "unix:///a.sock"),
            ("DOCKER_CONTEXT", "build")
        ]),
        Ok("/a.sock".into())
    );
    for (variable, value, address) in [
        ("DOCKER_CONTEXT", "build", "ssh://ops@build"),
        ("DOCKER_CONTEXT", "gone", "not defined"),
        (
            "DOCKER_HOST",
            "tcp://127.0.0.1:2375",
            "tcp://127.0.0.1:2375",
        ),
    ] {
        let error = socket(&[(variable, value)]).unwrap_err();
        assert!(
            error.contains(address) && error.contains("unix socket"),
            "{error}"
        );
    }
}

#[test]
fn rpc_prefixes_are_removed_from_messages() {
    let error_text = "rpc error: code = Unknown desc = rpc error: code = DeadlineExceeded desc = context canceled";
    assert_eq!(words_of(error_text), "context canceled");
    assert_eq!(words_of(" plain words\n"), "plain words");
}

#[tokio::test]
async fn unreachable_engine_gives_no_answer() {
    let gone = Engine::at("/nowhere/docker.sock");
    let error = gone
        .send_request(QUERY_TIMEOUT, async |docker| docker.version().await)
        .await
        .unwrap_err();
    assert!(
        matches!(&error, EngineError::Silent(why) if why.contains("/nowhere/docker.sock")),
        "{error:?}"
    );
    for answer in [Reply::Incomplete, Reply::Disconnect] {
        let fake = FakeEngine::with_replies(vec![answer]);
        let error = fake
            .engine
            .send_request(QUERY_TIMEOUT, async |docker| docker.version().await)
            .await
            .unwrap_err();
        assert_matches!(error, EngineError::Silent(_));
    }
}

#[tokio::test]
async fn version_is_negotiated_once_and_again_after_a_refusal() {
    let too_old = "client version 1.41 is too old. Minimum supported API version is 1.44";
    let fake = FakeEngine::with_replies(vec![reply("{}"), error_reply(400, too_old), reply("{}")]);
    let info = || {
        fake.engine
            .send_request(QUERY_TIMEOUT, async |docker| docker.info().await)
    };
    info().await.unwrap();
    assert_eq!(info().await.unwrap_err().to_string(), too_old);
    assert_eq!(fake.negotiations.load(Ordering::SeqCst), 1);
    info().await.unwrap();
    assert_eq!(fake.negotiations.load(Ordering::SeqCst), 2);
}

#[tokio::test]
async fn request_times_out() {
    let fake = FakeEngine::with_replies(vec![Reply::None]);
    let time_limit = Duration::from_millis(50);
    let error = fake
        .engine
        .send_request(time_limit, async |docker| docker.version().await)
        .await
        .unwrap_err();
    assert!(
        matches!(&error, EngineError::Silent(why) if why.contains("did not answer within")),
        "{error:?}"
    );
}
