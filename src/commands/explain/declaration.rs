//! `kitc explain NAME FILE` for a parameter or a `let`.

use std::io::{self, Write};
use std::ops::Range;
use std::path::Path;

use itertools::Itertools as _;
use kit_compiler::{InputSource, ParameterValue};
use kit_graph::{Origin, OriginKind};
use kit_lang::LineColumn;
use kit_lang::ast::{AstNode as _, Decl, doc_above};

use crate::input::load::{cluster_file, load_program};
use crate::output::findings::Findings;
use crate::output::formats::json_line;
use crate::output::printable::printable_line;

/// A parameter or a `let` at the top level of a cluster file.
pub(super) struct Declaration {
    name: String,
    file: String,
    place: Range<LineColumn>,
    first_line: String,
    /// Its `##` comment. Empty if it has none.
    doc: String,
    /// The number and the text of each line that reads it.
    uses: Vec<(u32, String)>,
}

impl Declaration {
    /// Finds `name` in a cluster file, or in that of an environment file.
    pub(super) fn find(name: &str, path: &Path) -> Option<Self> {
        let mut findings = Findings::default();
        let root = load_program(&cluster_file(path), &mut findings)?;
        let declared = findings
            .sources
            .parse(root)
            .file()
            .declarations()
            .find(|one| {
                matches!(one, Decl::Param(_) | Decl::Let(_))
                    && one.name().is_some_and(|it| it.text() == name)
            })?;
        let (_, index) = kit_compiler::analyse(&mut findings.sources, root);
        let symbol = &index
            .use_at(root, declared.name()?.span(root).start)?
            .symbol;
        let source = findings.sources.get(root)?;
        let line = |number| source.line(number).unwrap_or_default().trim().to_owned();
        let uses = index
            .uses(root)
            .iter()
            .filter(|one| one.symbol == *symbol && !one.declares)
            .map(|one| source.position(one.span.start).line)
            .dedup();
        let span = declared.span(root);
        let place = source.position(span.start)..source.position(span.end);
        Some(Self {
            name: name.to_owned(),
            file: source.name.clone(),
            first_line: line(place.start.line),
            place,
            doc: doc_above(declared.syntax()).unwrap_or_default(),
            uses: uses.map(|number| (number, line(number))).collect(),
        })
    }

    /// Returns true if a value of the graph is the declaration's value, or a part of it.
    pub(super) fn is_origin(&self, origin: &Origin) -> bool {
        let at = LineColumn {
            line: origin.line,
            column: origin.column,
        };
        match &origin.kind {
            OriginKind::Param(name) => *name == self.name,
            _ => *origin.file == *self.file && self.place.contains(&at),
        }
    }

    /// Prints the declaration, its value if it is one of `parameters`, and the lines that use it.
    pub(super) fn write(
        &self,
        parameters: &[ParameterValue],
        out: &mut impl Write,
    ) -> io::Result<()> {
        let (file, LineColumn { line, column }) = (&self.file, self.place.start);
        let mut lines = Vec::from_iter(self.doc.lines().map(|line| format!("## {line}")));
        lines.push(format!(
            "{}  declared at {file}:{line}:{column}",
            self.first_line
        ));
        if let Some(parameter) = parameters.iter().find(|one| one.name == self.name) {
            // The value has only the names of secrets.
            let value = json_line(&parameter.value);
            lines.push(format!("  is {value}, {}", set_by(parameter.source)));
        }
        lines.extend(
            self.uses
                .iter()
                .map(|(line, text)| format!("  used at {file}:{line}: {text}")),
        );
        lines
            .iter()
            .try_for_each(|line| writeln!(out, "{}", printable_line(line)))
    }
}

fn set_by(source: Option<InputSource>) -> &'static str {
    match source {
        None => "by default",
        Some(InputSource::Flag) => "set by --set",
        Some(InputSource::Secret) => "set by --secret",
        Some(InputSource::Variable) => "set by an environment variable",
        Some(InputSource::File { .. }) => "set by a parameter file",
        Some(InputSource::Revision) => "set by an earlier revision",
    }
}
