//! Events for the steps of a boot.

use std::sync::OnceLock;

use kit_model::{Address, Level, Report};
use kit_system::clock::{Clock as _, SystemClock};
use kit_system::event_log::{EventRecord, EventSink, report};

use crate::error::BootError;

pub(crate) struct Steps<'a> {
    address: Address,
    events: &'a dyn EventSink,
    has_changed: bool,
    first_warning: OnceLock<String>,
}

impl<'a> Steps<'a> {
    pub(crate) fn new(address: &Address, events: &'a dyn EventSink) -> Self {
        Self {
            address: address.clone(),
            events,
            has_changed: false,
            first_warning: OnceLock::new(),
        }
    }

    /// Reports a step that had nothing to change.
    pub(crate) fn is(&self, kind: &str, what: impl Into<String>) {
        self.emit(report(Level::Info, kind, what), None);
    }

    /// Reports a step that changed something.
    pub(crate) fn did(&mut self, kind: &str, what: impl Into<String>) {
        self.ensured(kind, what, true);
    }

    /// Reports a step that may have changed something.
    pub(crate) fn ensured(&mut self, kind: &str, what: impl Into<String>, has_changed: bool) {
        self.has_changed |= has_changed;
        self.is(kind, what);
    }

    /// Reports a warning.
    pub(crate) fn warn(&self, kind: &str, what: impl Into<String>) {
        let what = what.into();
        self.first_warning.get_or_init(|| what.clone());
        self.emit(report(Level::Warn, kind, what), None);
    }

    /// Reports the end of the boot. It repeats the first warning, which the other steps would hide.
    pub(crate) fn end(&self) {
        let what = if self.has_changed {
            "booted"
        } else {
            "booted; nothing to change"
        };
        match self.first_warning.get() {
            Some(warning) => self.is("booted", format!("{what}. Warning: {warning}")),
            None => self.is("booted", what),
        }
    }

    pub(crate) fn failed(&self, error: &BootError) {
        // With the help text, because the log of this machine may be the only source.
        let mut what = error.to_string();
        if let Some(help) = &error.help {
            what.push_str("; ");
            what.push_str(help);
        }
        self.emit(
            report(Level::Error, "boot-failed", what),
            Some(error.kind.code()),
        );
    }

    fn emit(&self, report: Report, code: Option<&str>) {
        let mut record =
            EventRecord::new(SystemClock.now().wall, Some(self.address.clone()), report);
        record.code = code.map(str::to_owned);
        self.events.event(&record);
    }
}
