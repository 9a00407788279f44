//! The results of a writer's puts, with the checks and the figures that derive from them.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

/// A put counts as sent after the fault only if it was sent at least this long after it. Earlier
/// puts may have reached the cluster before the fault took effect.
const FAULT_EFFECT_DELAY: Duration = Duration::from_millis(10);

/// A put that was acknowledged.
#[derive(Clone, Debug)]
pub struct Acknowledged {
    pub client: usize,
    pub sequence: u64,
    pub key: String,
    pub begun: Instant,
    pub at: Instant,
    /// Revision in the response.
    pub revision: i64,
}

/// The results of all puts. Methods that take times as a `Duration` count them from `began`.
pub struct History {
    pub began: Instant,
    /// Acknowledged puts, in the order of their responses.
    pub acknowledged: Vec<Acknowledged>,
    /// The highest revision of an acknowledged put.
    pub revision: i64,
    /// Error messages of failed requests, with their number. A failed put may have been applied.
    pub failed: BTreeMap<String, usize>,
}

impl Default for History {
    fn default() -> Self {
        Self {
            began: Instant::now(),
            acknowledged: Vec::new(),
            revision: 0,
            failed: BTreeMap::new(),
        }
    }
}

impl History {
    pub(super) fn add(&mut self, put: Acknowledged) {
        self.revision = self.revision.max(put.revision);
        self.acknowledged.push(put);
    }

    pub(super) fn add_failure(&mut self, error: &anyhow::Error) {
        *self.failed.entry(format!("{error:#}")).or_default() += 1;
    }

    /// Checks that every acknowledged put is among a member's pairs, with the value [`value_of`].
    pub fn check_values(&self, stored: &BTreeMap<String, String>) -> Result<()> {
        let is_lost = |put: &&Acknowledged| stored.get(&put.key) != Some(&value_of(&put.key));
        let lost = Vec::from_iter(self.acknowledged.iter().filter(is_lost));
        ensure!(
            lost.is_empty(),
            "{} of {} acknowledged writes are missing; the first is {:?}",
            lost.len(),
            self.acknowledged.len(),
            (&lost[0].key, lost[0].revision, stored.get(&lost[0].key)),
        );
        Ok(())
    }

    /// Checks that no two acknowledged writes have the same revision.
    pub fn check_revisions(&self) -> Result<()> {
        let mut seen = BTreeMap::new();
        for ack in &self.acknowledged {
            if let Some(other) = seen.insert(ack.revision, &ack.key) {
                bail!(
                    "{} and {other} were both acknowledged at revision {}",
                    ack.key,
                    ack.revision
                );
            }
        }
        Ok(())
    }

    /// Checks that no request has failed.
    pub fn check_no_failure(&self) -> Result<()> {
        ensure!(
            self.failed.is_empty(),
            "requests failed: {:#?}",
            self.failed
        );
        Ok(())
    }

    /// Summarises the results in one line.
    #[must_use]
    pub fn summary(&self) -> String {
        format!(
            "{} puts acknowledged, longest gap {:.2} s, {} with an unknown outcome{}",
            self.acknowledged.len(),
            self.longest_gap().as_secs_f64(),
            self.failed.values().sum::<usize>(),
            self.most_frequent_error()
                .map(|m| format!(" (most frequent: {m})"))
                .unwrap_or_default(),
        )
    }

    pub(super) fn most_frequent_error(&self) -> Option<&String> {
        let most = self.failed.iter().max_by_key(|(_, times)| **times);
        most.map(|(message, _)| message)
    }

    /// Returns the longest time between two acknowledgements.
    #[must_use]
    pub fn longest_gap(&self) -> Duration {
        let pairs = self.acknowledged.windows(2);
        pairs
            .map(|pair| pair[1].at - pair[0].at)
            .max()
            .unwrap_or_default()
    }

    /// Returns the puts that were acknowledged at this time or later.
    #[must_use]
    pub fn since(&self, time: Instant) -> &[Acknowledged] {
        &self.acknowledged[self.acknowledged.partition_point(|put| put.at < time)..]
    }

    pub(super) fn first_sent_after(&self, time: Instant) -> Option<&Acknowledged> {
        self.since(time).iter().find(|put| put.begun >= time)
    }

    /// Returns the puts that were acknowledged between two times.
    #[must_use]
    pub fn between(&self, from: Duration, to: Duration) -> &[Acknowledged] {
        let puts = self.since(self.began + from);
        &puts[..puts.partition_point(|put| put.at < self.began + to)]
    }

    /// Removes the puts that were acknowledged before this time.
    pub fn forget_before(&mut self, time: Duration) {
        let count = self.between(Duration::ZERO, time).len();
        self.acknowledged.drain(..count);
    }

