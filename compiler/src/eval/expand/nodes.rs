//! The field `node` of members. The graph has all of them in the field `nodes` of the group's role.

use std::rc::Rc;

use super::super::Evaluator;
use crate::diagnostics;
use crate::hir::{DefRef, ExprId, Item};
use crate::names::own;
use crate::value::{Data, Origin, Value, ValueMap};

fn is_node(item: &Item) -> bool {
    matches!(item.as_field(), Some((own::NODE, ..)))
}

impl Evaluator<'_> {
    /// True if a member of the group has settings for its node.
    pub(super) fn members_set_nodes(&self, group: DefRef) -> bool {
        let sets_node = |item: &Item| matches!(item, Item::Member(member) if member.items.iter().any(|item| item.has(is_node)));
        let machine = self.group_info(group).and_then(|info| info.machine);
        machine.is_some_and(|machine| self.program.nodes_field(group, machine).is_some())
            && self
                .program
                .group_items(group)
                .iter()
                .any(|item| item.has(sets_node))
    }

    /// Returns `nodes` with an entry for each member that sets `node`. The error is a value that is
    /// unknown or wrong.
    pub(super) fn with_nodes_of_members(
        &mut self,
        group: DefRef,
        nodes: Value,
    ) -> Result<Value, Value> {
        let mut entries = match &nodes.data {
            Data::Map(entries) => ValueMap::clone(entries),
            Data::None => ValueMap::default(),
            _ => return Err(nodes),
        };
        for member in &self.population(group)?.entries {
            let depth = self.stack.len();
            self.stack.extend_from_slice(&member.env);
            let written = self.node_among(group.module, &member.decl.items);
            let node = written.map(|expr| expr.map(|expr| self.eval(group.module, expr)));
            self.stack.truncate(depth);
            let Some(node) = node? else { continue };
            let span = self.origin_span(node.origin);
            if let Some(first) = entries.insert(member.id.clone(), node) {
                let first = self.origin_span(first.origin);
                self.report
                    .push(diagnostics::field_twice(span, first, "node"));
            }
        }
        Ok(match entries.is_empty() {
            true => nodes,
            false => Value::new(Data::Map(Rc::new(entries)), Origin::def(group)),
        })
    }

    /// Returns the value of `node` among the fields of a member, and of its true `if`s.
    fn node_among(&mut self, module: u16, items: &[Item]) -> Result<Option<ExprId>, Value> {
        for item in items.iter().filter(|item| item.has(is_node)) {
            let found = match item {
                Item::Field { value, .. } => Some(*value),
                Item::If(conditional) if self.holds(module, conditional.condition)? => {
                    self.node_among(module, &conditional.items)?
                }
                _ => None,
            };
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }
}
