//! Checks of a whole group, and the variables and rules of its role.

use std::collections::BTreeSet;
use std::rc::Rc;

use kit_lang::{Diagnostic, Span, to_u32};

use super::requires::{bit, variables_in};
use crate::codes;
use crate::disclosure::sent_fields;
use crate::eval::eval_stack::Task;
use crate::eval::loop_cache::Invariants;
use crate::eval::{ErrorSite, Evaluator, LeaderGroup};
use crate::hir::{DefKind, DefRef, ExprId, FieldTy, Item, Program, ROLE_VARIABLES, Ty};
use crate::names::{Name, own};
use crate::value::{Data, Origin, ResourceConfig, Unknown, Value};
use crate::walk::parts_of_items;

/// Rules of groups: a machine, members or a count, and the rules of the role.
impl<'a> Evaluator<'a> {
    pub(super) fn group(&mut self, def: DefRef, provider: Option<&Value>) {
        // With an unknown condition, only the types of the group are checked.
        if matches!(self.group_exists(def), Ok(true))
            && !std::mem::replace(&mut self.state(def).is_checked, true)
        {
            self.isolated(def.module, |evaluator| evaluator.check_group(def, provider));
        }
    }

    fn check_group(&mut self, def: DefRef, provider: Option<&Value>) {
        let program = self.program;
        let span = program.def_span(def);
        let machine = self.group_machine(def);
        let has_errors = program.group_role(def).is_none()
            || self.group_info(def).is_some_and(|info| info.has_errors);
        if self.program.group_field(def, own::MACHINE).is_none() && !has_errors {
            self.report.error(
                codes::MISSING_FIELD,
                span,
                format!("missing field `machine` of `{}`", program.path_of(def)),
            );
        }
        if let Data::Config(config) = &machine.data {
            self.same_provider(config.def, machine.origin, provider);
        }
        let population = self.population(def);
        let has_members = self.program.group_items(def).iter().any(is_for_members);
        match (self.count_field(def), has_members) {
            (Some(count), true) => {
                let count = program.expr_span(def.module, count);
                self.report.push(
                    Diagnostic::error(
                        codes::POPULATION,
                        count,
                        "a group has either members or a count, not both",
                    )
                    .with_label(span, "this group has members"),
                );
            }
            (Some(_), false) => self.counted_machines(def, &machine),
            (None, false) => {
                if !has_errors {
                    let message = format!(
                        "the group `{}` has neither members nor a count",
                        program.path_of(def)
                    );
                    self.report.error(codes::POPULATION, span, message);
                }
                return;
            }
            (None, true) => {
                if let Ok(population) = &population
                    && let Some(config) = self.machine_config(def)
                {
                    self.with_variables(config.fields.iter().cloned(), |evaluator| {
                        evaluator.members(def, population.entries.len(), &config, machine.origin);
                    });
                }
            }
        }
        for item in program
            .group_items(def)
            .iter()
            .filter(|item| item.has(Item::is_require))
        {
            self.requires(def.module, std::slice::from_ref(item), &[], None);
        }
        if let Some(role) = program.group_role(def) {
            self.role(def, role);
        }
    }

    /// Checks the machine of a group with a count. Its machines have no names, and so no IP and no
    /// volume.
    fn counted_machines(&mut self, def: DefRef, machine: &Value) {
        self.group_count(def);
        let Data::Config(config) = &machine.data else {
            return;
        };
        // Many groups can share a valid configuration.
        if self
            .counted
            .as_ref()
            .is_some_and(|valid| Rc::ptr_eq(valid, config))
        {
            return;
        }
        let before = self.report.error_count();
        self.complete(
            &config.fields,
            config.def,
            machine.origin,
            self.machine_span(def),
        );
        let program = self.program;
        for (field, value) in program.schema(config.def).fields.iter().zip(&config.fields) {
            // A host has a volume by default. Its rule about the IP reports the count.
            let is_pinned = matches!(field.name, own::IP | own::VOLUME) && field.default.is_none();
            if !is_pinned || value.is_none() || value.is_unresolved() {
                continue;
            }
            let (span, declared) = (self.origin_span(value.origin), program.def_span(def));
            let field = program.names.text(field.name);
            self.report.push(
                Diagnostic::error(
                    codes::PINNED_COUNT,
                    span,
                    format!("machines of a group with a count cannot have `{field}`"),
                )
                .with_label(declared, "this group has a count")
                .with_help("give the group members instead"),
            );
        }
        if self.report.error_count() == before {
            self.counted = Some(config.clone());
        }
    }

