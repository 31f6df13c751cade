//! Text of scripts.

use kit_lang::script_text::*;

fn text(raw: &str) -> String {
    read(raw).text
}

#[test]
fn common_indentation_is_removed() {
    assert_eq!(text("echo a"), "echo a");
    assert_eq!(text("  echo a  "), "  echo a  ");
    assert_eq!(text("\n  echo a\n  echo b\n"), "echo a\necho b\n");
    assert_eq!(
        text("\n    if a; then\n      b\n    fi\n  "),
        "if a; then\n  b\nfi\n"
    );
    assert_eq!(text("\n  cat <<END\n  x\n  END\n"), "cat <<END\nx\nEND\n");
    assert_eq!(text("\n  a\n\n   \n  b"), "a\n\n\nb");
    assert_eq!(
        text("echo a\n     echo b\n     echo c"),
        "echo a\necho b\necho c"
    );
    assert_eq!(text("\n"), "");
    assert_eq!(text(""), "");
}

#[test]
fn mixed_tabs_and_spaces() {
    assert_eq!(text("\n\ta\n\t\tb\n"), "a\n\tb\n");
    assert_eq!(text("\n\t a\n\t\tb\n"), " a\n\tb\n");
    assert_eq!(text("\n  a\n\tb\n"), "  a\n\tb\n");
}

#[test]
fn crlf_becomes_lf() {
    assert_eq!(text("\r\n  a\r\n  b\r\n"), "a\nb\n");
    assert_eq!(text("\n  a\rb\n"), "a\rb\n");
}

#[test]
fn offsets_in_the_raw_text() {
    let script = read("\n    a\n      b\n");
    assert_eq!((script.lines_before, script.indent), (1, 4));
    let script = read("a\n  b");
    assert_eq!((script.lines_before, script.indent), (0, 2));
}
