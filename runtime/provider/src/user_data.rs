//! User data of machines with cloud-init: a fixed script that installs `kitc`, and the machine's
//! configuration.
//!
//! The output is deterministic: the same input gives the same bytes on every controller.

mod program;

use std::fmt::Write as _;
use std::io::Read as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use flate2::{Compression, GzBuilder};
use kit_graph::{Graph, Script, Value};
use kit_model::BootDocument;

pub use program::{InvalidProgram, Program, own_programs};

/// Line length of base64 text that every `base64` program accepts.
const LINE: usize = 76;

/// Heredoc delimiter of files in the script. A file that contains it as a line is encoded instead.
const END: &str = "KIT";

const HEAD: &str = "#!/bin/sh
# Written by Kit: see /var/lib/kit/boot.json
";

/// Last lines of each script, which install `kitc` and boot. All files are written before them.
pub const START: &str = "kit_program\nkit_boot\n";

const PRELUDE: &str = include_str!("user_data/prelude.sh");

/// Replaces the prelude's growing pauses on a machine that boots next to the first manager. It
/// waits for `kitc` as long as that manager does, and then stops too, because it costs money.
const AWAIT_FIRST_MANAGER: &str = r#"kit_off=$(($(kit_uptime) + 3600))
kit_wait() {
[ "$(kit_uptime)" -lt "$kit_off" ] || poweroff
[ -z "$kit_why" ] && sleep 1
}
"#;

/// Shell code that moves sshd to the port `$KIT_SSH_PORT`.
const SSH_PORT: &str = include_str!("user_data/ssh_port.sh");

/// Shell command that succeeds if the user data has begun, and waits for the `kitc` of an operator.
pub const WAITS_FOR_PROGRAM: &str = "[ ! -e /usr/local/bin/kitc ] && grep -qx \"KIT_MANAGERS=''\" /var/lib/kit/start && grep -qx \"KIT_URL=''\" /var/lib/kit/start";

/// Shell command that writes its input as the secrets of the first manager, unless its Swarm has
/// them. It has no quotes.
pub const WRITE_SECRETS: &str = "umask 077 && cd /var/lib/kit && cat >secrets.part && if [ -e secrets.done ]; then rm secrets.part; else mv secrets.part secrets.json; fi";

/// Contents of a machine's user data.
#[derive(Debug, Clone, Copy)]
pub struct UserData<'a> {
    /// The machine's configuration.
    pub boot: &'a BootDocument,
    /// The `kitc` to install; `None` if the image contains it.
    pub program: Option<&'a Program>,
    /// URLs of the managers' `kitc`, which end with its SHA-256. The machine tries them before
    /// `program`.
    pub managers: &'a [String],
    /// The setup script that root runs before the machine joins the Swarm, with all runtime fields
    /// resolved. It contains secrets only by name.
    pub setup: Option<&'a Script>,
    /// The port for sshd. `None` keeps the configuration of the image.
    pub ssh_port: Option<u16>,
    /// The revision, only for the first manager.
    pub revision: Option<&'a [u8]>,
}

