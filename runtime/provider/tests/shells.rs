//! Tests of the user data script in real shells, with curl, GNU wget and busybox wget, against a
//! server on loopback. The script's directories are replaced by temporary ones.
//!
//! Combinations that this machine does not have are skipped, or fail with `KIT_LAB_REQUIRED`.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    clippy::unwrap_used,
    clippy::expect_used
)]
#![allow(clippy::print_stdout, clippy::print_stderr)]

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use kit_graph::{Properties, Script, Value, sha256_hex};
use kit_model::{BootDocument, Generation};

use kit_provider::user_data::{Program, UserData};

/// The limit of EC2.
const MAX_BYTES: usize = 16 << 10;

/// Fake `kitc` that records its arguments and exits with a given status.
const KITC: &str = "#!/bin/sh\n[ \"$1\" != --version ] || exit 0\necho \"$0 $*\" >>\"${0%/*}/../ran\"\nexit $(cat \"${0%/*}/../status\" 2>/dev/null || echo 0)\n";

/// Number of download attempts in these tests, with pauses of 1 and 2 s.
const TRIES: usize = 3;

fn document() -> BootDocument {
    BootDocument {
        uid: "uid".into(),
        address: "managers.m1".into(),
        generation: Generation(0),
        revision: "sha256:1".into(),
        manager: true,
        manager_ips: (1..=7)
            .map(|last| [172, 31, 16, 100 + last].into())
            .collect(),
        seed: true,
        has_volume: true,
        new_node: false,
        data: None,
        disk: None,
        data_disk: None,
        spot: false,
        maintenance: None,
        restores: false,
        docker_version: None,
        docker_source: None,
        health: false,
        join: None,
        creation: None,
    }
}

fn sha256(bytes: &str) -> String {
    sha256_hex(bytes.as_bytes())
        .trim_start_matches("sha256:")
        .to_owned()
}

/// Response of the server to one request.
#[derive(Clone)]
enum Answer {
    /// A complete body.
    Whole(String),
    /// Half of the announced body.
    Torn(String),
    /// An error status.
    Status(&'static str),
    /// One byte per second, without end.
    Slow,
    /// A closed connection.
    Nothing,
}

/// HTTP server on loopback. It sends the given responses in order, and repeats the last one.
struct Server {
    url: String,
    requests: Arc<Mutex<usize>>,
}

impl Server {
    fn answering(answers: Vec<Answer>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!(
            "http://{}/kitc?key=it's-a-secret",
            listener.local_addr().unwrap()
        );
        let requests = Arc::new(Mutex::new(0));
        let count = Arc::clone(&requests);
        thread::spawn(move || {
            for stream in listener.incoming() {
                let number = {
                    let mut count = count.lock().unwrap();
                    *count += 1;
                    *count - 1
                };
                let answer = answers[number.min(answers.len() - 1)].clone();
                thread::spawn(move || respond(stream.unwrap(), &answer));
            }
        });
        Self { url, requests }
    }

