//! Modules of a program: the file of the cluster, and all files that it uses, directly or through others.

use std::collections::BTreeMap;
use std::rc::Rc;

use kit_lang::ast::{self, AstNode as _, UsePath};
use kit_lang::{SourceId, Span};

use crate::error_regions::{ErrorRegions, misplaced_text};
use crate::hir::{Module, NameUse, Program, Target, TextSpan};
use crate::report::Report;
use crate::resolve::{Used, resolve};
use crate::sources::Sources;
use crate::warnings::allowances_in;
use crate::{diagnostics, stdlib};

/// The maximum number of modules of a program, without the standard library.
pub const MAX_MODULES: usize = 256;

#[derive(Clone, Copy, PartialEq)]
enum Progress {
    /// Its modules are being read.
    Open,
    Resolved,
}

/// A file whose modules are being read.
struct OpenFile {
    module: u16,
    source: SourceId,
    file: ast::File,
    errors: ErrorRegions,
    uses: std::vec::IntoIter<ast::Use>,
    used: Vec<Used>,
}

/// A module in a `use` declaration.
struct UsedModule {
    /// None for an error that is reported.
    source: Option<SourceId>,
    name: String,
    is_std: bool,
    /// The place of the path.
    span: Span,
}

/// Reads a file and its modules into a program. The file gets the number 0.
pub(crate) fn read_into(mut program: Program, sources: &mut Sources, root: SourceId, report: &mut Report) -> Program {
    let mut known: BTreeMap<SourceId, (u16, Progress)> = BTreeMap::new();
    let mut open = vec![begin(&mut program, &mut known, sources, root, Rc::from(""), false, report)];
    while let Some(mut file) = open.pop() {
        let Some(declaration) = file.uses.next() else {
            record_modules(&program, &file);
            resolve(&mut program, report, &file.file, file.module, file.used, file.errors);
            known.insert(file.source, (file.module, Progress::Resolved));
            continue;
        };
        let used = match file.errors.touches(&declaration) {
            true => None,
            false => used_module(sources, &declaration, file.source, report),
        };
        let Some(UsedModule { source, name: stem, is_std, span }) = used else {
            open.push(file);
            continue;
        };
        let text_span = TextSpan { start: span.start, end: span.end };
        let name = match declaration.alias() {
            Some(alias) => Some(alias.text().to_owned()),
            None if source.is_none() || is_name(&stem) => Some(stem.clone()),
            None => {
                report.push(|_| diagnostics::invalid_module_name(span, &stem));
                None
            }
        };
        let Some(name) = name.map(|name| program.names.intern(&name)) else {
            open.push(file);
            continue;
        };
        let mut module = None;
        let mut next = None;
        match source.map(|source| (source, known.get(&source).copied())) {
            None => {}
            Some((_, Some((known, Progress::Resolved)))) => module = Some(known),
            Some((source, Some((_, Progress::Open)))) => {
                let text = |source: SourceId| sources.get(source).map_or("", |source| source.name.as_str());
                let users = open.iter().chain([&file]).map(|open| open.source);
                let mut cycle: Vec<&str> = users.skip_while(|user| *user != source).map(text).collect();
                cycle.push(text(source));
                report.push(|_| diagnostics::module_cycle(span, &cycle));
            }
            Some((_, None))
                if !is_std && program.modules.iter().filter(|module| !module.is_std).count() > MAX_MODULES =>
            {
                report.push(|_| diagnostics::too_many_modules(span, MAX_MODULES));
            }
            Some((source, None)) => {
                let begun = begin(&mut program, &mut known, sources, source, Rc::from(stem), is_std, report);
                if !is_std {
                    check_is_module(&begun, span, report);
                }
                module = Some(begun.module);
                next = Some(begun);
            }
        }
        file.used.push((name, module, text_span));
        open.push(file);
        open.extend(next);
    }
    program
}

