//! Puts the measurements behind a verdict beside those of the other members.

use anyhow::Result;
use raftery_behaviour::{MemberId, Reason};
use raftery_diagnosis::{describe_reason, format_duration};
use raftery_export::{Interval, Reward};
use raftery_ledger::RowJson;
use serde::Serialize;

/// One window, in the form that MongoDB stores.
pub(crate) struct Batch {
    pub(crate) at_ms: u64,
    pub(crate) rewards: Vec<(u64, Reward)>,
    pub(crate) intervals: Vec<(u64, Interval)>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Evidence {
    at_ms: u64,
    points: i32,
    /// The figures that decided it, as sentences.
    pub(crate) text: String,
    measures: Vec<Measure>,
}

#[derive(Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
struct Measure {
    name: &'static str,
    /// The values are microseconds, or else a count.
    is_time: bool,
    is_cause: bool,
    own: Option<i64>,
    others_median: Option<i64>,
}

type Reading = fn(&Interval) -> Option<i64>;

/// The name, whether it is a time, the reason that rests on it, and the reading. Nobody measures a leader from outside.
const MEASURES: [(&str, bool, &str, Reading); 7] = [
    ("fsync latency", true, "slow_disk", |it| {
        it.sync_p95_us
            .max((it.oldest_write_us > 0).then_some(it.oldest_write_us))
    }),
    ("Replication latency", true, "slow_acknowledgements", |it| {
        it.append_p95_us
    }),
    ("Round-trip time to the leader", true, "slow_links", |it| {
        it.round_trip_p50_us
    }),
    ("Missed heartbeats", false, "heartbeats_missed", |it| {
        (!it.is_leader).then_some(it.heartbeats_missed)
    }),
    ("Time since last contact", true, "unreachable", |it| {
        it.last_heard_ms.map(|ms| ms.saturating_mul(1_000))
    }),
    ("Replication lag (time)", true, "far_behind", |it| {
        (!it.is_leader).then_some(it.lag_ms.saturating_mul(1_000))
    }),
    ("Replication lag (entries)", false, "", |it| {
        (!it.is_leader).then_some(it.lag_entries)
    }),
];

/// The followers' measurements that show a leader's distance, its bandwidth and its CPU.
const OF_LEADER: [(&str, Reading); 3] = [
    ("Round-trip time to followers", |it| it.round_trip_p95_us),
    ("Replication latency of followers", |it| it.append_p95_us),
    ("Heartbeat delay", |it| it.lateness_p95_us),
];

impl Batch {
    /// Reads a row of `GET /ledger`.
    pub(crate) fn from_json(json: &str) -> Result<Self> {
        let batch = serde_json::from_str::<RowJson>(json)?.row()?.batch;
        Ok(Self {
            at_ms: batch.at_unix_ms,
            rewards: batch
                .verdicts
                .iter()
                .map(|it| (it.member.0, it.into()))
                .collect(),
            intervals: batch
                .intervals
                .iter()
                .map(|it| (it.member.0, it.into()))
                .collect(),
        })
    }

