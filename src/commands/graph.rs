//! `kitc compile --draw`: draws the resource graph of a file.

use std::path::PathBuf;

use clap::ValueEnum;
use kit_graph::draw;

use crate::input::Input;
use crate::{Console, Exit, Failure};

pub(super) struct Draw {
    pub(super) input: Input,
    pub(super) format: Language,
    /// `None` for standard output.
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
    pub(super) fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let graph = self.input.compile_offline(console)?.0.graph.as_written();
        let drawing = match self.format {
            Language::Dot => draw::dot(&graph),
            Language::Mermaid => draw::mermaid(&graph),
        };
        console.write_output(self.output.as_deref(), drawing.as_bytes())?;
        Ok(Exit::Success)
    }
}
