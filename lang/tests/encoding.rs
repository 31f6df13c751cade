//! The binary form of syntax trees.
#![allow(clippy::unwrap_used)]

use kit_lang::{Parse, parse};

#[test]
fn a_decoded_tree_equals_the_parsed_one() {
    for text in ["", "# größe\nlet a = []\n", include_str!("syntax.kit")] {
        let parsed = parse(text);
        let decoded = Parse::decode(text, &parsed.encode().unwrap()).unwrap();
        assert_eq!(decoded.syntax().green(), parsed.syntax().green());
    }
}

#[test]
fn a_tree_with_errors_is_not_encoded() {
    assert_eq!(parse("let size = ").encode(), None);
}

#[test]
fn a_token_that_does_not_fit_a_record_is_not_encoded() {
    assert!(parse(&"#".repeat(65_535)).encode().is_some());
    assert_eq!(parse(&"#".repeat(65_536)).encode(), None);
}

#[test]
fn a_partial_tree_and_a_text_of_another_length_are_refused() {
    let text = "let size = 3";
    let bytes = parse(text).encode().unwrap();
    for end in 0..bytes.len() {
        assert!(Parse::decode(text, &bytes[..end]).is_none(), "{end}");
    }
    assert!(Parse::decode("let size = ", &bytes).is_none());
    assert!(Parse::decode("let size = 30", &bytes).is_none());
}
