//! All modules of a compilation.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

use itertools::Itertools as _;
use kit_lang::{SourceId, Span};

use super::{
    Binding, Def, DefKind, DefRef, Expr, ExprId, FieldTy, FnParam, Item, MemberId, MetaEntry,
    MetaKind, MetaPath, Module, RecordTy, SymbolId, Target, TextSpan, Ty, Use,
};
use crate::files::TextFiles;
use crate::names::{Name, Names, own};

/// All modules of a compilation.
#[derive(Debug, Default)]
pub(crate) struct Program {
    pub(crate) names: Names,
    /// Files and components.
    pub(crate) modules: Vec<Module>,
    /// The module `std/any`, if a file uses it.
    pub(crate) any: Option<u16>,
    /// Files whose parameters are parts of a cluster. The first file can be one.
    pub(crate) policies: Vec<u16>,
    /// The policies that are applied to the first file, and the modules that were read for them.
    pub(crate) policy_modules: Range<u16>,
    /// Parameter files.
    pub(crate) params_files: Vec<ParamsFile>,
    /// The secrecy of the inputs.
    pub(crate) secrecy: crate::input_secrecy::Secrecy,
    /// Instances of components. Their module numbers follow those of `modules`. They share the
    /// expressions and definitions of the component.
    instances: RefCell<Vec<InstanceName>>,
    /// Constants whose names are hidden by components, with the place. This is an error if the
    /// component can use the constant.
    pub(crate) hidden_constants: Vec<(DefRef, Span)>,
    /// Source texts, for quotes in messages.
    pub(crate) texts: BTreeMap<SourceId, Rc<str>>,
    /// Files that `file("…")` reads.
    pub(crate) files: TextFiles,
    /// All names and their targets, for editors.
    names_used: Option<RefCell<Vec<Use>>>,
}

/// A parameter file in the Kit language.
#[derive(Debug)]
pub(crate) struct ParamsFile {
    pub(crate) module: u16,
    /// The values by parameter.
    pub(crate) values: Vec<(Name, ExprId)>,
    /// The position after which the text may belong to a secret.
    pub(crate) hidden_from: Option<u32>,
}

/// An instance of a component.
#[derive(Debug)]
struct InstanceName {
    component: u16,
    address: Rc<str>,
}

impl Program {
    /// Returns a program without modules.
    pub(crate) fn new() -> Self {
        let mut program = Self::default();
        for name in crate::names::own::ALL {
            program.names.intern(name);
        }
        program
    }

    /// Returns a program that records names for editors.
    pub(crate) fn recording() -> Self {
        Self {
            names_used: Some(RefCell::default()),
            ..Self::new()
        }
    }

    /// True if names are recorded.
    pub(crate) fn is_recording(&self) -> bool {
        self.names_used.is_some()
    }

    /// Records a name for editors.
    #[inline]
    pub(crate) fn record_use(&self, span: Span, target: Target) {
        self.record_name(span, target, false);
    }

    /// Records a name for editors at its declaration.
    #[inline]
    pub(crate) fn record_declaration(&self, span: Span, target: Target) {
        self.record_name(span, target, true);
    }

    #[inline]
    fn record_name(&self, span: Span, target: Target, declares: bool) {
        if let Some(names) = &self.names_used {
            names.borrow_mut().push(Use {
                span,
                symbol: SymbolId(target),
                declares,
            });
        }
    }

    /// Removes and returns the recorded names.
    pub(crate) fn take_names_used(&mut self) -> Vec<Use> {
        self.names_used
            .take()
            .map(RefCell::into_inner)
            .unwrap_or_default()
    }

    /// A module, or the component of an instance.
    #[inline]
    pub(crate) fn module(&self, module: u16) -> &Module {
        &self.modules[self.written(module) as usize]
    }

    /// The module of the source text: for an instance, that of its component.
    #[inline]
    pub(crate) fn written(&self, module: u16) -> u16 {
        match self.instance_index(module) {
            Some(index) => self
                .instances
                .borrow()
                .get(index)
                .map_or(0, |instance| instance.component),
            None => module,
        }
    }

    /// The number that the next module gets.
    pub(crate) fn next_module(&self) -> u16 {
        u16::try_from(self.modules.len()).unwrap_or(u16::MAX)
    }

