//! Lookup of names: variables, definitions of the file, of its component and of other modules.

use kit_lang::{Diagnostic, Span, SyntaxKind, ast};

use super::{Found, Resolver, TextSpan, hints};
use crate::hir::{Binding, DefRef, Expr, SymbolKind, Target};
use crate::names::{BUILT_IN_TYPES, Name};
use crate::report::{listed, nearest, suggest};
use crate::{codes, diagnostics};

/// Common constants and types of other languages, and those of Kit.
const SYNONYMS: [(&str, &str); 12] = [
    ("null", "none"),
    ("nil", "none"),
    ("yes", "true"),
    ("on", "true"),
    ("no", "false"),
    ("off", "false"),
    ("integer", "int"),
    ("number", "int"),
    ("boolean", "bool"),
    ("str", "string"),
    ("string", "string"),
    ("text", "string"),
];

impl Resolver<'_> {
    /// Adds a variable to the scope.
    pub(super) fn enter(&mut self, written: &ast::Name) {
        let name = self.intern(written);
        let span = Self::name_span(written);
        let hidden = match self.scope.iter().find(|(known, _)| *known == name) {
            Some((_, span)) => Some((*span, None)),
            None => match self.built.by_name.get(&name) {
                Some(Binding::Def(index)) => Some((self.name_spans[*index as usize].1, None)),
                Some(Binding::Module(_, span)) => Some((*span, None)),
                None => self.outer.as_ref().and_then(|outer| outer.visible(name)),
            },
        };
        if let Some(hidden) = hidden {
            self.shadowed(name, span, hidden);
        }
        self.record_declaration(
            written,
            Target::Variable {
                module: self.module,
                span,
            },
        );
        self.scope.push((name, span));
        self.variables.insert(span, (name, false));
    }

    /// The target of a name of the top level, which is marked as used.
    pub(super) fn find(&self, name: Name) -> Option<Found> {
        self.own_names()
            .find(name)
            .or_else(|| self.outer?.find(name))
    }

    pub(super) fn def_ref(&self, index: u32) -> DefRef {
        DefRef {
            module: self.module,
            index,
        }
    }

    /// A public definition of another module: `aws.Machine`.
    pub(super) fn find_in_module(
        &mut self,
        module: u16,
        written: &ast::Name,
    ) -> Option<(DefRef, SymbolKind)> {
        let text = written.text();
        let name = self.program.names.intern(text);
        let target = self.program.module(module);
        let is_private = text.starts_with('_');
        if !is_private && let Some(def) = self.program.find_def(module, name) {
            self.record(written, Target::Def(def));
            return Some((def, self.program.def(def).kind.kind()));
        }
        if !target.may_declare(name, text) {
            let span = self.span(Self::name_span(written));
            let names = &self.program.names;
            let defs = target
                .by_name
                .iter()
                .filter(|(_, binding)| matches!(binding, Binding::Def(_)));
            let public = defs
                .map(|(name, _)| names.text(*name))
                .filter(|name| !name.starts_with('_'));
            let module = &target.name;
            let error = |message| Diagnostic::error(codes::NOT_IN_MODULE, span, message);
            self.report
                .push_with(|| match is_private && target.by_name.contains_key(&name) {
                    true => error(format!("`{text}` is private to the module `{module}`")),
                    false => suggest(
                        error(format!("the module `{module}` has no `{text}`")),
                        text,
                        public,
                        "names of the module",
                    ),
                });
        }
        None
    }

    /// The name of a definition, for messages. Definitions of the current file are not in the
    /// program yet.
    pub(super) fn path_of(&self, def: DefRef) -> String {
        let spans = match &self.outer {
            _ if def.module == self.module => self.name_spans.as_slice(),
            Some(outer) if outer.module == def.module => outer.name_spans,
            _ => return self.program.path_of(def),
        };
        self.program
            .names
            .text(spans[def.index as usize].0)
            .to_owned()
    }

    /// A type or role by its path: `aws.Machine` or `Port`. `expected` is for messages.
    pub(super) fn type_path(
        &mut self,
        path: &ast::TypePath,
        expected: &str,
    ) -> Option<(DefRef, SymbolKind)> {
        let name = path.name()?;
        match path.module() {
            Some(module) => self.type_in_module(&module, &name),
            None => self.find_definition(&name, expected),
        }
    }

    pub(super) fn type_in_module(
        &mut self,
        module: &ast::Name,
        name: &ast::Name,
    ) -> Option<(DefRef, SymbolKind)> {
        let interned = self.intern(module);
        let found = match self.find(interned) {
            Some(Found::Module(found)) => found?,

            Some(Found::Def(_, kind)) => {
                self.wrong_kind(Self::name_span(module), "a module", kind, module.text());
                return None;
            }
            None => {
                self.undefined(module, interned);
                return None;
            }
        };
        self.record(module, Target::Module(found));
        self.find_in_module(found, name)
    }

    /// Reports a name of another kind than `expected`, and returns the error expression.
    pub(super) fn wrong_kind(
        &mut self,
        span: TextSpan,
        expected: &str,
        kind: SymbolKind,
        name: &str,
    ) -> Expr {
        let help = match kind {
            SymbolKind::Error => return Expr::Error,
            SymbolKind::Fn => Some(format!("call it: `{name}(…)`")),
            SymbolKind::Component => Some(format!("create an instance: `{name} {{ … }}`")),
            SymbolKind::Role => Some(format!("declare a group: `group name: {name} {{ … }}`")),
            SymbolKind::Module => Some(format!("use one of its names: `{name}.…`")),
            _ => None,
        };
        let message = format!("expected {expected}, found the {} `{name}`", kind.name());
        self.fail(codes::WRONG_PLACE, span, message, help.as_deref())
    }

    pub(super) fn wrong_definition(
        &mut self,
        span: TextSpan,
        expected: &str,
        def: DefRef,
        kind: SymbolKind,
    ) -> Expr {
        self.wrong_kind(span, expected, kind, &self.path_of(def))
    }

    /// Returns the only module of the file that defines a name.
    fn module_with(&self, name: Name) -> Option<Name> {
        let defines = |module: u16| self.program.find_def(module, name).is_some();
        let bindings = self
            .built
            .by_name
            .iter()
            .chain(self.outer.iter().flat_map(|outer| outer.by_name));
        let mut modules = bindings.filter(|(_, it)| it.module().is_some_and(defines));
        modules
            .next()
            .filter(|_| modules.next().is_none())
            .map(|(name, _)| *name)
    }

    /// True the first time that a name is undefined in a file, unless a declaration with a syntax
    /// error may declare it.
    fn is_newly_undefined(&mut self, written: &ast::Name, name: Name) -> bool {
        self.built.undefined.insert(name) && !self.built.errors.may_declare(written.text())
    }

    /// The names that are visible in the current expression.
    fn visible_names(&self) -> impl Iterator<Item = &str> {
        let file = self.outer.iter().filter(|outer| outer.sees_all);
        self.scope
            .iter()
            .map(|(name, _)| name)
            .chain(self.built.by_name.keys())
            .chain(file.flat_map(|outer| outer.by_name.keys()))
            .map(|name| self.program.names.text(*name))
    }

    pub(super) fn undefined(&mut self, written: &ast::Name, name: Name) {
        let (text, span) = (written.text(), written.span(self.built.source));
        if self.unquoted.contains(&span.start) || self.built.errors.may_declare(text) {
            return;
        }
        let error = Diagnostic::error(codes::UNDEFINED, span, format!("undefined name `{text}`"));
        let is_new = self.is_newly_undefined(written, name);
        // Suggestions are slow, and a full report only counts its further errors.
        if self.report.is_full() {
            return self.report.extend(is_new.then_some(error));
        }
        // One declaration does not correct the first two kinds, so each of them is reported.
        let error = if let Some(field) = hints::field_after(written)
            && hints::VALUE_PREFIXES.contains(&text)
        {
            self.without_prefix(error, &field)
        } else if let Some(word) = hints::unquoted_string(written)
            && !matches!(nearest(text, self.visible_names()), Some((_, true)))
        {
            let (whole, quoted) = (
                Span::new(span.source, word.text_range()),
                format!("\"{word}\""),
            );
            self.unquoted = whole.start..whole.end;
            error
                .with_help(format!("a string needs quotes: {quoted}"))
                .with_fix(whole, quoted, false)
        } else if is_new {
            self.with_suggestion(error, written, name)
        } else {
            return;
        };
        self.report.push(error);
    }

    /// Adds the help for `var.size` to the error at `var`.
    fn without_prefix(&self, error: Diagnostic, field: &ast::Name) -> Diagnostic {
        let name = field.text();
        if !self.visible_names().any(|known| known == name) {
            return error.with_help(format!(
                "use `{name}`, and declare it with `param` or `let`"
            ));
        }
        let whole = Span {
            end: field.span(self.built.source).end,
            ..error.span
        };
        error
            .with_help(format!("use `{name}`"))
            .with_fix(whole, name, true)
    }

    /// Adds what an undefined name may mean to its error.
    fn with_suggestion(&self, error: Diagnostic, written: &ast::Name, name: Name) -> Diagnostic {
        let text = written.text();
        let module = self
            .module_with(name)
            .filter(|_| text.starts_with(char::is_uppercase));
        let parent = written.token().parent_ancestors().nth(1);
        let is_called = parent.is_some_and(|node| node.kind() == SyntaxKind::CALL_EXPR);
        if let Some(module) = module {
            use_instead(
                error,
                &format!("{}.{text}", self.program.names.text(module)),
                false,
            )
        } else if let Some(own) = synonym(text, false) {
            use_instead(error, own, true)
        } else if let Some(help) = diagnostics::add_use(text) {
            error.with_help(help)
        } else if let Some(help) = hints::instead_of_function(text).filter(|_| is_called) {
            error.with_help(help)
        } else if let Some(resource) = hints::field_after(written)
            && text.contains('_')
            && nearest(text, self.visible_names()).is_none()
            && self.visible_names().any(|known| known == resource.text())
        {
            // Terraform puts the type first, as in `aws_vpc.net.id`.
            error.with_help(format!(
                "a resource has only its name: `{}`",
                resource.text()
            ))
        } else {
            suggest(error, text, self.visible_names(), "").or_help(match is_called {
                true => "declare it with `fn`",
                false => "declare it with `let` or `param`; a string needs quotes",
            })
        }
    }

    pub(super) fn undefined_type(&mut self, written: &ast::Name, name: Name) {
        if !self.is_newly_undefined(written, name) {
            return;
        }
        let (text, span) = (written.text(), written.span(self.built.source));
        let error = Diagnostic::error(codes::UNDEFINED, span, format!("undefined type `{text}`"));
        let declared = self
            .name_spans
            .iter()
            .zip(&self.kinds)
            .filter(|(_, kind)| {
                matches!(
                    kind,
                    SymbolKind::Type | SymbolKind::ResourceType | SymbolKind::Component
                )
            })
            .map(|((name, _), _)| self.program.names.text(*name));
        let built_in = BUILT_IN_TYPES.iter().copied();
        let help = match text.starts_with(char::is_uppercase) {
            true => format!("declare it: `type {text} = …`"),
            false => format!("built-in types: {}", listed(built_in.clone())),
        };
        self.report.push_with(|| match synonym(text, true) {
            Some(own) => use_instead(error, own, true),
            None if matches!(text, "none" | "null") => {
                error.with_help("the type of an optional value ends with `?`, such as `string?`")
            }
            None => suggest(error, text, built_in.chain(declared), "").or_help(help),
        });
    }
}

/// The name in Kit for a common name of other languages.
fn synonym(name: &str, is_type: bool) -> Option<&'static str> {
    let mut synonyms = SYNONYMS
        .iter()
        .filter(|(_, own)| BUILT_IN_TYPES.contains(own) == is_type);
    synonyms
        .find(|(other, _)| other.eq_ignore_ascii_case(name))
        .map(|(_, own)| *own)
}

/// Adds the right name as help and as a fix.
fn use_instead(error: Diagnostic, name: &str, is_safe: bool) -> Diagnostic {
    let span = error.span;
    error
        .with_help(format!("use `{name}`"))
        .with_fix(span, name, is_safe)
}
