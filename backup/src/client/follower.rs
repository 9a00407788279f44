//! Watches all keys, and returns whole revisions without a gap.

mod assembler;
mod watch;

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use raftery_proto::Failure;
use raftery_proto::etcdserverpb as pb;
use tokio::time::Instant;
use tonic::{Code, Status};

use self::assembler::Assembler;
pub(crate) use self::assembler::Cursor;
use self::watch::{Input, Watch};
use super::reads::Seen;
use crate::format::Revision;
use crate::name::now_rounded_up;
use raftery_client::{CALL_TIMEOUT, Session, describe};

/// A revision is in memory until it is stored. A delete of a million keys of 120 bytes fits.
const REVISION_BYTES_MAX: usize = 128 << 20;
/// A watch hangs if it lags and delivers nothing during so many probes. Each further watch gets twice as many.
const SILENT_PROBES_MAX: u32 = 10;
/// A revision can't be passed if so many watches hang before it, which takes ten minutes.
const HANGS_MAX: u32 = 6;
const PROBE_TIMEOUT_MAX: Duration = Duration::from_secs(30);
const RETRY_AFTER: Duration = Duration::from_millis(50);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(1);

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FollowError {
    /// Another attempt may succeed.
    #[error("cannot watch the cluster: {0}")]
    Interrupted(String),
    /// The cluster can never continue these revisions.
    #[error("{0}")]
    Broken(String),
}

/// Follows one cluster, with one watch at a time.
pub(crate) struct Follower {
    session: Rc<Session>,
    cluster_id: u64,
    assembler: Assembler,
    watch: Option<Watch>,
    /// The probes since the watch has delivered something or was current.
    silent_probes: u32,
    /// When the watch has last delivered something, if it has since the last probe.
    delivered_at: Option<Instant>,
    /// No member can repeat the revision at which this follower began.
    skips_repeat: bool,
    setbacks: Setbacks,
}

/// What has gone wrong since the last progress.
#[derive(Default, PartialEq)]
struct Setbacks {
    interruptions: u32,
    failed_probes: u32,
    hangs: u32,
    /// An answer without fragments was too large for the member.
    needs_fragments: bool,
    /// The members for which it was too large with fragments.
    refusing: BTreeSet<u64>,
}

impl Follower {
    pub(crate) fn new(session: Session, cluster_id: u64, last: Cursor) -> Self {
        Self {
            session: Rc::new(session),
            cluster_id,
            assembler: Assembler::new(last, REVISION_BYTES_MAX),
            watch: None,
            silent_probes: 0,
            delivered_at: None,
            skips_repeat: false,
            setbacks: Setbacks::default(),
        }
    }

    /// Sets the size of the largest revision, which must be well below the 4 GiB of a frame.
    pub(crate) fn with_revision_bytes_max(mut self, bytes: usize) -> Self {
        self.assembler.revision_bytes_max = bytes;
        self
    }

    pub(crate) fn last(&self) -> Cursor {
        self.assembler.last
    }

    /// Returns true if the cluster continues the last revision. A digest that [`Follower::new`] got was compared.
    pub(crate) fn is_confirmed(&self) -> bool {
        self.watch.is_some() && !self.assembler.awaits_repeat()
    }

    /// Returns true if, since the last failure, a new revision has arrived or none was missing.
    pub(crate) fn has_progressed(&self) -> bool {
        self.is_confirmed() && self.setbacks == Setbacks::default()
    }

    /// Returns the time to wait after [`FollowError::Interrupted`].
    pub(crate) fn retry_after(&self) -> Duration {
        (RETRY_AFTER * self.setbacks.interruptions).min(RETRY_AFTER_MAX)
    }

    /// Ends the watch, so that the cluster holds nothing for it. The next call opens another one.
    pub(crate) fn pause(&mut self) {
        self.watch = None;
    }

    /// Returns the next revisions, possibly none.
    pub(crate) async fn next(&mut self) -> Result<Vec<Revision>, FollowError> {
        let received = match &mut self.watch {
            None => self.open().await.map(|()| Vec::new()),
            Some(watch) => match watch.next().await {
                Input::Answer(answer) => self.on_answer(answer),
                Input::Probe(probe) => self.on_probe(probe).map(|()| Vec::new()),
            },
        };
        let Ok(revisions) = received else {
            self.watch = None;
            self.setbacks.interruptions += 1;
            return received;
        };
        let has_caught_up = self
            .watch
            .as_ref()
            .is_some_and(|watch| self.has(watch.seen));
        if !revisions.is_empty() {
            self.setbacks = Setbacks::default();
        } else if has_caught_up {
            // The repeated revision may still be on its way, and hold up the probes again.
            self.setbacks = Setbacks {
                failed_probes: self.setbacks.failed_probes,
                ..Setbacks::default()
            };
        }
        Ok(revisions)
    }

