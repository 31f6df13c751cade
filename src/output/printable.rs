//! Escapes untrusted text for terminals: a file must not move the cursor, ring the bell or change
//! the direction of text.

use std::borrow::Cow;

/// Returns true for control characters, and for characters that change the direction of text or end
/// a line.
fn is_unprintable(character: char) -> bool {
    let commands = character.is_control() && !matches!(character, '\n' | '\t');
    // Unicode controls of the text direction.
    let order = matches!(character, '\u{202A}'..='\u{202E}' | '\u{2066}'..='\u{2069}' | '\u{200E}' | '\u{200F}' | '\u{061C}');
    commands || order || matches!(character, '\u{2028}' | '\u{2029}')
}

/// True if GitHub Actions may take this line of a log for a command. An IPv6 address has only one
/// `::`.
fn is_workflow_command(line: &str) -> bool {
    let rest = line.trim_start().strip_prefix("::");
    rest.is_some_and(|rest| rest.contains("::"))
}

/// Escapes unprintable characters, and the start of each line that looks like a command for CI.
pub(crate) fn printable(text: &str) -> Cow<'_, str> {
    let text = with_escapes(text);
    if !text.lines().any(is_workflow_command) {
        return text;
    }
    let escape = |line: &str| match is_workflow_command(line) {
        true => line.replacen(':', "\\u{3a}", 1),
        false => line.to_owned(),
    };
    text.split_inclusive('\n').map(escape).collect()
}

fn with_escapes(text: &str) -> Cow<'_, str> {
    if !text.contains(is_unprintable) {
        return Cow::Borrowed(text);
    }
    let mut escaped = String::with_capacity(text.len() + 16);
    for character in text.chars() {
        if is_unprintable(character) {
            escaped.extend(character.escape_unicode())
        } else {
            escaped.push(character)
        }
    }
    Cow::Owned(escaped)
}

/// Escapes unprintable characters and line breaks: text after a line break could look like a
/// message of kitc.
pub(crate) fn printable_line(text: &str) -> Cow<'_, str> {
    match printable(text) {
        shown if shown.contains('\n') => Cow::Owned(shown.replace('\n', "\\n")),
        shown => shown,
    }
}

/// Replaces unprintable characters by others of the same length, so that source positions stay
/// valid. Keeps line ends, but not a carriage return alone.
pub(crate) fn same_length_printable(text: &str) -> Cow<'_, str> {
    if !text.contains(is_unprintable) {
        return Cow::Borrowed(text);
    }
    let mut escaped = String::with_capacity(text.len());
    let mut characters = text.chars().peekable();
    while let Some(character) = characters.next() {
        let ends_line = character == '\r' && characters.peek() == Some(&'\n');
        escaped.push(match character.len_utf8() {
            _ if ends_line || !is_unprintable(character) => character,
            1 => '?',
            2 => '¿',
            _ => char::REPLACEMENT_CHARACTER,
        });
    }
    Cow::Owned(escaped)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        let nasty = "a\x1b[2Jb\u{202E}c\u{9b}d\0\te\rf\r\n";
        assert_eq!(
            printable(nasty),
            "a\\u{1b}[2Jb\\u{202e}c\\u{9b}d\\u{0}\te\\u{d}f\\u{d}\n"
        );
        assert_eq!(printable_line("a\x1b[m\nerror"), "a\\u{1b}[m\\nerror");
        assert_eq!(printable_line("a\u{61c}b\u{2028}c"), "a\\u{61c}b\\u{2028}c");
        let same = same_length_printable(nasty);
        assert_eq!(same.len(), nasty.len());
        assert_eq!(same, "a?[2Jb\u{FFFD}c¿d?\te?f\r\n");
        assert_matches!(same_length_printable("plain\n"), Cow::Borrowed(_));
    }
}
