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

            skip_origins: false,
            files: sources
                .iter()
                .map(|source| source.name.as_str().into())
                .collect(),
        }
    }

    /// Returns the graph, or none after an error.
    pub(crate) fn graph(mut self, expanded: &Expanded) -> Option<Graph> {
        let program = self.program;
        let cluster = self.cluster(expanded)?;
        let mut resources = Vec::new();
        let mut groups = Vec::new();
        for module in program.with_instances(0).take(1 + expanded.instances) {
            for (def, declared) in program.defs(module) {
                match &declared.kind {
                    DefKind::Resource { .. } => self.resources(def, &mut resources),
                    DefKind::Group { .. } => match self.group(def) {
                        Ok(group) => groups.extend(group),
                        Err(origin) => self.evaluator.expect_error(origin),
                    },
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
        Some(graph.at_first_addresses(&expanded.moves).sealed())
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
        Instance {
            kind: self.program.kind_of(config.def),
            properties: self.properties(path, config, but),
        }
    }

    fn properties(&mut self, path: &str, config: &ResourceConfig, but: &[&str]) -> Properties {
        let fields = config
            .set_fields(self.program)
            .filter(|(name, _)| !but.contains(name));
        fields
            .map(|(name, value)| (name.to_owned(), self.value(&join(path, name), value)))
            .collect()
    }

    /// Converts a value and records the origins of its parts.
    fn value(&mut self, path: &str, value: &Value) -> GraphValue {
        let program = self.program;
        if let Some(open) = value.first_unresolved() {
            // Errors are reported before. This check prevents incomplete graphs.
            let message = format!("`{path}` has no value");
            self.evaluator
                .fail_at(codes::NEEDED_EARLIER, open.origin, message);
            return GraphValue::Null;
        }
        if !self.fits(value) {
            return GraphValue::Null;
        }
        let value = &self.with_outputs(value);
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
                return GraphValue::Map(self.properties(path, config, &[]));
            }
            _ => self.record_origin(path, value.origin),
        }
        self.evaluator.to_graph(value)
    }

    /// Replaces instances of components by their outputs.
    fn with_outputs(&mut self, value: &Value) -> Value {
        let data = match &value.data {
            _ if self.evaluator.instances.is_empty() => return value.clone(),
            Data::Resource(resource)
                if let Some(outputs) = self.evaluator.outputs_of(*resource) =>
            {
                if self.fits(&outputs) {
                    // Outputs can be instances, too.
                    return self.with_outputs(&outputs);
                }
                Data::None
            }
            Data::List(items) => Data::list(items.iter().map(|item| self.with_outputs(item))),
            Data::Map(entries) => Data::map(
                entries
                    .iter()
                    .map(|(key, entry)| (key.clone(), self.with_outputs(entry))),
            ),
            Data::Record(fields) => Data::record(
                fields
                    .iter()
                    .map(|(name, field)| (*name, self.with_outputs(field))),
            ),
            other => other.clone(),
        };
        Value::new(data, value.origin)
    }

    /// Counts the parts of a value. Returns false if the graph is too large, which is reported
    /// once.
    fn fits(&mut self, value: &Value) -> bool {
        if self.parts <= MAX_GRAPH_PARTS {
            self.parts += value.parts(MAX_PARTS);
            if self.parts > MAX_GRAPH_PARTS {
                let message = format!("the graph has more than {MAX_GRAPH_PARTS} values");
                self.evaluator
                    .fail_at(codes::TOO_MUCH, value.origin, message);
            }
        }
        self.parts <= MAX_GRAPH_PARTS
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
        let declared = self.evaluator.def_value(def);
        for (resource, value) in declared.resources(def) {
            match &value.data {
                // The resources of an instance have definitions of their own.
                Data::Config(config) if self.program.component(config.def).is_some() => {}
                Data::Config(config) => {
                    let address = self.evaluator.address(resource);
                    let Instance { kind, properties } = self.instance(&address, config, &[]);
                    resources.push(Resource {
                        address,
                        kind,
                        properties,
                        depends_on: Vec::new(),
                    });
                }
                _ if declared.is_none() => {}
                _ => self.evaluator.expect_error(value.origin),
            }
        }
    }

    /// Returns a group, or none if its condition is false. The error is the origin of a value that
    /// is lacking.
    fn group(&mut self, def: DefRef) -> Result<Option<Group>, Origin> {
        let role = self.program.group_role(def).ok_or(Origin::def(def))?;
        if !self
            .evaluator
            .group_exists(def)
            .map_err(|other| other.origin)?
        {
            return Ok(None);
        }
        let name = self.program.path_of(def);
        let machine = self.evaluator.group_machine(def);
        let Data::Config(config) = &machine.data else {
            return Err(machine.origin);
        };
        let fields = self.evaluator.state(def).role.clone();
        let role = self.instance(&name, &ResourceConfig { def: role, fields }, &[]);
        let is_counted = self.program.group_field(def, own::COUNT).is_some();
        let of_members: &[&str] = if is_counted { &[] } else { &["ip", "volume"] };
        Ok(Some(Group {
            role,
            machine: self.instance(&join(&name, "machine"), config, of_members),
            depends_on: Vec::new(),
            population: match is_counted {
                true => self.count(def, &name)?,
                false => Population::Members(self.members(def, &name, config)?),
            },
            name,
        }))
    }

    fn count(&mut self, def: DefRef, group: &str) -> Result<Population, Origin> {
        let count = self.evaluator.group_count(def);
        self.record_origin(join(group, "count"), count.origin);
        let Data::Int(max) = count.data else {
            return Err(count.origin);
        };
        let number = |number: i64| u32::try_from(number).map_err(|_| count.origin);
        Ok(match self.evaluator.state(def).min_count {
            Some(min) => Population::Range {
                min: number(min)?,
                max: number(max)?,
            },
            None => Population::Count(number(max)?),
        })
    }

    fn members(
        &mut self,
        def: DefRef,
        group: &str,
        machine: &ResourceConfig,
    ) -> Result<Vec<Member>, Origin> {
        let population = self
            .evaluator
            .population(def)
            .map_err(|other| other.origin)?;
        let entries = &population.entries;
        // Members of one `for` usually have the same origins. These are recorded once, with the ID
        // `*`.
        let are_alike = entries.len() > 1
            && entries
                .iter()
                .all(|entry| std::ptr::eq(entry.decl, entries[0].decl));
        let mut members: Vec<Member> = Vec::with_capacity(entries.len());
        let mut pattern: Option<Rc<MemberValue>> = None;
        for (index, entry) in (0..).zip(entries) {
            let member = self
                .evaluator
                .member_value(def, index)
                .ok_or(Origin::def(def))?;
            let is_pattern = are_alike && index == 0;
            let path = join(group, if is_pattern { "*" } else { &entry.id });
            let is_repeated = pattern
                .as_ref()
                .is_some_and(|first| same_origins(first, &member));
            let lowered = self.member(
                &entry.id,
                &path,
                machine,
                &member,
                members.first().filter(|_| is_repeated),
            );
            members.push(lowered);
            if is_pattern {
                pattern = Some(member);
            }
        }
        Ok(members)
    }

    /// Returns none, and checks that the value is `none` or has a reported error.
    fn no_value<T>(&mut self, value: &Value) -> Option<T> {
        if !matches!(value.data, Data::None | Data::Missing) {
            self.evaluator.expect_error(value.origin);
        }
        None
    }

    /// Lowers a member. If its values have the origins of those of the member `alike`, the origins
    /// are not recorded again, and the volume is shared.
    fn member(
        &mut self,
        id: &str,
        path: &str,
        machine: &ResourceConfig,
        member: &MemberValue,
        alike: Option<&Member>,
    ) -> Member {
        let program = self.program;
        self.skip_origins = alike.is_some();
        let ip = match &member.ip.data {
            Data::Ip(ip) => {
                self.record_origin(join(path, "ip"), member.ip.origin);
                Some(*ip)
            }
            _ => self.no_value(&member.ip),
        };
        let volume = match (&member.volume.data, alike) {
            (_, Some(alike)) => alike.volume.clone(),
            (Data::Config(volume), None) => Some(Arc::new(self.properties(
                &join(path, "volume"),
                volume,
                &[],
            ))),
            _ => self.no_value(&member.volume),
        };
        let mut overrides = Properties::new();
        for (position, value) in &member.overrides {
            let name = program
                .names
                .text(program.schema(machine.def).fields[*position].name);
            let lowered = self.value(&format!("{path}.machine.{name}"), value);
            overrides.insert(name.to_owned(), lowered);
        }
        self.skip_origins = false;
        Member {
            id: id.to_owned(),
            ip,
            volume,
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
    [path, name].join(".")
}
