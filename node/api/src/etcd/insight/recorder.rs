//! Remembers what the ledger lacks: how this member has served its clients, and the names of members that have left.
//! It reads the metrics at intervals, so it adds no work to a request. A restart forgets everything.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use raftery_proto::insight as pb;
use raftery_replica::availability::Shedding;
use raftery_replica::handle::Handle;
use raftery_replica::metrics::{Histogram, Metrics};
use tokio::time::{Instant, sleep};

const PERIOD: Duration = Duration::from_secs(2);
/// Twelve hours, like the ledger. They take half a megabyte.
const SAMPLES_MAX: usize = 21_600;
const ANSWER_SAMPLES_MAX: usize = 8_192;
const EPISODES_MAX: usize = 64;
const FORMER_MEMBERS_MAX: usize = 64;

/// By a time in microseconds, the number of requests that took at most so long. The last time is `u32::MAX`.
type Buckets = BTreeMap<u32, u64>;

pub(super) struct Recorder {
    handle: Handle,
    pub(super) started: Instant,
    record: Mutex<Record>,
}

#[derive(Default)]
struct Record {
    samples: VecDeque<pb::Sample>,
    episodes: VecDeque<pb::SheddingEpisode>,
    is_shedding: bool,
    names: BTreeMap<u64, String>,
    former_members: VecDeque<pb::FormerMember>,
}

impl Recorder {
    /// Records until it is dropped.
    pub(super) fn start(handle: Handle, durations: impl Iterator<Item = Histogram>) -> Arc<Self> {
        let recorder = Arc::new(Self {
            handle,
            started: Instant::now(),
            record: Mutex::default(),
        });
        let (weak, page) = (Arc::downgrade(&recorder), Metrics::new());
        durations.for_each(|histogram| page.register("seconds", "", histogram));
        tokio::spawn(async move {
            let (mut before, mut since) = (Buckets::new(), Instant::now());
            loop {
                sleep(PERIOD).await;
                let Some(recorder) = weak.upgrade() else {
                    return;
                };
                let now = buckets(&page);
                let (requests, p99_micros) = count_and_p99(&before, &now);
                recorder.add(pb::Sample {
                    at_unix_ms: unix_ms(SystemTime::now()),
                    span_ms: since.elapsed().as_millis() as u32,
                    requests,
                    p99_micros,
                });
                (before, since) = (now, Instant::now());
            }
        });
        recorder
    }

    pub(super) fn served(&self, after_unix_ms: u64) -> pb::ServedResponse {
        let record = self.record();
        let first = (record.samples).partition_point(|it| it.at_unix_ms <= after_unix_ms);
        let episodes = record.episodes.iter().copied();
        pb::ServedResponse {
            member: self.handle.header().member_id,
            samples: (record
                .samples
                .range(first..)
                .take(ANSWER_SAMPLES_MAX)
                .copied())
            .collect(),
            episodes: episodes
                .filter(|it| it.until_unix_ms > after_unix_ms)
                .collect(),
        }
    }

    pub(super) fn former_members(&self) -> Vec<pb::FormerMember> {
        self.record().former_members.clone().into()
    }

    fn add(&self, sample: pb::Sample) {
        let Ok(overview) = self.handle.local_overview() else {
            return;
        };
        let names = overview.members.into_iter().map(|(id, it)| (id.0, it.name));
        (self.record()).add(sample, shedding(&self.handle), names.collect());
    }

    fn record(&self) -> MutexGuard<'_, Record> {
        self.record.lock().expect("no holder of the lock panics")
    }
}

