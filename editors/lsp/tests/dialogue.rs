//! Golden tests of requests and responses. Each case in `tests/dialogue/` is a `.kit` file or a
//! directory.
//!
//! Comments in the files are requests: `#   ^ hover` refers to the position above the caret,
//! `#= symbols` to the file or to the start of the previous line. The expected response follows in
//! lines that begin with `#: `. The server receives the text without requests and responses.
//! `KIT_UPDATE=1` updates the responses.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use crate::client::{Client, url};
use crate::golden;

/// A request in a test file.
struct Question {
    /// Line number in the test file.
    line: usize,
    /// Position in the text that the server receives.
    place: (usize, usize),
    words: String,
}

/// A parsed test file.
struct Script {
    path: PathBuf,
    lines: Vec<String>,
    text: String,
    questions: Vec<Question>,
}

impl Script {
    fn read(path: &Path, at: PathBuf) -> Script {
        let written = fs::read_to_string(path).unwrap();
        let lines: Vec<String> = written
            .lines()
            .filter(|line| !is_answer(line))
            .map(str::to_owned)
            .collect();
        let mut text = String::new();
        let mut questions = Vec::new();
        let mut count = 0;
        for (number, line) in lines.iter().enumerate() {
            if let Some((column, words)) = question(line) {
                let place = (count - 1, column);
                questions.push(Question {
                    line: number,
                    place,
                    words: words.to_owned(),
                });
                continue;
            }
            text.push_str(line);
            text.push('\n');
            count += 1;
        }
        Script {
            path: at,
            lines,
            text,
            questions,
        }
    }
}

fn is_answer(line: &str) -> bool {
    line.starts_with("#: ") || line == "#:"
}

fn question(line: &str) -> Option<(usize, &str)> {
    let rest = line.strip_prefix('#')?;
    if let Some(words) = rest.strip_prefix("= ") {
        return Some((0, words));
    }
    let mark = rest.trim_start_matches(' ');
    let words = mark.strip_prefix("^ ")?;
    Some((1 + rest.len() - mark.len(), words))
}

