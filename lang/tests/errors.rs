//! Messages of syntax errors, and their pages.
#![allow(clippy::disallowed_methods, clippy::unwrap_used)]

use std::path::Path;

use kit_lang::{CODES, Source, SourceId, parse};

/// Returns the errors of a text as `line:column message (help)`.
fn errors(text: &str) -> Vec<String> {
    let source = Source::new(SourceId(0), "", text);
    let parsed = parse(text);
    let all = parsed.diagnostics(SourceId(0)).into_iter().map(|found| {
        let at = source.position(found.span.start);
        let help = found
            .help
            .map(|help| format!(" ({help})"))
            .unwrap_or_default();
        format!("{}:{} {}{help}", at.line, at.column, found.message)
    });
    all.collect()
}

/// Texts with all their errors.
const CASES: &[(&str, &[&str])] = &[
    ("let a", &["1:6 expected `=`, found the end of the file"]),
    (
        "let a =",
        &["1:8 expected a value, found the end of the file"],
    ),
    ("let a 1", &["1:7 expected `=`, found `1`"]),
    ("let = 1", &[]),
    ("let a = 1 2", &["1:11 expected a new line, found `2`"]),
    ("let a: = 1", &["1:8 expected a type, found `=`"]),
    (
        "param size = 4",
        &["1:12 expected `:` and a type, found `=`"],
    ),
    (
        "param size int",
        &["1:12 expected `:` and a type, found `int`"],
    ),
    (
        "param my-size: int",
        &[
            "1:7 `my-size` contains `-` (use `my_size`; the ID of a member can be a string: `\"my-size\"`)",
        ],
    ),
    (
        "param Size: int",
        &["1:7 `Size` must begin with a lower-case letter"],
    ),
    (
        "group workers { }",
        &[
            "1:15 expected `:` and a role such as `swarm.Worker`, found `{` (use `group name: swarm.Worker { … }`)",
        ],
    ),
    (
        "group workers swarm.Worker { }",
        &[
            "1:15 expected `:` and a role such as `swarm.Worker`, found `swarm` (use `group name: swarm.Worker { … }`)",
        ],
    ),
    (
        "group g: swarm.Manager {\n  member { ip = 10.0.0.1 }\n}",
        &["2:10 expected a name, found `{`"],
    ),
    (
        "group g: swarm.Manager {\n  member m1 = { ip = 10.0.0.1 }\n}",
        &["2:13 expected `{` on the same line, found `=`"],
    ),
    (
        "group g: swarm.Manager {\n  member m1 { ip = 10.0.0.1\n  member m2 { ip = 10.0.0.2 }\n}",
        &["2:13 `{` is not closed"],
    ),
    (
        "group g: swarm.Manager {\n  member m1 { ip = 10.0.0.1 } }\n  member m2 { ip = 10.0.0.2 }\n}\nlet a = 1",
        &["2:31 `}` ends the declaration, but indented lines follow (remove one `}`)"],
    ),
    (
        "cluster {\n  labels = {\n    a = 1\n  name = \"x\"\n}\nlet a = 1",
        &["2:12 `{` is not closed"],
    ),
    (
        "cluster {\n  name: \"demo\"\n  provider = p\n}",
        &["2:7 expected `=`, found `:` (use `=` between a name and its value)"],
    ),
    (
        "cluster {\n  name = \"demo\",\n  leader = m;\n}",
        &["3:13 expected a new line, found `;` (remove `;`: each item is on its own line)"],
    ),
    (
        "cluster\n{\n  name = \"demo\"\n}",
        &["2:1 expected `{` on the same line, found the end of the line"],
    ),
    (
        "cluster \"demo\" {\n  name = \"demo\"\n}",
        &["1:9 expected `{` on the same line, found `\"demo\"`"],
    ),
    (
        "cluster {\n  name \"demo\"\n}",
        &["2:8 expected `=`, found `\"demo\"`"],
    ),
    (
        "cluster {\n  let a = 1\n}",
        &["2:3 `let` is not allowed in a block (move the declaration out of the braces)"],
    ),
    (
        "let a = \"x\nlet b = 1",
        &[
            "1:9 the string is not closed (a string ends on its line with `\"`; a quote in it is `\\\"`)",
        ],
    ),
    (
        "let a = { b = \"x }\nlet c = 1",
        &[
            "1:15 the string is not closed (a string ends on its line with `\"`; a quote in it is `\\\"`)",
        ],
    ),
    (
        "let a = [\"x\", \"y\"\nlet b = 1",
        &["1:9 `[` is not closed"],
    ),
    ("let a = f(1, 2\nlet b = 1", &["1:10 `(` is not closed"]),
    ("let a = [1 2]", &["1:12 expected `,`, found `2`"]),
    (
        "let a = [1, 2))",
        &[
            "1:9 `[` is not closed",
            "1:14 `)` closes no bracket (remove it, or open the bracket before it)",
        ],
    ),
    (
        "}\nlet a = 1",
        &["1:1 `}` closes no bracket (remove it, or open the bracket before it)"],
    ),
    ("let a = \"${b\"", &["1:10 `${` is not closed"]),
    ("let a = \"${}\"", &["1:12 expected a value, found `}`"]),
    (
        "let a = \"\\q\"",
        &[
            "1:10 unknown escape sequence `\\q` (escape sequences are \\\" \\\\ \\n \\r \\t \\${ and \\u{…}; a backslash is \\\\)",
        ],
    ),
    (
        "let a = \"\"\"\nmany\nlines\n\"\"\"",
        &[
            "1:9 a string cannot span lines (use `\\n` for a line break, or sh\"\"\"…\"\"\" for a script)",
        ],
    ),
    (
        "let a = <<EOF\nmany\nlines\nEOF\nlet b = 1",
        &[
            "1:9 heredocs are not supported (use sh\"\"\"…\"\"\" for a script, or `\\n` for a line break in a string)",
        ],
    ),
    (
        "let a = 'x'",
        &["1:9 expected a value, found `'` (strings have double quotes)"],
    ),
    (
        "let a = b and c",
        &["1:11 expected a new line, found `and` (use `&&`)"],
    ),
    (
        "let a = b or c",
        &["1:11 expected a new line, found `or` (use `||`)"],
    ),
    (
        "let a = b === c",
        &["1:13 expected a value, found `=` (use `==` to compare)"],
    ),
    (
        "let a = b = c",
        &["1:11 expected a new line, found `=` (use `==` to compare)"],
    ),
    (
        "let a = 5 / 2",
        &["1:11 expected a new line, found `/` (use `a.div(b)`)"],
    ),
    (
        "let a = 5 % 2",
        &["1:11 expected a new line, found `%` (use `a.mod(b)`; a percentage is one word: `25%`)"],
    ),
    (
        "let a = b ? 1 : 2",
        &["1:11 expected a new line, found `?` (use `if condition then a else b`)"],
    ),
    (
        "let a = 1..3",
        &["1:10 expected a new line, found `.` (use `1..=3`, which includes both ends)"],
    ),
    (
        "let a = not b",
        &["1:13 expected a new line, found `b` (use `!` for `not`)"],
    ),
    (
        "let a = b < c < d",
        &["1:15 comparisons cannot be chained (use `a < b && b < c`, or `b in 1..=3`)"],
    ),
    (
        "let a = if b then 1",
        &["1:20 expected `else`, found the end of the file (use `if condition then a else b`)"],
    ),
    (
        "let a = if b { 1 }",
        &["1:14 expected `then`, found `{` (use `if condition then a else b`)"],
    ),
    (
        "let a = match b { 1 -> 2 }",
        &["1:21 expected `=>`, found `-`"],
    ),
    (
        "let a = b.",
        &["1:11 expected a name, found the end of the file"],
    ),
    (
        "let a = 1 +",
        &["1:12 expected a value, found the end of the file"],
    ),
    (
        "require a",
        &[
            "1:10 expected `else` and a message, found the end of the file (`else \"…\"` is shown if the condition is false)",
        ],
    ),
    (
        "require a else",
        &["1:15 expected a value, found the end of the file"],
    ),
    (
        "let a = 1; let b = 2",
        &["1:10 expected a new line, found `;` (remove `;`: each item is on its own line)"],
    ),
    (
        "variable \"x\" {\n  default = 1\n}",
        &["1:1 expected a declaration, found `variable` (use `param name: type = default`)"],
    ),
    (
        "resource \"aws_instance\" \"x\" {\n  ami = \"y\"\n}",
        &[
            "1:10 expected a name, found `\"aws_instance\"` (use `resource name = Type { … }`, with a type of your provider)",
        ],
    ),
    (
        "rescource a = sim.Network { }",
        &["1:1 expected a declaration, found `rescource` (did you mean `resource`?)"],
    ),
    (
        "// comment",
        &["1:1 expected a declaration, found `/` (comments begin with `#`)"],
    ),
    (
        "use",
        &[
            "1:4 expected a module such as `std/aws`, or a file such as `\"./net.kit\"`, found the end of the file",
        ],
    ),
    (
        "import std/aws",
        &["1:1 expected a declaration, found `import` (the keyword is `use`)"],
    ),
    ("for x xs { }", &["1:7 expected `in`, found `xs`"]),
    (
        "for (x in xs) { require a else \"b\" }",
        &["1:5 expected a name, found `(`"],
    ),
    (
        "type port = int",
        &["1:6 `port` must begin with an upper-case letter"],
    ),
    (
        "type Port = list<int",
        &["1:21 expected `>`, found the end of the file"],
    ),
    ("fn f = 1", &["1:6 expected `(` and parameters, found `=`"]),
    (
        "fn f(a): int = 1",
        &["1:7 expected `:` and a type, found `)`"],
    ),
    ("let if = 1", &["1:5 `if` is a keyword, not a name"]),
    (
        "let a = 10GB",
        &["1:9 `10GB`: unknown unit `GB` (use `10GiB`)"],
    ),
    (
        "let a = 10.0.0.1/16",
        &[
            "1:9 `10.0.0.1/16` has host bits set (the network is `10.0.0.0/16`; the address is `10.0.0.1`)",
        ],
    ),
    (
        "test \"x\" {\n  require a == 1 else \"b\"\n",
        &["1:10 `{` is not closed"],
    ),
    (
        "component C\n  param a: int\nlet b = 1",
        &["1:12 expected `{`, found the end of the line"],
    ),
    (
        "metadata env { HOME = string }",
        &["1:21 expected `:` and a type, found `=`"],
    ),
    ("let a = 5 @ 3", &["1:11 unexpected character `@`"]),
    (
        "name: demo\nnodes:\n  - a\n  - b",
        &[
            "1:1 expected a declaration, found `name`",
            "2:1 expected a declaration, found `nodes`",
            "3:3 expected a declaration, found `-`",
        ],
    ),
    (
        "let a = 1\n  b = 2\nlet c = 3",
        &["2:3 expected a declaration, found `b`"],
    ),
    (
        "member m1 { }",
        &[
            "1:1 expected a declaration, found `member` (a `member` belongs in the braces of a `group`)",
        ],
    ),
];

