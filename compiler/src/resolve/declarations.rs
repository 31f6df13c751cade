//! Declarations of a file.

use kit_lang::SyntaxKind;
use kit_lang::ast::{self, AstNode, Decl};

use super::Resolver;
use crate::hir::{
    Binding, Cluster, DefKind, FieldTy, FnParam, Item, MovedDecl, Refinement, SymbolKind, Target,
    TextSpan, Ty,
};
use crate::names::BUILT_IN_NAMES;
use crate::{codes, diagnostics};

/// Declarations. Their names are declared before their bodies are resolved, because a file has no
/// order.
impl Resolver<'_> {
    /// Declares the name of a declaration and returns its index among the definitions.
    pub(super) fn declare(&mut self, declaration: &Decl) -> Option<u32> {
        let kind = match declaration {
            Decl::Param(_) => SymbolKind::Param,
            Decl::Let(_) => SymbolKind::Let,
            Decl::Type(_) => SymbolKind::Type,
            Decl::Fn(_) => SymbolKind::Fn,
            Decl::Resource(_) => SymbolKind::Resource,
            Decl::Group(_) => SymbolKind::Group,
            Decl::ExternResource(_) => SymbolKind::ResourceType,
            Decl::ExternRole(_) => SymbolKind::Role,
            Decl::Component(_) => SymbolKind::Component,
            Decl::Output(_) => SymbolKind::Output,
            _ => return None,
        };
        if self.outer.is_some() && !is_allowed_in_component(declaration) {
            return None;
        }
        let written = declaration.name()?;
        let span = Self::name_span(&written);
        let name = self.intern(&written);
        if BUILT_IN_NAMES.contains(&written.text()) {
            self.fail(
                codes::DECLARED_TWICE,
                span,
                format!("`{}` is a built-in name", written.text()),
                None,
            );
        }
        let index = u32::try_from(self.kinds.len()).ok()?;
        if kind == SymbolKind::Output {
            self.declare_output(name, span, index)?;
        } else {
            self.kinds.push(kind);
            self.name_spans.push((name, span));
            if let Some(hidden) = self.outer.as_ref().and_then(|outer| outer.visible(name)) {
                self.shadowed(name, span, hidden);
            }
            self.bind(name, Binding::Def(index), span);
        }
        self.record_declaration(&written, Target::Def(self.def_ref(index)));
        Some(index)
    }

    /// Resolves the body of a declaration.
    pub(super) fn definition(&mut self, declaration: &Decl) -> DefKind {
        match declaration {
            Decl::Param(param) => {
                if self.built.errors.touches(param) {
                    let default = Some(self.error_expr(Self::text_span(param)));
                    return DefKind::Param {
                        ty: Ty::Error,
                        default,
                        refinement: None,
                    };
                }
                let ty = self.ty(param.ty());
                let default = param.default().map(|value| self.expr(&value));
                let refinement = self.refinement(param.refinement());
                DefKind::Param {
                    ty,
                    default,
                    refinement,
                }
            }
            Decl::Let(declaration) => DefKind::Let {
                ty: self.declared_type(declaration.ty(), declaration),
                value: self.value_of(declaration.value(), declaration),
            },
            Decl::Type(declaration) => {
                if self.built.errors.touches(declaration) {
                    return DefKind::Type {
                        ty: Ty::Error,
                        refinement: None,
                    };
                }
                let ty = self.ty(declaration.ty());
                let refinement = self.refinement(declaration.refinement());
                DefKind::Type { ty, refinement }
            }
            Decl::Fn(function) => self.function(function),
            Decl::Resource(resource) => DefKind::Resource {
                value: self.value_of(resource.value(), resource),
            },
            Decl::Group(group) => self.group(group),
            Decl::ExternResource(declaration) => {
                let (schema, requires) = self.extern_body(declaration.items(), false);
                DefKind::ExternResource { schema, requires }
            }
            Decl::ExternRole(declaration) => {
                let items = self.role_items(declaration);
                let (schema, requires) = self.extern_body(items.into_iter(), true);
                // The defaults can use the variables of the role, which a record lacks.
                let field = |field: &FieldTy| FieldTy {
                    default: None,
                    ..field.clone()
                };
                DefKind::ExternRole {
                    record: Ty::record(schema.fields.iter().map(field).collect()),
                    schema,
                    requires,
                }
            }
            Decl::Component(component) => self.component(component),
            Decl::Output(output) => DefKind::Output {
                ty: self.declared_type(output.ty(), output),
                value: self.value_of(output.value(), output),
            },
            _ => DefKind::Error,
        }
    }

    /// The optional type of a declaration. None if the declaration has a syntax error.
    fn declared_type(&mut self, ty: Option<ast::Type>, declaration: &impl AstNode) -> Option<Ty> {
        ty.filter(|_| !self.built.errors.touches(declaration))
            .map(|ty| self.read_type(&ty))
    }

    /// Resolves a declaration without a name in the namespace of the file.
    pub(super) fn unnamed_declaration(&mut self, declaration: &Decl) {
        if self.outer.is_some() && !is_allowed_in_component(declaration) {
            return;
        }
        match declaration {
            Decl::Cluster(cluster) => {
                let mut items = self.block(cluster.block());
                if self.built.errors.touches(cluster) {
                    items.push(Item::Error);
                }
                let keyword = TextSpan::at(Self::text_span(cluster).start, "cluster".len());
                self.built.clusters.push(Cluster { keyword, items });
            }
            Decl::For(repeated) => {
                let item = self.for_block(repeated);
                self.built.requires.push(item);
            }
            Decl::If(conditional) => {
                let item = self.if_block(conditional);
                self.built.requires.push(item);
            }
            Decl::Require(require) => {
                let item = self.require(require);
                self.built.requires.push(item);
            }
            Decl::Moved(moved) => {
                let declared = moved.addresses().map(|(from, to)| MovedDecl {
                    from: from.text().to_owned(),
                    to: to.text().to_owned(),
                    span: Self::text_span(moved),
                });
                self.built.moves.extend(declared);
            }
            Decl::Test(test) => {
                let test = self.test(test);
                self.built.tests.extend(test);
            }
            // Data sources are declared before, modules are loaded before, and a missing name is a
            // syntax error.
            _ => {}
        }
    }

    /// Reports a declaration that is not allowed in a component, in a module, or outside of the
    /// standard library.
    pub(super) fn check_allowed_here(&mut self, declaration: &Decl) {
        let (keyword, is_allowed_in_module) = match declaration {
            // A policy has its own rules for these.
            Decl::Param(_) | Decl::Resource(_) | Decl::Group(_) | Decl::Output(_)
                if self.program.policies.contains(&self.module) =>
            {
                return;
            }
            Decl::ExternResource(_) => ("extern resource", self.built.is_schema()),
            Decl::ExternRole(_) => ("extern role", self.built.is_std),
            Decl::Param(_) => ("param", false),
            Decl::Cluster(_) => ("cluster", false),
            Decl::Output(_) => ("output", false),
            Decl::Metadata(_) => ("metadata", false),
            Decl::Resource(_) => ("resource", false),
            Decl::Group(_) => ("group", false),
            Decl::Moved(_) => ("moved", false),
            Decl::Component(_) => ("component", true),
            Decl::Use(_) => ("use", true),
            Decl::Test(_) => ("test", true),
            _ => return,
        };
        let span = TextSpan::at(Self::text_span(declaration).start, keyword.len());
        let (code, place, help) = if self.outer.is_some() {
            if is_allowed_in_component(declaration) {
                return;
            }
            (
                codes::WRONG_PLACE,
                "component",
                "move it to the top level of the file",
            )
        } else if is_allowed_in_module {
            return;
        } else if keyword.starts_with("extern") {
            return self
                .report
                .push(diagnostics::only_in_std(self.span(span), keyword));
        } else {
            // A file with a cluster is reported where it is used.
            let mut others = declaration
                .syntax()
                .parent()
                .into_iter()
                .flat_map(|file| file.children());
            if self.module == 0
                || self.built.is_std
                || others.any(|other| other.kind() == SyntaxKind::CLUSTER)
            {
                return;
            }
            (
                codes::IN_MODULE,
                "module",
                "move it to the file of the cluster, or into a component",
            )
        };
        let help = match keyword {
            "metadata" => "only the file of the cluster can declare data sources",
            _ => help,
        };
        self.fail(
            code,
            span,
            format!("`{keyword}` is not allowed in a {place}"),
            Some(help),
        );
    }

    /// Reports values among the declarations. Their names count as declared.
    pub(super) fn values_in_file(&mut self, file: &ast::File) {
        for field in file.values() {
            let Some(key) = field.key().and_then(|key| key.plain_text()) else {
                continue;
            };
            let span = TextSpan::at(Self::text_span(&field).start, key.len());
            let name = self.program.names.intern(&key);
            self.built.undefined.insert(name);
            let message = format!("expected a declaration, found the value of `{key}`");
            let name = if key == "let" { "name" } else { &key };
            let help = match name {
                "cluster" => "remove the `=`".to_owned(),
                _ => {
                    format!("use `let {name} = …`; values of parameters belong in a parameter file")
                }
            };
            self.fail(codes::VALUE_IN_FILE, span, message, Some(&help));
        }
    }

    fn function(&mut self, function: &ast::Fn) -> DefKind {
        if self.built.errors.touches(function) {
            return DefKind::Error;
        }
        let params = self.fn_params(function.params());
        for param in function.params() {
            if let Some(name) = param.name() {
                self.enter(&name);
            }
        }
        let ret = function.result().map(|ty| self.read_type(&ty));
        let body = function
            .body()
            .filter(|body| !self.built.errors.is_anywhere_in(body));
        let body =
            self.constant(|resolver| resolver.expr_or_error(body, Self::text_span(function)));
        DefKind::Fn { params, ret, body }
    }

    pub(super) fn fn_params(&mut self, params: impl Iterator<Item = ast::FnParam>) -> Vec<FnParam> {
        let mut all = Vec::new();
        for param in params {
            let Some(name) = param.name() else { continue };
            let ty = self.ty(param.ty());
            let default = param
                .default()
                .map(|value| self.constant(|resolver| resolver.expr(&value)));
            all.push(FnParam {
                name: self.intern(&name),
                ty,
                default,
            });
        }
        all
    }

    /// Resolves a part that can use only constants and functions.
    pub(super) fn constant<R>(&mut self, resolve: impl FnOnce(&mut Self) -> R) -> R {
        let outer = std::mem::replace(&mut self.only_constants, true);
        let result = resolve(self);
        self.only_constants = outer;
        result
    }

    /// `where it … else "…"`, with `it` as the only variable.
    pub(super) fn refinement(&mut self, refinement: Option<ast::Refinement>) -> Option<Refinement> {
        let refinement = refinement?;
        let outer = std::mem::take(&mut self.scope);
        let it = self.program.names.intern("it");
        let span = Self::text_span(&refinement);
        self.scope.push((it, span));
        let condition = self.expr_or_error(refinement.condition(), span);
        let message = refinement.message().map(|message| self.expr(&message));
        self.scope = outer;
        Some(Refinement {
            module: self.module,
            condition,
            message,
            span,
        })
    }

    fn group(&mut self, group: &ast::Group) -> DefKind {
        let mut role = None;
        if let Some(path) = group.role() {
            match self.type_path(&path, "a role") {
                Some((def, SymbolKind::Role)) => role = Some(def),
                Some((def, kind)) => {
                    self.wrong_definition(Self::text_span(&path), "a role", def, kind);
                }
                None => {}
            }
        }
        let mut items = self.block(group.block());
        if self.built.errors.may_declare("member") || self.built.errors.is_cut_short(group) {
            items.push(Item::Error);
        }
        let around = group.syntax().ancestors().filter_map(ast::If::cast);
        let conditions = around.filter_map(|around| self.conditions.get(&Self::text_span(&around)));
        let mut conditions = Vec::from_iter(conditions.copied());
        conditions.reverse();
        DefKind::Group {
            role,
            items,
            conditions,
        }
    }

    /// The fields and rules of a role, after those of its base, which is in the same file. The role
    /// can declare a field of the base again.
    fn role_items(&mut self, role: &ast::ExternRole) -> Vec<ast::ExternItem> {
        let own = Vec::from_iter(role.items());
        let Some(path) = role.base() else {
            return own;
        };
        self.type_path(&path, "a role");
        let name_of = |item: &ast::ExternItem| match item {
            ast::ExternItem::Field(field) => field.name().map(|name| name.text().to_owned()),
            _ => None,
        };
        let declared = Vec::from_iter(own.iter().filter_map(name_of));
        let file = role
            .syntax()
            .parent()
            .into_iter()
            .flat_map(|file| file.children());
        let bases = file.filter_map(ast::ExternRole::cast).filter(|base| {
            base.name()
                .is_some_and(|name| path.syntax().text() == name.text())
        });
        let inherited = bases.flat_map(|base| base.items());
        inherited
            .filter(|item| name_of(item).is_none_or(|name| !declared.contains(&name)))
            .chain(own.iter().cloned())
            .collect()
    }
}

fn is_allowed_in_component(declaration: &Decl) -> bool {
    !matches!(
        declaration,
        Decl::Cluster(_)
            | Decl::Component(_)
            | Decl::Use(_)
            | Decl::Metadata(_)
            | Decl::ExternResource(_)
            | Decl::ExternRole(_)
            | Decl::Test(_)
    )
}

/// True if a file is the schema of a plugin: it has no cluster, and its `Provider` has the field with
/// the program.
pub(super) fn is_plugin(declarations: &[Decl]) -> bool {
    let is_program = |item| matches!(item, ast::ExternItem::Field(field) if field.name().is_some_and(|it| it.text() == kit_graph::PLUGIN));
    let is_provider = |declaration: &Decl| {
        matches!(declaration, Decl::ExternResource(resource)
            if resource.name().is_some_and(|it| it.text() == "Provider") && resource.items().any(is_program))
    };
    declarations.iter().any(is_provider)
        && !declarations.iter().any(|it| matches!(it, Decl::Cluster(_)))
}