    fn machine_span(&self, def: DefRef) -> Option<Span> {
        self.program
            .group_field(def, own::MACHINE)
            .map(|expr| self.program.expr_span(def.module, expr))
    }

    /// Checks the machine of each member. The stack has the fields of `config`, the group's machine
    /// with this origin. Those of each member replace them in turn.
    fn members(&mut self, def: DefRef, count: usize, config: &ResourceConfig, origin: Origin) {
        let program = self.program;
        let (kind, schema) = (config.def, program.schema(config.def));
        let (requires, names) = self.requires_of(kind);
        let fields_of_requires = self.fields_of_requires(kind);
        // Rules that use no field of a member are checked once.
        let mut is_checked = vec![false; requires.len()];
        let pinned = [own::IP, own::VOLUME]
            .into_iter()
            .filter_map(|name| schema.position(name));
        let identity = Vec::from_iter(pinned.clone().chain(login_fields(program, kind)));
        let pinned = pinned.fold(0, |mask, position| mask | bit(position));
        // Scripts of a machine that get neither secrets nor runtime fields.
        let scripts = ["power", "patch"].map(|name| program.field_position(kind, name));
        for &position in scripts.iter().flatten() {
            self.check_script_variables(schema.fields[position].name, &config.fields[position]);
        }
        let invariants = Invariants::before(to_u32(config.fields.len())).without(pinned);
        let outer_loop = self.begin_loop(self.base, invariants);
        let mut changed_before = pinned;
        let named = self
            .group_info(def)
            .and_then(|info| info.machine_named.as_ref());
        let used = self.machine_span(def);
        let is_quiet = config.fields.iter().any(Value::has_runtime_value);
        let outer_quiet = self.is_quiet;
        for index in (0..).take(count) {
            let Some(member) = self.member_value(def, index) else {
                continue;
            };
            let machine = member.machine(program, config);
            for &position in &identity {
                self.check_identity_is_known(
                    def,
                    index,
                    schema.fields[position].name,
                    &machine.fields[position],
                );
            }
            let mut changed = pinned;
            self.is_quiet = is_quiet;
            for (position, value) in &member.overrides {
                changed |= bit(*position);
                self.is_quiet |= value.has_runtime_value();
                if scripts.contains(&Some(*position)) {
                    self.check_script_variables(schema.fields[*position].name, value);
                }
            }
            // Members that set the same fields share a cache.
            if std::mem::replace(&mut changed_before, changed) != changed {
                self.begin_loop(self.base, invariants.without(changed));
            }
            self.missing_fields(&machine.fields, kind, origin, used);
            if let Some(named) = named {
                self.check_named_machine(def, index, machine.clone(), named);
            }
            self.stack.truncate(self.base);
            self.stack.extend(machine.fields);
            for (at, item) in requires.iter().enumerate() {
                let is_shared = fields_of_requires[at] & changed == 0;
                if !is_shared || !std::mem::replace(&mut is_checked[at], true) {
                    self.requires(
                        kind.module,
                        std::slice::from_ref(item),
                        &names,
                        Some(origin),
                    );
                }
            }
        }
        self.is_quiet = outer_quiet;
        self.end_loop(outer_loop);
    }

