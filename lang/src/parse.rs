//! Parses a text into a lossless syntax tree.

use pest::Parser as _;
use pest::Token;

use crate::ast::{self, AstNode as _};
use crate::depth;
use crate::diagnostic::Diagnostic;
use crate::diagnostics;
use crate::merge_conflict;
use crate::source::SourceId;
use crate::syntax_error::{ErrorContext, Expected, Problem, SyntaxErrors};
use crate::syntax_kind::{SyntaxKind, SyntaxNode};
use crate::tree_builder::{Part, TreeBuilder, unparsed};

// pest exports its rules.
#[allow(unreachable_pub)]
mod grammar {
    #[derive(pest_derive::Parser)]
    #[grammar = "kit.pest"]
    pub(super) struct Grammar;
}
use grammar::{Grammar, Rule};

/// A parsed text: a tree with every byte of it, and its errors.
#[derive(Clone, Debug)]
pub struct Parse {
    pub(crate) green: rowan::GreenNode,
    pub(crate) errors: SyntaxErrors,
}

impl Parse {
    /// The root of the tree, a `FILE`.
    pub fn syntax(&self) -> SyntaxNode {
        SyntaxNode::new_root(self.green.clone())
    }

    /// The typed tree.
    pub fn file(&self) -> ast::File {
        match ast::File::cast(self.syntax()) {
            Some(file) => file,
            None => unreachable!("the tree builder makes the root a FILE"),
        }
    }

    /// True if the text has errors.
    pub fn has_errors(&self) -> bool {
        self.errors.count > 0
    }

    /// The number of errors, with those that `diagnostics` leaves out.
    pub fn error_count(&self) -> usize {
        self.errors.count
    }

    /// The errors by position, at most `MAX_DIAGNOSTICS`.
    pub fn diagnostics(&self, source: SourceId) -> Vec<Diagnostic> {
        if self.errors.kept.is_empty() {
            return Vec::new();
        }
        let text = self.syntax().to_string();
        let mut all: Vec<Diagnostic> = self
            .errors
            .kept
            .iter()
            .map(|error| diagnostics::diagnostic(error, &text, source))
            .collect();
        all.sort_by_key(|diagnostic| diagnostic.span);
        all
    }
}

/// Parses a text. Every text has a tree.
pub fn parse(text: &str) -> Parse {
    let parsed = parse_as(Rule::file, text);
    if !parsed.may_need_indentation(text) {
        return parsed;
    }
    let balanced = parse_as(Rule::balanced_file, text);
    match balanced.has_open_bracket() || balanced.errors.count >= parsed.errors.count {
        true => parsed,
        false => balanced,
    }
}

impl Parse {
    fn has_open_bracket(&self) -> bool {
        let mut problems = self.errors.kept.iter().map(|error| &error.problem);
        problems.any(|problem| matches!(problem, Problem::Unclosed { .. }))
    }

    /// True if `text` closes all brackets, but not before the next declaration that is not indented.
    pub(crate) fn may_need_indentation(&self, text: &str) -> bool {
        // The parts of a merge conflict are not read as they are written.
        self.has_open_bracket() && !text.contains("<<<<<<<") && depth::is_balanced(text)
    }
}

fn parse_as(rule: Rule, text: &str) -> Parse {
    let refused = |at: usize| {
        let (green, errors) = unparsed(text, Problem::TooDeep, at);
        Parse { green, errors }
    };
    let (hidden, conflicts) = merge_conflict::hide(text).unwrap_or_default();
    let read = if conflicts.is_empty() { text } else { &hidden };
    if let Some(at) = depth::first_too_deep(read) {
        return refused(at);
    }
    // pest fails only if it runs out of stack, which the limit above prevents.
    let Ok(pairs) = Grammar::parse(rule, read) else {
        return refused(0);
    };
    let mut builder = TreeBuilder::new(read, text);
    for token in pairs.tokens() {
        let (rule, position, begins) = match token {
            Token::Start { rule, pos } => (rule, pos.pos(), true),
            Token::End { rule, pos } => (rule, pos.pos(), false),
        };
        match part(rule) {
            Some(part) if begins => builder.enter(part, position),
            Some(part) => builder.leave(part, position),
            None => {}
        }
    }
    let (green, mut errors) = builder.finish();
    conflicts
        .into_iter()
        .for_each(|at| errors.push(Problem::MergeConflict, at, at + "<<<<<<<".len()));
    Parse { green, errors }
}

