//! After a change in one place, `reparse` gives the same tree and errors as `parse` of the whole
//! text.

use kit_lang::{Change, Parse, SourceId, SyntaxKind, parse, reparse};
use proptest::prelude::*;

const DECLARATIONS: &[&str] = &[
    "use std/sim\n",
    "param size: int = 5 where it > 3 else \"too few\"\n",
    "let flat = [\n1,\n2,\n]\n",
    "let total = size\n  + 1\n  .max(3)\n",
    "\n## A record.\nlet record = {\n  a = 1\n  b = [1, 2,\n    3]\n}\n",
    "let text = \"a ${b} c\"\n",
    "let script = sh\"\"\"\nlet x = 1\nparam y: int\n\"\"\"\n",
    "fn f(a: int, b: int = 2): int = a * b\n",
    "cluster {\n  name = \"demo\"\n}\n",
    "# a comment\nresource net = sim.Network { cidr = 10.0.0.0/8 }\n",
    "group managers: swarm.Manager {\n  for n in 1..=3 {\n    member \"m${n}\" { ip = net.host(n) }\n  }\n}\n",
    "component Zone {\n  param cidr: cidr\n  resource net = sim.Network { cidr = cidr }\n  output id = net.id\n}\n",
    "require size > 1 else \"why\"\n",
    "test \"one\" {\n  require size == 5\n}\n",
    "value = 3\n",
    "unknown here\n",
    "let open = [1, 2\n",
    "let half = \n",
    "resource a = sim.Network {\n",
    "}\n",
    "let text = \"without an end\n",
    "let block = \"\"\"\nmany\n\"\"\"\n",
    "  indented = 1\n",
    "let name = <<EOF\nlet x = 1\nEOF\n",
];

const PIECES: &[&str] = &[
    "",
    "\n",
    " ",
    "x",
    "1",
    "{",
    "}",
    "(",
    ")",
    "[",
    "]",
    "\"",
    "\"\"\"",
    "sh\"\"\"",
    "${",
    "#",
    "=",
    ":",
    ".",
    ",",
    "let ",
    "let a = 1\n",
    "\nlet a = 1\n",
    "cluster {",
    "else",
    "\u{e9}",
    "\t",
    "\r\n",
    "member m { }",
    "component C {\n",
    "<<",
];

/// Declarations around enough others that only a part is parsed again.
fn text() -> impl Strategy<Value = String> {
    let some = || proptest::collection::vec(0..DECLARATIONS.len(), 1..20);
    (some(), some()).prop_map(|(before, after)| {
        let text = |all: Vec<usize>| {
            all.into_iter()
                .map(|one| DECLARATIONS[one])
                .collect::<String>()
        };
        text(before) + &"let filler = 1\n".repeat(400) + &text(after)
    })
}

const MEMBERS: &[&str] = &[
    "  member a { ip = 10.0.0.1 }\n",
    "  member b {\n    ip = 10.0.0.2\n    volume = { size = 20GiB }\n  }\n",
    "  member \"c\" {\r\n    labels = {\r\n      rack = \"r${n}\"\r\n    }\r\n  }\r\n",
    "  member d { ports = [1, (2 + 3)] } # a comment\n",
    "  member e { a = 1 }, member f { b = f(2) }\n",
    "  member g {\n    setup = sh\"\"\"\n  }\n\"\"\"\n  }\n",
];

/// A group without errors, after a comment that is long enough that only a part is parsed again.
fn group() -> impl Strategy<Value = String> {
    proptest::collection::vec(proptest::sample::select(MEMBERS), 1..4).prop_map(|members| {
        format!(
            "#{}\ngroup g: plain.Node {{\n{}}}\nlet a = 1\n",
            "-".repeat(COMMENT),
            members.concat()
        )
    })
}

const COMMENT: usize = 4096;