    /// Checks the conditions of a named machine type with the fields of a member.
    fn check_named_machine(
        &mut self,
        def: DefRef,
        index: u32,
        machine: ResourceConfig,
        mut named: &'a Ty,
    ) {
        let Some(span) = self.member_span(def, index) else {
            return;
        };
        let mut machine = Value::new(Data::Config(Rc::new(machine)), self.span_origin(span));
        let site = ErrorSite::at(codes::REFINEMENT, span);
        // The resolver excludes cycles of type names.
        while let Ty::Alias(alias) = named
            && let DefKind::Type { ty, refinement } = &self.program.def(*alias).kind
        {
            machine = self.refined(machine, refinement.as_ref(), &site, "");
            named = ty;
        }
    }

    /// Reports an IP, a volume or a login of a member that depends on a data source.
    fn check_identity_is_known(&mut self, def: DefRef, index: u32, field: Name, value: &Value) {
        if !matches!(
            value.data,
            Data::Unknown(Unknown::Lookup(..)) | Data::Runtime(_)
        ) {
            return;
        }
        let expr = self
            .known_entry(def, index)
            .and_then(|entry| Item::field(&entry.decl.items, field));
        if let Some(expr) = expr.or_else(|| self.program.group_field(def, own::MACHINE)) {
            let what = format!("the {} of a member", self.program.names.text(field));
            self.known_early(value, def.module, expr, &what);
        }
    }

    /// Evaluates the fields of the role, and checks its rules.
    fn role(&mut self, def: DefRef, role: DefRef) {
        let program = self.program;
        let origin = Origin::def(def);
        let mut fields = Vec::new();
        for field in &program.schema(role).fields {
            let has_value = field.may_be_absent() || program.group_field(def, field.name).is_some();
            let value = has_value
                .then(|| self.role_field(def, field.name))
                .flatten();
            let mut value = value.unwrap_or(Value::new(Data::Missing, origin));
            self.check_script_variables(field.name, &value);
            if let name @ ("autoscale" | "backup") = program.names.text(field.name) {
                self.check_hook(name, &mut value);
            }
            fields.push(value);
        }
        self.missing_fields(&fields, role, origin, None);
        let (requires, names) = self.requires_of(role);
        let variables = self.role_variables(def, role, parts_of_items(requires));
        self.with_variables(
            variables.into_iter().chain(fields.iter().cloned()),
            |evaluator| {
                evaluator.requires(role.module, requires, &names, Some(origin));
            },
        );
        self.state(def).role = fields;
    }

    /// A field of the role of a group. It is evaluated separately, because the other parts of the
    /// group can use it. None if the role has no such field.
    pub(super) fn role_field(&mut self, def: DefRef, name: Name) -> Option<Value> {
        let program = self.program;
        let role = program.group_role(def)?;
        let position = program.schema(role).position(name)?;
        let field = &program.schema(role).fields[position];
        let known = self.state(def).role.get(position).cloned();
        if let Some(known) = known.or_else(|| self.role_fields.get(&(def, name)).cloned()) {
            return Some(known);
        }
        let value = self.run(Task::RoleField(def, name), |evaluator| {
            evaluator.compute_role_field(def, role, field)
        });
        if let Ok(value) = &value {
            self.role_fields.insert((def, name), value.clone());
        }
        Some(value.unwrap_or_else(|error| error))
    }

    fn compute_role_field(&mut self, def: DefRef, role: DefRef, field: &FieldTy) -> Value {
        let (program, origin) = (self.program, Origin::def(def));
        let value = match (program.group_field(def, field.name), field.default) {
            (Some(expr), _) => self.eval(def.module, expr),
            (None, Some(default)) => {
                let variables = self.role_variables(def, role, vec![default.expr]);
                let value = self.with_variables(variables, |evaluator| {
                    evaluator.eval(default.module, default.expr)
                });
                self.as_default(value)
            }
            (None, None) if program.is_optional(&field.ty) => Value::new(Data::None, origin),
            (None, None) => {
                let message = format!(
                    "missing field `{}` of `{}`",
                    program.names.text(field.name),
                    program.path_of(role)
                );
                self.fail_at(codes::MISSING_FIELD, origin, message)
            }
        };
        let value = self.field_value(value, field);
        if field.name != own::NODES || !self.members_set_nodes(def) {
            return value;
        }
        let nodes = self.with_nodes_of_members(def, value);
        self.field_value(nodes.unwrap_or_else(|other| other), field)
    }

