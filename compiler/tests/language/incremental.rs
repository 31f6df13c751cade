//! An incremental check has the same diagnostics as a complete one.

use kit_compiler::{IncrementalCheck, Sources, check};
use proptest::prelude::*;
use proptest::sample::{Index, select};

const FILE: &str = r#"use std/sim
use std/swarm
use std/plain
param size: int = 5
cluster { name = "demo", provider = sim.Provider {}, leader = managers }
resource net = sim.Network { cidr = 10.0.0.0/16, subnet = 10.0.1.0/24 }
let node = sim.Machine { image = "a", network = net }
group managers: swarm.Manager { machine = node, member m1 { ip = 10.0.1.11, volume = { size = 20GiB } } }
let three = 3
let total = three + 1
let info = { double = total * 2, three = "x-${total}" }
group web: swarm.Worker { machine = node, count = info.double }
let grace = 20s
group batch: swarm.Worker { machine = node, count = size + three, grace = grace }
let racks = [for rack in 1..=2 { "r${rack}" }]
group edge: swarm.Worker { machine = node, count = racks.count, labels = { text = "$five" } }
let small = sim.Machine { image = "b", network = net }
group tools: plain.Node { machine = small, count = 1 }
# allow KIT6001: for later
let spare = 1
let address = 10.0.1.20
group db: plain.Node { machine = node, member d1 { ip = address } }
fn twice(number: int): int = number * 2
let six = twice(three)
group cache: swarm.Worker { machine = node, count = six }
"#;

/// Replacements of a word.
const WORDS: &[&str] = &[
    "",
    "0",
    "-1",
    "1s",
    "10.0.1.11",
    "\"a\"",
    "{",
    "}",
    "(",
    "\"",
    "=",
    "\n",
    "#",
    "none",
    "size",
    "three",
    "total",
    "info",
    "grace",
    "racks",
    "rack",
    "five",
    "six",
    "spare",
    "small",
    "node",
    "net",
    "web.count",
    "managers",
    "swarm",
    "plain",
    "let",
    "group",
    "meta.sim.region",
];

/// Replacements of a line, and new lines.
const LINES: &[&str] = &[
    "",
    "let five = 5",
    "let rack = 1",
    "let three = 4",
    "let three = six",
    "let three = size",
    "let swarm = 1",
    "output out = spare",
    "require total > 4 else \"few\"",
    "# allow KIT6001: for later",
    "use std/stateful",
    "group more: plain.Node { machine = node, member x { ip = 10.0.1.20 } }",
    "component Zone { let total = 1\n let racks = six }",
    "resource net = sim.Network { cidr = 10.1.0.0/16, subnet = 10.1.1.0/24 }",
];

#[derive(Clone, Debug)]
enum Edit {
    Word(Index, &'static str),
    Line(Index, &'static str),
    NewLine(Index, &'static str),
    Undo,
}

fn edit() -> impl Strategy<Value = Edit> {
    prop_oneof![
        3 => (any::<Index>(), select(WORDS)).prop_map(|(at, word)| Edit::Word(at, word)),
        1 => (any::<Index>(), select(LINES)).prop_map(|(at, line)| Edit::Line(at, line)),
        1 => (any::<Index>(), select(LINES)).prop_map(|(at, line)| Edit::NewLine(at, line)),
        3 => Just(Edit::Undo),
    ]
}

fn replace(text: &str, separator: &str, at: Index, new: impl Fn(&str) -> String) -> String {
    let mut parts: Vec<String> = text.split(separator).map(str::to_owned).collect();
    let part = at.get_mut(&mut parts);
    *part = new(part);
    parts.join(separator)
}

/// Checks `text` both ways, and returns the messages.
fn messages(incremental: &mut IncrementalCheck, text: &str) -> Vec<String> {
    let (mut sources, mut again) = (Sources::new(), Sources::new());
    let root = sources.add("edited.kit", text);
    again.add("edited.kit", text);
    let found = incremental.check(&mut sources, root).diagnostics;
    assert_eq!(found, check(&mut again, root).diagnostics, "in\n{text}");
    found
        .into_iter()
        .map(|diagnostic| diagnostic.message)
        .collect()
}

/// Returns the messages after one edit of [`FILE`], and the number of skipped declarations.
fn after(old: &str, new: &str) -> (Vec<String>, usize) {
    let mut incremental = IncrementalCheck::default();
    assert_eq!(messages(&mut incremental, FILE), [""; 0]);
    (
        messages(&mut incremental, &FILE.replace(old, new)),
        incremental.skipped(),
    )
}

#[test]
fn edit_checks_its_users_and_skips_others() {
    let (messages, skipped) = after("three + 1", "three - 9");
    assert_eq!(messages, ["count is -12: expected 0 to 100000"]);
    assert_eq!(skipped, 8);
}

#[test]
fn removing_the_last_use_is_a_warning() {
    assert_eq!(after(", grace = grace", "").0, ["unused constant `grace`"]);
}

#[test]
fn new_name_is_seen_by_unchanged_declarations() {
    assert_eq!(
        after("let three = 3", "let three = 3\nlet rack = 1").0,
        ["`rack` hides another `rack`"]
    );
}

#[test]
fn edit_of_the_leader_checks_all_groups() {
    assert_eq!(after("10.0.1.11", "10.0.1.12"), (vec![], 0));
}

#[test]
fn text_below_a_use_checks_the_whole_file() {
    assert_eq!(after("use std/plain", "use std/plain\n  x").1, 0);
}

#[test]
fn edit_of_a_module_checks_the_whole_file() {
    let file = FILE
        .replace("use std/plain", "use std/plain\nuse \"./sizes.kit\"")
        .replace("count = 1 }", "count = sizes.tools }");
    let mut incremental = IncrementalCheck::default();
    for (module, has_errors) in [("let tools = 1", false), ("let tools = -1", true)] {
        let mut sources = Sources::new();
        let (root, module) = (
            sources.add("edited.kit", file.as_str()),
            sources.add("sizes.kit", module),
        );
        sources.link(root, "./sizes.kit", Some(module));
        assert_eq!(
            incremental.check(&mut sources, root).has_errors(),
            has_errors
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn random_edits_equal_a_complete_check(edits in proptest::collection::vec(edit(), 1..6)) {
        let mut incremental = IncrementalCheck::default();
        let mut versions = vec![FILE.to_owned()];
        messages(&mut incremental, FILE);
        for edit in edits {
            let text = versions.last().map_or(FILE, String::as_str);
            match edit {
                Edit::Word(at, word) => versions.push(replace(text, " ", at, |_| word.to_owned())),
                Edit::Line(at, line) => versions.push(replace(text, "\n", at, |_| line.to_owned())),
                Edit::NewLine(at, line) => versions.push(replace(text, "\n", at, |old| format!("{line}\n{old}"))),
                Edit::Undo => drop(versions.pop()),
            }
            messages(&mut incremental, versions.last().map_or(FILE, String::as_str));
        }
    }
}
