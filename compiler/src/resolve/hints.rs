//! Hints for undefined names that are habits from Terraform and YAML.

use kit_lang::ast::{self, AstNode as _};
use kit_lang::{SyntaxKind, SyntaxNode};

/// Words that other languages put before the name of a value, as in `var.size`.
pub(super) const VALUE_PREFIXES: [&str; 4] = ["var", "local", "param", "params"];

/// Returns what Kit has instead of a function of other languages.
pub(super) fn instead_of_function(name: &str) -> Option<&'static str> {
    Some(match name {
        "len" | "length" => "use `.count` of a list, or `.length` of a string",
        "merge" => "use `a + b` for maps, or `value with { name = … }`",
        "range" => "use `1..=3`, which includes both ends",
        "cidrsubnet" => "use a method of the network, such as `cidr.subnet(24, 1)`",
        "cidrhost" => "use a method of the network, such as `cidr.host(11)`",
        _ => return None,
    })
}

/// Returns `size` for the `var` of `var.size`.
pub(super) fn field_after(name: &ast::Name) -> Option<ast::Name> {
    ast::FieldExpr::cast(name.token().parent_ancestors().nth(1)?)?.field()
}

/// Returns the expression that begins with `name` and looks like a string without quotes, such as
/// `eu-west-1` or `t3.small`.
pub(super) fn unquoted_string(name: &ast::Name) -> Option<SyntaxNode> {
    let start = name.token().text_range().start();
    let is_one_word = |node: &SyntaxNode| {
        let is_of_word = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        node.text_range().start() == start
            && matches!(
                node.kind(),
                SyntaxKind::BINARY_EXPR | SyntaxKind::FIELD_EXPR | SyntaxKind::NAME_EXPR
            )
            && node.to_string().bytes().all(is_of_word)
    };
    let word = name
        .token()
        .parent_ancestors()
        .take_while(is_one_word)
        .last()?;
    let is_instance_type = field_after(name).is_some_and(|size| {
        let sizes = ["nano", "micro", "small", "medium", "large"];
        name.text().contains(char::is_numeric) && sizes.iter().any(|end| size.text().ends_with(end))
    });
    (is_instance_type || word.text().contains_char('-')).then_some(word)
}
