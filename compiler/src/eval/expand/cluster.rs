//! The `cluster` block.

use kit_lang::Diagnostic;

use super::super::{Evaluator, LeaderGroup, Mode};
use super::Expanded;
use crate::hir::{Item, TextSpan};
use crate::value::{Data, Origin, ResourceConfig};
use crate::{codes, diagnostics};

/// The maximum length of a cluster name, in bytes. It is part of tags and host names.
const MAX_CLUSTER_NAME: usize = 40;

impl Evaluator<'_> {
    /// Evaluates the block and reports missing fields.
    pub(crate) fn cluster(&mut self) -> Expanded {
        let program = self.program;
        let module = program.module(0);
        let mut expanded = Expanded::default();
        let Some(cluster) = module.clusters.first() else {
            self.missing_cluster();
            return expanded;
        };
        let first = program.span(0, cluster.keyword);
        for second in module.clusters.iter().skip(1) {
            self.report.push(
                Diagnostic::error(
                    codes::CLUSTER_COUNT,
                    program.span(0, second.keyword),
                    "the file has two `cluster` blocks",
                )
                .with_label(first, "first block"),
            );
        }
        // An unknown field is probably a missing one with a wrong name.
        let mut has_errors = false;
        let mut has_leader = false;
        for item in &cluster.items {
            let Item::Field { name, value, .. } = item else {
                has_errors = true;
                continue;
            };
            let found = self.eval(0, *value);
            match program.names.text(*name) {
                "name" => {
                    if let Some(Data::Str(text)) =
                        self.known_early(&found, 0, *value, "the name of the cluster")
                    {
                        let span = self.origin_span(found.origin);
                        self.check_label(&text, MAX_CLUSTER_NAME, span, "name of a cluster");
                    }
                    expanded.name = Some(found);
                }
                "provider" => {
                    if let Data::Config(config) = &found.data {
                        if let Some(field) =
                            config.fields.iter().find(|field| field.has_runtime_field())
                        {
                            let message = "the provider cannot depend on a value that is known only at run time";
                            self.fail_at(codes::NEEDED_EARLIER, field.origin, message);
                        }
                        self.complete(&config.fields, config.def, found.origin, None);
                        self.check_plugin(config, found.origin);
                    }
                    expanded.provider = Some(found);
                }
                "leader" => {
                    has_leader = true;
                    let origin = Origin::expr(0, *value);
                    if let Data::Resource(group) = found.data {
                        if matches!(self.group_exists(group.def), Ok(false)) {
                            self.absent_group(group.def, origin);
                            continue;
                        }
                        expanded.leader = Some(group.def);
                        self.leads = LeaderGroup::Group(group.def, origin);
                    }
                }
                _ => has_errors = true,
            }
        }
        if has_errors {
            return expanded;
        }
        if !has_leader {
            self.leads = self.default_leader();
            if let LeaderGroup::Group(group, _) = self.leads {
                expanded.leader = Some(group);
            }
        }
        let missing = [
            ("name", expanded.name.is_none()),
            ("provider", expanded.provider.is_none()),
        ];
        for (field, _) in missing.into_iter().filter(|(_, is_missing)| *is_missing) {
            self.report
                .push(diagnostics::missing_cluster_field(first, field));
        }
        expanded
    }

    /// The first group of managers in the file. The rules of their role refuse a second one.
    fn default_leader(&mut self) -> LeaderGroup {
        let program = self.program;
        for (group, _) in program.defs(0) {
            if program.is_manager_group(group) {
                match self.group_exists(group) {
                    Ok(true) => return LeaderGroup::Group(group, Origin::def(group)),
                    Ok(false) => {}
                    Err(_) => return LeaderGroup::Unknown,
                }
            }
        }
        LeaderGroup::None
    }

    /// Reports the provider of a plugin whose program Kit cannot run.
    fn check_plugin(&mut self, provider: &ResourceConfig, origin: Origin) {
        if !self.program.module(provider.def.module).is_plugin {
            return;
        }
        if let Some(Data::Str(program)) = self.config_field(provider, kit_graph::PLUGIN)
            && !program.starts_with("#!")
        {
            let message = "the program in the field `plugin` must begin with a line such as \"#!/usr/bin/env python3\"";
            self.fail_at(codes::REQUIRE_FAILED, origin, message);
        }
    }

    /// Reports a file without a `cluster` block. A module can be checked and tested, but not
    /// compiled.
    fn missing_cluster(&mut self) {
        let module = self.program.module(0);
        let is_module = module.is_for_others() || self.program.policies.contains(&0);
        if module.errors.may_declare("cluster")
            || is_module && (self.test_body.is_some() || self.mode == Mode::Check)
        {
            return;
        }
        let span = self.program.span(0, TextSpan::default());
        self.report.push(
            Diagnostic::error(
                codes::CLUSTER_COUNT,
                span,
                "the file has no `cluster` block",
            )
            .with_help(match is_module {
                true => "this is a module; use the file of a cluster that uses it",
                false => "add `cluster { name = \"…\", provider = … }`",
            }),
        );
    }
}
