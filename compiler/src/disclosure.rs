//! Keeps local data out of requests to other machines.
//!
//! `meta.env`, `meta.file` and `meta.terraform` read environment variables and files of the
//! operator. A downloaded `.kit` file must not send them to another machine. Therefore all requests
//! are made before local data is read: no request can depend on it.

use kit_lang::{Diagnostic, Span};

use crate::codes;

/// True if a lookup reads data of this machine. `path` can also be a key.
pub(crate) fn is_local(path: &str) -> bool {
    matches!(path.split('.').next(), Some("env" | "file" | "terraform"))
}

/// True if a lookup sends its arguments to a host that they name: a web server or an image
/// registry.
pub(crate) fn is_sent(path: &str) -> bool {
    path.starts_with("http.") || path == "docker.image"
}

/// Returns the fields of a type of machine that `kitc plan` and `kitc status` send to a host that
/// the file chooses. They must be known before any data source is read.
pub(crate) fn sent_fields(machine_type: &str) -> &'static [&'static str] {
    if machine_type == "ssh.Machine" {
        &["host", "user", "port"]
    } else {
        &[]
    }
}

/// The error of a request that depends on `source`.
pub(crate) fn refused(path: &str, source: &str, span: Span) -> Diagnostic {
    let message = format!(
        "the request of `meta.{path}` depends on {source}, which must not leave this machine"
    );
    Diagnostic::error(codes::LOCAL_DATA_SENT, span, message)
        .with_help("declare a parameter for it, and give its value with --set")
}
