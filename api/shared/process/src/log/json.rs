//! The JSON format of Kubernetes' logs: `ts` in milliseconds since 1970, `logger`, `caller`, `msg`, `v` for all but
//! errors, and `err`. `level` is an addition, because that format cannot mark a warning.

use std::fmt::{Debug, Write as _};
use std::io::Write as _;
use std::panic::Location;
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::Value;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

use crate::redact::without_values;

/// Keys of the format. A field with such a name gets an underscore before it.
const RESERVED: [&str; 6] = ["ts", "logger", "caller", "msg", "v", "level"];

/// Writes each event to the standard error.
pub(super) struct JsonLines;

impl<S: Subscriber> Layer<S> for JsonLines {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let metadata = event.metadata();
        let caller = caller(metadata.file().unwrap_or_default(), metadata.line().unwrap_or(0));
        let mut entry = Entry::new(*metadata.level(), metadata.target(), caller);
        event.record(&mut entry);
        entry.write();
    }
}

/// Writes an error without asking the filter.
pub(super) fn write_error(location: Option<&Location<'_>>, message: &str, error: &str) {
    let caller = location.map(|location| caller(location.file(), location.line()));
    let mut entry = Entry::new(Level::ERROR, "kelson", caller.unwrap_or_default());
    entry.add("message", message.into());
    entry.add("err", error.into());
    entry.write();
}

/// The file with its folder, and the line.
fn caller(file: &str, line: u32) -> String {
    let mut parts = file.rsplit('/').filter(|part| *part != "src");
    let name = parts.next().unwrap_or_default();
    match parts.next() {
        Some(folder) => format!("{folder}/{name}:{line}"),
        None => format!("{name}:{line}"),
    }
}

struct Entry {
    level: Level,
    logger: &'static str,
    caller: String,
    message: Option<String>,
    /// Each with a comma before it.
    fields: String,
}

impl Entry {
    fn new(level: Level, logger: &'static str, caller: String) -> Entry {
        Entry { level, logger, caller, message: None, fields: String::new() }
    }

    fn add(&mut self, name: &str, value: Value) {
        let key = match (name, &value) {
            // The text of an event comes first. A later field can have the same name.
            ("message", Value::String(text)) if self.message.is_none() => {
                self.message = Some(text.clone());
                return;
            }
            ("error", _) => "err".into(),
            _ if RESERVED.contains(&name) => format!("_{name}"),
            _ => name.into(),
        };
        // Writing to a string does not fail.
        let _ = write!(self.fields, ",{}:{value}", Value::String(key));
    }

    fn line(self, now: SystemTime) -> String {
        let (level, verbosity) = match self.level {
            Level::ERROR => ("error", None),
            Level::WARN => ("warn", Some(0)),
            Level::INFO => ("info", Some(0)),
            Level::DEBUG => ("debug", Some(super::DEBUG_VERBOSITY)),
            _ => ("trace", Some(super::TRACE_VERBOSITY)),
        };
        let micros = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_micros();
        let time = format!("{}.{:03}", micros / 1000, micros % 1000);
        let logger = Value::from(self.logger);
        let caller = Value::from(self.caller);
        let message = Value::from(self.message.unwrap_or_default());
        let verbosity = verbosity.map(|verbosity| format!(r#","v":{verbosity}"#)).unwrap_or_default();
        let fields = self.fields;

        let start = format!(r#""ts":{time},"logger":{logger},"caller":{caller},"msg":{message}"#);
        format!("{{{start}{verbosity},\"level\":\"{level}\"{fields}}}\n")
    }

    fn write(self) {
        // A closed output is no reason to stop.
        let _ = std::io::stderr().write_all(self.line(SystemTime::now()).as_bytes());
    }
}

impl Visit for Entry {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.add(field.name(), without_values(value).into());
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.add(field.name(), value.into());
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.add(field.name(), value.into());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.add(field.name(), value.into());
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.add(field.name(), value.into());
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.record_str(field, &format!("{value:?}"));
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde_json::json;

    use super::*;

    fn line(level: Level) -> Value {
        let mut entry = Entry::new(level, "kelson_kube", caller("api/kubernetes/apiserver/src/gateway.rs", 7));
        for (name, value) in [("message", "two\n\"lines\""), ("message", "why"), ("error", "gone"), ("ts", "x")] {
            entry.add(name, value.into());
        }
        let line = entry.line(UNIX_EPOCH + Duration::from_micros(1_767_323_045_006_025));
        assert_eq!(line.lines().count(), 1);
        serde_json::from_str(&line).unwrap()
    }

    #[test]
    fn lines_have_the_fields_of_kubernetes_and_errors_have_no_verbosity() {
        let expected = json!({
            "ts": 1_767_323_045_006.025, "logger": "kelson_kube", "caller": "apiserver/gateway.rs:7",
            "msg": "two\n\"lines\"", "v": 4, "level": "debug", "message": "why", "err": "gone", "_ts": "x",
        });
        assert_eq!(line(Level::DEBUG), expected);
        assert_eq!(line(Level::ERROR).get("v"), None);
    }
}
