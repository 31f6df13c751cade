//! Document outline.

use kit_lang::ast::{self, AstNode, Decl, FieldKey, Item};
use lsp_types::{DocumentSymbol, DocumentSymbolResponse, SymbolKind};

use crate::view::View;

pub(crate) fn of_document(view: &View) -> Option<DocumentSymbolResponse> {
    let file = view.file();
    let declarations = file.declarations().flat_map(|decl| {
        let groups = decl.conditional_groups();
        std::iter::once(decl).chain(groups)
    });
    let declarations = declarations.filter_map(|decl| declared(view, &decl));
    let values = file.values().filter_map(|field| of_field(view, &field));
    Some(DocumentSymbolResponse::Nested(
        declarations.chain(values).collect(),
    ))
}

fn declared(view: &View, decl: &Decl) -> Option<DocumentSymbol> {
    let (kind, inside): (SymbolKind, Vec<DocumentSymbol>) = match decl {
        Decl::Use(_) | Decl::Moved(_) | Decl::Require(_) | Decl::For(_) | Decl::If(_) => {
            return None;
        }
        Decl::Cluster(cluster) => {
            let fields = of_block(view, cluster.block());
            return Some(symbol(view, decl, "cluster", SymbolKind::NAMESPACE, fields));
        }
        Decl::Test(test) => {
            let name = test.name().and_then(|name| name.plain_text());
            let name = name.as_deref().unwrap_or("test");
            return Some(DocumentSymbol {
                detail: Some("test".to_owned()),
                ..symbol(view, decl, name, SymbolKind::EVENT, Vec::new())
            });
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
    let detail = view
        .use_at(name.span(view.source()).start)
        .and_then(|found| view.index()?.named(&found.symbol).ty);
    Some(DocumentSymbol {
        detail,
        ..named(view, decl, FieldKey::Name(name), kind, inside)
    })
}

fn of_extern(view: &View, items: impl Iterator<Item = ast::ExternItem>) -> Vec<DocumentSymbol> {
    items
        .filter_map(|item| match item {
            ast::ExternItem::Field(field) => {
                let name = FieldKey::Name(field.name()?);
                Some(named(view, &field, name, SymbolKind::FIELD, Vec::new()))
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
    let (keyword, block) = match item {
        Item::Field(field) => return of_field(view, field),
        Item::Member(member) => {
            let inside = of_block(view, member.block());
            return Some(named(
                view,
                member,
                member.id()?,
                SymbolKind::ENUM_MEMBER,
                inside,
            ));
        }
        Item::For(repeated) => ("for", repeated.block()),
        Item::If(conditional) => ("if", conditional.block()),
        Item::Require(_) => return None,
    };
    let inside = of_block(view, block);
    (!inside.is_empty()).then(|| symbol(view, item, keyword, SymbolKind::OPERATOR, inside))
}

fn of_field(view: &View, field: &ast::Field) -> Option<DocumentSymbol> {
    let inside = of_value(view, field.value());
    Some(named(view, field, field.key()?, SymbolKind::FIELD, inside))
}

/// The symbol of a node with a name. A name without quotes is what editors jump to.
fn named(
    view: &View,
    node: &impl AstNode,
    name: FieldKey,
    kind: SymbolKind,
    inside: Vec<DocumentSymbol>,
) -> DocumentSymbol {
    match name {
        FieldKey::Name(name) => DocumentSymbol {
            selection_range: view.range_of(name.token().text_range()),
            ..symbol(view, node, name.text(), kind, inside)
        },
        FieldKey::String(text) => symbol(view, node, &text.syntax().to_string(), kind, inside),
    }
}

fn symbol(
    view: &View,
    node: &impl AstNode,
    text: &str,
    kind: SymbolKind,
    inside: Vec<DocumentSymbol>,
) -> DocumentSymbol {
    let place = node.syntax().text_range();
    // Select only the first word, because editors jump to this range.
    let selected = node
        .syntax()
        .first_token()
        .map_or(place, |token| token.text_range());
    #[allow(deprecated, reason = "the struct still has the field")]
    DocumentSymbol {
        // Editors reject an empty name.
        name: if text.is_empty() {
            "?".to_owned()
        } else {
            text.to_owned()
        },
        detail: None,
        kind,
        tags: None,
        deprecated: None,
        range: view.range_of(place),
        selection_range: view.range_of(selected),
        children: (!inside.is_empty()).then_some(inside),
    }
}
