//! Values of the parameters of policies: all resources, machines or groups of a type, by address.

use std::rc::Rc;

use super::super::Evaluator;
use crate::hir::{DefKind, DefRef, Item, Ty};
use crate::policies::Selection;
use crate::value::{Data, Origin, Resource, ResourceConfig, ResourceKind, Value};

/// Values by address. The error is a value that decides which ones exist, and is not known.
type Entries = Result<Vec<(Rc<str>, Value)>, Value>;

impl Evaluator<'_> {
    /// The value of a parameter of a policy. All instances of components must be evaluated.
    pub(in crate::eval) fn selected(&mut self, param: DefRef, ty: &Ty) -> Value {
        let origin = Origin::def(param);
        // An instance that is not known may have any resource or group.
        let entries =
            self.declared_configs()
                .and_then(|declared| match self.program.selection(ty) {
                    Some(Selection::Configs(wanted)) => self.configs_of_type(wanted, declared),
                    Some(Selection::Role(role)) => self.role_records(role),
                    Some(Selection::Groups(record)) => self.group_records(record),
                    None => Err(Value::error(origin)),
                });
        Value::new(entries.map_or_else(|other| other.data, Data::map), origin)
    }

    /// The definitions of the cluster or of the current test, and of all instances.
    fn cluster_defs(&self, is_wanted: fn(&DefKind) -> bool) -> Vec<DefRef> {
        let program = self.program;
        program
            .with_instances(self.test_body.unwrap_or(0))
            .flat_map(|module| program.defs(module))
            .filter_map(|(def, declared)| is_wanted(&declared.kind).then_some(def))
            .collect()
    }

    /// The groups that exist. The error is a condition that is not known.
    fn all_groups(&mut self) -> Result<Vec<DefRef>, Value> {
        let mut groups = Vec::new();
        for group in self.cluster_defs(|kind| matches!(kind, DefKind::Group { .. })) {
            groups.extend(self.group_exists(group)?.then_some(group));
        }
        Ok(groups)
    }

    /// Selects from the `declared` resources, the provider, the machines and their volumes.
    fn configs_of_type(&mut self, wanted: DefRef, declared: Vec<(Rc<str>, Value)>) -> Entries {
        let program = self.program;
        let mut all = declared;
        match program.def_name(wanted) {
            "Provider" => all.extend(self.provider_entry()),
            "Machine" => all = self.all_machines()?,
            "Volume" => {
                for (address, machine) in self.all_machines()? {
                    all.extend(self.volumes_of(&address, &machine));
                }
            }
            _ => {}
        }
        let mut selected = Vec::new();
        for (address, value) in all {
            match &value.data {
                Data::Config(config) if program.is_config_of(config.def, wanted) => {
                    selected.push((address, value));
                }
                Data::Config(_) | Data::None => {}
                _ => return Err(value),
            }
        }
        Ok(selected)
    }

    fn provider_entry(&mut self) -> Option<(Rc<str>, Value)> {
        let program = self.program;
        let items = &program.module(0).clusters.first()?.items;
        let expr = Item::field(items, program.names.find("provider")?)?;
        Some(("cluster.provider".into(), self.eval(0, expr)))
    }

    /// The configurations of all declared resources.
    fn declared_configs(&mut self) -> Entries {
        let mut all = Vec::new();
        for def in self.cluster_defs(|kind| matches!(kind, DefKind::Resource { .. })) {
            let declared = self.def_value(def);
            for (resource, value) in declared.resources(def) {
                let mut value = value.clone();
                match &value.data {
                    Data::Config(config) => {
                        value.data = self.with_all_params(resource, config, value.origin);
                    }
                    Data::None => continue,
                    _ => return Err(value),
                }
                all.push((self.address(resource).into(), value));
            }
        }
        Ok(all)
    }

    /// The configuration of a resource. That of an instance gets the defaults of its parameters.
    fn with_all_params(
        &mut self,
        resource: Resource,
        config: &Rc<ResourceConfig>,
        origin: Origin,
    ) -> Data {
        let program = self.program;
        if program.component(config.def).is_none() {
            return Data::Config(config.clone());
        }
        let Some(instance) = self.instance(resource, config, origin) else {
            return Data::Error;
        };
        let params = program.params(instance);
        let values = params.map(|(param, _)| self.def_value(param)).collect();
        Data::config(config.def, values)
    }

    fn all_machines(&mut self) -> Entries {
        let mut all = Vec::new();
        for group in self.all_groups()? {
            all.extend(self.machines_of(group)?);
        }
        Ok(all)
    }

    /// The machine of each member with the member's own fields, or that of a group with a count.
    fn machines_of(&mut self, group: DefRef) -> Entries {
        let program = self.program;
        let machine = self.group_machine(group);
        let Data::Config(config) = &machine.data else {
            return Err(machine);
        };
        if self.count_field(group).is_some() {
            let machine = Value::new(machine.data, Origin::def(group));
            return Ok(vec![(program.path_of(group).into(), machine)]);
        }
        let mut machines = Vec::new();
        for (index, entry) in (0..).zip(&self.population(group)?.entries) {
            let origin = self.span_origin(program.span(group.module, entry.decl.span));
            let member = self
                .member_value(group, index)
                .ok_or_else(|| Value::error(origin))?;

            let address = self.address(Resource::new(ResourceKind::Member, group, index));
            let machine = Value::new(
                Data::Config(Rc::new(member.machine(program, config))),
                origin,
            );
            machines.push((address.into(), machine));
        }
        Ok(machines)
    }

    /// The fields of a machine that have the type of a volume, also those that are `none`.
    fn volumes_of(&self, address: &str, machine: &Value) -> Vec<(Rc<str>, Value)> {
        let program = self.program;
        let Data::Config(config) = &machine.data else {
            return Vec::new();
        };
        let fields = program.schema(config.def).fields.iter().zip(&config.fields);
        fields
            .filter(|(field, _)| matches!(program.strip_optional(&field.ty), Ty::Config(_)))
            .map(|(field, volume)| {
                let address = format!("{address}.{}", program.names.text(field.name));
                (address.into(), volume.clone())
            })
            .collect()
    }

    /// The fields of each group with a role.
    fn role_records(&mut self, role: DefRef) -> Entries {
        let program = self.program;
        let mut groups = self.all_groups()?;
        groups.retain(|group| program.group_role(*group) == Some(role));
        let record = |group: DefRef| {
            let names = program.schema(role).fields.iter().map(|field| field.name);
            let fields = names.zip(self.state(group).role.iter().cloned());
            let record = Value::new(Data::record(fields), Origin::def(group));
            (program.path_of(group).into(), record)
        };
        Ok(groups.into_iter().map(record).collect())
    }

    /// Each group as a record of the type `any.Group`.
    fn group_records(&mut self, record: DefRef) -> Entries {
        let program = self.program;
        let Ty::Record(record) = program.alias_target(record) else {
            return Ok(Vec::new());
        };
        let mut records = Vec::new();
        for group in self.all_groups()? {
            let origin = Origin::def(group);
            let value = |data| Value::new(data, origin);
            let fields = record.fields.iter().map(|field| {
                let found = match program.names.text(field.name) {
                    "role" => value(
                        program
                            .group_role(group)
                            .map_or(Data::Error, |role| Data::Str(program.path_of(role).into())),
                    ),
                    "count" => self.group_count(group),
                    "machines" => value(
                        self.machines_of(group)
                            .map_or_else(|other| other.data, Data::map),
                    ),
                    // The labels. An ensemble has none.
                    _ => self
                        .role_field(group, field.name)
                        .unwrap_or_else(|| value(Data::map([]))),
                };
                (field.name, found)
            });
            let record = value(Data::record(fields));
            records.push((program.path_of(group).into(), record));
        }
        Ok(records)
    }
}
