//! Completion of names.

use kit_lang::{SourceId, Span};

use super::{Index, SymbolId, Target};
use crate::hir::{Binding, DefRef, FnParam, MetaEntry, MetaKind, SymbolKind};
use crate::types::general;

/// A name that can be completed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Completed {
    /// Its text.
    pub name: String,
    pub kind: SymbolKind,
    pub ty: Option<String>,
    /// The place of its declaration.
    pub declared: Option<Span>,
    /// The names of its parameters. None for names that cannot be called.
    pub params: Option<Vec<String>>,
    /// True for a field that must be set.
    pub is_required: bool,
}

impl Completed {
    /// A name that no file declares.
    #[must_use]
    pub fn new(name: &str, kind: SymbolKind, ty: impl Into<Option<String>>) -> Self {
        Self {
            name: name.to_owned(),
            kind,
            ty: ty.into(),
            declared: None,
            params: None,
            is_required: false,
        }
    }

    /// Marks a field that must be set.
    #[must_use]
    pub fn required(mut self) -> Self {
        self.is_required = true;
        self
    }
}

impl Index {
    /// The names that are visible at a position: those of the component, the file and the modules.
    #[must_use]
    pub fn names_at(&self, source: SourceId, offset: u32) -> Vec<Completed> {
        let Some(module) = self.module_at(source, offset) else {
            return Vec::new();
        };
        let mut all = self.names_of(module, true);
        if self.program.module(module).is_component
            && let Some(file) = self.file_module(source)
        {
            let outside = self.names_of(file, true);
            let is_test = self.program.module(module).is_test;
            all.extend(
                outside
                    .into_iter()
                    .filter(|name| is_test || !name.kind.is_of_cluster()),
            );
        }
        all
    }

    /// The names of a module with this name in a file.
    #[must_use]
    pub fn names_in_module(&self, source: SourceId, name: &str) -> Vec<Completed> {
        let file = self
            .file_module(source)
            .map(|file| self.program.module(file));
        let bound = file.and_then(|file| file.by_name.get(&self.program.names.find(name)?));
        let Some(Binding::Module(Some(module), _)) = bound else {
            return Vec::new();
        };
        let mut all = self.names_of(*module, false);
        all.retain(|name| !name.name.starts_with('_'));
        all
    }

    fn names_of(&self, module: u16, with_modules: bool) -> Vec<Completed> {
        let program = &self.program;
        let bound = program.module(module).by_name.iter();
        bound
            .filter_map(|(name, binding)| {
                let target = match binding {
                    Binding::Def(index) => Target::Def(DefRef {
                        module,
                        index: *index,
                    }),
                    Binding::Module(Some(used), _) if with_modules => Target::Module(*used),
                    Binding::Module(..) => return None,
                };
                let symbol = SymbolId(target);
                let named = self.named(&symbol);
                Some(Completed {
                    declared: named.declared,
                    params: self
                        .params(&symbol)
                        .map(|(_, params)| self.param_names(params)),
                    ..Completed::new(program.names.text(*name), named.kind, named.ty)
                })
            })
            .collect()
    }

    /// The data sources below a path. The empty path is `meta`.
    #[must_use]
    pub fn metadata_below(&self, source: SourceId, path: &[&str]) -> Vec<Completed> {
        let program = &self.program;
        self.file_module(source)
            .into_iter()
            .flat_map(|file| program.with_used_modules(file))
            .filter_map(|module| {
                self.below(&program.module(module).metadata, path)
                    .map(|found| (module, found))
            })
            .flat_map(|(module, entries)| {
                entries
                    .iter()
                    .map(move |entry| self.completed(module, entry))
            })
            .collect()
    }

    fn below<'e>(&self, entries: &'e [MetaEntry], path: &[&str]) -> Option<&'e [MetaEntry]> {
        let Some((first, rest)) = path.split_first() else {
            return Some(entries);
        };
        let entry = entries
            .iter()
            .find(|entry| self.program.names.text(entry.name) == *first)?;
        match &entry.kind {
            MetaKind::Group(inner) => self.below(inner, rest),
            MetaKind::Value { .. } => None,
        }
    }

    fn completed(&self, module: u16, entry: &MetaEntry) -> Completed {
        let program = &self.program;
        let (ty, params) = match &entry.kind {
            MetaKind::Group(_) => (None, None),
            MetaKind::Value { ty, params, .. } => {
                (Some(program.show(&general(ty))), params.as_deref())
            }
        };
        Completed {
            declared: Some(program.span(module, entry.span)),
            params: params.map(|params| self.param_names(params)),
            ..Completed::new(program.names.text(entry.name), SymbolKind::Metadata, ty)
        }
    }

    fn param_names(&self, params: &[FnParam]) -> Vec<String> {
        let name = |param: &FnParam| self.program.names.text(param.name).to_owned();
        params.iter().map(name).collect()
    }
}
