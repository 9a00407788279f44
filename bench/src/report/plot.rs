//! Draws plots as SVG: bars for workloads, lines for growing parameters. Thin lines show the range
//! from the lowest to the highest value.

use std::path::Path;

use anyhow::{Result, anyhow};
use plotters::coord::Shift;
use plotters::coord::types::RangedCoordf64;
use plotters::prelude::*;

use crate::cluster::System;

use crate::figures::{FigureKind, Row, Spread, Table};
use crate::growth::GrowthTables;

const PLOT_SIZE: (u32, u32) = (760, 380);
const RAFTERY_COLOR: RGBColor = RGBColor(0xc2, 0x4d, 0x1f);
const ETCD_COLOR: RGBColor = RGBColor(0x2f, 0x6f, 0xa8);
const SYSTEM_COLORS: [(&str, RGBColor); 2] = [("raftery", RAFTERY_COLOR), ("etcd", ETCD_COLOR)];
/// The axis extends beyond the highest value by this factor, to make room for the legend.
pub(super) const AXIS_HEADROOM: f64 = 1.25;
/// Half of a bar's width, as a fraction of the distance between two subjects.
const HALF_BAR_WIDTH: f64 = 0.18;

type Chart<'a> = ChartContext<'a, SVGBackend<'a>, Cartesian2d<RangedCoordf64, RangedCoordf64>>;

/// A plot that was written to a file.
pub(super) struct Plot {
    /// File name.
    pub(super) file: String,
    /// Title.
    pub(super) title: String,
}

/// Returns the colour of a system, which is the same in all plots.
pub(super) fn color_of(system: System) -> RGBColor {
    match system {
        System::Raftery => RAFTERY_COLOR,
        System::Etcd => ETCD_COLOR,
    }
}

/// Draws all plots into the directory.
pub(super) fn draw_all(
    workloads: &Table,
    growth: Option<&GrowthTables>,
    directory: &Path,
) -> Result<Vec<Plot>> {
    let mut wanted = vec![
        (
            "throughput",
            "Operations per second",
            workloads,
            FigureKind::PerSecond,
        ),
        (
            "p99",
            "99th percentile of the latency",
            workloads,
            FigureKind::P99,
        ),
        (
            "cpu",
            "CPU time of the servers per operation",
            workloads,
            FigureKind::ServerCpu,
        ),
    ];
    if let Some(growth) = growth {
        wanted.extend([
            (
                "keys",
                "Puts per second by number of keys of 1 KiB",
                &growth.keys,
                FigureKind::PerSecond,
            ),
            (
                "keys-memory",
                "Memory of three members by number of keys",
                &growth.keys,
                FigureKind::Memory,
            ),
            (
                "keys-restart",
                "Restart time of a member by number of keys",
                &growth.keys,
                FigureKind::Restart,
            ),
            (
                "members",
                "Puts per second by number of members",
                &growth.members,
                FigureKind::PerSecond,
            ),
            (
                "callers",
                "Puts per second by number of callers",
                &growth.callers,
                FigureKind::PerSecond,
            ),
            (
                "callers-p99",
                "99th percentile of the put latency by number of callers",
                &growth.callers,
                FigureKind::P99,
            ),
        ]);
    }
    let mut plots = Vec::new();
    for (name, title, table, figure) in wanted {
        let file = format!("{name}.svg");
        let is_line = !std::ptr::eq(table, workloads);
        draw(&directory.join(&file), title, table, figure, is_line)
            .map_err(|error| anyhow!("cannot draw {file}: {error}"))?;
        plots.push(Plot {
            file,
            title: title.to_owned(),
        });
    }
    Ok(plots)
}

pub(super) type DrawError = DrawingAreaErrorKind<std::io::Error>;

