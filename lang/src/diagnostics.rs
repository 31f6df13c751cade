//! Messages of syntax errors: the expected part, the text found, and for common mistakes the right
//! spelling.

use crate::codes;
use crate::diagnostic::{Code, Diagnostic};
use crate::keywords::declaration_keywords;
use crate::literal;
use crate::plain_token;
use crate::source::{SourceId, Span};
use crate::syntax_error::{ErrorContext, Expected, Problem, SyntaxError};
use crate::syntax_kind::SyntaxKind;

/// The maximum number of characters of the user's text in a message.
const MAX_QUOTED: usize = 40;

/// The diagnostic of a syntax error in `text`.
pub(crate) fn diagnostic(error: &SyntaxError, text: &str, source: SourceId) -> Diagnostic {
    let (start, end) = (error.start, error.end);
    let own = text.get(start..end).unwrap_or_default();
    let token = Token {
        text,
        own,
        start,
        end,
        source,
    };
    let span = |start, end| token.span(start, end);
    let new = |code: Code, message: &str| Diagnostic::error(code, span(start, end), message);
    match &error.problem {
        Problem::Expected(expected) => token.expected(*expected),
        Problem::Unexpected(place) => token.unexpected(*place),
        Problem::Unclosed { end: before } => {
            let closing = match own {
                "(" => ")",
                "[" => "]",
                _ => "}",
            };
            let at = text
                .get(..*before)
                .map_or(*before, |before| before.trim_end().len());
            new(codes::UNCLOSED, &format!("`{own}` is not closed"))
                .with_label(span(at, at), format!("expected `{closing}`"))
        }
        Problem::UnterminatedString
            if text[..start].ends_with(char::is_alphanumeric) && own.trim_end() == "\"" =>
        {
            new(
                codes::UNTERMINATED_STRING,
                "the string has no opening quote",
            )
        }
        Problem::UnterminatedString => new(codes::UNTERMINATED_STRING, "the string is not closed")
            .with_help("a string ends on its line with `\"`; a quote in it is `\\\"`"),
        Problem::UnterminatedScript => new(
            codes::UNTERMINATED_STRING,
            "the script is not closed: expected `\"\"\"`",
        ),
        Problem::MultilineString if own.starts_with("<<") => {
            new(codes::UNTERMINATED_STRING, "heredocs are not supported").with_help(
                "use sh\"\"\"…\"\"\" for a script, or `\\n` for a line break in a string",
            )
        }
        Problem::MultilineString => new(codes::UNTERMINATED_STRING, "a string cannot span lines")
            .with_help("use `\\n` for a line break, or sh\"\"\"…\"\"\" for a script"),
        Problem::BadEscape => new(
            codes::BAD_ESCAPE,
            &format!("unknown escape sequence {}", quoted(own)),
        )
        .with_help(r#"escape sequences are \" \\ \n \r \t \${ and \u{…}; a backslash is \\"#),
        Problem::Literal(problem) => {
            let diagnostic = new(problem.code, &problem.message).maybe_help(problem.help.clone());
            match &problem.instead {
                Some((literal, safe)) => {
                    diagnostic.with_fix(span(start, end), literal.as_str(), *safe)
                }
                None => diagnostic,
            }
        }
        Problem::ChainedComparison { first } => {
            new(codes::CHAINED_COMPARISON, "comparisons cannot be chained")
                .with_label(span(*first, first + 1), "the first comparison")
                .with_help("use `a < b && b < c`, or `b in 1..=3`")
        }
        Problem::NameCase { upper } => {
            let case = if *upper {
                "an upper-case"
            } else {
                "a lower-case"
            };
            new(
                codes::NAME_CASE,
                &format!("{} must begin with {case} letter", quoted(own)),
            )
        }
        Problem::DashedName => new(codes::UNEXPECTED, &format!("{} contains `-`", quoted(own)))
            .with_help(format!(
                "use `{}`; the ID of a member can be a string: `\"{own}\"`",
                own.replace('-', "_")
            )),
        Problem::ReservedName => new(
            codes::UNEXPECTED,
            &format!("{} is a keyword, not a name", quoted(own)),
        ),
        Problem::MergeConflict => new(codes::MERGE_CONFLICT, "unresolved merge conflict")
            .with_help("keep one version, and remove the lines `<<<<<<<`, `=======` and `>>>>>>>`"),
        Problem::TooDeep => new(
            codes::TOO_DEEP,
            &format!("more than {} nested brackets", crate::depth::MAX_DEPTH),
        )
        .with_help("close open brackets, or name a part with `let`"),
        Problem::TooLong => new(codes::TOO_DEEP, "the expression is too long")
            .with_help("name parts of it with `let`, or use a list with `for`"),
    }
}

/// The text at which parsing failed: `own` is `text[start..end]`.
struct Token<'a> {
    text: &'a str,
    own: &'a str,
    start: usize,
    end: usize,
    source: SourceId,
}

