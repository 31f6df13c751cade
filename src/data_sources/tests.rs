//! Tests of the data sources with real files, and HTTP servers on loopback.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpListener;
use std::sync::Mutex;

use kit_loader::{Fetcher, Limits};
use kit_model::MetadataValue;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};

use super::*;

fn question(path: &str, argument: Option<&str>) -> MetadataQuery {
    MetadataQuery {
        path: path.to_owned(),
        arguments: argument
            .iter()
            .map(|text| ("path".to_owned(), Value::String((*text).to_owned())))
            .collect(),
        provider: None,
    }
}

fn text(answer: Result<MetadataAnswer, MetadataError>) -> String {
    match answer.expect("an answer").value {
        MetadataValue::Text(text) => text,
        other => panic!("{other:?}"),
    }
}

fn absent(answer: Result<MetadataAnswer, MetadataError>) -> String {
    match answer.expect("an answer").value {
        MetadataValue::Absent(why) => why,
        other => panic!("{other:?}"),
    }
}

fn why(answer: Result<MetadataAnswer, MetadataError>) -> String {
    answer.expect_err("no answer").why
}

#[test]
fn env_reads_variables() {
    // Set by cargo.
    let name = "CARGO_MANIFEST_DIR";
    assert_eq!(
        text(EnvSource.look_up(&question(name, None))),
        env!("CARGO_MANIFEST_DIR")
    );
    assert!(
        absent(EnvSource.look_up(&question("KIT_TEST_UNSET", None)))
            .contains("KIT_TEST_UNSET is not set")
    );
}

#[test]
fn file_paths_are_relative_to_the_directory() {
    let directory = tempfile::tempdir().expect("a directory");
    let source = FileSource {
        directory: directory.path().join("clusters"),
    };
    let ask = |path: &str| source.look_up(&question("text", Some(path)));
    fs::create_dir(directory.path().join("clusters")).expect("a directory");
    fs::write(directory.path().join("clusters/motd"), "hello\n").expect("a file");
    fs::write(directory.path().join("sibling"), "two\n\n").expect("a file");
    assert_eq!(text(ask("motd")), "hello");
    assert_eq!(text(ask("../sibling")), "two\n");
    assert_eq!(
        text(ask(directory
            .path()
            .join("sibling")
            .to_str()
            .expect("UTF-8"))),
        "two\n"
    );
    assert!(absent(ask("mtod")).contains("there is no file"));
    assert!(absent(ask("motd/inner")).contains("there is no file"));
    assert!(why(ask("~/motd")).contains("is not expanded"));
    assert!(why(ask("")).contains("empty"));
    assert!(why(ask("..")).contains("not a regular file"));
    fs::write(directory.path().join("clusters/latin"), b"caf\xe9").expect("a file");
    assert!(why(ask("latin")).contains("invalid UTF-8 at byte 3"));
    fs::write(
        directory.path().join("clusters/large"),
        vec![b'x'; MAX_ANSWER_BYTES + 1],
    )
    .expect("a file");
    assert!(why(ask("large")).contains("larger than"));
    fs::write(
        directory.path().join("clusters/large"),
        vec![b'x'; MAX_ANSWER_BYTES],
    )
    .expect("a file");
    assert_eq!(text(ask("large")).len(), MAX_ANSWER_BYTES);
}

#[test]
fn named_pipe_does_not_block() {
    let directory = tempfile::tempdir().expect("a directory");
    let pipe = directory.path().join("pipe");
    let created = std::process::Command::new("mkfifo")
        .arg(&pipe)
        .status()
        .expect("mkfifo");
    assert!(created.success());
    let began = Instant::now();
    assert!(
        why(FileSource {
            directory: directory.path().to_owned()
        }
        .look_up(&question("text", Some("pipe"))))
        .contains("not a regular file")
    );
    assert!(began.elapsed() < Duration::from_secs(5));
}

