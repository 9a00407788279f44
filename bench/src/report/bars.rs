//! Draws figures as a grid of small bar charts. Each chart has its own scale, which starts at zero.

use crate::case::Column;
use crate::readings::Figure;

const PANEL_WIDTH: usize = 420;
const PANEL_HEIGHT: usize = 126;
const BAR_LEFT: f64 = 76.0;
const BAR_LENGTH_MAX: f64 = 240.0;

pub(super) fn draw(figures: &[Figure]) -> String {
    let (width, height) = (
        2 * PANEL_WIDTH + 16,
        figures.len().div_ceil(2) * PANEL_HEIGHT + 12,
    );
    let mut svg = format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='{width}' height='{height}' viewBox='0 0 {width} {height}' \
         font-family='sans-serif' font-size='12' fill='#222'>\n<rect width='100%' height='100%' fill='#fff'/>\n"
    );
    for (index, figure) in figures.iter().enumerate() {
        let (x, y) = (16 + index % 2 * PANEL_WIDTH, 26 + index / 2 * PANEL_HEIGHT);
        svg += &format!(
            "<g transform='translate({x} {y})'>\n{}</g>\n",
            panel(figure)
        );
    }
    svg + "</svg>\n"
}

fn panel(figure: &Figure) -> String {
    let title = figure.name.replace('&', "&amp;").replace('<', "&lt;");
    let better = if figure.unit.is_more_better() {
        "More"
    } else {
        "Less"
    };
    let mut svg = format!(
        "<text font-size='13' font-weight='bold'>{title}</text>\n<text y='16' fill='#666'>{better} is better</text>\n"
    );
    let bars = figure
        .values
        .keys()
        .filter_map(|&column| Some((column, figure.spread(column)?)));
    let highest = bars
        .clone()
        .map(|it| it.1.max)
        .fold(f64::MIN_POSITIVE, f64::max);
    for (index, (column, spread)) in bars.enumerate() {
        let [min, median, max] =
            [spread.min, spread.median, spread.max].map(|it| it / highest * BAR_LENGTH_MAX);
        let color = match column {
            Column::Raftery | Column::Baseline => "#c24d1f",
            Column::Etcd => "#2f6fa8",
            Column::TunedEtcd => "#8db4d6",
            Column::Limit => "#aaa",
        };
        svg += &format!(
            "<g transform='translate({BAR_LEFT} {})'><text x='-{BAR_LEFT}' y='12'>{}</text>\
             <rect width='{median:.1}' height='16' fill='{color}'/><path d='M{min:.1} 8H{max:.1}' stroke='#222'/>\
             <text x='{:.1}' y='12'>{}</text></g>\n",
            26 + index * 21,
            column.title(),
            max + 6.0,
            figure.median(column),
        );
    }
    svg
}
