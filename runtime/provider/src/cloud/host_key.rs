//! SSH host keys for clouds without console output.
//!
//! A machine cannot send its own key to an operator without a secret that both know. So its creator
//! makes the key: the private half goes into the user data, and the public half into a label. The
//! script also closes the metadata service, which serves user data, to all but root on the host.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kit_graph::SecretText;
use ring::signature::{Ed25519KeyPair, KeyPair as _};

use super::{CloudError, CloudResult};

/// The key has a file of its own, so that those from a member's volume do not replace it. The
/// routing rules have the protocol `kernel`, because systemd-networkd deletes others. They do not
/// stop each socket, so a packet filter follows as soon as Docker's package has brought `iptables`.
const SCRIPT: &str = include_str!("host_key.sh");

const KEY_TYPE: &str = "ssh-ed25519";

/// A new Ed25519 key.
pub(super) struct HostKey {
    /// Type and Base64 data, as in `known_hosts`.
    pub(super) public: String,
    /// Shell code that makes it the only key of sshd.
    pub(super) script: SecretText,
}

impl HostKey {
    pub(super) fn generate() -> CloudResult<Self> {
        let failed = || CloudError::Unreachable("cannot read random bytes for a host key".into());
        let seed = kit_system::random::bytes::<32>().map_err(|_| failed())?;
        let pair = Ed25519KeyPair::from_seed_unchecked(&seed).map_err(|_| failed())?;
        let point = pair.public_key().as_ref();
        let public = strings(&[KEY_TYPE.as_bytes(), point]);
        let file = private_file(&public, &[&seed[..], point].concat());
        Ok(Self {
            public: format!("{KEY_TYPE} {}", STANDARD.encode(public)),
            script: SecretText::new(SCRIPT.replace("PRIVATE_KEY", &file)),
        })
    }
}

/// Encodes strings with their lengths, as in section 5 of RFC 4251.
fn strings(strings: &[&[u8]]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for string in strings {
        bytes.extend(
            u32::try_from(string.len())
                .unwrap_or(u32::MAX)
                .to_be_bytes(),
        );
        bytes.extend(*string);
    }
    bytes
}

/// Returns the file of one key without a passphrase. Source: `PROTOCOL.key` of OpenSSH.
fn private_file(public: &[u8], private: &[u8]) -> String {
    let (check_numbers, comment) = ([0; 8], &[]);
    let mut section = [&check_numbers, public, &strings(&[private, comment])].concat();
    let padding = section.len().next_multiple_of(8) - section.len();
    section.extend((1..8).take(padding));
    let (no_encryption, key_count) = (strings(&[b"none", b"none", b""]), 1_u32.to_be_bytes());
    let keys = strings(&[public, &section]);
    let file = [&b"openssh-key-v1\0"[..], &no_encryption, &key_count, &keys].concat();
    let name = "OPENSSH PRIVATE KEY";
    format!(
        "-----BEGIN {name}-----\n{}\n-----END {name}-----",
        STANDARD.encode(file)
    )
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::process::Command;

    use super::*;

    #[test]
    fn openssh_reads_the_public_key_from_the_private_one() {
        let key = HostKey::generate().unwrap();
        let lines = key.script.expose().lines();
        let mut file = tempfile::NamedTempFile::new().unwrap();
        for line in lines.skip_while(|line| !line.starts_with("-----")).take(3) {
            writeln!(file, "{line}").unwrap();
        }
        let output = Command::new("ssh-keygen")
            .arg("-yf")
            .arg(file.path())
            .output();
        let output = output.expect("ssh-keygen is installed");
        assert_eq!(
            String::from_utf8_lossy(&output.stdout).trim(),
            key.public,
            "{output:?}"
        );
    }
}
