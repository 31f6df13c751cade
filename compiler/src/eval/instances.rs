//! Instances of components. Each has the definitions of its component and its own values.

use std::rc::Rc;

use kit_lang::Span;

use super::{ErrorSite, Evaluator};
use crate::codes;
use crate::hir::{DefRef, ExprId, Refinement, Ty};
use crate::value::{Data, Origin, Resource, ResourceConfig, Unknown, Value};

/// The maximum number of instances in a file.
const MAX_INSTANCES: usize = 10_000;

/// The maximum depth of instances in instances.
const MAX_INSTANCE_DEPTH: u32 = 16;

/// An instance of a component.
#[derive(Debug)]
pub(crate) struct Instance {
    config: Rc<ResourceConfig>,
    /// The place of the configuration.
    origin: Origin,
    depth: u32,
    /// An instance without parameters, to check a component that the file does not use.
    is_unused: bool,
}

impl Evaluator<'_> {
    /// Evaluates definitions of a module or an instance.
    pub(crate) fn in_module<T>(&mut self, module: u16, evaluate: impl FnOnce(&mut Self) -> T) -> T {
        let outer = (self.current, self.report.instance);
        (self.current, self.report.instance) = (module, self.created_at(module));
        let result = evaluate(self);
        (self.current, self.report.instance) = outer;
        result
    }

    /// Evaluates a value that is kept. It must not depend on the expression that needs it first.
    pub(crate) fn isolated<T>(&mut self, module: u16, evaluate: impl FnOnce(&mut Self) -> T) -> T {
        let outer = (self.is_quiet, self.is_presence_test);
        (self.is_quiet, self.is_presence_test) = (false, false);
        let result = self.with_variables([], |evaluator| evaluator.in_module(module, evaluate));
        (self.is_quiet, self.is_presence_test) = outer;
        result
    }

    /// A definition of a component in the current instance.
    #[inline]
    pub(crate) fn here(&self, module: u16, def: DefRef) -> DefRef {
        if def.module != module && self.program.written(module) == def.module {
            return DefRef { module, ..def };
        }
        def
    }

    /// The module or instance in which an expression of a type is evaluated.
    pub(super) fn home(&self, module: u16) -> u16 {
        if self.program.written(self.current) == module {
            self.current
        } else {
            module
        }
    }

    fn enclosing_instance(&self, module: u16) -> Option<&Instance> {
        self.instances.get(self.program.instance_index(module)?)
    }

    /// The instance of a module and those around it, from the inside. The depth of instances is
    /// limited.
    fn enclosing_instances(&self, module: u16) -> impl Iterator<Item = &Instance> {
        std::iter::successors(self.enclosing_instance(module), |instance| {
            self.enclosing_instance(instance.origin.module)
        })
    }

    /// The instance of a declared resource. Returns None after an error.
    pub(crate) fn instance(
        &mut self,
        resource: Resource,
        config: &Rc<ResourceConfig>,
        origin: Origin,
    ) -> Option<u16> {
        if let Some(known) = self.instance_of.get(&resource) {
            return Some(*known);
        }
        let depth = self
            .enclosing_instance(resource.def.module)
            .map_or(1, |outer| outer.depth + 1);
        let address = self.address(resource);
        if depth > MAX_INSTANCE_DEPTH || self.instances.len() >= MAX_INSTANCES {
            let message = format!(
                "more than {MAX_INSTANCE_DEPTH} nested instances, or more than {MAX_INSTANCES} in total"
            );
            self.fail_at(codes::TOO_MUCH, origin, message);
            return None;
        }
        let module = self.add_instance(config.clone(), origin, depth, address, false)?;
        self.instance_of.insert(resource, module);
        Some(module)
    }

    /// An instance without parameters, to check a component that the file does not use.
    pub(crate) fn unused_instance(&mut self, def: DefRef) -> Option<u16> {
        let origin = Origin::def(def);
        let fields = self.filled_fields(def, Value::new(Data::Missing, origin));
        let config = Rc::new(ResourceConfig { def, fields });
        self.add_instance(config, origin, 1, self.program.path_of(def), true)
    }

    fn add_instance(
        &mut self,
        config: Rc<ResourceConfig>,
        origin: Origin,
        depth: u32,
        address: String,
        is_unused: bool,
    ) -> Option<u16> {
        let component = self.program.component(config.def)?;
        let module = self.program.add_instance(component, address.into())?;
        self.slots
            .push(vec![None; self.program.module(component).defs.len()]);
        self.instances.push(Instance {
            config,
            origin,
            depth,
            is_unused,
        });
        Some(module)
    }

    /// The outputs of an instance as a record. None for other resources.
    pub(crate) fn outputs_of(&mut self, resource: Resource) -> Option<Value> {
        if resource.is_of_group() {
            return None;
        }
        let described = self.config_of(resource);
        let Data::Config(config) = &described.data else {
            return None;
        };
        self.program.component(config.def)?;
        let instance = self.instance(resource, config, described.origin)?;
        let outputs = self.outputs(instance);
        Some(Value::new(Data::record(outputs), described.origin))
    }

    /// True if the file has no instance of a component.
    pub(crate) fn is_unused(&self, component: DefRef) -> bool {
        !self
            .instances
            .iter()
            .any(|instance| instance.config.def == component)
    }

    /// The value of a parameter of an instance.
    pub(super) fn instance_param(
        &mut self,
        index: usize,
        def: DefRef,
        default: Option<ExprId>,
        ty: &Ty,
        refinement: Option<&Refinement>,
    ) -> Value {
        let program = self.program;
        let origin = Origin::def(def);
        let Some(instance) = self.instances.get(index) else {
            return Value::error(origin);
        };
        let name = program.def(def).name;
        let is_unused = instance.is_unused;
        let position = program.schema(instance.config.def).position(name);
        let argument = position.and_then(|position| instance.config.fields.get(position));
        let argument = argument.filter(|argument| !argument.is_missing()).cloned();
        let site = ErrorSite::default();
        let value = match (argument, default) {
            (Some(argument), _) => self.coerce(argument, ty, &site),
            (None, Some(default)) => {
                let value = self.eval_as(def.module, default, Some(ty));
                self.as_default(value)
            }
            (None, None) if is_unused => {
                return Value::new(Data::Unknown(Unknown::Param(def)), origin);
            }
            (None, None) if program.is_optional(ty) => Value::new(Data::None, origin),
            // Missing parameters are reported for the configuration.
            (None, None) => return Value::error(origin),
        };
        self.refined(value, refinement, &site, program.names.text(name))
    }

    /// The place where an instance is declared.
    pub(crate) fn created_at(&self, module: u16) -> Option<Span> {
        let instance = self.enclosing_instance(module)?;
        (!instance.is_unused).then(|| self.origin_span(instance.origin))
    }

    /// True in a component that the file does not use.
    pub(crate) fn is_in_unused(&self) -> bool {
        self.is_part_of_unused(self.current)
    }

    /// True for the instance of a component that the file does not use, and for those in it.
    pub(crate) fn is_part_of_unused(&self, module: u16) -> bool {
        self.enclosing_instances(module)
            .any(|instance| instance.is_unused)
    }

    /// The places where an instance and those around it are declared, from the inside.
    pub(crate) fn created_within(&self, module: u16) -> Vec<Span> {
        self.enclosing_instances(module)
            .take_while(|instance| !instance.is_unused)
            .map(|instance| self.origin_span(instance.origin))
            .collect()
    }
}
