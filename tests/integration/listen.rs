//! End-to-end tests of the controller's HTTP server on the simulated cloud: health, metrics and the
//! status page. The page is tested in Chromium if it is installed.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::process::{Child, Command, Output, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::Value;

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/swarm-sim.kit");

/// Timeout for each step. Other tests run at the same time, and a browser starts slowly.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Speed of the simulated cloud in tests that observe a repair. It must be slow enough to see the
/// repair.
const PACE: &str = "4";

fn until<T>(what: &str, mut observe: impl FnMut() -> Option<T>) -> T {
    let begun = Instant::now();
    loop {
        if let Some(found) = observe() {
            return found;
        }
        assert!(begun.elapsed() < TIMEOUT, "no {what} within {TIMEOUT:?}");
        sleep(Duration::from_millis(200));
    }
}

/// A process that is killed when this is dropped.
struct Started(Child);

impl Drop for Started {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

struct Cluster {
    directory: tempfile::TempDir,
}

/// A `kitc apply --watch` process and the address that it listens on.
struct Watch {
    process: Started,
    address: SocketAddr,
}

impl Cluster {
    fn new() -> Self {
        Self {
            directory: tempfile::tempdir().expect("a directory"),
        }
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kitc"));
        command
            .args(arguments)
            .current_dir(self.directory.path())
            .env_remove("KIT_STATE_DIR")
            .stdin(Stdio::null());
        command
    }

    fn run(&self, arguments: &[&str]) -> Output {
        self.command(arguments).output().expect("kitc starts")
    }

    fn ok(&self, arguments: &[&str]) -> String {
        let output = self.run(arguments);
        let printed = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(
            output.status.success(),
            "kitc {}: {printed}",
            arguments.join(" ")
        );
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    fn status(&self) -> Value {
        serde_json::from_slice(&self.run(&["status", "--format", "json"]).stdout).expect("JSON")
    }

    fn watch(&self, more: &[&str]) -> Watch {
        self.watch_at("127.0.0.1:0", more).0
    }

    /// Starts a controller that listens at `place`. Also returns its messages before the address.
    fn watch_at(&self, place: &str, more: &[&str]) -> (Watch, String) {
        let arguments = [&["apply", FILE, "--watch", "--listen", place], more].concat();
        let mut child = self
            .command(&arguments)
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .expect("kitc starts");
        let mut printed = BufReader::new(child.stderr.take().expect("its standard error"));
        let process = Started(child);
        let mut before = String::new();
        let address = loop {
            let mut line = String::new();
            assert!(
                printed.read_line(&mut line).expect("UTF-8") > 0,
                "it ended without listening"
            );
            if let Some(rest) = line.strip_prefix("listening on http://") {
                break rest
                    .trim_end_matches(['/', '\n'])
                    .parse()
                    .expect("an address");
            }
            before.push_str(&line);
        };
        // The process would block on a full pipe.
        std::thread::spawn(move || std::io::copy(&mut printed, &mut std::io::sink()));
        (Watch { process, address }, before)
    }
}

struct Answer {
    status: u16,
    head: String,
    body: String,
}

impl Answer {
    fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|error| panic!("{error}: {}", self.body))
    }

    fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().find_map(|line| {
            let (key, value) = line.split_once(": ")?;
            key.eq_ignore_ascii_case(name).then_some(value)
        })
    }
}

impl Watch {
    /// Sends these bytes and returns the response.
    fn raw(&self, request: &str) -> std::io::Result<Answer> {
        let mut stream = TcpStream::connect(self.address)?;
        stream.set_read_timeout(Some(Duration::from_secs(60)))?;
        // The server may respond and close the connection before the end of the request.
        let _ = stream.write_all(request.as_bytes());
        let mut bytes = Vec::new();
        if let Err(error) = stream.read_to_end(&mut bytes)
            && bytes.is_empty()
        {
            return Err(error);
        }
        let text = String::from_utf8(bytes).expect("UTF-8");
        let (head, body) = text.split_once("\r\n\r\n").unwrap_or((&text, ""));
        let status = head
            .split(' ')
            .nth(1)
            .and_then(|code| code.parse().ok())
            .unwrap_or_default();
        Ok(Answer {
            status,
            head: head.to_owned(),
            body: body.to_owned(),
        })
    }

