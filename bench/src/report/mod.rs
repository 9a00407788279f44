//! Prints tables on the terminal and writes the documentation with its plots.

pub(crate) mod bad_member;
mod benchmarks;
pub(crate) mod cloud;
pub(crate) mod faults;
mod markdown;
mod timeline;

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use comfy_table::presets::ASCII_FULL_CONDENSED;
use comfy_table::{CellAlignment, Table as Grid};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::cli::CloudCase;
use crate::fault_results::FaultResults;
use crate::figures::Table;
use crate::results::{self, CloudResult, ComparisonResults, HeadlineResults};

/// Directory of `headline.json` and `results.json`.
const RESULTS_DIRECTORY: &str = "benchmarks";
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

/// Returns the path of the comparison's `results.json`.
pub(crate) fn results_file(directory: &Path) -> PathBuf {
    directory.join(RESULTS_DIRECTORY).join("results.json")
}

fn headline_file(directory: &Path) -> PathBuf {
    directory.join(RESULTS_DIRECTORY).join("headline.json")
}

/// Writes `headline.json` and `benchmarks.md`.
pub(crate) fn write_headline(results: &HeadlineResults, directory: &Path) -> Result<()> {
    store(results, &headline_file(directory), directory)
}

/// Writes `results.json` and `benchmarks.md`.
pub(crate) fn write_docs(results: &ComparisonResults, directory: &Path) -> Result<()> {
    store(results, &results_file(directory), directory)
}

fn cloud_file(directory: &Path) -> PathBuf {
    directory.join(RESULTS_DIRECTORY).join("cloud.json")
}

fn read_cloud(directory: &Path) -> Result<Vec<CloudResult>> {
    Ok(read_if_stored(&cloud_file(directory))?.unwrap_or_default())
}

/// Adds or replaces one case in `cloud.json`, and writes `benchmarks.md`.
pub(crate) fn write_cloud(case: CloudResult, directory: &Path) -> Result<()> {
    let mut cases = read_cloud(directory)?;
    cases.retain(|it| it.title != case.title);
    cases.push(case);
    cases.sort_by_key(|it| (CloudCase::from_str(&it.name, false), it.title.len()));
    store(&cases, &cloud_file(directory), directory)
}

/// Stores results of one kind, and writes the page from all that the directory has.
fn store(results: &impl Serialize, file: &Path, directory: &Path) -> Result<()> {
    std::fs::create_dir_all(directory.join(RESULTS_DIRECTORY))?;
    std::fs::write(file, serde_json::to_string_pretty(results)? + "\n")?;
    let headline = read_if_stored(&headline_file(directory))?;
    let comparison = read_if_stored(&results_file(directory))?;
    write_page(headline.as_ref(), comparison.as_ref(), directory)
}

fn read_if_stored<T: DeserializeOwned>(file: &Path) -> Result<Option<T>> {
    file.exists().then(|| results::read(file)).transpose()
}

/// Writes all pages and their plots again from the results that are stored beside them.
pub(crate) fn rewrite(directory: &Path) -> Result<()> {
    let comparison = results::read(&results_file(directory))?;
    let headline = results::read(&headline_file(directory))?;
    let file = faults::results_file(directory);
    let cases = FaultResults::read(&file)?;
    ensure!(
        !cases.cases.is_empty() || !cases.bad_members.is_empty(),
        "no results in {}, which `make faults` writes",
        file.display()
    );
    write_page(Some(&headline), Some(&comparison), directory)
        .and_then(|()| faults::write_page_and_plots(&cases, directory))
        .with_context(|| format!("cannot write to {}", directory.display()))?;
    println!(
        "wrote benchmarks.md and faults.md in {}",
        directory.display()
    );
    Ok(())
}

fn write_page(
    headline: Option<&HeadlineResults>,
    comparison: Option<&ComparisonResults>,
    directory: &Path,
) -> Result<()> {
    let page = benchmarks::page(headline, &read_cloud(directory)?, comparison);
    Ok(std::fs::write(directory.join("benchmarks.md"), page)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::figures::FigureKind;

    #[test]
    fn the_published_pages_follow_from_the_stored_results() {
        let published = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference");
        let copy = tempfile::tempdir().unwrap();
        for file in [
            results_file,
            headline_file,
            cloud_file,
            faults::results_file,
        ] {
            std::fs::create_dir_all(file(copy.path()).parent().unwrap()).unwrap();
            std::fs::copy(file(&published), file(copy.path())).unwrap();
        }
        rewrite(copy.path()).unwrap();
        for page in ["benchmarks.md", "faults.md"] {
            let read = |directory: &Path| std::fs::read_to_string(directory.join(page)).unwrap();
            assert!(
                read(&published) == read(copy.path()),
                "{page} differs from what its results give; run hack/bench.sh report"
            );
        }
    }

    #[test]
    fn each_run_adds_its_sections_and_problems_to_the_page() {
        let published = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference");
        let empty = tempfile::tempdir().unwrap();
        let page =
            |directory: &Path| std::fs::read_to_string(directory.join("benchmarks.md")).unwrap();
        let mut headline: HeadlineResults = results::read(&headline_file(&published)).unwrap();
        headline.floor.marks.push("2 errors".to_owned());
        write_headline(&headline, empty.path()).unwrap();
        assert!(!page(empty.path()).contains("## Scaling"));
        let comparison = results::read(&results_file(&published)).unwrap();
        write_docs(&comparison, empty.path()).unwrap();
        for part in ["## An idle member", "## Scaling", "\n- 2 errors\n"] {
            assert!(page(empty.path()).contains(part), "{part}");
        }
    }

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