    /// The module `root`, followed by all instances.
    pub(crate) fn with_instances(&self, root: u16) -> impl Iterator<Item = u16> + use<> {
        let instances = (self.next_module()..=u16::MAX).take(self.instances.borrow().len());
        std::iter::once(root).chain(instances)
    }

    /// The index of an instance. None for other modules.
    pub(crate) fn instance_index(&self, module: u16) -> Option<usize> {
        usize::from(module).checked_sub(self.modules.len())
    }

    /// Adds an instance of a component. None if there are too many.
    pub(crate) fn add_instance(&self, component: u16, address: Rc<str>) -> Option<u16> {
        let mut instances = self.instances.borrow_mut();
        let module = u16::try_from(self.modules.len() + instances.len()).ok()?;
        instances.push(InstanceName { component, address });
        Some(module)
    }

    /// Removes all instances before another evaluation.
    pub(crate) fn forget_instances(&self) {
        self.instances.borrow_mut().clear();
    }

    /// The definition in the source text: for an instance, that of its component.
    pub(crate) fn written_def(&self, def: DefRef) -> DefRef {
        DefRef {
            module: self.written(def.module),
            index: def.index,
        }
    }

    /// The module of a component. None for other definitions.
    pub(crate) fn component(&self, def: DefRef) -> Option<u16> {
        match &self.def(def).kind {
            DefKind::Component { module, .. } => Some(*module),
            _ => None,
        }
    }

    /// An output or a parameter of a component.
    pub(crate) fn offered(&self, module: u16, name: Name) -> Option<DefRef> {
        let output = self.outputs(module).find(|def| self.def(*def).name == name);
        output.or_else(|| {
            self.find_def(module, name)
                .filter(|def| matches!(self.def(*def).kind, DefKind::Param { .. }))
        })
    }

    pub(crate) fn def(&self, def: DefRef) -> &Def {
        &self.module(def.module).defs[def.index as usize]
    }

    pub(crate) fn def_name(&self, def: DefRef) -> &str {
        self.names.text(self.def(def).name)
    }

    /// The definitions of a module or an instance, in the order of the file.
    pub(crate) fn defs(&self, module: u16) -> impl Iterator<Item = (DefRef, &Def)> + Clone {
        (0..)
            .map(move |index| DefRef { module, index })
            .zip(&self.module(module).defs)
    }

    /// The parameters of a module.
    pub(crate) fn params(&self, module: u16) -> impl Iterator<Item = (DefRef, &Def)> + Clone {
        self.defs(module)
            .filter(|(_, def)| matches!(def.kind, DefKind::Param { .. }))
    }

    /// The outputs of a module or an instance.
    pub(crate) fn outputs(&self, module: u16) -> impl Iterator<Item = DefRef> + Clone {
        self.module(module)
            .outputs
            .iter()
            .map(move |&index| DefRef { module, index })
    }

    /// The definition with this name in a module. Outputs are not found.
    pub(crate) fn find_def(&self, module: u16, name: Name) -> Option<DefRef> {
        match *self.module(module).by_name.get(&name)? {
            Binding::Def(index) => Some(DefRef { module, index }),
            Binding::Module(..) => None,
        }
    }

    /// A module, and the modules that it uses.
    pub(crate) fn with_used_modules(&self, module: u16) -> impl Iterator<Item = u16> {
        let used = self
            .module(module)
            .by_name
            .values()
            .filter_map(Binding::module);
        std::iter::once(module).chain(used)
    }

    /// The items of a group. Empty for other definitions.
    pub(crate) fn group_items(&self, def: DefRef) -> &[Item] {
        match &self.def(def).kind {
            DefKind::Group { items, .. } => items,
            _ => &[],
        }
    }

    /// The conditions under which a group exists, the outermost first.
    pub(crate) fn group_conditions(&self, def: DefRef) -> &[ExprId] {
        match &self.def(def).kind {
            DefKind::Group { conditions, .. } => conditions,
            _ => &[],
        }
    }

    /// The field `nodes` of a group's role, if the members can set their entries in it. A machine
    /// of a plugin may have a field `node` of its own.
    pub(crate) fn nodes_field(&self, group: DefRef, machine: DefRef) -> Option<&FieldTy> {
        let nodes = self.schema(self.group_role(group)?).field(own::NODES)?;
        self.schema(machine)
            .field(own::NODE)
            .is_none()
            .then_some(nodes)
    }

    /// The expression of a field that a group sets.
    pub(crate) fn group_field(&self, def: DefRef, name: Name) -> Option<ExprId> {
        Item::field(self.group_items(def), name)
    }

