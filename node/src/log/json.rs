//! Log lines as JSON with the keys of etcd: `level`, `ts`, `caller` and `msg`, then the event's fields.

use std::fmt::{self, Write as _};
use std::time::SystemTime;

use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

pub(super) struct EtcdJson;

impl<S, N> FormatEvent<S, N> for EtcdJson
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        _: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let metadata = event.metadata();
        let level = match *metadata.level() {
            Level::ERROR => "error",
            Level::WARN => "warn",
            Level::INFO => "info",
            Level::DEBUG | Level::TRACE => "debug",
        };
        let mut fields = JsonFields::default();
        event.record(&mut fields);
        writeln!(
            writer,
            r#"{{"level":"{level}","ts":"{}","caller":"{}:{}","msg":{}{}}}"#,
            humantime::format_rfc3339_micros(SystemTime::now()),
            metadata.target(),
            metadata.line().unwrap_or(0),
            quote(&fields.message),
            fields.others,
        )
    }
}

#[derive(Default)]
struct JsonFields {
    message: String,
    /// The other fields, each with a comma before it.
    others: String,
}

impl JsonFields {
    fn add(&mut self, field: &Field, json: impl fmt::Display) {
        // Writing to a string can't fail.
        let _ = write!(self.others, ",{}:{json}", quote(field.name()));
    }
}

impl Visit for JsonFields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.record_str(field, &format!("{value:?}"));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == "message" {
            value.clone_into(&mut self.message);
        } else {
            self.add(field, quote(value));
        }
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.add(field, value);
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.add(field, value);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.add(field, value);
    }
}

/// Returns text as a JSON string.
fn quote(text: &str) -> serde_json::Value {
    text.into()
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::{Arc, Mutex};

    use super::*;

    #[derive(Clone, Default)]
    struct Lines(Arc<Mutex<Vec<u8>>>);

    impl io::Write for Lines {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().unwrap().write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn lines_are_json_with_the_keys_of_etcd() {
        let lines = Lines::default();
        let subscriber = tracing_subscriber::fmt()
            .event_format(EtcdJson)
            .with_writer(Mutex::new(lines.clone()))
            .finish();
        tracing::subscriber::with_default(subscriber, || {
            tracing::warn!(peer = %"a\"b", count = 3, "not \"ready\" yet");
        });
        let text = String::from_utf8(lines.0.lock().unwrap().clone()).unwrap();
        let line: serde_json::Value = serde_json::from_str(&text).unwrap();
        assert_eq!(text.lines().count(), 1);
        assert_eq!(line["level"], "warn");
        assert_eq!(line["msg"], "not \"ready\" yet");
        assert_eq!(line["peer"], "a\"b");
        assert_eq!(line["count"], 3);
        assert!(line["caller"].as_str().unwrap().contains("json"), "{text}");
        let at = line["ts"].as_str().unwrap();
        assert_eq!((at.len(), at.ends_with('Z')), (27, true), "{at}");
        assert!(text.starts_with("{\"level\":"), "{text}");
    }
}