    fn get(&self, path: &str) -> Answer {
        self.raw(&format!(
            "GET {path} HTTP/1.1\r\nHost: {}\r\n\r\n",
            self.address
        ))
        .expect("an answer")
    }

    fn live(&self) -> Value {
        self.get("/live.json").json()
    }

    /// Waits until the cluster is healthy and each controller reported its state.
    fn healthy(&self) -> Value {
        let healthy = |live: &Value| {
            live["state"]["health"] == "healthy" && live["controller_error"].is_null()
        };
        until("healthy cluster", || Some(self.live()).filter(healthy))
    }
}

/// Returns the report without timestamps.
fn timeless(mut report: Value) -> Value {
    for field in ["observed_wall_ms", "outputs", "file_differs"] {
        report[field] = Value::Null;
    }
    for controller in report["replicas"].as_array_mut().expect("a list") {
        controller["wall_ms"] = Value::Null;
    }
    report
}

#[test]
fn page_data_matches_status() {
    let cluster = Cluster::new();
    let watch = cluster.watch(&["--yes", "--pace", PACE]);
    watch.healthy();
    cluster.ok(&["pause"]);
    until("paused cluster", || {
        (watch.live()["state"]["health"] == "paused").then_some(())
    });
    cluster.ok(&["resume"]);
    watch.healthy();

    // The cluster may change between two requests.
    until("the same report", || {
        let shown = watch.get("/status.json");
        (shown.status == 200 && timeless(shown.json()) == timeless(cluster.status())).then_some(())
    });
    let live = watch.live();
    let events = cluster.ok(&["events", "--format", "json"]);
    let events: Vec<Value> = events
        .lines()
        .map(|line| serde_json::from_str(line).expect("JSON"))
        .collect();
    let shown = live["events"].as_array().expect("a list");
    assert!(shown.len() > 10, "{shown:?}");
    for event in shown {
        assert!(
            events.contains(event),
            "`kitc events` does not print {event}"
        );
    }
    let printed = cluster.ok(&["status", "--all"]);
    for row in live["state"]["rows"].as_array().expect("a list") {
        let cells = ["name", "role", "status", "ip", "machine", "volume"]
            .map(|name| row[name].as_str().expect(name));
        let line = printed
            .lines()
            .find(|line| line.starts_with(cells[0]))
            .expect("the member");
        assert!(
            cells.iter().all(|cell| line.contains(cell)),
            "{line}: {row}"
        );
    }
    let headline = live["state"]["headline"].as_str().expect("text");
    assert!(
        headline.starts_with("Healthy: ") && printed.contains(headline),
        "{printed}"
    );

    let health = watch.get("/healthz");
    assert_eq!(health.status, 200, "{}", health.body);
    let health = health.json();
    assert!(
        health["ok"] == true && health["leads"] == true && health["error"].is_null(),
        "{health}"
    );
    assert_eq!(
        health["controllers"].as_array().map(Vec::len),
        Some(3),
        "{health}"
    );

    let before = metrics(&watch);
    assert_eq!(value(&before, "kit_cluster_simulated", &[]), Some(1.0));
    assert_eq!(value(&before, "kit_cluster_problem", &[]), Some(0.0));
    assert_eq!(
        value(
            &before,
            "kit_nodes",
            &[("group", "managers"), ("state", "Ready")]
        ),
        Some(3.0)
    );

    let leader = cluster.status()["leader"]
        .as_str()
        .expect("a leader")
        .to_owned();
    cluster.ok(&["simulate", "kill", "leader"]);
    let down = until("a cluster that needs attention", || {
        Some(watch.live()).filter(|live| live["state"]["needs_attention"] == true)
    });
    assert_ne!(down["state"]["health"], "healthy");
    until("the failed manager", || {
        let live = watch.live();
        let rows = live["state"]["rows"].as_array().expect("a list");
        rows.iter()
            .any(|row| row["name"] == leader.as_str() && row["ready"] == false)
            .then_some(())
    });
    let healed = watch.healthy();
    assert_ne!(
        cluster.status()["leader"],
        leader.as_str(),
        "another manager leads"
    );
    let events = healed["events"].as_array().expect("a list");
    let creates = |event: &Value| {
        event["message"]
            .as_str()
            .is_some_and(|text| text.starts_with("create machine"))
    };
    assert!(
        events.iter().any(|event| event["kind"] == "took-over"),
        "{events:?}"
    );
    assert!(
        events
            .iter()
            .any(|event| event["address"] == leader.as_str() && creates(event)),
        "{events:?}"
    );
    let after = metrics(&watch);
    assert!(value(&after, "kit_cluster_epoch", &[]) > value(&before, "kit_cluster_epoch", &[]));
    let warned = |scrape: &[prometheus_parse::Sample]| {
        value(scrape, "kit_events_total", &[("level", "info")])
    };
    assert!(warned(&after) > warned(&before), "a counter goes up");
}

