//! Turns the members' samples of requests and resources into lines, and lists the times in which a member has shed its clients.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use raftery_behaviour::MemberId;
use raftery_diagnosis::explain_shedding;
use raftery_proto::insight::{Sample, ServedResponse, SheddingEpisode};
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
    /// Failed requests per second.
    failure_rate: Vec<Option<f32>>,
    /// The worst one of each point's samples.
    sync_p99_micros: Vec<Option<u32>>,
    /// The CPU time per second, in cores.
    cpu: Vec<Option<f32>>,
    /// The largest of each point's samples.
    resident_bytes: Vec<Option<u64>>,
    total_bytes: Vec<Option<u64>>,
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
        let mut points = vec![Vec::new(); count as usize];
        for sample in (self.samples.iter()).filter(|it| range.contains(&it.at_unix_ms)) {
            // A late sample also fills the points that it has skipped.
            let before = point(sample.at_unix_ms.saturating_sub(sample.span_ms.into()));
            let last = point(sample.at_unix_ms);
            for samples in &mut points[last.min(before + 1)..=last] {
                samples.push(sample);
            }
        }
        let shed = (self.episodes.values())
            .filter(|it| it.from_unix_ms < range.end && it.until_unix_ms >= range.start)
            .filter_map(|it| {
                Some((
                    it.from_unix_ms,
                    it.until_unix_ms,
                    explain_shedding(it.cause?),
                ))
            });
        ServedLine {
            member,
            rate: per_second(&points, |it| it.requests as f32),
            p99_micros: largest(&points, |it| (it.p99_micros > 0).then_some(it.p99_micros)),
            failure_rate: per_second(&points, |it| it.failed_requests as f32),
            sync_p99_micros: largest(&points, |it| (it.syncs > 0).then_some(it.sync_p99_micros)),
            cpu: per_second(&points, |it| it.cpu_ms as f32 / 1e3),
            resident_bytes: largest(&points, |it| Some(it.resident_bytes)),
            total_bytes: largest(&points, |it| Some(it.total_bytes)),
            shed: shed.collect(),
        }
    }
}

fn per_second(points: &[Vec<&Sample>], amount: fn(&Sample) -> f32) -> Vec<Option<f32>> {
    let rate = |samples: &Vec<&Sample>| {
        let ms: f32 = samples.iter().map(|it| it.span_ms as f32).sum();
        (ms > 0.0).then(|| 1e3 * samples.iter().map(|it| amount(it)).sum::<f32>() / ms)
    };
    points.iter().map(rate).collect()
}

fn largest<T: Ord>(points: &[Vec<&Sample>], value: fn(&Sample) -> Option<T>) -> Vec<Option<T>> {
    let of = |samples: &Vec<&Sample>| samples.iter().filter_map(|it| value(it)).max();
    points.iter().map(of).collect()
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

    #[test]
    fn each_series_has_a_value_for_each_sample() {
        let idle = Sample {
            at_unix_ms: 3_000,
            span_ms: 2_000,
            requests: 8,
            resident_bytes: 7,
            ..Sample::default()
        };
        let busy = Sample {
            at_unix_ms: 5_000,
            failed_requests: 4,
            syncs: 1,
            sync_p99_micros: 256_000,
            cpu_ms: 500,
            total_bytes: 9,
            ..idle
        };
        let mut served = Served::default();
        served.add(ServedResponse {
            samples: vec![idle, busy],
            ..ServedResponse::default()
        });
        let line = served.lines(&(0..6_000)).remove(0);
        assert_eq!(line.rate, [None, Some(4.0), Some(4.0)]);
        assert_eq!(line.failure_rate, [None, Some(0.0), Some(2.0)]);
        assert_eq!(line.sync_p99_micros, [None, None, Some(256_000)]);
        assert_eq!(line.cpu, [None, Some(0.0), Some(0.25)]);
        assert_eq!(line.resident_bytes, [None, Some(7), Some(7)]);
        assert_eq!(line.total_bytes, [None, Some(0), Some(9)]);
    }
}
