//! Turns the members' samples of requests into lines, and lists the times in which a member has shed its clients.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use raftery_behaviour::MemberId;
use raftery_proto::insight::{Sample, ServedResponse, Shedding, SheddingEpisode};
use serde::Serialize;

use crate::timeline::POINTS_MAX;

/// A member takes a sample about this often.
const SAMPLE_MS: u64 = 2_000;
const KEPT_MS: u64 = 24 * 3_600_000;

/// The records by member. They outlast a member's restart.
#[derive(Default)]
pub(crate) struct Served(BTreeMap<u64, Record>);

#[derive(Default)]
struct Record {
    samples: VecDeque<Sample>,
    /// By their beginnings.
    episodes: BTreeMap<u64, SheddingEpisode>,
}

/// The points are evenly spread over a range of time; `None` if nothing was measured.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ServedLine {
    member: MemberId,
    /// Requests a second.
    rate: Vec<Option<f32>>,
    /// The worst one of each point's samples.
    p99_micros: Vec<Option<u32>>,
    /// Beginning, end and evidence.
    shed: Vec<(u64, u64, String)>,
}

impl Served {
    pub(crate) fn newest_ms(&self, member: u64) -> u64 {
        let newest = self.0.get(&member).and_then(|it| it.samples.back());
        newest.map_or(0, |sample| sample.at_unix_ms)
    }

    pub(crate) fn add(&mut self, answer: ServedResponse) {
        let known = self.newest_ms(answer.member);
        let Record { samples, episodes } = self.0.entry(answer.member).or_default();
        // Two addresses may lead to one member.
        samples.extend(
            answer
                .samples
                .into_iter()
                .filter(|it| it.at_unix_ms > known),
        );
        episodes.extend(answer.episodes.into_iter().map(|it| (it.from_unix_ms, it)));
        let oldest = known.saturating_sub(KEPT_MS);
        samples.drain(..samples.partition_point(|it| it.at_unix_ms < oldest));
        episodes.retain(|_, it| it.until_unix_ms >= oldest);
    }

    pub(crate) fn lines(&self, range: &Range<u64>) -> Vec<ServedLine> {
        let lines = (self.0.iter()).map(|(member, record)| record.line(MemberId(*member), range));
        lines
            .filter(|it| it.rate.iter().any(Option::is_some))
            .collect()
    }
}

impl Record {
    fn line(&self, member: MemberId, range: &Range<u64>) -> ServedLine {
        let length = range.end - range.start;
        let count = (length / SAMPLE_MS).clamp(1, POINTS_MAX);
        let point = |ms: u64| (ms.saturating_sub(range.start) * count / length) as usize;
        let mut points = vec![(0.0, 0.0, 0); count as usize];
        for sample in (self.samples.iter()).filter(|it| range.contains(&it.at_unix_ms)) {
            // A late sample also fills the points that it has skipped.
            let before = point(sample.at_unix_ms.saturating_sub(sample.span_ms.into()));
            let last = point(sample.at_unix_ms);
            for (requests, ms, p99) in &mut points[last.min(before + 1)..=last] {
                *requests += sample.requests as f32;
                *ms += sample.span_ms as f32;
                *p99 = sample.p99_micros.max(*p99);
            }
        }
        let shed = (self.episodes.values())
            .filter(|it| it.from_unix_ms < range.end && it.until_unix_ms >= range.start)
            .filter_map(|it| Some((it.from_unix_ms, it.until_unix_ms, explain(it.cause?))));
        ServedLine {
            member,
            rate: (points.iter())
                .map(|&(requests, ms, _)| (ms > 0.0).then(|| 1e3 * requests / ms))
                .collect(),
            p99_micros: (points.iter())
                .map(|&(.., p99)| (p99 > 0).then_some(p99))
                .collect(),
            shed: shed.collect(),
        }
    }
}

pub(crate) fn explain(shedding: Shedding) -> String {
    let cause = match shedding.is_behind {
        true => "It does not keep up with the log".to_owned(),
        false => format!(
            "Its clients waited {:.0} ms, against {:.1} ms at the others",
            shedding.delay_micros as f64 / 1e3,
            shedding.usual_micros as f64 / 1e3
        ),
    };
    format!("{cause}, so it asks clients to connect again until it has recovered.")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_idle_time_differs_from_an_unknown_one() {
        let samples = [
            (1_000, 2_000, 20, 5),
            (3_000, 2_000, 0, 0),
            (9_000, 4_000, 4, 250),
        ];
        let samples = samples.map(|(at_unix_ms, span_ms, requests, p99_micros)| Sample {
            at_unix_ms,
            span_ms,
            requests,
            p99_micros,
            ..Sample::default()
        });
        let mut served = Served::default();
        served.add(ServedResponse {
            member: 1,
            samples: samples.into(),
            ..ServedResponse::default()
        });
        let line = served.lines(&(0..10_000)).remove(0);
        assert_eq!(
            line.rate,
            [Some(10.0), Some(0.0), None, Some(1.0), Some(1.0)]
        );
        assert_eq!(line.p99_micros, [Some(5), None, None, Some(250), Some(250)]);
        assert!(served.lines(&(10_000..20_000)).is_empty());
    }
}