/// Records the names of the modules of a file for editors.
fn record_modules(program: &Program, file: &OpenFile) {
    if !program.is_recording() {
        return;
    }
    for declaration in file.file.uses() {
        let Some(path) = declaration.path_span(file.source) else { continue };
        let used = file.used.iter().find(|(_, _, span)| (span.start, span.end) == (path.start, path.end));
        let Some((_, Some(module), _)) = used else { continue };
        let target = Target::Module(*module);
        match declaration.alias() {
            Some(alias) => {
                program.record_name(|| NameUse::new(path, target.clone()));
                program.record_name(|| NameUse::new(alias.span(file.source), target.clone()).declaring());
            }
            None => program.record_name(|| NameUse::new(path, target).declaring()),
        }
    }
}

/// Reports the file of a cluster that is used as a module.
fn check_is_module(used: &OpenFile, span: Span, report: &mut Report) {
    let mut declarations = used.file.declarations();
    let Some(cluster) = declarations.find(|one| matches!(one, ast::Decl::Cluster(_))) else { return };
    let cluster = cluster.span(used.source);
    report.push(|_| diagnostics::cluster_as_module(span, cluster));
}

/// Parses a file and adds an empty module for it.
fn begin(
    program: &mut Program,
    known: &mut BTreeMap<SourceId, (u16, Progress)>,
    sources: &mut Sources,
    source: SourceId,
    name: Rc<str>,
    is_std: bool,
    report: &mut Report,
) -> OpenFile {
    let parsed = sources.take_parsed(source);
    let text = sources.get(source).map_or("", |source| source.text.as_str());
    let found = parsed.diagnostics_in(text, source);
    let errors = ErrorRegions::new(&found, &parsed.syntax(), text);
    report.misplaced.extend(misplaced_text(&found, text));
    for error in found {
        match error.code {
            kit_lang::codes::MISPLACED => report.push(|_| error),
            _ => report.extend([error]),
        }
    }
    let module = u16::try_from(program.modules.len()).unwrap_or(u16::MAX);
    let mut empty = Module::empty(source, name, is_std);
    if !is_std {
        empty.allowances = allowances_in(text, &parsed);
        program.texts.insert(source, Rc::from(text));
    }
    program.modules.push(empty);
    known.insert(source, (module, Progress::Open));
    let file = parsed.file();
    let uses = file.uses().collect::<Vec<_>>().into_iter();
    OpenFile { module, source, file, errors, uses, used: Vec::new() }
}

fn used_module(
    sources: &mut Sources,
    declaration: &ast::Use,
    user: SourceId,
    report: &mut Report,
) -> Option<UsedModule> {
    let path = declaration.path_text()?;
    let span = declaration.path_span(user)?;
    let last = path.rsplit('/').next().unwrap_or(&path);
    if let Some(UsePath::Location(_)) = declaration.path() {
        let name = last.strip_suffix(".kit").unwrap_or(last).to_owned();
        let linked = sources.linked(user, &path);
        if linked.is_none() {
            report.push(|_| diagnostics::module_not_loaded(span, &path));
        }
        return Some(UsedModule { source: linked.flatten(), name, is_std: false, span });
    }
    if let Some(module) = stdlib::module(&path) {
        return Some(UsedModule {
            source: Some(sources.module(module)),
            name: module.name.to_owned(),
            is_std: true,
            span,
        });
    }
    let known = stdlib::MODULES.iter().map(|module| module.path);
    let nearest = stdlib::MODULES.iter().find(|module| module.name == last);
    let nearest = nearest.or_else(|| report.nearest(&path, known.clone()).and_then(stdlib::module));
    report.push(|names| diagnostics::unknown_module(names, span, &path, known));
    // The name is declared, so that its uses are not reported.
    let name = nearest.map_or(last, |module| module.name).to_owned();
    Some(UsedModule { source: None, name, is_std: true, span })
}

/// True if the stem of a file can be a name.
fn is_name(stem: &str) -> bool {
    stem.starts_with(|first: char| first.is_ascii_lowercase() || first == '_')
        && stem.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}