#[test]
fn dialogues() {
    let all = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/dialogue");
    let mut cases: Vec<PathBuf> = fs::read_dir(&all)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    cases.sort();
    assert!(cases.len() > 5);
    let mut asked = std::collections::BTreeSet::new();
    let mut wrong = Vec::new();
    for case in &cases {
        wrong.extend(dialogue(case, &mut asked));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    // Every supported request must be tested.
    let missing: Vec<&&str> = METHODS
        .iter()
        .map(|(word, _)| word)
        .filter(|word| !asked.contains(**word))
        .collect();
    assert!(missing.is_empty(), "not tested: {missing:?}");
}

fn dialogue(case: &Path, asked: &mut std::collections::BTreeSet<String>) -> Vec<String> {
    let directory = tempfile::tempdir().unwrap();
    let real = fs::canonicalize(directory.path()).unwrap();
    let work = real.join("work");
    // The search for the cluster file of a parameter file ends at a repository.
    fs::create_dir_all(work.join(".git")).unwrap();
    let files: Vec<PathBuf> = if case.is_dir() {
        let mut files: Vec<PathBuf> = fs::read_dir(case)
            .unwrap()
            .map(|entry| entry.unwrap().path())
            .collect();
        files.sort();
        files
    } else {
        vec![case.to_owned()]
    };
    let mut scripts: Vec<(PathBuf, Script)> = Vec::new();
    for file in files {
        let at = work.join(file.file_name().unwrap());
        let script = Script::read(&file, at.clone());
        fs::write(&at, &script.text).unwrap();
        scripts.push((file, script));
    }
    let mut client = Client::start(&[&work], &real.join("pages"));
    for (_, script) in &scripts {
        // Files without requests stay closed, to test modules that are not open.
        if !script.questions.is_empty() {
            client.open(&script.path, &script.text);
        }
    }
    let mut wrong = Vec::new();
    for (file, script) in &scripts {
        let mut out: Vec<String> = Vec::new();
        let mut questions = script.questions.iter().peekable();
        for (number, line) in script.lines.iter().enumerate() {
            out.push(line.clone());
            let Some(question) = questions.next_if(|question| question.line == number) else {
                continue;
            };
            let word = question.words.split_whitespace().next().unwrap_or_default();
            asked.insert(word.to_owned());
            let answer = ask(&mut client, script, question, &real);
            let lines = if answer.is_empty() {
                vec!["nothing".to_owned()]
            } else {
                answer
            };
            out.extend(
                lines
                    .iter()
                    .map(|line| format!("#: {line}").trim_end().to_owned()),
            );
        }
        let out = out.join("\n") + "\n";
        wrong.extend(golden::check(file, &out).err());
    }
    assert_eq!(client.logged, Vec::<String>::new());
    assert_eq!(client.end(), kit_lsp::Ended::Properly);
    wrong
}

/// Request names in the test files, and the LSP methods.
const METHODS: &[(&str, &str)] = &[
    ("diagnostics", ""),
    ("hover", "textDocument/hover"),
    ("definition", "textDocument/definition"),
    ("references", "textDocument/references"),
    ("rename", "textDocument/rename"),
    ("symbols", "textDocument/documentSymbol"),
    ("format", "textDocument/formatting"),
    ("complete", "textDocument/completion"),
    ("signature", "textDocument/signatureHelp"),
    ("folding", "textDocument/foldingRange"),
    ("actions", "textDocument/codeAction"),
    ("apply", "textDocument/codeAction"),
];

fn ask(client: &mut Client, script: &Script, question: &Question, root: &Path) -> Vec<String> {
    let mut words = question.words.split_whitespace();
    let word = words.next().unwrap();
    let rest: Vec<&str> = words.collect();
    let method = METHODS
        .iter()
        .find(|(known, _)| *known == word)
        .unwrap_or_else(|| panic!("no question `{word}`"))
        .1;
    let uri = url(&script.path);
    let (line, column) = question.place;
    let position = json!({ "line": line, "character": column });
    let document = json!({ "uri": uri });
    let lines: Vec<&str> = script.text.lines().collect();
    // `actions LENGTH` selects that many characters.
    let length: usize = rest
        .first()
        .and_then(|first| first.parse().ok())
        .unwrap_or(0);
    let selected =
        json!({ "start": position, "end": { "line": line, "character": column + length } });
    let params = match word {
        "diagnostics" => {
            client.settle();
            let found = client.diagnostics.get(&uri).cloned().unwrap_or_default();
            return found
                .iter()
                .flat_map(|found| diagnostic(found, &lines, root))
                .collect();
        }
        "references" => json!({
            "textDocument": document, "position": position, "context": { "includeDeclaration": true }
        }),
        "rename" => json!({ "textDocument": document, "position": position, "newName": rest[0] }),
        "format" => {
            json!({ "textDocument": document, "options": { "tabSize": 2, "insertSpaces": true } })
        }
        "actions" | "apply" => {
            let context = json!({ "diagnostics": [] });
            json!({ "textDocument": document, "range": if word == "apply" { json!({ "start": position, "end": position }) } else { selected }, "context": context })
        }
        _ => json!({ "textDocument": document, "position": position }),
    };
    let answer = match client.request(method, params) {
        Ok(answer) => answer,
        Err(message) => return vec![format!("refused: {message}")],
    };
    match word {
        "hover" => {
            let text = answer["contents"]["value"].as_str().unwrap_or_default();
            let range = (!answer["range"].is_null()).then(|| range(&answer["range"], &lines));
            range
                .into_iter()
                .chain(text.lines().map(str::to_owned))
                .collect()
        }
        "definition" => places(&json!([answer]), root),
        "references" => places(&answer, root),
        "rename" => changes(&answer, script, root),
        "symbols" => symbols(&answer, 0, &lines),
        "signature" => each(&answer["signatures"], |one| {
            let label = one["label"].as_str().unwrap();
            let active = usize::try_from(one["activeParameter"].as_u64().unwrap_or(0)).unwrap();
            let offsets = &one["parameters"][active]["label"];
            let number = |index: usize| {
                offsets[index]
                    .as_u64()
                    .map_or(0, |number| usize::try_from(number).unwrap())
            };
            format!("{label} active: {:?}", &label[number(0)..number(1)])
        }),
        "folding" => each(&answer, |one| {
            let number = |field: &str| one[field].as_u64().unwrap() + 1;
            format!(
                "{}-{} {}",
                number("startLine"),
                number("endLine"),
                one["kind"].as_str().unwrap_or("code")
            )
        }),
        "format" => edits(&answer, &lines),
        "complete" => {
            let mut items: Vec<&Value> = answer.as_array().into_iter().flatten().collect();
            items.sort_by_key(|item| item["sortText"].as_str().unwrap_or_default().to_owned());
            let wanted = rest.first().copied().unwrap_or_default();
            let shown = items
                .into_iter()
                .filter(|item| item["label"].as_str().unwrap().contains(wanted));
            shown
                .map(|item| {
                    let text = item["textEdit"]["newText"].as_str().unwrap_or_default();
                    let detail = item["detail"]
                        .as_str()
                        .map(|detail| format!(": {detail}"))
                        .unwrap_or_default();
                    format!(
                        "{}{detail} => {}",
                        item["label"].as_str().unwrap(),
                        text.replace('\n', "\\n")
                    )
                })
                .collect()
        }
        "actions" => each(&answer, |one| {
            let preferred = if one["isPreferred"] == true {
                " (preferred)"
            } else {
                ""
            };
            format!(
                "{}: {}{preferred}",
                one["kind"].as_str().unwrap(),
                one["title"].as_str().unwrap()
            )
        }),
        "apply" => {
            let title = rest.join(" ");
            let found = answer
                .as_array()
                .into_iter()
                .flatten()
                .find(|one| one["title"].as_str().unwrap().starts_with(&title));
            found
                .map(|found| changes(&found["edit"], script, root))
                .unwrap_or_default()
        }
        _ => unreachable!("each question has its answer"),
    }
}

fn each(answer: &Value, show: impl Fn(&Value) -> String) -> Vec<String> {
    answer.as_array().into_iter().flatten().map(show).collect()
}

/// Formats a range, with its text if it is on one line.
fn range(range: &Value, lines: &[&str]) -> String {
    let number =
        |end: &str, field: &str| usize::try_from(range[end][field].as_u64().unwrap()).unwrap();
    let (first, last) = (number("start", "line"), number("end", "line"));
    let (from, to) = (number("start", "character"), number("end", "character"));
    let shown = format!("{}:{}-{}:{}", first + 1, from + 1, last + 1, to + 1);
    match lines.get(first).and_then(|line| line.get(from..to)) {
        Some(text) if first == last => format!("{shown} `{text}`"),
        _ => shown,
    }
}

fn file(uri: &str, root: &Path) -> String {
    let root = format!("{}/", url(root));
    uri.strip_prefix(&root).map_or_else(
        || uri.to_owned(),
        |rest| rest.strip_prefix("work/").unwrap_or(rest).to_owned(),
    )
}

fn place(location: &Value, root: &Path) -> String {
    format!(
        "{} {}",
        file(location["uri"].as_str().unwrap(), root),
        range(&location["range"], &[])
    )
}

fn places(answer: &Value, root: &Path) -> Vec<String> {
    answer
        .as_array()
        .into_iter()
        .flatten()
        .filter(|one| !one.is_null())
        .map(|one| place(one, root))
        .collect()
}

fn symbols(answer: &Value, level: usize, lines: &[&str]) -> Vec<String> {
    let mut all = Vec::new();
    for one in answer.as_array().into_iter().flatten() {
        let detail = one["detail"]
            .as_str()
            .map(|detail| format!(": {detail}"))
            .unwrap_or_default();
        let indent = "  ".repeat(level);
        all.push(format!(
            "{indent}{} ({}){detail} {}",
            one["name"].as_str().unwrap(),
            one["kind"],
            range(&one["selectionRange"], lines)
        ));
        all.extend(symbols(&one["children"], level + 1, lines));
    }
    all
}

fn edits(answer: &Value, lines: &[&str]) -> Vec<String> {
    each(answer, |one| {
        let text = one["newText"].as_str().unwrap().replace('\n', "\\n");
        format!("{} => {text}", range(&one["range"], lines))
    })
}

fn changes(edit: &Value, script: &Script, root: &Path) -> Vec<String> {
    let Some(changes) = edit["changes"].as_object() else {
        return Vec::new();
    };
    let mut all = Vec::new();
    for (uri, found) in changes {
        let name = file(uri, root);
        let own = *uri == url(&script.path);
        let lines: Vec<&str> = if own {
            script.text.lines().collect()
        } else {
            Vec::new()
        };
        all.extend(
            edits(found, &lines)
                .into_iter()
                .map(|edit| if own { edit } else { format!("{name} {edit}") }),
        );
    }
    all.sort();
    all
}

fn diagnostic(found: &Value, lines: &[&str], root: &Path) -> Vec<String> {
    let kind = if found["severity"] == 1 {
        "error"
    } else {
        "warning"
    };
    let tags = if found["tags"][0] == 1 {
        " (unnecessary)"
    } else {
        ""
    };
    let message = found["message"].as_str().unwrap().replace('\n', "; ");
    let code = found["code"].as_str().unwrap();
    let mut all = vec![format!(
        "{} {kind} {code}{tags}: {message}",
        range(&found["range"], lines)
    )];
    let page = found["codeDescription"]["href"]
        .as_str()
        .map(|href| file(href, root));
    assert_eq!(page, Some(format!("pages/explain/{code}.md")));
    for related in found["relatedInformation"].as_array().into_iter().flatten() {
        all.push(format!(
            "  {} {}",
            place(&related["location"], root),
            related["message"].as_str().unwrap()
        ));
    }
    all
}
