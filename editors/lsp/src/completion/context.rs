//! Syntactic context of a completion request.

use kit_compiler::{Completed, SymbolKind};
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
    /// The fields of the enclosing record that are not yet set.
    pub(crate) fields: Vec<Completed>,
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
            let files = kit_compiler::file_paths(view.source(), view.text(), &view.root());
            let span = view.span_of(&text);
            let texts = if text
                .parent()
                .is_some_and(|parent| parent.kind() == SyntaxKind::USE)
            {
                paths_in(view, "./", |name| {
                    name.ends_with(".kit") && !name.ends_with(".test.kit")
                })
            } else if let Some(file) = files.iter().find(|file| file.span == span) {
                let directory = &file.path[..file.path.rfind('/').map_or(0, |slash| slash + 1)];
                paths_in(view, directory, |name| {
                    !name.starts_with('.') && !name.ends_with(".kit")
                })
            } else {
                let mut values = view
                    .index()
                    .map(|index| index.values_wanted(span))
                    .unwrap_or_default();
                values.retain(|value| value.starts_with('"'));
                values
            };
            Some((!texts.is_empty()).then(|| (view.range_of(place), texts)))
        }
        _ => None,
    }
}

/// The quoted paths of the other files in the directory `prefix`, relative to the document.
fn paths_in(view: &View, prefix: &str, is_offered: fn(&str) -> bool) -> Vec<String> {
    let Some(own) = &view.document.path else {
        return Vec::new();
    };
    let directory = own.with_file_name(prefix);
    let mut names = kit_loader::Files::names_in(&kit_loader::Disk, &directory);
    names.retain(|name| is_offered(name) && directory.join(name) != *own);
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

/// Context of the name that ends at byte `end`.
pub(crate) fn at(view: &View, end: u32) -> Option<Context> {
    let token = view.root().token_at_offset(end.into()).left_biased()?;
    let parent = token.parent()?;
    let mut context = match parent.kind() {
        SyntaxKind::USE => Context::new(Wanted::Module),
        SyntaxKind::FIELD => return field(view, &parent, &token),
        SyntaxKind::FIELD_EXPR => access(view, &ast::FieldExpr::cast(parent.clone())?),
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
    let index = view.index()?;
    // `for` and `if` blocks contain fields of the enclosing block.
    let is_part = |kind| matches!(kind, SyntaxKind::FOR | SyntaxKind::IF | SyntaxKind::BLOCK);
    let outermost = block
        .ancestors()
        .take_while(|node| is_part(node.kind()))
        .last()?;
    let owner = outermost.parent()?;
    let group = || {
        let name = owner.ancestors().find_map(ast::Group::cast)?.name()?;
        Some(&view.use_at(name.span(view.source()).start)?.symbol)
    };
    let (wanted, fields) = match owner.kind() {
        SyntaxKind::GROUP => (Wanted::Item, index.fields_of_group(group()?)),
        SyntaxKind::MEMBER => (Wanted::Field, index.fields_of_member(group()?)),
        SyntaxKind::CLUSTER => (Wanted::Field, fields_of_cluster()),
        _ => (
            Wanted::Field,
            index
                .fields_wanted(view.span_of(&owner))
                .unwrap_or_default(),
        ),
    };
    Some(Context {
        fields: not_given(fields, &outermost),
        ..Context::new(wanted)
    })
}

/// Returns the fields that are not set directly in a block or a file.
pub(crate) fn not_given(mut fields: Vec<Completed>, parent: &SyntaxNode) -> Vec<Completed> {
    let present = parent.children().filter_map(ast::Field::cast);
    for key in present.filter_map(|field| field.key()) {
        fields.retain(|field| !key.is(&field.name));
    }
    fields
}

fn fields_of_cluster() -> Vec<Completed> {
    let field = |name, ty: &str| Completed::new(name, SymbolKind::BuiltInField, ty.to_owned());
    vec![
        field("name", "string").required(),
        field("provider", "a provider").required(),
        field("leader", "a group"),
    ]
}

fn access(view: &View, field: &ast::FieldExpr) -> Context {
    let mut context = Context::new(Wanted::Access);
    let Some(base) = field.base() else {
        return context;
    };
    let tokens = base
        .syntax()
        .descendants_with_tokens()
        .filter_map(kit_lang::NodeOrToken::into_token);
    let words = tokens.filter(|token| !token.kind().is_trivia());
    let written: String = words.map(|token| token.to_string()).collect();
    let mut path = written.split('.').map(str::to_owned);
    if path.next().as_deref() == Some("meta") && !written.contains(['(', '[']) {
        context.metadata = Some(path.collect());
    } else if let Some(index) = view.index()
        && !index.names_in_module(view.source(), &written).is_empty()
    {
        context.module = Some(written);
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
    // Both kinds of nodes are `name` or `module.name`.
    let dot = token
        .prev_token()
        .filter(|before| before.kind() == SyntaxKind::DOT);
    let mut context = match dot.and_then(|dot| dot.prev_token()) {
        Some(module) => Context {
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
