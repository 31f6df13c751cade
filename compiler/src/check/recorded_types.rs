//! Types recorded for editors.

use std::collections::BTreeMap;

use crate::hir::{DefRef, ExprId, Program, Ty};

/// The types of expressions, by module and expression.
#[derive(Debug, Default)]
pub(crate) struct RecordedTypes {
    found: Vec<Vec<Option<Ty>>>,
    wanted: Vec<Vec<Option<Ty>>>,
    pub(crate) definitions: BTreeMap<DefRef, Ty>,
}

impl RecordedTypes {
    pub(crate) fn new(program: &Program) -> Self {
        let empty: Vec<Vec<Option<Ty>>> = program
            .modules
            .iter()
            .map(|module| vec![None; module.exprs.len()])
            .collect();
        Self {
            found: empty.clone(),
            wanted: empty,
            definitions: BTreeMap::new(),
        }
    }

    pub(crate) fn found(&mut self, module: u16, expr: ExprId, ty: &Ty) {
        self.found[module as usize][expr.0 as usize] = Some(ty.clone());
    }

    pub(crate) fn wanted(&mut self, module: u16, expr: ExprId, ty: &Ty) {
        self.wanted[module as usize][expr.0 as usize] = Some(ty.clone());
    }

    /// The type of an expression, or the expected type.
    pub(crate) fn of(&self, module: u16, expr: ExprId) -> Option<&Ty> {
        get(&self.found, module, expr).or_else(|| self.wanted_of(module, expr))
    }

    /// The expected type of an expression.
    pub(crate) fn wanted_of(&self, module: u16, expr: ExprId) -> Option<&Ty> {
        get(&self.wanted, module, expr)
    }
}

fn get(all: &[Vec<Option<Ty>>], module: u16, expr: ExprId) -> Option<&Ty> {
    all.get(usize::from(module))?.get(expr.0 as usize)?.as_ref()
}
