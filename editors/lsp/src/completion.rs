//! Code completion.

mod context;
mod keywords;

use kit_compiler::{Completed, Field, SymbolKind};
use kit_lang::Span;
use kit_lang::ast::AstNode as _;
use lsp_types::{
    CompletionItem, CompletionItemKind, CompletionParams, CompletionResponse, CompletionTextEdit,
    Documentation, InsertTextFormat, MarkupContent, MarkupKind, TextEdit,
};

use crate::labels;
use crate::patched::{patched, word};
use crate::server::Reply;
use crate::state::State;
use crate::view::View;
use context::{Context, Wanted};

/// Maximum number of names for which documentation is looked up. Longer lists are shown without it.
const MAX_DOCUMENTED: usize = 300;

/// Sort order of completion items.
#[derive(Clone, Copy)]
enum Rank {
    /// Required fields and the allowed values of a string type.
    Required = 0,
    /// Names of the expected kind.
    Fitting = 1,
    /// Other names that are valid here.
    Possible = 2,
    Keyword = 3,
}

pub(crate) fn complete(state: &mut State, params: CompletionParams) -> Reply<CompletionResponse> {
    let (view, offset) = View::at(state, &params.text_document_position)?;
    if let Some(found) = context::in_text(&view, offset) {
        return Ok(found.map(|(range, texts)| {
            let items = texts.into_iter().map(|text| CompletionItem {
                label: text.clone(),
                kind: Some(CompletionItemKind::ENUM_MEMBER),
                filter_text: Some(text.clone()),
                text_edit: Some(TextEdit::new(range, text).into()),
                ..CompletionItem::default()
            });
            CompletionResponse::Array(items.collect())
        }));
    }
    let Some((patched, here)) = patched(state, &view, offset) else {
        return Ok(None);
    };
    let Some(context) = context::at(&patched, here) else {
        return Ok(None);
    };
    let (start, end) = word(view.text(), offset);
    let range = view.range(start, end);
    let mut list = List {
        view: &patched,
        range,
        snippets: state.snippets,
        wants_type: context.is_type || context.wanted == Wanted::Type,
        in_parameter_file: view.document.is_parameter_file() && !is_first_word(&view, start),
        items: Vec::new(),
    };
    list.fill(&context, here);
    Ok(Some(CompletionResponse::Array(list.items)))
}

/// Returns true for the first word of a file, unless its name says that it has parameters. That
/// word may still become a declaration.
fn is_first_word(view: &View, start: u32) -> bool {
    let path = view.document.path.as_deref();
    let mut values = view.file().values().map(|value| value.span(view.source()));
    !path.is_some_and(kit_loader::is_named_as_parameters) && values.all(|span| span.start == start)
}

struct List<'a> {
    view: &'a View,
    range: lsp_types::Range,
    snippets: bool,
    wants_type: bool,
    /// True if the document cannot have declarations.
    in_parameter_file: bool,
    items: Vec<CompletionItem>,
}

