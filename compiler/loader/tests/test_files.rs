//! Tests of test files: diagnostics must point to the right one of the two files.

use kit_compiler::Sources;
use kit_lang::Span;
use kit_loader::Joined;

const TESTS: &str = "test \"a\" {\n  require unknown == 3 else \"no\"\n}\n";

/// Codes of the diagnostics, each with the text at its position.
fn found(tests: &str, file: &str) -> Vec<(String, String)> {
    let mut sources = Sources::new();
    let tested = sources.add("one.kit", file);
    let (joined, alone) = Joined::new(&mut sources, "one.test.kit", tests, tested);
    let found = if alone.has_errors() {
        alone
    } else {
        let checked = kit_compiler::check(&mut sources, joined.root);
        joined.of_tests(checked)
    };
    let shown = |span: Span| {
        let source = sources.get(span.source).unwrap();
        format!(
            "{}: {}",
            source.name,
            &source.text[span.start as usize..span.end as usize]
        )
    };
    found
        .diagnostics
        .iter()
        .map(|one| (one.code.to_string(), shown(one.span)))
        .collect()
}

#[test]
fn diagnostics_map_to_their_files() {
    let file = "\u{feff}let total = undefined\nlet unused = 1\n";
    let places: Vec<String> = found(TESTS, file)
        .into_iter()
        .map(|(_, place)| place)
        .collect();
    // Warnings about the tested file are reported only when it is checked itself.
    assert!(
        places.contains(&"one.kit: undefined".to_owned()),
        "{places:?}"
    );
    assert!(
        places.contains(&"one.test.kit: unknown".to_owned()),
        "{places:?}"
    );
    assert!(
        !places.iter().any(|place| place.contains("unused")),
        "{places:?}"
    );
}

#[test]
fn test_file_allows_only_tests() {
    let wrong = found("let unknown = 3\n", "let total = 3\n");
    assert_eq!(
        wrong,
        [("KIT0022".to_owned(), "one.test.kit: let".to_owned())]
    );
}