    /// Reports secrets and runtime fields in the record `name`. Controllers read it from the
    /// revision, which has neither.
    fn check_hook(&mut self, name: &str, hook: &mut Value) {
        let Data::Record(fields) = &hook.data else {
            return;
        };
        for (field, value) in fields.iter() {
            if matches!(value.data, Data::Script(_)) {
                self.check_script_variables(*field, value);
            } else if value.has_runtime_field() {
                let field = self.program.names.text(*field);
                let message = format!("`{field}` of `{name}` is known only at run time");
                self.fail_at(codes::RUNTIME_VALUE_USED, value.origin, message);
            }
        }
        if hook.has_runtime_field() {
            // The rules of the role would report it again.
            hook.data = Data::Error;
        }
    }

    /// Reports variables of a script that only the `setup` of a machine can have. The managers
    /// read the secrets of `notify` from the Swarm.
    fn check_script_variables(&mut self, field: Name, value: &Value) {
        let Data::Script(script) = &value.data else {
            return;
        };
        let program = self.program;
        let (span, field) = (self.origin_span(value.origin), program.names.text(field));
        for (name, variable) in &script.variables {
            let (code, problem) =
                if variable.has_secret(program) && !matches!(field, "notify" | "upload") {
                    (codes::SECRET_USED, "is a secret")
                } else if variable.has_runtime_field() {
                    (codes::RUNTIME_VALUE_USED, "is known only at run time")
                } else {
                    continue;
                };
            let message = format!("the variable {name} of the script `{field}` {problem}");
            let help = "only `setup` can use it: write it to a file there, and read that file";
            self.report
                .push(Diagnostic::error(code, span, message).with_help(help));
        }
    }

    /// The values of [`ROLE_VARIABLES`] for a group. Those that the expressions `users` of its role
    /// do not use are missing.
    fn role_variables(&mut self, def: DefRef, role: DefRef, users: Vec<ExprId>) -> Vec<Value> {
        let used = BTreeSet::from_iter(variables_in(self.program, role.module, users));
        let value = |(slot, name)| match used.contains(&slot) {
            true => self.role_variable(def, name),
            false => Value::new(Data::Missing, Origin::def(def)),
        };
        (0..).zip(ROLE_VARIABLES).map(value).collect()
    }

    fn role_variable(&mut self, def: DefRef, name: &str) -> Value {
        let (program, origin) = (self.program, Origin::def(def));
        match (name, self.leads) {
            // With a duplicate ID, the number of members is not certain.
            ("count" | "members", _) if self.state(def).has_duplicate => Value::error(origin),
            ("count", _) => self.group_count(def),
            ("members", _) => self.member_records(def),
            ("leads", LeaderGroup::Group(leader, named)) if leader == def => {
                Value::new(Data::Bool(true), named)
            }
            ("leads", LeaderGroup::Group(..) | LeaderGroup::None) => {
                Value::new(Data::Bool(false), origin)
            }
            // The groups of a test belong to no cluster.
            ("leads", _) if self.test_body.is_some() => {
                Value::new(Data::Unknown(Unknown::Param(def)), origin)
            }
            ("machines", _) => self.machine_records(def),
            ("leader", LeaderGroup::Group(leader, _)) => self.first_machine(leader),
            ("leader", _) => self.first_machine(def),
            ("reads_secrets", _) => {
                self.any_machine(def, "setup", |setup| setup.has_secret(program))
            }
            ("sets_role", _) => {
                self.any_machine(def, "role", |role| matches!(role.data, Data::Str(_)))
            }
            ("has_data_volume", _) => self.any_machine(def, "data_volume", |volume| {
                matches!(volume.data, Data::Config(_))
            }),
            ("ssh_ports", _) => self.ssh_ports(def),
            ("closed_ssh_port", _) => self
                .closed_ssh_port(def)
                .unwrap_or(Value::new(Data::None, origin)),
            ("largest_placement_group", _) => self
                .largest_placement_group(def)
                .unwrap_or(Value::new(Data::Int(0), origin)),
            ("has_range", _) => self.has_range(def),
            ("machine_kind", _) if let Some(config) = self.machine_config(def) => {
                Value::new(Data::Str(program.path_of(config.def).into()), origin)
            }
            _ => Value::error(origin),
        }
    }

