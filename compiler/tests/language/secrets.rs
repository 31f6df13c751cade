//! The values of secrets do not occur in graphs, diagnostics or source texts.

use std::fmt::Write as _;

use kit_compiler::{Inputs, Sources, Step, compile};
use kit_graph::Value;

use crate::frame::{framed, show};

/// The value of each secret. Nothing else contains it.
const CANARY: &str = "c4n4ry";

/// A way to set a parameter.
type Give<'a> = &'a dyn Fn(&mut Inputs, &mut Sources);

const TYPES: &str = "type Long = string where it.length > 40 else \"${it} is too short\"\ntype Known = string where { \"a\" = 1 }[it] == 1 else \"no\"\n";

/// Compiles with each way to set a parameter. Returns true for a graph, and the graph or all
/// diagnostics and source texts.
fn compile_all_ways(declarations: &str, name: &str, text: &str, json: &str) -> Vec<(bool, String)> {
    let ways: [Give<'_>; 5] = [
        &|inputs, sources| inputs.set(sources, &format!("{name}={text}")).unwrap(),
        &|inputs, sources| inputs.variable(sources, "KIT_PARAM_X", name, text),
        &|inputs, sources| {
            let source = sources.add("params.json", format!("{{\n  \"{name}\": {json}}}\n"));
            inputs.params_file(sources, source, true).unwrap();
        },
        &|inputs, sources| {
            let text = ["a", "b", "k"].iter().fold(json.to_owned(), |text, key| {
                text.replace(&format!("\"{key}\": "), &format!("{key} = "))
            });
            let source = sources.add("params.kit", format!("{name} = {text}\n"));
            inputs.params_in_kit(sources, source, true);
        },
        &|inputs, sources| inputs.secret(sources, "--secret", name, text.to_owned()),
    ];
    let mut all = Vec::new();
    for give in ways {
        let mut sources = Sources::new();
        let root = sources.add("secret.kit", framed(&format!("{declarations}\n{TYPES}")));
        let mut inputs = Inputs::new();
        inputs.declare_public(["x.a".to_owned()]);
        give(&mut inputs, &mut sources);
        let mut printed = format!("{inputs:?}");
        let done = match compile(&mut sources, root, &inputs) {
            Step::Done(compiled) => {
                printed.push_str(&String::from_utf8(compiled.graph.to_canonical_bytes()).unwrap());
                write!(printed, "{:?}{compiled:?}", compiled.graph.explain("")).unwrap();
                true
            }
            Step::Failed(findings) => {
                printed.push_str(&show(&sources, &findings));
                false
            }
            Step::Need(lookups) => panic!("nothing is looked up: {lookups:?}"),
        };
        sources
            .iter()
            .filter(|source| !source.name.starts_with("std/"))
            .for_each(|source| printed.push_str(&source.text));
        all.push((done, printed));
    }
    all
}

#[track_caller]
fn assert_hidden(done: bool, declarations: &str, name: &str, text: &str, json: &str) {
    for (found, printed) in compile_all_ways(declarations, name, text, json) {
        assert_eq!(found, done, "{declarations}\n{printed}");
        assert!(!printed.contains(CANARY), "{declarations}\n{printed}");
    }
}

const SETUP: &str = "let node = sim.Machine { image = \"debian-13\", network = net, setup = sh\"\"\"true\"\"\" with { T = t } }\ngroup all: swarm.Manager {\n  machine = node\n  member m1 { ip = 10.0.1.31, volume = { size = 20GiB } }\n}\n";

#[test]
fn graph_has_only_names_of_secrets() {
    let text = format!("{CANARY}-1");
    let json = format!("\"{text}\"");
    for declarations in [
        "param x: secret<string>\nlet t = x",
        "param x: secret<string>\nlet t = \"Bearer ${x} ${net.id}\"",
        "param x: secret<string>\nfn f(s: secret<string>): secret<string> = \"${s}!\"\nlet t = f(x)",
        "param x: secret<string>\nlet t = [for y in [x] { y }][0]",
        "param x: secret<string>\nlet t = ({ a = x, b = 2 } with { b = 1 }).a",
        "param x: secret<string>\ncomponent C {\n  param s: secret<string>\n  output o = \"${s}\"\n}\nresource c = C { s = x }\nlet t = c.o",
    ] {
        assert_hidden(true, &format!("{declarations}\n{SETUP}"), "x", &text, &json);
    }
    let optional = SETUP.replace("{ T = t }", "{ if x != none { T = x } }");
    assert_hidden(
        true,
        &format!("param x: secret<string>?\n{optional}"),
        "x",
        &text,
        &json,
    );
    assert_hidden(
        true,
        &format!("param x: list<secret<string>>\nlet t = x[0]\n{SETUP}"),
        "x",
        &format!("[{json}]"),
        &format!("[{json}]"),
    );
    let pair = format!("{{\"a\": \"b\", \"k\": {json}}}");
    assert_hidden(
        true,
        &format!("param x: {{ a: string, k: secret<string> }}\nlet t = x.k\n{SETUP}"),
        "x",
        &pair,
        &pair,
    );
    assert_hidden(
        true,
        &format!("param x: map<secret<string>>\nlet t = x[\"k\"]\n{SETUP}"),
        "x",
        &pair,
        &pair,
    );
}

