//! Checks of strings that other programs read: public keys and URLs.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bech32::primitives::checksum::Engine;
use bech32::{Bech32, Checksum as _, Fe32, Hrp};

/// True for one line with a public key of OpenSSH and an optional comment, without options.
pub(super) fn is_ssh_key(line: &str) -> bool {
    /// Size of a key of Ed25519, which has the shortest ones.
    const MIN_BYTES: usize = 51;
    let mut words = line.split(' ');
    let (kind, data) = (
        words.next().unwrap_or_default(),
        words.next().unwrap_or_default(),
    );
    // The data begins with the type again, after its length (RFC 4253, section 6.6).
    let start = [&kit_lang::to_u32(kind.len()).to_be_bytes(), kind.as_bytes()].concat();
    !line.contains(char::is_control)
        && ["ssh-", "ecdsa-", "sk-"]
            .iter()
            .any(|prefix| kind.starts_with(prefix))
        && BASE64_STANDARD
            .decode(data)
            .is_ok_and(|key| key.len() >= MIN_BYTES && key.starts_with(&start))
}

/// True for a public key of age, X25519 or post-quantum, with a correct checksum.
pub(super) fn is_age_recipient(text: &str) -> bool {
    let (prefix, data) = text.rsplit_once('1').unwrap_or_default();
    if !matches!((prefix, data.len()), ("age", 58) | ("age1pq", 1952))
        || data.contains(char::is_uppercase)
    {
        return false;
    }
    // The library's decoder refuses texts as long as a post-quantum key.
    let mut checksum = Engine::<Bech32>::new();
    checksum.input_hrp(Hrp::parse_unchecked(prefix));
    let read = data
        .chars()
        .try_for_each(|sign| Fe32::from_char(sign).map(|it| checksum.input_fe(it)));
    read.is_ok() && *checksum.residue() == Bech32::TARGET_RESIDUE
}

/// True for an `http://` or `https://` URL with a host.
pub(super) fn is_http_url(text: &str) -> bool {
    // The parser repairs further slashes and white space, as a browser does.
    matches!(text.split_once("://"), Some(("http" | "https", rest)) if !rest.starts_with('/'))
        && text
            .bytes()
            .all(|byte| byte.is_ascii_graphic() && byte != b'\\')
        && url::Url::parse(text).is_ok_and(|url| url.port() != Some(0))
}