/// Reason why a machine has no user data.
#[derive(Debug, thiserror::Error)]
pub enum UserDataError {
    /// The script exceeds the limit of the cloud.
    #[error("the user data of the machine has {bytes} bytes; the maximum is {max_bytes}{sizes}")]
    TooLarge {
        /// Size of the smallest script.
        bytes: usize,
        /// The limit.
        max_bytes: usize,
        /// The size of each file, as the end of the message.
        sizes: String,
    },
    /// A file cannot be written as JSON.
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    /// The setup script has a variable without a value.
    #[error(transparent)]
    Setup(#[from] kit_graph::ScriptError),
    /// The machine's `kitc` is invalid.
    #[error(transparent)]
    Program(#[from] InvalidProgram),
}

impl UserData<'_> {
    /// Renders the script. Files are included as plain text. If the script is then larger than
    /// `max_bytes`, they are compressed; if it is still too large, the revision's provenance is
    /// omitted, which does not change its hash.
    ///
    /// # Errors
    /// If it is too large even then, with the sizes of its files.
    pub fn render(&self, max_bytes: usize) -> Result<String, UserDataError> {
        let document = serde_json::to_vec(self.boot)?;
        let setup = self
            .setup
            .map(|setup| serde_json::to_vec(&Value::Script(Box::new(setup.clone()))));
        let setup = setup.transpose()?;
        let files = |revision| {
            let files = [
                ("boot.json", Some(document.as_slice())),
                ("revision.json", revision),
                ("setup.json", setup.as_deref()),
            ];
            files
                .into_iter()
                .filter_map(|(name, bytes)| Some((name, bytes?)))
                .collect::<Vec<(&str, &[u8])>>()
        };
        let complete = files(self.revision);
        for encode in [plain, compressed] {
            let script = self.script(&complete, encode);
            if script.len() <= max_bytes {
                return Ok(script);
            }
        }
        let bare = self.revision.and_then(without_provenance);
        let smallest = bare.as_deref().map_or(complete, |bare| files(Some(bare)));
        let script = self.script(&smallest, compressed);
        if script.len() <= max_bytes {
            return Ok(script);
        }
        let mut sizes = String::new();
        for (name, bytes) in &smallest {
            let _ = write!(
                sizes,
                "; {name}: {} bytes compressed, {} uncompressed",
                gzip(bytes).len(),
                bytes.len()
            );
        }
        Err(UserDataError::TooLarge {
            bytes: script.len(),
            max_bytes,
            sizes,
        })
    }

    fn script(&self, files: &[(&str, &[u8])], encode: fn(&str, &[u8]) -> String) -> String {
        let mut script = HEAD.to_owned();
        let ssh_port = self
            .ssh_port
            .map(|port| format!("KIT_SSH_PORT={port}\n{SSH_PORT}"));
        for line in PRELUDE
            .lines()
            .chain(ssh_port.iter().flat_map(|code| code.lines()))
            .map(str::trim_start)
            .filter(|line| !line.starts_with('#') && !line.is_empty())
        {
            script.push_str(line);
            script.push('\n');
        }
        for (name, bytes) in files {
            script.push_str(&encode(name, bytes));
        }
        let (url, sha256) = self
            .program
            .map_or(("", ""), |program| (program.url(), program.sha256()));
        let managers = match (self.boot.voucher(), self.program) {
            // The first manager has not started yet either.
            (Some(_), Some(_)) => &[],
            (Some(_), None) => {
                script.push_str(AWAIT_FIRST_MANAGER);
                self.managers
            }
            (None, _) => self.managers,
        };
        let managers = quoted(&managers.join(" "));
        let _ = writeln!(
            script,
            "KIT_MANAGERS={managers}\nKIT_URL={}\nKIT_SHA256={}",
            quoted(url),
            quoted(sha256)
        );
        script.push_str(START);
        script
    }
}

/// Returns the revision without its provenance, which is not hashed, or `None` if it is not a valid
/// graph.
fn without_provenance(revision: &[u8]) -> Option<Vec<u8>> {
    let mut graph = Graph::from_bytes(revision).ok()?;
    graph.provenance.clear();
    Some(graph.to_canonical_bytes())
}

/// Returns the shell code that writes a file in plain text. A missing line break at the end is
/// added.
fn plain(name: &str, bytes: &[u8]) -> String {
    let Ok(text) = std::str::from_utf8(bytes) else {
        return compressed(name, bytes);
    };
    // Shells drop NUL bytes, and the delimiter would end the heredoc.
    if text.contains('\0') || text.lines().any(|line| line == END) {
        return compressed(name, bytes);
    }
    let end = if text.ends_with('\n') { "" } else { "\n" };
    format!("kit_file \"$KIT_DIR/{name}\" <<'{END}'\n{text}{end}{END}\n")
}

/// Returns the shell code that writes a file from its compressed and base64-encoded contents.
fn compressed(name: &str, bytes: &[u8]) -> String {
    let encoded = STANDARD.encode(gzip(bytes));
    let mut text = format!("kit_packed \"$KIT_DIR/{name}\" <<'{END}'\n");
    for line in encoded.as_bytes().chunks(LINE) {
        text.push_str(&String::from_utf8_lossy(line));
        text.push('\n');
    }
    text.push_str(END);
    text.push('\n');
    text
}

/// Compresses bytes. The output has no file name and no time, so it is reproducible.
fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut compressed = Vec::new();
    // Reading from memory cannot fail.
    let _ = GzBuilder::new()
        .mtime(0)
        .read(bytes, Compression::best())
        .read_to_end(&mut compressed);
    compressed
}

/// Quotes a text as one shell word.
fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use kit_graph::{Cluster, FORMAT_VERSION, Instance, Origin, OriginKind};
    use kit_model::Generation;

    use super::*;

    #[test]
    fn large_revision_omits_its_provenance() {
        let origin = |line: u32| {
            let origin = Origin {
                file: "cluster.kit".into(),
                line,
                column: line * 7 % 80,
                kind: OriginKind::Literal,
            };
            (format!("workers.w{line}.ip"), origin)
        };
        let graph = Graph {
            version: FORMAT_VERSION,
            hash: String::new(),
            cluster: Cluster {
                name: "demo".to_owned(),
                provider: Instance {
                    kind: "aws.Provider".to_owned(),
                    properties: [].into_iter().collect(),
                },
                leader: None,
            },
            resources: Vec::new(),
            groups: Vec::new(),
            outputs: [].into_iter().collect(),
            lookups: [].into_iter().collect(),
            fingerprints: [].into(),
            provenance: (1..=3000).map(origin).collect(),
        }
        .sealed();
        let revision = graph.to_canonical_bytes();
        let boot = BootDocument {
            uid: "u".into(),
            address: "managers.m1".into(),
            generation: Generation(0),
            revision: graph.hash.as_str().into(),
            manager: true,
            manager_ips: Vec::new(),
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
        };
        let script = UserData {
            boot: &boot,
            program: None,
            managers: &[],
            setup: None,
            ssh_port: None,
            revision: Some(&revision),
        }
        .render(16 << 10)
        .unwrap();
        let bare = without_provenance(&revision).unwrap();
        assert!(script.contains(&compressed("revision.json", &bare)));
        assert_eq!(
            Graph::from_bytes(&bare).unwrap().hash,
            graph.hash,
            "same revision"
        );
    }
}
