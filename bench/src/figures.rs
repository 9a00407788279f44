//! Measured figures, their spread over the rounds, and their formatting.

use serde::{Deserialize, Serialize};

/// A kind of measured figure, with its unit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum FigureKind {
    /// Operations per second.
    PerSecond,
    /// Median latency, in microseconds.
    P50,
    /// 99th percentile of the latency, in microseconds.
    P99,
    /// CPU time of all servers for one operation, in microseconds.
    ServerCpu,
    /// Resident memory of all servers, in bytes.
    Memory,
    /// Time from the start of a member to its first linearizable read, in seconds.
    Restart,
    /// Keys written per second while a new cluster is filled.
    FillPerSecond,
    /// CPU time of the load generator for one operation, in microseconds.
    LoadCpu,
    SyncsPerSecond,
    BytesPerDay,
    /// The share of one core that is used, from 0 to 1.
    CoreShare,
}

impl FigureKind {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::PerSecond => "operations/s",
            Self::P50 => "p50",
            Self::P99 => "p99",
            Self::ServerCpu => "server CPU/operation",
            Self::Memory => "resident memory",
            Self::Restart => "restart of a member",
            Self::FillPerSecond => "initial writes/s",
            Self::LoadCpu => "client CPU/operation",
            Self::SyncsPerSecond => "syncs/s",
            Self::BytesPerDay => "written a day",
            Self::CoreShare => "share of a core",
        }
    }

    /// Formats a value with its unit and three significant digits.
    pub(crate) fn show(self, value: f64) -> String {
        match self {
            Self::PerSecond | Self::FillPerSecond => format_with_thousands(value.round() as u64),
            Self::P50 | Self::P99 | Self::ServerCpu | Self::LoadCpu if value < 1000.0 => {
                format!("{} µs", format_three_digits(value))
            }
            Self::P50 | Self::P99 | Self::ServerCpu | Self::LoadCpu => {
                format!("{} ms", format_three_digits(value / 1000.0))
            }
            Self::Memory => format!(
                "{} MiB",
                format_with_thousands((value / 1024.0 / 1024.0).round() as u64)
            ),
            Self::SyncsPerSecond => format_three_digits(value),
            Self::BytesPerDay => format!("{} GB", format_three_digits(value / 1e9)),
            Self::CoreShare => format!("{} %", format_three_digits(value * 100.0)),
            Self::Restart => format!("{} s", format_three_digits(value)),
        }
    }
}

/// Minimum, median and maximum of some values.
#[derive(Clone, Copy, PartialEq, Debug, Serialize)]
pub(crate) struct Spread {
    pub(crate) min: f64,
    /// The middle value, or the mean of the two middle values if their number is even.
    pub(crate) median: f64,
    pub(crate) max: f64,
}

impl Spread {
    /// Returns `None` if there are no values.
    pub(crate) fn of(values: &[f64]) -> Option<Self> {
        let mut sorted = values.to_vec();
        sorted.sort_by(f64::total_cmp);
        let (min, max) = (*sorted.first()?, *sorted.last()?);
        let middle = sorted.len() / 2;
        let median = match sorted.len() % 2 {
            0 => f64::midpoint(sorted[middle - 1], sorted[middle]),
            _ => sorted[middle],
        };
        Some(Self { min, median, max })
    }

    /// Formats the values as `median (min–max)`, or as the median alone if all values are equal.
    pub(crate) fn show(self, show: impl Fn(f64) -> String) -> String {
        let median = show(self.median);
        if self.min == self.max {
            return median;
        }
        format!("{median} ({}–{})", show(self.min), show(self.max))
    }
}

/// One figure of both systems, with a value for each round.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct Row {
    /// The measured workload, or the value of the parameter that grows, such as a number of keys.
    pub(crate) subject: String,
    pub(crate) figure: FigureKind,
    /// Raftery's values, in the order of rounds.
    pub(crate) raftery: Vec<f64>,
    /// etcd's values, in the order of rounds.
    pub(crate) etcd: Vec<f64>,
}

