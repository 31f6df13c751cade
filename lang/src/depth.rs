//! The depth of brackets, checked before the grammar reads the text: the grammar recurses.

use crate::keywords::declaration_keywords;
/// The maximum number of nested brackets. The grammar and later passes recurse, so this limits
/// their stack.
pub const MAX_DEPTH: usize = 64;

/// A string in `frames`; other frames are opening brackets. `$` is an interpolation.
const STRING: u8 = b'"';

/// The position of the first bracket, or `<` of a type, that is deeper than [`MAX_DEPTH`].
pub(crate) fn first_too_deep(text: &str) -> Option<usize> {
    scan(text, true).err()
}

/// True if a text closes all its brackets, and none is too deep. Indentation does not matter.
pub(crate) fn is_balanced(text: &str) -> bool {
    scan(text, false) == Ok(0)
}

/// The number of brackets that are open at the end, or the position of the first one that is too
/// deep.
fn scan(text: &str, declarations_close: bool) -> Result<usize, usize> {
    let bytes = text.as_bytes();
    let mut frames: Vec<u8> = Vec::new();
    // Types in types without a bracket between them: `list<list<`.
    let mut angles = 0;
    let mut at = 0;
    while let Some(byte) = bytes.get(at).copied() {
        // Most of a text.
        if crate::plain_token::is_word_byte(byte) || matches!(byte, b' ' | b'\t' | b'.') {
            at += 1;
            continue;
        }
        if frames.last() == Some(&STRING) {
            match byte {
                // A string ends on its line.
                b'"' | b'\n' => drop(frames.pop()),
                b'\\' if bytes.get(at + 1).is_some_and(|next| *next != b'\n') => at += 1,
                b'$' if bytes.get(at + 1) == Some(&b'{') => {
                    frames.push(b'$');
                    at += 1;
                }
                _ => {}
            }
            at += 1;
            continue;
        }
        angles = if byte == b'<' { angles + 1 } else { 0 };
        match byte {
            b'#' => {
                at = text[at..]
                    .find('\n')
                    .map_or(bytes.len(), |length| at + length);
                continue;
            }
            b'"' if bytes[at..].starts_with(b"\"\"\"") => {
                // Without its end, a string over several lines ends on its line.
                let end = text[at + 3..].find("\"\"\"").map(|length| at + length + 6);
                at = end
                    .or_else(|| Some(at + text[at..].find('\n')?))
                    .unwrap_or(bytes.len());
                continue;
            }
            b'"' | b'(' | b'[' | b'{' => frames.push(byte),
            b')' => close(&mut frames, b"("),
            b']' => close(&mut frames, b"["),
            b'}' => close(&mut frames, b"{$"),
            // A declaration ends all open brackets, except for those of a component.
            b'\n' if declarations_close && begins_declaration(&text[at + 1..]) => {
                frames.truncate(1)
            }
            _ => {}
        }
        if frames.len().max(angles) > MAX_DEPTH {
            return Err(at);
        }
        at += 1;
    }
    Ok(frames.len())
}

/// Closes the innermost of these brackets, and what is open in it. Only a brace closes a brace.
fn close(frames: &mut Vec<u8>, opening: &[u8]) {
    for at in (0..frames.len()).rev() {
        if opening.contains(&frames[at]) {
            frames.truncate(at);
            return;
        }
        if matches!(frames[at], b'{' | b'$') {
            return;
        }
    }
}

/// True if a line begins with a declaration that ends all open brackets above it: rule
/// `declaration_start` of the grammar.
fn begins_declaration(line: &str) -> bool {
    if !line.starts_with(|first: char| first.is_ascii_lowercase()) {
        return false;
    }
    let word_end = line
        .find(|one: char| !one.is_ascii_lowercase())
        .unwrap_or(line.len());
    let (word, rest) = line.split_at(word_end);
    let name = rest.trim_start_matches([' ', '\t', '\r']);
    match word {
        "cluster" => name.starts_with('{'),
        // Conditions may also be indented, and do not end a block.
        "require" => false,
        _ => {
            name.len() < rest.len()
                && name
                    .starts_with(|one: char| one.is_ascii_alphabetic() || matches!(one, '_' | '"'))
                && declaration_keywords().any(|keyword| keyword == word)
        }
    }
}
