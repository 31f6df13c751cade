//! Conversion between byte offsets and LSP positions: the line from 0, and the column in UTF-16
//! units, which every client supports.

use kit_lang::{Source, to_u32};
use lsp_types::{Position, Range};

/// Converts a position to a byte offset. A column after the end of a line means the end of the
/// line, a line after the last one means the end of the text, and a position inside a character
/// means its start.
pub(crate) fn offset(source: &Source, position: Position) -> u32 {
    let number = position.line.saturating_add(1);
    let (Some(start), Some(line)) = (source.line_start(number), source.line(number)) else {
        return to_u32(source.text.len());
    };
    let line = line.strip_suffix('\r').unwrap_or(line);
    let mut units = 0;
    for (at, character) in line.char_indices() {
        units += to_u32(character.len_utf16());
        if units > position.character {
            return to_u32(start + at);
        }
    }
    to_u32(start + line.len())
}

/// Converts a byte offset to a position. An offset inside a character means its start.
pub(crate) fn position(source: &Source, offset: u32) -> Position {
    let at = source.text.floor_char_boundary(offset as usize);
    let line = source.position(to_u32(at)).line;
    let start = source.line_start(line).unwrap_or(at);
    let units = source.text[start..at].encode_utf16().count();
    Position::new(line - 1, to_u32(units))
}

pub(crate) fn range(source: &Source, start: u32, end: u32) -> Range {
    Range::new(position(source, start), position(source, end.max(start)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use kit_lang::SourceId;
    use proptest::prelude::*;

    #[test]
    fn columns_count_units_of_utf_16() {
        let source = Source::new(SourceId(0), "", "a\u{e9}\u{1f600}b\r\nlast");
        for (byte, column) in [(0, 0), (1, 1), (3, 2), (7, 4), (8, 5)] {
            assert_eq!(position(&source, byte), Position::new(0, column));
            assert_eq!(offset(&source, Position::new(0, column)), byte);
        }
        // Inside a character, after the end of the line, after the end of the text.
        assert_eq!(offset(&source, Position::new(0, 3)), 3);
        assert_eq!(offset(&source, Position::new(0, 99)), 8);
        assert_eq!(offset(&source, Position::new(9, 0)), 14);
        assert_eq!(position(&source, 99), Position::new(1, 4));
    }

    proptest! {
        #[test]
        fn position_round_trip(text in "[a\u{e9}\u{1f600}\r\n ]{0,40}") {
            let source = Source::new(SourceId(0), "", text.as_str());
            for (byte, character) in text.char_indices() {
                let byte = to_u32(byte);
                let back = offset(&source, position(&source, byte));
                // `\r` before `\n` belongs to the line break.
                if character == '\n' { prop_assert!(back <= byte) } else { prop_assert_eq!(back, byte) }
            }
        }
    }
}
