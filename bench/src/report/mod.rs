//! Prints tables on the terminal and writes the documentation with its plots.

pub(crate) mod bad_member;
mod bars;
mod claims;
pub(crate) mod faults;
mod losses;
mod markdown;
mod nodes;
mod pages;
mod sizing;
pub(crate) mod tables;
mod timeline;

use std::path::{Path, PathBuf};

use anyhow::Result;
use comfy_table::presets::ASCII_FULL_CONDENSED;
use comfy_table::{CellAlignment, Table as Grid};
use serde::Serialize;

pub(crate) use self::pages::{REASONS_FILE, RECORD_FILE, check_inputs, rewrite};
use crate::figures::Table;
use crate::results;

/// The directory for the results of single measurements, which no page shows.
const MEASUREMENTS: &str = "measurements";
/// Headings of the columns with values, which follow the columns for subject and figure.
const VALUE_COLUMNS: [&str; 3] = ["raftery", "etcd", "raftery / etcd"];

/// Formats a table for the terminal.
pub(crate) fn format_for_terminal(table: &Table) -> String {
    let mut grid = Grid::new();
    grid.load_style(ASCII_FULL_CONDENSED);
    let head = [&table.subjects[..], "figure"]
        .into_iter()
        .chain(VALUE_COLUMNS);
    grid.set_header(head);
    let mut last = "";
    for row in &table.rows {
        let subject = if row.subject == last {
            ""
        } else {
            &row.subject
        };
        last = &row.subject;
        let mut cells = vec![subject.to_owned(), row.figure.name().to_owned()];
        cells.extend(row.cells());
        grid.add_row(cells);
    }
    for column in grid.column_iter_mut().skip(2) {
        column.set_cell_alignment(CellAlignment::Right);
    }
    let mut text = format!("{}: median (min–max) of the rounds\n{grid}", table.title);
    for mark in &table.marks {
        text.push_str(&format!("\n! {mark}"));
    }
    text
}

pub(crate) fn measurement_file(directory: &Path, name: &str) -> PathBuf {
    directory.join(MEASUREMENTS).join(format!("{name}.json"))
}

pub(crate) fn store_measurement(
    values: &impl Serialize,
    directory: &Path,
    name: &str,
) -> Result<()> {
    let file = measurement_file(directory, name);
    results::write(values, &file)?;
    println!(
        "wrote {}; only `make bench` changes the published pages",
        file.display()
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::figures::FigureKind;

    #[test]
    fn a_subject_is_named_once_and_marks_follow() {
        let mut table = Table::new("Title", "workload");
        table.add("put", FigureKind::PerSecond, true, 3000.0);
        table.add("put", FigureKind::PerSecond, false, 1000.0);
        table.add("put", FigureKind::P50, true, 900.0);
        table.marks.push("round 1, etcd, put: 2 errors".to_owned());
        let text = format_for_terminal(&table);
        assert_eq!(text.matches(" put ").count(), 1, "{text}");
        assert!(text.contains("3,000") && text.contains("3.00x"), "{text}");
        assert!(text.ends_with("! round 1, etcd, put: 2 errors"), "{text}");
    }
}
