//! Syntactic context of a completion request.

use std::path::Path;

use kit_compiler::Field;
use kit_lang::ast::{self, AstNode as _};
use kit_lang::{Span, SyntaxKind, SyntaxNode, SyntaxToken};
use lsp_types::Range;

use crate::view::View;

/// Kind of syntax that is valid at a position.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Wanted {
    /// A top-level declaration.
    #[default]
    Declaration,
    /// A field of a record.
    Field,
    /// A field, member or other item of a group.
    Item,
    Value,
    Type,
    /// A name after a dot.
    Access,
    /// A module path after `use`.
    Module,
}

/// Context of the name at the cursor.
#[derive(Debug, Default)]
pub(crate) struct Context {
    pub(crate) wanted: Wanted,
    /// The expression before the dot. For `Wanted::Value`, the name itself.
    pub(crate) base: Option<Span>,
    /// The module before the dot.
    pub(crate) module: Option<String>,
    /// The path after `meta`.
    pub(crate) metadata: Option<Vec<String>>,
    /// Only types are valid here.
    pub(crate) is_type: bool,
    /// The fields of the enclosing record.
    pub(crate) fields: Option<Vec<Field>>,
    /// Variables in scope: `for` variables, function parameters and `it`.
    pub(crate) variables: Vec<String>,
    pub(crate) in_function: bool,
}

impl Context {
    fn new(wanted: Wanted) -> Self {
        Self {
            wanted,
            ..Self::default()
        }
    }
}

/// Completions inside a string, comment or script: `None` if the position is outside of these,
/// `Some(None)` if there is nothing to offer.
#[allow(
    clippy::option_option,
    reason = "`Some(None)` stops completion, `None` continues with the syntax tree"
)]
pub(crate) fn in_text(view: &View, offset: u32) -> Option<Option<(Range, Vec<String>)>> {
    let token = view.root().token_at_offset(offset.into()).left_biased()?;
    let inside = u32::from(token.text_range().start()) < offset;
    match token.kind() {
        kind if kind.is_comment() && inside => Some(None),
        SyntaxKind::SCRIPT_TEXT | SyntaxKind::SCRIPT_START if inside => Some(None),
        SyntaxKind::STRING_TEXT | SyntaxKind::QUOTE if inside => {
            let text = token
                .parent()
                .filter(|node| node.kind() == SyntaxKind::STRING)?;
            let place = text.text_range();
            // After the closing quote.
            let closed = text
                .last_token()
                .is_some_and(|last| last.kind() == SyntaxKind::QUOTE)
                && text.first_token() != text.last_token();
            if closed && u32::from(place.end()) == offset {
                return None;
            }
            if text
                .parent()
                .is_some_and(|parent| parent.kind() == SyntaxKind::USE)
            {
                return Some(Some((view.range_of(place), sibling_files(view))));
            }
            let files = kit_compiler::file_paths(view.source(), view.text(), &view.root());
            if let Some(file) = files.iter().find(|file| file.span == view.span_of(&text)) {
                return Some(Some((
                    view.range_of(place),
                    readable_files(view, &file.path),
                )));
            }
            let wanted = view
                .index()
                .map(|index| index.values_wanted(view.span_of(&text)))
                .unwrap_or_default();
            let texts: Vec<String> = wanted
                .into_iter()
                .filter(|text| text.starts_with('"'))
                .collect();
            Some((!texts.is_empty()).then(|| (view.range_of(place), texts)))
        }
        _ => None,
    }
}

/// The paths that `file` can read in the directory of `typed`, a path relative to the document.
fn readable_files(view: &View, typed: &str) -> Vec<String> {
    let Some(directory) = view.document.path.as_deref().and_then(Path::parent) else {
        return Vec::new();
    };
    let prefix = &typed[..typed.rfind('/').map_or(0, |slash| slash + 1)];
    let directory = directory.join(prefix);
    let mut names = kit_loader::Files::names_in(&kit_loader::Disk, &directory);
    names.retain(|name| !name.starts_with('.') && !name.ends_with(".kit"));
    names.sort();
    let path = |name: String| {
        let slash = if directory.join(&name).is_dir() {
            "/"
        } else {
            ""
        };
        format!("\"{prefix}{name}{slash}\"")
    };
    names.into_iter().map(path).collect()
}

