//! Names, types and values of a program, for editors.
//!
//! The resolver, the checker and the evaluator record them. [`check`](crate::check) records
//! nothing.

mod describe;
mod fields;
mod names;

use std::collections::BTreeMap;

use kit_lang::{SourceId, Span};

pub use describe::{Known, Named, Seen, Signature};
pub use names::Completed;

use crate::check::{Checked, RecordedTypes};
use crate::eval::RecordedValues;
use crate::hir::{DefRef, ExprId, Module, Program, SymbolId, Target, Ty, Use};

/// Recorded names, types and values.
#[derive(Debug)]
pub struct Index {
    program: Program,
    types: RecordedTypes,
    values: RecordedValues,
    uses: BTreeMap<SourceId, Vec<Use>>,
}

impl SymbolId {
    /// The definition, if the symbol is one.
    fn def(&self) -> Option<DefRef> {
        match self.0 {
            Target::Def(def) => Some(def),
            _ => None,
        }
    }
}

impl Index {
    pub(crate) fn new(mut program: Program, checked: Checked, values: RecordedValues) -> Self {
        let mut uses: BTreeMap<SourceId, Vec<Use>> = BTreeMap::new();
        for name in program.take_names_used() {
            uses.entry(name.span.source).or_default().push(name);
        }
        for uses in uses.values_mut() {
            // Components are recorded once for each instance.
            uses.sort_by(|a, b| (a.span, &a.symbol).cmp(&(b.span, &b.symbol)));
            uses.dedup_by(|again, first| {
                let same = again.span == first.span && again.symbol == first.symbol;
                first.declares |= same && again.declares;
                same
            });
        }
        Self {
            program,
            types: checked.recorded.unwrap_or_default(),
            values,
            uses,
        }
    }

    /// The names in a text, sorted by place.
    #[must_use]
    pub fn uses(&self, source: SourceId) -> &[Use] {
        self.uses.get(&source).map_or(&[], Vec::as_slice)
    }

    /// The name at a position, or the one that ends there.
    #[must_use]
    pub fn use_at(&self, source: SourceId, offset: u32) -> Option<&Use> {
        let uses = self.uses(source);
        let after = uses.partition_point(|name| name.span.start <= offset);
        // Only a few names overlap: paths of modules, and fields of a record that are declared by
        // their values.
        let near = uses[..after].iter().rev().take(4);
        let inside = near.clone().find(|name| offset < name.span.end);
        inside.or_else(|| near.clone().find(|name| offset == name.span.end))
    }

    /// The module at a position: a component or the file.
    fn module_at(&self, source: SourceId, offset: u32) -> Option<u16> {
        let inside = |module: &Module| {
            module.is_component
                && module.source == source
                && module
                    .spans
                    .iter()
                    .any(|span| span.start <= offset && offset <= span.end)
        };
        self.find_module(inside)
            .or_else(|| self.file_module(source))
    }

    /// The module of a file, not one of its components.
    fn file_module(&self, source: SourceId) -> Option<u16> {
        self.find_module(|module| module.source == source && !module.is_component)
    }

    fn find_module(&self, is_wanted: impl Fn(&Module) -> bool) -> Option<u16> {
        u16::try_from(self.program.modules.iter().position(is_wanted)?).ok()
    }

    /// The type of the outermost expression with this place.
    fn type_at(&self, span: Span) -> Option<&Ty> {
        let (module, expr) = self.expression_at(span)?;
        self.types.of(module, expr)
    }

    /// The expressions in a text.
    fn expressions(&self, source: SourceId) -> impl Iterator<Item = (u16, ExprId, Span)> {
        let modules = (0_u16..)
            .zip(&self.program.modules)
            .filter(move |(_, module)| module.source == source);
        modules.flat_map(move |(number, module)| {
            let spans = (0..).zip(&module.spans);
            spans.map(move |(index, span)| (number, ExprId(index), span.in_source(source)))
        })
    }

    /// The outermost expression with this place.
    fn expression_at(&self, span: Span) -> Option<(u16, ExprId)> {
        let here = self.expressions(span.source).filter(|(.., at)| *at == span);
        // Outer expressions have higher numbers.
        here.last().map(|(module, expr, _)| (module, expr))
    }
}
