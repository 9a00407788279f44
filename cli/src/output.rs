//! Output as a table, JSON or YAML.

use std::io::{self, Write};

use anyhow::Result;
pub(crate) use raftery_console::format_bytes;
use raftery_console::text::is_control;
pub(crate) use raftery_console::text::{escape_key, format_table, printable, printable_lines};
use raftery_ledger::VerdictJson;
use serde::Serialize;
use serde_json::Value;

use crate::args::Output;

/// Prints a value in the requested format. `table` formats it as a table.
pub(crate) fn print<T: Serialize>(
    output: Output,
    value: &T,
    table: impl FnOnce(&T) -> String,
) -> Result<()> {
    let text = format(output, value, table)?;
    writeln!(io::stdout().lock(), "{}", text.trim_end())?;
    Ok(())
}

/// Like [`print`], for a command with the option `--json`.
pub(crate) fn print_result<T: Serialize>(
    is_json: bool,
    value: &T,
    text: impl FnOnce(&T) -> String,
) -> Result<()> {
    print(
        if is_json { Output::Json } else { Output::Table },
        value,
        text,
    )
}

/// Like [`print`], but returns the text.
pub(crate) fn format<T: Serialize>(
    output: Output,
    value: &T,
    table: impl FnOnce(&T) -> String,
) -> Result<String> {
    Ok(match output {
        Output::Table => printable_lines(&table(value)),
        Output::Json => escape_controls(&serde_json::to_string_pretty(value)?),
        Output::Yaml => serde_yaml::to_string(value)?,
    })
}

/// serde_json escapes only the control characters below the space.
fn escape_controls(json: &str) -> String {
    let mut escaped = String::with_capacity(json.len());
    for c in json.chars() {
        if c > ' ' && is_control(c) {
            escaped += &format!("\\u{:04x}", u32::from(c));
        } else {
            escaped.push(c);
        }
    }
    escaped
}

/// Formats a number of things: `1 lease`, `2 leases`.
pub(crate) fn count(number: u64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Formats the details of a verdict in one line: `sync_micros=9000 median_micros=500`.
pub(crate) fn format_details(verdict: &VerdictJson) -> String {
    let Value::Object(fields) = &verdict.details else {
        return String::new();
    };
    let field = |(name, value): (&String, &Value)| format!("{name}={value}");
    fields.iter().map(field).collect::<Vec<_>>().join(" ")
}

/// Formats milliseconds since 1970 as a UTC date.
pub(crate) fn format_date(unix_ms: u64) -> String {
    let millis = i64::try_from(unix_ms).unwrap_or(i64::MAX);
    let date = mongodb::bson::DateTime::from_millis(millis).try_to_rfc3339_string();
    // The date comes from the leader's clock, which may be wrong by any amount.
    date.unwrap_or_else(|_| format!("{unix_ms} ms"))
}
