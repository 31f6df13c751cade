//! `kitc lsp`: the language server for editors.

use std::path::PathBuf;

use clap::Args;
use kit_lsp::{Ended, Pages};
use kit_model::Kitc;

use crate::{Exit, Failure};

/// Run the language server; editors start it themselves
#[derive(Args)]
#[command(after_help = "Examples:
  kitc lsp
  nvim --cmd 'set rtp+=PATH/editors/vim' cluster.kit

The server uses the Language Server Protocol over standard input and output. It reads the open
files and their modules, and uses no network. It writes the standard library and the pages of
error codes to kit/ in $XDG_CACHE_HOME or ~/.cache, so that editors can open them.")]
pub(crate) struct Lsp {
    /// Accepted because editors add it; standard input and output are the only transport
    #[arg(long, hide = true)]
    stdio: bool,
}

impl Lsp {
    /// Runs until the editor disconnects.
    pub(crate) fn run(self) -> Result<Exit, Failure> {
        match kit_lsp::stdio(Pages::new(cache())) {
            Ended::Properly => Ok(Exit::Success),
            Ended::Abruptly(why) => Err(Failure::new(
                crate::codes::EDITOR_GONE,
                format!("the connection to the editor was lost: {why}"),
            )
            .with_help(format!(
                "editors start `{}` themselves; it does not work in a terminal",
                Kitc::Lsp
            ))),
        }
    }
}

/// Returns the directory for files that editors open. Each version of kitc has its own.
fn cache() -> Option<PathBuf> {
    let configured = std::env::var_os("XDG_CACHE_HOME")
        .map(PathBuf::from)
        .filter(|path| path.is_absolute());
    let base =
        configured.or_else(|| Some(PathBuf::from(std::env::var_os("HOME")?).join(".cache")))?;
    Some(base.join("kit").join(env!("CARGO_PKG_VERSION")))
}