    /// The role of a group, unless it has an error.
    pub(crate) fn group_role(&self, def: DefRef) -> Option<DefRef> {
        match self.def(def).kind {
            DefKind::Group { role, .. } => role,
            _ => None,
        }
    }

    /// The members of a group that have a constant ID and are outside of `for` and `if`.
    pub(crate) fn named_members(&self, def: DefRef) -> impl Iterator<Item = (Name, Span)> {
        self.group_items(def)
            .iter()
            .filter_map(move |item| match item {
                Item::Member(member) if let MemberId::Name(name) = member.id => {
                    Some((name, self.span(def.module, member.span)))
                }
                _ => None,
            })
    }

    /// True if two expressions are the same path, such as `net.subnet`.
    pub(crate) fn same_path(&self, module: u16, a: ExprId, b: ExprId) -> bool {
        match (self.expr(module, a), self.expr(module, b)) {
            (Expr::Local(x), Expr::Local(y)) => x == y,
            (Expr::Def(x), Expr::Def(y)) => x == y,
            (
                Expr::Field {
                    base: x, name: m, ..
                },
                Expr::Field {
                    base: y, name: n, ..
                },
            ) => m == n && self.same_path(module, *x, *y),
            _ => false,
        }
    }

    #[inline]
    pub(crate) fn expr(&self, module: u16, expr: ExprId) -> &Expr {
        &self.module(module).exprs[expr.0 as usize]
    }

    /// True for a range such as `6..=40`, and for the name of a `let` with one.
    pub(crate) fn is_range(&self, module: u16, expr: ExprId) -> bool {
        let expr = match self.expr(module, expr) {
            Expr::Def(def) => match &self.def(*def).kind {
                DefKind::Let { ty: None, value } => self.expr(def.module, *value),
                _ => return false,
            },
            expr => expr,
        };
        expr.as_range().is_some()
    }

    /// True if the value of a lookup such as `vault.token("a")` is secret.
    pub(crate) fn is_secret_lookup(&self, key: &str) -> bool {
        let path: Vec<&str> = key
            .split('(')
            .next()
            .unwrap_or_default()
            .split('.')
            .collect();
        self.modules
            .iter()
            .any(|module| self.is_secret_entry(&module.metadata, &path))
    }

    /// True for the name of a secret such as `meta.hetzner.token`, or of one that is derived from
    /// it. The only secrets that the standard library reads are the operator's credentials.
    pub(crate) fn is_credential(&self, secret: &str) -> bool {
        let Some(path) = crate::secret_names::source_of_secret(secret).strip_prefix("meta.") else {
            return false;
        };
        let path = Vec::from_iter(path.split('.'));
        let mut modules = self.modules.iter();
        modules.any(|module| module.is_std && self.is_secret_entry(&module.metadata, &path))
    }

    fn is_secret_entry(&self, entries: &[MetaEntry], path: &[&str]) -> bool {
        let [first, rest @ ..] = path else {
            return false;
        };
        entries
            .iter()
            .filter(|entry| self.names.text(entry.name) == *first)
            .any(|entry| match &entry.kind {
                MetaKind::Group(inner) => self.is_secret_entry(inner, rest),
                MetaKind::Value { ty, .. } => rest.is_empty() && self.holds_secret(ty),
            })
    }