#[test]
fn planned_update_raises_no_problem() {
    let cluster = Cluster::new();
    let watch = cluster.watch(&["--yes", "--pace", "10"]);
    watch.healthy();
    let former = cluster.status()["leader"].clone();
    cluster.ok(&[
        "apply",
        "--no-wait",
        FILE,
        "--set",
        "machine_type=medium",
        "--yes",
    ]);
    until("a finished update", || {
        let live = watch.live();
        assert_eq!(live["state"]["needs_attention"], false, "{live:#}");
        assert_eq!(watch.get("/healthz").status, 200);
        let updated = live["state"]["rows"]
            .as_array()
            .expect("a list")
            .iter()
            .all(|row| row["type"] == "medium");
        (updated && live["state"]["health"] == "healthy").then_some(())
    });
    assert_ne!(
        cluster.status()["leader"],
        former,
        "the leader was replaced, too"
    );
}

#[test]
fn lost_quorum_is_unhealthy() {
    let cluster = Cluster::new();
    let watch = cluster.watch(&["--yes", "--pace", PACE]);
    watch.healthy();
    cluster.ok(&[
        "simulate",
        "kill",
        "managers.m1",
        "managers.m2",
        "managers.m3",
    ]);
    let health = until("a lost quorum", || {
        Some(watch.get("/healthz")).filter(|health| health.status == 503)
    })
    .json();
    assert!(
        health["ok"] == false && health["leads"] == false,
        "{health}"
    );
}

