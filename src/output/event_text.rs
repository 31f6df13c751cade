//! Events as text.

use kit_model::{Level, Timestamp};
use kit_system::event_log::EventRecord;

use crate::output::printable::printable_line;
use crate::output::timestamp::date_and_time;

/// Parts of an event in the order of the text.
pub(crate) struct Line<'a> {
    pub(crate) at: Timestamp,
    /// The member whose controller reports.
    pub(crate) member: Option<&'a str>,
    pub(crate) kind: &'a str,
    pub(crate) address: Option<&'a str>,
    pub(crate) message: &'a str,
    pub(crate) code: Option<&'a str>,
    pub(crate) level: Level,
}

impl Line<'_> {
    /// Formats the event in one line. Escapes control characters, because events may come from
    /// another machine.
    pub(crate) fn text(&self, color: bool) -> String {
        let time = date_and_time(self.at);
        let mut text = format!(
            "{time} {:<12} {:<12} ",
            self.member.unwrap_or("kitc"),
            self.kind
        );
        if let Some(address) = self.address.filter(|address| self.member != Some(address)) {
            text.push_str(&format!("{address}: "));
        }
        text.push_str(self.message);
        if let Some(code) = self.code {
            text.push_str(&format!(" [{code}]"));
        }
        let text = printable_line(&text).into_owned();
        let paint = match self.level {
            Level::Error if color => "\x1b[31m",
            Level::Warn if color => "\x1b[33m",
            _ => return text,
        };
        format!("{paint}{text}\x1b[0m")
    }
}

/// Formats an event in one line.
pub(crate) fn line(event: &EventRecord, color: bool) -> String {
    let report = &event.report;
    let line = Line {
        at: event.at,
        member: event.controller.as_ref().map(|member| member.as_str()),
        kind: &report.kind,
        address: report.address.as_ref().map(|address| address.as_str()),
        message: &report.message,
        code: event.code.as_deref(),
        level: report.level,
    };
    line.text(color)
}

#[cfg(test)]
mod tests {
    use kit_system::event_log::EventRecord;

    use super::line;

    #[test]
    fn control_characters_are_escaped() {
        let text = "a\x1b]0;title\x07\n2026-01-01 error";
        let event = serde_json::json!({
            "wall_ms": 0, "replica": text, "code": text, "level": "info", "kind": text, "address": "x\x1b[2J",
            "message": text, "reason": null,
        });
        let event: EventRecord = serde_json::from_value(event).expect("an event");
        let line = line(&event, false);
        assert!(!line.contains(char::is_control), "{line:?}");
    }
}
