//! Finds the periods in which clients were affected, and what the members measured during each.

use std::collections::BTreeMap;

use raftery_behaviour::MemberId;
use raftery_diagnosis::{
    LATE_TIMER_MICROS, SLOW_REQUEST_MICROS, SLOW_SYNC_MICROS, THROTTLED_PERCENT,
};
use raftery_proto::insight::{Failures, Sample};

use super::dossier::Dossier;

/// Any disk has a slow fsync now and then, so a measurement counts once it is high in this many samples in a row.
const HIGH_SAMPLES_MIN: usize = 3;
/// In a short period, it is enough that one of this many samples is high.
const SAMPLES_PER_HIGH_MAX: usize = 4;
/// Symptoms with a shorter pause between them belong to one period.
const PAUSE_MS_MAX: u64 = 15_000;
/// The members take their samples at different moments, so their times for one event differ by up to this much.
const SAMPLE_MS: u64 = 2_500;

/// A range of time, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Period {
    pub(super) from_ms: u64,
    pub(super) until_ms: u64,
}

/// One activation of an alarm, however many members have recorded it.
pub(super) struct Alarm<'a> {
    pub(super) kind: &'a str,
    pub(super) member: Option<MemberId>,
    pub(super) period: Period,
    pub(super) is_active: bool,
}

/// The samples of a member in which a measurement was high.
pub(super) struct High {
    pub(super) member: MemberId,
    pub(super) mean: u64,
    pub(super) period: Period,
}

impl Period {
    pub(super) fn new(from_ms: u64, until_ms: u64) -> Self {
        let until_ms = until_ms.max(from_ms);
        Self { from_ms, until_ms }
    }

    /// Returns a period that includes all records, even those of a member whose clock is ahead.
    pub(super) fn whole(dossier: &Dossier) -> Self {
        Self::new(dossier.from_ms, u64::MAX)
    }

    fn of(sample: &Sample) -> Self {
        let from_ms = sample.at_unix_ms.saturating_sub(sample.span_ms.into());
        Self::new(from_ms, sample.at_unix_ms)
    }

    /// Returns true if the two overlap, or if at most `ms` lie between them.
    pub(super) fn is_within(self, ms: u64, other: Self) -> bool {
        self.from_ms <= other.until_ms.saturating_add(ms)
            && other.from_ms <= self.until_ms.saturating_add(ms)
    }

    /// Returns the shortest period that covers both.
    pub(super) fn union(self, other: Self) -> Self {
        Self::new(
            self.from_ms.min(other.from_ms),
            self.until_ms.max(other.until_ms),
        )
    }

    pub(super) fn touches(self, other: Self) -> bool {
        self.is_within(SAMPLE_MS, other)
    }

    /// Returns the samples of this period, each with its member.
    pub(super) fn samples(self, dossier: &Dossier) -> impl Iterator<Item = (MemberId, &Sample)> {
        dossier.served.iter().flat_map(move |served| {
            let all = &served.samples;
            let first = all.partition_point(|it| it.at_unix_ms + SAMPLE_MS < self.from_ms);
            (all[first..].iter())
                .take_while(move |it| self.touches(Self::of(it)))
                .map(|it| (MemberId(served.member), it))
        })
    }

    /// Returns the failures of this period, each with its member.
    pub(super) fn failures(self, dossier: &Dossier) -> impl Iterator<Item = (MemberId, &Failures)> {
        let all = (dossier.served.iter())
            .flat_map(|served| (served.failures.iter()).map(|it| (MemberId(served.member), it)));
        all.filter(move |(_, it)| self.is_within(0, Self::new(it.from_unix_ms, it.until_unix_ms)))
    }

    /// Returns the members whose fsync was slow, each with the mean of its slow samples in microseconds.
    pub(super) fn slow_fsyncs(self, dossier: &Dossier) -> Vec<High> {
        let micros = |it: &Sample| (it.syncs > 0).then_some(it.sync_mean_micros.into());
        self.high(dossier, micros, SLOW_SYNC_MICROS.into())
    }

    /// Returns the members whose CPU was throttled, each with the share of the time in percent.
    pub(super) fn throttling(self, dossier: &Dossier) -> Vec<High> {
        // The kernel adds up the throttled time of all CPUs.
        let percent = |it: &Sample| {
            (100 * u64::from(it.throttled_ms.min(it.span_ms))).checked_div(it.span_ms.into())
        };
        self.high(dossier, percent, THROTTLED_PERCENT)
    }

    /// Returns the members that waited for the CPU, each with the delay of its timers in microseconds.
    pub(super) fn late_timers(self, dossier: &Dossier) -> Vec<High> {
        let micros = |it: &Sample| Some(it.timer_delay_micros.into());
        self.high(dossier, micros, LATE_TIMER_MICROS.into())
    }

