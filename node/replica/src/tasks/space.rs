//! Frees compacted revisions and rewrites segments, step by step, between two syncs of the store.

use std::thread;
use std::time::{Duration, Instant};

use raftery_raft::MemberId;
use raftery_state::{SpaceWork, StateError, unless_damaged};
use raftery_store::{Rewrite, RewriteNeeds, StoreOptions};

use super::pace::{Facts, Pace, Pacer, SYNC_PERIOD};
use crate::clock;
use crate::data::state_lock::{State, StateLock};
use crate::shared_status::SharedStatus;

/// With an excess of none, one and two segments, only those with less live data are rewritten. The rest of the others
/// may yet die without being copied.
const PATIENT_LIVE_PERCENT: [u64; 3] = [20, 25, 35];
/// A paced rewrite leaves the disk to the log for a moment after each such part.
const REWRITE_PART_BYTES: u64 = 1 << 20;
const REWRITE_PAUSE: Duration = Duration::from_millis(20);

pub(crate) struct Reclaimer {
    me: MemberId,
    pacer: Pacer,
}

impl Reclaimer {
    pub(crate) fn new(me: MemberId, segment_bytes: u64) -> Self {
        Self {
            me,
            pacer: Pacer::new(segment_bytes),
        }
    }

    /// Works until the next sync is due. Returns true if nothing is left to do until then. The store remembers an
    /// unfinished rewrite.
    pub(super) fn free_space(
        &mut self,
        state: &StateLock,
        shared: &SharedStatus,
        period: Duration,
    ) -> Result<bool, StateError> {
        let mut pace = self.pace(state, shared);
        if pace == Pace::OthersTurn {
            return Ok(true);
        }
        let (began, mut rewrite) = (Instant::now(), None);
        let period = if pace == Pace::Full {
            SYNC_PERIOD
        } else {
            period
        };
        // Don't stop while a rewrite syncs: applied entries wait in memory until it has finished.
        let is_syncing =
            |rewrite: &Option<Rewrite<_>>| rewrite.as_ref().is_some_and(Rewrite::is_syncing);
        while began.elapsed() < period || is_syncing(&rewrite) {
            let Some(running) = &mut rewrite else {
                let mut state = state.write();
                let since = Instant::now();
                match next_work(&mut state, shared) {
                    SpaceWork::Swept => {}
                    SpaceWork::Rewrite(next) => rewrite = Some(next),
                    SpaceWork::Done => return Ok(true),
                }
                drop(state);
                pause_after(since.elapsed());
                continue;
            };
            // The sweep waits for this rewrite, and new entries for the sweep.
            if shared.memory.awaits_sweep() {
                pace = Pace::Full;
            }
            if pace != Pace::Full && running.sync_copy_after(REWRITE_PART_BYTES)? {
                thread::sleep(REWRITE_PAUSE);
            }
            let step_began = Instant::now();
            let held = match unless_damaged(running.step())? {
                None => {
                    rewrite = None;
                    continue;
                }
                Some(RewriteNeeds::CheckLiveness) => {
                    let state = state.read_between_entries();
                    let since = Instant::now();
                    state.store.check_liveness(running);
                    since.elapsed()
                }
                Some(RewriteNeeds::ApplyRewrite) => {
                    let mut state = state.write();
                    let since = Instant::now();
                    state.store.apply_rewrite(running)?;
                    since.elapsed()
                }
            };
            if !running.is_syncing() {
                // A step takes longer if requests leave less of the CPU or of the disk.
                pause_after(if pace == Pace::OwnTurn {
                    step_began.elapsed()
                } else {
                    held
                });
            }
        }
        Ok(false)
    }

    fn pace(&mut self, state: &StateLock, shared: &SharedStatus) -> Pace {
        let state = state.read();
        let store = &state.store;
        let is_counting = store.prefix_counters().iter().any(|it| it.is_counting());
        self.pacer.decide(Facts {
            now: Instant::now(),
            wall_clock_ms: clock::wall_clock_ms(),
            rank: state.cluster.members.range(..self.me).count() as u64,
            revision: store.revision(),
            file_bytes: store.disk_bytes(),
            free_bytes: store.free_bytes().unwrap_or(u64::MAX),
            excess_segments: store.excess_segments(),
            is_full: shared.is_full(),
            is_urgent: shared.memory.is_short() || store.damage().is_repairing || is_counting,
        })
    }
}

fn next_work(state: &mut State, shared: &SharedStatus) -> SpaceWork<raftery_fs::RealFs> {
    if !shared.has_watched_until(state.store.compact_revision()) {
        // The watch task is about to read the newest events, some of which were compacted at once.
        return SpaceWork::Done;
    }
    let patient = PATIENT_LIVE_PERCENT.get(state.store.excess_segments() as usize);
    let patient = patient.filter(|_| !shared.is_full());
    let percent = patient.map_or(StoreOptions::default().live_percent_min, |it| *it);
    state.store.set_live_percent_min(percent);
    shared.memory.defragment_if_due(state);
    let work = state.next_space_work(shared.is_full());
    shared.memory.publish(state);
    work
}

/// Sleeps for twice the time of a step. After a step under the lock, that lets other threads take it. The lock isn't
/// fair: without the pause, this thread would take it again before a waiting thread wakes up, and no entry would be
/// applied for seconds.
fn pause_after(step: Duration) {
    thread::sleep((step * 2).min(SYNC_PERIOD));
}
