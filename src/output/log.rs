//! Log of `kitc apply` and `kitc boot` on standard error: events of controllers, and their
//! requests.
//!
//! The variable `KIT_LOG` sets the level, and `KIT_LOG_FORMAT` the format. Only Kit's own messages
//! are logged: those of libraries could contain secrets. With `KIT_TRACE=FILE`, every command
//! appends its requests to the provider to that file.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::OpenOptions;
use std::io::{self, Write};
use std::sync::{Arc, Mutex};

use kit_model::{Address, Level, Report, TRACE_TARGET};
use kit_system::clock::{Clock as _, SystemClock};
use kit_system::event_log::{EventLog, EventRecord, EventSink};
use tracing::field::{Field, Visit};
use tracing::{Subscriber, debug, error, info, warn};
use tracing_subscriber::filter::{FilterExt as _, LevelFilter, Targets, filter_fn};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields, FormattedFields};
use tracing_subscriber::layer::{Layer, SubscriberExt as _};
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt as _;

use crate::output::event_text;
use crate::output::formats::{Format, json_line};
use crate::output::progress;

/// Starts the log of this process.
pub(crate) fn start(color: bool) {
    let filter = std::env::var("KIT_LOG")
        .ok()
        .filter(|text| !text.is_empty())
        .and_then(|text| text.parse::<Targets>().ok())
        .unwrap_or_else(|| Targets::new().with_default(LevelFilter::INFO))
        .and(filter_fn(|metadata| metadata.target().starts_with("kit")));
    let output = tracing_subscriber::fmt::layer()
        .log_internal_errors(false)
        .with_writer(|| progress::AboveProgress(io::stderr()));
    let layer = match std::env::var("KIT_LOG_FORMAT").as_deref() {
        Ok("json") => output.json().flatten_event(true).boxed(),
        _ => output.event_format(Text { color }).boxed(),
    };
    // Fails only if the log was started before.
    let _ = tracing_subscriber::registry()
        .with(layer.with_filter(filter))
        .with(trace_layer())
        .try_init();
}

/// Starts the trace of a command without a log.
pub(crate) fn start_trace() {
    if let Some(layer) = trace_layer() {
        let _ = tracing_subscriber::registry().with(layer).try_init();
    }
}

/// Returns the layer that writes one JSON object for each request to the file in `KIT_TRACE`. A
/// command also runs if it cannot open it.
fn trace_layer<S: Subscriber + for<'a> LookupSpan<'a>>() -> Option<impl Layer<S>> {
    let path = std::env::var_os("KIT_TRACE").filter(|path| !path.is_empty())?;
    let file = OpenOptions::new()
        .create(true)
        .append(true)
        .open(&path)
        .inspect_err(|error| {
            let _ = writeln!(
                io::stderr(),
                "warning: cannot write the trace to {}: {error}",
                path.display()
            );
        });
    let output = tracing_subscriber::fmt::layer().with_writer(Mutex::new(file.ok()?));
    let json = output
        .json()
        .flatten_event(true)
        .with_level(false)
        .with_target(false);
    Some(json.with_filter(filter_fn(|metadata| metadata.target() == TRACE_TARGET)))
}

/// Adds the events of controllers to the log.
struct LoggedEvents;

impl EventSink for LoggedEvents {
    fn event(&self, event: &EventRecord) {
        let EventRecord {
            controller,
            code,
            report,
            ..
        } = event;
        let member = controller.as_ref().map(|member| member.as_str());
        let (kind, message) = (report.kind.as_str(), &report.message);
        let address = report.address.as_ref().map(|address| address.as_str());
        macro_rules! log {
            ($level:ident) => {
                $level!(member, kind, address, code = code.as_deref(), "{message}")
            };
        }
        match report.level {
            _ if event.is_routine() => log!(debug),
            // The live lines show the effects.
            Level::Info if progress::is_live() => log!(debug),
            Level::Debug => log!(debug),
            Level::Info => log!(info),
            Level::Warn => log!(warn),
            Level::Error => log!(error),
        }
    }
}

/// Text format: events as `kitc events` prints them, and other messages with their fields.
struct Text {
    color: bool,
}

impl<S, N> FormatEvent<S, N> for Text
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &tracing::Event<'_>,
    ) -> fmt::Result {
        let mut fields = Fields::default();
        event.record(&mut fields);
        let mut take = |name: &str| fields.0.remove(name);
        let (member, kind, address, code) =
            (take("member"), take("kind"), take("address"), take("code"));
        let mut message = take("message").unwrap_or_default();
        let mut span_name = "log";
        // Events of controllers have all fields themselves.
        for span in context
            .event_scope()
            .filter(|_| kind.is_none())
            .into_iter()
            .flat_map(|scope| scope.from_root())
        {
            span_name = span.name();
            if let Some(fields) = span.extensions().get::<FormattedFields<N>>() {
                message.push_str(&format!(" {fields}"));
            }
        }
        for (name, value) in &fields.0 {
            message.push_str(&format!(" {name}={value}"));
        }
        let report = Report {
            level: match *event.metadata().level() {
                tracing::Level::ERROR => Level::Error,
                tracing::Level::WARN => Level::Warn,
                tracing::Level::INFO => Level::Info,
                _ => Level::Debug,
            },
            kind: kind.unwrap_or_else(|| span_name.to_owned()),
            address: address.map(Address::new),
            message,
            reason: None,
        };
        let record = EventRecord {
            at: SystemClock.now().wall,
            controller: member.map(Address::new),
            code,
            report,
        };
        writeln!(writer, "{}", event_text::line(&record, self.color))
    }
}

/// Fields of a log event as text.
#[derive(Default)]
struct Fields(BTreeMap<&'static str, String>);

impl Visit for Fields {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.0.insert(field.name(), value.to_owned());
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.0.insert(field.name(), format!("{value:?}"));
    }
}

/// Returns the receiver of controllers' events: standard output for JSON, otherwise the log.
pub(crate) fn events(format: Format) -> Arc<dyn EventSink> {
    match format {
        Format::Human => Arc::new(LoggedEvents),
        Format::Json => Arc::new(JsonEvents),
    }
}

/// Prints events as JSON on standard output.
struct JsonEvents;

impl EventSink for JsonEvents {
    fn event(&self, event: &EventRecord) {
        // The controller continues without a reader of its events.
        let _ = writeln!(std::io::stdout(), "{}", json_line(event));
    }
}

/// Shows events, and adds them to a file of events.
pub(crate) struct RecordedEvents {
    /// The manager to whose controller they are attributed. `None` leaves them as they are.
    pub(crate) manager: Option<Address>,
    pub(crate) file: EventLog,
    pub(crate) shown: Arc<dyn EventSink>,
}

impl EventSink for RecordedEvents {
    fn event(&self, event: &EventRecord) {
        let mut event = event.clone();
        event.controller = self.manager.clone().or(event.controller);
        self.file.event(&event);
        self.shown.event(&event);
    }
}