#[derive(Clone)]
enum Reply {
    Body(Vec<u8>),
    Status(&'static str),
    Redirect(String),
    /// A body without an end.
    Endless,
    /// Nothing at all.
    Hang,
    /// A byte of the body now and then.
    Trickle,
}

type Replies = Arc<Mutex<BTreeMap<String, Reply>>>;

/// Answers one request. Returns none if the client closed the connection.
fn serve(mut stream: impl Read + Write, replies: &Replies) -> Option<()> {
    let mut request = Vec::new();
    let mut byte = [0];
    while !request.ends_with(b"\r\n\r\n") {
        stream.read_exact(&mut byte).ok()?;
        request.push(byte[0]);
    }
    let path = String::from_utf8(request)
        .ok()?
        .split(' ')
        .nth(1)?
        .to_owned();
    let reply = replies
        .lock()
        .expect("no panic")
        .get(&path)
        .cloned()
        .unwrap_or(Reply::Status("404 Not Found"));
    let mut whole = |status: &str, more: &str, body: &[u8]| {
        let head = format!(
            "HTTP/1.1 {status}\r\nconnection: close\r\n{more}content-length: {}\r\n\r\n",
            body.len()
        );
        stream.write_all(&[head.as_bytes(), body].concat()).ok()?;
        stream.flush().ok()
    };
    match reply {
        Reply::Body(body) => whole("200 OK", "", &body),
        Reply::Status(status) => whole(status, "", b"nothing"),
        Reply::Redirect(to) => whole("302 Found", &format!("location: {to}\r\n"), b""),
        Reply::Hang => {
            thread::sleep(Duration::from_secs(60));
            None
        }
        Reply::Endless => {
            stream
                .write_all(b"HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n")
                .ok()?;
            loop {
                stream.write_all(&[b'#'; 65_536]).ok()?;
            }
        }
        Reply::Trickle => {
            stream
                .write_all(b"HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n")
                .ok()?;
            loop {
                stream.write_all(b"#").and_then(|()| stream.flush()).ok()?;
                thread::sleep(Duration::from_millis(100));
            }
        }
    }
}

/// A server on loopback, of HTTPS or of plain HTTP.
struct Server {
    base: String,
    replies: Replies,
}

impl Server {
    fn plain() -> Server {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let base = format!("http://{}", listener.local_addr().expect("an address"));
        let replies = Replies::default();
        let shared = Arc::clone(&replies);
        // Ends with the process.
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let replies = Arc::clone(&shared);
                thread::spawn(move || serve(stream, &replies));
            }
        });
        Server { base, replies }
    }

    fn tls(issuer: &Issuer<'static, KeyPair>) -> Server {
        let key = KeyPair::generate().expect("a key");
        let params = CertificateParams::new(vec!["localhost".to_owned()]).expect("parameters");
        let certificate = params.signed_by(&key, issuer).expect("a certificate");
        let key = PrivateKeyDer::from(PrivatePkcs8KeyDer::from(key.serialize_der()));
        let config = ServerConfig::builder_with_provider(kit_system::tls::provider().into())
            .with_safe_default_protocol_versions()
            .expect("versions")
            .with_no_client_auth()
            .with_single_cert(vec![certificate.der().clone()], key);
        let config = Arc::new(config.expect("a configuration"));
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let base = format!(
            "https://localhost:{}",
            listener.local_addr().expect("an address").port()
        );
        let replies = Replies::default();
        let shared = Arc::clone(&replies);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let (config, replies) = (Arc::clone(&config), Arc::clone(&shared));
                thread::spawn(move || {
                    let connection = ServerConnection::new(config).ok()?;
                    let mut stream = StreamOwned::new(connection, stream);
                    serve(&mut stream, &replies)?;
                    stream.conn.send_close_notify();
                    stream.flush().ok()
                });
            }
        });
        Server { base, replies }
    }

    fn set(&self, path: &str, reply: Reply) -> String {
        self.replies
            .lock()
            .expect("no panic")
            .insert(path.to_owned(), reply);
        format!("{}{path}", self.base)
    }
}

fn authority() -> (String, Issuer<'static, KeyPair>) {
    let mut params = CertificateParams::new(Vec::new()).expect("parameters");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let key = KeyPair::generate().expect("a key");
    let pem = params.self_signed(&key).expect("a certificate").pem();
    (pem, Issuer::new(params, key))
}

fn pages(pem: &str) -> HttpSource {
    let limits = Limits {
        time: Duration::from_secs(1),
        bytes: 100_000,
    };
    let fetcher = Fetcher::with_loopback(Some(pem.as_bytes()), limits);
    HttpSource {
        fetcher: Arc::new(fetcher.into()),
    }
}

#[test]
fn http_fetches_https_and_loopback_urls() {
    let (pem, issuer) = authority();
    let (safe, plain) = (Server::tls(&issuer), Server::plain());
    let source = pages(&pem);
    let ask = |url: &str| source.look_up(&question("page", Some(url)));
    assert_eq!(
        text(ask(&safe.set("/size", Reply::Body(b"3\n".to_vec())))),
        "3"
    );
    assert_eq!(
        text(ask(&plain.set("/size", Reply::Body(b"4\n".to_vec())))),
        "4"
    );
    assert_eq!(
        text(ask(&safe.set("/moved", Reply::Redirect("/size".to_owned())))),
        "3"
    );
    assert_eq!(
        text(ask(
            &plain.set("/up", Reply::Redirect(format!("{}/size", safe.base)))
        )),
        "3"
    );
    assert!(absent(ask(&format!("{}/nothing", safe.base))).contains("404 Not Found"));
}

