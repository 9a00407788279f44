//! Reads the member's counters, and turns the difference between two readings into a sample.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, SystemTime};

use raftery_proto::insight as pb;
use raftery_replica::handle::Handle;
use raftery_replica::memory::MemoryUse;
use raftery_replica::metrics::{Histogram, Metrics};
use tokio::time::Instant;

use crate::journal::unix_ms;
use crate::process;
use crate::server::port_metrics::PortMetrics;

/// With these limits, a single pause of the process doesn't dominate the mean delay of its timers.
const TIMER_DELAY_MAX: Duration = Duration::from_millis(150);
const TIMER_PROBES_MIN: u64 = 8;

pub(super) struct Counters {
    handle: Handle,
    /// A page of metrics with the durations of requests, and one with those of fsyncs.
    pages: [Metrics; 2],
    pub(super) client_port: PortMetrics,
    /// The number of timers that [`Counters::probe_timer`] has measured, and the sum of their delays.
    timer_probes: AtomicU64,
    timer_delay_micros: AtomicU64,
}

/// The totals since the start of the process.
pub(super) struct Reading {
    pub(super) at: Instant,
    requests: Durations,
    syncs: Durations,
    cpu: Duration,
    throttled: Duration,
    memory_refusals: u64,
    connection_refusals: u64,
    timer_probes: u64,
    timer_delay_micros: u64,
}

#[derive(Default)]
struct Durations {
    /// By a time in microseconds, the number of durations that were at most so long. The last time is `u32::MAX`.
    buckets: BTreeMap<u32, u64>,
    sum_seconds: f64,
}

impl Counters {
    pub(super) fn new(handle: Handle, requests: impl Iterator<Item = Histogram>) -> Self {
        let pages = [Metrics::new(), Metrics::new()];
        requests.for_each(|histogram| pages[0].register("seconds", "", histogram));
        pages[1].register("seconds", "", handle.metrics().wal_sync_seconds());
        Self {
            client_port: PortMetrics::new("client", handle.metrics()),
            pages,
            handle,
            timer_probes: AtomicU64::new(0),
            timer_delay_micros: AtomicU64::new(0),
        }
    }

    /// Counts a timer that has fired so late.
    pub(super) fn probe_timer(&self, delay: Duration) {
        let micros = delay.min(TIMER_DELAY_MAX).as_micros() as u64;
        self.timer_delay_micros.fetch_add(micros, Relaxed);
        self.timer_probes.fetch_add(1, Relaxed);
    }

    pub(super) fn read(&self) -> Reading {
        let port = &self.client_port;
        let memory = self.handle.client_memory().pool(MemoryUse::Connections);
        let connection_refusals =
            memory.refusals() + port.refused_connections.get() + port.displaced_connections.get();
        Reading {
            at: Instant::now(),
            requests: Durations::read(&self.pages[0]),
            syncs: Durations::read(&self.pages[1]),
            cpu: process::cpu_time(),
            throttled: process::throttled_time().unwrap_or_default(),
            memory_refusals: self.handle.metrics().memory_shortages().get(),
            connection_refusals,
            timer_probes: self.timer_probes.load(Relaxed),
            timer_delay_micros: self.timer_delay_micros.load(Relaxed),
        }
    }

    /// Returns the sample for the time from `before` until `now`, which must have just been read.
    pub(super) fn sample(
        &self,
        before: &Reading,
        now: &Reading,
        failed_requests: u32,
    ) -> pb::Sample {
        let millis = |now: Duration, before| now.saturating_sub(before).as_millis() as u32;
        let (requests, p99_micros) = now.requests.count_and_p99(&before.requests);
        let (syncs, sync_p99_micros) = now.syncs.count_and_p99(&before.syncs);
        let sync_seconds = now.syncs.sum_seconds - before.syncs.sum_seconds;
        pb::Sample {
            at_unix_ms: unix_ms(SystemTime::now()),
            span_ms: (now.at - before.at).as_millis() as u32,
            // A request that ends on another thread during a reading can be in only one of the two counts.
            requests: requests.max(failed_requests),
            p99_micros,
            failed_requests,
            syncs,
            sync_mean_micros: (sync_seconds * 1e6 / f64::from(syncs.max(1))) as u32,
            sync_p99_micros,
            cpu_ms: millis(now.cpu, before.cpu),
            throttled_ms: millis(now.throttled, before.throttled),
            resident_bytes: process::resident_bytes().unwrap_or(0),
            total_bytes: self.handle.view().db_bytes(),
            revision: self.handle.header().revision,
            memory_refusals: now.memory_refusals.saturating_sub(before.memory_refusals) as u32,
            connection_refusals: (now.connection_refusals)
                .saturating_sub(before.connection_refusals) as u32,
            timer_delay_micros: ((now.timer_delay_micros - before.timer_delay_micros)
                / (now.timer_probes - before.timer_probes).max(TIMER_PROBES_MIN))
                as u32,
        }
    }
}

impl Durations {
    /// Adds up all histograms of a page. They show their buckets only as text.
    fn read(page: &Metrics) -> Self {
        let bucket = |line: &str| {
            let (seconds, count) = line.split_once("{le=\"")?.1.split_once("\"} ")?;
            Some((seconds.parse::<f64>().ok()?, count.parse::<u64>().ok()?))
        };
        let sum = |line: &str| line.split_once("_sum ")?.1.parse::<f64>().ok();
        let text = page.encode();
        let mut all = Self {
            buckets: BTreeMap::new(),
            sum_seconds: text.lines().filter_map(sum).sum(),
        };
        for (seconds, count) in text.lines().filter_map(bucket) {
            let micros = (seconds * 1e6).round() as u32;
            *all.buckets.entry(micros).or_default() += count;
        }
        all
    }

    fn count_and_p99(&self, before: &Self) -> (u32, u32) {
        let earlier = |micros| before.buckets.get(micros).copied().unwrap_or(0);
        let mut added =
            (self.buckets.iter()).map(|(micros, count)| (*micros, count - earlier(micros)));
        let all = added.clone().next_back().map_or(0, |(_, count)| count);
        let p99 = added.find(|(_, count)| all > 0 && 100 * count >= 99 * all);
        (all as u32, p99.map_or(0, |(micros, _)| micros))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_percentile_covers_the_new_requests_of_all_methods() {
        let (page, mut before) = (Metrics::new(), Durations::default());
        let [gets, puts] = ["gets", "puts"].map(|name| page.disk_seconds(name, ""));
        for (fast, slow, seconds, expected) in [
            (98, 2, 0.1, (100, 128_000)),
            (99, 1, 0.1, (100, 1_000)),
            (0, 0, 0.1, (0, 0)),
            (0, 1, 60.0, (1, u32::MAX)),
        ] {
            (0..fast).for_each(|_| gets.observe(0.000_1));
            (0..slow).for_each(|_| puts.observe(seconds));
            assert_eq!(Durations::read(&page).count_and_p99(&before), expected);
            before = Durations::read(&page);
        }
        assert!((before.sum_seconds - 60.319_7).abs() < 1e-6);
    }
}
