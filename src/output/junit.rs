//! Test results as JUnit XML, for CI systems. It has only four elements, so it needs no XML
//! library.

use std::fmt::Write as _;

/// The tests of a file.
#[derive(Debug)]
pub(crate) struct Suite {
    pub(crate) file: String,
    /// Errors in the file that prevented its tests.
    pub(crate) error: Option<String>,
    /// Tests in the order of the file.
    pub(crate) cases: Vec<Case>,
}

/// A test and its result.
#[derive(Debug)]
pub(crate) struct Case {
    pub(crate) name: String,
    /// Diagnostics of a failed test. None if it passed.
    pub(crate) failure: Option<String>,
}

/// Returns the XML document. It contains no times, so that the same results give the same bytes.
pub(crate) fn document(suites: &[Suite]) -> String {
    let tests: usize = suites.iter().map(Suite::tests).sum();
    let failures: usize = suites.iter().map(Suite::failures).sum();
    let errors = suites.iter().filter(|suite| suite.error.is_some()).count();
    let mut xml = String::from("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n");
    // Writing to a String cannot fail, here and below.
    let _ = writeln!(
        xml,
        r#"<testsuites tests="{tests}" failures="{failures}" errors="{errors}">"#
    );
    for suite in suites {
        suite.write(&mut xml);
    }
    xml.push_str("</testsuites>\n");
    xml
}

impl Suite {
    /// Returns the number of tests. A file with errors counts as one test.
    fn tests(&self) -> usize {
        self.cases.len() + usize::from(self.error.is_some())
    }

    fn failures(&self) -> usize {
        self.cases
            .iter()
            .filter(|case| case.failure.is_some())
            .count()
    }

    fn write(&self, xml: &mut String) {
        let file = escaped(&self.file);
        let (tests, failures, errors) = (
            self.tests(),
            self.failures(),
            usize::from(self.error.is_some()),
        );
        let _ = writeln!(
            xml,
            r#"  <testsuite name="{file}" tests="{tests}" failures="{failures}" errors="{errors}">"#
        );
        if let Some(error) = &self.error {
            let _ = writeln!(
                xml,
                "    <testcase classname=\"{file}\" name=\"the file\"><error message=\"the file has errors\">{}</error></testcase>",
                escaped(error)
            );
        }
        for case in &self.cases {
            let name = escaped(&case.name);
            let _ = match &case.failure {
                None => writeln!(xml, r#"    <testcase classname="{file}" name="{name}"/>"#),
                Some(failure) => writeln!(
                    xml,
                    "    <testcase classname=\"{file}\" name=\"{name}\"><failure message=\"{}\">{}</failure></testcase>",
                    escaped(message_of(failure)),
                    escaped(failure)
                ),
            };
        }
        xml.push_str("  </testsuite>\n");
    }
}

/// Returns the line with the error message.
fn message_of(drawing: &str) -> &str {
    let lines = drawing.lines().map(str::trim);
    let mut messages =
        lines.filter_map(|line| line.strip_prefix('×').or_else(|| line.strip_prefix('x')));
    messages.next().map_or("test failed", str::trim)
}

/// Escapes text for XML 1.0, including attributes. Characters that XML does not allow are replaced.
fn escaped(text: &str) -> String {
    let mut out = String::with_capacity(text.len() + text.len() / 8);
    for character in text.chars() {
        match character {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '"' => out.push_str("&quot;"),
            '\n' | '\t' => out.push(character),
            '\u{FFFE}' | '\u{FFFF}' => out.push('\u{FFFD}'),
            _ if character.is_control() => out.push('\u{FFFD}'),
            _ => out.push(character),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_of_unmanaged_stay_texts() {
        let failure = Some("KIT5004\n\n  × \"a\" & <b> ]]>\u{1}\n".to_owned());
        let cases = vec![
            Case {
                name: "a <b> & \"c\"".to_owned(),
                failure,
            },
            Case {
                name: "d".to_owned(),
                failure: None,
            },
        ];
        let suites = [
            Suite {
                file: "a.kit".to_owned(),
                error: None,
                cases,
            },
            Suite {
                file: "b.kit".to_owned(),
                error: Some("KIT3001".to_owned()),
                cases: Vec::new(),
            },
        ];
        let xml = document(&suites);
        assert!(
            xml.contains(r#"<testsuites tests="3" failures="1" errors="1">"#),
            "{xml}"
        );
        assert!(
            xml.contains(
                r#"name="a &lt;b&gt; &amp; &quot;c&quot;"><failure message="&quot;a&quot; &amp; &lt;b&gt; ]]&gt;"#
            ),
            "{xml}"
        );
        assert!(
            xml.contains(r#"<testcase classname="a.kit" name="d"/>"#),
            "{xml}"
        );
        assert!(!xml.contains('\u{1}') && !xml.contains("<b>"), "{xml}");
    }
}