impl Token<'_> {
    fn span(&self, start: usize, end: usize) -> Span {
        Span::from_bytes(self.source, start..end)
    }

    fn hinted(&self, diagnostic: Diagnostic) -> Diagnostic {
        with_hint(diagnostic, self.text, self.start, self.end)
    }

    /// Returns "expected `what`, found …", with help only if the word before explains the error.
    fn found_instead(&self, code: Code, what: &str) -> Diagnostic {
        let message = format!(
            "expected {what}, found {}",
            found(self.text, self.start, self.end)
        );
        let (code, help) = hint_after_word(self.text, self.start)
            .map_or((code, None), |(code, help)| (code, Some(help.into())));
        Diagnostic::error(code, self.span(self.start, self.end), message).maybe_help(help)
    }

    fn expected(&self, expected: Expected) -> Diagnostic {
        let &Self {
            text,
            own,
            start,
            end,
            ..
        } = self;
        // `let a` in a block was read as the field `let`.
        let before = text.get(..start).unwrap_or_default().trim_end();
        let word = &before[before
            .trim_end_matches(|c: char| c.is_ascii_alphabetic())
            .len()..];
        if expected == Expected::Equals
            && before.len() < start
            && is_declaration(word)
            && !own.is_empty()
        {
            let at = before.len() - word.len();
            let message = format!("`{word}` is not allowed in a block");
            return Diagnostic::error(codes::MISPLACED, self.span(at, before.len()), message)
                .with_help("move the declaration out of the braces");
        }
        // `True` was read as the name of a type.
        if expected == Expected::Block && matches!(word, "True" | "False" | "None") {
            let (at, constant) = (
                self.span(before.len() - word.len(), before.len()),
                word.to_lowercase(),
            );
            return Diagnostic::error(
                codes::EXPECTED_VALUE,
                at,
                format!("expected a value, found `{word}`"),
            )
            .with_help(format!("use `{constant}`"))
            .with_fix(at, constant, true);
        }
        let (code, what) = expectation(expected);
        let diagnostic = self.found_instead(code, what);
        if diagnostic.help.is_some() {
            return diagnostic;
        }
        match expected {
            Expected::Equals if own == "{" => diagnostic
                .with_help("a field is `name = { … }`, and a member is `member name { … }`"),
            Expected::Equals if own == ":" && before.ends_with('"') => diagnostic
                .with_help("use `name = value`; only keys of maps can have quotes")
                .with_fix(self.span(start, end), " =", true),
            Expected::Value | Expected::Equals => self.hinted(diagnostic),
            Expected::Comma if own == "=" => diagnostic.with_help(UNCLOSED_BEFORE),
            Expected::Comma => {
                let diagnostic = self.hinted(diagnostic);
                let is_certain = !own.starts_with(char::is_alphabetic)
                    || text[end..].trim_start().starts_with('=');
                match diagnostic.help {
                    Some(_) => diagnostic,
                    None => {
                        diagnostic.with_fix(self.span(before.len(), before.len()), ",", is_certain)
                    }
                }
            }
            Expected::Then if own == "=" => self.hinted(diagnostic),
            Expected::Then | Expected::Else => {
                diagnostic.with_help("use `if condition then a else b`")
            }
            Expected::Block if own == ":" => diagnostic.with_help("use `for x in list { value }`"),
            Expected::Annotation if text[start..].starts_with("->") => {
                diagnostic.with_help("use `fn name(…): type = value`")
            }
            Expected::Block if own == "." => {
                diagnostic.with_help("a resource has only its name, such as `net`")
            }
            Expected::Role => diagnostic.with_help("use `group name: swarm.Worker { … }`"),
            Expected::Message
                if matches!(own, "and" | "or") && !text[end..].trim_start().starts_with('"') =>
            {
                self.hinted(diagnostic)
            }
            Expected::Message => {
                diagnostic.with_help("`else \"…\"` is shown if the condition is false")
            }
            _ => or_stray_character(diagnostic, own),
        }
    }

    fn unexpected(&self, place: ErrorContext) -> Diagnostic {
        let &Self {
            text,
            own,
            start,
            end,
            ..
        } = self;
        let (code, what) = match place {
            ErrorContext::File | ErrorContext::BelowDeclaration => {
                (codes::EXPECTED_DECLARATION, "a declaration")
            }
            ErrorContext::BeforeBlock => (codes::UNEXPECTED, "`{` on the same line"),
            ErrorContext::Block => (codes::UNEXPECTED, "`name = value`"),
            ErrorContext::List => (codes::UNEXPECTED, "a value or a closing bracket"),
            ErrorContext::AfterItem => (codes::EXPECTED_SEPARATOR, "a new line"),
            ErrorContext::Interpolation => (codes::UNEXPECTED, "`}`"),
            ErrorContext::Yaml => (codes::EXPECTED_VALUE, "a value in brackets or braces"),
        };
        if own.starts_with([')', ']', '}']) {
            let message = format!("{} closes no bracket", quoted(own));
            return Diagnostic::error(codes::UNMATCHED, self.span(start, end), message)
                .with_help("remove it, or open the bracket before it");
        }
        if place == ErrorContext::BelowDeclaration
            && let Some(brace) = indented_closing_brace(text, start)
        {
            let message = "`}` ends the declaration, but indented lines follow";
            return Diagnostic::error(codes::UNMATCHED, self.span(brace, brace + 1), message)
                .with_label(self.span(start, end), "outside of the declaration")
                .with_help("remove one `}`");
        }
        let diagnostic = self.found_instead(code, what);
        if diagnostic.help.is_some() {
            return diagnostic;
        }
        match place {
            ErrorContext::BeforeBlock if own == "(" => {
                diagnostic.with_help("parameters belong in the braces: `param name: type`")
            }
            ErrorContext::BeforeBlock if own == "=" => diagnostic,
            ErrorContext::List if own == "=" => diagnostic.with_help(UNCLOSED_BEFORE),
            ErrorContext::AfterItem if own == "{" => diagnostic.with_help(
                "names of types begin with an upper-case letter, such as `sim.Network { … }`",
            ),
            ErrorContext::AfterItem if let Some(value) = unquoted_value(text, start) => {
                diagnostic.with_help(format!("a string needs quotes: \"{value}\""))
            }
            ErrorContext::Yaml => diagnostic
                .with_help("a list is `name = [a, b]`, and a map is `name = { key = value }`"),
            _ => self.hinted(diagnostic),
        }
    }
}

