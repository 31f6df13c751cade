//! Text of a machine, for terminals, logs and chats.

/// Markup of mentions and links in Slack, Mattermost, Discord and HTML, with its replacement.
const MARKUP: [(&str, &str); 5] = [
    ("<", "‹"),
    ("@", "(at)"),
    ("://", "[:]//"),
    ("www.", "www[.]"),
    // Last, because other replacements can complete it.
    ("](", "] ("),
];

/// Returns `text` as one line of at most `max_chars` characters, without control characters,
/// mentions and links. A second call changes nothing.
#[must_use]
pub fn plain_text(text: &str, max_chars: usize) -> String {
    // These ranges have line separators, and the marks that reverse the direction of text.
    let is_control = |letter: char| {
        letter.is_control() || matches!(letter, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
    };
    let mut text = text.replace(is_control, " ");
    for (markup, plain) in MARKUP {
        text = text.replace(markup, plain);
    }
    text.chars().take(max_chars).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markup_is_replaced_and_other_text_stays() {
        for (text, expected) in [
            ("<!marker> @marker", "‹!marker> (at)marker"),
            ("[a](https://a.invalid)", "[a] (https[:]//a.invalid)"),
            ("www.(a)", "www[.] (a)"),
            ("a\nb\u{202e}c", "a b c"),
            ("run `kitc status` [KIT7104]", "run `kitc status` [KIT7104]"),
        ] {
            assert_eq!(plain_text(text, 40), expected);
            assert_eq!(plain_text(expected, 40), expected);
        }
        assert_eq!(plain_text("äöü", 2), "äö");
    }
}
