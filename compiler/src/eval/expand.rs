//! Expansion: resources, groups and members of a program, and their rules.

mod addresses;
mod cluster;
mod cluster_tests;
mod groups;
mod members;
mod moves;
mod nodes;
mod policies;
mod requires;
mod resource_cycles;
mod roles;
mod selections;
mod ssh_port;
mod state_size;
pub(super) mod subnets;

use std::rc::Rc;

use kit_lang::{Diagnostic, Span, to_u32};

use self::groups::{MAX_ID_BYTES, is_label};
use super::{Evaluator, LeaderGroup, Mode, RecordedValues};
use crate::codes;
use crate::hir::{DefKind, DefRef, ExprId, MemberDecl, Program};
use crate::names::{FxIndexMap, Name, own};
use crate::value::{Data, Origin, OriginKind, Resource, ResourceConfig, Unknown, Value};

/// Evaluated parts of a group.
#[derive(Debug, Default)]
pub(crate) struct GroupState<'a> {
    machine: Option<Value>,

    count: Option<Value>,
    /// The minimum of a `count` that is a range. `count` has its maximum.
    pub(crate) min_count: Option<i64>,
    population: Option<Result<Rc<Population<'a>>, Value>>,

    members: Vec<Option<Rc<MemberValue>>>,
    /// IPs that were needed before the rest of their member.
    ips: FxIndexMap<u32, Value>,
    is_checked: bool,
    has_duplicate: bool,

    /// Fields of the role, in the order of its schema.
    pub(crate) role: Vec<Value>,
}

/// The members of a group, without their fields.
#[derive(Debug, Default)]
pub(crate) struct Population<'a> {
    pub(crate) entries: Vec<Entry<'a>>,
    by_id: FxIndexMap<Rc<str>, u32>,
}

#[derive(Debug)]
pub(crate) struct Entry<'a> {
    pub(crate) id: Rc<str>,
    pub(crate) decl: &'a MemberDecl,
    /// Variables of the `for`s around the member.
    env: Box<[Value]>,
}

/// The fields of a member.
#[derive(Debug)]
pub(crate) struct MemberValue {
    pub(crate) ip: Value,
    pub(crate) volume: Value,
    /// Fields that differ from the machine of the group, by position in the schema.
    pub(crate) overrides: Vec<(usize, Value)>,
}

impl MemberValue {
    /// The configuration of the member's machine: its own fields over those of the group's machine.
    fn machine(&self, program: &Program, of_group: &ResourceConfig) -> ResourceConfig {
        let ResourceConfig { def, fields } = of_group;
        let fields = program.schema(*def).fields.iter().zip(fields).enumerate();
        let fields = fields.map(|(position, (field, inherited))| match field.name {
            own::IP => &self.ip,
            own::VOLUME => &self.volume,
            _ => self.override_at(position).unwrap_or(inherited),
        });
        ResourceConfig {
            def: *def,
            fields: fields.cloned().collect(),
        }
    }

    /// The value of the field at a position of the schema, if the member sets it.
    fn override_at(&self, position: usize) -> Option<&Value> {
        self.overrides
            .iter()
            .find(|(at, _)| *at == position)
            .map(|(_, value)| value)
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    ProviderResource,
    Instance,
}

/// The evaluated `cluster` block and outputs.
#[derive(Debug, Default)]
pub(crate) struct Expanded {
    pub(crate) name: Option<Value>,
    pub(crate) provider: Option<Value>,
    pub(crate) leader: Option<DefRef>,
    pub(crate) outputs: Vec<(Name, Value)>,
    pub(crate) moves: kit_graph::Moves,
    /// The number of instances of components. Later ones belong to a test.
    pub(crate) instances: usize,
}

impl<'a> Evaluator<'a> {
    /// Evaluates and checks all declarations.
    pub(crate) fn expand(&mut self) -> Expanded {
        let program = self.program;
        let mut expanded = self.cluster();
        let provider = expanded.provider.as_ref();
        // Errors in resources come before errors in the groups that use them.
        self.resources(0, provider, Kind::ProviderResource);
        // If the leading group has errors, the rules of other groups do not depend on it.
        if let LeaderGroup::Group(leader, _) = self.leads {
            let before = self.report.error_count();
            self.group(leader, provider);
            if self.report.error_count() > before {
                self.leads = LeaderGroup::Unknown;
            }
        }
        self.declarations(0, provider);
        self.duplicate_addresses(0);
        self.check_state_size();
        self.check_subnets(provider);
        for (index, module) in (0..)
            .zip(&program.modules)
            .filter(|(index, module)| !module.is_component && !program.is_of_policy(*index))
        {
            self.requires(index, &module.requires, &[], None);
            if index > 0 && !module.is_std {
                for (def, declared) in program.defs(index) {
                    if matches!(declared.kind, DefKind::Let { .. }) {
                        self.def_value(def);
                    }
                }
            }
        }
        if self.mode == Mode::Check {
            self.unused_components(expanded.provider.as_ref());
        }
        expanded.outputs = self.outputs(0);
        self.resource_cycles();
        expanded.moves = self.moves();
        expanded.instances = self.instances.len();
        expanded
    }

