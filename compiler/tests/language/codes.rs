//! Each error code has a page with a wrong and a correct example.

use kit_compiler::CODES;

use crate::frame::{How, framed, run, show};

/// The example below a heading that begins with `word`.
fn example<'p>(page: &'p str, word: &str) -> (How, &'p str) {
    let start = page
        .find(&format!("\n{word}"))
        .unwrap_or_else(|| panic!("no example {word:?} in {page}"))
        + 1;
    let rest = &page[start..];
    let line = rest.lines().next().unwrap_or_default();
    let body = rest.split_once("```kit\n").expect("an example").1;
    // Pages of warnings need warnings.
    let warnings = page.starts_with("# KIT6");
    (
        How {
            warnings,
            ..How::read(line)
        },
        body.split_once("```").expect("an end").0,
    )
}

#[test]
fn wrong_examples_give_their_code() {
    let mut wrong = String::new();
    for info in CODES {
        assert!(
            info.page
                .starts_with(&format!("# {}: {}\n", info.code, info.title)),
            "{} has another heading",
            info.code
        );
        // Internal errors have no example.
        if info.code.as_str() == "KIT5012" {
            continue;
        }
        let (how, text) = example(info.page, "Wrong");
        let outcome = run("wrong.kit", &framed(text), &how);
        // An example may have several errors.
        if !outcome
            .findings
            .diagnostics
            .iter()
            .any(|found| found.code == info.code)
        {
            wrong.push_str(&format!(
                "{}: the wrong example gives\n{}\n",
                info.code,
                show(&outcome.sources, &outcome.findings)
            ));
        }
        let (how, text) = example(info.page, "Right");
        let outcome = run("right.kit", &framed(text), &how);
        if !outcome.findings.diagnostics.is_empty() {
            wrong.push_str(&format!(
                "{}: the right example gives\n{}\n",
                info.code,
                show(&outcome.sources, &outcome.findings)
            ));
        }
    }
    assert!(wrong.is_empty(), "{wrong}");
}

#[test]
fn codes_are_sorted_and_unique() {
    assert!(
        CODES
            .windows(2)
            .all(|pair| pair[0].code.as_str() < pair[1].code.as_str())
    );
}

/// Correct examples of all crates have no errors, except missing modules.
#[test]
fn correct_examples_have_no_errors() {
    let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let (mut wrong, mut count) = (String::new(), 0);
    for directory in [
        "lang/codes",
        "compiler/codes",
        "compiler/loader/codes",
        "src/codes",
    ] {
        for entry in std::fs::read_dir(root.join(directory)).unwrap() {
            let path = entry.unwrap().path();
            let page = std::fs::read_to_string(&path).unwrap();
            let Some(at) = page.find("\nRight") else {
                continue;
            };
            let right = &page[at..];
            let Some((before, body)) = right.split_once("```kit\n") else {
                continue;
            };
            let Some((text, _)) = body.split_once("```") else {
                panic!("{}: no end", path.display())
            };
            if ["--", "`kitc "].iter().any(|word| before.contains(word)) || text.contains("file(") {
                // Pages of the loader are tested in its crate.
                continue;
            }
            count += 1;
            let mut sources = kit_compiler::Sources::new();
            // An example with its own `net` does not need the default one.
            let own_net = ["let net", "/net.kit\"", "as net"]
                .iter()
                .any(|own| text.contains(own));
            let of_frame = |line: &&str| {
                !own_net || !(line.starts_with("resource net") || line.starts_with("let node"))
            };
            let whole: Vec<String> = framed(text)
                .lines()
                .filter(of_frame)
                .map(str::to_owned)
                .collect();
            let root = sources.add("right.kit", whole.join("\n") + "\n");
            for used in text
                .lines()
                .filter_map(|line| line.strip_prefix("use \"")?.split('"').next())
            {
                sources.link(root, used, None);
            }
            let findings = kit_compiler::check(&mut sources, root);
            if findings.has_errors() {
                wrong.push_str(&format!(
                    "{}:\n{}\n",
                    path.display(),
                    show(&sources, &findings)
                ));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong}");
    assert!(count > 60, "only {count} examples");
}