    async fn open(&mut self) -> Result<(), FollowError> {
        let last = self.last();
        let start = last.revision + i64::from(self.skips_repeat && last.digest.is_none());
        let limit = (CALL_TIMEOUT * self.setbacks.failed_probes.max(1)).min(PROBE_TIMEOUT_MAX);
        let opened = Watch::open(&self.session, start, self.setbacks.needs_fragments, limit).await;
        let watch = opened.map_err(|status| FollowError::Interrupted(describe(&status)))?;
        let seen = watch.seen;
        if seen.cluster_id != self.cluster_id {
            return Err(FollowError::Broken(format!(
                "the endpoints now lead to another cluster, {:x}",
                seen.cluster_id
            )));
        }
        self.assembler
            .begin(seen.revision, watch.compact_revision)
            .map_err(FollowError::Broken)?;
        self.assembler
            .on_read(seen.revision, seen.time.as_millisecond());
        (self.watch, self.silent_probes, self.delivered_at) = (Some(watch), 0, None);
        Ok(())
    }

    fn on_answer(
        &mut self,
        answer: Result<Option<pb::WatchResponse>, Status>,
    ) -> Result<Vec<Revision>, FollowError> {
        let status = match answer {
            Ok(Some(answer)) if answer.is_compacted() => {
                return Err(FollowError::Broken(
                    self.assembler.compacted(answer.compact_revision),
                ));
            }
            Ok(Some(answer)) if answer.canceled => Status::aborted(answer.cancel_reason),
            Ok(Some(answer)) => {
                self.delivered_at = Some(Instant::now());
                let now = now_rounded_up().as_millisecond();
                return self
                    .assembler
                    .add(&answer.events, answer.fragment, now)
                    .map_err(FollowError::Broken);
            }
            Ok(None) => Status::aborted("the member has closed the watch"),
            Err(status) => status,
        };
        let cause = describe(&status);
        if Failure::of(&status) != Failure::TooLarge {
            self.session.leave_member();
            return Err(FollowError::Interrupted(cause));
        }
        self.on_too_large(&cause).map(|()| Vec::new())
    }

    /// Prepares the next way to get past a revision, or fails if none remains.
    fn on_too_large(&mut self, cause: &str) -> Result<(), FollowError> {
        let watch = self.watch.take().expect("a watch has answered");
        if self.last().digest.is_none() && !self.skips_repeat {
            // A history that has just begun must get past the revision that has ended the previous one.
            self.skips_repeat = true;
        } else if !watch.has_fragments {
            self.setbacks.needs_fragments = true;
        } else if self.setbacks.refusing.insert(watch.member_id) {
            // Another member may be newer, or have more memory.
            self.session.leave_member();
        } else {
            return Err(FollowError::Broken(format!(
                "no member can send the next writes: {cause}"
            )));
        }
        Ok(())
    }

    fn on_probe(&mut self, probe: Result<Seen, Status>) -> Result<(), FollowError> {
        let delivered_at = self.delivered_at.take();
        let seen = match probe {
            Ok(seen) => seen,
            // On a slow link the answer waits behind the events.
            Err(_) if delivered_at.is_some_and(|at| at.elapsed() < CALL_TIMEOUT / 2) => {
                return Ok(());
            }
            Err(status) => {
                // After that code the session has left the member itself.
                if status.code() != Code::Unavailable {
                    self.session.leave_member();
                }
                self.setbacks.failed_probes += 1;
                return Err(FollowError::Interrupted(describe(&status)));
            }
        };
        self.assembler
            .on_read(seen.revision, seen.time.as_millisecond());
        if self.has(seen) {
            self.setbacks.failed_probes = 0;
        }
        self.silent_probes = if delivered_at.is_some() || self.has(seen) {
            0
        } else {
            self.silent_probes + 1
        };
        if self.silent_probes < SILENT_PROBES_MAX << self.setbacks.hangs {
            return Ok(());
        }
        if self.assembler.may_lack_repeat() && seen.revision == self.last().revision {
            return Err(FollowError::Broken(self.assembler.differs()));
        }
        self.session.leave_member();
        self.setbacks.hangs += 1;
        let cause = format!(
            "the watch delivers nothing after revision {}, although the cluster is at revision {}",
            self.last().revision,
            seen.revision
        );
        Err(if self.setbacks.hangs < HANGS_MAX {
            FollowError::Interrupted(cause)
        } else {
            FollowError::Broken(cause)
        })
    }

    /// Returns true if all has arrived that a read has seen.
    fn has(&self, seen: Seen) -> bool {
        self.last().revision >= seen.revision && !self.assembler.awaits_repeat()
    }
}