#[test]
fn errors_do_not_show_secrets() {
    let text = format!("{CANARY}-1");
    let json = format!("\"{text}\"");
    for ty in [
        "secret<int>",
        "secret<ip>",
        "secret<bytes>",
        "secret<\"a\" | \"b\">",
        "secret<int | percent>",
        "secret<Long>",
        "secret<Known>",
        "secret<int>?",
        "list<secret<string>>",
        "map<secret<string>>",
        "{ a: string, k: secret<string> }",
    ] {
        assert_hidden(false, &format!("param x: {ty}"), "x", &text, &json);
    }
    // Nested secrets, and secrets next to public values.
    for (ty, given) in [
        ("list<secret<int>>", format!("[1, {json}]")),
        ("map<secret<Known>>", format!("{{\"k\": {json}}}")),
        (
            "{ a: string, k: secret<Long> }",
            format!("{{\"a\": \"b\", \"k\": {json}}}"),
        ),
        (
            "{ a: int, k: secret<string> }",
            format!("{{\"a\": 1, \"b\": 2, \"k\": {json}}}"),
        ),
        (
            "{ a: int, k: secret<string> }",
            format!("{{\"k\": {json}}}"),
        ),
        ("{ a: { k: secret<string> } }", format!("{{\"a\": {json}}}")),
    ] {
        assert_hidden(false, &format!("param x: {ty}"), "x", &given, &given);
    }
    // Misspelt names, and other errors.
    assert_hidden(false, "param xx: secret<string>", "x", &text, &json);
    assert_hidden(
        false,
        "param x: secret<string>\nparam other: int",
        "x",
        &text,
        &json,
    );
    assert_hidden(
        false,
        "param x: secret<string>\nlet a: int = \"b\"",
        "x",
        &text,
        &json,
    );
    // Invalid JSON.
    for broken in [
        format!("[{text}"),
        format!("{{\"k\": {json}, \"k\": {json}}}"),
        format!("{{\"k\": 1.5, {json}}}"),
    ] {
        let found = compile_all_ways("param x: map<secret<string>>", "x", &broken, "1");
        assert!(
            found
                .iter()
                .all(|(done, printed)| !done && !printed.contains(CANARY)),
            "{broken}\n{found:?}"
        );
    }
}

/// The name of a secret in the graph identifies its value.
#[test]
fn secret_names_identify_values() {
    let mut sources = Sources::new();
    let text = "param login: { user: string, password: secret<string> }\nparam keys: list<secret<string>>\nlet t = \"${login.password} ${keys[1]}\"\n";
    let root = sources.add("secret.kit", framed(&format!("{text}{SETUP}")));
    let mut inputs = Inputs::new();
    inputs
        .set(
            &mut sources,
            "login={\"user\": \"ada\", \"password\": \"a\"}",
        )
        .unwrap();
    inputs.set(&mut sources, "keys=[\"b\", \"c\"]").unwrap();
    let Step::Done(compiled) = compile(&mut sources, root, &inputs) else {
        panic!("it compiles")
    };
    let Value::Script(setup) = compiled.graph.groups[0]
        .machine
        .properties
        .get("setup")
        .unwrap()
    else {
        panic!("a script")
    };
    let secret = |name: &str| Value::Secret(name.to_owned());
    assert_eq!(
        setup.variables.get("T"),
        Some(&Value::Concat(vec![
            secret("login.password"),
            " ".into(),
            secret("keys[1]")
        ]))
    );
}

