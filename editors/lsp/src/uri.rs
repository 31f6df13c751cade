//! Converts between paths and the URIs of the protocol.
//!
//! [`Uri`] accepts only RFC 3986. The URL standard of the WHATWG, which the crate `url` and its
//! users follow, leaves some other characters of a path as they are.

use std::path::{Path, PathBuf};

use lsp_types::Uri;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde_json::Value;
use url::Url;

/// The ASCII characters that RFC 3986 allows nowhere in a path.
const FORBIDDEN: &AsciiSet = &CONTROLS
    .add(b' ')
    .add(b'"')
    .add(b'<')
    .add(b'>')
    .add(b'[')
    .add(b'\\')
    .add(b']')
    .add(b'^')
    .add(b'`')
    .add(b'{')
    .add(b'|')
    .add(b'}');

/// Returns the URI of a path, or none if the path is relative.
pub(crate) fn from_path(path: &Path) -> Option<Uri> {
    escape(Url::from_file_path(path).ok()?.as_str())
        .parse()
        .ok()
}

/// Returns the path of a URI with the scheme `file`.
pub(crate) fn to_path(uri: &Uri) -> Option<PathBuf> {
    let url = Url::parse(uri.as_str()).ok()?;
    url.to_file_path().ok().filter(|_| url.scheme() == "file")
}

/// Escapes the invalid URIs in the parameters of a client's message.
pub(crate) fn escape_all(params: &mut Value) {
    match params {
        Value::Array(items) => items.iter_mut().for_each(escape_all),
        Value::Object(fields) => {
            for (name, value) in fields {
                match (name.as_str(), value) {
                    ("uri" | "rootUri", Value::String(uri)) if uri.parse::<Uri>().is_err() => {
                        *uri = escape(uri);
                    }
                    (_, value) => escape_all(value),
                }
            }
        }
        _ => {}
    }
}

fn escape(url: &str) -> String {
    let encoded = utf8_percent_encode(url, FORBIDDEN).to_string();
    // Encodes each percent sign that is not followed by two hexadecimal digits.
    let mut pieces = encoded.split('%');
    let mut escaped = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let is_escape = piece.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
        escaped += if is_escape { "%" } else { "%25" };
        escaped += piece;
    }
    escaped
}
