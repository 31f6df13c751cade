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
    /// Computed on first use, because files without errors do not need them.
    line_starts: OnceLock<Vec<u32>>,
}

impl Source {
    /// Creates a source file.
    pub fn new(id: SourceId, name: impl Into<String>, text: impl Into<String>) -> Self {
        Self {
            id,
            name: name.into(),
            text: text.into(),
            line_starts: OnceLock::new(),
        }
    }

    fn line_starts(&self) -> &[u32] {
        self.line_starts.get_or_init(|| {
            let newlines = self
                .text
                .bytes()
                .enumerate()
                .filter(|(_, byte)| *byte == b'\n');
            std::iter::once(0)
                .chain(newlines.map(|(at, _)| to_u32(at + 1)))
                .collect()
        })
    }

    /// Returns line and column of a byte offset. Offsets after the end count as the end, and
    /// offsets inside a character as that character.
    pub fn position(&self, offset: u32) -> LineColumn {
        let at = self.text.floor_char_boundary(offset as usize);
        let line = to_u32(
            self.line_starts()
                .partition_point(|start| *start as usize <= at),
        );
        let before = self
            .line_start(line)
            .and_then(|start| self.text.get(start..at));
        let column = before.unwrap_or_default().chars().count();
        LineColumn {
            line,
            column: to_u32(column + 1),
        }
    }

    /// Returns the offset at which a line (from 1) starts.
    pub fn line_start(&self, line: u32) -> Option<usize> {
        Some(*self.line_starts().get(line.checked_sub(1)? as usize)? as usize)
    }

    /// Returns a line (from 1) without its newline.
    pub fn line(&self, line: u32) -> Option<&str> {
        self.text.get(self.line_start(line)?..)?.split('\n').next()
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
