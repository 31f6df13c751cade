//! Line breaks between words. A terminal would break a line inside of a word.

use std::os::fd::AsFd;

use itertools::Itertools as _;
use terminal_size::{Width, terminal_size_of};

const NO_BREAK_SPACE: &str = "\u{a0}";

/// Breaks a line at `width` columns. A command between backticks stays whole, so that it can be
/// pasted.
pub(crate) fn wrapped(line: &str, width: usize) -> String {
    let mut parts = line
        .split('`')
        .enumerate()
        .map(|(index, part)| match index % 2 {
            1 => part.replace(' ', NO_BREAK_SPACE),
            _ => part.to_owned(),
        });
    let indent = " ".repeat(line.len() - line.trim_start().len() + 2);
    let options = textwrap::Options::new(width)
        .subsequent_indent(&indent)
        .word_separator(textwrap::WordSeparator::AsciiSpace)
        .word_splitter(textwrap::WordSplitter::NoHyphenation)
        .break_words(false);
    textwrap::fill(&parts.join("`"), options).replace(NO_BREAK_SPACE, " ")
}

/// Breaks a line if `stream` is a terminal. Two columns stay free for a spinner or an indentation.
pub(crate) fn fitted(line: &str, stream: impl AsFd) -> String {
    match terminal_size_of(stream) {
        Some((Width(width), _)) => wrapped(line, width.saturating_sub(2).into()),
        None => line.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_and_commands_stay_whole() {
        assert_eq!(
            wrapped("it is drained; `kitc drain db.a --undo` ends that", 26),
            "it is drained;\n  `kitc drain db.a --undo`\n  ends that"
        );
    }
}
