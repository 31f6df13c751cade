//! Help for literals of the wrong type: missing units, missing or superfluous quotes.

use crate::convert::read_literal;
use crate::hir::{Expr, Ty};

/// Help for a literal where another type is expected, and the replacement if it is certain.
pub(crate) fn literal_hint(literal: &Expr, expected: &Ty) -> Option<(String, Option<String>)> {
    let quoted = |text: String| {
        Some((
            format!("add quotes: \"{text}\""),
            Some(format!("\"{text}\"")),
        ))
    };
    let help = match (literal, expected) {
        (_, Ty::Union(alternatives)) => {
            return alternatives
                .iter()
                .find_map(|one| literal_hint(literal, one));
        }
        (Expr::Str(text), _) if read_literal(text, expected).is_some() => {
            return Some((format!("remove the quotes: {text}"), Some(text.to_string())));
        }
        (Expr::Str(_) | Expr::Interpolation(_), Ty::Script) => {
            "write a script: sh\"\"\"…\"\"\"".to_owned()
        }
        (Expr::Interpolation(_), Ty::Ip) => {
            "compute it, such as `net.subnet.host(10 + n)`".to_owned()
        }
        // Large numbers are in the smallest unit.
        (Expr::Int(number @ 10_000..), Ty::Bytes) => format!("add a unit, such as `{number}B`"),
        (Expr::Int(number), Ty::Bytes) => format!("add a unit, such as `{number}GiB`"),
        (Expr::Int(number @ 1_000..), Ty::Duration) => format!("add a unit, such as `{number}ms`"),
        (Expr::Int(number), Ty::Duration) => format!("add a unit, such as `{number}s`"),
        (Expr::Int(number), Ty::Percent) => format!("add a unit: `{number}%`"),
        (Expr::Ip(_), Ty::Cidr) => "add a prefix length, such as `/24`".to_owned(),
        (Expr::Bool(value), Ty::Str) => return quoted(value.to_string()),
        (Expr::Int(number), Ty::Str) => return quoted(number.to_string()),
        (Expr::Ip(ip), Ty::Str) => return quoted(ip.to_string()),
        (Expr::Cidr(cidr), Ty::Str) => return quoted(cidr.to_string()),
        _ => return None,
    };
    Some((help, None))
}
