//! Test results as JUnit XML, for CI systems.

use std::io;

use quick_xml::Writer;
use quick_xml::events::{BytesDecl, BytesStart, BytesText, Event};

use crate::output::findings::Findings;
use crate::output::printable::printable;
use crate::output::render::render;

/// A test and its result.
#[derive(Debug)]
pub(crate) struct Case {
    /// The file that contains the test. Consecutive cases of one file are a suite.
    pub(crate) file: String,
    pub(crate) name: String,
    pub(crate) verdict: Verdict,
}

#[derive(Debug)]
pub(crate) enum Verdict {
    Passed,
    Failed(Errors),
    /// The file has errors, so none of its tests has run.
    NotRun(Errors),
}

/// The errors of a test or a file.
#[derive(Debug)]
pub(crate) struct Errors {
    /// The message of the first error.
    message: String,
    /// All diagnostics, as on a terminal without colours.
    rendered: String,
}

impl Errors {
    pub(crate) fn of(findings: &Findings) -> Self {
        let mut rendered = Vec::new();
        // Writing to memory cannot fail.
        let _ = render(findings, false, &mut rendered);
        let first = findings
            .diagnostics
            .iter()
            .min_by_key(|found| found.severity);
        Self {
            message: first.map(|found| found.message.clone()).unwrap_or_default(),
            rendered: String::from_utf8_lossy(&rendered).into_owned(),
        }
    }
}

/// Returns the XML document. It contains no times, so that the same results give the same bytes.
pub(crate) fn document(cases: &[Case]) -> io::Result<Vec<u8>> {
    let mut xml = Writer::new_with_indent(Vec::new(), ' ', 2);
    xml.write_event(Event::Decl(BytesDecl::new("1.0", Some("UTF-8"), None)))?;
    let all = with_counts("testsuites", "kitc test", cases);
    xml.write_event(Event::Start(all.borrow()))?;
    for cases in cases.chunk_by(|a, b| a.file == b.file) {
        let suite = with_counts("testsuite", &cases[0].file, cases);
        xml.write_event(Event::Start(suite.borrow()))?;
        cases
            .iter()
            .try_for_each(|case| write_case(case, &mut xml))?;
        xml.write_event(Event::End(suite.to_end()))?;
    }
    xml.write_event(Event::End(all.to_end()))?;
    xml.get_mut().push(b'\n');
    Ok(xml.into_inner())
}

/// Returns the start tag of an element that contains `cases`.
fn with_counts(tag: &'static str, name: &str, cases: &[Case]) -> BytesStart<'static> {
    let verdicts = || cases.iter().map(|case| &case.verdict);
    let failures = verdicts().filter(|it| matches!(it, Verdict::Failed(_)));
    let errors = verdicts().filter(|it| matches!(it, Verdict::NotRun(_)));
    BytesStart::new(tag).with_attributes([
        ("name", allowed(name).as_str()),
        ("tests", cases.len().to_string().as_str()),
        ("failures", failures.count().to_string().as_str()),
        ("errors", errors.count().to_string().as_str()),
    ])
}

fn write_case(case: &Case, xml: &mut Writer<Vec<u8>>) -> io::Result<()> {
    let element = xml
        .create_element("testcase")
        .with_attribute(("classname", allowed(&case.file).as_str()))
        .with_attribute(("name", allowed(&case.name).as_str()));
    let (tag, errors) = match &case.verdict {
        Verdict::Passed => return element.write_empty().map(drop),
        Verdict::Failed(errors) => ("failure", errors),
        Verdict::NotRun(errors) => ("error", errors),
    };
    element.write_inner_content(|xml| {
        xml.create_element(tag)
            .with_attribute(("message", allowed(&errors.message).as_str()))
            .write_text_content(BytesText::new(&allowed(&errors.rendered)))
            .map(drop)
    })?;
    Ok(())
}

/// Replaces the characters that XML 1.0 forbids even as references.
fn allowed(text: &str) -> String {
    printable(text).replace(['\u{FFFE}', '\u{FFFF}'], "\u{FFFD}")
}