    /// Returns `None` if the batch has no such verdict.
    pub(crate) fn evidence(
        self,
        member: u64,
        reason: &str,
        name: impl Fn(MemberId) -> String,
    ) -> Option<Evidence> {
        // A member gets one verdict for each of its broken links.
        let rewards = (self.rewards.iter()).filter(|(of, it)| *of == member && it.reason == reason);
        let points = rewards.clone().map(|(_, it)| it.points).min()?;
        let is_leader = (self.intervals.iter()).any(|(of, it)| *of == member && it.is_leader);
        let is_misplaced = is_leader && reason == "slow_links";
        let sentences = rewards.map(|(_, reward)| match reward.decode_reason() {
            Ok(Reason::SlowLinks { fast_micros, .. }) if is_leader => format!(
                "The leader reached a majority much more slowly than another voter, which needed {}. High round-trip \
                 times point to its network, and delayed heartbeats to its CPU.",
                format_duration(fast_micros)
            ),
            Ok(reason) => format!("{}.", describe_reason(&reason, &name)),
            // A later release may have written it.
            Err(_) => reward.details.to_string(),
        });
        let of_leader = OF_LEADER
            .iter()
            .filter(|_| is_misplaced)
            .map(|&(name, read)| {
                let followers = self.intervals.iter().filter(|(of, _)| *of != member);
                Measure {
                    name,
                    is_time: true,
                    is_cause: false,
                    own: median(followers.filter_map(|(_, it)| read(it)).collect()),
                    others_median: None,
                }
            });
        let measures = MEASURES.iter().filter_map(|&(name, is_time, cause, read)| {
            let of = |is_own: bool| {
                let intervals = self
                    .intervals
                    .iter()
                    .filter(move |(of, _)| (*of == member) == is_own);
                intervals.filter_map(move |(_, interval)| read(interval))
            };
            let (own, is_cause) = (of(true).next(), cause == reason && !is_misplaced);
            (own.is_some() || is_cause).then(|| Measure {
                name,
                is_time,
                is_cause,
                own,
                others_median: median(of(false).collect()),
            })
        });
        Some(Evidence {
            at_ms: self.at_ms,
            points,
            text: Vec::from_iter(sentences).join(" "),
            measures: of_leader.chain(measures).collect(),
        })
    }
}

fn median(mut values: Vec<i64>) -> Option<i64> {
    values.sort_unstable();
    Some(
        values
            .get(values.len().checked_sub(1)? / 2)?
            .midpoint(values[values.len() / 2]),
    )
}

#[cfg(test)]
mod tests {
    use raftery_behaviour::{Observation, Verdict};

    use super::*;

    #[test]
    fn a_measurement_stands_beside_the_median_of_the_others() {
        let interval = |(id, sync_p95_us)| {
            let blank = Interval::from(&Observation::blank(MemberId(id)));
            (
                id,
                Interval {
                    sync_p95_us,
                    is_leader: id == 1,
                    ..blank
                },
            )
        };
        let reason = Reason::SlowDisk {
            sync_micros: 90_000,
            median_micros: 400,
        };
        let batch = Batch {
            at_ms: 0,
            rewards: vec![(
                1,
                Reward::from(&Verdict {
                    member: MemberId(1),
                    points: -10,
                    reason,
                }),
            )],
            intervals: [(1, Some(90_000)), (2, Some(400)), (3, Some(200)), (4, None)]
                .map(interval)
                .into(),
        };
        let expected = Measure {
            name: "fsync latency",
            is_time: true,
            is_cause: true,
            own: Some(90_000),
            others_median: Some(300),
        };
        let evidence = batch.evidence(1, "slow_disk", |id| id.to_string());
        assert_eq!(evidence.unwrap().measures, [expected]);
    }

    #[test]
    fn the_figures_of_a_stored_reason_can_be_read() {
        let reason = Reason::CpuStarved {
            delay_micros: 9,
            median_micros: 1,
        };
        let verdict = Verdict {
            member: MemberId(1),
            points: 0,
            reason: reason.clone(),
        };
        assert_eq!(Reward::from(&verdict).decode_reason().unwrap(), reason);
    }

    #[test]
    fn each_broken_link_is_explained_with_its_peer() {
        let reward = |peer| {
            let reason = Reason::LinkDown {
                peer: MemberId(peer),
            };
            (
                1,
                Reward::from(&Verdict {
                    member: MemberId(1),
                    points: 0,
                    reason,
                }),
            )
        };
        let batch = Batch {
            at_ms: 0,
            rewards: [2, 3].map(reward).into(),
            intervals: Vec::new(),
        };
        let evidence = batch.evidence(1, "link_down", |id| format!("m{}", id.0));
        let expected = "It and m2 cannot reach each other. It and m3 cannot reach each other.";
        assert_eq!(evidence.unwrap().text, expected);
    }
}