/// The other `.kit` files in the document's directory, as relative `use` paths.
fn sibling_files(view: &View) -> Vec<String> {
    let path = view.document.path.as_deref();
    let Some((path, directory)) = path.zip(path.and_then(Path::parent)) else {
        return Vec::new();
    };
    let names = kit_loader::Files::names_in(&kit_loader::Disk, directory);
    let own = path
        .file_name()
        .and_then(|name| name.to_str())
        .unwrap_or_default();
    let mut all: Vec<String> = names
        .into_iter()
        .filter(|name| name.ends_with(".kit") && !name.ends_with(".test.kit") && name != own)
        .map(|name| format!("\"./{name}\""))
        .collect();
    all.sort();
    all
}

/// Context of the name that ends at byte `end`.
pub(crate) fn at(view: &View, end: u32) -> Option<Context> {
    let token = view.root().token_at_offset(end.into()).left_biased()?;
    let parent = token.parent()?;
    let mut context = match parent.kind() {
        SyntaxKind::USE => Context::new(Wanted::Module),
        SyntaxKind::FIELD => return field(view, &parent, &token),
        SyntaxKind::FIELD_EXPR => access(view, &ast::FieldExpr::cast(parent.clone())?, &token),
        SyntaxKind::NAME_EXPR => value(view, &parent),
        SyntaxKind::TYPE_PATH | SyntaxKind::NAMED_TYPE => named_type(&parent, &token),
        SyntaxKind::ERROR | SyntaxKind::FILE if token.kind() == SyntaxKind::MODULE_PATH => {
            Context::new(Wanted::Module)
        }
        SyntaxKind::FILE | SyntaxKind::DECL_BLOCK => Context::new(Wanted::Declaration),
        SyntaxKind::ERROR => match parent.parent()?.kind() {
            SyntaxKind::FILE | SyntaxKind::DECL_BLOCK => Context::new(Wanted::Declaration),
            SyntaxKind::BLOCK => return block(view, &parent.parent()?),
            _ => return None,
        },
        _ => return None,
    };
    add_variables(&parent, &mut context);
    Some(context)
}

fn field(view: &View, field: &SyntaxNode, token: &SyntaxToken) -> Option<Context> {
    // Values have their own nodes, so the first token of a field is its name.
    let owner = field.parent()?;
    if field.first_token().as_ref() != Some(token) {
        return None;
    }
    match owner.kind() {
        SyntaxKind::FILE => Some(Context::new(Wanted::Declaration)),
        SyntaxKind::BLOCK => block(view, &owner),
        _ => None,
    }
}

/// Context of a field name in a block.
fn block(view: &View, block: &SyntaxNode) -> Option<Context> {
    let mut context = Context::new(Wanted::Field);
    add_variables(block, &mut context);
    let index = view.index()?;
    let mut owner = block.parent()?;
    let mut in_member = false;
    loop {
        context.fields = match owner.kind() {
            SyntaxKind::RECORD_EXPR | SyntaxKind::CONSTRUCT_EXPR | SyntaxKind::WITH_EXPR => {
                index.fields_wanted(view.span_of(&owner))
            }
            SyntaxKind::MEMBER => {
                in_member = true;
                None
            }
            SyntaxKind::GROUP => {
                if !in_member {
                    context.wanted = Wanted::Item;
                }
                let name = ast::Group::cast(owner.clone())?.name()?;
                Some(index.fields_of_group(name.span(view.source()), in_member))
            }
            SyntaxKind::CLUSTER => Some(of_cluster(&owner)),
            // `for` and `if` blocks contain fields of the enclosing block.
            SyntaxKind::FOR | SyntaxKind::IF | SyntaxKind::BLOCK => None,
            _ => return Some(context),
        };
        if context.fields.is_some() {
            break;
        }
        owner = owner.parent()?;
    }
    if in_member {
        // Offer only fields that the member itself has not set.
        let member = block.ancestors().find_map(ast::Member::cast)?;
        let written = field_names(member.block());
        for field in context.fields.iter_mut().flatten() {
            field.is_given = written.contains(&field.name);
            field.is_required = false;
        }
    }
    Some(context)
}