/// Position, number of removed bytes, and inserted text.
type Edit = (prop::sample::Index, usize, &'static str);

fn edits() -> impl Strategy<Value = Vec<Edit>> {
    let length = prop_oneof![Just(0), 0..8_usize];
    proptest::collection::vec(
        (
            any::<prop::sample::Index>(),
            length,
            proptest::sample::select(PIECES),
        ),
        1..6,
    )
}

/// Applies the edits after the byte `from`, and compares both ways to parse after each.
fn compare(mut text: String, from: usize, edits: Vec<Edit>) -> Result<(), TestCaseError> {
    let mut parsed = parse(&text);
    for (at, length, piece) in edits {
        let start = boundary(&text, from + at.index(text.len() + 1 - from));
        let old_end = boundary(&text, start + length).max(start);
        let mut new = text.clone();
        new.replace_range(start..old_end, piece);
        let change = Change {
            start,
            old_end,
            new_end: start + piece.len(),
        };
        let (again, whole) = (reparse(&parsed, &text, &new, change), parse(&new));
        let case = format!("{change:?} {piece:?} in\n{}", &text[from..]);
        prop_assert!(again.syntax().green() == whole.syntax().green(), "{}", case);
        prop_assert_eq!(
            again.diagnostics(SourceId(0)),
            whole.diagnostics(SourceId(0)),
            "{}",
            case
        );
        (text, parsed) = (new, again);
    }
    Ok(())
}

fn boundary(text: &str, at: usize) -> usize {
    (0..=at.min(text.len()))
        .rev()
        .find(|at| text.is_char_boundary(*at))
        .unwrap_or(0)
}

proptest! {
    // Each case parses thousands of lines several times.
    #![proptest_config(ProptestConfig { cases: 40, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn reparse_equals_parse(text in text(), edits in edits()) {
        compare(text, 0, edits)?;
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn reparse_in_a_group_equals_parse(text in group(), edits in edits()) {
        compare(text, COMMENT, edits)?;
    }
}

#[test]
fn edit_in_a_member_reuses_the_others() {
    let old = format!(
        "#{}\ngroup g: plain.Node {{\n{}{}}}\n",
        "-".repeat(COMMENT),
        MEMBERS[0],
        MEMBERS[1]
    );
    let (start, new) = (old.find("20GiB").unwrap(), old.replace("20GiB", "120GiB"));
    let before = parse(&old);
    let after = reparse(
        &before,
        &old,
        &new,
        Change {
            start,
            old_end: start,
            new_end: start + 1,
        },
    );
    let first = |parsed: &Parse| {
        parsed
            .syntax()
            .descendants()
            .find(|node| node.kind() == SyntaxKind::MEMBER)
            .unwrap()
    };
    assert!(std::ptr::eq(
        &*first(&before).green(),
        &*first(&after).green()
    ));
}

#[test]
fn too_long_expression_refuses_the_whole_text() {
    let right = "let filler = 1\n".repeat(400) + "let x = 1\n";
    let long = right.replace("let x = 1", &format!("let x = 1{}", " + 1".repeat(600)));
    let (start, short_end, long_end) = (right.len() - 2, right.len() - 1, long.len() - 1);
    let there = reparse(
        &parse(&right),
        &right,
        &long,
        Change {
            start,
            old_end: short_end,
            new_end: long_end,
        },
    );
    assert_eq!(
        there.diagnostics(SourceId(0)),
        parse(&long).diagnostics(SourceId(0))
    );
    let back = reparse(
        &there,
        &long,
        &right,
        Change {
            start,
            old_end: long_end,
            new_end: short_end,
        },
    );
    assert!(!back.has_errors() && back.syntax().green() == parse(&right).syntax().green());
}

#[test]
fn error_at_the_end_is_not_repeated() {
    let old = "let filler = 1\n".repeat(400) + "let x";
    let (new, end) = (old.clone() + " = 1", old.len());
    assert!(
        !reparse(
            &parse(&old),
            &old,
            &new,
            Change {
                start: end,
                old_end: end,
                new_end: new.len()
            }
        )
        .has_errors()
    );
}