    fn resource(&mut self, def: DefRef, provider: Option<&Value>, kind: Kind) {
        let declared = self.def_value(def);
        if let (Kind::ProviderResource, Data::Map(entries)) = (kind, &declared.data) {
            for (key, entry) in entries.iter() {
                self.check_label(
                    key,
                    MAX_ID_BYTES,
                    self.origin_span(entry.origin),
                    "key of a resource",
                );
            }
        }
        for (resource, value) in declared.resources(def) {
            match &value.data {
                Data::Config(config) if self.is_of_kind(config, kind) => {
                    self.declared_resource(resource, config, value.origin, provider)
                }
                _ if kind == Kind::ProviderResource => self.resource_known(def, value),
                _ => {}
            }
        }
    }

    /// Reports a resource whose existence depends on a data source.
    fn resource_known(&mut self, def: DefRef, value: &Value) {
        if matches!(
            value.data,
            Data::Unknown(Unknown::Lookup(..)) | Data::Runtime(_)
        ) && let DefKind::Resource { value: whole } = self.program.def(def).kind
        {
            let (module, expr) = value.origin.as_expr().unwrap_or((def.module, whole));
            self.known_early(value, module, expr, "the existence of a resource");
        }
    }

    fn is_of_kind(&self, config: &ResourceConfig, kind: Kind) -> bool {
        // Components of the standard library have only resources of the provider.
        let is_std = self.program.module(config.def.module).is_std;
        (self.program.component(config.def).is_some() && !is_std) == (kind == Kind::Instance)
    }

    /// Checks a resource of the provider, or an instance and its resources.
    fn declared_resource(
        &mut self,
        resource: Resource,
        config: &Rc<ResourceConfig>,
        origin: Origin,
        provider: Option<&Value>,
    ) {
        if self.program.component(config.def).is_none() {
            self.same_provider(config.def, origin, provider);
            self.complete(&config.fields, config.def, origin, None);
            self.note_subnet(resource, config, origin);
            return;
        }
        self.missing_fields(&config.fields, config.def, origin, None);
        if let Some(instance) = self.instance(resource, config, origin) {
            self.expand_instance(instance, provider);
        }
    }

    fn expand_instance(&mut self, instance: u16, provider: Option<&Value>) {
        self.in_module(instance, |evaluator| {
            evaluator.resources(instance, provider, Kind::ProviderResource);
            evaluator.declarations(instance, provider);
            evaluator.requires(
                instance,
                &evaluator.program.module(instance).requires,
                &[],
                None,
            );
            evaluator.outputs(instance);
        });
    }

    /// Evaluates the outputs of a module or an instance.
    pub(super) fn outputs(&mut self, module: u16) -> Vec<(Name, Value)> {
        let program = self.program;
        program
            .outputs(module)
            .map(|output| (program.def(output).name, self.def_value(output)))
            .collect()
    }

    /// Evaluates the parameters, constants, groups and instances of a module or an instance.
    fn declarations(&mut self, module: u16, provider: Option<&Value>) {
        self.resources(module, provider, Kind::Instance);
        for (def, declared) in self.program.defs(module) {
            match &declared.kind {
                DefKind::Param { .. } | DefKind::Let { .. } => drop(self.def_value(def)),
                DefKind::Group { .. } => self.group(def, provider),
                _ => {}
            }
        }
    }

    fn resources(&mut self, module: u16, provider: Option<&Value>, kind: Kind) {
        for (def, declared) in self.program.defs(module) {
            if matches!(declared.kind, DefKind::Resource { .. }) {
                self.resource(def, provider, kind);
            }
        }
    }

    /// Checks components that the file declares and does not use.
    fn unused_components(&mut self, provider: Option<&Value>) {
        let program = self.program;
        // A group in such a component may lead a cluster later.
        let leads = std::mem::take(&mut self.leads);
        for (module, _) in (0..)
            .zip(&program.modules)
            .filter(|(_, module)| !module.is_std && !module.is_component)
        {
            for (def, _) in program.defs(module) {
                if program.component(def).is_some()
                    && self.is_unused(def)
                    && let Some(instance) = self.unused_instance(def)
                {
                    self.expand_instance(instance, provider);
                }
            }
        }
        self.leads = leads;
    }

