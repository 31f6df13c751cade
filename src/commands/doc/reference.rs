//! Reference of a file, from its declarations and `##` comments.

use itertools::Itertools as _;
use kit_lang::ast::{self, AstNode, Decl, ExternItem};

/// Reference of a file.
#[derive(Debug)]
pub(super) struct Module {
    /// Path of the file.
    pub(super) path: String,
    /// `##` comment at the top of the file.
    pub(super) doc: String,
    /// Declarations, by kind and in the order of the file.
    pub(super) entries: Vec<Entry>,
}

/// A declaration.
#[derive(Debug)]
pub(super) struct Entry {
    /// One of `KINDS`.
    pub(super) kind: &'static str,
    pub(super) name: String,
    /// The declaration in one line.
    pub(super) signature: String,
    pub(super) doc: String,
    pub(super) fields: Vec<Field>,
    pub(super) requires: Vec<Require>,
}

/// A field, a parameter or output of a component, or a data source.
#[derive(Debug)]
pub(super) struct Field {
    pub(super) name: String,
    pub(super) ty: String,
    pub(super) default: Option<String>,
    /// Special property, in one word.
    pub(super) mark: Option<&'static str>,
    pub(super) doc: String,
}

/// A condition with its error message.
#[derive(Debug)]
pub(super) struct Require {
    pub(super) condition: String,
    pub(super) message: String,
}

/// Kinds of entries with their headings, in the order of the page.
pub(super) const KINDS: [(&str, &str); 11] = [
    ("parameter", "Parameters"),
    ("output", "Outputs"),
    ("resource type", "Resource types"),
    ("role", "Roles"),
    ("component", "Components"),
    ("type", "Types"),
    ("function", "Functions"),
    ("metadata", "Data sources"),
    ("constant", "Constants"),
    ("resource", "Resources"),
    ("group", "Groups"),
];

impl Module {
    /// Reads a file. Names that begin with `_` are private and left out.
    pub(super) fn of(path: &str, file: &ast::File) -> Module {
        let mut entries: Vec<Entry> = file.declarations().filter_map(|one| entry(&one)).collect();
        entries.retain(|entry| !entry.name.starts_with('_'));
        entries.sort_by_key(|entry| KINDS.iter().position(|(kind, _)| *kind == entry.kind));
        Module {
            path: path.to_owned(),
            doc: file.documentation().unwrap_or_default(),
            entries,
        }
    }
}

fn entry(declaration: &Decl) -> Option<Entry> {
    let name = declaration.name()?.text().to_owned();
    let (mut fields, mut requires) = (Vec::new(), Vec::new());
    let (kind, signature) = match declaration {
        Decl::Param(param) => {
            requires.extend(param.refinement().map(refinement));
            (
                "parameter",
                format!(
                    "param {name}{}{}",
                    typed(param.ty()),
                    valued(param.default())
                ),
            )
        }
        Decl::Output(output) => (
            "output",
            format!(
                "output {name}{}{}",
                typed(output.ty()),
                valued(output.value())
            ),
        ),
        Decl::Let(one) => (
            "constant",
            format!("let {name}{}{}", typed(one.ty()), short(one.value())),
        ),
        Decl::Type(one) => {
            requires.extend(one.refinement().map(refinement));
            ("type", type_signature(&name, one.ty(), &mut fields))
        }
        Decl::Fn(function) => {
            let arguments = arguments(function.params());
            (
                "function",
                format!("fn {name}({arguments}){}", typed(function.result())),
            )
        }
        Decl::Resource(resource) => (
            "resource",
            format!("resource {name}{}", short(resource.value())),
        ),
        Decl::Group(group) => ("group", format!("group {name}{}", typed(group.role()))),
        Decl::Component(component) => {
            for inner in component.declarations() {
                inside(&inner, &mut fields, &mut requires);
            }
            ("component", format!("component {name}"))
        }
        Decl::Metadata(metadata) => {
            for entry in metadata.entries() {
                metadata_entry(&format!("meta.{name}"), &entry, &mut fields);
            }
            ("metadata", format!("metadata {name}"))
        }
        Decl::ExternResource(one) => {
            one.items()
                .for_each(|item| extern_item(&item, &mut fields, &mut requires));
            ("resource type", format!("resource {name}"))
        }
        Decl::ExternRole(one) => {
            one.items()
                .for_each(|item| extern_item(&item, &mut fields, &mut requires));
            ("role", format!("role {name}"))
        }
        Decl::Use(_)
        | Decl::Cluster(_)
        | Decl::Moved(_)
        | Decl::Require(_)
        | Decl::For(_)
        | Decl::If(_)
        | Decl::Test(_) => return None,
    };
    Some(Entry {
        kind,
        name,
        signature,
        doc: doc(declaration),
        fields,
        requires,
    })
}

