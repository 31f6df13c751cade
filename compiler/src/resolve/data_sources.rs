//! Data sources: their declarations, and paths such as `meta.aws.region`.

use kit_lang::ast::AstNode as _;
use kit_lang::{Diagnostic, Span, ast, to_u32};

use super::Resolver;
use crate::hir::{Binding, Expr, ExprId, MetaEntry, MetaKind, MetaPath, Target, TextSpan, Ty};
use crate::names::DECLARED_BY_FILES;
use crate::report::suggest;
use crate::{codes, diagnostics};

impl Resolver<'_> {
    /// Declares the data sources of the file. They come first because a file has no order.
    pub(super) fn declare_data_sources(&mut self, declarations: &[ast::Decl]) {
        for declaration in declarations {
            let ast::Decl::Metadata(metadata) = declaration else {
                continue;
            };
            // Data sources in a component or a module are reported elsewhere.
            if self.outer.is_some() || (self.module != 0 && !self.built.is_std) {
                continue;
            }
            let Some(written) = metadata.name() else {
                continue;
            };
            let span = Self::name_span(&written);
            if !self.built.is_std && !DECLARED_BY_FILES.contains(&written.text()) {
                let name = written.text();
                let message =
                    format!("the data source `{name}` is reserved for the standard library");
                let error = Diagnostic::error(codes::STDLIB_ONLY, self.span(span), message);
                self.report
                    .push(suggest(error, name, DECLARED_BY_FILES, "files can declare"));
            }
            let name = self.intern(&written);
            let kind = MetaKind::Group(self.data_source_entries(metadata.entries()));
            let known = self
                .program
                .module(self.module)
                .metadata
                .iter()
                .find(|entry| entry.name == name);
            if let Some(first) = known.map(|first| first.span) {
                self.conflict(name, span, first, diagnostics::declared_twice);
                continue;
            }
            let entry = MetaEntry {
                name,
                span,
                doc: ast::doc_above(metadata.syntax()),
                kind,
            };
            self.program.modules[self.module as usize]
                .metadata
                .push(entry);
        }
    }

    fn data_source_entries(
        &mut self,
        entries: impl Iterator<Item = ast::MetadataEntry>,
    ) -> Vec<MetaEntry> {
        let mut all: Vec<MetaEntry> = Vec::new();
        for entry in entries {
            let Some(written) = entry.name() else {
                continue;
            };
            let name = self.intern(&written);
            let span = Self::name_span(&written);
            let kind = match entry.entries() {
                Some(inner) => MetaKind::Group(self.data_source_entries(inner)),
                None => {
                    let params = entry.is_lookup().then(|| self.fn_params(entry.params()));
                    let ty = if self.built.errors.touches(&entry) {
                        Ty::Error
                    } else {
                        self.ty(entry.ty())
                    };
                    MetaKind::Value {
                        ambient: entry.is_ambient(),
                        params,
                        ty,
                    }
                }
            };
            if let Some(first) = all.iter().find(|known| known.name == name) {
                self.conflict(name, span, first.span, diagnostics::declared_twice);
                continue;
            }
            all.push(MetaEntry {
                name,
                span,
                doc: ast::doc_above(entry.syntax()),
                kind,
            });
        }
        all
    }

    /// Resolves `meta.aws.region`, `meta.aws.image("…")`, and fields of their values.
    pub(super) fn data_source(
        &mut self,
        path: &[ast::Name],
        args: Option<Vec<ExprId>>,
        span: TextSpan,
    ) -> Expr {
        let modules = self.visible_modules();
        let Some(first) = path.first() else {
            return Expr::Error;
        };
        let root = self.intern(first);
        let declared = modules.iter().find_map(|module| {
            let index = self
                .program
                .module(*module)
                .metadata
                .iter()
                .position(|entry| entry.name == root)?;
            Some((*module, index))
        });
        let Some((module, index)) = declared else {
            // The module of the same name has an error of its own: it is not found, or its `use`
            // cannot be parsed.
            let is_reported = matches!(
                self.built.by_name.get(&root),
                Some(Binding::Module(None, _))
            ) || self.built.errors.may_declare(first.text());
            if !is_reported && self.built.undefined.insert(root) {
                let program = &*self.program;
                let known = modules
                    .iter()
                    .flat_map(|module| &program.module(*module).metadata);
                let known = known.map(|entry| program.names.text(entry.name));
                let span = self.span(Self::name_span(first));
                self.report
                    .push_with(|| unknown(span, "", first.text(), known));
            }
            return Expr::Error;
        };
        self.own_names().mark_module_used(module);
        if let Some(outer) = &self.outer {
            outer.mark_module_used(module);
        }
        let mut target = MetaPath {
            module,
            indexes: vec![to_u32(index)],
        };
        self.record(first, Target::Metadata(target.clone()));
        for (depth, written) in path.iter().enumerate().skip(1) {
            let Some(MetaKind::Group(entries)) =
                self.program.meta_entry(&target).map(|entry| &entry.kind)
            else {
                // The rest are fields of the value.
                return self.data_source_field(target, &path[depth..], args, span);
            };
            let names = &self.program.names;
            let wanted = names.find(written.text());
            let Some(found) = entries.iter().position(|entry| Some(entry.name) == wanted) else {
                let known = entries.iter().map(|entry| names.text(entry.name));
                let prefix = self.program.meta_name(&target) + ".";
                let span = self.span(Self::name_span(written));
                self.report
                    .push_with(|| unknown(span, &prefix, written.text(), known));
                return Expr::Error;
            };
            target.indexes.push(to_u32(found));
            self.record(written, Target::Metadata(target.clone()));
        }
        if self.program.meta_signature(&target).is_some() {
            return Expr::Meta(Box::new(target), args.map(Into::into));
        }
        let name = self.program.meta_name(&target);
        let message = format!("`meta.{name}` is a group of data sources, not a value");
        let help = format!("use one of them: `meta.{name}.…`");
        self.fail(codes::UNKNOWN_METADATA, span, message, Some(&help))
    }

    /// Returns the modules whose data sources can be used here: the imported ones, then this one.
    fn visible_modules(&self) -> Vec<u16> {
        let bindings = self
            .built
            .by_name
            .values()
            .chain(self.outer.iter().flat_map(|outer| outer.by_name.values()));
        let mut modules: Vec<u16> = bindings.filter_map(Binding::module).collect();
        modules.push(
            self.outer
                .as_ref()
                .map_or(self.module, |outer| outer.module),
        );
        modules
    }

    /// Fields or a method of the value of a data source: `meta.aws.image.name`.
    fn data_source_field(
        &mut self,
        path: MetaPath,
        rest: &[ast::Name],
        args: Option<Vec<ExprId>>,
        span: TextSpan,
    ) -> Expr {
        let mut base = self.push(Expr::Meta(Box::new(path), None), span);
        let Some((last, fields)) = rest.split_last() else {
            return Expr::Error;
        };
        for written in fields {
            let field = self.access(base, written, None);
            base = self.push(field, span);
        }
        self.access(base, last, args)
    }
}