    /// Reports an invalid name of a cluster, member or resource.
    fn check_label(&mut self, text: &str, max_bytes: usize, span: Span, what: &str) -> bool {
        let is_valid = is_label(text, max_bytes);
        if !is_valid {
            let help = format!(
                "use up to {max_bytes} lower-case letters, digits, `-` and `_`, beginning with a letter"
            );
            let message = format!("{text:?} cannot be the {what}");
            self.report
                .push(Diagnostic::error(codes::BAD_NAME, span, message).with_help(help));
        }
        is_valid
    }

    /// Reports a resource of another provider, once for each provider.
    fn same_provider(&mut self, def: DefRef, origin: Origin, provider: Option<&Value>) {
        if self.program.is_any(def) {
            let kind = self.program.path_of(def);
            self.fail_at(
                codes::FOREIGN_PROVIDER,
                origin,
                format!("`{kind}` belongs to no provider: it is only a type for parameters"),
            );
            return;
        }
        // An unused component may be for another cluster.
        let Some(Value {
            data: Data::Config(config),
            origin: provider,
        }) = provider.filter(|_| !self.is_in_unused())
        else {
            return;
        };
        if config.def.module == def.module || !self.reported_providers.insert(def.module) {
            return;
        }
        // A component of the standard library is reported at its instance.
        let span = self.user_span(origin);
        let provider = self.origin_span(*provider);
        let (resource, cluster) = (self.program.path_of(def), self.program.path_of(config.def));
        let message =
            format!("`{resource}` does not belong to the provider of the cluster, `{cluster}`");
        self.report.push(
            Diagnostic::error(codes::FOREIGN_PROVIDER, span, message)
                .with_label(provider, "provider of the cluster"),
        );
    }

    /// The place of a value in the user's files: in a component of the standard library, that is
    /// the instance.
    fn user_span(&self, origin: Origin) -> Span {
        self.created_at(origin.module)
            .filter(|_| !self.is_own(origin))
            .unwrap_or_else(|| self.origin_span(origin))
    }

    /// Returns a value that must be known before data sources are queried. Returns None if it is
    /// not known, and reports an error if it never can be.
    fn known_early(
        &mut self,
        value: &Value,
        module: u16,
        expr: ExprId,
        what: &str,
    ) -> Option<Data> {
        let (source, label) = match value.first_unresolved().map(|value| &value.data) {
            None if value.has_runtime_value() => {
                ("a value that is known only at run time".to_owned(), None)
            }
            None => return Some(value.data.clone()),
            Some(Data::Unknown(unknown @ Unknown::Lookup(module, expr))) => (
                unknown.describe(self.program),
                Some(self.program.expr_span(*module, *expr)),
            ),
            Some(_) => return None,
        };
        self.reject(codes::NEEDED_EARLIER, module, expr, |span| {
            let message = format!("{what} cannot depend on {source}");
            let label = label.filter(|label| *label != span);
            Diagnostic::error(codes::NEEDED_EARLIER, span, message)
                .with_help("use a parameter or a constant")
                .maybe_label(label.map(|label| (label, "data source")))
        });
        None
    }

    /// Takes the values and groups that were recorded for editors.
    pub(crate) fn take_recorded(&mut self) -> RecordedValues {
        let Some(mut recorded) = self.recorded.take() else {
            return RecordedValues::default();
        };
        for (module, slots) in (0..).zip(&self.slots).take(self.program.modules.len()) {
            for (index, slot) in (0..).zip(slots) {
                if let Some(value) = slot {
                    recorded
                        .definitions
                        .insert(DefRef { module, index }, value.clone());
                }
            }
        }
        for (def, state) in &self.groups {
            let population = self.known_population(*def);
            let members = population
                .iter()
                .flat_map(|population| population.entries.iter().zip(&state.members));
            let count = state.count.as_ref().map(|count| count.data.clone());
            let count = count.unwrap_or_else(|| Data::count(members.count()));
            recorded.group_counts.insert(*def, count);
        }
        recorded
    }

    /// An origin that is not an expression.
    pub(crate) fn span_origin(&mut self, span: Span) -> Origin {
        let index = to_u32(self.spans.len());
        self.spans.push(span);
        Origin {
            kind: OriginKind::Place,
            module: 0,
            index,
        }
    }
}