/// Help for a `=` among the elements in brackets.
const UNCLOSED_BEFORE: &str =
    "arguments have no names; use `==` to compare, or close the bracket before a field";

fn expectation(expected: Expected) -> (Code, &'static str) {
    let part = match expected {
        Expected::Value => return (codes::EXPECTED_VALUE, "a value"),
        Expected::Comma => return (codes::EXPECTED_SEPARATOR, "`,`"),
        Expected::Message => return (codes::MISSING_MESSAGE, "`else` and a message"),
        Expected::Name => "a name",
        Expected::Type => "a type",
        Expected::Annotation => "`:` and a type",
        Expected::Role => "`:` and a role such as `swarm.Worker`",
        Expected::Equals => "`=`",
        Expected::Block => "`{`",
        Expected::In => "`in`",
        Expected::Arrow => "`=>`",
        Expected::Path => "a module such as `std/aws`, or a file such as `\"./net.kit\"`",
        Expected::Params => "`(` and parameters",
        Expected::Angle => "`>`",
        Expected::Address => "an address such as `managers` or `databases.db1`",
        Expected::MoveArrow => "`->` and the new address",
        Expected::Then => "`then`",
        Expected::Else => "`else`",
    };
    (codes::EXPECTED_PART, part)
}

/// The text that was found: a token, or the end of the line.
fn found(text: &str, start: usize, end: usize) -> String {
    match text.get(start..end) {
        Some(token) if !token.is_empty() => quoted(token),
        _ if start >= text.trim_end().len() => "the end of the file".to_owned(),
        _ => "the end of the line".to_owned(),
    }
}