    fn high(
        self,
        dossier: &Dossier,
        measure: impl Fn(&Sample) -> Option<u64>,
        threshold: u64,
    ) -> Vec<High> {
        let mut values = BTreeMap::<MemberId, Vec<(u64, Self)>>::new();
        for (member, sample) in self.samples(dossier) {
            let value = measure(sample).map(|it| (it, Self::of(sample)));
            values.entry(member).or_default().extend(value);
        }
        let find = |(member, all): (MemberId, Vec<(u64, Self)>)| {
            let runs = || all.split(|it| it.0 < threshold);
            let high = Vec::from_iter(runs().flatten());
            let period = Self::new(high.first()?.1.from_ms, high.last()?.1.until_ms);
            let mean = high.iter().map(|it| it.0).sum::<u64>() / high.len() as u64;
            let is_lasting = runs().any(|run| run.len() >= HIGH_SAMPLES_MIN);
            let is_frequent = high.len() * SAMPLES_PER_HIGH_MAX >= all.len();
            (is_lasting || is_frequent).then_some(High {
                member,
                mean,
                period,
            })
        };
        values.into_iter().filter_map(find).collect()
    }
}

/// Returns the periods with failed requests, high latency, refused connections, an alarm, an outage, or slow fsyncs on
/// most members. The oldest comes first.
pub(super) fn affected(dossier: &Dossier, outages: impl Iterator<Item = Period>) -> Vec<Period> {
    let whole = Period::whole(dossier);
    let is_affected = |it: &Sample| {
        it.failed_requests > 0 || it.p99_micros > SLOW_REQUEST_MICROS || it.connection_refusals > 0
    };
    let samples = whole.samples(dossier).filter(|(_, it)| is_affected(it));
    let failures = whole.failures(dossier);
    let all = (samples.map(|(_, it)| Period::of(it)))
        .chain(failures.map(|(_, it)| Period::new(it.from_unix_ms, it.until_unix_ms)))
        .chain(alarms(dossier).into_iter().map(|it| it.period))
        .chain(slow_majority(dossier))
        .chain(outages);
    join(all.collect(), PAUSE_MS_MAX)
}

/// Returns the alarms that were active during the report's period.
pub(super) fn alarms(dossier: &Dossier) -> Vec<Alarm<'_>> {
    let mut recorded = BTreeMap::<_, Vec<Period>>::new();
    for episode in dossier.served.iter().flat_map(|it| &it.alarms) {
        let until_ms = episode.until_unix_ms.unwrap_or(u64::MAX);
        if let Some(alarm) = &episode.alarm {
            let periods = recorded.entry((&*alarm.kind, alarm.member)).or_default();
            periods.push(Period::new(episode.from_unix_ms, until_ms));
        }
    }
    let alarms = recorded.into_iter().flat_map(|((kind, member), periods)| {
        join(periods, SAMPLE_MS).into_iter().map(move |it| Alarm {
            kind,
            member: (member != 0).then_some(MemberId(member)),
            is_active: it.until_ms == u64::MAX,
            period: Period::new(it.from_ms, it.until_ms.min(dossier.now_ms)),
        })
    });
    alarms.collect()
}

/// Returns the periods in which most of the responding members had slow fsyncs. Every write then waits for one, and no
/// member stands out in the scores.
fn slow_majority(dossier: &Dossier) -> Vec<Period> {
    let mut edges = Vec::new();
    for served in &dossier.served {
        let synced = Vec::from_iter(served.samples.iter().filter(|it| it.syncs > 0));
        for run in synced.split(|it| it.sync_mean_micros < SLOW_SYNC_MICROS) {
            if let ([first, .., last], true) = (run, run.len() >= HIGH_SAMPLES_MIN) {
                edges.extend([(Period::of(first).from_ms, 1), (last.at_unix_ms, -1)]);
            }
        }
    }
    edges.sort_unstable();
    let (mut slow, mut periods) = (0_isize, Vec::new());
    for (&(from_ms, change), &(until_ms, _)) in edges.iter().zip(edges.iter().skip(1)) {
        slow += change;
        if 2 * slow > dossier.served.len().cast_signed() {
            periods.push(Period::new(from_ms, until_ms));
        }
    }
    periods
}

fn join(mut periods: Vec<Period>, pause_ms_max: u64) -> Vec<Period> {
    periods.sort_unstable();
    periods.dedup_by(|next, kept| {
        let is_joined = kept.is_within(pause_ms_max, *next);
        if is_joined {
            *kept = kept.union(*next);
        }
        is_joined
    });
    periods
}