    /// The largest number of a group's machines with the same `placement_group`. The origin is that
    /// field. `None` if no machine is known to have one.
    fn largest_placement_group(&mut self, def: DefRef) -> Option<Value> {
        let config = self.machine_config(def)?;
        let position = self.program.field_position(config.def, "placement_group")?;
        let common = config.fields.get(position)?;
        if self.count_field(def).is_some() {
            let count = Value::new(self.group_count(def).data, common.origin);
            return matches!(common.data, Data::Str(_)).then_some(count);
        }
        let mut sizes = std::collections::BTreeMap::new();
        for index in (0..).take(self.population(def).ok()?.entries.len()) {
            let member = self.member_value(def, index)?;
            let field = member.override_at(position).unwrap_or(common);
            if let Data::Str(name) = &field.data {
                sizes.entry(Rc::clone(name)).or_insert((0, field.origin)).0 += 1;
            }
        }
        let (size, origin) = sizes.into_values().max_by_key(|(size, _)| *size)?;
        Some(Value::new(Data::Int(size), origin))
    }

    /// The record of the first machine of a group, for the rules of roles. It is unknown for a group
    /// without members, so that the rules that use it are skipped.
    fn first_machine(&mut self, def: DefRef) -> Value {
        let machines = self.machine_records(def);
        match &machines.data {
            Data::List(records) => records.first().cloned().unwrap_or(Value::new(
                Data::Unknown(Unknown::Param(def)),
                machines.origin,
            )),
            _ => machines,
        }
    }

    /// True if a field of the machine of a group, or of one of its members, meets a condition. The
    /// origin is that field.
    fn any_machine(&mut self, def: DefRef, field: &str, meets: impl Fn(&Value) -> bool) -> Value {
        let no = Value::new(Data::Bool(false), Origin::def(def));
        let Some(config) = self.machine_config(def) else {
            return no;
        };
        let Some(position) = self.program.field_position(config.def, field) else {
            return no;
        };
        let members = self
            .population(def)
            .map_or(0, |population| population.entries.len());
        let own = (0..).take(members).filter_map(|index| {
            self.member_value(def, index)?
                .override_at(position)
                .cloned()
        });
        let values: Vec<Value> = own.chain(config.fields.get(position).cloned()).collect();
        match values.iter().find(|value| meets(value)) {
            Some(value) => Value::new(Data::Bool(true), value.origin),
            None => no,
        }
    }

