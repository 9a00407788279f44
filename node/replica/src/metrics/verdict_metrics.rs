//! Counts the verdicts on this member, which come from its leader or from its own driver.

use raftery_behaviour::Kind;

use crate::metrics::{Counter, Gauge, Metrics};

#[derive(Debug)]
pub(crate) struct VerdictMetrics {
    points: Gauge,
    rewards: Counter,
    neutral: Counter,
    penalties: Counter,
}

impl VerdictMetrics {
    pub(crate) fn new(metrics: &Metrics) -> Self {
        let count = |kind: Kind| {
            let labels = [("kind", kind.name())];
            metrics.labelled(
                "raftery_verdicts",
                "Number of verdicts on this member by kind",
                &labels,
            )
        };
        Self {
            points: metrics.get(
                "raftery_verdict_points",
                "Points of the last verdict on this member",
            ),
            rewards: count(Kind::Reward),
            neutral: count(Kind::Neutral),
            penalties: count(Kind::Penalty),
        }
    }

    pub(crate) fn record(&self, points: i32) {
        self.points.set(points.into());
        match points {
            1.. => self.rewards.inc(),
            0 => self.neutral.inc(),
            ..0 => self.penalties.inc(),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn verdicts_are_counted_by_their_sign() {
        let metrics = Metrics::new();
        for points in [2, 1, 0, -3] {
            VerdictMetrics::new(&metrics).record(points);
        }
        let text = metrics.encode();
        for line in [
            "raftery_verdict_points -3",
            "raftery_verdicts_total{kind=\"reward\"} 2",
            "raftery_verdicts_total{kind=\"neutral\"} 1",
            "raftery_verdicts_total{kind=\"penalty\"} 1",
        ] {
            assert!(text.lines().any(|it| it == line), "{line} in\n{text}");
        }
    }
}
