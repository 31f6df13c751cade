//! Escape sequences in strings: `\n \t \r \" \\ \${ \u{1F600}`.

use std::ops::Range;

/// Replaces escape sequences by their characters. Invalid ones stay unchanged; `bad_escapes`
/// returns them.
pub fn unescape(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut at = 0;
    for (bytes, character) in sequences(text) {
        if let Some(character) = character {
            out.push_str(&text[at..bytes.start]);
            out.push(character);
            at = bytes.end;
        }
    }
    out + &text[at..]
}

/// Returns the bytes of each invalid escape sequence.
pub fn bad_escapes(text: &str) -> impl Iterator<Item = Range<usize>> {
    sequences(text).filter_map(|(bytes, character)| character.is_none().then_some(bytes))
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

/// Maximum number of digits in `\u{…}`. The largest character is 10FFFF.
const MAX_UNICODE_DIGITS: usize = 6;

/// Returns the bytes of each escape sequence, with its character if it is valid.
fn sequences(text: &str) -> impl Iterator<Item = (Range<usize>, Option<char>)> {
    let mut at = 0;
    std::iter::from_fn(move || {
        let start = at + text[at..].find('\\')?;
        let after = &text[start + 1..];
        let (character, length) = match after.chars().next() {
            Some('n') => (Some('\n'), 1),
            Some('t') => (Some('\t'), 1),
            Some('r') => (Some('\r'), 1),
            Some(same @ ('"' | '\\' | '$')) => (Some(same), 1),
            Some('u') if let Some((character, length)) = unicode(after) => {
                (Some(character), length)
            }
            other => (None, other.map_or(0, char::len_utf8)),
        };
        at = start + 1 + length;
        Some((start..at, character))
    })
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