impl List<'_> {
    fn fill(&mut self, context: &Context, here: u32) {
        let Some(index) = self.view.index() else {
            return self.keywords(context.wanted);
        };
        let source = self.view.source();
        match context.wanted {
            Wanted::Module => {
                for module in kit_compiler::stdlib::MODULES {
                    let mut item =
                        self.item(module.path, CompletionItemKind::MODULE, Rank::Fitting, None);
                    item.documentation = first_paragraph(module.text).map(markdown);
                    self.items.push(item);
                }
            }
            Wanted::Access => {
                if let Some(path) = &context.metadata {
                    let path: Vec<&str> = path.iter().map(String::as_str).collect();
                    let found = index.metadata_below(source, &path);
                    self.names(found, Rank::Fitting);
                } else if let Some(module) = &context.module {
                    let found = index.names_in_module(source, module);
                    let fits = |name: &Completed| match context.is_type {
                        true => !matches!(name.kind, SymbolKind::Constant | SymbolKind::Function),
                        false => name.kind != SymbolKind::Role,
                    };
                    self.names(found.into_iter().filter(fits).collect(), Rank::Fitting);
                } else if let Some(base) = context.base {
                    for field in index.fields_of(base) {
                        self.read(&field);
                    }
                }
            }
            Wanted::Field | Wanted::Item => {
                for field in context
                    .fields
                    .iter()
                    .flatten()
                    .filter(|field| !field.is_given)
                {
                    self.give(field);
                }
                self.keywords(context.wanted);
            }
            Wanted::Value => {
                if let Some(place) = context.base {
                    for text in index.values_wanted(place) {
                        self.add(&text, CompletionItemKind::ENUM_MEMBER, Rank::Required);
                    }
                }
                for name in &context.variables {
                    self.add(name, CompletionItemKind::VARIABLE, Rank::Fitting);
                }
                let values = index.names_at(source, here).into_iter().filter(|name| {
                    !matches!(name.kind, SymbolKind::Type | SymbolKind::Role)
                        && (context.variables.is_empty()
                            || !context.in_function
                            || !name.kind.is_of_cluster())
                });
                self.names(values.collect(), Rank::Possible);
                if !self.view.document.is_parameter_file() {
                    self.add("meta", CompletionItemKind::KEYWORD, Rank::Keyword);
                }
                self.keywords(context.wanted);
            }
            Wanted::Type => {
                let types = index.names_at(source, here).into_iter().filter(|name| {
                    matches!(
                        name.kind,
                        SymbolKind::Type
                            | SymbolKind::ResourceType
                            | SymbolKind::Role
                            | SymbolKind::Component
                            | SymbolKind::Module
                    )
                });
                self.names(types.collect(), Rank::Fitting);
                self.keywords(context.wanted);
            }
            Wanted::Declaration => {
                let parameters = index.parameters_for(source);
                for parameter in parameters.iter().filter(|parameter| !parameter.is_given) {
                    self.give(parameter);
                }
                self.keywords(context.wanted);
            }
        }
    }

    fn keywords(&mut self, wanted: Wanted) {
        if self.in_parameter_file && wanted == Wanted::Declaration {
            return;
        }
        for (word, snippet) in keywords::of(wanted) {
            let mut item = self.item(word, CompletionItemKind::KEYWORD, Rank::Keyword, None);
            if self.snippets && !snippet.is_empty() {
                item.kind = Some(CompletionItemKind::SNIPPET);
                self.set_snippet(&mut item, snippet);
            }
            self.items.push(item);
        }
    }

    fn names(&mut self, names: Vec<Completed>, rank: Rank) {
        let is_documented = names.len() <= MAX_DOCUMENTED;
        for name in names {
            let mut item = self.item(
                &name.name,
                labels::completion(name.kind),
                rank,
                name.ty.clone(),
            );
            item.documentation = self.documentation(name.declared.filter(|_| is_documented));
            let is_described =
                matches!(name.kind, SymbolKind::ResourceType | SymbolKind::Component);
            if is_described && !self.wants_type && self.snippets {
                self.set_snippet(&mut item, &format!("{} {{ $0 }}", name.name));
            }
            if let Some(params) = name.params.filter(|_| self.snippets) {
                let places: Vec<String> = (1..)
                    .zip(&params)
                    .map(|(number, param)| format!("${{{number}:{param}}}"))
                    .collect();
                self.set_snippet(&mut item, &format!("{}({})", name.name, places.join(", ")));
            }
            self.items.push(item);
        }
    }

    /// Adds a field that can be read after a dot.
    fn read(&mut self, field: &Field) {
        let mut item = self.field_item(field, Rank::Fitting);
        if field.kind == SymbolKind::Method && self.snippets {
            self.set_snippet(&mut item, &format!("{}($0)", field.name));
        }
        self.items.push(item);
    }

    /// Adds a field that can be set in a record.
    fn give(&mut self, field: &Field) {
        let rank = if field.is_required {
            Rank::Required
        } else {
            Rank::Fitting
        };
        let mut item = self.field_item(field, rank);
        if self.snippets {
            self.set_snippet(&mut item, &format!("{} = $0", field.name));
        } else {
            item.text_edit = Some(self.edit(&format!("{} = ", field.name)));
        }
        self.items.push(item);
    }

    /// Adds an item that inserts its label.
    fn add(&mut self, label: &str, kind: CompletionItemKind, rank: Rank) {
        self.items.push(self.item(label, kind, rank, None));
    }

    fn field_item(&self, field: &Field, rank: Rank) -> CompletionItem {
        let kind = labels::completion(field.kind);
        CompletionItem {
            documentation: self.documentation(field.declared),
            ..self.item(&field.name, kind, rank, Some(field.ty.clone()))
        }
    }

    fn documentation(&self, declared: Option<Span>) -> Option<Documentation> {
        crate::hover::documentation_at(self.view, declared?).map(markdown)
    }

    fn item(
        &self,
        label: &str,
        kind: CompletionItemKind,
        rank: Rank,
        detail: Option<String>,
    ) -> CompletionItem {
        CompletionItem {
            label: label.to_owned(),
            kind: Some(kind),
            detail: detail.filter(|detail| detail != "?"),
            sort_text: Some(format!("{}{label}", rank as u8)),
            text_edit: Some(self.edit(label)),
            ..CompletionItem::default()
        }
    }

    fn edit(&self, text: &str) -> CompletionTextEdit {
        TextEdit::new(self.range, text.to_owned()).into()
    }

    /// Makes `item` insert a snippet.
    fn set_snippet(&self, item: &mut CompletionItem, snippet: &str) {
        item.insert_text_format = Some(InsertTextFormat::SNIPPET);
        item.text_edit = Some(self.edit(snippet));
    }
}

fn markdown(text: String) -> Documentation {
    Documentation::MarkupContent(MarkupContent {
        kind: MarkupKind::Markdown,
        value: text,
    })
}

/// The module documentation at the start of a file.
fn first_paragraph(text: &str) -> Option<String> {
    let lines = text
        .lines()
        .map_while(|line| line.strip_prefix("##"))
        .map(str::trim);
    let joined = lines.collect::<Vec<_>>().join("\n");
    (!joined.is_empty()).then_some(joined)
}
