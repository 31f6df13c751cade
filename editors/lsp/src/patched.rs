//! Completion in unfinished code: analyses the document with a placeholder name at the cursor, so
//! that the syntax tree is complete there.

use std::rc::Rc;

use kit_lang::to_u32;

use crate::documents::Document;
use crate::state::State;
use crate::view::View;

/// Placeholder for a value name. Must not occur in real files.
const HERE: &str = "kit__here";
/// Placeholder for a type name.
const HERE_TYPE: &str = "Kit__here";

/// Replaces the word at `offset` by a placeholder and returns the new view and the end of the
/// placeholder. Of several ways to complete the code, takes the one with the fewest syntax errors.
pub(crate) fn patched(state: &State, view: &View, offset: u32) -> (View, u32) {
    let (start, end) = word(view.text(), offset);
    let ways = [
        (HERE, ""),
        (HERE, " = none"),
        (HERE_TYPE, ""),
        (HERE_TYPE, " {}"),
        (HERE, ")"),
        (HERE, "}"),
        (HERE, " = none }"),
    ];
    let tries = ways.iter().map(|(name, behind)| {
        let text = view
            .document
            .text_with((start, end), &format!("{name}{behind}"));
        let errors = kit_lang::parse(&text).error_count();
        (errors, text, *name)
    });
    let (_, text, name) = tries.min_by_key(|(errors, ..)| *errors).unwrap_or_default();
    let document = Document::new(view.document.url.clone(), view.document.path.clone(), &text);
    let program = Rc::new(state.analyse(&document));
    (View { document, program }, start + to_u32(name.len()))
}

/// The range of the word at an offset; may be empty.
pub(crate) fn word(text: &str, offset: u32) -> (u32, u32) {
    let at = offset as usize;
    let is_word = |one: char| one.is_ascii_alphanumeric() || one == '_';
    let before = text.get(..at).unwrap_or_default();
    let after = text.get(at..).unwrap_or_default();
    let start = before.trim_end_matches(is_word).len();
    let end = at + after.chars().take_while(|one| is_word(*one)).count();
    (to_u32(start), to_u32(end))
}
