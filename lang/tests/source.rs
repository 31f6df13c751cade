//! Positions in a source, and its decoding.

use kit_lang::{LineColumn, Source, SourceId, Span, decode};

#[test]
fn columns_count_characters() {
    let text = "a\néö = 1\n";
    let source = Source::new(SourceId(0), "", text);
    assert_eq!(source.position(0), LineColumn { line: 1, column: 1 });
    assert_eq!(source.position(1), LineColumn { line: 1, column: 2 });
    assert_eq!(source.position(7), LineColumn { line: 2, column: 4 });
    assert_eq!(source.position(3), LineColumn { line: 2, column: 1 });
    assert_eq!(source.position(9_999), LineColumn { line: 3, column: 1 });
    assert_eq!(source.line(2), Some("éö = 1"));
    assert_eq!(source.line(4), None);
}

#[test]
fn invalid_utf8_has_a_position() {
    let (text, found) = decode(b"name = \"caf\xe9\"\nx = 1", SourceId(3));
    let found = found.expect("an error");
    assert_eq!(
        found.span,
        Span {
            source: SourceId(3),
            start: 11,
            end: 14
        }
    );
    assert!(text.ends_with("x = 1"));
    assert!(decode("grün".as_bytes(), SourceId(0)).1.is_none());
}
