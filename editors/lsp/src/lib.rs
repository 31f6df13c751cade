//! Language server for Kit (`kitc lsp`).
//!
//! Diagnostics come from the same compiler entry points as in `kitc check`, so the editor and CI
//! always agree. [`serve`] speaks the protocol over any connection; `kitc lsp` uses standard input
//! and output.
//!
//! ```
//! let (server, editor) = lsp_server::Connection::memory();
//! // An editor that disconnects without `shutdown` ends the session with an error.
//! drop(editor);
//! let ended = kit_lsp::serve(&server, kit_lsp::Pages::default());
//! assert!(matches!(ended, kit_lsp::Ended::Abruptly(_)));
//! ```

mod actions;
mod completion;
mod diagnostics;
mod documents;
mod files;
mod folding;
mod formatting;
mod hover;
mod labels;
mod lifecycle;
mod navigation;
mod pages;
mod patched;
mod program;
mod queue;
mod read;
mod rename;
mod requests;
mod server;
mod signature;
mod state;
mod symbols;
mod text;
mod uri;
mod view;
mod workspace;

pub use lifecycle::{Ended, serve, stdio};
pub use pages::Pages;
