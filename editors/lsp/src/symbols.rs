//! Document outline and workspace symbols.

use kit_lang::ast::{self, AstNode, Decl, FieldKey, Item};
use lsp_types::{
    DocumentSymbol, DocumentSymbolParams, DocumentSymbolResponse, Location, SymbolInformation,
    SymbolKind, WorkspaceSymbolParams,
};

use crate::labels;
use crate::server::RequestError;
use crate::state::State;
use crate::view::View;
use crate::workspace::programs;

/// Maximum number of workspace symbols in one response.
const MAX_SYMBOLS: usize = 500;

pub(crate) fn of_document(
    state: &mut State,
    params: DocumentSymbolParams,
) -> Result<Option<DocumentSymbolResponse>, RequestError> {
    let view = View::new(state, &params.text_document.uri)?;
    let all: Vec<DocumentSymbol> = view
        .file()
        .declarations()
        .filter_map(|decl| declared(&view, &decl))
        .collect();
    let values = view
        .file()
        .values()
        .filter_map(|field| of_field(&view, &field));
    Ok(Some(DocumentSymbolResponse::Nested(
        all.into_iter().chain(values).collect(),
    )))
}

pub(crate) fn of_workspace(
    state: &mut State,
    params: WorkspaceSymbolParams,
) -> Result<Option<lsp_types::WorkspaceSymbolResponse>, RequestError> {
    let encoding = state.encoding;
    let wanted = params.query.to_lowercase();
    let mut all = Vec::new();
    for program in programs(state) {
        let Some(index) = &program.index else {
            continue;
        };
        let source = program.subject;
        let Some(url) = program.urls.get(&source) else {
            continue;
        };
        for name in program.uses().iter().filter(|name| name.declares) {
            let (kind, _) = index.kind(&name.symbol);
            if matches!(
                kind,
                kit_compiler::SymbolKind::Variable
                    | kit_compiler::SymbolKind::Field
                    | kit_compiler::SymbolKind::Module
            ) {
                continue;
            }
            let text = program.sources.text(source);
            let written = text
                .get(name.span.start as usize..name.span.end as usize)
                .unwrap_or_default();
            if !is_subsequence(&wanted, &written.to_lowercase()) || all.len() >= MAX_SYMBOLS {
                continue;
            }
            let named = index.named(&name.symbol);
            let path = named
                .path
                .strip_suffix(written)
                .unwrap_or_default()
                .trim_end_matches('.');
            #[allow(deprecated, reason = "the struct still has the field")]
            all.push(SymbolInformation {
                name: written.to_owned(),
                kind: labels::symbol(named.kind),
                tags: None,
                deprecated: None,
                location: Location {
                    uri: url.clone(),
                    range: program.range(name.span, encoding),
                },
                container_name: (!path.is_empty()).then(|| path.to_owned()),
            });
        }
    }
    Ok(Some(lsp_types::WorkspaceSymbolResponse::Flat(all)))
}

/// Returns true if `text` contains the letters of `wanted` in order.
fn is_subsequence(wanted: &str, text: &str) -> bool {
    let mut letters = text.chars();
    wanted
        .chars()
        .all(|wanted| letters.any(|letter| letter == wanted))
}

fn declared(view: &View, decl: &Decl) -> Option<DocumentSymbol> {
    let (kind, inside): (SymbolKind, Vec<DocumentSymbol>) = match decl {
        Decl::Use(_) | Decl::Require(_) | Decl::For(_) | Decl::If(_) => return None,
        Decl::Cluster(cluster) => {
            let fields = of_block(view, cluster.block());
            return Some(symbol(
                view,
                decl.syntax(),
                None,
                "cluster",
                SymbolKind::NAMESPACE,
                None,
                fields,
            ));
        }
        Decl::Test(test) => {
            let name = test
                .name()
                .and_then(|name| name.plain_text())
                .unwrap_or_else(|| "test".to_owned());
            return Some(symbol(
                view,
                decl.syntax(),
                None,
                &name,
                SymbolKind::EVENT,
                Some("test".to_owned()),
                Vec::new(),
            ));
        }
        Decl::Param(_) => (SymbolKind::VARIABLE, Vec::new()),
        Decl::Let(one) => (SymbolKind::CONSTANT, of_value(view, one.value())),
        Decl::Type(_) => (SymbolKind::STRUCT, Vec::new()),
        Decl::Fn(_) => (SymbolKind::FUNCTION, Vec::new()),
        Decl::Resource(one) => (SymbolKind::OBJECT, of_value(view, one.value())),
        Decl::Group(group) => (SymbolKind::ARRAY, of_block(view, group.block())),
        Decl::Component(component) => (
            SymbolKind::CLASS,
            component
                .declarations()
                .filter_map(|inner| declared(view, &inner))
                .collect(),
        ),
        Decl::Metadata(_) => (SymbolKind::NAMESPACE, Vec::new()),
        Decl::Output(_) => (SymbolKind::CONSTANT, Vec::new()),
        Decl::ExternResource(one) => (SymbolKind::CLASS, of_extern(view, one.items())),
        Decl::ExternRole(one) => (SymbolKind::INTERFACE, of_extern(view, one.items())),
    };
    let name = decl.name()?;
    let detail = view.index().and_then(|index| {
        let offset = u32::from(name.token().text_range().start());
        let found = index.use_at(view.source(), offset)?;
        index.named(&found.symbol).ty
    });
    Some(symbol(
        view,
        decl.syntax(),
        Some(&name),
        name.text(),
        kind,
        detail,
        inside,
    ))
}

