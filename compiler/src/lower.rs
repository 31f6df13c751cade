//! Creates the graph from the evaluated program, with the origin of each value.

mod order;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use kit_graph::{
    Cluster, FORMAT_VERSION, Graph, Group, Instance, Member, OriginKind as GraphOrigin, Population,
    Properties, Resource, Value as GraphValue,
};

use crate::codes;
use crate::eval::expand::{Expanded, MemberValue};
use crate::eval::{Evaluator, MAX_PARTS};
use crate::hir::{DefKind, DefRef, ExprId, Program};
use crate::names::own;
use crate::sources::Sources;
use crate::value::{Data, Origin, OriginKind, ResourceConfig, Value};

/// The maximum number of values in a graph, including nested ones. A cluster of 100,000 machines
/// has fewer.
const MAX_GRAPH_PARTS: usize = 2_000_000;

/// Creates the graph of a program without errors.
pub(crate) struct Lowering<'l, 'a> {
    program: &'a Program,
    evaluator: &'l mut Evaluator<'a>,
    sources: &'l Sources,
    provenance: Vec<(String, kit_graph::Origin)>,
    /// The number of values so far, including nested ones.
    parts: usize,
    /// True if the size is reported.
    is_too_large: bool,
    /// True while a value is lowered whose origins are known.
    skip_origins: bool,
    /// Names of the sources, by their IDs. All origins in a source share its name.
    files: Vec<Arc<str>>,
}

impl<'l, 'a> Lowering<'l, 'a> {
    pub(crate) fn new(evaluator: &'l mut Evaluator<'a>, sources: &'l Sources) -> Self {
        Self {
            program: evaluator.program,
            evaluator,
            sources,
            provenance: Vec::new(),
            parts: 0,
            is_too_large: false,
            skip_origins: false,
            files: sources
                .iter()
                .map(|source| source.name.as_str().into())
                .collect(),
        }
    }

    /// Returns the graph, or none after an error.
    pub(crate) fn graph(mut self, expanded: &Expanded) -> Option<(Graph, Vec<u8>)> {
        let program = self.program;
        let cluster = self.cluster(expanded)?;
        let mut resources = Vec::new();
        let mut groups = Vec::new();
        // The modules of instances come after those of the program.
        let first = u16::try_from(program.modules.len()).unwrap_or(u16::MAX);
        for module in std::iter::once(0).chain((first..).take(expanded.instances)) {
            for (def, declared) in program.defs(module) {
                match &declared.kind {
                    DefKind::Resource { .. } => self.resources(def, &mut resources),
                    DefKind::Group { role, .. } => groups.extend(self.group(def, *role)),
                    _ => {}
                }
            }
        }
        let mut outputs = Properties::new();
        for (name, value) in &expanded.outputs {
            let name = program.names.text(*name).to_owned();
            let lowered = self.value(&format!("outputs.{name}"), value);
            outputs.insert(name, lowered);
        }
        self.edges(&mut resources, &mut groups)?;
        groups.sort_by(|a, b| a.name.cmp(&b.name));
        let lookups = self.lookups();
        let graph = Graph {
            version: FORMAT_VERSION,
            hash: String::new(),
            cluster,
            resources,
            groups,
            outputs,
            lookups,
            // They are computed with the key of the cluster.
            fingerprints: BTreeMap::new(),
            provenance: self.provenance.into_iter().collect(),
        };
        Some(
            graph
                .at_first_addresses(&expanded.moves)
                .sealed_with_bytes(),
        )
    }

    fn lookups(&self) -> BTreeMap<String, GraphValue> {
        let used = self.evaluator.lookups.iter();
        used.filter_map(|(key, lookup)| Some((key.clone(), lookup.data.clone()?)))
            .collect()
    }

    fn cluster(&mut self, expanded: &Expanded) -> Option<Cluster> {
        let name = expanded.name.as_ref()?;
        let provider = expanded.provider.as_ref()?;
        let Data::Str(text) = &name.data else {
            return None;
        };
        let Data::Config(config) = &provider.data else {
            return None;
        };
        self.record_origin("cluster.name", name.origin);
        Some(Cluster {
            name: text.to_string(),
            provider: self.instance("cluster.provider", config, &[]),
            leader: expanded.leader.map(|def| self.program.path_of(def)),
        })
    }

    /// The type and the fields of a resource, except some fields.
    fn instance(&mut self, path: &str, config: &ResourceConfig, but: &[&str]) -> Instance {
        let properties = self.properties(path, config.def, &config.fields, but);
        Instance {
            kind: self.program.kind_of(config.def),
            properties,
        }
    }

