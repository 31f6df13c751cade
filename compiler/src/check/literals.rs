//! Help for literals of the wrong type: missing units, missing or superfluous quotes.

use std::net::IpAddr;

use kit_lang::SyntaxKind;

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
        (Expr::Str(text), _) if is_literal(text, expected) => {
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
        (Expr::List(_), Ty::Map(_)) => "a map is `{ name = value }`".to_owned(),
        (_, Ty::Config(_)) if literal.is_literal() => {
            "use its fields: `{ name = value }`".to_owned()
        }
        (Expr::Ip(IpAddr::V4(ip)), Ty::Cidr) if ip.octets()[3] == 0 => {
            format!(
                "add a prefix length, such as `{ip}/{}`",
                32 - ip.to_bits().trailing_zeros() / 8 * 8
            )
        }
        (Expr::Ip(ip), Ty::Cidr) => {
            format!(
                "add a prefix length; the network of this address alone is `{ip}/{}`",
                if ip.is_ipv4() { 32 } else { 128 }
            )
        }
        (Expr::Bool(value), Ty::Str) => return quoted(value.to_string()),
        (Expr::Int(number), Ty::Str) => return quoted(number.to_string()),
        (Expr::Ip(ip), Ty::Str) => return quoted(ip.to_string()),
        (Expr::Cidr(cidr), Ty::Str) => return quoted(cidr.to_string()),
        _ => return None,
    };
    Some((help, None))
}

/// True if a text is a literal of a type.
fn is_literal(text: &str, ty: &Ty) -> bool {
    let kind = match ty {
        Ty::Int => return text.parse::<i64>().is_ok(),
        Ty::Bool => return matches!(text, "true" | "false"),
        Ty::Ip => SyntaxKind::IP,
        Ty::Cidr => SyntaxKind::CIDR,
        Ty::Bytes => SyntaxKind::BYTES,
        Ty::Duration => SyntaxKind::DURATION,
        Ty::Percent => SyntaxKind::PERCENT,
        _ => return false,
    };
    kit_lang::literal::read(text).is_ok_and(|literal| literal.kind() == kind)
}
