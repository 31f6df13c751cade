//! Sources, grammar, lossless tree, AST, diagnostics and formatter of the Kit language.
//!
//! ```
//! // Parsing never fails, and the tree keeps every byte, also of a file with errors.
//! let parse = kit_lang::parse("let size = ");
//! assert!(parse.has_errors());
//! assert_eq!(parse.syntax().to_string(), "let size = ");
//!
//! assert_eq!(kit_lang::format("let  size=3").unwrap(), "let size = 3\n");
//! ```

pub mod ast;
pub mod codes;
mod depth;
mod diagnostic;
mod diagnostics;
mod encoding;
mod format;
mod keywords;
mod line_breaks;
pub mod literal;
mod merge_conflict;
mod parse;
mod plain_token;
mod precedence;
pub mod script_text;
mod source;
pub mod string_escape;
mod syntax_error;
mod syntax_kind;
mod tree_builder;
mod wrap;

pub use codes::CODES;
pub use depth::MAX_DEPTH;
pub use diagnostic::{Code, CodeInfo, Diagnostic, Fix, Label, MAX_DIAGNOSTICS, Severity};
pub use format::{format, format_parsed};
pub use keywords::{KEYWORDS, Keyword, KeywordClass};
pub use parse::{Parse, parse};
pub use plain_token::names_a_type;
pub use rowan::{NodeOrToken, TextRange, TextSize};
pub use source::{LineColumn, MAX_SOURCE_BYTES, Source, SourceId, Span, decode, to_u32};
pub use syntax_kind::{Kit, SyntaxKind, SyntaxNode, SyntaxToken};
pub use wrap::format_within;
