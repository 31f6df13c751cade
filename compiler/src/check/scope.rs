//! Constants that depend on a parameter, a resource or a group. Functions, default values and
//! components cannot use them.

use std::collections::BTreeMap;

use super::Checker;
use crate::diagnostics;
use crate::hir::{DefKind, DefRef, Expr, ExprId, Program};
use crate::walk::descendants;

/// Constants of a module that depend on a parameter, a resource or a group, and the first of these.
type ClusterDependent = BTreeMap<u32, DefRef>;

impl Checker<'_> {
    pub(super) fn constants_of_cluster(&mut self) {
        let program = self.program;
        let mut known = BTreeMap::new();
        let mut source_of = |constant: DefRef| {
            let dependent = known
                .entry(constant.module)
                .or_insert_with(|| of_cluster(program, constant.module));
            dependent.get(&constant.index).copied()
        };
        for (constant, span) in &program.hidden_constants {
            if source_of(*constant).is_none() {
                let name = program.def_name(*constant);
                self.report.push(diagnostics::shadowed(
                    *span,
                    program.def_span(*constant),
                    name,
                ));
            }
        }
        for (index, module) in (0..)
            .zip(&program.modules)
            .filter(|(_, module)| !module.is_std)
        {
            self.module = index;
            let is_component = module.is_component && !module.is_test;
            for (expr, node) in (0..).map(ExprId).zip(&module.exprs) {
                let Expr::Def(constant) = *node else { continue };
                let in_function = module.constant_uses.binary_search(&expr).is_ok();
                if (in_function || is_component && constant.module != index)
                    && !self.checked.has_error(index, expr)
                    && let Some(source) = source_of(constant)
                {
                    let (constant, path) = (program.path_of(constant), program.path_of(source));
                    let kind = program.def(source).kind.kind();
                    self.reject(expr, |span| {
                        diagnostics::not_visible(span, !in_function, (kind, &path), Some(&constant))
                    });
                }
            }
        }
    }
}

/// Finds the constants that depend on a parameter, a resource or a group, in linear time.
fn of_cluster(program: &Program, module: u16) -> ClusterDependent {
    let mut found = ClusterDependent::new();
    let mut users: BTreeMap<u32, Vec<u32>> = BTreeMap::new();
    for (index, def) in (0..).zip(&program.module(module).defs) {
        let DefKind::Let { value, .. } = &def.kind else {
            continue;
        };
        for expr in descendants(program, module, vec![*value]) {
            let Expr::Def(named) = expr else { continue };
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
