//! Tests of the parser and the formatter, in one program.

mod ast;
mod encoding;
mod errors;
mod format;
mod limits;
mod literal;
mod properties;
mod script_text;
mod source;
mod string_escape;
