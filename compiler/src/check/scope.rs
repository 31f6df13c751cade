//! Constants that depend on a parameter, a resource or a group. Functions, default values and
//! components cannot use them.

use std::collections::BTreeMap;

use super::Checker;
use crate::diagnostics;
use crate::hir::{DefKind, DefRef, Expr, ExprId, Program, Ty};
use crate::walk::parts_of_expr;

/// Constants of a module that depend on a parameter, a resource or a group, and the first of these.
type ClusterDependent = BTreeMap<u32, DefRef>;

impl Checker<'_> {
    pub(super) fn constants_of_cluster(&mut self) {
        let program = self.program;
        let mut known: BTreeMap<u16, ClusterDependent> = BTreeMap::new();
        for (constant, span) in &program.hidden_constants {
            let of_cluster = known
                .entry(constant.module)
                .or_insert_with(|| of_cluster(program, constant.module));
            if !of_cluster.contains_key(&constant.index) {
                let name = program.def_name(*constant);
                self.report
                    .push(|_| diagnostics::shadowed(*span, program.def_span(*constant), name));
            }
        }
        for (index, module) in (0..)
            .zip(&program.modules)
            .filter(|(_, module)| !module.is_std)
        {
            self.module = index;
            for def in &module.defs {
                let roots = match &def.kind {
                    DefKind::Fn { params, body, .. } => params
                        .iter()
                        .filter_map(|param| param.default)
                        .chain([*body])
                        .collect(),
                    DefKind::Type { ty, .. }
                    | DefKind::Param { ty, .. }
                    | DefKind::Let { ty: Some(ty), .. } => defaults_in(ty, index),
                    _ => continue,
                };
                for (expr, constant) in constants_in(program, index, roots) {
                    self.check_constant(&mut known, expr, constant, false);
                }
            }
            if module.is_component && !module.is_test {
                for (expr, node) in (0..).map(ExprId).zip(&module.exprs) {
                    if let Expr::Def(constant) = node
                        && constant.module != index
                    {
                        self.check_constant(&mut known, expr, *constant, true);
                    }
                }
            }
        }
    }

    fn check_constant(
        &mut self,
        known: &mut BTreeMap<u16, ClusterDependent>,
        expr: ExprId,
        constant: DefRef,
        in_component: bool,
    ) {
        let program = self.program;
        let of_cluster = known
            .entry(constant.module)
            .or_insert_with(|| of_cluster(program, constant.module));
        let Some(source) = of_cluster.get(&constant.index).copied() else {
            return;
        };
        if self.checked.has_error(self.module, expr) {
            return;
        }
        let (constant, path, kind) = (
            program.path_of(constant),
            program.path_of(source),
            program.def(source).kind.kind(),
        );
        self.reject(expr, |span| {
            diagnostics::not_visible(span, in_component, (kind, &path), Some(&constant))
        });
    }
}

/// Default values of fields in a type.
fn defaults_in(ty: &Ty, module: u16) -> Vec<ExprId> {
    let mut found = Vec::new();
    if let Ty::Record(record) = ty {
        let defaults = record.fields.iter().filter_map(|field| field.default);
        found.extend(
            defaults
                .filter(|default| default.module == module)
                .map(|default| default.expr),
        );
    }
    found.extend(
        ty.inner_types()
            .flat_map(|inner| defaults_in(inner, module)),
    );
    found
}

/// Constants that some expressions use, and the expressions that use them.
fn constants_in(program: &Program, module: u16, mut left: Vec<ExprId>) -> Vec<(ExprId, DefRef)> {
    let mut found = Vec::new();
    while let Some(expr) = left.pop() {
        match program.expr(module, expr) {
            Expr::Def(def) if matches!(program.def(*def).kind, DefKind::Let { .. }) => {
                found.push((expr, *def))
            }
            _ => parts_of_expr(program, module, expr, &mut left),
        }
    }
    found
}

/// Finds the constants that depend on a parameter, a resource or a group, in linear time.
fn of_cluster(program: &Program, module: u16) -> ClusterDependent {
    let mut found = ClusterDependent::new();
    let mut users: BTreeMap<u32, Vec<u32>> = BTreeMap::new();
    for (index, def) in (0..).zip(&program.module(module).defs) {
        let DefKind::Let { value, .. } = &def.kind else {
            continue;
        };
        let mut left = vec![*value];
        while let Some(expr) = left.pop() {
            let Expr::Def(named) = program.expr(module, expr) else {
                parts_of_expr(program, module, expr, &mut left);
                continue;
            };
            match &program.def(*named).kind {
                DefKind::Param { .. } | DefKind::Resource { .. } | DefKind::Group { .. } => {
                    found.entry(index).or_insert(*named);
                }
                DefKind::Let { .. } if named.module == module => {
                    users.entry(named.index).or_default().push(index)
                }
                _ => {}
            }
        }
    }
    let mut left: Vec<u32> = found.keys().copied().collect();
    while let Some(index) = left.pop() {
        let source = found[&index];
        for user in users.remove(&index).unwrap_or_default() {
            if found.insert(user, source).is_none() {
                left.push(user);
            }
        }
    }
    found
}
