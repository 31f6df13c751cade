//! Colours of a terminal, as the parameters of their escape sequences.

pub(crate) const PLAIN: &str = "";
pub(crate) const BOLD: &str = "1";
pub(crate) const DIM: &str = "2";
pub(crate) const RED: &str = "31";
pub(crate) const GREEN: &str = "32";
pub(crate) const YELLOW: &str = "33";
pub(crate) const CYAN: &str = "36";
pub(crate) const BOLD_RED: &str = "1;31";
pub(crate) const BOLD_GREEN: &str = "1;32";

/// Returns `text` in a style, if the stream has `color`.
pub(crate) fn paint(color: bool, style: &str, text: &str) -> String {
    if color && style != PLAIN {
        format!("\x1b[{style}m{text}\x1b[0m")
    } else {
        text.to_owned()
    }
}
