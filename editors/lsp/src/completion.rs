//! Code completion.

mod context;
mod keywords;

use kit_compiler::{Completed, SymbolKind};
use kit_lang::ast::AstNode as _;
use lsp_types::{
    CompletionItem, CompletionItemKind, CompletionParams, CompletionResponse, CompletionTextEdit,
    Documentation, InsertTextFormat, MarkupContent, MarkupKind, TextEdit,
};

use crate::hover::documentation_at;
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
    let (patched, here) = patched(state, &view, offset);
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
    list.keywords(context.wanted);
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
            return;
        };
        let source = self.view.source();
        match context.wanted {
            Wanted::Module => {
                for module in kit_compiler::stdlib::MODULES {
                    let mut item =
                        self.item(module.path, CompletionItemKind::MODULE, Rank::Fitting);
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
                        true => !matches!(
                            name.kind,
                            SymbolKind::Let | SymbolKind::Fn | SymbolKind::Error
                        ),
                        false => name.kind != SymbolKind::Role,
                    };
                    self.names(found.into_iter().filter(fits).collect(), Rank::Fitting);
                } else if let Some(base) = context.base {
                    self.names(index.fields_of(base), Rank::Fitting);
                }
            }
            Wanted::Field | Wanted::Item => self.fields(&context.fields),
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
            }
            Wanted::Declaration => {
                let parameters = index.parameters_for(source);
                self.fields(&context::not_given(parameters, &self.view.root()));
            }
        }
    }

    fn keywords(&mut self, wanted: Wanted) {
        if self.in_parameter_file && wanted == Wanted::Declaration {
            return;
        }
        for (word, snippet) in keywords::of(wanted) {
            let mut item = self.item(word, CompletionItemKind::KEYWORD, Rank::Keyword);
            if self.snippets && !snippet.is_empty() {
                item.kind = Some(CompletionItemKind::SNIPPET);
                self.set_snippet(&mut item, snippet);
            }
            self.items.push(item);
        }
    }

    /// Adds names that can be read or called.
    fn names(&mut self, names: Vec<Completed>, rank: Rank) {
        let is_documented = names.len() <= MAX_DOCUMENTED;
        for name in names {
            let mut item = self.name_item(&name, rank, is_documented);
            let suffix = match (name.kind, &name.params) {
                (_, Some(params)) => {
                    let places: Vec<String> = (1..)
                        .zip(params)
                        .map(|(number, param)| format!("${{{number}:{param}}}"))
                        .collect();
                    format!("({})", places.join(", "))
                }
                (SymbolKind::Method, _) => "($0)".to_owned(),
                (SymbolKind::ResourceType | SymbolKind::Component, _) if !self.wants_type => {
                    " { $0 }".to_owned()
                }
                _ => String::new(),
            };
            if self.snippets && !suffix.is_empty() {
                self.set_snippet(&mut item, &format!("{}{suffix}", name.name));
            }
            self.items.push(item);
        }
    }

    /// Adds fields that can be set.
    fn fields(&mut self, fields: &[Completed]) {
        for field in fields {
            let rank = if field.is_required {
                Rank::Required
            } else {
                Rank::Fitting
            };
            let mut item = self.name_item(field, rank, true);
            if self.snippets {
                self.set_snippet(&mut item, &format!("{} = $0", field.name));
            } else {
                item.text_edit = Some(self.edit(&format!("{} = ", field.name)));
            }
            self.items.push(item);
        }
    }

    /// Adds an item that inserts its label.
    fn add(&mut self, label: &str, kind: CompletionItemKind, rank: Rank) {
        self.items.push(self.item(label, kind, rank));
    }

    fn name_item(&self, name: &Completed, rank: Rank, is_documented: bool) -> CompletionItem {
        let declared = name.declared.filter(|_| is_documented);
        let documentation = declared.and_then(|declared| documentation_at(self.view, declared));
        CompletionItem {
            detail: name.ty.clone().filter(|ty| ty != "?"),
            documentation: documentation.map(markdown),
            ..self.item(&name.name, labels::completion(name.kind), rank)
        }
    }

    fn item(&self, label: &str, kind: CompletionItemKind, rank: Rank) -> CompletionItem {
        CompletionItem {
            label: label.to_owned(),
            kind: Some(kind),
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