#[test]
fn syntax_errors() {
    let mut wrong = String::new();
    for (text, expected) in CASES {
        let found = errors(text);
        if found != *expected {
            wrong += &format!("    ({text:?}, &[\n");
            found
                .iter()
                .for_each(|error| wrong += &format!("        {error:?},\n"));
            wrong += "    ]),\n";
        }
    }
    assert!(wrong.is_empty(), "other errors:\n{wrong}");
}

#[test]
fn syntax_tree_of_an_example() {
    let text = include_str!("../../examples/swarm-aws.kit");
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/trees/swarm-aws.tree");
    let tree = format!("{:#?}", parse(text).syntax());
    if std::env::var_os("KIT_UPDATE").is_some() {
        std::fs::write(&path, &tree).unwrap();
    }
    assert_eq!(
        std::fs::read_to_string(&path).unwrap(),
        tree,
        "run with KIT_UPDATE=1 to accept the new tree"
    );
}

#[test]
fn error_pages_have_tested_examples() {
    for info in CODES {
        assert!(
            info.page
                .starts_with(&format!("# {}: {}\n", info.code, info.title)),
            "{}",
            info.code
        );
        // These two are errors of the encoding and the size.
        if matches!(info.code.as_str(), "KIT1001" | "KIT1022") {
            continue;
        }
        let examples: Vec<&str> = info
            .page
            .split("```kit\n")
            .skip(1)
            .filter_map(|rest| rest.split("```").next())
            .collect();
        let [wrong, right] = examples.as_slice() else {
            panic!("{} has {} examples", info.code, examples.len())
        };
        let found = parse(wrong).diagnostics(SourceId(0));
        assert!(
            found.iter().any(|error| error.code == info.code),
            "the wrong example of {} gives {found:?}",
            info.code
        );
        assert_eq!(
            parse(right).diagnostics(SourceId(0)),
            [],
            "the right example of {}",
            info.code
        );
    }
}
