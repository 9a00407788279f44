//! Draws the rate of puts around a fault, with one timeline for each system.

use std::path::Path;

use anyhow::anyhow;
use plotters::coord::Shift;
use plotters::prelude::*;

use crate::case::Column;
use crate::cluster::System;
use crate::fault_case::FaultCase;
use crate::figures::format_with_thousands;
use crate::readings::PutRateTimeline;

const PLOT_WIDTH: u32 = 760;
/// Height of one system's timeline.
const TIMELINE_HEIGHT: u32 = 170;
/// Height of the caption.
const CAPTION_HEIGHT: u32 = 36;
const FAULT_COLOR: RGBColor = RGBColor(0xb0, 0x12, 0x12);
const HEALED_COLOR: RGBColor = RGBColor(0x2d, 0x7d, 0x32);
const LEADER_COLOR: RGBColor = RGBColor(0x30, 0x3f, 0x9f);
const PENALTY_COLOR: RGBColor = RGBColor(0x22, 0x22, 0x22);
/// The axis extends beyond the highest value by this factor, to make room for labels.
const AXIS_HEADROOM: f64 = 1.25;

type DrawError = DrawingAreaErrorKind<std::io::Error>;
type Line<'a> = (Column, &'a PutRateTimeline);

/// Writes the plot of a case into `directory`, if it has one.
pub(super) fn write(directory: &Path, case: FaultCase, lines: &[Line<'_>]) -> anyhow::Result<()> {
    let Some(name) = case.plot_file() else {
        return Ok(());
    };
    let file = directory.join(name);
    draw(&file, case, lines).map_err(|error| anyhow!("cannot draw {}: {error}", file.display()))
}

fn draw(file: &Path, case: FaultCase, outcomes: &[Line<'_>]) -> Result<(), DrawError> {
    let height = CAPTION_HEIGHT + TIMELINE_HEIGHT * outcomes.len() as u32;
    let area: DrawingArea<SVGBackend, Shift> =
        SVGBackend::new(file, (PLOT_WIDTH, height)).into_drawing_area();
    area.fill(&WHITE)?;
    let area = area.titled(case.title(), ("sans-serif", 18))?;
    // All timelines have the same axes, so that they can be compared.
    let ends = outcomes.iter().map(|outcome| outcome.1);
    let from = ends.clone().map(|line| line.from).fold(0.0, f64::min);
    let to = ends.map(|line| line.from + line.width * line.rates.len() as f64);
    let to = to.fold(from + 1.0, f64::max);
    let rates = outcomes.iter().flat_map(|outcome| &outcome.1.rates);
    let highest = rates.copied().fold(1.0, f64::max) * AXIS_HEADROOM;
    for (part, outcome) in area.split_evenly((outcomes.len(), 1)).iter().zip(outcomes) {
        draw_timeline(part, *outcome, from..to, highest)?;
    }
    area.present()
}

fn draw_timeline(
    area: &DrawingArea<SVGBackend, Shift>,
    (column, timeline): Line<'_>,
    times: std::ops::Range<f64>,
    highest: f64,
) -> Result<(), DrawError> {
    let mut chart = ChartBuilder::on(area)
        .margin(8)
        .margin_right(16)
        .x_label_area_size(24)
        .y_label_area_size(64)
        .build_cartesian_2d(times.clone(), 0.0..highest)?;
    chart
        .configure_mesh()
        .disable_x_mesh()
        .light_line_style(TRANSPARENT)
        .y_labels(4)
        .y_desc("puts/s")
        .x_label_formatter(&|second| format!("{second:.0} s"))
        .y_label_formatter(&|rate| format_with_thousands(rate.round() as u64))
        .draw()?;
    let color = color_of(column.system());
    let bars = timeline.rates.iter().enumerate().map(|(index, rate)| {
        let left = timeline.from + index as f64 * timeline.width;
        let corners = [(left, 0.0), (left + timeline.width, *rate)];
        Rectangle::new(corners, color.mix(0.75).filled())
    });
    chart.draw_series(bars)?;
    let mut marks = vec![(0.0, FAULT_COLOR, String::new())];
    marks.extend(timeline.healed.map(|at| (at, HEALED_COLOR, String::new())));
    let leaders = timeline.leaders.iter();
    marks.extend(leaders.map(|(at, name)| (*at, LEADER_COLOR, name.clone())));
    for (at, color, name) in marks {
        let line = vec![(at, 0.0), (at, highest * 0.92)];
        chart.draw_series([PathElement::new(line, color.stroke_width(1))])?;
        let style = ("sans-serif", 12).into_font().color(&color);
        let label = Text::new(name, (at, highest * 0.99), style);
        chart.draw_series([label])?;
    }
    let penalties = timeline.penalties.iter();
    let marks = penalties.filter(|(at, _)| times.contains(at));
    let marks = marks.map(|(at, name)| {
        EmptyElement::at((*at, highest * 0.06))
            + TriangleMarker::new((0, 0), 5, PENALTY_COLOR.filled())
            + Text::new(
                name.clone(),
                (-6, -18),
                ("sans-serif", 9).into_font().color(&PENALTY_COLOR),
            )
    });
    chart.draw_series(marks)?;
    let style = ("sans-serif", 14).into_font().color(&color);
    chart.draw_series([Text::new(
        column.title(),
        (times.start, highest * 0.99),
        style,
    )])?;
    Ok(())
}

fn color_of(system: System) -> RGBColor {
    match system {
        System::Raftery => RGBColor(0xc2, 0x4d, 0x1f),
        System::Etcd => RGBColor(0x2f, 0x6f, 0xa8),
    }
}
