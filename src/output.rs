//! Everything that a command prints: text for people, and JSON for programs.

pub(crate) mod color;
pub(crate) mod confirm;
pub(crate) mod console;
#[cfg(feature = "full")]
pub(crate) mod diff;
pub(crate) mod event_text;
pub(crate) mod findings;
pub(crate) mod formats;
pub(crate) mod github;
pub(crate) mod json_diagnostics;
pub(crate) mod junit;
pub(crate) mod log;
#[cfg(feature = "full")]
pub(crate) mod plan;
pub(crate) mod printable;
pub(crate) mod progress;
pub(crate) mod render;
pub(crate) mod sarif;
#[cfg(feature = "full")]
pub(crate) mod status;
pub(crate) mod suggestions;
pub(crate) mod timeline;
pub(crate) mod timestamp;
pub(crate) mod wrap;
