//! File names for any text: a name from outside never leaves its directory.

use std::path::Path;

use percent_encoding::percent_decode_str;

/// Returns the file name for a text. It keeps letters, digits, `-`, and each `.` except at the start.
pub fn of(text: &str) -> String {
    let mut name = String::new();
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || byte == b'-' || (byte == b'.' && !name.is_empty()) {
            name.push(char::from(byte));
        } else {
            name += &format!("%{byte:02x}");
        }
    }
    name
}

/// Returns the text of a file name. None for names that [`of`] does not return, such as those of
/// temporary files.
pub fn text_of(name: &str) -> Option<String> {
    let text = percent_decode_str(name).decode_utf8().ok()?;
    let is_temporary = Path::new(name)
        .extension()
        .is_some_and(|extension| extension == "tmp");
    (of(&text) == name && !is_temporary).then(|| text.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_can_be_decoded_and_stay_in_their_directory() {
        for text in [
            "demo",
            "sha256:00ff",
            "../x",
            ".",
            "..",
            "",
            "a/b",
            "%41",
            "ü",
            "a.b",
            "managers.m1",
        ] {
            let name = of(text);
            assert!(!name.contains('/') && !name.starts_with('.'), "{name}");
            assert_eq!(text_of(&name).as_deref(), Some(text));
        }
        assert_eq!(of("sha256:a_ü"), "sha256%3aa%5f%c3%bc");
        assert_eq!(text_of("%4"), None);
        assert_eq!(text_of("x.12.tmp"), None);
    }
}
