//! Results of the fault cases, as stored in `faults.json`.

use crate::contender::Contender;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use crate::bad_member::CellResult;
use crate::fault_case::FaultCase;
use crate::figures::format_with_thousands;

/// Interval at which each member is asked for the current leader, and thus the resolution of the
/// time until another leader is seen.
pub(crate) const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// In cases that measure throughput: how long puts are counted before the fault, and again under
/// it.
pub(crate) const THROUGHPUT_MEASURED_TIME: Duration = Duration::from_secs(10);
/// In cases that measure throughput: time after the fault in which the cluster may adapt before
/// puts are counted.
pub(crate) const ADAPTATION_TIME: Duration = Duration::from_secs(15);
/// Maximum duration of a fault, reached if no put is acknowledged.
pub(crate) const FAULT_DURATION_MAX: Duration = Duration::from_secs(10);
/// Minimum duration of a fault.
pub(crate) const FAULT_DURATION_MIN: Duration = Duration::from_secs(5);
/// Calls per second of all quiet clients together.
pub(crate) const QUIET_RATE: u32 = 30;
/// Time in which a greedy client fills the queues, before the calls of quiet clients count.
pub(crate) const QUIET_WARM_UP: Duration = Duration::from_secs(3);

/// A measured quantity, which has a row in the tables.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum MeasuredQuantity {
    /// Time from the fault until a put was acknowledged that had been sent after the fault, in
    /// seconds.
    NextPut,
    /// Longest time without an acknowledged put under the fault, in seconds.
    Pause,
    /// Time from the fault until a member reported another leader, in seconds.
    OtherLeader,
    /// Whether another member became the leader under the fault: 1 or 0.
    Moved,
    /// Number of acknowledged puts that couldn't be read back.
    Lost,
    /// Number of linearizable reads that missed a put acknowledged before them.
    Stale,
    /// Acknowledged puts per second before the fault.
    Healthy,
    /// Acknowledged puts per second under the fault.
    Faulty,
    /// Median latency of a put before the fault, in seconds.
    HealthyLatency,
    /// Median latency of a put under the fault, in seconds.
    FaultyLatency,
    /// The rate of puts under the fault divided by the rate before.
    Share,
    /// Leader changes, as counted by the members' metrics.
    LeaderChanges,
    /// Increase of the Raft term.
    Terms,
    /// 99th percentile of the quiet clients' puts, in seconds. A failed call counts as its deadline.
    QuietPutP99,
    /// The same for their linearizable gets.
    QuietGetP99,
    /// Number of the quiet clients' calls that failed or timed out.
    FailedCalls,
    /// Number of leases that their clients gave up.
    LostLeases,
    /// The greedy client's throughput divided by what the leader can send to each follower.
    GreedyShare,
}

impl MeasuredQuantity {
    /// Heading of the quantity's row in the tables.
    pub(crate) fn title(self) -> &'static str {
        match self {
            Self::NextPut => "fault → next acknowledged put",
            Self::Pause => "longest time without an acknowledged put",
            Self::OtherLeader => "fault → another leader",
            Self::Moved => "leadership moved",
            Self::Lost => "acknowledged puts lost",
            Self::Stale => "stale reads",
            Self::Healthy => "puts/s before the fault",
            Self::Faulty => "puts/s under the fault",
            Self::HealthyLatency => "median put latency before the fault",
            Self::FaultyLatency => "median put latency under the fault",
            Self::Share => "puts/s compared with before",
            Self::LeaderChanges => "leader changes",
            Self::Terms => "new terms",
            Self::QuietPutP99 => "quiet puts, p99",
            Self::QuietGetP99 => "quiet gets, p99",
            Self::FailedCalls => "failed quiet calls",
            Self::LostLeases => "lost leases",
            Self::GreedyShare => "greedy writer's share of the links",
        }
    }

    /// Formats the values of all repetitions as one table cell. `None` stands for an event that
    /// didn't happen while the fault lasted.
    pub(crate) fn cell(self, values: &[Option<f64>]) -> String {
        if values.is_empty() {
            return "–".to_owned();
        }
        let some: Vec<f64> = values.iter().copied().flatten().collect();
        let sum: f64 = some.iter().sum();
        match self {
            Self::NextPut | Self::Pause | Self::OtherLeader => {
                let [median, min, max] =
                    [0.5, 0.0, 1.0].map(|share| match quantile(values, share) {
                        Some(seconds) => format_seconds(seconds),
                        None => "never".to_owned(),
                    });
                match values {
                    [_] => median,
                    _ => format!("{median} ({min}–{max})"),
                }
            }
            Self::Moved => format!("{sum:.0} of {}", values.len()),
            Self::Lost | Self::Stale => format_with_thousands(sum as u64),
            Self::Healthy | Self::Faulty => {
                format_spread(&some, |v| format_with_thousands(v.round() as u64))
            }
            Self::HealthyLatency | Self::FaultyLatency | Self::QuietPutP99 | Self::QuietGetP99 => {
                format_spread(&some, format_seconds)
            }
            Self::Share | Self::GreedyShare => {
                format_spread(&some, |v| format!("{:.0} %", v * 100.0))
            }
            Self::LeaderChanges | Self::Terms | Self::FailedCalls | Self::LostLeases => {
                format_spread(&some, |v| format!("{v:.0}"))
            }
        }
    }
}

