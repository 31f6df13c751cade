//! Unresolved merge conflicts. The grammar reads the first side of each conflict; its markers and
//! other sides become comments.

/// A text for the grammar, as long as the text of the file, and the positions of its conflicts.
pub(crate) fn hide(text: &str) -> Option<(String, Vec<usize>)> {
    if !text.contains("<<<<<<< ") && !text.contains(">>>>>>> ") {
        return None;
    }
    let last_end = text.rfind("\n>>>>>>> ").unwrap_or(0);
    let mut hidden = String::with_capacity(text.len());
    let mut conflicts = Vec::new();
    let (mut is_open, mut is_other_side) = (false, false);
    for line in text.split_inclusive('\n') {
        let is_start = line.starts_with("<<<<<<< ");
        let is_end = line.starts_with(">>>>>>> ");
        if !is_open && (is_start || is_end) {
            conflicts.push(hidden.len());
            is_open = is_start && hidden.len() < last_end;
        }
        is_other_side |= is_open && (line.trim_end() == "=======" || line.starts_with("||||||| "));
        if is_start || is_end || is_other_side {
            let length = line.trim_end_matches('\n').len();
            hidden.extend(
                std::iter::once('#')
                    .chain(std::iter::repeat(' '))
                    .take(length),
            );
            hidden.push_str(&line[length..]);
        } else {
            hidden.push_str(line);
        }
        if is_end {
            (is_open, is_other_side) = (false, false);
        }
    }
    (!conflicts.is_empty()).then_some((hidden, conflicts))
}
