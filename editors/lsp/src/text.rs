//! Conversion between byte offsets and LSP positions (zero-based line, column in UTF-8 or UTF-16
//! units).

use kit_lang::to_u32;
use lsp_types::{Position, PositionEncodingKind, Range};

/// Unit of columns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Encoding {
    /// Bytes, as in the compiler.
    Utf8,
    /// UTF-16 code units, which every client supports.
    #[default]
    Utf16,
}

impl Encoding {
    /// Chooses UTF-8 if the client supports it, otherwise UTF-16.
    pub(crate) fn negotiate(offered: Option<&[PositionEncodingKind]>) -> Self {
        if offered.is_some_and(|offered| offered.contains(&PositionEncodingKind::UTF8)) {
            Self::Utf8
        } else {
            Self::Utf16
        }
    }

    pub(crate) fn kind(self) -> PositionEncodingKind {
        match self {
            Self::Utf8 => PositionEncodingKind::UTF8,
            Self::Utf16 => PositionEncodingKind::UTF16,
        }
    }

    /// Length of a text in this encoding's units.
    pub(crate) fn length(self, text: &str) -> u32 {
        let units = match self {
            Self::Utf8 => text.len(),
            Self::Utf16 => text.chars().map(char::len_utf16).sum(),
        };
        to_u32(units)
    }
}

/// Byte offsets of the line starts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Lines {
    starts: Vec<u32>,
}

impl Lines {
    pub(crate) fn new(text: &str) -> Self {
        let ends = text.bytes().enumerate().filter(|(_, byte)| *byte == b'\n');
        let starts = std::iter::once(0).chain(ends.map(|(at, _)| to_u32(at + 1)));
        Self {
            starts: starts.collect(),
        }
    }

    /// The line that contains a byte.
    pub(crate) fn line_of(&self, offset: u32) -> u32 {
        to_u32(
            self.starts
                .partition_point(|start| *start <= offset)
                .saturating_sub(1),
        )
    }

    /// Start and end of a line, without the line break.
    pub(crate) fn bounds(&self, text: &str, line: u32) -> Option<(u32, u32)> {
        let index = line as usize;
        let start = *self.starts.get(index)?;
        let end = match self.starts.get(index + 1) {
            Some(next) => next.saturating_sub(1),
            None => to_u32(text.len()),
        };
        let content = text.get(start as usize..end as usize)?;
        let end = if content.ends_with('\r') {
            end.saturating_sub(1)
        } else {
            end
        };
        Some((start, end))
    }

    /// Converts a position to a byte offset. A column after the end of a line means the end of the
    /// line, a line after the last one means the end of the text, and a position inside a character
    /// means its start.
    pub(crate) fn offset(&self, text: &str, position: Position, encoding: Encoding) -> u32 {
        let Some((start, end)) = self.bounds(text, position.line) else {
            return to_u32(text.len());
        };
        let line = text.get(start as usize..end as usize).unwrap_or_default();
        let mut units = 0;
        for (at, character) in line.char_indices() {
            let width = match encoding {
                Encoding::Utf8 => character.len_utf8(),
                Encoding::Utf16 => character.len_utf16(),
            };
            units += to_u32(width);
            if units > position.character {
                return start + to_u32(at);
            }
        }
        end
    }

    /// Converts a byte offset to a position. An offset inside a character means its start.
    pub(crate) fn position(&self, text: &str, offset: u32, encoding: Encoding) -> Position {
        let at = to_u32(text.floor_char_boundary(offset as usize));
        let line = self.line_of(at);
        let start = self.starts.get(line as usize).copied().unwrap_or(0);
        let before = text.get(start as usize..at as usize).unwrap_or_default();
        Position {
            line,
            character: encoding.length(before),
        }
    }

    pub(crate) fn range(&self, text: &str, start: u32, end: u32, encoding: Encoding) -> Range {
        Range {
            start: self.position(text, start, encoding),
            end: self.position(text, end.max(start), encoding),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn at(line: u32, character: u32) -> Position {
        Position { line, character }
    }

    #[test]
    fn columns_count_bytes_or_units_of_utf_16() {
        let text = "a\u{e9}\u{1f600}b\r\nlast";
        let lines = Lines::new(text);
        for (encoding, columns) in [
            (Encoding::Utf8, [0, 1, 3, 7, 8]),
            (Encoding::Utf16, [0, 1, 2, 4, 5]),
        ] {
            for (offset, column) in [0, 1, 3, 7, 8].into_iter().zip(columns) {
                assert_eq!(lines.position(text, offset, encoding), at(0, column));
                assert_eq!(lines.offset(text, at(0, column), encoding), offset);
            }
        }
        // Inside a character, after the end of the line, after the end of the text.
        assert_eq!(lines.offset(text, at(0, 3), Encoding::Utf16), 3);
        assert_eq!(lines.offset(text, at(0, 99), Encoding::Utf16), 8);
        assert_eq!(lines.offset(text, at(9, 0), Encoding::Utf16), 14);
        assert_eq!(lines.position(text, 99, Encoding::Utf8), at(1, 4));
    }

    proptest! {
        #[test]
        fn position_round_trip(text in "[a\u{e9}\u{1f600}\r\n ]{0,40}", utf8: bool) {
            let encoding = if utf8 { Encoding::Utf8 } else { Encoding::Utf16 };
            let lines = Lines::new(&text);
            for (offset, character) in text.char_indices() {
                let offset = u32::try_from(offset).unwrap();
                let back = lines.offset(&text, lines.position(&text, offset, encoding), encoding);
                // `\r` before `\n` belongs to the line break.
                if character == '\n' { prop_assert!(back <= offset) } else { prop_assert_eq!(back, offset) }
            }
        }
    }
}