fn draw(
    file: &Path,
    title: &str,
    table: &Table,
    figure: FigureKind,
    is_line: bool,
) -> Result<(), DrawError> {
    let rows: Vec<&Row> = table
        .rows
        .iter()
        .filter(|row| row.figure == figure)
        .collect();
    let area: DrawingArea<SVGBackend, Shift> = SVGBackend::new(file, PLOT_SIZE).into_drawing_area();
    area.fill(&WHITE)?;
    let values = rows
        .iter()
        .flat_map(|row| row.raftery.iter().chain(&row.etcd));
    let highest = values.copied().fold(0.0, f64::max).max(1e-9);
    let mut chart = ChartBuilder::on(&area)
        .caption(title, ("sans-serif", 18))
        .margin(12)
        .x_label_area_size(36)
        .y_label_area_size(84)
        .build_cartesian_2d(-0.5..rows.len() as f64 - 0.5, 0.0..highest * AXIS_HEADROOM)?;
    let subject = |index: &f64| {
        let is_whole = (index - index.round()).abs() < 1e-6;
        let row = is_whole.then(|| rows.get(index.round() as usize)).flatten();
        row.map_or_else(String::new, |row| row.subject.clone())
    };
    chart
        .configure_mesh()
        .disable_x_mesh()
        .light_line_style(TRANSPARENT)
        .x_labels(rows.len() * 2 + 1)
        .x_desc(&table.subjects[..])
        .x_label_formatter(&subject)
        .y_label_formatter(&|value| figure.show(*value))
        .draw()?;
    for (index, (name, color)) in SYSTEM_COLORS.into_iter().enumerate() {
        let spreads: Vec<(f64, Spread)> = rows
            .iter()
            .enumerate()
            .filter_map(|(x, row)| {
                let values = if index == 0 { &row.raftery } else { &row.etcd };
                Some((x as f64, Spread::of(values)?))
            })
            .collect();
        if is_line {
            draw_lines(&mut chart, &spreads, name, color)?;
        } else {
            let shift = if index == 0 {
                -HALF_BAR_WIDTH
            } else {
                HALF_BAR_WIDTH
            };
            draw_bars(&mut chart, &spreads, shift, name, color)?;
        }
    }
    chart
        .configure_series_labels()
        .position(SeriesLabelPosition::UpperRight)
        .background_style(WHITE.mix(0.8))
        .border_style(BLACK.mix(0.3))
        .draw()?;
    area.present()
}

fn draw_lines(
    chart: &mut Chart,
    spreads: &[(f64, Spread)],
    name: &str,
    color: RGBColor,
) -> Result<(), DrawError> {
    let medians = spreads.iter().map(|(x, spread)| (*x, spread.median));
    chart
        .draw_series(LineSeries::new(medians.clone(), color.stroke_width(2)))?
        .label(name)
        .legend(move |at| legend_entry(at, color));
    chart.draw_series(medians.map(|at| Circle::new(at, 4, color.filled())))?;
    draw_ranges(chart, spreads, 0.0, color)
}

fn draw_bars(
    chart: &mut Chart,
    spreads: &[(f64, Spread)],
    shift: f64,
    name: &str,
    color: RGBColor,
) -> Result<(), DrawError> {
    let bars = spreads.iter().map(|(x, spread)| {
        let (left, right) = (x + shift - HALF_BAR_WIDTH, x + shift + HALF_BAR_WIDTH);
        Rectangle::new(
            [(left, 0.0), (right, spread.median)],
            color.mix(0.85).filled(),
        )
    });
    chart
        .draw_series(bars)?
        .label(name)
        .legend(move |at| legend_entry(at, color));
    draw_ranges(chart, spreads, shift, BLACK)
}

fn draw_ranges(
    chart: &mut Chart,
    spreads: &[(f64, Spread)],
    shift: f64,
    color: RGBColor,
) -> Result<(), DrawError> {
    let ranges = spreads.iter().map(|(x, spread)| {
        PathElement::new(
            vec![(x + shift, spread.min), (x + shift, spread.max)],
            color,
        )
    });
    chart.draw_series(ranges)?;
    Ok(())
}

fn legend_entry((x, y): (i32, i32), color: RGBColor) -> Rectangle<(i32, i32)> {
    Rectangle::new([(x, y - 5), (x + 14, y + 5)], color.filled())
}