/// Returns the signature of a type. The fields of a record go to `fields` instead.
fn type_signature(name: &str, ty: Option<ast::Type>, fields: &mut Vec<Field>) -> String {
    if let Some(ast::Type::Record(record)) = &ty {
        fields.extend(
            record
                .fields()
                .into_iter()
                .flat_map(|all| all.fields())
                .map(|one| field(&one)),
        );
        return format!("type {name}");
    }
    format!("type {name} = {}", text_or_empty(ty))
}

fn typed(ty: Option<impl AstNode>) -> String {
    ty.map(|ty| format!(": {}", text(&ty))).unwrap_or_default()
}

fn valued(value: Option<ast::Expr>) -> String {
    value
        .map(|value| format!(" = {}", text(&value)))
        .unwrap_or_default()
}

fn inside(declaration: &Decl, fields: &mut Vec<Field>, requires: &mut Vec<Require>) {
    let Some(name) = declaration.name().map(|name| name.text().to_owned()) else {
        if let Decl::Require(one) = declaration {
            requires.push(require(one));
        }
        return;
    };
    match declaration {
        Decl::Param(param) => {
            requires.extend(param.refinement().map(refinement));
            fields.push(Field {
                name,
                ty: text_or_empty(param.ty()),
                default: param.default().map(|value| text(&value)),
                mark: None,
                doc: doc(declaration),
            });
        }
        Decl::Output(output) => fields.push(Field {
            name,
            ty: text_or_empty(output.ty()),
            default: None,
            mark: Some("output"),
            doc: doc(declaration),
        }),
        _ => {}
    }
}

fn extern_item(item: &ExternItem, fields: &mut Vec<Field>, requires: &mut Vec<Require>) {
    match item {
        ExternItem::Field(one) => {
            requires.extend(one.refinement().map(refinement));
            fields.push(field(one));
        }
        ExternItem::Require(one) => requires.push(require(one)),
        ExternItem::For(repeated) => requires.extend(requires_in(repeated.block())),
        ExternItem::If(conditional) => requires.extend(requires_in(conditional.block())),
    }
}

/// Returns the conditions that are directly in a block.
fn requires_in(block: Option<ast::Block>) -> impl Iterator<Item = Require> {
    let items = block.into_iter().flat_map(|block| block.items());
    items.filter_map(|item| match item {
        ast::Item::Require(one) => Some(require(&one)),
        _ => None,
    })
}

fn field(field: &ast::FieldDecl) -> Field {
    Field {
        name: field
            .name()
            .map(|name| name.text().to_owned())
            .unwrap_or_default(),
        ty: text_or_empty(field.ty()),
        default: field.default().map(|value| text(&value)),
        mark: field.is_live().then_some("live"),
        doc: doc(field),
    }
}

fn metadata_entry(path: &str, entry: &ast::MetadataEntry, fields: &mut Vec<Field>) {
    let Some(name) = entry.name().map(|name| format!("{path}.{name}")) else {
        return;
    };
    if let Some(inner) = entry.entries() {
        inner.for_each(|entry| metadata_entry(&name, &entry, fields));
        return;
    }
    let name = if entry.is_lookup() {
        format!("{name}({})", arguments(entry.params()))
    } else {
        name
    };
    fields.push(Field {
        name,
        ty: text_or_empty(entry.ty()),
        default: None,
        mark: entry.is_ambient().then_some("ambient"),
        doc: doc(entry),
    });
}

fn arguments(params: impl Iterator<Item = ast::FnParam>) -> String {
    params.map(|param| text(&param)).join(", ")
}

fn require(require: &ast::Require) -> Require {
    Require {
        condition: text_or_empty(require.condition()),
        message: unquoted(&text_or_empty(require.message())),
    }
}

fn refinement(refinement: ast::Refinement) -> Require {
    Require {
        condition: text_or_empty(refinement.condition()),
        message: unquoted(&text_or_empty(refinement.message())),
    }
}

fn unquoted(text: &str) -> String {
    let inner = text
        .strip_prefix('"')
        .and_then(|text| text.strip_suffix('"'))
        .unwrap_or(text);
    inner.replace("\\\"", "\"")
}

/// Formats a value for a signature. Scripts keep their lines; the fields of a record are left out.
fn short(value: Option<ast::Expr>) -> String {
    let Some(value) = value else {
        return String::new();
    };
    if let ast::Expr::Script(script) = value {
        return format!(" = {}", script.syntax().text());
    }
    let text = text(&value);
    match text.split_once('{') {
        Some((before, _)) if !before.trim().is_empty() => format!(" = {} {{ … }}", before.trim()),
        _ => format!(" = {text}"),
    }
}

/// Returns the text of a node in one line.
fn text(node: &impl AstNode) -> String {
    let text = node.syntax().text().to_string();
    text.split_whitespace().join(" ")
}

fn text_or_empty(node: Option<impl AstNode>) -> String {
    node.map(|node| text(&node)).unwrap_or_default()
}

fn doc(node: &impl AstNode) -> String {
    node.doc().unwrap_or_default()
}
