//! Source files, and positions in them.

use std::ops::Range;
use std::sync::OnceLock;

use crate::codes;
use crate::diagnostic::Diagnostic;

/// Maximum size of a file in bytes. It is far above the size of real clusters, and positions are
/// 32-bit offsets.
pub const MAX_SOURCE_BYTES: usize = 64 * 1024 * 1024;

/// Number of a source file, chosen by the caller that loads the files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SourceId(pub u32);

/// A range of bytes in a file: `start..end`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Span {
    /// File.
    pub source: SourceId,
    /// First byte.
    pub start: u32,
    /// End, exclusive.
    pub end: u32,
}

impl Span {
    /// Converts a range of the syntax tree.
    pub fn new(source: SourceId, range: rowan::TextRange) -> Span {
        Span {
            source,
            start: range.start().into(),
            end: range.end().into(),
        }
    }

    /// Converts a range of bytes.
    pub fn from_bytes(source: SourceId, bytes: Range<usize>) -> Span {
        Span {
            source,
            start: to_u32(bytes.start),
            end: to_u32(bytes.end),
        }
    }

    /// Returns the range of bytes, to index the text of the file.
    pub fn bytes(self) -> Range<usize> {
        self.start as usize..self.end as usize
    }
}

/// A loaded file.
#[derive(Clone, Debug)]
pub struct Source {
    /// Number of the file.
    pub id: SourceId,
    /// Name for messages, such as a path.
    pub name: String,
    /// Content.
    pub text: String,
    /// Computed on first use, because files without errors do not need it.
    lines: OnceLock<LineIndex>,
}

impl Source {
    /// Creates a source file.
    pub fn new(id: SourceId, name: impl Into<String>, text: impl Into<String>) -> Self {
        Self {
            id,
            name: name.into(),
            text: text.into(),
            lines: OnceLock::new(),
        }
    }

    /// Returns the line index.
    pub fn lines(&self) -> &LineIndex {
        self.lines.get_or_init(|| LineIndex::new(&self.text))
    }

    /// Returns line and column of a byte offset.
    pub fn position(&self, offset: u32) -> LineColumn {
        self.lines().position(&self.text, offset)
    }
}

/// Line and column for users, both starting at 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LineColumn {
    /// Line, from 1.
    pub line: u32,
    /// Column in characters, from 1.
    pub column: u32,
}

/// Start offsets of the lines of a text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LineIndex {
    starts: Vec<u32>,
}

impl LineIndex {
    /// Computes the index of a text.
    pub fn new(text: &str) -> Self {
        let mut starts = vec![0];
        starts.extend(
            text.bytes()
                .enumerate()
                .filter(|(_, byte)| *byte == b'\n')
                .map(|(at, _)| to_u32(at + 1)),
        );
        Self { starts }
    }

    /// Returns line and column of a byte offset. Offsets after the end count as the end, and
    /// offsets inside a character as that character.
    pub fn position(&self, text: &str, at: u32) -> LineColumn {
        let at = text.floor_char_boundary(at as usize);
        let line = to_u32(self.starts.partition_point(|start| *start as usize <= at));
        let before = self.start(line).and_then(|start| text.get(start..at));
        let column = before.unwrap_or_default().chars().count();
        LineColumn {
            line,
            column: to_u32(column + 1),
        }
    }

    /// Returns the offset at which a line (from 1) starts.
    pub fn start(&self, line: u32) -> Option<usize> {
        Some(*self.starts.get(line.checked_sub(1)? as usize)? as usize)
    }

    /// Returns a line (from 1) without its newline.
    pub fn line<'text>(&self, text: &'text str, line: u32) -> Option<&'text str> {
        let start = self.start(line)?;
        let end = self.start(line + 1).map_or(text.len(), |next| next - 1);
        text.get(start..end)
    }
}

/// Converts an offset, a length or an index. `decode` limits the size of texts to 32 bits.
#[inline]
pub fn to_u32(at: usize) -> u32 {
    u32::try_from(at).unwrap_or(u32::MAX)
}

/// Decodes the content of a file. Invalid UTF-8 gives one error at the first invalid byte, and is
/// replaced by U+FFFD in the text, so that the rest can be parsed. A file over `MAX_SOURCE_BYTES`
/// gives an error and an empty text.
pub fn decode(bytes: &[u8], source: SourceId) -> (String, Option<Diagnostic>) {
    if bytes.len() > MAX_SOURCE_BYTES {
        let span = Span::from_bytes(source, 0..0);
        let message = format!(
            "the file has {} bytes; a Kit file has at most {MAX_SOURCE_BYTES}",
            bytes.len()
        );
        return (
            String::new(),
            Some(Diagnostic::error(codes::TOO_LARGE, span, message)),
        );
    }
    match std::str::from_utf8(bytes) {
        Ok(text) => (text.to_owned(), None),
        Err(error) => {
            // The text before the invalid byte is unchanged, so the offset is also valid in the
            // decoded text.
            let start = error.valid_up_to();
            let byte = bytes.get(start).copied().unwrap_or_default();
            let text = String::from_utf8_lossy(bytes).into_owned();
            let end = start + char::REPLACEMENT_CHARACTER.len_utf8();
            let span = Span::from_bytes(source, start..end.min(text.len()));
            let message = format!("the file is not UTF-8: byte {byte:#04x} begins no character");
            let help = "save the file as UTF-8; letters with accents are two bytes there, not one";
            (
                text,
                Some(Diagnostic::error(codes::NOT_UTF8, span, message).with_help(help)),
            )
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_count_characters() {
        let text = "a\néö = 1\n";
        let lines = LineIndex::new(text);
        assert_eq!(lines.position(text, 0), LineColumn { line: 1, column: 1 });
        assert_eq!(lines.position(text, 1), LineColumn { line: 1, column: 2 });
        assert_eq!(lines.position(text, 7), LineColumn { line: 2, column: 4 });
        assert_eq!(lines.position(text, 3), LineColumn { line: 2, column: 1 });
        assert_eq!(
            lines.position(text, 9_999),
            LineColumn { line: 3, column: 1 }
        );
        assert_eq!(lines.line(text, 2), Some("éö = 1"));
        assert_eq!(lines.line(text, 4), None);
    }

    #[test]
    fn invalid_utf8_has_a_position() {
        let (text, found) = decode(b"name = \"caf\xe9\"\nx = 1", SourceId(3));
        let found = found.expect("an error");
        assert_eq!(
            found.span,
            Span {
                source: SourceId(3),
                start: 11,
                end: 14
            }
        );
        assert!(text.ends_with("x = 1"));
        assert!(decode("grün".as_bytes(), SourceId(0)).1.is_none());
    }
}