fn field_names(block: Option<ast::Block>) -> Vec<String> {
    let fields = block.into_iter().flat_map(|block| block.fields());
    fields
        .filter_map(|field| field.key()?.plain_text())
        .collect()
}

fn of_cluster(cluster: &SyntaxNode) -> Vec<Field> {
    let written = field_names(cluster.children().find_map(ast::Block::cast));
    [
        ("name", "string"),
        ("provider", "a provider"),
        ("leader", "a group"),
    ]
    .into_iter()
    .map(|(name, ty)| Field {
        is_required: name != "leader",
        is_given: written.iter().any(|written| written == name),
        ..Field::built_in(name, ty.to_owned())
    })
    .collect()
}

fn access(view: &View, field: &ast::FieldExpr, token: &SyntaxToken) -> Context {
    let mut context = Context::new(Wanted::Access);
    let Some(base) = field.base() else {
        return context;
    };
    // The cursor is in the name before the dot.
    if base
        .syntax()
        .text_range()
        .contains_range(token.text_range())
    {
        return value(view, base.syntax());
    }
    let mut path: Vec<String> = Vec::new();
    let mut at = base.clone();
    // Terminates: the parser limits the depth of the tree.
    loop {
        match at {
            ast::Expr::Field(inner) => {
                path.extend(inner.field().map(|name| name.text().to_owned()));
                let Some(next) = inner.base() else { break };
                at = next;
            }
            ast::Expr::Name(name) => {
                let root = name
                    .name()
                    .map(|name| name.text().to_owned())
                    .unwrap_or_default();
                if root == "meta" {
                    path.reverse();
                    context.metadata = Some(path);
                } else if path.is_empty()
                    && let Some(index) = view.index()
                    && !index.names_in_module(view.source(), &root).is_empty()
                {
                    context.module = Some(root);
                }
                break;
            }
            _ => break,
        }
    }
    context.base = Some(view.span_of(base.syntax()));
    context
}

fn value(view: &View, name: &SyntaxNode) -> Context {
    Context {
        base: Some(view.span_of(name)),
        ..Context::new(Wanted::Value)
    }
}

fn named_type(path: &SyntaxNode, token: &SyntaxToken) -> Context {
    let is_construct = path
        .parent()
        .is_some_and(|parent| parent.kind() == SyntaxKind::CONSTRUCT_EXPR);
    let words: Vec<SyntaxToken> = path
        .children_with_tokens()
        .filter_map(kit_lang::NodeOrToken::into_token)
        .filter(|one| matches!(one.kind(), SyntaxKind::IDENT | SyntaxKind::TYPE_IDENT))
        .collect();
    let mut context = match words.as_slice() {
        [module, name] if name == token => Context {
            module: Some(module.text().to_owned()),
            ..Context::new(Wanted::Access)
        },
        _ if is_construct => Context::new(Wanted::Value),
        _ => Context::new(Wanted::Type),
    };
    context.is_type = !is_construct;
    context
}

/// Adds the variables in scope at a node.
fn add_variables(node: &SyntaxNode, context: &mut Context) {
    for node in node.ancestors() {
        if let Some(repeated) = ast::For::cast(node.clone()) {
            context
                .variables
                .extend(repeated.names().map(|name| name.text().to_owned()));
        } else if let Some(function) = ast::Fn::cast(node.clone()) {
            context.variables.extend(
                function
                    .params()
                    .filter_map(|param| Some(param.name()?.text().to_owned())),
            );
            context.in_function = true;
        } else if node.kind() == SyntaxKind::REFINEMENT {
            context.variables.push("it".to_owned());
        } else if matches!(
            node.kind(),
            SyntaxKind::EXTERN_RESOURCE | SyntaxKind::EXTERN_ROLE
        ) {
            break;
        }
    }
}