impl Row {
    /// Returns Raftery's median divided by etcd's.
    pub(crate) fn ratio(&self) -> Option<f64> {
        let ratio = Spread::of(&self.raftery)?.median / Spread::of(&self.etcd)?.median;
        ratio.is_finite().then_some(ratio)
    }

    /// Formats the cells of this row: Raftery, etcd, ratio.
    pub(crate) fn cells(&self) -> [String; 3] {
        let show = |spread: Option<Spread>, unit: &dyn Fn(f64) -> String| {
            spread.map_or("–".to_owned(), |spread| spread.show(unit))
        };
        let unit = |value| self.figure.show(value);
        [
            show(Spread::of(&self.raftery), &unit),
            show(Spread::of(&self.etcd), &unit),
            self.ratio().map_or("–".to_owned(), |ratio| {
                format!("{}x", format_three_digits(ratio))
            }),
        ]
    }
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct Table {
    pub(crate) title: String,
    /// Heading of the first column, which lists the subjects.
    pub(crate) subjects: String,
    /// Rows of the same subject are adjacent.
    pub(crate) rows: Vec<Row>,
    /// Errors and elections that make figures unreliable.
    pub(crate) marks: Vec<String>,
}

impl Table {
    pub(crate) fn new(title: &str, subjects: &str) -> Self {
        Self {
            title: title.to_owned(),
            subjects: subjects.to_owned(),
            rows: Vec::new(),
            marks: Vec::new(),
        }
    }

    /// Adds a value to the row of this subject and figure. A missing row is inserted behind the
    /// subject's other rows.
    pub(crate) fn add(&mut self, subject: &str, figure: FigureKind, is_raftery: bool, value: f64) {
        let found = |row: &Row| row.subject == subject && row.figure == figure;
        let index = self.rows.iter().position(found).unwrap_or_else(|| {
            let last = self.rows.iter().rposition(|row| row.subject == subject);
            let index = last.map_or(self.rows.len(), |last| last + 1);
            let row = Row {
                subject: subject.to_owned(),
                figure,
                raftery: Vec::new(),
                etcd: Vec::new(),
            };
            self.rows.insert(index, row);
            index
        });
        let row = &mut self.rows[index];
        let values = if is_raftery {
            &mut row.raftery
        } else {
            &mut row.etcd
        };
        values.push(value);
    }

    /// Adds the rows of another build of Raftery, beside this table's values of etcd.
    pub(crate) fn add_variant(&mut self, variant: Self, suffix: &str) {
        for mut row in variant.rows {
            let same = self
                .rows_of(&row.subject)
                .find(|it| it.figure == row.figure);
            row.etcd = same.map(|it| it.etcd.clone()).unwrap_or_default();
            row.subject += suffix;
            self.rows.push(row);
        }
        self.marks.extend(variant.marks);
    }

    pub(crate) fn rows_of(&self, subject: &str) -> impl Iterator<Item = &Row> {
        self.rows.iter().filter(move |row| row.subject == subject)
    }

    /// Replaces the rows and marks of a subject by those of `newer`. Ignores an unknown subject.
    pub(crate) fn replace(&mut self, subject: &str, newer: &Self) {
        let Some(first) = self.rows.iter().position(|row| row.subject == subject) else {
            return;
        };
        let end = first + self.rows_of(subject).count();
        self.rows
            .splice(first..end, newer.rows_of(subject).cloned());
        let label = format!(", {subject}: ");
        self.marks.retain(|mark| !mark.contains(&label));
        let marks = newer.marks.iter().filter(|mark| mark.contains(&label));
        self.marks.extend(marks.cloned());
    }
}

/// Formats a number with three significant digits, but never drops digits before the decimal point.
pub(crate) fn format_three_digits(value: f64) -> String {
    match value {
        value if value >= 100.0 => format!("{value:.0}"),
        value if value >= 10.0 => format!("{value:.1}"),
        value => format!("{value:.2}"),
    }
}

/// Formats a number with commas between groups of three digits.
pub(crate) fn format_with_thousands(value: u64) -> String {
    let digits = value.to_string();
    let mut shown = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            shown.push(',');
        }
        shown.push(digit);
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(figure: FigureKind, raftery: &[f64], etcd: &[f64]) -> Row {
        Row {
            subject: "put".to_owned(),
            figure,
            raftery: raftery.to_vec(),
            etcd: etcd.to_vec(),
        }
    }