/// Reads the metrics and checks rules of the text format that the parser does not check.
fn metrics(watch: &Watch) -> Vec<prometheus_parse::Sample> {
    let answer = watch.get("/metrics");
    assert_eq!(answer.status, 200, "{}", answer.body);
    assert_eq!(
        answer.header("content-type"),
        Some("text/plain; version=0.0.4; charset=utf-8")
    );
    let text = answer.body;
    assert!(text.ends_with('\n'));
    let scrape = prometheus_parse::Scrape::parse(text.lines().map(|line| Ok(line.to_owned())))
        .expect("the text format");
    let lines = text.lines().filter(|line| !line.starts_with('#')).count();
    assert_eq!(
        scrape.samples.len(),
        lines,
        "each line is a sample:\n{text}"
    );
    let mut series = BTreeSet::new();
    for sample in &scrape.samples {
        let name = &sample.metric;
        assert!(name.starts_with("kit_"), "{name}");
        assert!(
            scrape.docs.get(name).is_some_and(|help| help.len() > 10),
            "{name} has no HELP"
        );
        assert_eq!(
            text.matches(&format!("# TYPE {name} ")).count(),
            1,
            "{name} has one TYPE"
        );
        let counts = matches!(sample.value, prometheus_parse::Value::Counter(_));
        assert_eq!(
            counts,
            name.ends_with("_total"),
            "{name}: counters, and they alone, end in _total"
        );
        assert!(
            !matches!(sample.value, prometheus_parse::Value::Untyped(_)),
            "{name} has no type"
        );
        let units = [
            "_ms", "_millis", "_minutes", "_kb", "_mb", "_count", "_sum", "_bucket",
        ];
        assert!(
            !units.iter().any(|unit| name.ends_with(unit)),
            "{name} has a unit that is not a base unit of Prometheus"
        );
        assert!(
            !name.contains("_seconds") || name.ends_with("_seconds"),
            "{name}: the unit is last"
        );
        let mut labels: Vec<String> = sample
            .labels
            .iter()
            .map(|(label, text)| format!("{label}={text}"))
            .collect();
        labels.sort();
        assert!(
            series.insert(format!("{name} {labels:?}")),
            "{name} {labels:?} is a duplicate"
        );
    }
    assert!(
        (15..60).contains(&scrape.samples.len()),
        "unexpected number of series:\n{text}"
    );
    promtool(&text);
    scrape.samples
}

