//! Output of the formatter.

use kit_lang::format;

/// Asserts the formatted text, and that formatting it again changes nothing.
#[track_caller]
fn becomes(text: &str, expected: &str) {
    let formatted = format(text).unwrap_or_else(|errors| panic!("{errors:?}"));
    assert_eq!(formatted, expected);
    assert_eq!(format(&formatted).as_deref(), Ok(expected));
}

#[test]
fn spaces() {
    becomes(
        "let a=1+2*-b.c( d,e )[ 0 ]..=4",
        "let a = 1 + 2 * -b.c(d, e)[0]..=4\n",
    );
    becomes(
        "param  x :int=4   where it>3 else \"x\"",
        "param x: int = 4 where it > 3 else \"x\"\n",
    );
    becomes(
        "type T=list< map<ref< aws.Machine>>>?|\"a\"",
        "type T = list<map<ref<aws.Machine>>>? | \"a\"\n",
    );
    becomes(
        "fn f( a:int,b : ip ):int=a",
        "fn f(a: int, b: ip): int = a\n",
    );
}

#[test]
fn equals_signs_are_aligned() {
    becomes(
        "cluster {\n name=1\n longer = { a=1,bb=2 }\n\n b = [\n1,2]\n ccc = 3 # why\n # here\n d = 4 }",
        "cluster {\n  name   = 1\n  longer = { a = 1, bb = 2 }\n\n  b = [\n    1,\n    2,\n  ]\n  ccc = 3 # why\n  # here\n  d = 4\n}\n",
    );
}

#[test]
fn blank_lines_end_the_alignment() {
    becomes(
        "let a = {\n x = 1 # so\n yyyy = 2\n\n z = 3\n wwwwww = 4\n # here\n v = 5\n}",
        "let a = {\n  x    = 1 # so\n  yyyy = 2\n\n  z      = 3\n  wwwwww = 4\n  # here\n  v = 5\n}\n",
    );
    becomes(
        "x = 1\nyyyy = 2\n\nz = 3\nww = 4\n",
        "x    = 1\nyyyy = 2\n\nz  = 3\nww = 4\n",
    );
}

#[test]
fn continuations() {
    becomes(
        "let a = if b\nthen 1\nelse 2\nlet c = d\n.e\n    with {\n x = 1\n}\nlet f =\n 3",
        "let a = if b\n  then 1\n  else 2\nlet c = d\n  .e\n  with {\n    x = 1\n  }\nlet f = 3\n",
    );
}

#[test]
fn for_in_a_list_can_span_lines() {
    becomes(
        "let a = [\n for x in xs if\n x != 1 { x },\n for x in xs\n if x != 1\n { x }\n, if b\n { 1 }]",
        "let a = [\n  for x in xs if x != 1 { x },\n  for x in xs\n    if x != 1 { x },\n  if b { 1 },\n]\n",
    );
}

#[test]
fn comments_stay() {
    becomes(
        "\n\n## File.\n\n\n# one\nlet a = [ # two\n 1 # three\n , # four\n # five\n]\nlet b = # six\n 1\n# end",
        "## File.\n\n# one\nlet a = [ # two\n  1, # three\n  # four\n  # five\n]\nlet b = # six\n  1\n# end\n",
    );
}

#[test]
fn comments_before_an_operator_stay() {
    becomes(
        "param a: int # one\n = b # two\n where it > 1 # three\n && it < 9 # four\n else \"x\"",
        "param a: int # one\n  = b # two\n  where it > 1 # three\n  && it < 9 # four\n  else \"x\"\n",
    );
    becomes(
        "let a = (b > 1 # so\n && c)",
        "let a = (b > 1 # so\n  && c)\n",
    );
    becomes(
        "let x = f(a * b # one\n + 3 # two\n * 2 # three\n, 5)",
        "let x = f(\n  a * b # one\n    + 3 # two\n    * 2, # three\n  5,\n)\n",
    );
    becomes(
        "let a = match b {\n 1 => c, # one\n -1 => d }",
        "let a = match b {\n  1 => c, # one\n  -1 => d\n}\n",
    );
}

#[test]
fn arm_before_a_minus_keeps_its_comma() {
    becomes(
        "let a = match b {\n 1 => c,\n -1 => d }",
        "let a = match b {\n  1 => c,\n  -1 => d\n}\n",
    );
}

#[test]
fn crlf_and_byte_order_mark() {
    becomes(
        "\u{FEFF}let a = 1\r\n# c\r\nlet b = [\r\n2 ]\r\n",
        "let a = 1\n# c\nlet b = [\n  2,\n]\n",
    );
}