    fn requests(&self) -> usize {
        *self.requests.lock().unwrap()
    }
}

fn respond(mut stream: TcpStream, answer: &Answer) {
    let mut request = Vec::new();
    let mut piece = [0; 1024];
    while !request.windows(4).any(|end| end == b"\r\n\r\n") {
        match stream.read(&mut piece) {
            Ok(0) | Err(_) => return,
            Ok(read) => request.extend_from_slice(&piece[..read]),
        }
    }
    let head = |bytes: usize| {
        format!("HTTP/1.1 200 OK\r\nContent-Length: {bytes}\r\nConnection: close\r\n\r\n")
    };
    // The client may have closed the connection.
    let _ = match answer {
        Answer::Whole(text) => write!(stream, "{}{text}", head(text.len())),
        Answer::Torn(text) => write!(stream, "{}{}", head(text.len()), &text[..text.len() / 2]),
        Answer::Status(status) => {
            write!(
                stream,
                "HTTP/1.1 {status}\r\nContent-Length: 4\r\nConnection: close\r\n\r\noops"
            )
        }
        Answer::Slow => {
            let mut written = write!(stream, "{}", head(1 << 20));
            while written.is_ok() {
                thread::sleep(Duration::from_secs(1));
                written = stream.write_all(b"x");
            }
            Ok(())
        }
        Answer::Nothing => Ok(()),
    };
}

/// Machine with a shell, the programs of its image, and its directories.
struct Machine {
    root: tempfile::TempDir,
    shell: Vec<&'static str>,
    fetch_seconds: u64,
    all_seconds: u64,
    wait_seconds: u64,
    fetch_blocks: u64,
}

/// Programs of a minimal image.
const TOOLS: [&str; 15] = [
    "cat",
    "mv",
    "mkdir",
    "rm",
    "ln",
    "chmod",
    "head",
    "sleep",
    "sha256sum",
    "base64",
    "gzip",
    "sh",
    "env",
    "kill",
    "uname",
];

impl Machine {
    /// Creates a machine with this shell and download program.
    fn with(shell: &[&'static str], fetch: &str) -> Self {
        let root = tempfile::tempdir().unwrap();
        for directory in ["tools", "bin", "kit", "each-boot"] {
            fs::create_dir(root.path().join(directory)).unwrap();
        }
        let machine = Self {
            root,
            shell: shell.to_vec(),
            fetch_seconds: 120,
            all_seconds: 3600,
            wait_seconds: 0,
            fetch_blocks: 1 << 20,
        };
        for tool in TOOLS {
            machine.add(tool);
        }
        // The real one writes the buffers of all programs on this computer, which no test can observe.
        symlink(path_of("true").unwrap(), machine.path("tools/sync")).unwrap();
        match fetch {
            "busybox wget" => {
                symlink(path_of("busybox").unwrap(), machine.path("tools/wget")).unwrap()
            }
            "" => {}
            other => machine.add(other),
        }
        machine
    }

    fn add(&self, tool: &str) {
        // Some exist only as shell builtins.
        if let Some(path) = path_of(tool) {
            symlink(path, self.path("tools").join(tool)).unwrap();
        }
    }

    fn remove(&self, tool: &str) {
        fs::remove_file(self.path("tools").join(tool)).unwrap();
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    fn image_has_kitc(&self, text: &str) {
        let path = self.path("bin/kitc");
        fs::write(&path, text).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    }

    /// Runs the user data script in the machine's directories.
    fn boot(&self, data: &UserData<'_>) -> Output {
        let script = data.render(MAX_BYTES).unwrap();
        assert!(script.len() <= MAX_BYTES);
        let root = self.root.path().display();
        let path = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/opt/bin\n";
        let replaced = [
            (path, format!("PATH={root}/bin:{root}/tools\n")),
            ("/var/lib/kit", format!("{root}/kit")),
            ("/dev/console", format!("{root}/console")),
            ("/etc/sudoers.d", root.to_string()),
            ("/etc/ssh", root.to_string()),
            ("/usr/local/bin /opt/bin", format!("{root}/bin")),
            (
                "/var/lib/cloud/scripts/per-boot",
                format!("{root}/each-boot"),
            ),
            (
                "/etc/systemd/system/multi-user.target.wants",
                format!("{root}/units"),
            ),
            (
                "/etc/environment",
                self.path("environment").display().to_string(),
            ),
            ("KIT_TRIES=12", format!("KIT_TRIES={TRIES}")),
            (
                "KIT_FETCH_SECONDS=300",
                format!("KIT_FETCH_SECONDS={}", self.fetch_seconds),
            ),
            (
                "KIT_ALL_SECONDS=480",
                format!("KIT_ALL_SECONDS={}", self.all_seconds),
            ),
            // The shell of BusyBox ignores the PATH, and would run its own command.
            ("poweroff", "echo the power is off >&2".to_owned()),
            (
                "KIT_WAIT_SECONDS=3600",
                format!("KIT_WAIT_SECONDS={}", self.wait_seconds),
            ),
            (
                "KIT_FETCH_BLOCKS=1048576",
                format!("KIT_FETCH_BLOCKS={}", self.fetch_blocks),
            ),
        ];
        let script = replaced.iter().fold(script, |script, (from, to)| {
            assert!(script.contains(from), "{from}");
            script.replace(from, to)
        });
        let file = self.path("user-data");
        fs::write(&file, script).unwrap();
        self.run(&file)
    }

    /// Runs a script in the machine's shell.
    fn run(&self, file: &Path) -> Output {
        let (shell, words) = self.shell.split_first().unwrap();
        let mut command = Command::new(shell);
        command
            .args(words)
            .arg(file)
            .env_clear()
            .env("PATH", "/usr/bin:/bin");
        command.output().unwrap()
    }

    /// Asserts that the machine booted with this `kitc`.
    fn assert_booted(&self, output: &Output, kitc: &str) {
        assert!(output.status.success(), "{}", text_of(output));
        assert_eq!(fs::read_to_string(self.path("bin/kitc")).unwrap(), kitc);
        let ran = fs::read_to_string(self.path("ran")).unwrap();
        let root = self.root.path().display();
        assert_eq!(ran, format!("{root}/bin/kitc boot {root}/kit/boot.json\n"));
    }

    /// Asserts that the boot failed with this message and left no partial download.
    fn assert_refused(&self, output: &Output, words: &str) {
        let text = text_of(output);
        assert!(
            !output.status.success() && text.contains(words),
            "{words}: {text}"
        );
        assert!(
            !self.path("ran").exists() && !self.path("bin/kitc.part").exists(),
            "{text}"
        );
        assert!(!text.contains("a-secret"), "{text}");
    }
}

fn text_of(output: &Output) -> String {
    format!(
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    )
}

fn path_of(program: &str) -> Option<PathBuf> {
    ["/usr/bin", "/bin", "/usr/sbin"]
        .into_iter()
        .map(|directory| Path::new(directory).join(program))
        .find(|it| it.exists())
}

/// Returns a machine for each combination of shell and download program.
fn machines() -> Vec<Machine> {
    let mut found = Vec::new();
    for shell in [
        &["dash"][..],
        &["bash", "--posix"],
        &["bash"],
        &["busybox", "sh"],
    ] {
        for fetch in ["curl", "wget", "busybox wget"] {
            let needed = [shell[0], fetch.split(' ').next().unwrap()];
            match needed
                .into_iter()
                .find(|program| path_of(program).is_none())
            {
                Some(lacking) => {
                    assert!(
                        std::env::var_os("KIT_LAB_REQUIRED").is_none(),
                        "{lacking} is not on this machine"
                    );
                    eprintln!(
                        "NOT TESTED: {shell:?} with {fetch}: {lacking} is not on this machine"
                    );
                }
                None => found.push(Machine::with(shell, fetch)),
            }
        }
    }
    assert!(
        !found.is_empty(),
        "no shell is on this machine: nothing would be tested"
    );
    found
}

fn program(server: &Server) -> Program {
    Program::new(&server.url, &sha256(KITC)).unwrap()
}

fn on_each(machines: Vec<Machine>, test: impl Fn(&Machine) + Sync) {
    thread::scope(|scope| {
        for machine in &machines {
            let test = &test;
            scope.spawn(move || test(machine));
        }
    });
}

#[test]
fn machine_without_kitc_downloads_it() {
    // Unique, to find leftover processes by their argument.
    let seconds = 1_000_000 + u64::from(std::process::id());
    let mut all = machines();
    for machine in &mut all {
        machine.fetch_seconds = seconds;
    }
    on_each(all, |machine| {
        let server = Server::answering(vec![Answer::Whole(KITC.to_owned())]);
        let (boot, program) = (document(), program(&server));
        let revision = "{\"a\":\"it's $HOME `id`\\n\"}";
        let data = UserData {
            boot: &boot,
            managers: &[],
            program: Some(&program),
            setup: None,
            ssh_port: None,
            revision: Some(revision.as_bytes()),
        };
        machine.assert_booted(&machine.boot(&data), KITC);
        assert_eq!(server.requests(), 1);
        let document = fs::read(machine.path("kit/boot.json")).unwrap();
        assert_eq!(
            serde_json::from_slice::<BootDocument>(&document).unwrap(),
            boot
        );
        assert_eq!(
            fs::read_to_string(machine.path("kit/revision.json")).unwrap(),
            format!("{revision}\n")
        );
        for (name, mode) in [
            ("kit/boot.json", 0o600),
            ("kit/revision.json", 0o600),
            ("bin/kitc", 0o755),
        ] {
            assert_eq!(
                fs::metadata(machine.path(name))
                    .unwrap()
                    .permissions()
                    .mode()
                    & 0o777,
                mode,
                "{name}"
            );
        }
        // A second run downloads nothing.
        assert!(machine.boot(&data).status.success());
        assert_eq!(server.requests(), 1);
    });
    let words = |process: fs::DirEntry| {
        fs::read_to_string(process.path().join("cmdline")).unwrap_or_default()
    };
    let argument = format!("\0{seconds}\0");
    let left = fs::read_dir("/proc")
        .unwrap()
        .flatten()
        .map(words)
        .find(|words| words.ends_with(&argument));
    assert_eq!(left, None, "a process is still running");
}

/// cloud-init runs user data once, and records that before it begins. A power cut may come at any
/// moment.
#[test]
fn interrupted_boot_is_repeated_at_the_next_start() {
    on_each(machines(), |machine| {
        let server = Server::answering(vec![
            Answer::Nothing,
            Answer::Nothing,
            Answer::Nothing,
            Answer::Whole(KITC.to_owned()),
        ]);
        let (boot, program) = (document(), program(&server));
        let data = UserData {
            boot: &boot,
            managers: &[],
            program: Some(&program),
            setup: None,
            ssh_port: None,
            revision: None,
        };
        machine.assert_refused(&machine.boot(&data), "boot failed");
        // A power cut empties files that were written shortly before.
        fs::write(machine.path("kit/boot.json"), "").unwrap();
        let each_boot = machine.path("each-boot/kit");
        assert_eq!(
            fs::metadata(&each_boot).unwrap().permissions().mode() & 0o777,
            0o700
        );
        machine.assert_booted(&machine.run(&each_boot), KITC);
        let document = fs::read(machine.path("kit/boot.json")).unwrap();
        assert_eq!(
            serde_json::from_slice::<BootDocument>(&document).unwrap(),
            boot
        );

        // From then on the service runs it, and replaces a damaged kitc.
        fs::create_dir(machine.path("units")).unwrap();
        fs::write(machine.path("units/kit-boot.service"), "").unwrap();
        fs::remove_file(machine.path("ran")).unwrap();
        assert!(machine.run(&each_boot).status.success());
        assert!(!each_boot.exists() && !machine.path("ran").exists());
        fs::write(machine.path("bin/kitc"), &KITC[..KITC.len() / 2]).unwrap();
        machine.assert_booted(&machine.run(&machine.path("kit/start")), KITC);
    });
}

#[test]
fn first_machine_shows_its_login_and_waits_for_kitc() {
    let mut machines = machines();
    for machine in &mut machines {
        machine.wait_seconds = 3600;
    }
    on_each(machines, |machine| {
        let sudoers = "# User rules for admin\nadmin ALL=(ALL) NOPASSWD:ALL\n";
        fs::write(machine.path("90-cloud-init-users"), sudoers).unwrap();
        fs::write(
            machine.path("ssh_host_ed25519_key.pub"),
            "ssh-ed25519 AAAA root@ip\n",
        )
        .unwrap();
        let console = || fs::read_to_string(machine.path("console")).unwrap_or_default();
        let data = UserData {
            boot: &document(),
            managers: &[],
            program: None,
            setup: None,
            ssh_port: None,
            revision: None,
        };
        thread::scope(|scope| {
            let booting = scope.spawn(|| machine.boot(&data));
            while !console().contains("waiting") && !booting.is_finished() {
                thread::sleep(Duration::from_millis(20));
            }
            // Another process writes it: a file that this one holds open while a test forks cannot
            // run.
            fs::write(machine.path("sent"), KITC).unwrap();
            let install = "cp sent part && chmod 755 part && mv part bin/kitc";
            Command::new("sh")
                .args(["-c", install])
                .current_dir(machine.root.path())
                .status()
                .unwrap();
            machine.assert_booted(&booting.join().unwrap(), KITC);
        });
        let expected = "\nkit: user admin\n\nkit: host key ssh-ed25519 AAAA root@ip\n\nkit: waiting for kitc over SSH\n";
        assert_eq!(console(), expected);
    });
}

#[test]
fn kitc_of_the_image_runs_if_no_other_is_set() {
    on_each(machines(), |machine| {
        let server = Server::answering(vec![Answer::Whole(KITC.to_owned())]);
        let (boot, program) = (document(), program(&server));
        let none = UserData {
            boot: &boot,
            managers: &[],
            program: None,
            setup: None,
            ssh_port: None,
            revision: None,
        };
        let named = UserData {
            program: Some(&program),
            ..none
        };
        // Replaced, because its hash differs from the configured one.
        machine.image_has_kitc("#!/bin/sh\nexit 7\n");
        machine.assert_booted(&machine.boot(&named), KITC);
        fs::remove_file(machine.path("ran")).unwrap();
        machine.assert_booted(&machine.boot(&none), KITC);
        assert_eq!(server.requests(), 1);
    });
}

#[test]
fn kitc_comes_from_a_manager_if_one_has_it() {
    on_each(machines(), |machine| {
        let whole = || Server::answering(vec![Answer::Whole(KITC.to_owned())]);
        let (without, manager, fallback) = (
            Server::answering(vec![Answer::Status("404 Not Found")]),
            whole(),
            whole(),
        );
        let url =
            |server: &Server| format!("{}/{}", server.url.split('?').next().unwrap(), sha256(KITC));
        let managers = [url(&without), url(&manager)];
        let (boot, program) = (document(), program(&fallback));
        let data = UserData {
            boot: &boot,
            managers: &managers,
            program: Some(&program),
            setup: None,
            ssh_port: None,
            revision: None,
        };
        machine.assert_booted(&machine.boot(&data), KITC);
        assert_eq!((manager.requests(), fallback.requests()), (1, 0));
        for name in ["ran", "bin/kitc"] {
            fs::remove_file(machine.path(name)).unwrap();
        }
        // After the loss of all managers, the URL is left.
        machine.assert_booted(
            &machine.boot(&UserData {
                managers: &managers[..1],
                ..data
            }),
            KITC,
        );
        assert_eq!(fallback.requests(), 1);
    });
}

#[test]
fn download_from_a_manager_is_repeated() {
    on_each(machines(), |machine| {
        let manager = Server::answering(vec![
            Answer::Status("503 Service Unavailable"),
            Answer::Whole(KITC.to_owned()),
        ]);
        let address = manager.url.split('?').next().unwrap();
        let data = UserData {
            boot: &document(),
            managers: &[format!("{address}/{}", sha256(KITC))],
            program: None,
            setup: None,
            ssh_port: None,
            revision: None,
        };
        machine.assert_booted(&machine.boot(&data), KITC);
    });
}

#[test]
fn machine_that_gets_no_kitc_turns_itself_off() {
    on_each(machines(), |machine| {
        let manager = Server::answering(vec![Answer::Status("404 Not Found")]);
        let address = manager.url.split('?').next().unwrap();
        for (managers, words) in [
            (vec![], "waiting for kitc over SSH"),
            (
                vec![format!("{address}/{}", sha256(KITC))],
                "no manager sent kitc",
            ),
        ] {
            let output = machine.boot(&UserData {
                boot: &document(),
                managers: &managers,
                program: None,
                setup: None,
                ssh_port: None,
                revision: None,
            });
            machine.assert_refused(&output, words);
            machine.assert_refused(&output, "the power is off");
        }
    });
}

#[test]
fn download_of_a_release_uses_the_proxy_of_the_machine() {
    on_each(machines(), |machine| {
        let [origin, proxy] =
            ["", KITC].map(|kitc| Server::answering(vec![Answer::Whole(kitc.to_owned())]));
        let address = proxy.url.split('/').nth(2).unwrap();
        fs::write(
            machine.path("environment"),
            format!(" # no_proxy=*\n  export http_proxy=\"http://{address}\""),
        )
        .unwrap();
        let data = UserData {
            boot: &document(),
            managers: &[],
            program: Some(&program(&origin)),
            setup: None,
            ssh_port: None,
            revision: None,
        };
        machine.assert_booted(&machine.boot(&data), KITC);
    });
}

#[test]
fn kitc_of_managers_with_another_architecture_is_not_used() {
    // As the shell ends a program that the kernel cannot run.
    const FOREIGN: &str = "#!/bin/sh\nexit 126\n";
    on_each(machines(), |machine| {
        let [manager, fallback] =
            [FOREIGN, KITC].map(|kitc| Server::answering(vec![Answer::Whole(kitc.to_owned())]));
        let address = manager.url.split('?').next().unwrap();
        let managers = [format!("{address}/{}", sha256(FOREIGN))];
        let (boot, program) = (document(), program(&fallback));
        let data = UserData {
            boot: &boot,
            managers: &managers,
            program: None,
            setup: None,
            ssh_port: None,
            revision: None,
        };
        machine.assert_refused(&machine.boot(&data), "does not run on this");
        let program = Some(&program);
        machine.assert_booted(&machine.boot(&UserData { program, ..data }), KITC);
    });
}

/// `kitc upgrade` replaces the program and writes its hash.
#[test]
fn upgraded_kitc_stays_after_a_restart() {
    on_each(machines(), |machine| {
        let server = Server::answering(vec![Answer::Whole(KITC.to_owned())]);
        let (boot, program) = (document(), program(&server));
        let data = UserData {
            boot: &boot,
            managers: &[],
            program: Some(&program),
            setup: None,
            ssh_port: None,
            revision: None,
        };
        machine.assert_booted(&machine.boot(&data), KITC);
        let newer = format!("{KITC}# newer\n");
        fs::write(machine.path("bin/kitc"), &newer).unwrap();
        fs::write(
            machine.path("kit/kitc.sha256"),
            format!("{}\n", sha256(&newer)),
        )
        .unwrap();
        fs::remove_file(machine.path("ran")).unwrap();
        machine.assert_booted(&machine.run(&machine.path("kit/start")), &newer);
        assert_eq!(server.requests(), 1);
    });
}

#[test]
fn failed_downloads_are_retried_and_reported() {
    let other = Answer::Whole(KITC.replace("exit", "EXIT"));
    let whole = Answer::Whole(KITC.to_owned());
    let hash = format!("expected SHA-256 {}", sha256(KITC));
    let table: Vec<(Answer, &str)> = vec![
        (other, &hash),
        (
            Answer::Torn(KITC.to_owned()),
            "cannot fetch kitc from http://127.0.0.1",
        ),
        (Answer::Status("404 Not Found"), "404"),
        (Answer::Status("500 Internal Server Error"), "500"),
        (Answer::Nothing, "cannot fetch kitc from http://127.0.0.1"),
    ];
    on_each(machines(), |machine| {
        for (answer, words) in &table {
            // One failure, then success.
            let server = Server::answering(vec![answer.clone(), whole.clone()]);
            let (boot, named) = (document(), program(&server));
            let data = UserData {
                boot: &boot,
                managers: &[],
                program: Some(&named),
                setup: None,
                ssh_port: None,
                revision: None,
            };
            let output = machine.boot(&data);
            machine.assert_booted(&output, KITC);
            assert!(
                text_of(&output).contains(words) && text_of(&output).contains("try 1 of 3"),
                "{}",
                text_of(&output)
            );
            for name in ["ran", "bin/kitc"] {
                fs::remove_file(machine.path(name)).unwrap();
            }
            // Permanent failure.
            let server = Server::answering(vec![answer.clone()]);
            let named = program(&server);
            let output = machine.boot(&UserData {
                program: Some(&named),
                ..data
            });
            machine.assert_refused(
                &output,
                "boot failed: cannot fetch kitc from http://127.0.0.1",
            );
            assert!(
                text_of(&output).contains("try 3 of 3"),
                "{}",
                text_of(&output)
            );
            // Some programs retry closed connections themselves.
            assert!(
                server.requests() >= TRIES && server.requests() <= 2 * TRIES,
                "{}",
                server.requests()
            );
        }
    });
}

#[test]
fn slow_download_is_aborted() {
    let mut all = machines();
    for machine in &mut all {
        machine.fetch_seconds = 2;
    }
    on_each(all, |machine| {
        let server = Server::answering(vec![Answer::Slow]);
        let (boot, program) = (document(), program(&server));
        let data = UserData {
            boot: &boot,
            managers: &[],
            program: Some(&program),
            setup: None,
            ssh_port: None,
            revision: None,
        };
        machine.assert_refused(&machine.boot(&data), "boot failed");
        assert_eq!(server.requests(), TRIES);
    });
}

#[test]
fn all_downloads_have_a_common_time_limit() {
    let ends = |fetch_seconds: u64, all_seconds: u64| {
        let mut all = machines();
        for machine in &mut all {
            (machine.fetch_seconds, machine.all_seconds) = (fetch_seconds, all_seconds);
        }
        on_each(all, |machine| {
            let server = Server::answering(vec![Answer::Slow]);
            let (boot, program) = (document(), program(&server));
            let data = UserData {
                boot: &boot,
                managers: &[],
                program: Some(&program),
                setup: None,
                ssh_port: None,
                revision: None,
            };
            machine.assert_refused(&machine.boot(&data), "boot failed");
            assert_eq!(server.requests(), 1);
        });
    };
    // One second is left after the first attempt, less than the pause.
    ends(2, 3);
    // The common limit also ends the first attempt.
    ends(86_400, 2);
}

#[test]
fn too_large_download_is_aborted() {
    let mut all = machines();
    for machine in &mut all {
        machine.fetch_blocks = 64;
    }
    on_each(all, |machine| {
        let large = format!("{KITC}{}", "#".repeat(1 << 20));
        let server = Server::answering(vec![Answer::Whole(large.clone())]);
        let (boot, program) = (
            document(),
            Program::new(&server.url, &sha256(&large)).unwrap(),
        );
        let data = UserData {
            boot: &boot,
            managers: &[],
            program: Some(&program),
            setup: None,
            ssh_port: None,
            revision: None,
        };
        machine.assert_refused(&machine.boot(&data), "the file is too large");
    });
}

#[test]
fn brackets_in_the_url_are_not_a_pattern() {
    on_each(machines(), |machine| {
        let server = Server::answering(vec![Answer::Whole(KITC.to_owned())]);
        let url = server.url.replace("/kitc?", "/[1-2]/{a,b}/kitc?");
        let (boot, program) = (document(), Program::new(&url, &sha256(KITC)).unwrap());
        let data = UserData {
            boot: &boot,
            managers: &[],
            program: Some(&program),
            setup: None,
            ssh_port: None,
            revision: None,
        };
        machine.assert_booted(&machine.boot(&data), KITC);
        assert_eq!(server.requests(), 1);
    });
}

#[test]
fn missing_programs_are_reported() {
    let none = Machine::with(&["dash"], "");
    let server = Server::answering(vec![Answer::Whole(KITC.to_owned())]);
    let (boot, program) = (document(), program(&server));
    let data = UserData {
        boot: &boot,
        managers: &[],
        program: Some(&program),
        setup: None,
        ssh_port: None,
        revision: None,
    };
    none.assert_refused(&none.boot(&data), "neither curl nor wget");
    let machine = Machine::with(&["dash"], "curl");
    machine.remove("sha256sum");
    machine.assert_refused(&machine.boot(&data), "install sha256sum, openssl or shasum");
    machine.add("openssl");
    machine.assert_booted(&machine.boot(&data), KITC);
}

#[test]
fn failed_boot_is_reported() {
    on_each(machines(), |machine| {
        let (boot, none) = (document(), None);
        machine.image_has_kitc(KITC);
        fs::write(machine.path("status"), "3").unwrap();
        let output = machine.boot(&UserData {
            boot: &boot,
            managers: &[],
            program: none,
            setup: None,
            ssh_port: None,
            revision: None,
        });
        assert!(
            !output.status.success() && text_of(&output).contains("boot failed"),
            "{}",
            text_of(&output)
        );
    });
}

#[test]
fn setup_script_arrives_unchanged() {
    on_each(machines(), |machine| {
        let boot = document();
        machine.image_has_kitc(KITC);
        // Contains the delimiter of the heredoc.
        let setup = Script {
            text: "echo 'it'\"s $1\"\nKIT\n".to_owned(),
            variables: Properties::new(),
        };
        let data = UserData {
            boot: &boot,
            managers: &[],
            program: None,
            setup: Some(&setup),
            ssh_port: None,
            revision: None,
        };
        machine.assert_booted(&machine.boot(&data), KITC);
        let written = fs::read(machine.path("kit/setup.json")).unwrap();
        assert_eq!(
            serde_json::from_slice::<Value>(&written).unwrap(),
            Value::Script(Box::new(setup))
        );
    });
}

#[test]
fn large_files_are_compressed_or_refused() {
    on_each(machines(), |machine| {
        let boot = document();
        machine.image_has_kitc(KITC);
        let revision = "a graph is mostly names, ".repeat(2000);
        let data = UserData {
            boot: &boot,
            managers: &[],
            program: None,
            setup: None,
            ssh_port: None,
            revision: Some(revision.as_bytes()),
        };
        assert_eq!(
            data.render(MAX_BYTES).unwrap(),
            data.render(MAX_BYTES).unwrap(),
            "deterministic"
        );
        machine.assert_booted(&machine.boot(&data), KITC);
        assert_eq!(
            fs::read_to_string(machine.path("kit/revision.json")).unwrap(),
            revision
        );
        let document = fs::read(machine.path("kit/boot.json")).unwrap();
        assert_eq!(
            serde_json::from_slice::<BootDocument>(&document).unwrap(),
            boot
        );
        // Hashes cannot be compressed.
        let noise: String = (0..2000_u32)
            .map(|number| sha256_hex(&number.to_le_bytes()))
            .collect();
        let why = UserData {
            revision: Some(noise.as_bytes()),
            ..data
        }
        .render(MAX_BYTES)
        .unwrap_err()
        .to_string();
        assert!(
            why.contains("the maximum is 16384; boot.json: ")
                && why.contains("142000 uncompressed"),
            "{why}"
        );
        // Binary data arrives unchanged.
        let bytes: Vec<u8> = (0..=255).collect();
        fs::remove_file(machine.path("ran")).unwrap();
        machine.assert_booted(
            &machine.boot(&UserData {
                revision: Some(&bytes),
                ..data
            }),
            KITC,
        );
        assert_eq!(fs::read(machine.path("kit/revision.json")).unwrap(), bytes);
    });
}
