//! Compares the keyword lists of all editors with `kit_lang::KEYWORDS`, and their types, units and
//! built-in names with the compiler.

use std::collections::BTreeSet;
use std::fs;

use kit_lang::{KEYWORDS, KeywordClass};
use serde_json::Value;

use crate::texts;

fn words() -> BTreeSet<String> {
    KEYWORDS
        .iter()
        .map(|keyword| keyword.word.to_owned())
        .collect()
}

fn file(path: &str) -> String {
    fs::read_to_string(texts::root().join("editors").join(path))
        .unwrap_or_else(|why| panic!("{path}: {why}"))
}

fn is_word(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_lowercase())
}

/// Fails if a list has missing or additional words.
fn assert_same(list: &str, found: &BTreeSet<String>, wanted: &BTreeSet<String>) {
    let lacks: Vec<_> = wanted.difference(found).collect();
    let surplus: Vec<_> = found.difference(wanted).collect();
    assert!(
        lacks.is_empty() && surplus.is_empty(),
        "{list} lacks {lacks:?}, and has {surplus:?} too many"
    );
}

/// All quoted strings in a text that are words.
fn quoted_words(text: &str) -> BTreeSet<String> {
    text.split('"')
        .skip(1)
        .step_by(2)
        .filter(|word| is_word(word))
        .map(str::to_owned)
        .collect()
}

#[test]
fn keywords_are_unique() {
    assert_eq!(words().len(), KEYWORDS.len());
}

#[test]
fn tree_sitter_grammar_keywords() {
    fn strings(value: &Value, into: &mut BTreeSet<String>) {
        match value {
            Value::Object(map) => {
                if map.get("type").and_then(Value::as_str) == Some("STRING") {
                    into.extend(
                        map.get("value")
                            .and_then(Value::as_str)
                            .filter(|word| is_word(word))
                            .map(str::to_owned),
                    );
                }
                map.values().for_each(|value| strings(value, into));
            }
            Value::Array(list) => list.iter().for_each(|value| strings(value, into)),
            _ => {}
        }
    }
    let grammar: Value =
        serde_json::from_str(&file("tree-sitter-kit/src/grammar.json")).expect("JSON");
    let mut found = BTreeSet::new();
    strings(&grammar["rules"], &mut found);
    assert_same("grammar.js", &found, &words());
}

#[test]
fn tree_sitter_highlight_keywords() {
    let query = file("tree-sitter-kit/queries/highlights.scm");
    let from = query
        .find("; ---- Keywords")
        .expect("a section with keywords");
    let to = query
        .find("; ---- Declarations")
        .expect("a section with declarations");
    let mut found = quoted_words(&query[from..to]);
    // These keywords are nodes.
    found.extend(
        ["true", "false", "none"]
            .into_iter()
            .filter(|word| query.contains(&format!("({word})")))
            .map(str::to_owned),
    );
    assert_same("queries/highlights.scm", &found, &words());
}

#[test]
fn tree_sitter_highlight_built_in_names() {
    let query = file("tree-sitter-kit/queries/highlights.scm");
    let names: Vec<String> = kit_compiler::BUILT_IN_NAMES
        .iter()
        .map(|name| format!("\"{name}\""))
        .collect();
    assert!(
        query.contains(&format!("(#any-of? @variable.builtin {})", names.join(" "))),
        "{names:?}"
    );
}

#[test]
fn tree_sitter_grammar_units() {
    let grammar = file("tree-sitter-kit/grammar.js");
    let line = |rule: &str| {
        let line = grammar
            .lines()
            .find(|line| line.trim_start().starts_with(rule))
            .unwrap_or_else(|| panic!("no {rule}"));
        let units = line.split(['(', ')']).nth(3).unwrap_or_default();
        units.split('|').map(str::to_owned).collect::<BTreeSet<_>>()
    };
    let mut found = line("bytes:");
    found.extend(line("duration:"));
    assert_same(
        "grammar.js",
        &found,
        &kit_lang::literal::units()
            .filter(|unit| *unit != "%")
            .map(str::to_owned)
            .collect(),
    );
}

/// The text between two markers.
fn between<'t>(text: &'t str, from: &str, to: &str) -> &'t str {
    let start = text.find(from).unwrap_or_else(|| panic!("no `{from}`")) + from.len();
    let length = text[start..]
        .find(to)
        .unwrap_or_else(|| panic!("no `{to}` behind `{from}`"));
    &text[start..start + length]
}

