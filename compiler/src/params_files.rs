//! Parameter files in the Kit language: lines such as `size = 6`, whose values are constants.
//!
//! The values of secrets must not occur in diagnostics. A syntax error can move the rest of a
//! secret into the next line, so the text after such an error is handled like a secret.

use std::collections::BTreeMap;

use kit_lang::ast::{self, AstNode as _};
use kit_lang::{Diagnostic, SourceId, Span, to_u32};

use crate::error_regions::ErrorRegions;
use crate::hir::{DefKind, DefRef, ExprId, ParamsFile, Program, Target, TextSpan, Ty};
use crate::inputs::{InputSource, Inputs, ParamValue};
use crate::names::words_of;
use crate::places::Places;
use crate::report::Report;
use crate::resolve::resolve_values;
use crate::sources::Sources;
use crate::{codes, diagnostics};

impl Inputs {
    /// Adds a parameter file in the Kit language. `private`: only its owner can read it, so it may
    /// have secrets. Errors are reported when the file of the cluster is compiled, because that
    /// declares which parameters are secret.
    pub fn params_in_kit(&mut self, sources: &mut Sources, source: SourceId, private: bool) {
        let parsed = sources.parse(source);
        for item in items(&parsed, source) {
            let value = if item.value.is_some() {
                ParamValue::InParamsFile
            } else {
                ParamValue::Unparsed
            };
            let places = Places::at(item.value.unwrap_or(item.span));
            // Of duplicates in a file, the first one counts.
            if self
                .params
                .get(&item.name)
                .is_none_or(|known| known.name.source != source)
            {
                self.param(
                    &item.name,
                    item.name_span,
                    value,
                    places,
                    InputSource::File { private },
                );
            }
        }
        if !self.files.contains(&source) {
            self.files.push(source);
        }
    }
}

/// A line of a parameter file.
struct Item {
    /// The name of the parameter, or an empty string.
    name: String,
    name_span: Span,
    span: Span,
    /// The place of the value. None for a syntax error or a declaration.
    value: Option<Span>,
    /// The keyword of a declaration, which is not allowed.
    keyword: Option<(String, Span)>,
}

impl Item {
    /// True if no diagnostic may show its value.
    fn is_hidden(&self, program: &Program) -> bool {
        program.may_be_secret(&self.name) || program.is_private(self.span.source, &self.name)
    }

    /// True if an error in the item may be in a later line: a string that is not closed contains
    /// the lines after it.
    fn has_lines_until(&self, error: &Diagnostic, text: &str) -> bool {
        let start = self.name_span.start as usize;
        let until = |end: u32| text.get(start..end as usize).unwrap_or_default();
        until(self.span.end).trim_end().contains('\n') || until(error.span.start).contains('\n')
    }
}

fn items(parsed: &kit_lang::Parse, source: SourceId) -> Vec<Item> {
    let text = parsed.syntax().text().to_string();
    let mut all = Vec::new();
    let cluster_use = parsed.file().cluster_use();
    for node in parsed.syntax().children() {
        if cluster_use.as_ref().is_some_and(|it| *it.syntax() == node) {
            continue;
        }
        let span = Span::new(source, node.text_range());
        let written = text.get(span.bytes()).unwrap_or_default();
        let start = span.start + to_u32(written.len() - written.trim_start().len());
        let first_word = words_of(written).next().unwrap_or_default();
        let place = |length: usize| TextSpan::at(start, length).in_source(source);
        let field = ast::Field::cast(node.clone());
        let begins_line = text
            .get(..start as usize)
            .is_none_or(|before| before.is_empty() || before.ends_with('\n'));
        let (name, name_span, keyword) = match (&field, ast::Decl::cast(node)) {
            (Some(field), _) => {
                let Some(name) = field.key().and_then(|key| key.plain_text()) else {
                    continue;
                };
                let span = place(name.len());
                (name, span, None)
            }
            (None, Some(declaration)) => {
                let keyword = place(first_word.len());
                let name = declaration
                    .name()
                    .map_or_else(String::new, |name| name.text().to_owned());
                (name, keyword, Some((first_word.to_owned(), keyword)))
            }
            // Unexpected text after an item belongs to the item.
            (None, None) if !begins_line => continue,
            (None, None) => (first_word.to_owned(), place(first_word.len()), None),
        };
        let value = field
            .and_then(|field| field.value())
            .map(|value| value.span(source));
        all.push(Item {
            name,
            name_span,
            span,
            value,
            keyword,
        });
    }
    all
}

