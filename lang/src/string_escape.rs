//! Escape sequences in strings: `\n \t \r \" \\ \${ \u{1F600}`.

use std::borrow::Cow;

/// An invalid escape sequence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BadEscape {
    /// Start in bytes.
    pub start: usize,
    /// Length in bytes.
    pub length: usize,
}

/// Replaces escape sequences by their characters. Invalid ones stay unchanged; `bad_escapes`
/// returns them.
pub fn unescape(text: &str) -> Cow<'_, str> {
    if !text.contains('\\') {
        return Cow::Borrowed(text);
    }
    let mut out = String::with_capacity(text.len());
    scan(text, |piece| match piece {
        Piece::Text(plain) => out.push_str(plain),
        Piece::Char(c) => out.push(c),
        Piece::Bad(bad) => out.push_str(&text[bad.start..bad.start + bad.length]),
    });
    Cow::Owned(out)
}

/// Returns the invalid escape sequences.
pub fn bad_escapes(text: &str) -> Vec<BadEscape> {
    let mut found = Vec::new();
    if text.contains('\\') {
        scan(text, |piece| {
            if let Piece::Bad(bad) = piece {
                found.push(bad);
            }
        });
    }
    found
}

/// Escapes characters that a string cannot contain.
pub fn escape(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text.chars().peekable();
    while let Some(c) = rest.next() {
        match c {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            '$' if rest.peek() == Some(&'{') => out.push_str("\\$"),
            c if c.is_control() => out.push_str(&format!("\\u{{{:x}}}", u32::from(c))),
            c => out.push(c),
        }
    }
    out
}

enum Piece<'text> {
    Text(&'text str),
    Char(char),
    Bad(BadEscape),
}

/// Maximum number of digits in `\u{…}`. The largest character is 10FFFF.
const MAX_UNICODE_DIGITS: usize = 6;

fn scan<'text>(text: &'text str, mut each: impl FnMut(Piece<'text>)) {
    let mut at = 0;
    while let Some(found) = text[at..].find('\\') {
        let start = at + found;
        each(Piece::Text(&text[at..start]));
        let after = &text[start + 1..];
        let (piece, length) = match after.chars().next() {
            Some('n') => (Piece::Char('\n'), 2),
            Some('t') => (Piece::Char('\t'), 2),
            Some('r') => (Piece::Char('\r'), 2),
            Some('"') => (Piece::Char('"'), 2),
            Some('\\') => (Piece::Char('\\'), 2),
            Some('$') => (Piece::Char('$'), 2),
            Some('u') => match unicode(after) {
                Some((c, length)) => (Piece::Char(c), 1 + length),
                None => (Piece::Bad(BadEscape { start, length: 2 }), 2),
            },
            Some(other) => {
                let length = 1 + other.len_utf8();
                (Piece::Bad(BadEscape { start, length }), length)
            }
            None => (Piece::Bad(BadEscape { start, length: 1 }), 1),
        };
        each(piece);
        at = start + length;
    }
    each(Piece::Text(&text[at..]));
}

/// Reads `u{…}`. Returns the character and the length in bytes.
fn unicode(text: &str) -> Option<(char, usize)> {
    let digits = text.strip_prefix("u{")?;
    let end = digits
        .find('}')
        .filter(|end| (1..=MAX_UNICODE_DIGITS).contains(end))?;
    let number = u32::from_str_radix(&digits[..end], 16).ok()?;
    Some((char::from_u32(number)?, end + 3))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unescape_reverses_escape() {
        let text = "a \"b\" \\ \n ${x} $ \u{1b}";
        assert_eq!(unescape(&escape(text)), text);
        assert!(bad_escapes(&escape(text)).is_empty());
    }

    #[test]
    fn invalid_escapes_have_positions() {
        assert_eq!(
            bad_escapes(r"a\qb\u{110000}\"),
            [
                BadEscape {
                    start: 1,
                    length: 2
                },
                BadEscape {
                    start: 4,
                    length: 2
                },
                BadEscape {
                    start: 14,
                    length: 1
                },
            ]
        );
        assert_eq!(unescape(r"\u{e9}"), "é");
    }
}
