//! Limits of components.

use std::fmt::Write as _;

use crate::frame::{How, framed, run};

/// A chain of components. Each contains `width` instances of the previous one.
fn chain(length: usize, width: usize) -> String {
    let mut text = String::from("component C0 { output x = 1 }\n");
    for n in 1..length {
        let before = n - 1;
        // Writing to a string cannot fail.
        let _ = writeln!(
            text,
            "component C{n} {{\n  resource inner = {{ for n in 1..={width} {{ \"k${{n}}\" = C{before} {{}} }} }}\n  output x = inner[\"k1\"].x\n}}"
        );
    }
    let _ = writeln!(
        text,
        "resource top = C{} {{}}\noutput x = top.x",
        length - 1
    );
    text
}

fn codes(text: &str) -> Vec<String> {
    let outcome = run("chain.kit", &framed(text), &How::default());
    outcome
        .findings
        .diagnostics
        .iter()
        .map(|found| found.code.as_str().to_owned())
        .collect()
}

#[test]
fn nesting_of_instances_is_limited() {
    assert_eq!(codes(&chain(16, 1)), Vec::<String>::new());
    let deeper = codes(&chain(17, 1));
    assert!(
        !deeper.is_empty() && deeper.iter().all(|code| code == "KIT3017"),
        "{deeper:?}"
    );
}

#[test]
fn number_of_instances_is_limited() {
    let many = codes(&chain(12, 10));
    assert!(
        !many.is_empty() && many.iter().all(|code| code == "KIT3017"),
        "{many:?}"
    );
}
