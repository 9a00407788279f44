//! Summarises the last ten minutes of this member's ledger.
//!
//! A leader's wall clock may be wrong by any amount. So a verdict is dated by this member's monotonic clock when it
//! arrives, less the length of the windows that have arrived with it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use raftery_behaviour::{Reason, Verdict};
use raftery_ledger::LedgerRow;
use raftery_proto::insight as pb;
use raftery_replica::handle::Handle;
use tokio::time::{Instant, sleep};

use crate::journal::unix_ms;

const PERIOD: Duration = Duration::from_secs(1);
const KEPT_MS: u64 = 600_000;
/// One read covers that time with the default window.
const ROWS_MAX: usize = 600;
const VERDICTS_MAX: usize = 4_096;
/// A streak ends after so many windows without its verdict.
const STREAK_GAP_MAX: u64 = 5;

pub(super) struct RecentVerdicts {
    handle: Handle,
    record: Mutex<Record>,
}

#[derive(Default)]
struct Record {
    /// The Raft index of the last batch that was read.
    last_index: u64,
    windows: u64,
    /// The oldest first.
    verdicts: VecDeque<Dated>,
}

struct Dated {
    verdict: Verdict,
    /// The value of [`Record::windows`] after its batch.
    window: u64,
    read_at: Instant,
    /// Its age when it was read.
    age_ms: u64,
}

impl RecentVerdicts {
    /// Follows the ledger until the result is dropped.
    pub(super) fn start(handle: Handle) -> Arc<Self> {
        let record = Mutex::default();
        let recent = Arc::new(Self { handle, record });
        let weak = Arc::downgrade(&recent);
        tokio::spawn(async move {
            while let Some(recent) = weak.upgrade() {
                recent.read().await;
                drop(recent);
                sleep(PERIOD).await;
            }
        });
        recent
    }

    pub(super) fn summary(&self) -> Vec<pb::RecentVerdicts> {
        self.record.lock().summary(Instant::now())
    }

    async fn read(&self) {
        let after = self.record.lock().last_index;
        // A damaged ledger is reported to those who ask for its rows.
        if let Ok(rows) = self.handle.view().newest_ledger_rows(after, ROWS_MAX).await {
            (self.record.lock()).add(&rows, Instant::now(), unix_ms(SystemTime::now()));
        }
    }
}

impl Record {
    fn add(&mut self, rows: &[LedgerRow], now: Instant, now_unix_ms: u64) {
        // Only wall clocks can tell for how long the cluster was down before this process started.
        let is_first_read = self.last_index == 0;
        let mut later_ms: u64 = rows.iter().map(|it| it.batch.window_ms).sum();
        for LedgerRow { index, batch, .. } in rows {
            later_ms -= batch.window_ms;
            (self.last_index, self.windows) = (*index, self.windows + 1);
            let age_ms = match is_first_read {
                true => later_ms.max(now_unix_ms.saturating_sub(batch.at_unix_ms)),
                false => later_ms,
            };
            for verdict in batch.verdicts.iter().filter(|it| !is_ordinary(&it.reason)) {
                self.verdicts.push_back(Dated {
                    verdict: verdict.clone(),
                    window: self.windows,
                    read_at: now,
                    age_ms,
                });
            }
        }
        self.verdicts.retain(|it| it.ago_ms(now) < KEPT_MS);
        let excess = self.verdicts.len().saturating_sub(VERDICTS_MAX);
        self.verdicts.drain(..excess);
    }

    fn summary(&self, now: Instant) -> Vec<pb::RecentVerdicts> {
        let mut groups = BTreeMap::<_, Vec<&Dated>>::new();
        for dated in &self.verdicts {
            let Verdict {
                member,
                points,
                reason,
            } = &dated.verdict;
            let peer = match reason {
                Reason::LinkDown { peer } | Reason::LinkLossy { peer } => Some(*peer),
                _ => None,
            };
            let key = (*member, reason.name(), peer, *points < 0);
            groups.entry(key).or_default().push(dated);
        }
        Vec::from_iter(groups.values().filter_map(|all| self.summarise(all, now)))
    }

    fn summarise(&self, all: &[&Dated], now: Instant) -> Option<pb::RecentVerdicts> {
        let (first, last) = (all.first()?, all.last()?);
        let times = |it: &&Dated| match it.verdict.reason {
            Reason::Restarted { times } => times,
            _ => 1,
        };
        let mut streaks = all.chunk_by(|it, next| next.window - it.window <= STREAK_GAP_MAX);
        let streak = (streaks.next_back()).filter(|_| self.windows - last.window < STREAK_GAP_MAX);
        let streak = streak.unwrap_or_default();
        Some(pb::RecentVerdicts {
            member: last.verdict.member.0,
            reason_json: serde_json::to_string(&last.verdict.reason).ok()?,
            is_penalty: last.verdict.points < 0,
            count: all.iter().map(times).fold(0, u32::saturating_add),
            first_ago_ms: first.ago_ms(now),
            last_ago_ms: last.ago_ms(now),
            streak: streak.len() as u32,
            streak_ms: streak.first().map_or(0, |it| it.ago_ms(now)),
        })
    }
}

impl Dated {
    fn ago_ms(&self, now: Instant) -> u64 {
        (self.age_ms).saturating_add((now - self.read_at).as_millis() as u64)
    }
}

fn is_ordinary(reason: &Reason) -> bool {
    matches!(
        reason,
        Reason::AcknowledgedInTime { .. } | Reason::Led | Reason::NotMeasured
    )
}

#[cfg(test)]
mod tests {
    use raftery_behaviour::{MemberId, Rules, Window};
    use raftery_ledger::{ChainHash, LedgerBatch};

    use super::*;

    const NOW_MS: u64 = 10_000_000;

    /// One window for each character. The member restarts in those with an `x`.
    fn rows(windows: &str, at_unix_ms: u64) -> Vec<LedgerRow> {
        Vec::from_iter(windows.chars().map(|it| {
            let (points, reason) = match it {
                'x' => (-10, Reason::Restarted { times: 1 }),
                _ => (1, Reason::Led),
            };
            let batch = LedgerBatch {
                rules: Rules::HIGHEST,
                term: 1,
                window: Window(1),
                at_unix_ms,
                window_ms: 1_000,
                scoring: None,
                verdicts: vec![Verdict {
                    member: MemberId(1),
                    points,
                    reason,
                }],
                intervals: Vec::new(),
            };
            LedgerRow {
                index: 1,
                chain: ChainHash::default(),
                batch: batch.into(),
            }
        }))
    }

    #[test]
    fn ages_and_streaks_ignore_the_clock_of_the_leader() {
        for leaders_ms in [0, NOW_MS, 2 * NOW_MS] {
            let (mut record, start) = (Record::default(), Instant::now());
            let mut after = |seconds, rows: Vec<LedgerRow>| {
                let now = start + Duration::from_secs(seconds);
                record.add(&rows, now, NOW_MS);
                let it = record.summary(now).pop()?;
                Some((
                    it.count,
                    it.first_ago_ms,
                    it.last_ago_ms,
                    it.streak,
                    it.streak_ms,
                ))
            };
            assert_eq!(after(0, rows("xxx", NOW_MS - KEPT_MS)), None);
            assert_eq!(
                after(10, rows("x......x.x", leaders_ms)),
                Some((3, 9_000, 0, 2, 2_000))
            );
            assert_eq!(
                after(15, rows(".....", leaders_ms)),
                Some((3, 14_000, 5_000, 0, 0))
            );
            assert_eq!(after(610, Vec::new()), None);
        }
    }
}