/// A part of the text in backticks, shortened to one line of [`MAX_QUOTED`] characters.
fn quoted(text: &str) -> String {
    let line = text.lines().next().unwrap_or_default().trim_end();
    match line.char_indices().nth(MAX_QUOTED) {
        Some((end, _)) => format!("`{}…`", &line[..end]),
        None => format!("`{line}`"),
    }
}

fn is_declaration(word: &str) -> bool {
    declaration_keywords().any(|keyword| keyword == word)
}

/// Common text of other languages: its error code, advice, and the replacement that editors
/// offer.
const HINTS: &[(&[&str], Code, &str, Option<&str>)] = &[
    (
        &[";"],
        codes::STRAY_CHARACTER,
        "remove `;`: each item is on its own line",
        Some(""),
    ),
    (
        &[":"],
        codes::EXPECTED_PART,
        "use `=` between a name and its value",
        Some(" ="),
    ),
    (&["and"], codes::FOREIGN_OPERATOR, "use `&&`", Some("&&")),
    (&["or"], codes::FOREIGN_OPERATOR, "use `||`", Some("||")),
    (&["="], codes::FOREIGN_OPERATOR, "use `==` to compare", None),
    (
        &["=>"],
        codes::FOREIGN_OPERATOR,
        "use `[for x in list { value }]`",
        None,
    ),
    (
        &["%"],
        codes::FOREIGN_OPERATOR,
        "use `a.mod(b)`; a percentage is one word: `25%`",
        None,
    ),
    (&["/"], codes::FOREIGN_OPERATOR, "use `a.div(b)`", None),
    (
        &["?"],
        codes::FOREIGN_OPERATOR,
        "use `if condition then a else b`",
        None,
    ),
    (
        &["if"],
        codes::FOREIGN_OPERATOR,
        "the condition comes first: `if c then a else b`, or `if c { … }`",
        None,
    ),
    (
        &[".."],
        codes::FOREIGN_OPERATOR,
        "use `1..=3`, which includes both ends",
        None,
    ),
    (
        &["${"],
        codes::EXPECTED_VALUE,
        "outside of a string, use the name without `${` and `}`",
        None,
    ),
    (
        &["'"],
        codes::STRAY_CHARACTER,
        "strings have double quotes",
        None,
    ),
    (
        &["//", "/*", "--", "<!--"],
        codes::FOREIGN_OPERATOR,
        "comments begin with `#`",
        None,
    ),
    (
        &["variable"],
        codes::EXPECTED_DECLARATION,
        "use `param name: type = default`",
        None,
    ),
    (
        &["locals", "const", "var"],
        codes::EXPECTED_DECLARATION,
        "use `let name = value`",
        None,
    ),
    (
        &["def"],
        codes::EXPECTED_DECLARATION,
        "use `fn name(…): type = value`",
        None,
    ),
    (
        &["import"],
        codes::EXPECTED_DECLARATION,
        "the keyword is `use`",
        Some("use"),
    ),
    (
        &["module"],
        codes::EXPECTED_DECLARATION,
        "use `use \"./file.kit\"`, or `resource name = Component { … }`",
        None,
    ),
    (
        &["provider"],
        codes::EXPECTED_DECLARATION,
        "`provider` is a field of `cluster`",
        None,
    ),
    (
        &["member"],
        codes::EXPECTED_DECLARATION,
        "a `member` belongs in the braces of a `group`",
        None,
    ),
];

