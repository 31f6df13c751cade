//! `kitc compile --draw`, and its former name `kitc graph`: draws the resource graph of a file.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use kit_graph::draw;

use crate::input::Input;
use crate::{Console, Exit, Failure};

/// Draw the resource graph of a file
#[derive(Debug, Args)]
pub(crate) struct Draw {
    #[command(flatten)]
    pub(super) input: Input,

    /// Output format: dot (Graphviz) or mermaid
    #[arg(long, value_enum, default_value_t, hide_possible_values = true)]
    pub(super) format: Language,

    /// Write to this file instead of standard output
    #[arg(short, long, value_name = "FILE")]
    pub(super) output: Option<PathBuf>,
}

/// Output format of a drawing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(super) enum Language {
    /// Graphviz
    #[default]
    Dot,
    /// Mermaid, for Markdown
    Mermaid,
}

impl Draw {
    /// Compiles the file and writes the drawing.
    pub(crate) fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let graph = self.input.compile_offline(console)?.0.graph.as_written();
        let drawing = match self.format {
            Language::Dot => draw::dot(&graph),
            Language::Mermaid => draw::mermaid(&graph),
        };
        console.write_output(self.output.as_deref(), drawing.as_bytes())?;
        Ok(Exit::Success)
    }
}