/// Public values are found by the same search.
#[test]
fn public_values_are_found() {
    let text = format!("{CANARY}-1");
    let found = compile_all_ways(
        "param x: string\noutput o = x",
        "x",
        &text,
        &format!("\"{text}\""),
    );
    assert!(
        found[..4]
            .iter()
            .all(|(done, printed)| *done && printed.contains(CANARY))
    );
    let found = compile_all_ways("param x: int", "x", &text, &format!("\"{text}\""));
    assert!(
        found[..4]
            .iter()
            .all(|(done, printed)| !done && printed.contains(CANARY))
    );
}

/// An error in one of several secrets is at the place of that secret.
#[test]
fn nested_secret_errors_have_own_places() {
    let declarations = "type Long = string where it.length > 9 else \"a token is longer\"\nparam x: list<{ name: string, keys: map<secret<Long>> }>\n";
    let place_of = |json: &str| {
        let mut sources = Sources::new();
        let root = sources.add("secret.kit", framed(declarations));
        let mut inputs = Inputs::new();
        let source = sources.add("params.json", format!("{{\"x\": {json}}}"));
        inputs.params_file(&sources, source, true).unwrap();
        match compile(&mut sources, root, &inputs) {
            Step::Failed(findings) => show(&sources, &findings)
                .lines()
                .next()
                .unwrap_or_default()
                .to_owned(),
            other => panic!("{other:?}"),
        }
    };
    let of_wrong_type = place_of(
        r#"[{"name": "a", "keys": {"k": "long-enough"}}, {"name": "b", "keys": {"k": 5}}]"#,
    );
    assert!(
        of_wrong_type.starts_with("params.json:1:81-1:82 KIT4002"),
        "{of_wrong_type}"
    );
    let refused = place_of(r#"[{"name": "a", "keys": {"k": "long-enough", "l": "short"}}]"#);
    assert!(
        refused.starts_with("params.json:1:56-1:63 KIT4003"),
        "{refused}"
    );
}

/// An unclosed string contains the lines after it. They are hidden, too.
#[test]
fn text_in_unclosed_strings_is_hidden() {
    let declarations = "param setup: string\nparam zones: list<string>\nparam size: int\nparam token: secret<string>\n";
    for given in [
        // No closing quotes, and no line break at the end.
        format!("setup = sh\"\"\"\n  echo hi\ntoken = \"{CANARY}\""),
        format!("setup = sh\"\"\"\n  echo hi\ntoken = \"{CANARY}\"\n"),
        format!("setup = \"\"\"\n  echo hi\ntoken = \"{CANARY}\""),
        // The quotes of another string close it.
        format!("setup = sh\"\"\"\n  echo hi\ntoken = sh\"\"\"{CANARY}\"\"\"\n"),
        // A quoted key is not a line of the file.
        format!("zones = [\"a\", \"b\"\n  \"token\" = \"{CANARY}\"\n"),
        format!("zones = [\"a\", \"b\"\n\"token\" = \"{CANARY}\"\n"),
        format!("zones = [\"a\", \"b\"\n  - token = \"{CANARY}\"\n]\n"),
        format!("size = 5\n  \"token\" = \"{CANARY}\"\n"),
        format!("size = {{ a = 1\n  \"token\": \"{CANARY}\"\n"),
        format!("size = 5 +\n  \"token\" = \"{CANARY}\"\n"),
    ] {
        let mut sources = Sources::new();
        let root = sources.add("secret.kit", framed(declarations));
        let mut inputs = Inputs::new();
        let source = sources.add("params.kit", given.clone());
        inputs.params_in_kit(&mut sources, source, true);
        let Step::Failed(findings) = compile(&mut sources, root, &inputs) else {
            panic!("{given}")
        };
        let mut printed = show(&sources, &findings);
        printed.push_str(&sources.get(source).unwrap().text);
        assert!(!printed.contains(CANARY), "{given}\n{printed}");
    }
}

/// An error in its own line does not hide other lines.
#[test]
fn lines_without_secrets_are_shown() {
    let mut sources = Sources::new();
    let root = sources.add(
        "secret.kit",
        framed("param size: int\nparam token: secret<string>\nparam zone: string\n"),
    );
    let mut inputs = Inputs::new();
    let given = format!("size = 5 5\ntoken = \"{CANARY}\"\nzone = \"a\"\n");
    let source = sources.add("params.kit", given);
    inputs.params_in_kit(&mut sources, source, true);
    let Step::Failed(_) = compile(&mut sources, root, &inputs) else {
        panic!("it has a mistake")
    };
    assert_eq!(
        sources.get(source).unwrap().text,
        "size = 5 5\ntoken = ********\nzone = \"a\"\n"
    );
}
