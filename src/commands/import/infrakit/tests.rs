//! Tests with the documents in `tests/infrakit`, and with changed ones.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use super::*;

#[path = "../../../../tests/support/golden.rs"]
mod golden;

fn import(text: &str) -> Result<Converted, Vec<Diagnostic>> {
    convert(SourceId(0), text, "groups.json", None)
}

fn samples() -> Vec<PathBuf> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/infrakit");
    let mut found: Vec<PathBuf> = fs::read_dir(directory)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    found.retain(|path| {
        path.extension()
            .is_some_and(|extension| extension == "json")
    });
    found.sort();
    assert!(found.len() >= 4, "{found:?}");
    found
}

/// Returns the errors and warnings of a converted file.
fn problems(text: &str) -> String {
    let mut sources = kit_compiler::Sources::new();
    let root = sources.add("imported.kit", text);
    let found = kit_compiler::check(&mut sources, root).diagnostics;
    found
        .iter()
        .map(|found| format!("{}: {}\n", found.code, found.message))
        .collect()
}

#[test]
fn samples_are_converted_as_expected() {
    for path in samples() {
        let document = fs::read_to_string(&path).unwrap();
        let name = path.file_name().unwrap().to_str().unwrap();
        let converted = convert(SourceId(0), &document, name, None)
            .unwrap_or_else(|errors| panic!("{name}: {errors:?}"));
        assert_eq!(problems(&converted.text), "", "{name}\n{}", converted.text);
        golden::check(&path.with_extension("kit"), &converted.text).unwrap();
        for note in &converted.notes {
            let last = note
                .path
                .rsplit(['.', '[', ']'])
                .find(|step| !step.is_empty())
                .unwrap_or_default();
            let line = document.lines().nth(note.line - 1).unwrap();
            assert!(
                last.parse::<usize>().is_ok() || line.contains(last),
                "{name}:{}: {line}",
                note.line
            );
        }
    }
}

/// Returns the JSON example of a code page below the line `heading`.
fn example<'p>(page: &'p str, heading: &str) -> &'p str {
    let rest = page
        .split_once(&format!("\n{heading}:\n"))
        .expect("an example")
        .1;
    let body = rest.split_once("```json\n").expect("a block").1;
    body.split_once("```").expect("an end").0
}

#[test]
fn examples_of_code_pages_are_right() {
    let mut count = 0;
    for info in codes::CODES
        .iter()
        .filter(|info| info.code.as_str().starts_with("KIT003"))
    {
        let errors = import(example(info.page, "Wrong")).expect_err("an error");
        let codes: Vec<&str> = errors.iter().map(|error| error.code.as_str()).collect();
        assert_eq!(codes, [info.code.as_str()], "{errors:?}");
        let converted = import(example(info.page, "Right"))
            .unwrap_or_else(|errors| panic!("{}: {errors:?}", info.code));
        assert_eq!(problems(&converted.text), "", "{}", converted.text);
        count += 1;
    }
    assert_eq!(count, 3);
}

/// Adds the JSON pointers of a value and of all values in it.
fn pointers(value: &Value, pointer: &str, found: &mut Vec<String>) {
    found.push(pointer.to_owned());
    match value {
        Value::Object(fields) => {
            for (key, value) in fields {
                pointers(
                    value,
                    &format!("{pointer}/{}", key.replace('~', "~0").replace('/', "~1")),
                    found,
                );
            }
        }
        Value::Array(items) => {
            for (index, value) in items.iter().enumerate() {
                pointers(value, &format!("{pointer}/{index}"), found);
            }
        }
        _ => {}
    }
}

#[test]
fn any_document_gives_errors_or_valid_syntax() {
    let values = [
        json!(null),
        json!(-1),
        json!(""),
        json!([]),
        json!({}),
        json!("{{ var `x` }}"),
        json!("\u{0}\n# \"${x}\" */ \u{202e}"),
        json!("10.0.0.1"),
        json!(["255.255.255.254", "group"]),
        json!({ "Plugin": "combo", "Properties": { "Plugin": "combo" } }),
    ];
    let (mut converted, mut refused) = (0, 0);
    for path in samples() {
        let document: Value = serde_json::from_str(&fs::read_to_string(&path).unwrap()).unwrap();
        let mut all = Vec::new();
        pointers(&document, "", &mut all);
        for (index, pointer) in all.iter().enumerate() {
            let mut changed = document.clone();
            *changed.pointer_mut(pointer).unwrap() = values[index % values.len()].clone();
            let text = serde_json::to_string_pretty(&changed).unwrap();
            match import(&text) {
                Ok(found) => {
                    converted += 1;
                    // Only text without syntax errors can be formatted.
                    assert_eq!(
                        kit_lang::format(&found.text).as_deref(),
                        Ok(found.text.as_str()),
                        "{pointer}\n{text}"
                    );
                }
                Err(errors) => {
                    refused += 1;
                    assert!(
                        !errors.is_empty()
                            && errors
                                .iter()
                                .all(|error| error.span.end as usize <= text.len())
                    );
                }
            }
        }
    }
    assert!(
        converted > 50 && refused > 50,
        "{converted} converted, {refused} refused"
    );
}

#[test]
fn truncated_document_is_invalid_json() {
    let document = fs::read_to_string(samples().remove(0)).unwrap();
    for end in (0..document.trim_end().len()).filter(|end| document.is_char_boundary(*end)) {
        let errors = import(&document[..end]).expect_err("an incomplete document");
        assert_eq!(errors.len(), 1, "{errors:?}");
        assert_eq!(errors[0].code, codes::NOT_JSON);
        assert!(errors[0].span.end as usize <= end);
    }
}

#[test]
fn all_errors_are_reported() {
    let document = r#"[
      { "ID": "m", "Properties": { "Allocation": { "LogicalIDs": ["10.0.1.11", "10.0.1.11"] },
        "Instance": { "Plugin": 3 }, "Flavor": { "Plugin": "swarm/manager" } } },
      { "ID": "w", "Properties": { "Allocation": { "Size": 1, "LogicalIDs": ["a"] }, "Instance": { "Plugin": "file" } } },
      { "Properties": {} }
    ]"#;
    let errors = import(document).expect_err("errors");
    let shown: Vec<String> = errors
        .iter()
        .map(|error| format!("{} {}", error.code, error.message))
        .collect();
    assert_eq!(
        shown,
        [
            "KIT0031 duplicate logical ID \"10.0.1.11\"",
            "KIT0031 [0].Properties.Instance.Plugin: expected the name of a plugin, found a number",
            "KIT0031 group \"w\" has no `Flavor`",
            "KIT0031 [1].Properties.Allocation: expected either `Size` or `LogicalIDs`",
            "KIT0031 [2]: group without an `ID`",
        ]
    );
}
