//! Reads a file and the modules that it uses, and resolves their names.

use std::collections::BTreeMap;
use std::rc::Rc;

use itertools::Itertools as _;
use kit_lang::ast::{self, AstNode as _, UsePath};
use kit_lang::{Code, Diagnostic, SourceId, Span};

use crate::error_regions::{ErrorRegions, misplaced_text};
use crate::hir::{Module, Program, Target, TextSpan};
use crate::names::is_word_char;
use crate::report::{Report, nearest, suggest};
use crate::resolve::{Used, resolve};
use crate::sources::Sources;
use crate::suggested::FileCommand;
use crate::warnings::allowances_in;
use crate::{any, codes, stdlib};

/// The maximum number of modules of a program, without the standard library. It also limits the
/// recursion of the reader.
pub const MAX_MODULES: usize = 256;

/// Adds files to a program.
pub(crate) struct ModuleReader<'a> {
    pub(crate) program: &'a mut Program,
    pub(crate) sources: &'a mut Sources,
    pub(crate) report: &'a mut Report,
    /// The module of each file that is resolved.
    pub(crate) resolved: BTreeMap<SourceId, u16>,
    /// The files whose modules are being read, each used by the one before it.
    pub(crate) open: Vec<SourceId>,
}

impl ModuleReader<'_> {
    /// Adds a file and the modules that it uses. Returns the module of the file.
    pub(crate) fn read(&mut self, source: SourceId, name: &str, is_std: bool) -> u16 {
        let module = self.program.next_module();
        let (file, errors) = self.parse(source, name, is_std);
        self.open.push(source);
        let mut used = Vec::new();
        for declaration in file
            .uses()
            .filter(|declaration| !errors.touches(declaration))
        {
            used.extend(self.used(&declaration, source));
        }
        self.open.pop();
        resolve(self.program, self.report, &file, module, used, errors);
        self.resolved.insert(source, module);
        module
    }

    /// Parses a file and adds an empty module for it.
    fn parse(&mut self, source: SourceId, name: &str, is_std: bool) -> (ast::File, ErrorRegions) {
        let parsed = self.sources.take_parsed(source);
        let text = self.sources.text(source);
        let found = parsed.diagnostics(source);
        let errors = ErrorRegions::new(&found, &parsed.syntax(), text);
        self.report.misplaced.extend(misplaced_text(&found, text));
        for error in found {
            match error.code {
                kit_lang::codes::MISPLACED => self.report.push(error),
                _ => self.report.extend([error]),
            }
        }
        if is_std && name == any::MODULE {
            self.program.any = Some(self.program.next_module());
        }
        let mut empty = Module::empty(source, name.into(), is_std);
        if !is_std {
            empty.allowances = allowances_in(text, &parsed);
            self.program.texts.insert(source, Rc::from(text));
        }
        self.program.modules.push(empty);
        (parsed.file(), errors)
    }

    /// Reads the module of a `use` declaration in the file `user`.
    fn used(&mut self, declaration: &ast::Use, user: SourceId) -> Option<Used> {
        let (path, span) = (declaration.path_text()?, declaration.path_span(user)?);
        let is_std = !matches!(declaration.path(), Some(UsePath::Location(_)));
        let (source, stem) = match is_std {
            true => self.find_standard(&path, span),
            false => self.find_file(user, &path, span),
        };
        let alias = declaration.alias();
        if alias.is_none() && source.is_some() && !is_name(stem) {
            let message = format!("`{stem}` is not a valid name of a module");
            return self.fail(
                codes::MODULE_NAME,
                span,
                message,
                "add a name: `use \"…\" as name`",
            );
        }
        let name = self
            .program
            .names
            .intern(alias.as_ref().map_or(stem, |alias| alias.text()));
        let module = source.and_then(|source| self.module(source, stem, is_std, span));
        if let Some(target) = module.map(Target::Module) {
            self.program.record_use(span, target.clone());
            self.program
                .record_declaration(alias.map_or(span, |alias| alias.span(user)), target);
        }
        Some((
            name,
            module,
            TextSpan {
                start: span.start,
                end: span.end,
            },
        ))
    }

    /// Returns the text of `use "path"`, unless it has a reported error, and the name of its file.
    fn find_file<'p>(
        &mut self,
        user: SourceId,
        path: &'p str,
        span: Span,
    ) -> (Option<SourceId>, &'p str) {
        let source = self.sources.linked(user, path).unwrap_or_else(|| {
            let message = format!("the module \"{path}\" is not loaded");
            let help = &format!(
                "use `{}`, which reads modules from files and URLs",
                FileCommand::Check
            );
            self.fail(codes::UNSUPPORTED, span, message, help)
        });
        let last = path.rsplit('/').next().unwrap_or(path);
        (source, last.strip_suffix(".kit").unwrap_or(last))
    }

    /// Like [`Self::find_file`], for a module of the standard library.
    fn find_standard<'p>(&mut self, path: &'p str, span: Span) -> (Option<SourceId>, &'p str) {
        if let Some(module) = stdlib::module(path) {
            return (Some(self.sources.module(module)), module.name);
        }
        let known = stdlib::MODULES.iter().map(|module| module.path);
        let error = Diagnostic::error(
            codes::UNKNOWN_MODULE,
            span,
            format!("unknown module `{path}`"),
        );
        self.report
            .push(match path.starts_with('.') || path.ends_with(".kit") {
                true => {
                    error.with_help(format!("the path of a file needs quotes: `use \"{path}\"`"))
                }
                false => suggest(error, path, known.clone(), "modules"),
            });
        // The name that is probably meant is declared, so that its uses are not reported.
        let meant = nearest(path, known).map_or(path, |(meant, _)| meant);
        (None, meant.rsplit('/').next().unwrap_or(meant))
    }

    /// Returns the module of a text that is used at `span`, and reads it at its first use.
    fn module(&mut self, source: SourceId, name: &str, is_std: bool, span: Span) -> Option<u16> {
        if let Some(begins) = self.open.iter().position(|open| *open == source) {
            let cycle = self.open[begins..].iter().chain([&source]);
            let cycle = cycle.map(|source| self.sources.name(*source)).join(" -> ");
            let message = format!("modules use each other: {cycle}");
            let help = "move the common declarations to another module";
            return self.fail(codes::MODULE_CYCLE, span, message, help);
        }
        if let Some(known) = self.resolved.get(&source) {
            return Some(*known);
        }
        let is_counted = |module: &&Module| !module.is_std && !module.is_test;
        if !is_std && self.program.modules.iter().filter(is_counted).count() > MAX_MODULES {
            self.report.error(
                codes::TOO_MUCH,
                span,
                format!("more than {MAX_MODULES} modules"),
            );
            return None;
        }
        self.check_is_module(source, span);
        Some(self.read(source, name, is_std))
    }

    /// Reports the file of a cluster that is used as a module.
    fn check_is_module(&mut self, source: SourceId, span: Span) {
        let mut declarations = self.sources.parse(source).file().declarations();
        if let Some(cluster) = declarations.find(|one| matches!(one, ast::Decl::Cluster(_))) {
            let message = "a file with a `cluster` block cannot be used as a module";
            self.report.push(
                Diagnostic::error(codes::IN_MODULE, span, message)
                    .with_label(cluster.span(source), "`cluster` block")
                    .with_help("move the common declarations to another file"),
            );
        }
    }

    fn fail<T>(&mut self, code: Code, span: Span, message: String, help: &str) -> Option<T> {
        self.report
            .push(Diagnostic::error(code, span, message).with_help(help));
        None
    }
}

/// True if the stem of a file can be a name.
fn is_name(stem: &str) -> bool {
    stem.starts_with(|first: char| first.is_ascii_lowercase() || first == '_')
        && stem.chars().all(is_word_char)
}