/// Checks the metrics with Prometheus's linter if it is installed.
fn promtool(text: &str) {
    let started = Command::new("promtool")
        .args(["check", "metrics"])
        .stdin(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn();
    let Ok(mut child) = started else { return };
    child
        .stdin
        .take()
        .expect("its input")
        .write_all(text.as_bytes())
        .expect("it reads");
    let output = child.wait_with_output().expect("it ends");
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
}

fn value(scrape: &[prometheus_parse::Sample], name: &str, labels: &[(&str, &str)]) -> Option<f64> {
    let sample = scrape.iter().find(|sample| {
        sample.metric == name
            && labels
                .iter()
                .all(|(label, text)| sample.labels.get(label) == Some(text))
    })?;
    match sample.value {
        prometheus_parse::Value::Counter(value) | prometheus_parse::Value::Gauge(value) => {
            Some(value)
        }
        _ => None,
    }
}

#[test]
fn invalid_and_slow_clients_are_harmless() {
    let cluster = Cluster::new();
    let watch = cluster.watch(&["--yes", "--pace", "20"]);
    watch.healthy();
    for path in [
        "/",
        "/live.json",
        "/status.json",
        "/metrics",
        "/healthz",
        "/nothing",
    ] {
        let answer = watch.get(path);
        assert_eq!(
            answer.status,
            if path == "/nothing" { 404 } else { 200 },
            "{path}"
        );
        assert!(
            !answer.head.to_lowercase().contains("access-control"),
            "{}",
            answer.head
        );
        assert_eq!(answer.header("cache-control"), Some("no-store"));
        assert_eq!(answer.header("x-content-type-options"), Some("nosniff"));
        let policy = answer.header("content-security-policy").expect("a policy");
        assert!(
            policy.starts_with("default-src 'none';") && policy.contains("frame-ancestors 'none'"),
            "{policy}"
        );
        assert!(!policy.contains("unsafe"), "{policy}");
        let named = |host: &str| {
            watch
                .raw(&format!("GET {path} HTTP/1.1\r\nHost: {host}\r\n\r\n"))
                .expect("an answer")
        };
        assert_eq!(
            named("localhost:8080").status,
            answer.status,
            "a port that ssh forwards is allowed"
        );
        for host in ["evil.example", "127.0.0.1.evil.example", "10.0.0.1"] {
            let refused = named(host);
            assert_eq!(refused.status, 421, "{host} at {path}");
            assert!(!refused.body.contains("demo"), "{}", refused.body);
        }
        for method in ["POST", "PUT", "DELETE", "OPTIONS", "PATCH", "TRACE"] {
            let request =
                format!("{method} {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n");
            let refused = watch.raw(&request).expect("an answer");
            assert_eq!(refused.status, 405, "{method} {path}");
            assert_eq!(refused.header("allow"), Some("GET, HEAD"));
        }
        let head = watch
            .raw(&format!("HEAD {path} HTTP/1.1\r\nHost: localhost\r\n\r\n"))
            .expect("an answer");
        assert_eq!(
            (head.status, head.body.as_str()),
            (answer.status, ""),
            "HEAD {path}"
        );
    }
    assert!(
        watch
            .raw("GET / HTTP/1.1\r\n\r\n")
            .expect("an answer")
            .status
            >= 400,
        "without a host"
    );
    let long = "x".repeat(64 * 1024);
    for request in [
        format!("GET / HTTP/1.1\r\nHost: localhost\r\nCookie: {long}\r\n\r\n"),
        format!("GET /{long} HTTP/1.1\r\nHost: localhost\r\n\r\n"),
        format!(
            "GET / HTTP/1.1\r\nHost: localhost\r\n{}\r\n",
            "X-A: b\r\n".repeat(200)
        ),
    ] {
        // The server may close the connection before the end of the request.
        assert!(
            watch
                .raw(&request)
                .map_or(true, |answer| (400..=431).contains(&answer.status))
        );
    }

    // More connections than the limit, each with an incomplete request.
    let idle: Vec<TcpStream> = (0..100)
        .map(|_| {
            let mut stream = TcpStream::connect(watch.address).expect("the kernel takes it");
            stream
                .write_all(b"GET / HTTP/1.1\r\nHost: loc")
                .expect("it is sent");
            stream
        })
        .collect();
    let begun = Instant::now();
    assert_eq!(watch.get("/").status, 200);
    assert!(
        begun.elapsed() < Duration::from_secs(5),
        "it waited for their timeout"
    );
    let leader = cluster.status()["leader"]
        .as_str()
        .expect("a leader")
        .to_owned();
    cluster.ok(&["simulate", "kill", "leader"]);
    until("repair with slow clients", || {
        let status = cluster.status();
        (status["converged"] == true && status["leader"] != leader.as_str()).then_some(())
    });
    until("a response after slow clients are disconnected", || {
        (watch.get("/healthz").status == 200).then_some(())
    });
    drop(idle);
}

#[test]
fn invalid_listen_address_fails_before_apply() {
    let cluster = Cluster::new();
    let other = TcpListener::bind("127.0.0.1:0").expect("a port");
    let taken = other.local_addr().expect("its address").to_string();
    for (address, code) in [
        (taken.as_str(), "KIT8060"),
        ("192.0.2.1:24864", "KIT8061"),
        ("0.0.0.0:0", "KIT8061"),
        ("[::]:0", "KIT8061"),
    ] {
        let output = cluster.run(&["apply", FILE, "--yes", "--watch", "--listen", address]);
        let printed = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(1), "{printed}");
        assert!(
            printed.starts_with(&format!("error[{code}]: ")) && printed.contains(address),
            "{printed}"
        );
        assert!(output.stdout.is_empty(), "no plan is printed");
    }
    let foreign = cluster.run(&[
        "apply",
        FILE,
        "--yes",
        "--watch",
        "--listen",
        "192.0.2.1:24864",
        "--allow-remote",
    ]);
    assert!(
        String::from_utf8_lossy(&foreign.stderr).starts_with("error[KIT8060]: "),
        "{foreign:?}"
    );
    let left = std::fs::read_dir(cluster.directory.path())
        .expect("readable")
        .count();
    assert_eq!(left, 0, "nothing was applied");
}

