//! Output as a table, JSON or YAML.

use std::io::{self, Write};

use anstream::{AutoStream, ColorChoice};
use anyhow::{Result, bail};
use raftery_client::{Selection, prefix_pattern};
use raftery_config::shell_quote;
pub(crate) use raftery_diagnosis::format_date;
use raftery_diagnosis::text::is_control;
pub(crate) use raftery_diagnosis::text::{
    count, escape_key, format_table, printable, printable_lines,
};
use raftery_ledger::VerdictJson;
use serde::Serialize;
use serde_json::Value;
use textwrap::core::{Word, display_width};
use textwrap::wrap_algorithms::wrap_first_fit;

/// Output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Output {
    #[value(alias = "simple")]
    Table,
    Json,
    Yaml,
}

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

/// Prints one line.
pub(crate) fn say(text: &str) -> Result<()> {
    Ok(writeln!(io::stdout(), "{}", printable(text))?)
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

pub(crate) fn has_colours() -> bool {
    AutoStream::choice(&io::stdout()) != ColorChoice::Never
}

/// Fills lines with whole words after a label, and indents further lines by its width. Continued lines end with `end`.
pub(crate) fn fill<'a>(
    label: &str,
    words: impl Iterator<Item = &'a str>,
    columns: usize,
    end: &str,
) -> String {
    let indent = display_width(label) + end.len();
    let words = Vec::from_iter(words.map(Word::from).map(|mut word| {
        word.whitespace = " ";
        word
    }));
    let widths = [indent, indent + end.len()].map(|used| columns.saturating_sub(used) as f64);
    let join = |line: &[Word]| Vec::from_iter(line.iter().map(|it| it.word)).join(" ");
    let lines = Vec::from_iter(wrap_first_fit(&words, &widths).into_iter().map(join));
    label.to_owned() + &lines.join(&format!("{end}\n{:indent$}", ""))
}

/// serde_json escapes only the control characters below the space.
pub(crate) fn escape_controls(json: &str) -> String {
    if json.is_ascii() && !json.contains('\x7f') {
        return json.to_owned();
    }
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

pub(crate) fn format_bytes(bytes: impl TryInto<i64>) -> String {
    raftery_diagnosis::format_bytes(bytes.try_into().unwrap_or(i64::MAX))
}

/// Formats a time span in one unit, rounded down: `119 s`, `2 min`, `47 h`, `2 days`.
pub(crate) fn format_seconds(seconds: u64) -> String {
    match seconds {
        ..120 => format!("{seconds} s"),
        120..7_200 => format!("{} min", seconds / 60),
        7_200..172_800 => format!("{} h", seconds / 3_600),
        _ => format!("{} days", seconds / 86_400),
    }
}

/// Formats the details of a verdict in one line: `sync_micros=9000 median_micros=500`.
pub(crate) fn format_details(verdict: &VerdictJson) -> String {
    let Value::Object(fields) = &verdict.details else {
        return String::new();
    };
    let field = |(name, value): (&String, &Value)| format!("{name}={value}");
    fields.iter().map(field).collect::<Vec<_>>().join(" ")
}

/// Fails if a prefix such as `/shop` has selected keys of both `/shop/` and `/shop2/`.
pub(crate) fn refuse_neighbours(selection: &Selection) -> Result<()> {
    let Some((prefix, other)) = selection.neighbour() else {
        return Ok(());
    };
    let text = escape_key(prefix);
    bail!(
        "the prefix {text} also selects {}, so nothing was written. To select only {text}/, end the prefix with a slash: \
         --prefix={}. To select both, use --match={}",
        escape_key(other),
        shell_quote(&format!("{text}/")),
        shell_quote(&prefix_pattern(prefix))
    )
}

/// Returns a warning for a prefix that looks like a path, but ends with no separator.
pub(crate) fn slash_warning(prefix: &[u8]) -> Option<String> {
    let text = escape_key(prefix);
    (prefix.contains(&b'/') && !prefix.last()?.is_ascii_punctuation()).then(|| {
        format!("the prefix {text} selects every key that begins with this text. To select only the keys below {text}/, end the prefix with a slash.")
    })
}