/// The meaning of a captured rule for the tree.
fn part(rule: Rule) -> Option<Part> {
    use SyntaxKind::*;
    Some(match rule {
        Rule::element_block => Part::ElementBlock,
        Rule::expr | Rule::expr_wide | Rule::scrutinee | Rule::pattern_value => Part::Expr,
        Rule::number | Rule::ipv6 => Part::Literal,
        Rule::plain_value => Part::Value,
        Rule::plain_field => Part::Field,
        Rule::text_block | Rule::here_document => Part::MultilineString,
        Rule::string_text => Part::Token(STRING_TEXT),
        Rule::script_text => Part::Token(SCRIPT_TEXT),
        Rule::args => Part::Suffix(CALL_EXPR, Some(ARG_LIST)),
        Rule::index => Part::Suffix(INDEX_EXPR, None),
        Rule::with_clause => Part::Suffix(WITH_EXPR, None),
        Rule::type_expr => Part::Type,
        Rule::name | Rule::access_name => Part::Name,
        Rule::module_path => Part::Token(MODULE_PATH),
        Rule::address => Part::Token(ADDRESS),
        Rule::move_arrow => Part::Token(THIN_ARROW),

        Rule::missing_value => Part::Missing(Expected::Value),
        Rule::missing_name => Part::Missing(Expected::Name),
        Rule::missing_type => Part::Missing(Expected::Type),
        Rule::missing_annotation => Part::Missing(Expected::Annotation),
        Rule::missing_role => Part::Missing(Expected::Role),
        Rule::missing_equals => Part::Missing(Expected::Equals),
        Rule::missing_block => Part::Missing(Expected::Block),
        Rule::missing_in => Part::Missing(Expected::In),
        Rule::missing_arrow => Part::Missing(Expected::Arrow),
        Rule::missing_comma => Part::Missing(Expected::Comma),
        Rule::missing_path => Part::Missing(Expected::Path),
        Rule::missing_params => Part::Missing(Expected::Params),
        Rule::missing_angle => Part::Missing(Expected::Angle),
        Rule::missing_address => Part::Missing(Expected::Address),
        Rule::missing_move_arrow => Part::Missing(Expected::MoveArrow),
        Rule::missing_close => Part::MissingClose,
        Rule::missing_quote | Rule::missing_script_end => Part::MissingQuote,

        Rule::unexpected_line => Part::Unexpected(ErrorContext::File),
        Rule::unexpected_below => Part::Unexpected(ErrorContext::BelowDeclaration),
        Rule::unexpected_head => Part::Unexpected(ErrorContext::BeforeBlock),
        Rule::unexpected_item => Part::Unexpected(ErrorContext::Block),
        Rule::unexpected_element => Part::Unexpected(ErrorContext::List),
        Rule::unexpected_rest | Rule::unexpected_end => Part::Unexpected(ErrorContext::AfterItem),
        Rule::unexpected_yaml => Part::Unexpected(ErrorContext::Yaml),
        Rule::unexpected_in_text => Part::Unexpected(ErrorContext::Interpolation),
        _ => Part::Node(node_kind(rule)?),
    })
}

/// The kind of the node, for a rule that is just a node.
fn node_kind(rule: Rule) -> Option<SyntaxKind> {
    use SyntaxKind::*;
    Some(match rule {
        Rule::file => FILE,
        Rule::use_decl => USE,
        Rule::param_decl => PARAM,
        Rule::let_decl => LET,
        Rule::type_decl => TYPE_DECL,
        Rule::fn_decl => FN,
        Rule::fn_params => FN_PARAMS,
        Rule::fn_param => FN_PARAM,
        Rule::cluster_decl => CLUSTER,
        Rule::resource_decl => RESOURCE,
        Rule::group_decl => GROUP,
        Rule::component_decl => COMPONENT,
        Rule::decl_block => DECL_BLOCK,
        Rule::metadata_decl => METADATA,
        Rule::metadata_block => METADATA_BLOCK,
        Rule::metadata_entry => METADATA_ENTRY,
        Rule::require | Rule::prefer => REQUIRE,
        Rule::output_decl => OUTPUT,
        Rule::moved_decl => MOVED,
        Rule::test_decl => TEST,
        Rule::extern_resource => EXTERN_RESOURCE,
        Rule::extern_role => EXTERN_ROLE,
        Rule::field_decls => FIELD_DECLS,
        Rule::field_decl => FIELD_DECL,
        Rule::where_clause => REFINEMENT,
        Rule::block | Rule::group_block | Rule::test_block | Rule::if_block => BLOCK,
        Rule::field | Rule::half_field => FIELD,
        Rule::member => MEMBER,
        Rule::for_fields | Rule::for_group | Rule::for_elements | Rule::for_wide => FOR,
        Rule::if_fields | Rule::if_group | Rule::if_decl => IF,
        Rule::constant => LITERAL_EXPR,
        Rule::string => STRING,
        Rule::interpolation => INTERPOLATION,
        Rule::script => SCRIPT,
        Rule::name_expr => NAME_EXPR,
        Rule::record => RECORD_EXPR,
        Rule::list => LIST_EXPR,
        Rule::paren => PAREN_EXPR,
        Rule::construct => CONSTRUCT_EXPR,
        Rule::type_path | Rule::role_path => TYPE_PATH,
        Rule::match_expr => MATCH_EXPR,
        Rule::match_arms => MATCH_ARMS,
        Rule::match_arm => MATCH_ARM,
        Rule::pattern => PATTERN,
        Rule::named_type => NAMED_TYPE,
        Rule::literal_type => LITERAL_TYPE,
        Rule::paren_type => PAREN_TYPE,
        Rule::record_type => RECORD_TYPE,
        _ => return None,
    })
}