/// Returns the IP of this machine in its network, if it has one. No packet is sent.
fn own_ip() -> Option<IpAddr> {
    let socket = UdpSocket::bind("0.0.0.0:0").ok()?;
    // 192.0.2.0/24 is reserved for documentation.
    socket.connect("192.0.2.1:9").ok()?;
    Some(socket.local_addr().ok()?.ip())
}

#[test]
fn remote_access_warns_and_serves_all_addresses() {
    let cluster = Cluster::new();
    let (mut watch, printed) =
        cluster.watch_at("0.0.0.0:0", &["--allow-remote", "--yes", "--pace", PACE]);
    assert!(
        printed.contains("warning: everyone who can reach 0.0.0.0:")
            && printed.contains("no authentication"),
        "{printed}"
    );
    let port = watch.address.port();
    let loopback = [[127, 0, 0, 1].into(), [127, 8, 8, 8].into()];
    for ip in loopback.into_iter().chain(own_ip()) {
        watch.address = SocketAddr::new(ip, port);
        until("an answer", || {
            (watch.get("/healthz").status == 200).then_some(())
        });
        assert_eq!(watch.live()["cluster"], "demo (simulated)", "at {ip}");
        // Protects against DNS rebinding: other host names are rejected.
        let other = watch.raw(&format!(
            "GET /live.json HTTP/1.1\r\nHost: kit.example:{port}\r\n\r\n"
        ));
        assert!(
            (400..500).contains(&other.expect("an answer").status),
            "at {ip}"
        );
    }
}

#[test]
fn frozen_controller_is_unhealthy() {
    let cluster = Cluster::new();
    cluster.ok(&["apply", FILE, "--yes", "--pace", "20"]);
    let watch = cluster.watch(&["--as", "managers.m1"]);
    let health = until("an answer", || {
        Some(watch.get("/healthz")).filter(|health| health.status == 200)
    })
    .json();
    assert_eq!(
        health["controllers"][0]["member"], "managers.m1",
        "{health}"
    );
    assert_eq!(
        health["leads"], health["controllers"][0]["leads"],
        "{health}"
    );
    cluster.ok(&["simulate", "freeze", "managers.m1"]);
    // If it was the leader, the election may be reported first.
    let frozen = until("a frozen controller", || {
        let health = Some(watch.get("/healthz")).filter(|health| health.status == 503)?;
        let error = health.json()["error"].as_str()?.to_owned();
        let is_frozen = error.starts_with("the controller of managers.m1 has not responded since ");
        is_frozen.then_some(health)
    });
    assert_eq!(frozen.json()["leads"], false);
    assert_eq!(
        value(
            &metrics(&watch),
            "kit_controller_running",
            &[("member", "managers.m1")]
        ),
        Some(0.0)
    );
    assert!(
        watch.live()["controller_error"].is_string(),
        "the page shows the error too"
    );
    cluster.ok(&["simulate", "thaw", "managers.m1"]);
    until("a running controller", || {
        (watch.get("/healthz").status == 200).then_some(())
    });
}

fn chromium() -> &'static str {
    let known = ["chromium", "chromium-browser", "google-chrome"];
    let found = known.into_iter().find(|name| {
        let asked = Command::new(name)
            .arg("--version")
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .status();
        asked.is_ok_and(|status| status.success())
    });
    found.expect("Chromium on the PATH")
}

/// Returns a command for a headless browser with its own profile.
fn browser(name: &str, profile: &tempfile::TempDir, more: &[&str]) -> Command {
    let mut command = Command::new(name);
    command
        .args([
            "--headless",
            "--no-sandbox",
            "--disable-gpu",
            "--disable-dev-shm-usage",
            "--no-first-run",
        ])
        .arg(format!("--user-data-dir={}", profile.path().display()))
        .args(more)
        .stdin(Stdio::null());
    command
}

