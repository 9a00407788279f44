//! The values that trials measure, and the rules for medians, ratios and ties.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::case::{Case, Column, TrialId};
use crate::figures::{Spread, format_three_digits, format_with_thousands};

/// Medians that differ by at most this factor are a tie.
const TIE_FACTOR: f64 = 1.05;

/// More is better for `Rate` and `Utilization`, and less for the others.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Unit {
    Seconds,
    Millis,
    Micros,
    Mebibytes,
    Gigabytes,
    Percent,
    Number,
    Count,
    Rate,
    Utilization,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct Reading {
    pub(crate) name: String,
    pub(crate) value: f64,
    pub(crate) unit: Unit,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct TrialResult {
    pub(crate) id: TrialId,
    pub(crate) readings: Vec<Reading>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) timeline: Option<PutRateTimeline>,
}

/// The rate of puts around one fault, for the plot. Times are in seconds from the fault.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct PutRateTimeline {
    /// Start of the timeline, before the fault and thus negative.
    pub(crate) from: f64,
    /// Length of each interval of the timeline, in seconds.
    pub(crate) width: f64,
    /// Acknowledged puts per second in each interval.
    pub(crate) rates: Vec<f64>,
    /// Times at which another leader was first reported, with its name.
    pub(crate) leaders: Vec<(f64, String)>,
    /// Time at which the fault ended.
    pub(crate) healed: Option<f64>,
    /// Ends of the windows in which a member was penalised, with the member's name.
    pub(crate) penalties: Vec<(f64, String)>,
}

/// One figure of a case, with the values of all systems and rounds.
#[derive(Clone)]
pub(crate) struct Figure {
    pub(crate) case: Case,
    pub(crate) name: String,
    pub(crate) unit: Unit,
    pub(crate) values: BTreeMap<Column, Vec<f64>>,
}

impl Unit {
    pub(crate) fn is_more_better(self) -> bool {
        matches!(self, Self::Rate | Self::Utilization)
    }

    pub(crate) fn show(self, value: f64) -> String {
        let suffix = match self {
            Self::Seconds => " s",
            Self::Millis => " ms",
            Self::Micros => " µs",
            Self::Mebibytes => " MiB",
            Self::Gigabytes => " GB",
            Self::Percent | Self::Utilization => " %",
            Self::Number | Self::Count | Self::Rate => "",
        };
        self.digits(value) + suffix
    }

    fn digits(self, value: f64) -> String {
        match value >= 100.0 || matches!(self, Self::Count | Self::Rate | Self::Mebibytes) {
            true => format_with_thousands(value.round() as u64),
            false => format_three_digits(value),
        }
    }

    fn as_printed(self, value: f64) -> f64 {
        self.digits(value).replace(',', "").parse().unwrap_or(value)
    }
}

impl Figure {
    /// Returns the figures of a case, in the order in which Raftery's trials measure them.
    pub(crate) fn all(trials: &[TrialResult], case: Case) -> Vec<Self> {
        let mut own = Vec::from_iter(trials.iter().filter(|it| it.id.case == case));
        own.sort_by_key(|it| it.id.column);
        let mut figures: Vec<Self> = Vec::new();
        for trial in own {
            for Reading { name, value, unit } in &trial.readings {
                let known = figures.iter().position(|it| it.name == *name);
                let index = known.unwrap_or_else(|| {
                    figures.push(Self {
                        case,
                        name: name.clone(),
                        unit: *unit,
                        values: BTreeMap::new(),
                    });
                    figures.len() - 1
                });
                figures[index]
                    .values
                    .entry(trial.id.column)
                    .or_default()
                    .push(*value);
            }
        }
        figures
    }

    /// Returns the values as they are printed, so that a reader can check each ratio.
    pub(crate) fn spread(&self, column: Column) -> Option<Spread> {
        let exact = Spread::of(self.values.get(&column)?)?;
        let [min, median, max] =
            [exact.min, exact.median, exact.max].map(|it| self.unit.as_printed(it));
        Some(Spread { min, median, max })
    }

    pub(crate) fn median(&self, column: Column) -> String {
        self.spread(column)
            .map_or_else(String::new, |it| self.unit.show(it.median))
    }

    /// Formats `median (min–max)`.
    pub(crate) fn cell(&self, column: Column) -> String {
        let range = self.spread(column).filter(|it| it.min < it.max);
        let range = range.map(|it| {
            format!(
                " ({}–{})",
                self.unit.digits(it.min),
                self.unit.digits(it.max)
            )
        });
        self.median(column) + &range.unwrap_or_default()
    }

    /// Formats Raftery's printed median divided by that of `other`.
    pub(crate) fn ratio(&self, other: Column) -> String {
        let both = self.spread(Column::Raftery).zip(self.spread(other));
        match both.map(|(own, other)| own.median / other.median) {
            Some(ratio) if ratio > 0.0 && ratio < 0.1 => format!("{ratio:.3}x"),
            Some(ratio) if ratio.is_finite() => format!("{}x", format_three_digits(ratio)),
            _ => String::new(),
        }
    }

    /// Returns whether Raftery's median is worse than every round of `other`, and than its median by more than a tie.
    pub(crate) fn loses_to(&self, other: Column) -> bool {
        self.is_worse(Column::Raftery, other)
    }

    pub(crate) fn beats(&self, other: Column) -> bool {
        self.is_worse(other, Column::Raftery)
    }

    fn is_worse(&self, own: Column, other: Column) -> bool {
        let both = self.spread(own).zip(self.spread(other));
        both.is_some_and(|(own, other)| match self.unit.is_more_better() {
            true => own.median < other.min.min(other.median / TIE_FACTOR),
            false => own.median > other.max.max(other.median * TIE_FACTOR),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn figure(unit: Unit, own: &[f64], etcd: &[f64]) -> Figure {
        let values = [
            (Column::Raftery, own.to_vec()),
            (Column::Etcd, etcd.to_vec()),
        ];
        Figure {
            case: Case::Paced,
            name: String::new(),
            unit,
            values: values.into(),
        }
    }

    #[test]
    fn a_ratio_is_that_of_the_printed_medians() {
        let puts = figure(
            Unit::Rate,
            &[15_796.0, 22_000.0, 15_000.0],
            &[2_990.0, 3_825.0, 3_900.0],
        );
        assert_eq!(puts.cell(Column::Raftery), "15,796 (15,000–22,000)");
        assert_eq!(puts.ratio(Column::Etcd), "4.13x");
        assert_eq!(
            figure(Unit::Seconds, &[0.034], &[0.016]).ratio(Column::Etcd),
            "1.50x"
        );
        assert_eq!(
            figure(Unit::Number, &[0.4], &[0.001]).ratio(Column::Etcd),
            ""
        );
    }

    #[test]
    fn ties_are_no_losses() {
        for (unit, own, etcd, loses) in [
            (Unit::Rate, 300.0, &[301.0][..], false),
            (Unit::Rate, 200.0, &[301.0], true),
            (Unit::Rate, 400.0, &[301.0], false),
            (Unit::Millis, 2.0, &[1.0, 1.2, 1.3], true),
            (Unit::Millis, 2.0, &[1.0, 1.2, 2.1], false),
            (Unit::Count, 1.0, &[0.0], true),
            (Unit::Number, 0.001, &[0.0], false),
            (Unit::Millis, 1.0, &[], false),
        ] {
            assert_eq!(
                figure(unit, &[own], etcd).loses_to(Column::Etcd),
                loses,
                "{own} {etcd:?}"
            );
        }
    }
}