/// Formats values as `median (min–max)`.
pub(crate) fn format_spread(values: &[f64], show: impl Fn(f64) -> String) -> String {
    let spread = crate::figures::Spread::of(values);
    spread.map_or_else(|| "–".to_owned(), |spread| spread.show(show))
}

/// Returns the smallest value that this share of all values doesn't exceed. `None` counts as longer
/// than any value.
pub(crate) fn quantile(values: &[Option<f64>], share: f64) -> Option<f64> {
    let mut sorted: Vec<f64> = values.iter().map(|v| v.unwrap_or(f64::INFINITY)).collect();
    sorted.sort_by(f64::total_cmp);
    let rank = (share * sorted.len() as f64).ceil() as usize;
    let value = sorted.get(rank.max(1) - 1).copied();
    value.filter(|value| value.is_finite())
}

pub(crate) fn format_seconds(seconds: f64) -> String {
    match seconds {
        short if short < 0.01 => format!("{:.1} ms", short * 1000.0),
        short if short < 1.0 => format!("{:.0} ms", short * 1000.0),
        long => format!("{long:.2} s"),
    }
}

/// All values of a quantity, one for each repetition.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct QuantityValues {
    pub(crate) quantity: MeasuredQuantity,
    pub(crate) values: Vec<Option<f64>>,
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
    #[serde(default)]
    pub(crate) penalties: Vec<(f64, String)>,
}

/// Results of one contender in a case.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct ContenderResult {
    pub(crate) contender: Contender,
    /// Measured figures, in the order of their rows.
    pub(crate) figures: Vec<QuantityValues>,
    /// Timeline of the repetition with the median result.
    pub(crate) timeline: PutRateTimeline,
    /// Problems, such as lost puts.
    pub(crate) notes: Vec<String>,
}

impl ContenderResult {
    pub(crate) fn new(contender: Contender) -> Self {
        Self {
            contender,
            figures: Vec::new(),
            timeline: PutRateTimeline::default(),
            notes: Vec::new(),
        }
    }

    pub(crate) fn add(&mut self, quantity: MeasuredQuantity, value: Option<f64>) {
        let known = self.figures.iter_mut().find(|m| m.quantity == quantity);
        match known {
            Some(measured) => measured.values.push(value),
            None => self.figures.push(QuantityValues {
                quantity,
                values: vec![value],
            }),
        }
    }

    pub(crate) fn values(&self, quantity: MeasuredQuantity) -> &[Option<f64>] {
        let found = self.figures.iter().find(|m| m.quantity == quantity);
        found.map_or(&[], |measured| &measured.values)
    }
}

/// Results and settings of a case.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct CaseResult {
    pub(crate) case: FaultCase,
    /// Date of the measurement, in UTC.
    pub(crate) date: String,
    /// Commit of the measured build.
    pub(crate) commit: Option<String>,
    /// Names and versions of the measured programs.
    pub(crate) versions: Vec<String>,
    /// Description of the load.
    pub(crate) load: String,
    /// Description of the number of repetitions or of the duration.
    pub(crate) extent: String,
    /// Results of each contender.
    pub(crate) outcomes: Vec<ContenderResult>,
}