/// Adds the parameter files to the program, and hides their secrets in the text of diagnostics.
pub(crate) fn read(
    program: &mut Program,
    sources: &mut Sources,
    inputs: &Inputs,
    report: &mut Report,
) {
    for source in &inputs.files {
        let parsed = sources.parse(*source);
        let errors = parsed.diagnostics(*source);
        let regions = ErrorRegions::new(&errors, &parsed.syntax(), &parsed.syntax().to_string());
        let items = items(&parsed, *source);
        let text = sources.text(*source);
        check_items(&items, report);
        record_names(program, &parsed.file(), *source);
        let hidden_from = report_syntax_errors(program, &items, errors, text, report);
        let mut found = Report::default();
        resolve_values(
            program,
            &mut found,
            &parsed.file(),
            *source,
            regions,
            hidden_from,
        );
        let mut found = found.into_sorted();
        for item in items.iter().filter(|item| item.is_hidden(program)) {
            let secret = item.value.unwrap_or(item.span);
            let is_inside =
                |one: &Diagnostic| secret.start <= one.span.start && one.span.end <= secret.end;
            let (inside, others): (Vec<_>, Vec<_>) = found.into_iter().partition(is_inside);
            found = others;
            found.extend(diagnostics::without_values(inside));
        }
        report.extend(found);
        let rest = hidden_from.map(|start| Span::from_bytes(*source, start as usize..text.len()));
        let secrets = items.iter().filter(|item| item.is_hidden(program));
        let values = secrets.map(|item| {
            item.value.unwrap_or(Span {
                start: item.name_span.end,
                ..item.span
            })
        });
        sources.hide_each(values.chain(rest));
    }
}

/// Records the names of the parameters for editors.
fn record_names(program: &Program, file: &ast::File, source: SourceId) {
    for key in file.values().filter_map(|field| field.key()) {
        if let Some((param, _)) = key.plain_text().and_then(|name| program.param_named(&name)) {
            program.record_use(key.span(source), Target::Def(param));
        }
    }
}

/// Reports declarations and duplicates.
fn check_items(items: &[Item], report: &mut Report) {
    let mut seen: BTreeMap<&str, Span> = BTreeMap::new();
    for item in items {
        if let Some((keyword, span)) = &item.keyword {
            let name = if item.name.is_empty() {
                "name"
            } else {
                &item.name
            };
            let message = format!("`{keyword}` is not allowed in a parameter file");
            report.push(
                Diagnostic::error(codes::IN_PARAMS_FILE, *span, message)
                    .with_help(format!("use `{name} = …`")),
            );
        } else if item.value.is_some() {
            match seen.get(item.name.as_str()) {
                Some(first) => {
                    report.push(diagnostics::field_twice(item.name_span, *first, &item.name))
                }
                None => drop(seen.insert(&item.name, item.name_span)),
            }
        }
    }
}

/// Reports syntax errors. Those that may contain a part of a secret are reported without their
/// details. Returns the position after which the text may belong to a secret.
fn report_syntax_errors(
    program: &Program,
    items: &[Item],
    errors: Vec<Diagnostic>,
    text: &str,
    report: &mut Report,
) -> Option<u32> {
    let mut hidden_from: Option<u32> = None;
    for error in errors {
        let at = error.span.start;
        let line = text
            .get(..at as usize)
            .and_then(|before| before.rfind('\n'))
            .map_or(0, |newline| newline + 1);
        // Declarations are reported already.
        let is_in_declaration = |item: &Item| {
            item.keyword.is_some()
                && item.span.start <= at
                && (item.span.start as usize >= line || at <= item.span.end)
        };
        if items.iter().any(is_in_declaration) {
            continue;
        }
        let owner = items.iter().rfind(|item| item.span.start <= at);
        let is_public = owner
            .is_some_and(|item| !item.is_hidden(program) && !item.has_lines_until(&error, text));
        if hidden_from.is_none() && is_public {
            report.extend([error]);
            continue;
        }
        hidden_from.get_or_insert(owner.map_or(0, |item| item.span.start));
        let title = error.code.info().map_or("invalid value", |info| info.title);
        report.extend([Diagnostic::error(error.code, error.span, title)]);
    }
    hidden_from
}

impl Program {
    /// True if the value of a parameter is secret, or if there is no such parameter: it may be a
    /// misspelt secret.
    pub(crate) fn may_be_secret(&self, name: &str) -> bool {
        self.param_named(name)
            .is_none_or(|(_, ty)| self.holds_secret(ty))
    }

    /// The parameter of the first file with this name, and its type.
    pub(crate) fn param_named(&self, name: &str) -> Option<(DefRef, &Ty)> {
        self.defs(0).find_map(|(param, def)| match &def.kind {
            DefKind::Param { ty, .. } if self.names.text(def.name) == name => Some((param, ty)),
            _ => None,
        })
    }

    /// True if a syntax error in a parameter file may have made a place part of a secret.
    pub(crate) fn may_be_in_secret(&self, span: Span) -> bool {
        let is_hidden = |file: &ParamsFile| file.hidden_from.is_some_and(|from| from <= span.start);
        self.params_files
            .iter()
            .any(|file| self.module(file.module).source == span.source && is_hidden(file))
    }

    /// The value of a parameter in a parameter file.
    pub(crate) fn value_in_params_file(
        &self,
        source: SourceId,
        name: &str,
    ) -> Option<(u16, ExprId)> {
        let file = self
            .params_files
            .iter()
            .find(|file| self.module(file.module).source == source)?;
        let (_, value) = file
            .values
            .iter()
            .find(|(known, _)| self.names.text(*known) == name)?;
        Some((file.module, *value))
    }
}
