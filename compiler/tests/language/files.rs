//! Data files with any content, and files with the line breaks of Windows.

use kit_compiler::{Findings, Sources, check};
use proptest::prelude::*;

use crate::frame::show;

/// Checks `program`, which reads the file `name`.
fn checked(program: &str, name: &str, text: &str) -> (Sources, Findings) {
    let mut sources = Sources::new();
    let root = sources.add("cluster.kit", program);
    let file = sources.add(name, text);
    sources.link_file(root, name, Some(file));
    let findings = check(&mut sources, root);
    (sources, findings)
}

fn errors(program: &str, name: &str, text: &str) -> String {
    let (sources, findings) = checked(program, name, text);
    show(&sources, &findings)
}

#[test]
fn checkout_on_windows_gives_the_same_values() {
    let program = r#"
        let setup: script = file("a.sh")
        require setup == sh"""
          #!/bin/bash
          true
        """ else "equal""#;
    assert_eq!(
        errors(program, "a.sh", "\u{feff}#!/bin/bash\r\ntrue\r\n"),
        ""
    );
}

#[test]
fn byte_order_mark_keeps_positions() {
    let program = r#"let ports: list<int> = file("a.json")"#;
    let (sources, findings) = checked(program, "a.json", "\u{feff}[1,\r\n true]");
    let span = findings.diagnostics[0].span;
    assert_eq!(&sources.text(span.source)[span.bytes()], "true");
}

#[test]
fn long_list_is_an_error() {
    let program = r#"let ports: list<int> = file("a.json")"#;
    let found = errors(program, "a.json", &format!("[{}1]", "1,".repeat(100_000)));
    assert!(found.contains("more than 100000 elements"), "{found}");
}

proptest! {
    #[test]
    fn any_text_gives_a_value_or_one_error_in_the_file(
        extension in prop::sample::select(&["json", "yaml", "toml"][..]),
        text in r#"([\[\]{}:,=" \n&*!|#.é-]|a|1|null|"a"|a = |a: ){0,30}"#,
    ) {
        let name = format!("data.{extension}");
        let program = format!("let data: map<list<int>?> = file({name:?})");
        let (sources, findings) = checked(&program, &name, &text);
        prop_assert!(findings.diagnostics.len() <= 1, "{}", show(&sources, &findings));
        for error in &findings.diagnostics {
            prop_assert_eq!(sources.name(error.span.source), &name);
            prop_assert!(text.get(error.span.bytes()).is_some());
        }
    }
}