#[test]
#[ignore = "needs Chromium"]
fn status_page_follows_the_cluster() {
    let name = chromium();
    let cluster = Cluster::new();
    let watch = cluster.watch(&["--yes", "--pace", PACE]);
    watch.healthy();
    let page = format!("http://{}/", watch.address);

    // Content of the page.
    let profile = tempfile::tempdir().expect("a directory");
    let more = [
        "--enable-logging=stderr",
        "--virtual-time-budget=5000",
        "--dump-dom",
        &page,
    ];
    let output = browser(name, &profile, &more).output().expect("a browser");
    let (dom, log) = (
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr),
    );
    let console: Vec<&str> = log
        .lines()
        .filter(|line| line.contains("CONSOLE"))
        .collect();
    assert_eq!(
        console,
        [] as [&str; 0],
        "no violations of the policy and no script errors"
    );
    assert!(
        dom.contains("<title>✓ demo (simulated): Healthy: 4 nodes ready and up to date</title>"),
        "{dom}"
    );
    let status = cluster.status();
    for member in status["members"].as_array().expect("a list") {
        for cell in [
            &member["address"],
            &member["ip"],
            &member["machines"][0]["id"],
        ] {
            let cell = cell.as_str().expect("text");
            assert!(dom.contains(cell), "{cell} is not on the page:\n{dom}");
        }
        assert!(
            member["volume"].is_null()
                || dom.contains(member["volume"]["id"].as_str().expect("text")),
            "{member}"
        );
    }
    for word in [
        "Quorum 3/3, tolerates 1 failure",
        "Controller managers.",
        "took-over",
        "mark volume formed",
    ] {
        assert!(dom.contains(word), "{word} is not on the page:\n{dom}");
    }

    // Updates of the open page. Its title contains the state, and the browser lists the titles of
    // open pages.
    let profile = tempfile::tempdir().expect("a directory");
    let open = browser(name, &profile, &["--remote-debugging-port=0", &page])
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .expect("a browser");
    let _open = Started(open);
    let port = until("the port of the browser's debugger", || {
        let text = std::fs::read_to_string(profile.path().join("DevToolsActivePort")).ok()?;
        text.lines().next()?.parse::<u16>().ok()
    });
    let title = |what: &str, holds: &dyn Fn(&str) -> bool| {
        until(what, || {
            let list = asked(port, "/json/list")?;
            let pages: Value = serde_json::from_str(&list).ok()?;
            let page = pages
                .as_array()?
                .iter()
                .find(|one| one["url"] == page.as_str())?;
            page["title"]
                .as_str()
                .filter(|title| holds(title))
                .map(str::to_owned)
        })
    };
    title("a healthy cluster in the title", &|title| {
        title.starts_with("✓ demo (simulated): Healthy")
    });
    cluster.ok(&["simulate", "kill", "leader"]);
    title("an unhealthy cluster in the title", &|title| {
        title.starts_with("✕ demo (simulated): ")
    });
    title("a repaired cluster in the title", &|title| {
        title.starts_with("✓ demo (simulated): Healthy")
    });
    drop(watch.process);
    title("a lost connection in the title", &|title| {
        title == "? demo (simulated): connection lost"
    });
}

/// Returns the response of the browser's debugging server.
fn asked(port: u16, path: &str) -> Option<String> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).ok()?;
    stream.set_read_timeout(Some(Duration::from_secs(5))).ok()?;
    stream
        .write_all(
            format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
                .as_bytes(),
        )
        .ok()?;
    let mut reader = BufReader::new(stream);
    let mut length = 0;
    loop {
        let mut line = String::new();
        if reader.read_line(&mut line).ok()? == 0 {
            return None;
        }
        let line = line.trim_end().to_ascii_lowercase();
        if line.is_empty() {
            break;
        }
        if let Some(rest) = line.strip_prefix("content-length:") {
            length = rest.trim().parse().ok()?;
        }
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body).ok()?;
    String::from_utf8(body).ok()
}