    /// The source text of a path such as `net.subnet`. None for other expressions, which may be
    /// long or secret.
    pub(crate) fn quoted(&self, module: u16, expr: ExprId) -> Option<&str> {
        /// The maximum length of a path in a message.
        const MAX_LENGTH: usize = 40;
        let span = self.expr_span(module, expr);
        let text = self.texts.get(&span.source)?.get(span.bytes())?;
        let is_path = text.starts_with(|first: char| first.is_ascii_lowercase())
            && text
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'.'));
        let is_word = matches!(text, "none" | "true" | "false");
        (is_path && !is_word && text.len() <= MAX_LENGTH).then_some(text)
    }

    /// The place of an expression.
    pub(crate) fn expr_span(&self, module: u16, expr: ExprId) -> Span {
        self.span(module, self.module(module).spans[expr.0 as usize])
    }

    pub(crate) fn span(&self, module: u16, span: TextSpan) -> Span {
        span.in_source(self.module(module).source)
    }

    /// The place of the name of a definition.
    pub(crate) fn def_span(&self, def: DefRef) -> Span {
        self.span(def.module, self.def(def).name_span)
    }

    /// The name of a definition, with its module: `aws.Machine`. In an instance of a component it
    /// is the address: `a.net`.
    pub(crate) fn path_of(&self, def: DefRef) -> String {
        self.address_in(def.module, self.def_name(def))
    }

    /// True for a group of `swarm.Manager`.
    pub(crate) fn is_manager_group(&self, def: DefRef) -> bool {
        let role = self.group_role(def);
        role.is_some_and(|role| {
            self.module(role.module).is_std && self.path_of(role) == "swarm.Manager"
        })
    }

    /// The type of a resource in the graph. All plugins have the same types, so that the name of a
    /// schema's file neither selects a built-in provider nor changes the hash of a machine.
    pub(crate) fn kind_of(&self, def: DefRef) -> String {
        match self.module(def.module).is_plugin {
            true => format!("{}.{}", kit_graph::PLUGIN, self.def_name(def)),
            false => self.path_of(def),
        }
    }

    /// The complete address for a name or an address inside of a module or an instance.
    pub(crate) fn address_in(&self, module: u16, name: &str) -> String {
        if let Some(index) = self.instance_index(module)
            && let Some(instance) = self.instances.borrow().get(index)
        {
            return format!("{}.{name}", instance.address);
        }
        let module = self.module(module);
        if module.name.is_empty() {
            name.to_owned()
        } else {
            format!("{}.{name}", module.name)
        }
    }

    /// The fields of a resource type, a role or a component. Empty for other definitions.
    #[inline]
    pub(crate) fn schema(&self, def: DefRef) -> &RecordTy {
        const EMPTY: &RecordTy = &RecordTy { fields: Vec::new() };
        match &self.def(def).kind {
            DefKind::ExternResource { schema, .. }
            | DefKind::ExternRole { schema, .. }
            | DefKind::Component { schema, .. } => schema,
            _ => EMPTY,
        }
    }

    /// The names of the fields of a record type.
    pub(crate) fn field_names<'p>(
        &'p self,
        record: &'p RecordTy,
    ) -> impl Iterator<Item = &'p str> + Clone {
        record
            .fields
            .iter()
            .map(|field| self.names.text(field.name))
    }

    /// The position of a field in the schema of `def`.
    pub(crate) fn field_position(&self, def: DefRef, name: &str) -> Option<usize> {
        self.schema(def).position(self.names.find(name)?)
    }

    /// All roles.
    pub(crate) fn roles(&self) -> impl Iterator<Item = DefRef> {
        let defs = (0..)
            .zip(&self.modules)
            .flat_map(|(module, _)| self.defs(module));
        defs.filter(|(_, def)| matches!(def.kind, DefKind::ExternRole { .. }))
            .map(|(role, _)| role)
    }

    /// The type of a `type` declaration, or the record of a role.
    pub(crate) fn alias_target(&self, def: DefRef) -> &Ty {
        match &self.def(def).kind {
            DefKind::Type { ty, .. } | DefKind::ExternRole { record: ty, .. } => ty,
            _ => &Ty::Error,
        }
    }

    /// A data source, or a group of them.
    pub(crate) fn meta_entry(&self, path: &MetaPath) -> Option<&MetaEntry> {
        self.meta_entries(path).last()
    }

    /// The groups around a data source from the outside, and then the data source.
    fn meta_entries(&self, path: &MetaPath) -> impl Iterator<Item = &MetaEntry> {
        let mut entries = &self.module(path.module).metadata;
        path.indexes.iter().map_while(move |index| {
            let entry = entries.get(*index as usize)?;
            if let MetaKind::Group(inner) = &entry.kind {
                entries = inner;
            }
            Some(entry)
        })
    }

    /// The parameters and the type of a data source. None for a group of them.
    pub(crate) fn meta_signature(&self, path: &MetaPath) -> Option<(Option<&[FnParam]>, &Ty)> {
        match &self.meta_entry(path)?.kind {
            MetaKind::Value { params, ty, .. } => Some((params.as_deref(), ty)),
            MetaKind::Group(_) => None,
        }
    }

    /// The path of a data source after `meta.`.
    pub(crate) fn meta_name(&self, path: &MetaPath) -> String {
        self.meta_entries(path)
            .map(|entry| self.names.text(entry.name))
            .join(".")
    }
}
