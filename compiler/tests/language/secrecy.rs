//! No expression over a secret gives a value that is printed, or that reaches a machine which may
//! not have it.

use std::collections::BTreeSet;

use kit_compiler::{Answer, Compiled, Inputs, ParamValue, Sources, Step, compile};
use kit_graph::{Group, Value, secrets_in};
use proptest::prelude::*;
use proptest::sample::select;

/// Two values of a secret. They have the same length, because hidden source text keeps it.
const MARKERS: [&str; 2] = ["canary-one", "OTHER/9 Z."];

/// Expressions that pass `@` on.
const PASSING: &[&str] = &[
    r#""a ${@} b""#,
    "[@].json()",
    "({ k = [@] }).json()",
    "[@][0]",
    "[for y in [@] { y }].reverse()[0]",
    "({ a = @, b = 2 } with { b = 1 }).a",
    r#"({ "k" = @ }).values[0]"#,
    "[@].first ?? @",
    "if 1 < 2 then @ else @",
    "pass(@)",
    r#"(hetzner.Provider { location = "fsn1", token = @ }).token"#,
];

/// Expressions that read `@`.
const READING: &[&str] = &[
    "@.upper()",
    "@.json()",
    r#""${@.length}""#,
    r#"@.split("-")[0]"#,
    r#""canary-one".replace(@, "x")"#,
    r#"[@, @].join("")"#,
    r#"["a", "b"].join(@)"#,
    r#""${[@, "canary-one"].distinct().count}""#,
    r#"if @ == "canary-one" then "y" else "n""#,
    r#"if @ in ["canary-one"] then "y" else "n""#,
    r#"match @ { "canary-one" => "y", _ => "n" }"#,
    r#"({ "${@}" = 1 }).keys[0]"#,
    r#"({ "canary-one" = "y" })[@]"#,
    "meta.http.page(@)",
    "plain(@)",
];