    #[test]
    fn the_spread_holds_the_middle_value() {
        let spread = Spread::of(&[3.0, 1.0, 2.0]).unwrap();
        assert_eq!((spread.min, spread.median, spread.max), (1.0, 2.0, 3.0));
        assert_eq!(Spread::of(&[1.0, 2.0, 4.0, 9.0]).unwrap().median, 3.0);
        assert_eq!(Spread::of(&[]), None);
    }

    #[test]
    fn the_ratio_divides_the_medians() {
        let ratio = row(
            FigureKind::PerSecond,
            &[30.0, 20.0, 60.0],
            &[15.0, 10.0, 10.0],
        );
        assert_eq!(ratio.ratio(), Some(3.0));
        assert_eq!(row(FigureKind::PerSecond, &[1.0], &[0.0]).ratio(), None);
        assert_eq!(row(FigureKind::PerSecond, &[1.0], &[]).ratio(), None);
    }

    #[test]
    fn values_come_with_units() {
        assert_eq!(FigureKind::PerSecond.show(1_234_567.4), "1,234,567");
        assert_eq!(FigureKind::PerSecond.show(12.0), "12");
        assert_eq!(FigureKind::P50.show(812.0), "812 µs");
        assert_eq!(FigureKind::P99.show(50_100.0), "50.1 ms");
        assert_eq!(FigureKind::ServerCpu.show(26.45), "26.4 µs");
        assert_eq!(
            FigureKind::Memory.show(1300.0 * 1024.0 * 1024.0),
            "1,300 MiB"
        );
        assert_eq!(FigureKind::Restart.show(1.234), "1.23 s");
    }

    #[test]
    fn a_row_shows_medians_with_their_spread() {
        let cells = row(FigureKind::PerSecond, &[3000.0, 2000.0, 2500.0], &[1000.0]).cells();
        assert_eq!(cells, ["2,500 (2,000–3,000)", "1,000", "2.50x"]);
        assert_eq!(
            row(FigureKind::P50, &[900.0], &[]).cells(),
            ["900 µs", "–", "–"]
        );
    }

    #[test]
    fn replacing_a_subject_leaves_the_others_alone() {
        let table = |value, marks: &[&str]| {
            let mut table = Table::new("t", "s");
            for subject in ["get", "put", "memory"] {
                table.add(subject, FigureKind::P50, true, value);
            }
            table.marks = marks.iter().map(|mark| format!("etcd, {mark}")).collect();
            table
        };
        let mut stored = table(1.0, &["put: old", "get: old"]);
        stored.replace("put", &table(2.0, &["put: new", "get: new"]));
        let values: Vec<_> = stored.rows.iter().map(|row| row.raftery[0]).collect();
        assert_eq!(values, [1.0, 2.0, 1.0]);
        assert_eq!(stored.marks, ["etcd, get: old", "etcd, put: new"]);
    }

    #[test]
    fn rows_of_a_subject_stay_together() {
        let mut table = Table::new("t", "s");
        table.add("a", FigureKind::PerSecond, true, 1.0);
        table.add("b", FigureKind::PerSecond, true, 2.0);
        table.add("a", FigureKind::P50, true, 3.0);
        table.add("a", FigureKind::PerSecond, false, 4.0);
        let order: Vec<_> = table
            .rows
            .iter()
            .map(|r| (&r.subject[..], r.figure))
            .collect();
        assert_eq!(
            order,
            [
                ("a", FigureKind::PerSecond),
                ("a", FigureKind::P50),
                ("b", FigureKind::PerSecond)
            ]
        );
        assert_eq!(table.rows[0].etcd, [4.0]);
    }
}
