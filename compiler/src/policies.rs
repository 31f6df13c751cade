//! Policies: files with rules for any cluster. The type of each parameter selects a part of the
//! cluster, such as `map<aws.Machine>`.

use kit_lang::{Diagnostic, Span};

use crate::codes;
use crate::hir::{DefKind, DefRef, Program, TextSpan, Ty};
use crate::report::Report;

/// The part of a cluster that a parameter of a policy gets.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Selection {
    /// The resources, machines, volumes or providers of a type.
    Configs(DefRef),
    /// The fields of the groups with a role.
    Role(DefRef),
    /// All groups, as records of this type.
    Groups(DefRef),
}

impl Program {
    /// The part of a cluster that a type selects.
    pub(crate) fn selection(&self, ty: &Ty) -> Option<Selection> {
        let Ty::Map(element) = ty else { return None };
        match **element {
            Ty::Config(def) if self.module(def.module).is_schema() => Some(Selection::Configs(def)),
            Ty::Alias(def) if self.is_any(def) => Some(Selection::Groups(def)),
            Ty::Alias(def) if matches!(self.def(def).kind, DefKind::ExternRole { .. }) => {
                Some(Selection::Role(def))
            }
            _ => None,
        }
    }

    /// True if the first file has no cluster, and a parameter that selects a part of one.
    pub(crate) fn root_is_policy(&self) -> bool {
        let selects = |kind: &DefKind| matches!(kind, DefKind::Param { ty, .. } if self.selection(ty).is_some());
        let file = self.module(0);
        file.clusters.is_empty() && file.defs.iter().any(|def| selects(&def.kind))
    }

    /// True for the policies that are applied to the cluster, and the files that only they use.
    pub(crate) fn is_of_policy(&self, module: u16) -> bool {
        self.policy_modules.contains(&module) && !self.module(module).is_std
    }
}

/// Reports the declarations that a policy cannot have.
pub(crate) fn check_declarations(program: &Program, policy: u16, report: &mut Report) {
    let file = program.module(policy);
    if let Some(cluster) = file.clusters.first() {
        let span = program.span(policy, cluster.keyword);
        report.push(not_in_policy(span, "cluster"));
        return;
    }
    if program.params(policy).next().is_none() && !file.errors.may_declare("param") {
        let span = program.span(policy, TextSpan::default());
        let message = "this file is not a policy: it has no parameter that reads the cluster";
        report.push(Diagnostic::error(codes::IN_MODULE, span, message).with_help(SELECTIONS));
    }
    for (def, declared) in program.defs(policy) {
        let span = program.def_span(def);
        let keyword = match &declared.kind {
            DefKind::Resource { .. } => "resource",
            DefKind::Group { .. } => "group",
            DefKind::Output { .. } => "output",
            DefKind::Param { ty: Ty::Error, .. } => continue,
            DefKind::Param {
                ty,
                default: None,
                refinement: None,
            } if program.selection(ty).is_some() => continue,
            DefKind::Param { .. } => {
                let message = format!(
                    "`{}`: a parameter of a policy is a map of resources, machines or groups, without a default or a condition",
                    program.def_name(def)
                );
                report
                    .push(Diagnostic::error(codes::MISMATCH, span, message).with_help(SELECTIONS));
                continue;
            }
            _ => continue,
        };
        report.push(not_in_policy(span, keyword));
    }
}

fn not_in_policy(span: Span, keyword: &str) -> Diagnostic {
    Diagnostic::error(
        codes::IN_MODULE,
        span,
        format!("`{keyword}` is not allowed in a policy"),
    )
    .with_help("a policy reads a cluster through its parameters, and creates nothing")
}

const SELECTIONS: &str = "declare one such as `param machines: map<any.Machine>`, `map<any.Group>`, \
                          `map<swarm.Worker>` or `map<aws.SecurityGroup>`";
