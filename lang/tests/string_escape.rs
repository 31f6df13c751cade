//! Escapes in strings.

use kit_lang::string_escape::{bad_escapes, escape, unescape};

#[test]
fn unescape_reverses_escape() {
    let text = "a \"b\" \\ \n ${x} $ \u{1b}";
    assert_eq!(unescape(&escape(text)), text);
    assert_eq!(bad_escapes(&escape(text)).next(), None);
}

#[test]
fn invalid_escapes_have_positions() {
    let found = Vec::from_iter(bad_escapes(r"a\qb\u{110000}\"));
    assert_eq!(found, [1..3, 4..6, 14..15]);
    assert_eq!(unescape(r"\u{e9}"), "é");
}
