//! Remembers what the ledger lacks: how this member has served its clients, and the names of members that have left.
//! It reads the metrics at intervals, so it adds no work to a request. A restart forgets everything.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use raftery_proto::insight as pb;
use raftery_replica::availability::Shedding;
use raftery_replica::handle::Handle;
use raftery_replica::metrics::Histogram;
use tokio::time::{Instant, sleep_until};

use super::counters::{Counters, Reading};
use super::history::History;
use crate::journal::failures::Tally;
use crate::journal::{Journal, unix_ms};

const PERIOD: Duration = Duration::from_secs(2);
/// A throttled process wakes up at the start of each 100 ms. After a multiple of that, its timer would be punctual.
const PROBE_PERIOD: Duration = Duration::from_millis(270);
/// The time that [`Recorder::recent`] covers, to the nearest period.
const RECENT: Duration = Duration::from_secs(30);

pub(super) struct Recorder {
    handle: Handle,
    pub(super) journal: Arc<Journal>,
    pub(super) counters: Counters,
    pub(super) started: Instant,
    record: Mutex<Record>,
}

struct Record {
    history: History,
    /// The start of the period that has no sample yet.
    last: Reading,
    /// The start and the failures of each recent period before that one.
    recent: VecDeque<(Reading, Tally)>,
}

impl Recorder {
    /// Records until it is dropped.
    pub(super) fn start(
        handle: Handle,
        journal: Arc<Journal>,
        durations: impl Iterator<Item = Histogram>,
    ) -> Arc<Self> {
        let counters = Counters::new(handle.clone(), durations);
        let recorder = Arc::new(Self {
            record: Mutex::new(Record {
                history: History::default(),
                last: counters.read(),
                recent: VecDeque::new(),
            }),
            started: Instant::now(),
            handle,
            journal,
            counters,
        });
        let weak = Arc::downgrade(&recorder);
        tokio::spawn(async move {
            let mut end = Instant::now() + PERIOD;
            loop {
                let due = end.min(Instant::now() + PROBE_PERIOD);
                sleep_until(due).await;
                let Some(recorder) = weak.upgrade() else {
                    return;
                };
                recorder.counters.probe_timer(due.elapsed());
                if due == end {
                    recorder.end_period();
                    end = Instant::now() + PERIOD;
                }
            }
        });
        recorder
    }

    pub(super) fn served(&self, after_unix_ms: u64) -> pb::ServedResponse {
        let history = &mut self.record.lock().history;
        history.set_alarms(alarms(&self.handle), unix_ms(SystemTime::now()));
        history.after(self.handle.header().member_id, after_unix_ms)
    }

    /// Returns one sample that ends now, and its failures with the most frequent first.
    pub(super) fn recent(&self) -> (pb::Sample, Vec<pb::Failures>) {
        let record = &mut *self.record.lock();
        let (mut failures, now) = (self.journal.failures.lock().clone(), self.counters.read());
        record.forget_old_periods(now.at);
        let earlier = record.recent.iter().flat_map(|(_, tally)| &tally.0);
        earlier.for_each(|it| failures.add(it.clone()));
        failures.0.sort_by_key(|it| Reverse(it.count));
        let start = (record.recent.front()).map_or(&record.last, |(start, _)| start);
        let sample = self.counters.sample(start, &now, failures.total());
        (sample, failures.0)
    }

    pub(super) fn former_members(&self) -> Vec<pb::FormerMember> {
        self.record.lock().history.former_members.clone().into()
    }

    fn end_period(&self) {
        let record = &mut *self.record.lock();
        let failures = std::mem::take(&mut *self.journal.failures.lock());
        let now = self.counters.read();
        let sample = self.counters.sample(&record.last, &now, failures.total());
        if let Ok(overview) = self.handle.view().local_overview() {
            let history = &mut record.history;
            let names = overview.members.into_iter().map(|(id, it)| (id.0, it.name));
            history.add(sample, shedding(&self.handle), names.collect());
            history.set_alarms(alarms(&self.handle), sample.at_unix_ms);
            failures.0.iter().for_each(|it| history.add_failures(it));
        }
        let start = std::mem::replace(&mut record.last, now);
        record.recent.push_back((start, failures));
        record.forget_old_periods(record.last.at);
    }
}

impl Record {
    fn forget_old_periods(&mut self, now: Instant) {
        (self.recent).retain(|(start, _)| now - start.at <= RECENT + PERIOD / 2);
    }
}

/// Returns all active alarms of the cluster.
pub(super) fn alarms(handle: &Handle) -> Vec<pb::Alarm> {
    let active = handle.alarms().active().into_iter();
    Vec::from_iter(active.map(|alarm| pb::Alarm {
        kind: alarm.kind.to_string(),
        member: alarm.member.0,
    }))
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