/// The alternatives of the first group in a regular expression.
fn alternatives(expression: &str) -> BTreeSet<String> {
    let inner = expression
        .split(['(', ')'])
        .find(|part| part.contains('|') && !part.starts_with('?'))
        .unwrap_or_default();
    inner.split('|').map(str::to_owned).collect()
}

fn of_class(class: KeywordClass) -> BTreeSet<String> {
    KEYWORDS
        .iter()
        .filter(|keyword| keyword.class == class)
        .map(|keyword| keyword.word.to_owned())
        .collect()
}

fn names(list: &[&str]) -> BTreeSet<String> {
    list.iter().map(|name| (*name).to_owned()).collect()
}

#[test]
fn vscode_grammar_keywords() {
    let grammar: Value =
        serde_json::from_str(&file("vscode/syntaxes/kit.tmLanguage.json")).expect("JSON");
    let rule = |name: &str| {
        grammar["repository"][name]["match"]
            .as_str()
            .unwrap_or_else(|| panic!("no {name}"))
            .to_owned()
    };
    let words_of = |name: &str| {
        // Skip the group that matches the start of the line.
        alternatives(rule(name).trim_start_matches(r"(?:^\s*|(?<=\{)\s*)"))
    };
    assert_same(
        "kit.tmLanguage.json",
        &words_of("declaration-words"),
        &of_class(KeywordClass::Declaration),
    );
    assert_same(
        "kit.tmLanguage.json",
        &words_of("part-words"),
        &of_class(KeywordClass::Part),
    );
    assert_same(
        "kit.tmLanguage.json",
        &words_of("control-words"),
        &of_class(KeywordClass::Control),
    );
    assert_same(
        "kit.tmLanguage.json",
        &words_of("constant-words"),
        &of_class(KeywordClass::Constant),
    );
    assert_same(
        "kit.tmLanguage.json",
        &words_of("built-in-types"),
        &names(kit_compiler::BUILT_IN_TYPES),
    );
    assert_same(
        "kit.tmLanguage.json",
        &words_of("built-in-names"),
        &names(&kit_compiler::BUILT_IN_NAMES),
    );
    let quantities = grammar["repository"]["quantities"]["patterns"][0]["match"]
        .as_str()
        .expect("an expression");
    assert_same(
        "kit.tmLanguage.json",
        &alternatives(quantities),
        &kit_lang::literal::units().map(str::to_owned).collect(),
    );
}

#[test]
fn vim_syntax_keywords() {
    let syntax = file("vim/syntax/kit.vim");
    let words_of = |group: &str| {
        let line = between(&syntax, &format!("syn match {group} "), "\n");
        between(line, r"\%(", r"\)")
            .split(r"\|")
            .map(str::to_owned)
            .collect::<BTreeSet<_>>()
    };
    assert_same(
        "syntax/kit.vim",
        &words_of("kitDeclaration"),
        &of_class(KeywordClass::Declaration),
    );
    assert_same(
        "syntax/kit.vim",
        &words_of("kitPart"),
        &of_class(KeywordClass::Part),
    );
    assert_same(
        "syntax/kit.vim",
        &words_of("kitControl"),
        &of_class(KeywordClass::Control),
    );
    assert_same(
        "syntax/kit.vim",
        &words_of("kitConstant"),
        &of_class(KeywordClass::Constant),
    );
    assert_same(
        "syntax/kit.vim",
        &words_of("kitBuiltIn"),
        &names(&kit_compiler::BUILT_IN_NAMES),
    );
    let types = kit_compiler::BUILT_IN_TYPES.join(r"\|");
    let lines = syntax
        .lines()
        .filter(|line| line.starts_with("syn match kitBuiltInType "));
    assert!(
        lines.clone().count() > 0 && lines.clone().all(|line| line.contains(&types)),
        "syntax/kit.vim lacks {types}"
    );
    let units: BTreeSet<String> = kit_lang::literal::units().map(str::to_owned).collect();
    let mut found: BTreeSet<String> = between(
        &syntax,
        r"syn match kitQuantity /\%(\w\|\.\)\@1<!\d\+\%(",
        r"\)",
    )
    .split(r"\|")
    .map(str::to_owned)
    .collect();
    found.extend(syntax.contains(r"\d\+%/").then(|| "%".to_owned()));
    assert_same("syntax/kit.vim", &found, &units);
}