fn of_extern(view: &View, items: impl Iterator<Item = ast::ExternItem>) -> Vec<DocumentSymbol> {
    items
        .filter_map(|item| match item {
            ast::ExternItem::Field(field) => {
                let name = field.name()?;
                Some(symbol(
                    view,
                    field.syntax(),
                    Some(&name),
                    name.text(),
                    SymbolKind::FIELD,
                    None,
                    Vec::new(),
                ))
            }
            _ => None,
        })
        .collect()
}

fn of_value(view: &View, value: Option<ast::Expr>) -> Vec<DocumentSymbol> {
    match value {
        Some(ast::Expr::Construct(value)) => of_block(view, value.block()),
        Some(ast::Expr::Record(value)) => of_block(view, value.block()),
        _ => Vec::new(),
    }
}

fn of_block(view: &View, block: Option<ast::Block>) -> Vec<DocumentSymbol> {
    let Some(block) = block else {
        return Vec::new();
    };
    block
        .items()
        .filter_map(|item| of_item(view, &item))
        .collect()
}

fn of_item(view: &View, item: &Item) -> Option<DocumentSymbol> {
    match item {
        Item::Field(field) => of_field(view, field),
        Item::Member(member) => {
            let (written, name) = key(member.id()?);
            let inside = of_block(view, member.block());
            Some(symbol(
                view,
                member.syntax(),
                name.as_ref(),
                &written,
                SymbolKind::ENUM_MEMBER,
                None,
                inside,
            ))
        }
        Item::For(repeated) => {
            let inside = of_block(view, repeated.block());
            (!inside.is_empty()).then(|| {
                symbol(
                    view,
                    repeated.syntax(),
                    None,
                    "for",
                    SymbolKind::OPERATOR,
                    None,
                    inside,
                )
            })
        }
        Item::If(conditional) => {
            let inside = of_block(view, conditional.block());
            (!inside.is_empty()).then(|| {
                symbol(
                    view,
                    conditional.syntax(),
                    None,
                    "if",
                    SymbolKind::OPERATOR,
                    None,
                    inside,
                )
            })
        }
        Item::Require(_) => None,
    }
}

fn of_field(view: &View, field: &ast::Field) -> Option<DocumentSymbol> {
    let (written, name) = key(field.key()?);
    let inside = of_value(view, field.value());
    Some(symbol(
        view,
        field.syntax(),
        name.as_ref(),
        &written,
        SymbolKind::FIELD,
        None,
        inside,
    ))
}

fn key(key: FieldKey) -> (String, Option<ast::Name>) {
    match key {
        FieldKey::Name(name) => (name.text().to_owned(), Some(name)),
        FieldKey::String(text) => (text.syntax().text().to_string(), None),
    }
}

fn symbol(
    view: &View,
    node: &kit_lang::SyntaxNode,
    name: Option<&ast::Name>,
    text: &str,
    kind: SymbolKind,
    detail: Option<String>,
    inside: Vec<DocumentSymbol>,
) -> DocumentSymbol {
    let range = view.range_of(node);
    let selection_range = match name {
        Some(name) => {
            let place = name.token().text_range();
            view.range(place.start().into(), place.end().into())
        }
        // Select only the first word, because editors jump to this range.
        None => {
            let start = u32::from(node.text_range().start());
            let first = node
                .first_token()
                .map_or(0, |token| u32::from(token.text_range().len()));
            view.range(start, start + first)
        }
    };
    #[allow(deprecated, reason = "the struct still has the field")]
    DocumentSymbol {
        // Editors reject an empty name.
        name: if text.is_empty() {
            "?".to_owned()
        } else {
            text.to_owned()
        },
        detail,
        kind,
        tags: None,
        deprecated: None,
        range,
        selection_range,
        children: (!inside.is_empty()).then_some(inside),
    }
}
