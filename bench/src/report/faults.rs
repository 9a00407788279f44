//! Prints the figures of `faults` on the terminal, and stores them with their plots.

use std::path::Path;

use anyhow::Result;
use comfy_table::presets::ASCII_FULL_CONDENSED;
use comfy_table::{CellAlignment, Table as Grid};

use super::{MEASUREMENTS, measurement_file, store_measurement, timeline};
use crate::fault_results::{CaseResult, FaultResults, MeasuredQuantity};

/// Formats the results of a fault case as a table for the terminal.
pub(crate) fn format_for_terminal(result: &CaseResult) -> String {
    let mut grid = Grid::new();
    grid.load_style(ASCII_FULL_CONDENSED);
    grid.set_header(head(result));
    for row in rows(result) {
        grid.add_row(row);
    }
    for column in grid.column_iter_mut().skip(1) {
        column.set_cell_alignment(CellAlignment::Right);
    }
    let mut text = format!("{} ({})\n{grid}", result.case.title(), result.extent);
    for note in notes(result) {
        text.push_str(&format!("\n! {note}"));
    }
    text
}

/// Changes the stored results and draws their plots. Runs that share the directory take turns.
pub(crate) fn update_stored(
    directory: &Path,
    change: impl FnOnce(&mut FaultResults),
) -> Result<()> {
    std::fs::create_dir_all(directory)?;
    let turn = std::fs::File::open(directory)?;
    turn.lock()?;
    let mut results = FaultResults::read(&measurement_file(directory, "faults"))?;
    change(&mut results);
    store_measurement(&results, directory, "faults")?;
    for result in &results.cases {
        let lines = Vec::from_iter(
            result
                .outcomes
                .iter()
                .map(|it| (it.contender, &it.timeline)),
        );
        timeline::write(&directory.join(MEASUREMENTS), result.case, &lines)?;
    }
    Ok(())
}

fn head(result: &CaseResult) -> Vec<&str> {
    let systems = result.outcomes.iter().map(|one| one.contender.title());
    [""].into_iter().chain(systems).collect()
}

fn rows(result: &CaseResult) -> Vec<Vec<String>> {
    let row = |quantity: MeasuredQuantity| {
        let cells = result.outcomes.iter();
        let cells = cells.map(|one| quantity.cell(one.values(quantity)));
        [quantity.title().to_owned()]
            .into_iter()
            .chain(cells)
            .collect()
    };
    result.quantities().into_iter().map(row).collect()
}

fn notes(result: &CaseResult) -> impl Iterator<Item = String> {
    result.outcomes.iter().flat_map(|outcome| {
        let name = outcome.contender.title();
        outcome
            .notes
            .iter()
            .map(move |note| format!("{name}: {note}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::contender::Contender;
    use crate::fault_case::FaultCase;
    use crate::fault_results::{ContenderResult, PutRateTimeline};

    fn result() -> CaseResult {
        let mut ours = ContenderResult::new(Contender::Raftery);
        ours.add(MeasuredQuantity::NextPut, Some(0.3));
        ours.timeline = PutRateTimeline {
            from: -1.0,
            width: 0.5,
            rates: vec![500.0, 480.0, 0.0, 510.0],
            leaders: vec![(0.4, "m2".to_owned())],
            healed: Some(0.9),
            penalties: vec![(0.6, "m1".to_owned())],
        };
        let mut theirs = ContenderResult::new(Contender::Etcd);
        theirs.add(MeasuredQuantity::NextPut, None);
        theirs
            .notes
            .push("3 of 9 acknowledged puts were lost".to_owned());
        CaseResult {
            case: FaultCase::LeaderKilled,
            date: "2026-01-01".to_owned(),
            commit: Some("abc".to_owned()),
            versions: vec!["raftery-node 0.1.0".to_owned(), "etcd 3.7.3".to_owned()],
            load: "500 puts/s, time limit of a put 200 ms".to_owned(),
            extent: "1 repetition".to_owned(),
            outcomes: vec![ours, theirs],
        }
    }

    #[test]
    fn a_table_has_a_column_per_system_and_lists_problems() {
        let shown = format_for_terminal(&result());
        assert!(
            shown.contains("300 ms") && shown.ends_with("were lost"),
            "{shown}"
        );
    }

    #[test]
    fn results_are_stored_with_plots_and_change_no_page() {
        let directory = tempfile::tempdir().unwrap();
        update_stored(directory.path(), |all| all.put(result())).unwrap();
        let stored = FaultResults::read(&measurement_file(directory.path(), "faults"));
        assert_eq!(stored.unwrap().cases, [result()]);
        let plot = directory.path().join("measurements/leader-killed.svg");
        let plot = std::fs::read_to_string(plot).unwrap();
        assert!(plot.contains("m2") && plot.contains("Raftery"), "{plot}");
        assert_eq!(directory.path().read_dir().unwrap().count(), 1);
    }
}