    /// Returns the time from the fault until a put was acknowledged that had been sent after the
    /// fault.
    #[must_use]
    pub fn time_until_next_acknowledged(&self, fault: Duration, to: Duration) -> Option<Duration> {
        let next = self.first_sent_after(self.began + fault + FAULT_EFFECT_DELAY)?;
        let done = next.at - self.began;
        (done < to).then(|| done - fault)
    }

    /// Returns the longest time without an acknowledged put.
    #[must_use]
    pub fn longest_pause(&self, from: Duration, to: Duration) -> Duration {
        let (mut last, mut longest) = (self.began + from, Duration::ZERO);
        for put in self.between(from, to) {
            longest = longest.max(put.at - last);
            last = put.at;
        }
        longest.max((self.began + to).saturating_duration_since(last))
    }

    /// Returns the acknowledged puts per second.
    #[must_use]
    pub fn rate(&self, from: Duration, to: Duration) -> f64 {
        self.between(from, to).len() as f64 / to.saturating_sub(from).as_secs_f64()
    }

    /// Returns the acknowledged puts per second in intervals of `width`.
    #[must_use]
    pub fn rates(&self, from: Duration, to: Duration, width: Duration) -> Vec<f64> {
        let starts = (0..).map(|n| from + width * n).take_while(|it| *it < to);
        let counts = starts.map(|start| self.between(start, to.min(start + width)).len());
        counts.map(|it| it as f64 / width.as_secs_f64()).collect()
    }

    /// Returns the median latency of acknowledged puts.
    #[must_use]
    pub fn median_latency(&self, from: Duration, to: Duration) -> Option<Duration> {
        let latencies = self.between(from, to).iter().map(|put| put.at - put.begun);
        percentile(latencies.collect(), 50)
    }
}

/// Returns the value that [`History::check_values`] expects for a key.
#[must_use]
pub fn value_of(key: &str) -> String {
    format!("value of {key}")
}

/// Returns the 99th percentile. Fails if there are no latencies.
pub fn p99(latencies: Vec<Duration>) -> Result<Duration> {
    percentile(latencies, 99).context("no request succeeded")
}

fn percentile(mut times: Vec<Duration>, percent: usize) -> Option<Duration> {
    let rank = times.len() * percent / 100;
    (!times.is_empty()).then(|| *times.select_nth_unstable(rank).1)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Takes the times at which each put was sent and acknowledged.
    fn record(puts: &[(u32, u32)]) -> History {
        let mut record = History::default();
        for (sequence, (sent, done)) in (0..).zip(puts) {
            record.add(Acknowledged {
                client: 0,
                sequence,
                key: String::new(),
                begun: record.began + MS * *sent,
                at: record.began + MS * *done,
                revision: 0,
            });
        }
        record
    }

    #[test]
    fn a_put_that_was_on_its_way_when_the_fault_came_shows_no_progress() {
        let record = record(&[(90, 95), (99, 104), (105, 108), (340, 420)]);
        assert_eq!(
            record.time_until_next_acknowledged(MS * 100, MS * 1000),
            Some(MS * 320)
        );
        assert_eq!(
            record.time_until_next_acknowledged(MS * 100, MS * 400),
            None
        );
    }

    #[test]
    fn the_longest_pause_reaches_from_the_fault_or_to_the_end() {
        let record = record(&[(0, 10), (0, 300), (0, 350)]);
        assert_eq!(record.longest_pause(MS * 100, MS * 400), MS * 200);
        assert_eq!(record.longest_pause(MS * 310, MS * 900), MS * 550);
        assert_eq!(record.longest_pause(MS * 400, MS * 900), MS * 500);
    }

    #[test]
    fn rates_count_what_was_acknowledged_in_each_piece() {
        let puts = [(0, 99), (0, 100), (0, 199), (0, 310)];
        let record = record(&puts);
        let rates = record.rates(MS * 100, MS * 400, MS * 100);
        assert_eq!(rates, [20.0, 0.0, 10.0]);
        assert_eq!(record.rate(MS * 100, MS * 300), 10.0);
        assert_eq!(
            record.median_latency(Duration::ZERO, MS * 400),
            Some(MS * 199)
        );
        assert_eq!(record.median_latency(MS * 311, MS * 400), None);
        assert_eq!(record.rates(MS * 100, MS * 450, MS * 100).len(), 4);
    }

    #[test]
    fn what_was_forgotten_is_gone_and_the_rest_stays() {
        let mut record = record(&[(0, 10), (0, 20), (0, 30)]);
        record.forget_before(MS * 20);
        let left: Vec<u64> = record.acknowledged.iter().map(|p| p.sequence).collect();
        assert_eq!(left, [1, 2]);
    }
}