/// Uses of `value`: a declaration, and the settings of the workers' machine.
const USES: &[(&str, &str)] = &[
    ("", r#"setup = sh"""true""" with { V = value }"#),
    ("", r#"setup = (sh"""a""" + sh"""b""") with { V = value }"#),
    ("", "image = value"),
    ("", "labels = { a = value }"),
    ("output o = value", ""),
    (r#"output o = sh"""true""" with { V = value }"#, ""),
    (
        r#"output o = hetzner.Provider { location = "fsn1", token = value }"#,
        "",
    ),
    ("require false else value", ""),
    (r#"prefer false else "${value}""#, ""),
    ("let number: int = value", ""),
];

/// Returns a file that applies `steps` to `source`. Its parameter `x` has the type `ty`.
fn file(ty: &str, source: &str, steps: &[&str], (top, machine): (&str, &str)) -> String {
    let mut lets = format!("let v0 = {source}\n");
    for (index, step) in steps.iter().enumerate() {
        let expression = step.replace('@', &format!("v{index}"));
        lets += &format!("let v{} = {expression}\n", index + 1);
    }
    format!(
        r#"use std/hetzner
use std/swarm
metadata http {{ page(url: string): string }}
param x: {ty}
fn pass(s: secret<string>): secret<string> = s
fn plain(s: string): string = s
{lets}let value = v{last}
{top}
cluster {{ name = "demo", provider = hetzner.Provider {{ location = "nbg1" }} }}
resource net = hetzner.Network {{ cidr = 10.0.0.0/16, subnet = 10.0.1.0/24 }}
let node = hetzner.Machine {{ image = "debian-13", type = "cx23", network = net }}
group managers: swarm.Manager {{
  machine = node
  member m1 {{ ip = 10.0.1.11, volume = {{ size = 20GiB }} }}
}}
group workers: swarm.Worker {{ machine = node with {{ {machine} }}, count = 1 }}
"#,
        last = steps.len()
    )
}

/// Compiles a file with `marker` as the parameter `x` and as the operator's token. Also returns all
/// that a command could print or send: queries, diagnostics, the graph and the text of the input.
fn observe(text: &str, marker: &str) -> (String, Option<Box<Compiled>>) {
    let (mut sources, mut inputs) = (Sources::new(), Inputs::new());
    let root = sources.add("cluster.kit", text);
    let given = sources.next_id();
    inputs.variable(&mut sources, "KIT_PARAM_X", "x", marker);
    inputs.keep_secret(&mut sources, given);
    let mut visible = String::new();
    loop {
        let step = compile(&mut sources, root, &inputs);
        visible += &format!("{step:?}{}", sources.text(given));
        match step {
            Step::Done(compiled) => return (visible, Some(compiled)),
            Step::Failed(_) => return (visible, None),
            Step::Need(lookups) => inputs.answer(lookups.into_iter().map(|lookup| {
                let value = ParamValue::Text(if lookup.secret { marker } else { "a" }.to_owned());
                (
                    lookup.key,
                    Answer {
                        value,
                        ..Value::Null.into()
                    },
                )
            })),
        }
    }
}

/// True if a secret of a group has the first marker in its text.
fn reaches_a_group(compiled: &Compiled) -> bool {
    let mut names = BTreeSet::new();
    for properties in compiled.graph.groups.iter().flat_map(Group::all_properties) {
        secrets_in(properties, &mut names);
    }
    names
        .iter()
        .any(|name| compiled.secrets[*name].expose().contains(MARKERS[0]))
}

fn steps() -> impl Strategy<Value = Vec<&'static str>> {
    prop::collection::vec(
        prop_oneof![4 => select(PASSING), 1 => select(READING)],
        0..5,
    )
}

proptest! {
    #[test]
    fn nothing_visible_depends_on_a_secret(
        ty in prop_oneof![
            3 => Just("secret<string>"),
            1 => select(&["string", "string?", "int", "script", "list<string>", "Unknown"][..]),
        ],
        source in select(&["x", "meta.hetzner.token"][..]),
        steps in steps(),
        usage in select(USES),
    ) {
        let text = file(ty, source, &steps, usage);
        let [one, other] = MARKERS.map(|marker| observe(&text, marker).0);
        prop_assert_eq!(one, other, "{}", text);
    }

    #[test]
    fn operators_token_reaches_no_group(steps in steps(), usage in select(&USES[..4])) {
        let text = file("secret<string>", "meta.hetzner.token", &steps, usage);
        let (_, compiled) = observe(&text, MARKERS[0]);
        prop_assert!(!compiled.is_some_and(|it| reaches_a_group(&it)), "{}", text);
    }
}

/// The properties would also hold for files that never compile.
#[test]
fn generated_expressions_are_valid() {
    for step in PASSING {
        let (visible, compiled) =
            observe(&file("secret<string>", "x", &[step], USES[0]), MARKERS[0]);
        assert!(
            compiled.is_some_and(|it| reaches_a_group(&it)),
            "{step}: {visible}"
        );
    }
    for step in READING {
        let text = file("secret<string>", "\"canary-one\"", &[step], USES[0]);
        let (visible, compiled) = observe(&text, MARKERS[0]);
        assert!(compiled.is_some(), "{step}: {visible}");
    }
}

#[test]
fn condition_of_a_secret_sends_no_query() {
    let top =
        r#"type Asked = string where meta.http.page("http://localhost/${it}") == "a" else "no""#;
    let (visible, _) = observe(
        &file("secret<Asked>", "x", &[], (top, USES[0].1)),
        MARKERS[0],
    );
    assert!(!visible.contains(MARKERS[0]), "{visible}");
    assert!(visible.contains("queries a data source"), "{visible}");
}

#[test]
fn operators_token_reaches_no_other_provider() {
    let template = include_str!("../../../runtime/providers/incus/template.kit");
    let text = template
        .replace(
            "param certificate: secret<string>",
            "let certificate = [meta.hetzner.token].json()",
        )
        .replace(
            "param fingerprint: string",
            &format!("let fingerprint = \"{:064}\"", 0),
        )
        .replace(
            "\"virtual-machine\"\n",
            "\"virtual-machine\" = \"container\"\n",
        );
    let (visible, _) = observe(&format!("use std/hetzner\n{text}"), MARKERS[0]);
    assert!(visible.contains("only its own provider"), "{visible}");
}