/// Hints for text that begins with the word before the error.
const HINTS_AFTER_WORD: &[(&str, Code, &str)] = &[
    ("not ", codes::FOREIGN_OPERATOR, "use `!` for `not`"),
    (
        "assert ",
        codes::FOREIGN_OPERATOR,
        "use `require condition else \"message\"`",
    ),
    ("with ", codes::EXPECTED_PART, "use `with { name = value }`"),
    (
        "f\"",
        codes::UNEXPECTED,
        "remove `f`, and use `${name}` for `{name}`",
    ),
    ("list(", codes::UNEXPECTED, "use `list<string>`"),
    ("set(", codes::UNEXPECTED, "use `list<string>`"),
    ("map(", codes::UNEXPECTED, "use `map<string>`"),
    (
        "resource \"",
        codes::EXPECTED_PART,
        "use `resource name = Type { … }`, with a type of your provider",
    ),
    (
        "group \"",
        codes::EXPECTED_PART,
        "use `group name: swarm.Worker { … }`",
    ),
    (
        "output \"",
        codes::EXPECTED_PART,
        "use `output name = value`",
    ),
];

/// The code and the advice of a hint for the word before the error and the text after it.
fn hint_after_word(text: &str, start: usize) -> Option<(Code, &'static str)> {
    let before = text.get(..start)?.trim_end_matches(' ');
    let word = before
        .trim_end_matches(|c: char| c.is_ascii_alphanumeric() || c == '_')
        .len();
    let is_whole =
        |written: &str| text[word..].starts_with(written) && written.len() >= before.len() - word;
    let hint = HINTS_AFTER_WORD
        .iter()
        .find(|(written, ..)| is_whole(written))?;
    Some((hint.1, hint.2))
}

/// The offset of the `}` before `at`, if it ends an indented line. The last line of a declaration
/// is not indented.
fn indented_closing_brace(text: &str, at: usize) -> Option<usize> {
    let before = text.get(..at)?.trim_end().strip_suffix('}')?;
    let line = before.rsplit('\n').next()?;
    (line.starts_with([' ', '\t']) && !line.contains('#')).then_some(before.len())
}

/// The value of a field, if it is one word with `:` or `/` at `at`, such as `docker:27-dind`.
fn unquoted_value(text: &str, at: usize) -> Option<&str> {
    let is_part = |c: char| c.is_ascii_alphanumeric() || ".-_:/@".contains(c);
    let start = text[..at].trim_end_matches(is_part).len();
    let value = text[start..].split(|c| !is_part(c)).next()?;
    let is_inside =
        start < at && at + 1 < start + value.len() && text[at..].starts_with([':', '/']);
    let is_name = value.starts_with(|first: char| first.is_ascii_alphabetic())
        && value.contains([':', '.', '-']);
    (is_inside && is_name && text[..start].trim_end().ends_with('=')).then_some(value)
}