#[test]
fn parameter_files_are_formatted_as_fields() {
    becomes(
        "size=6\nzones = [\"a\",\"b\"] # c\n\n\n\ndisk =  20GiB\n",
        "size  = 6\nzones = [\"a\", \"b\"] # c\n\ndisk = 20GiB\n",
    );
}

#[test]
fn texts_with_errors_are_not_formatted() {
    assert!(format("let a =").is_err());
}

#[test]
fn long_lines_break_at_outermost_brackets() {
    let long = "a".repeat(50);
    becomes(
        &format!(
            "let x = {{ first = f(1, 2), second = [\"{long}\", \"{long}\"], third = {{ a = 1 }} }} # {long}"
        ),
        &format!(
            "let x = {{\n  first  = f(1, 2)\n  second = [\"{long}\", \"{long}\"]\n  third  = {{ a = 1 }}\n}} # {long}\n"
        ),
    );
    // Then at inner ones if necessary.
    becomes(
        &format!("let x = {{ first = f(1, 2), second = [g(\"{long}\", \"{long}\"), 2] }}"),
        &format!(
            "let x = {{\n  first = f(1, 2)\n  second = [\n    g(\"{long}\", \"{long}\"),\n    2,\n  ]\n}}\n"
        ),
    );
    becomes(
        &format!(
            "group g: a.B {{\n  member m1 {{ ip = 10.0.0.1, volume = {{ size = 1GiB }}, image = \"{long}{long}\" }}\n}}"
        ),
        &format!(
            "group g: a.B {{\n  member m1 {{\n    ip     = 10.0.0.1\n    volume = {{ size = 1GiB }}\n    image  = \"{long}{long}\"\n  }}\n}}\n"
        ),
    );
    becomes(
        &format!(
            "fn f(first: string, second: string, third: string = \"{long}\", fourth: string = \"{long}\"): int = 1"
        ),
        &format!(
            "fn f(\n  first: string,\n  second: string,\n  third: string = \"{long}\",\n  fourth: string = \"{long}\",\n): int = 1\n"
        ),
    );
}

#[test]
fn operator_chains_break_at_lowest_precedence() {
    let long = "a".repeat(40);
    becomes(
        &format!("let x = {long} && b + 1 > {long} && {long}"),
        &format!("let x = {long}\n  && b + 1 > {long}\n  && {long}\n"),
    );
    // Then at inner ones if necessary.
    becomes(
        &format!("let x = {long} && {long} && {long} || f({long} + {long} * {long})"),
        &format!(
            "let x = {long}\n  && {long}\n  && {long}\n  || f(\n    {long}\n      + {long} * {long},\n  )\n"
        ),
    );
    becomes(
        &format!("let x = f({long}, 2 - {long}, c) ?? {long}"),
        &format!("let x = f({long}, 2 - {long}, c)\n  ?? {long}\n"),
    );
    // A partly broken chain is broken completely if a line is still too long.
    becomes(
        &format!("let x = a\n  && {long} && {long} && {long}"),
        &format!("let x = a\n  && {long}\n  && {long}\n  && {long}\n"),
    );
    becomes(
        &format!("let x = match {long} + {long} + {long} {{ _ => 1 }}"),
        &format!("let x = match {long} + {long} + {long} {{\n  _ => 1\n}}\n"),
    );
}

#[test]
fn if_and_require_break_at_keywords() {
    let long = "a".repeat(50);
    becomes(
        &format!("let x = if b then {long} else {long}{long}"),
        &format!("let x = if b\n  then {long}\n  else {long}{long}\n"),
    );
    becomes(
        &format!("let x = if b then {long} else if c then {long} else d"),
        &format!("let x = if b then {long}\n  else if c then {long}\n  else d\n"),
    );
    // The message stays on its line, unless the condition fills it.
    becomes(
        &format!("require {long} && c else \"{long}{long}\""),
        &format!("require {long} && c else \"{long}{long}\"\n"),
    );
    becomes(
        &format!("require {long} && {long} && {long} else \"b\""),
        &format!("require {long}\n  && {long}\n  && {long}\n  else \"b\"\n"),
    );
    becomes(
        &format!("param x: int = 4 where it > {long} && it < {long} else \"{long}\""),
        &format!("param x: int = 4\n  where it > {long}\n  && it < {long}\n  else \"{long}\"\n"),
    );
}

#[test]
fn long_strings_and_names_are_not_broken() {
    let long = "a".repeat(150);
    for text in [
        format!("let x = \"{long}\"\n"),
        format!("require f(a, b) else \"${{g(1, 2)}} {long}\"\n"),
        format!("let x = f(1) # {long}\n"),
        format!("let x = f({long})\n"),
        format!("# {long}\nlet x = [1, 2]\n"),
        format!("let x = {{}} with {{}} # {long}\n"),
    ] {
        becomes(&text, &text);
    }
}
