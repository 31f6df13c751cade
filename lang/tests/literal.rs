//! Values of literals, and suggestions for wrong ones.

use kit_lang::literal::*;

#[test]
fn reads_values() {
    assert_eq!(read("42"), Ok(LiteralValue::Int(42)));
    assert_eq!(read("20GiB"), Ok(LiteralValue::Bytes(20 << 30)));
    assert_eq!(read("250ms"), Ok(LiteralValue::DurationMs(250)));
    assert_eq!(read("2d"), Ok(LiteralValue::DurationMs(172_800_000)));
    assert_eq!(read("25%"), Ok(LiteralValue::Percent(25)));
    assert_eq!(
        read("fd00::1"),
        Ok(LiteralValue::Ip("fd00::1".parse().unwrap()))
    );
    assert_eq!(
        read("fd00::/8"),
        Ok(LiteralValue::Cidr("fd00::/8".parse().unwrap()))
    );
    assert_eq!(
        read("10.0.0.0/16"),
        Ok(LiteralValue::Cidr("10.0.0.0/16".parse().unwrap()))
    );
}

#[test]
fn suggests_the_literal_that_was_meant() {
    for (text, literal) in [
        ("10GB", "10GiB"),
        ("10g", "10GiB"),
        ("30sec", "30s"),
        ("2hours", "2h"),
        ("1_000", "1000"),
        ("10.0.0.1/16", "10.0.0.0/16"),
    ] {
        assert_eq!(
            read(text)
                .expect_err(text)
                .instead
                .map(|(literal, _)| literal)
                .as_deref(),
            Some(literal),
            "{text}"
        );
    }
}

#[test]
fn explains_other_mistakes() {
    for (text, expected) in [
        ("5m", "`5min` for minutes"),
        ("7x", "units are"),
        ("1.5GiB", "a smaller unit"),
        ("1.2.3.400", "four numbers"),
        ("10.0.0.01", "`10.0.0.1`"),
        ("10.0.0.0/33", "/0 and /32"),
        ("10.0.0.1:22", "no port"),
        ("6/2", "6.div(2)"),
        ("fd00::1::2", "not an IP address"),
        ("9223372036854775808", "too large"),
        ("9999999TiB", "too large"),
    ] {
        let problem = read(text).expect_err(text);
        let all = format!("{}: {}", problem.message, problem.help.unwrap_or_default());
        assert!(all.contains(expected), "{all}");
    }
}