    fn properties(
        &mut self,
        path: &str,
        def: DefRef,
        fields: &[Value],
        but: &[&str],
    ) -> Properties {
        let program = self.program;
        let mut properties = Properties::new();
        for (field, value) in program.schema(def).fields.iter().zip(fields) {
            let name = program.names.text(field.name);
            if field.is_runtime
                || but.contains(&name)
                || matches!(value.data, Data::None | Data::Missing)
            {
                continue;
            }
            let lowered = self.value(&join(path, name), value);
            properties.insert(name.to_owned(), lowered);
        }
        properties
    }

    /// Converts a value and records the origins of its parts.
    fn value(&mut self, path: &str, value: &Value) -> GraphValue {
        let program = self.program;
        if let Some(open) = value.first_unresolved() {
            // Errors are reported before. This check prevents incomplete graphs.
            let message = || format!("`{path}` has no value");
            self.evaluator
                .fail_at(codes::NEEDED_EARLIER, open.origin, message);
            return GraphValue::Null;
        }
        self.parts += value.parts(MAX_PARTS);
        if self.parts > MAX_GRAPH_PARTS {
            self.too_large(value);
            return GraphValue::Null;
        }
        let with_outputs = self.with_outputs(value);
        let value = with_outputs.as_ref().unwrap_or(value);
        match &value.data {
            Data::Record(fields) => {
                for (name, field) in fields.iter() {
                    if !field.is_none() {
                        self.record_origins(&join(path, program.names.text(*name)), field);
                    }
                }
            }
            Data::Script(script) => {
                self.record_origin(path, value.origin);
                for (name, variable) in &script.variables {
                    self.record_origin(join(path, name), variable.origin);
                }
            }
            Data::Config(config) => {
                return GraphValue::Map(self.properties(path, config.def, &config.fields, &[]));
            }
            _ => self.record_origin(path, value.origin),
        }
        self.evaluator.to_graph(value)
    }

    /// Replaces instances of components by their outputs. None if there are no instances.
    fn with_outputs(&mut self, value: &Value) -> Option<Value> {
        if self.evaluator.instances.is_empty() {
            return None;
        }
        let data = match &value.data {
            Data::Resource(resource) => {
                let outputs = self.evaluator.outputs_of(*resource)?;
                // Outputs can be instances, too.
                self.parts += outputs.parts(MAX_PARTS);
                if self.parts > MAX_GRAPH_PARTS {
                    self.too_large(value);
                    return Some(Value::new(Data::None, value.origin));
                }
                return Some(self.with_outputs(&outputs).unwrap_or(outputs));
            }
            Data::List(items) => Data::list(self.each_with_outputs(items.iter())?),
            Data::Map(entries) => Data::map(
                entries
                    .keys()
                    .cloned()
                    .zip(self.each_with_outputs(entries.values())?),
            ),
            Data::Record(fields) => {
                let values = self.each_with_outputs(fields.iter().map(|(_, value)| value))?;
                Data::Record(Rc::new(
                    fields.iter().map(|(name, _)| *name).zip(values).collect(),
                ))
            }
            _ => return None,
        };
        Some(Value::new(data, value.origin))
    }