impl CaseResult {
    /// Returns the quantities measured for any contender, in the order of the rows.
    pub(crate) fn quantities(&self) -> Vec<MeasuredQuantity> {
        let mut found = Vec::new();
        for measured in self.outcomes.iter().flat_map(|outcome| &outcome.figures) {
            if !found.contains(&measured.quantity) {
                found.push(measured.quantity);
            }
        }
        found
    }
}

/// Results of all cases.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct FaultResults {
    /// Description of the machine.
    pub(crate) machine: String,
    /// Sorted in the order of `FaultCase`.
    pub(crate) cases: Vec<CaseResult>,
    /// Sorted by cell.
    #[serde(default)]
    pub(crate) bad_members: Vec<CellResult>,
}

impl FaultResults {
    /// Reads the results of earlier runs. Returns empty results if the file doesn't exist.
    pub(crate) fn read(file: &Path) -> Result<Self> {
        match std::fs::read(file) {
            Ok(text) => serde_json::from_slice(&text).with_context(|| {
                format!(
                    "{} was written by another version; remove it and measure all cases again",
                    file.display()
                )
            }),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(error).with_context(|| format!("cannot read {}", file.display())),
        }
    }

    /// Adds the results of a case and replaces earlier results of the same case.
    pub(crate) fn put(&mut self, result: CaseResult) {
        self.cases.retain(|known| known.case != result.case);
        self.cases.push(result);
        self.cases.sort_by_key(|result| result.case);
    }

    /// Adds a run to a cell of the table of bad members. A first run replaces all others.
    pub(crate) fn put_cell(&mut self, result: CellResult) {
        self.bad_members
            .retain(|known| known.cell != result.cell || known.round < result.round);
        self.bad_members.push(result);
        self.bad_members.sort_by_key(|result| result.cell);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_values_that_occurred_and_never_is_longer_than_all() {
        let times: Vec<_> = (1..=100).rev().map(|v| Some(f64::from(v))).collect();
        assert_eq!(quantile(&times, 0.5), Some(50.0));
        assert_eq!(quantile(&times, 0.99), Some(99.0));
        assert_eq!(quantile(&times, 1.0), Some(100.0));
        let never = [Some(1.0), None, Some(2.0)];
        assert_eq!(quantile(&never, 0.5), Some(2.0));
        assert_eq!(quantile(&never, 0.99), None);
        assert_eq!(quantile(&[], 0.5), None);
    }

    #[test]
    fn cells_have_units_and_say_what_never_happened() {
        let cell = |quantity: MeasuredQuantity, values: &[Option<f64>]| quantity.cell(values);
        let times = [Some(0.3121), Some(1.5), Some(0.2)];
        assert_eq!(
            cell(MeasuredQuantity::NextPut, &times),
            "312 ms (200 ms–1.50 s)"
        );
        assert_eq!(cell(MeasuredQuantity::OtherLeader, &[None]), "never");
        assert_eq!(
            cell(MeasuredQuantity::Moved, &[Some(1.0), Some(0.0)]),
            "1 of 2"
        );
        assert_eq!(cell(MeasuredQuantity::Share, &[Some(0.876)]), "88 %");
        assert_eq!(cell(MeasuredQuantity::Healthy, &[Some(1234.4)]), "1,234");
        assert_eq!(cell(MeasuredQuantity::Lost, &[]), "–");
    }

    #[test]
    fn a_case_measured_again_replaces_what_was_known_of_it() {
        let result = |case, date: &str| CaseResult {
            case,
            date: date.to_owned(),
            commit: None,
            versions: vec!["etcd 3.7.3".to_owned()],
            load: String::new(),
            extent: String::new(),
            outcomes: vec![ContenderResult::new(Contender::Etcd)],
        };
        let mut results = FaultResults::default();
        results.put(result(FaultCase::Jitter, "1"));
        results.put(result(FaultCase::LeaderKilled, "2"));
        results.put(result(FaultCase::Jitter, "3"));
        let order: Vec<_> = results
            .cases
            .iter()
            .map(|r| (r.case, &r.date[..]))
            .collect();
        assert_eq!(
            order,
            [(FaultCase::LeaderKilled, "2"), (FaultCase::Jitter, "3")]
        );
        let text = serde_json::to_vec(&results).unwrap();
        assert_eq!(
            serde_json::from_slice::<FaultResults>(&text).unwrap(),
            results
        );
    }
}
