//! Formats the times, lists and headings of the page.

use std::time::Duration;

use jiff::Timestamp;
pub(super) use raftery_diagnosis::format_duration as latency;

use crate::cluster::screen::Screen;
use crate::report::periods::Period;

pub(super) fn heading(title: &str, screen: &mut Screen) {
    screen.section();
    screen.line(title);
}

/// Adds paragraphs, of which only the first has the label.
pub(super) fn list(label: &str, lines: impl IntoIterator<Item = String>, screen: &mut Screen) {
    let (indent, mut label) = (" ".repeat(label.len()), label);
    for line in lines {
        screen.paragraph(std::mem::replace(&mut label, &indent), &line);
    }
}

/// Returns `a`, `a and b`, or `a, b and c`, in alphabetical order and without repetitions.
pub(super) fn and(items: impl IntoIterator<Item = String>) -> String {
    let mut items = Vec::from_iter(items);
    items.sort();
    items.dedup();
    match items.split_last() {
        Some((last, others @ [_, ..])) => format!("{} and {last}", others.join(", ")),
        _ => items.concat(),
    }
}

pub(super) fn date(unix_ms: u64) -> String {
    time(unix_ms).strftime("%F %T").to_string()
}

pub(super) fn clock(unix_ms: u64) -> String {
    time(unix_ms).strftime("%T").to_string()
}

/// Returns `at 12:00:00`, or `from 12:00:00 to 12:00:30`.
pub(super) fn during(period: Period) -> String {
    match [period.from_ms, period.until_ms].map(clock) {
        [from, until] if from == until => format!("at {from}"),
        [from, until] => format!("from {from} to {until}"),
    }
}

fn time(unix_ms: u64) -> Timestamp {
    Timestamp::from_millisecond(unix_ms.cast_signed()).unwrap_or(Timestamp::MAX)
}

pub(super) fn length(from_ms: u64, until_ms: u64) -> String {
    let seconds = until_ms.saturating_sub(from_ms).div_ceil(1_000);
    humantime::format_duration(Duration::from_secs(seconds)).to_string()
}