#[test]
fn helix_queries_are_valid() {
    let queries = [
        "highlights",
        "locals",
        "injections",
        "indents",
        "textobjects",
    ];
    let mut highlighting = String::new();
    for name in queries {
        let query = file(&format!("helix/queries/kit/{name}.scm"));
        if let Err(why) = tree_sitter::Query::new(&tree_sitter_kit::LANGUAGE.into(), &query) {
            panic!("{name}: {why}");
        }
        // Helix concatenates these queries.
        if ["highlights", "locals", "injections"].contains(&name) {
            highlighting.push_str(&query);
        }
    }
    assert!(tree_sitter::Query::new(&tree_sitter_kit::LANGUAGE.into(), &highlighting).is_ok());
    let query = file("helix/queries/kit/highlights.scm");
    let mut found = quoted_words(between(&query, "; ---- Keywords", "; ---- Declarations"));
    found.extend(
        ["true", "false", "none"]
            .into_iter()
            .filter(|word| query.contains(&format!("({word})")))
            .map(str::to_owned),
    );
    assert_same("helix/queries/kit/highlights.scm", &found, &words());
}

/// Both queries must match the same nodes in the same order. Only the capture names differ.
#[test]
fn helix_highlights_match_tree_sitter() {
    fn nodes(query: &str) -> Vec<String> {
        let lines = query
            .lines()
            .filter(|line| !line.trim_start().starts_with(';') && !line.trim().is_empty());
        let without_names = |line: &str| {
            line.split_whitespace()
                .map(|part| part.split('@').next().unwrap_or_default().to_owned())
                .collect::<Vec<_>>()
                .join(" ")
        };
        lines.map(without_names).collect()
    }
    assert_eq!(
        nodes(&file("helix/queries/kit/highlights.scm")),
        nodes(&file("tree-sitter-kit/queries/highlights.scm"))
    );
}

/// Expands a snippet with its default values.
fn filled(body: &str) -> String {
    let mut out = String::new();
    let mut values: std::collections::BTreeMap<char, String> = std::collections::BTreeMap::new();
    let mut rest = body.chars().peekable();
    while let Some(c) = rest.next() {
        match c {
            '\\' => out.extend(rest.next()),
            '$' if rest.peek() == Some(&'{') => {
                rest.next();
                let number = rest.next().expect("a number");
                let is_choice = rest.next() == Some('|');
                let mut value = String::new();
                while let Some(c) = rest.next() {
                    match c {
                        '\\' => value.extend(rest.next()),
                        '}' => break,
                        c => value.push(c),
                    }
                }
                if is_choice {
                    value = value
                        .split([',', '|'])
                        .next()
                        .unwrap_or_default()
                        .to_owned();
                }
                out.push_str(&value);
                values.insert(number, value);
            }
            '$' => {
                let number = rest.next().expect("a number");
                out.push_str(values.get(&number).map_or("", String::as_str));
            }
            c => out.push(c),
        }
    }
    out
}

#[test]
fn vscode_snippets_are_valid_and_formatted() {
    let snippets: Value = serde_json::from_str(&file("vscode/snippets/kit.json")).expect("JSON");
    let snippets = snippets.as_object().expect("snippets");
    assert!(snippets.len() > 10);
    for (name, snippet) in snippets {
        let body = match &snippet["body"] {
            Value::Array(lines) => lines
                .iter()
                .filter_map(Value::as_str)
                .collect::<Vec<_>>()
                .join("\n"),
            line => line.as_str().expect("a line").to_owned(),
        };
        let text = filled(&body);
        // Group items need a group around them.
        let in_group = text.starts_with("member") || text.starts_with("for ");
        let text = if in_group {
            format!(
                "group g: swarm.Worker {{\n  {}\n}}\n",
                text.replace('\n', "\n  ")
            )
        } else {
            format!("{text}\n")
        };
        assert!(!kit_lang::parse(&text).has_errors(), "{name}:\n{text}");
        if name != "Resource" {
            assert_eq!(
                kit_lang::format(&text).ok().as_deref(),
                Some(text.as_str()),
                "{name}"
            );
        }
    }
}