/// A number and its unit, such as `20 GiB`, as one literal, and the start of the number.
fn with_unit(text: &str, unit: &str, start: usize) -> Option<(usize, String)> {
    let before = text.get(..start)?.trim_end_matches(' ');
    let number = before.trim_end_matches(|c: char| c.is_ascii_digit()).len();
    let is_part = before[..number].ends_with(|c: char| c.is_alphanumeric() || ".:_/".contains(c));
    if number == before.len()
        || is_part
        || !unit.starts_with(|first: char| first.is_ascii_alphabetic())
    {
        return None;
    }
    let joined = format!("{}{unit}", &before[number..]);
    match literal::read(&joined) {
        Ok(_) => Some((number, joined)),
        Err(problem) => Some((number, problem.instead?.0)),
    }
}

/// Adds the hint for the text found, or the declaration with a similar name.
fn with_hint(diagnostic: Diagnostic, text: &str, start: usize, end: usize) -> Diagnostic {
    let source = diagnostic.span.source;
    let span = |start, end| Span::from_bytes(source, start..end);
    let rest = text.get(start..).unwrap_or_default();
    let word = text.get(start..end).unwrap_or_default();
    let is_word = word.starts_with(|first: char| first.is_ascii_alphabetic());
    let matches = |hint: &str| {
        if is_word {
            word == hint
        } else {
            !word.is_empty() && rest.starts_with(hint)
        }
    };
    // The longest first: `=>` before `=`.
    let hint = HINTS
        .iter()
        .flat_map(|hint| hint.0.iter().map(move |written| (*written, hint)))
        .filter(|(written, _)| matches(written))
        .max_by_key(|(written, _)| written.len());
    if let Some((number, literal)) = with_unit(text, word, start) {
        let diagnostic = Diagnostic {
            message: "a number and its unit must be one word".to_owned(),
            ..diagnostic
        };
        return diagnostic.with_help(format!("use `{literal}`")).with_fix(
            span(number, end),
            literal,
            true,
        );
    }
    if let Some((written, (_, code, advice, replacement))) = hint {
        let diagnostic = Diagnostic {
            code: *code,
            ..diagnostic.with_help(*advice)
        };
        return match replacement {
            Some(replacement) => {
                diagnostic.with_fix(span(start, start + written.len()), *replacement, true)
            }
            None => diagnostic,
        };
    }
    if diagnostic.code == codes::EXPECTED_DECLARATION && is_word {
        let nearest = declaration_keywords()
            .map(|keyword| (strsim::damerau_levenshtein(keyword, word), keyword))
            .min();
        if let Some((_, meant)) =
            nearest.filter(|(distance, _)| (1..=word.len().min(4) / 2).contains(distance))
        {
            return diagnostic
                .with_help(format!("did you mean `{meant}`?"))
                .with_fix(span(start, end), meant, false);
        }
    }
    or_stray_character(diagnostic, word)
}

/// Replaces the error by a shorter one if the text found is a character that Kit never allows
/// outside of strings.
fn or_stray_character(diagnostic: Diagnostic, found: &str) -> Diagnostic {
    if found.is_empty() || plain_token::first(found).0 != SyntaxKind::UNKNOWN {
        return diagnostic;
    }
    let message = format!("unexpected character {}", quoted(found));
    Diagnostic {
        code: codes::STRAY_CHARACTER,
        message,
        ..diagnostic
    }
}

/// The end of the token at `start`: a word, a string, a sign. Whitespace has no token.
pub(crate) fn token_end(text: &str, start: usize) -> usize {
    let rest = &text[start..];
    if rest.is_empty() || rest.starts_with(['\n', '\r']) {
        return start;
    }
    if let Some(length) = rest
        .strip_prefix('"')
        .and_then(|rest| rest.lines().next()?.find('"'))
    {
        return start + length + 2;
    }
    match plain_token::first(rest) {
        (SyntaxKind::COMMENT | SyntaxKind::DOC_COMMENT, _) => start,
        (_, length) => start + length,
    }
}