impl Record {
    fn add(
        &mut self,
        sample: pb::Sample,
        shedding: Option<pb::Shedding>,
        names: BTreeMap<u64, String>,
    ) {
        let now = sample.at_unix_ms;
        // The samples stay in order if the clock is set back.
        (self.samples).truncate(self.samples.partition_point(|it| it.at_unix_ms < now));
        push(&mut self.samples, sample, SAMPLES_MAX);
        match self.episodes.back_mut() {
            Some(episode) if self.is_shedding => episode.until_unix_ms = now,
            _ if shedding.is_some() => {
                let episode = pb::SheddingEpisode {
                    from_unix_ms: now,
                    until_unix_ms: now,
                    cause: shedding,
                };
                push(&mut self.episodes, episode, EPISODES_MAX);
            }
            _ => {}
        }
        self.is_shedding = shedding.is_some();
        for (id, name) in std::mem::replace(&mut self.names, names) {
            if !self.names.contains_key(&id) && !name.is_empty() {
                push(
                    &mut self.former_members,
                    pb::FormerMember { id, name },
                    FORMER_MEMBERS_MAX,
                );
            }
        }
    }
}

pub(super) fn shedding(handle: &Handle) -> Option<pb::Shedding> {
    Some(match handle.shedding()? {
        Shedding::Behind => pb::Shedding {
            is_behind: true,
            ..pb::Shedding::default()
        },
        Shedding::Slow(felt) => pb::Shedding {
            is_behind: false,
            delay_micros: felt.delay_micros,
            usual_micros: felt.usual_micros,
        },
    })
}

pub(super) fn unix_ms(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_millis() as u64
}

fn push<T>(items: &mut VecDeque<T>, item: T, limit: usize) {
    if items.len() == limit {
        items.pop_front();
    } else if items.len() == items.capacity() {
        items.reserve_exact(items.len().min(limit - items.len()));
    }
    items.push_back(item);
}

/// Adds up all histograms of a page. They show their buckets only as text.
fn buckets(page: &Metrics) -> Buckets {
    let parse = |line: &str| {
        let (seconds, count) = line.split_once("{le=\"")?.1.split_once("\"} ")?;
        Some((seconds.parse::<f64>().ok()?, count.parse::<u64>().ok()?))
    };
    let mut buckets = Buckets::new();
    for (seconds, count) in page.encode().lines().filter_map(parse) {
        *buckets.entry((seconds * 1e6).round() as u32).or_default() += count;
    }
    buckets
}

fn count_and_p99(before: &Buckets, now: &Buckets) -> (u32, u32) {
    let mut added =
        (now.iter()).map(|(micros, count)| (*micros, count - before.get(micros).unwrap_or(&0)));
    let all = added.clone().next_back().map_or(0, |(_, count)| count);
    let p99 = added.find(|(_, count)| all > 0 && 100 * count >= 99 * all);
    (all as u32, p99.map_or(0, |(micros, _)| micros))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_percentile_covers_the_new_requests_of_all_methods() {
        let (page, mut before) = (Metrics::new(), Buckets::new());
        let [gets, puts] = ["gets", "puts"].map(|name| page.disk_seconds(name, ""));
        for (fast, slow, seconds, expected) in [
            (98, 2, 0.1, (100, 128_000)),
            (99, 1, 0.1, (100, 1_000)),
            (0, 0, 0.1, (0, 0)),
            (0, 1, 60.0, (1, u32::MAX)),
        ] {
            (0..fast).for_each(|_| gets.observe(0.000_1));
            (0..slow).for_each(|_| puts.observe(seconds));
            assert_eq!(count_and_p99(&before, &buckets(&page)), expected);
            before = buckets(&page);
        }
    }

    #[test]
    fn each_time_of_shedding_is_one_episode() {
        let mut record = Record::default();
        for (at_unix_ms, sheds) in (1..).zip([false, true, true, false, false, true]) {
            let sample = pb::Sample {
                at_unix_ms,
                ..pb::Sample::default()
            };
            record.add(sample, sheds.then(pb::Shedding::default), BTreeMap::new());
        }
        let times = (record.episodes.iter()).map(|it| (it.from_unix_ms, it.until_unix_ms));
        assert_eq!(Vec::from_iter(times), [(2, 4), (6, 6)]);
    }
}