/// Returns the names after `meta` in `meta.a.b`. None for other expressions.
pub(super) fn path_in_meta(expr: &ast::FieldExpr) -> Option<Vec<ast::Name>> {
    let (mut path, mut at) = (Vec::new(), ast::Expr::Field(expr.clone()));
    // The depth of the tree is limited.
    while let ast::Expr::Field(field) = &at {
        path.extend(field.field());
        at = field.base()?;
    }
    path.reverse();
    matches!(at, ast::Expr::Name(root) if root.name()?.text() == "meta").then_some(path)
}

/// The error of `meta.{prefix}{name}`.
fn unknown<'n>(
    span: Span,
    prefix: &str,
    name: &str,
    known: impl Iterator<Item = &'n str>,
) -> Diagnostic {
    let message = format!("unknown data source `meta.{prefix}{name}`");
    let error = Diagnostic::error(codes::UNKNOWN_METADATA, span, message);
    let declare = DECLARED_BY_FILES
        .contains(&name)
        .then(|| format!("declare its values: `metadata {name} {{ … }}`"));
    let declaration = format!("\nmetadata {name} ");
    let is_in_stdlib = crate::stdlib::MODULES
        .iter()
        .any(|module| module.text.contains(&declaration));
    match diagnostics::add_use(name)
        .filter(|_| is_in_stdlib)
        .or(declare)
    {
        Some(help) if prefix.is_empty() => error.with_help(help),
        _ => suggest(error, name, known, "known names"),
    }
}