    /// Records for the rules of roles: one machine for each network of a group.
    fn machine_records(&mut self, def: DefRef) -> Value {
        let origin = Origin::def(def);
        let program = self.program;
        let error = || Value::error(origin);
        let names = ["id", "network", "cidr"].map(|text| program.names.find(text));
        let [Some(id), Some(network), Some(cidr)] = names else {
            return error();
        };
        let subnet = program.names.find("subnet");
        let Some(config) = self.machine_config(def) else {
            return error();
        };
        if program.is_any(config.def) {
            // The provider is not known, or the machine has an error.
            let machine = self.group_machine(def);
            return if machine.is_unresolved() {
                machine
            } else {
                error()
            };
        }
        let group = program.path_of(def);
        let Some(position) = program.schema(config.def).position(network) else {
            // Hosts that exist already have no declared network. The address of the first one
            // represents it.
            let first = self.member_value(def, 0).map(|member| member.ip.clone());
            let addresses = match first.map(|ip| (ip.data, ip.origin)) {
                Some((Data::Ip(ip), origin)) => Value::new(Data::Cidr(ip.into()), origin),
                Some((unknown @ Data::Unknown(_), origin)) => Value::new(unknown, origin),
                None => return Value::new(Data::list([]), origin),
                _ => return error(),
            };
            let text = |text: &str| Value::new(Data::Str(text.into()), origin);
            let mut fields = vec![
                (id, text(&group)),
                (network, text("")),
                (cidr, addresses.clone()),
            ];
            fields.extend(subnet.map(|name| (name, addresses)));
            let record = Value::new(Data::record(fields), origin);
            return Value::new(Data::list([record]), origin);
        };
        let mut machines = Vec::new();
        if self.count_field(def).is_some() {
            machines.push((group, config.fields[position].clone()));
        } else {
            let population = match self.population(def) {
                Ok(population) => population,
                Err(other) => return Value::new(other.data, origin),
            };
            let mut known = BTreeSet::new();
            for (index, entry) in (0..).zip(&population.entries) {
                let Some(member) = self.member_value(def, index) else {
                    return error();
                };
                let own = member.override_at(position);
                let mut place = own.unwrap_or(&config.fields[position]).clone();
                if matches!(place.data, Data::Resource(resource) if !known.insert(resource)) {
                    continue;
                }
                // The origin is the field of the member, not the declaration of the network.
                let written = Item::field(&entry.decl.items, network);
                place.origin =
                    written.map_or(place.origin, |written| Origin::expr(def.module, written));
                machines.push((format!("{group}.{}", entry.id), place));
            }
        }
        let mut records = Vec::with_capacity(machines.len());
        for (machine, place) in machines {
            let Data::Resource(resource) = place.data else {
                return Value::new(place.data, origin);
            };
            let addresses = self.resource_field(resource, cidr, place.origin);
            let mut fields = vec![
                (id, Value::new(Data::Str(machine.into()), origin)),
                (
                    network,
                    Value::new(Data::Str(self.address(resource).into()), place.origin),
                ),
                (cidr, addresses.clone()),
            ];
            // In a network without a single subnet, machines can have any of its addresses.
            fields.extend(subnet.map(|name| {
                match self.resource_field(resource, name, place.origin) {
                    own @ Value {
                        data: Data::Cidr(_),
                        ..
                    } => (name, own),
                    _ => (name, addresses),
                }
            }));
            records.push(Value::new(Data::record(fields), place.origin));
        }
        Value::new(Data::List(Rc::new(records)), origin)
    }

    /// Records for the rules of roles: all members of a group.
    fn member_records(&mut self, def: DefRef) -> Value {
        let origin = Origin::def(def);
        let population = match self.population(def) {
            Ok(population) => population,
            Err(other) => return Value::new(other.data, origin),
        };
        let program = self.program;
        let mut records = Vec::with_capacity(population.entries.len());
        for (index, entry) in (0..).zip(&population.entries) {
            let Some(member) = self.member_value(def, index) else {
                continue;
            };
            let here = self.span_origin(program.span(def.module, entry.decl.span));
            // The origin of a missing IP or volume is the member.
            let own = |value: &Value| match value.data {
                Data::None => Value::new(Data::None, here),
                _ => value.clone(),
            };
            let fields = vec![
                (own::ID, Value::new(Data::Str(entry.id.clone()), here)),
                (own::IP, own(&member.ip)),
                (own::VOLUME, own(&member.volume)),
            ];
            records.push(Value::new(Data::record(fields), here));
        }
        Value::new(Data::List(Rc::new(records)), origin)
    }
}

/// True for members, and for wrong items that may be meant as members.
pub(super) fn is_for_members(item: &Item) -> bool {
    !matches!(item, Item::Field { .. } | Item::Error) && item.has(|item| !item.is_require())
}

/// Returns the positions of the fields of a machine type that a login uses.
fn login_fields(program: &Program, kind: DefRef) -> impl Iterator<Item = usize> {
    let names = sent_fields(&program.path_of(kind)).iter();
    names.filter_map(move |name| program.field_position(kind, name))
}
