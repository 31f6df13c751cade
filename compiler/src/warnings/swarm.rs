//! Valid declarations that do not do what they seem to: an unused load balancer or firewall, and
//! labels of a machine that are meant for its Swarm node.

use std::collections::BTreeSet;

use crate::codes;
use crate::hir::{DefKind, DefRef, Expr, ExprId, Item, Program, TextSpan};
use crate::names::own;
use crate::report::Report;
use crate::walk::nested;

/// Resources that have no effect until a machine lists them: the type, its noun, the problem, and the
/// machine's field.
const LISTED_BY_MACHINES: [(&str, &str, &str, &str); 3] = [
    (
        "LoadBalancer",
        "load balancer",
        "has no targets",
        "load_balancers",
    ),
    (
        "TargetGroup",
        "target group",
        "has no targets",
        "target_groups",
    ),
    ("Firewall", "firewall", "applies to no machine", "firewalls"),
];

pub(super) fn find(program: &Program, module: u16, report: &mut Report) {
    if program.module(module).is_test {
        return;
    }
    for (def, declared) in program.defs(module) {
        match &declared.kind {
            DefKind::Resource { value }
                if let Some((_, noun, problem, field)) = LISTED_BY_MACHINES
                    .iter()
                    .find(|(kind, ..)| is_of_type(program, module, *value, kind))
                    && !is_passed_on(program, def) =>
            {
                let name = program.def_name(def);
                let message = format!("the {noun} `{name}` {problem}");
                let help = format!("add `{field} = [{name}]` to a machine");
                report.warn(codes::ADVICE, program.def_span(def), message, help);
            }
            DefKind::Group {
                role: Some(role), ..
            } if program.schema(*role).field(own::NODES).is_some() => {
                if let Some(span) = machine_labels(program, def) {
                    let message = "these labels are at the provider, and Docker's constraints do not see them";
                    let help = "for the Swarm, set `labels` in the group, or `node = { labels = … }` in a member; \
                                `labels = {}` in the group ends this warning";
                    report.warn(codes::ADVICE, program.span(module, span), message, help);
                }
            }
            _ => {}
        }
    }
}

fn is_of_type(program: &Program, module: u16, value: ExprId, name: &str) -> bool {
    match program.expr(module, value) {
        Expr::Construct { def, .. } => {
            program.module(def.module).is_std && program.def_name(*def) == name
        }
        Expr::If { then, .. } => is_of_type(program, module, *then, name),
        _ => false,
    }
}

/// True if a resource has another use than reading one of its fields.
fn is_passed_on(program: &Program, resource: DefRef) -> bool {
    let exprs = &program.module(resource.module).exprs;
    let read = BTreeSet::from_iter(exprs.iter().filter_map(|expr| match expr {
        Expr::Field { base, .. } => Some(*base),
        _ => None,
    }));
    (0..).zip(exprs).any(|(id, expr)| {
        matches!(expr, Expr::Def(def) if *def == resource) && !read.contains(&ExprId(id))
    })
}

/// Returns the `labels` that only the machines of this group have, if its nodes have none.
fn machine_labels(program: &Program, group: DefRef) -> Option<TextSpan> {
    let labels = program.names.find("labels")?;
    if [labels, own::NODES]
        .iter()
        .any(|name| program.group_field(group, *name).is_some())
    {
        return None;
    }
    let mut machine = program.expr(group.module, program.group_field(group, own::MACHINE)?);
    // A machine that several groups share has labels for bills and inventories.
    if let Expr::Def(def) = machine
        && let DefKind::Let { value, .. } = program.def(*def).kind
        && def.module == group.module
        && let Expr::With { .. } = program.expr(def.module, value)
    {
        machine = program.expr(def.module, value);
    }
    let of_member = |item: &Item| match item {
        Item::Member(member) if Item::field(&member.items, own::NODE).is_none() => {
            Item::field_span(&member.items, labels)
        }
        _ => None,
    };
    Item::field_span(machine.items(), labels).or_else(|| {
        nested(program.group_items(group))
            .into_iter()
            .find_map(of_member)
    })
}
