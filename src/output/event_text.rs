//! Events as text.

use kit_model::{Address, Level};
use kit_system::event_log::EventRecord;

use crate::output::color::{PLAIN, RED, YELLOW, paint};
use crate::output::printable::printable_line;
use crate::output::timestamp::date_and_time;

/// Formats an event in one line. Escapes control characters, because events may come from another
/// machine.
pub(crate) fn line(event: &EventRecord, color: bool) -> String {
    let (report, time) = (&event.report, date_and_time(event.at));
    let member = event.controller.as_ref().map_or("kitc", Address::as_str);
    let mut text = format!("{time} {member:<12} {:<12} ", report.kind);
    if let Some(address) = &report.address
        && report.address != event.controller
    {
        text.push_str(&format!("{address}: "));
    }
    text.push_str(&report.message);
    if let Some(code) = &event.code {
        text.push_str(&format!(" [{code}]"));
    }
    let style = match report.level {
        Level::Error => RED,
        Level::Warn => YELLOW,
        _ => PLAIN,
    };
    paint(color, style, &printable_line(&text))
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
