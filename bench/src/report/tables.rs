//! Formats figures as tables, with a column for each system that has values.

use std::collections::BTreeSet;

use comfy_table::presets::ASCII_FULL_CONDENSED;
use comfy_table::{CellAlignment, Table as Grid};

use super::markdown;
use crate::case::Column;
use crate::readings::Figure;

/// Formats a table with the ratios to all other columns.
pub(crate) fn for_terminal(figures: &[Figure]) -> String {
    let (head, rows) = cells(figures, Figure::cell, |column| column != Column::Raftery);
    let mut grid = Grid::new();
    grid.load_style(ASCII_FULL_CONDENSED);
    grid.set_header(head).add_rows(rows);
    for column in grid.column_iter_mut().skip(1) {
        column.set_cell_alignment(CellAlignment::Right);
    }
    grid.to_string()
}

/// Formats a table with the ratios to etcd.
pub(super) fn for_page(figures: &[Figure], cell: fn(&Figure, Column) -> String) -> String {
    let (head, rows) = cells(figures, cell, |column| column == Column::Etcd);
    markdown::table(&Vec::from_iter(head.iter().map(String::as_str)), 1, rows)
}

fn cells(
    figures: &[Figure],
    cell: fn(&Figure, Column) -> String,
    has_ratio: fn(Column) -> bool,
) -> (Vec<String>, Vec<Vec<String>>) {
    let mut head = vec![String::new()];
    let mut rows = Vec::from_iter(figures.iter().map(|it| vec![it.name.clone()]));
    for &column in BTreeSet::from_iter(figures.iter().flat_map(|it| it.values.keys())) {
        head.push(column.title().to_owned());
        head.extend(has_ratio(column).then(|| format!("Raftery / {}", column.title())));
        for (row, figure) in rows.iter_mut().zip(figures) {
            row.push(cell(figure, column));
            row.extend(has_ratio(column).then(|| figure.ratio(column)));
        }
    }
    (head, rows)
}
