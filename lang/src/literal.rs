//! Values of number and address literals. The grammar reads any text that begins with a digit as
//! one token, so a wrong unit or address is one precise error.

use std::net::{IpAddr, Ipv4Addr};

use ipnet::IpNet;
use rowan::Language as _;

use crate::ast::{AstNode, ast_nodes};
use crate::codes;
use crate::diagnostic::Code;
use crate::syntax_kind::{Kit, SyntaxKind};

ast_nodes! {
    /// A number, an address, `true`, `none`, …
    LiteralExpr = LITERAL_EXPR,
}

impl LiteralExpr {
    /// Returns the value, or `None` if the literal is invalid. The parser has reported the error.
    pub fn value(&self) -> Option<LiteralValue> {
        let node = self.syntax().green();
        let token = node.children().next()?.into_token()?;
        match Kit::kind_from_raw(token.kind()) {
            SyntaxKind::BAD_LITERAL => None,
            SyntaxKind::TRUE_KW => Some(LiteralValue::Bool(true)),
            SyntaxKind::FALSE_KW => Some(LiteralValue::Bool(false)),
            SyntaxKind::NONE_KW => Some(LiteralValue::None),
            _ => read(token.text()).ok(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum LiteralValue {
    /// `true`, `false`
    Bool(bool),
    /// `none`
    None,
    /// `42`
    Int(i64),
    /// `172.31.16.101`, `fd00::1`
    Ip(IpAddr),
    /// `10.0.0.0/16`, without host bits
    Cidr(IpNet),
    /// `20GiB`, in bytes
    Bytes(u64),
    /// `30s`, in milliseconds
    DurationMs(u64),
    /// `25%`
    Percent(u32),
}

impl LiteralValue {
    /// The token kind of the value.
    pub fn kind(&self) -> SyntaxKind {
        match self {
            Self::Bool(true) => SyntaxKind::TRUE_KW,
            Self::Bool(false) => SyntaxKind::FALSE_KW,
            Self::None => SyntaxKind::NONE_KW,
            Self::Int(_) => SyntaxKind::INT,
            Self::Ip(_) => SyntaxKind::IP,
            Self::Cidr(_) => SyntaxKind::CIDR,
            Self::Bytes(_) => SyntaxKind::BYTES,
            Self::DurationMs(_) => SyntaxKind::DURATION,
            Self::Percent(_) => SyntaxKind::PERCENT,
        }
    }
}

/// The reason why a text is not a literal. The command line reads its values (`--set size=10GB`) in
/// the same way.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LiteralProblem {
    pub code: Code,
    /// The cause, with the text.
    pub message: String,
    pub help: Option<String>,
    /// The literal that was probably meant, and true if that is certain.
    pub instead: Option<(String, bool)>,
}

impl LiteralProblem {
    fn new(code: Code, message: String) -> Self {
        Self {
            code,
            message,
            help: None,
            instead: None,
        }
    }

    fn bad_number(message: String) -> Self {
        Self::new(codes::BAD_NUMBER, message)
    }

    fn help(self, help: impl Into<String>) -> Self {
        Self {
            help: Some(help.into()),
            ..self
        }
    }

    /// Suggests a literal that is certainly meant.
    fn instead(self, literal: String) -> Self {
        Self {
            instead: Some((literal.clone(), true)),
            ..self.help(format!("use `{literal}`"))
        }
    }
}

/// Units of sizes in bytes, the largest first.
const BYTE_UNITS: [(&str, u64); 5] = [
    ("TiB", 1 << 40),
    ("GiB", 1 << 30),
    ("MiB", 1 << 20),
    ("KiB", 1 << 10),
    ("B", 1),
];

/// Units of durations in milliseconds, the largest first.
const DURATION_UNITS: [(&str, u64); 5] = [
    ("d", 86_400_000),
    ("h", 3_600_000),
    ("min", 60_000),
    ("s", 1_000),
    ("ms", 1),
];

/// All units of numbers, as they are written.
pub fn units() -> impl Iterator<Item = &'static str> {
    BYTE_UNITS
        .iter()
        .chain(&DURATION_UNITS)
        .map(|(unit, _)| *unit)
        .chain(["%"])
}

/// Reads a literal that begins with a digit, or an IPv6 address.
///
/// # Errors
/// With the reason and, where possible, the literal that was meant.
pub fn read(text: &str) -> Result<LiteralValue, LiteralProblem> {
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let (number, rest) = text.split_at(digits);
    if text.contains(':') || rest.starts_with(['.', '/']) {
        return address(text);
    }
    let range = |limit: &str| {
        LiteralProblem::new(
            codes::NUMBER_RANGE,
            format!("`{text}` is too large; the maximum is {limit}"),
        )
    };
    // The grammar passes at least one digit; the command line passes anything.
    let amount = match number.parse::<i64>() {
        Ok(amount) => amount.unsigned_abs(),
        Err(_) if digits > 0 => return Err(range("9223372036854775807")),
        Err(_) => {
            return Err(LiteralProblem::bad_number(format!(
                "`{text}` is not a number"
            )));
        }
    };
    let scaled = |size: u64| {
        amount
            .checked_mul(size)
            .filter(|total| i64::try_from(*total).is_ok())
    };
    if rest.is_empty() {
        return Ok(LiteralValue::Int(i64::try_from(amount).unwrap_or(i64::MAX)));
    }
    if rest == "%" {
        return u32::try_from(amount)
            .map(LiteralValue::Percent)
            .map_err(|_| range("4294967295%"));
    }
    if let Some((_, size)) = BYTE_UNITS.iter().find(|(unit, _)| *unit == rest) {
        return scaled(*size)
            .map(LiteralValue::Bytes)
            .ok_or_else(|| range("8388607TiB"));
    }
    if let Some((_, length)) = DURATION_UNITS.iter().find(|(unit, _)| *unit == rest) {
        return scaled(*length)
            .map(LiteralValue::DurationMs)
            .ok_or_else(|| range("106751991167d"));
    }
    Err(bad_unit(text, number, rest))
}

/// The error of a number with unknown letters behind it.
fn bad_unit(text: &str, number: &str, unit: &str) -> LiteralProblem {
    if unit
        .bytes()
        .all(|byte| byte == b'_' || byte.is_ascii_digit())
    {
        let problem =
            LiteralProblem::bad_number(format!("`{text}`: `_` is not allowed in numbers"));
        return problem.instead(text.replace('_', ""));
    }
    let problem = LiteralProblem::bad_number(format!("`{text}`: unknown unit `{unit}`"));
    match canonical_unit(unit) {
        _ if unit == "m" => problem.help(format!(
            "use `{number}min` for minutes, or `{number}MiB` for bytes"
        )),
        Some(unit) => problem.instead(format!("{number}{unit}")),
        None => problem.help("units are B, KiB, MiB, GiB, TiB; ms, s, min, h, d; and %"),
    }
}

/// The unit that a common other spelling means, such as `gb` or `seconds`.
fn canonical_unit(unit: &str) -> Option<&'static str> {
    let lower = unit.to_ascii_lowercase();
    let mut bytes = BYTE_UNITS
        .iter()
        .map(|(unit, _)| *unit)
        .filter(|unit| unit.len() == 3);
    let of_bytes = bytes.find(|unit| {
        let letter = unit[..1].to_ascii_lowercase();
        ["", "b", "i", "ib"]
            .iter()
            .any(|end| lower.strip_prefix(&letter) == Some(end))
    });
    of_bytes.or(match lower.trim_end_matches('s') {
        "b" | "byte" => Some("B"),
        "d" | "day" => Some("d"),
        "h" | "hr" | "hour" => Some("h"),
        "min" | "minute" => Some("min"),
        "sec" | "second" => Some("s"),
        "m" | "msec" | "milli" => Some("ms"),
        "" => Some("s"),
        "percent" | "pct" => Some("%"),
        _ => None,
    })
}

/// Reads an address or a network.
fn address(text: &str) -> Result<LiteralValue, LiteralProblem> {
    let (address, prefix) = match text.split_once('/') {
        Some((address, prefix)) => (address, Some(prefix)),
        None => (text, None),
    };
    let Ok(ip) = address.parse::<IpAddr>() else {
        return Err(bad_address(text, address));
    };
    let Some(prefix) = prefix else {
        return Ok(LiteralValue::Ip(ip));
    };
    let longest = if ip.is_ipv4() { 32 } else { 128 };
    let digits = prefix.len() <= 3 && prefix.bytes().all(|byte| byte.is_ascii_digit());
    let length = prefix.parse::<u8>().ok().filter(|_| digits);
    let Some(network) = length.and_then(|length| IpNet::new(ip, length).ok()) else {
        let message =
            format!("`{text}`: the prefix length `/{prefix}` is not between /0 and /{longest}");
        let problem = LiteralProblem::new(codes::BAD_ADDRESS, message);
        return Err(
            match prefix
                .parse()
                .ok()
                .and_then(|mask| ipnet::ip_mask_to_prefix(mask).ok())
            {
                Some(length) => problem.help(format!("use `{address}/{length}` for this netmask")),
                None => problem,
            },
        );
    };
    let trunc = network.trunc();
    if trunc == network {
        return Ok(LiteralValue::Cidr(network));
    }
    let problem = LiteralProblem::new(codes::HOST_BITS, format!("`{text}` has host bits set"));
    let help = format!("the network is `{trunc}`; the address is `{address}`");
    Err(LiteralProblem {
        instead: Some((trunc.to_string(), false)),
        ..problem.help(help)
    })
}

/// The error of a text that looks like an address or a fraction.
fn bad_address(text: &str, address: &str) -> LiteralProblem {
    let parts: Vec<&str> = address.split('.').collect();
    if text == address && parts.len() == 2 && !address.contains(':') {
        let problem = LiteralProblem::bad_number(format!("`{text}`: fractions are not supported"));
        return problem.help("use a whole number in a smaller unit, a percentage such as `25%`, or quotes for a version");
    }
    if parts.len() == 1 && !address.contains(':') {
        let problem = LiteralProblem::bad_number(format!("`{text}` is not a network"));
        return problem.help("a network is `10.0.0.0/16`; to divide, use `.div()`: `6.div(2)`");
    }
    let problem = LiteralProblem::new(codes::BAD_ADDRESS, format!("`{text}` is not an IP address"));
    if let Some((host, _)) = address
        .split_once(':')
        .filter(|(host, _)| host.parse::<Ipv4Addr>().is_ok())
    {
        return problem.help(format!("an address has no port: `{host}`"));
    }
    // Some programs read a leading zero as octal.
    let plain = parts
        .iter()
        .map(|part| part.trim_start_matches('0'))
        .map(|part| if part.is_empty() { "0" } else { part })
        .collect::<Vec<_>>()
        .join(".");
    match plain.parse::<Ipv4Addr>() {
        Ok(plain) => problem.help(format!("remove the leading zeros: `{plain}`")),
        Err(_) => {
            problem.help("an IPv4 address has four numbers from 0 to 255, such as `172.31.16.101`")
        }
    }
}