    /// Like [`Self::with_outputs`], for the values in a collection.
    fn each_with_outputs<'v>(
        &mut self,
        values: impl Iterator<Item = &'v Value>,
    ) -> Option<Vec<Value>> {
        let replaced: Vec<_> = values
            .map(|value| (value, self.with_outputs(value)))
            .collect();
        if replaced.iter().all(|(_, outputs)| outputs.is_none()) {
            return None;
        }
        Some(
            replaced
                .into_iter()
                .map(|(value, outputs)| outputs.unwrap_or_else(|| value.clone()))
                .collect(),
        )
    }

    fn too_large(&mut self, value: &Value) {
        let message = || format!("the graph has more than {MAX_GRAPH_PARTS} values");
        if !std::mem::replace(&mut self.is_too_large, true) {
            self.evaluator
                .fail_at(codes::TOO_MUCH, value.origin, message);
        }
    }

    fn record_origins(&mut self, path: &str, value: &Value) {
        let program = self.program;
        match &value.data {
            Data::Record(fields) => {
                for (name, field) in fields.iter() {
                    self.record_origins(&join(path, program.names.text(*name)), field);
                }
            }
            _ => self.record_origin(path, value.origin),
        }
    }

    fn record_origin(&mut self, path: impl Into<String>, origin: Origin) {
        if !self.skip_origins
            && let Some(origin) = self.origin(origin)
        {
            self.provenance.push((path.into(), origin));
        }
    }

    fn origin(&self, origin: Origin) -> Option<kit_graph::Origin> {
        let span = self.evaluator.origin_span(origin);
        let source = self.sources.get(span.source)?;
        let place = source.position(span.start);
        let program = self.program;
        let kind = match origin.kind {
            OriginKind::Default => GraphOrigin::Default,
            OriginKind::Param => GraphOrigin::Param(
                program
                    .def_name(DefRef {
                        module: 0,
                        index: origin.index,
                    })
                    .to_owned(),
            ),
            OriginKind::Lookup => {
                let key = self
                    .evaluator
                    .lookup_keys
                    .get(&(origin.module, origin.index));
                GraphOrigin::Lookup(key.cloned().unwrap_or_default())
            }
            OriginKind::Expr
                if program
                    .expr(origin.module, ExprId(origin.index))
                    .is_literal() =>
            {
                GraphOrigin::Literal
            }
            OriginKind::File => GraphOrigin::Literal,
            OriginKind::Expr | OriginKind::Place | OriginKind::Def => GraphOrigin::Computed,
        };
        Some(kit_graph::Origin {
            file: self.files[span.source.0 as usize].clone(),
            line: place.line,
            column: place.column,
            kind,
        })
    }

    fn resources(&mut self, def: DefRef, resources: &mut Vec<Resource>) {
        let value = self.evaluator.def_value(def);
        let name = self.program.path_of(def);
        match &value.data {
            Data::Config(config) => self.resource(name, config, resources),
            Data::Map(entries) => {
                for (key, entry) in entries.iter() {
                    match &entry.data {
                        Data::Config(config) => {
                            self.resource(format!("{name}[\"{key}\"]"), config, resources);
                        }
                        _ => self.evaluator.expect_error(entry.origin),
                    }
                }
            }
            Data::None => {}
            _ => self.evaluator.expect_error(value.origin),
        }
    }

    fn resource(
        &mut self,
        address: String,
        config: &ResourceConfig,
        resources: &mut Vec<Resource>,
    ) {
        if self.program.component(config.def).is_some() {
            // The resources of an instance have definitions of their own.
            return;
        }
        let Instance { kind, properties } = self.instance(&address, config, &[]);
        resources.push(Resource {
            address,
            kind,
            properties,
            depends_on: Vec::new(),
        });
    }

    fn group(&mut self, def: DefRef, role: Option<DefRef>) -> Option<Group> {
        let role = role?;
        match self.evaluator.group_exists(def) {
            Ok(true) => {}
            Ok(false) => return None,
            Err(other) => {
                self.evaluator.expect_error(other.origin);
                return None;
            }
        }
        let name = self.program.path_of(def);
        let machine = self.evaluator.group_machine(def);
        let Data::Config(config) = &machine.data else {
            self.evaluator.expect_error(machine.origin);
            return None;
        };
        let fields = self
            .evaluator
            .groups
            .get(&def)
            .map(|state| state.role.clone())
            .unwrap_or_default();
        let role = Instance {
            kind: self.program.path_of(role),
            properties: self.properties(&name, role, &fields, &[]),
        };
        let counted = self.program.group_field(def, own::COUNT).is_some();
        let machine_at = format!("{name}.machine");
        let (machine, population) = if counted {
            let count = self.evaluator.group_count(def);
            self.record_origin(format!("{name}.count"), count.origin);
            let Data::Int(number) = count.data else {
                self.evaluator.expect_error(count.origin);
                return None;
            };
            let machine = self.instance(&machine_at, config, &[]);
            let max = u32::try_from(number).ok()?;
            match self
                .evaluator
                .groups
                .get(&def)
                .and_then(|state| state.min_count)
            {
                Some(min) => (
                    machine,
                    Population::Range {
                        min: u32::try_from(min).ok()?,
                        max,
                    },
                ),
                None => (machine, Population::Count(max)),
            }
        } else {
            let machine = self.instance(&machine_at, config, &["ip", "volume"]);
            (
                machine,
                Population::Members(self.members(def, &name, config)),
            )
        };
        Some(Group {
            name,
            role,
            machine,
            depends_on: Vec::new(),
            population,
        })
    }

    fn members(&mut self, def: DefRef, group: &str, machine: &ResourceConfig) -> Vec<Member> {
        let population = match self.evaluator.population(def) {
            Ok(population) => population,
            Err(unknown) => {
                self.evaluator.expect_error(unknown.origin);
                return Vec::new();
            }
        };
        let mut members: Vec<Member> = Vec::with_capacity(population.entries.len());
        // Members of one `for` usually have the same origins. These are recorded once, with the ID
        // `*`.
        let alike = match population.entries.as_slice() {
            [first, rest @ ..] => {
                !rest.is_empty()
                    && rest
                        .iter()
                        .all(|entry| std::ptr::eq(entry.decl, first.decl))
            }
            [] => false,
        };
        let mut pattern: Option<(Rc<MemberValue>, Member)> = None;
        for (index, entry) in (0..).zip(&population.entries) {
            let Some(member) = self.evaluator.member_value(def, index) else {
                self.evaluator.expect_error(Origin::def(def));
                continue;
            };
            let repeated = pattern
                .as_ref()
                .filter(|(first, _)| same_origins(first, &member));
            let mut lowered = match repeated {
                Some((_, first)) => self.repeated_member(first, group, &entry.id, machine, &member),
                None => {
                    let path = join(
                        group,
                        if alike && pattern.is_none() {
                            "*"
                        } else {
                            &entry.id
                        },
                    );
                    self.member(&path, machine, &member)
                }
            };
            if alike && pattern.is_none() {
                pattern = Some((member, lowered.clone()));
            }
            lowered.id = String::from(&*entry.id);
            members.push(lowered);
        }
        members
    }

    /// Returns none, and checks that the value is `none` or has a reported error.
    fn no_value<T>(&mut self, value: &Value) -> Option<T> {
        if !matches!(value.data, Data::None | Data::Missing) {
            self.evaluator.expect_error(value.origin);
        }
        None
    }

    fn member(&mut self, path: &str, machine: &ResourceConfig, member: &MemberValue) -> Member {
        let program = self.program;
        let ip = match &member.ip.data {
            Data::Ip(ip) => {
                self.record_origin(join(path, "ip"), member.ip.origin);
                Some(*ip)
            }
            _ => self.no_value(&member.ip),
        };
        let volume = match &member.volume.data {
            Data::Config(volume) => Some(Arc::new(self.properties(
                &join(path, "volume"),
                volume.def,
                &volume.fields,
                &[],
            ))),
            _ => self.no_value(&member.volume),
        };
        let (mut overrides, path) = (Properties::new(), join(path, "machine"));
        for (position, value) in &member.overrides {
            let name = program
                .names
                .text(program.schema(machine.def).fields[*position].name);
            let lowered = self.value(&join(&path, name), value);
            overrides.insert(name.to_owned(), lowered);
        }
        Member {
            id: String::new(),
            ip,
            volume,
            machine: overrides,
        }
    }

    /// Lowers a member whose values have the same origins as those of `first`. Equal values are
    /// shared.
    fn repeated_member(
        &mut self,
        first: &Member,
        group: &str,
        id: &str,
        machine: &ResourceConfig,
        member: &MemberValue,
    ) -> Member {
        let program = self.program;
        let ip = match &member.ip.data {
            Data::Ip(ip) => Some(*ip),
            _ => None,
        };
        self.skip_origins = true;
        let mut overrides = Properties::new();
        for (position, value) in &member.overrides {
            let name = program
                .names
                .text(program.schema(machine.def).fields[*position].name);
            let lowered = match (&value.data, first.machine.get(name)) {
                // Records with the same origin are equal.
                (Data::Record(_) | Data::Config(_), Some(known)) => known.clone(),
                _ => self.value(&format!("{group}.{id}.machine.{name}"), value),
            };
            overrides.insert(name.to_owned(), lowered);
        }
        self.skip_origins = false;
        Member {
            id: String::new(),
            ip,
            volume: first.volume.clone(),
            machine: overrides,
        }
    }
}

/// True if all values of two members have the same origins.
fn same_origins(a: &MemberValue, b: &MemberValue) -> bool {
    let same = |a: &Value, b: &Value| {
        a.origin == b.origin
            && match (&a.data, &b.data) {
                (Data::Record(a), Data::Record(b)) => Rc::ptr_eq(a, b),
                (Data::Config(a), Data::Config(b)) => Rc::ptr_eq(a, b),
                (Data::Record(_) | Data::Config(_), _) | (_, Data::Record(_) | Data::Config(_)) => {
                    false
                }
                _ => true,
            }
    };
    same(&a.ip, &b.ip)
        && same(&a.volume, &b.volume)
        && a.overrides.len() == b.overrides.len()
        && a.overrides
            .iter()
            .zip(&b.overrides)
            .all(|((path, a), (bt, b))| path == bt && same(a, b))
}

/// Returns `at.name`.
fn join(path: &str, name: &str) -> String {
    let mut text = String::with_capacity(path.len() + 1 + name.len());
    text.push_str(path);
    text.push('.');
    text.push_str(name);
    text
}