#[test]
fn http_reports_errors() {
    let (pem, issuer) = authority();
    let (safe, plain) = (Server::tls(&issuer), Server::plain());
    let source = pages(&pem);
    let refused = |url: &str| why(source.look_up(&question("page", Some(url))));
    plain.set("/inner", Reply::Body(b"inner".to_vec()));
    // A remote server cannot redirect to a service of this machine.
    let down = refused(&safe.set("/down", Reply::Redirect(format!("{}/inner", plain.base))));
    assert!(down.contains("which is not HTTPS"), "{down}");
    assert!(refused("http://example.invalid/size").contains("it is not HTTPS"));
    assert!(refused("ftp://localhost/size").contains("it is not HTTPS"));
    assert!(refused("size.json").contains("is not a valid URL"));
    assert!(refused("https://user:word@localhost/size").contains("a user name or password"));
    assert!(
        refused(&safe.set("/broken", Reply::Status("500 Internal Server Error"))).contains("500")
    );
    assert!(refused(&safe.set("/endless", Reply::Endless)).contains("more than 100000 bytes"));
    assert!(
        refused(&safe.set("/latin", Reply::Body(b"caf\xe9".to_vec()))).contains("invalid UTF-8")
    );
    assert!(
        refused(&safe.set("/circle", Reply::Redirect("/circle".to_owned())))
            .contains("redirects more than")
    );
    let other = pages(&authority().0);
    let wrong = why(other.look_up(&question("page", Some(&format!("{}/latin", safe.base)))));
    assert!(
        wrong.contains("certificate") || wrong.contains("nknown"),
        "{wrong}"
    );
    for slow in [Reply::Hang, Reply::Trickle] {
        let began = Instant::now();
        let wrong = refused(&safe.set("/slow", slow));
        assert!(wrong.contains("timed out"), "{wrong}");
        assert!(
            began.elapsed() < Duration::from_secs(10),
            "{:?}",
            began.elapsed()
        );
    }
    let closed = TcpListener::bind("127.0.0.1:0")
        .expect("a port")
        .local_addr()
        .expect("an address");
    assert!(refused(&format!("http://{closed}/")).contains("refused"));
}

#[test]
fn panic_is_reported_at_once() {
    let began = Instant::now();
    let answers = query(
        vec![(
            Arc::new(Slow) as Arc<dyn MetadataSource>,
            question("panics", None),
        )],
        Duration::from_secs(30),
    );
    assert!(
        began.elapsed() < Duration::from_secs(10),
        "{:?}",
        began.elapsed()
    );
    assert!(
        answers
            .into_iter()
            .all(|answer| why(answer).contains("panicked"))
    );
}

/// A slow source.
struct Slow;

impl MetadataSource for Slow {
    fn name(&self) -> &'static str {
        "slow"
    }

    fn look_up(&self, question: &MetadataQuery) -> Result<MetadataAnswer, MetadataError> {
        match question.path.as_str() {
            "hangs" => thread::sleep(Duration::from_secs(60)),
            "panics" => panic!("a bug in a source"),
            _ => thread::sleep(Duration::from_millis(100)),
        }
        Ok(MetadataAnswer::text(question.path.clone(), "slow"))
    }
}

#[test]
fn queries_run_concurrently_with_a_timeout() {
    let source: Arc<dyn MetadataSource> = Arc::new(Slow);
    let mut names: Vec<String> = (0..40).map(|number| format!("n{number}")).collect();
    names[3] = "hangs".to_owned();
    names[20] = "panics".to_owned();
    names.extend(["hangs".to_owned(), "last".to_owned()]);
    let questions = names
        .iter()
        .map(|name| (Arc::clone(&source), question(name, None)))
        .collect();
    let began = Instant::now();
    let answers = query(questions, Duration::from_secs(1));
    assert!(
        began.elapsed() < Duration::from_secs(10),
        "{:?}",
        began.elapsed()
    );
    for (name, answer) in names.iter().zip(answers) {
        match name.as_str() {
            "hangs" => assert!(why(answer).contains("no answer within 1 s")),
            "panics" => assert!(why(answer).contains("data source `slow` panicked")),
            name => assert_eq!(text(answer), name),
        }
    }
}

#[test]
fn one_trailing_line_break_is_removed() {
    for (text, expected) in [
        ("a\n", "a"),
        ("a\r\n", "a"),
        ("a\n\n", "a\n"),
        ("a", "a"),
        ("", ""),
        ("\n", ""),
        ("a \n", "a "),
    ] {
        assert_eq!(without_line_break(text), expected, "{text:?}");
    }
}
