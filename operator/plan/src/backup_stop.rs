//! Orders the end of the members and of the backup's pod, and tells whether the backup is complete.
//!
//! ```text
//! Draining   the members run until the backup has the revision at which the stop began
//! Ending     the members end, and the pod receives what clients still write
//! Flushing   the pod stores that
//! Stopped    the pod ends, unless it may still hold writes that it could not store
//! ```

use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

use crate::view::ClusterView;

/// A backup that fails delays a stop by this time.
const DRAIN_TIME_MAX: SignedDuration = SignedDuration::from_secs(30);
/// A pod on a lost machine never ends.
const END_TIME_MAX: SignedDuration = SignedDuration::from_secs(60);
const FLUSH_TIME: SignedDuration = SignedDuration::from_secs(3);

/// What is known about the backup.
#[derive(Clone, Copy, Debug, Default)]
pub struct Backup {
    /// The newest revision that its pod has reported as stored.
    pub revision: Option<i64>,
    /// The pod reports now that this revision restores, and is one of this cluster.
    pub is_current: bool,
    /// The pod answers, and uploads on request.
    pub can_flush: bool,
}

/// The operator's note about a stop. It stays until the cluster starts again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Stop {
    phase: Phase,
    /// When the phase began.
    since: Timestamp,
    /// The highest revision that a member has reported; while draining, the first one.
    pub revision: Option<i64>,
    can_flush: bool,
    doubt: Option<Doubt>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Phase {
    Draining,
    Ending,
    Flushing,
    Stopped,
}

/// Whether the backup of a stopped cluster has all writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It has the last revision that the members have reported.
    Complete,
    /// It lacks that revision.
    Incomplete,
    /// The revisions don't tell.
    Unconfirmed(Doubt),
}

/// Why a comparison of revisions proves nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Doubt {
    /// A member that didn't respond may have later writes.
    NoLeader,
    /// The backup had an error or a fork, or its pod gave no status.
    #[serde(alias = "OldPod")]
    NotCurrent,
    /// The revision rose while the members ended, so nobody may have seen the last one.
    LateWrites,
}

impl Stop {
    /// Returns the next note. There is none until a stop begins, or if its beginning was not seen.
    pub fn next(known: Option<Self>, view: &ClusterView<'_>, backup: Backup) -> Option<Self> {
        let runs = view.pods_requested() > 0;
        let is_read_only = view.spec.paused || view.observed.blocker.is_some();
        if view.spec.replicas > 0 || (runs && is_read_only) || view.volume_kept_by_pod().is_some() {
            return None;
        }
        let reported = view.identities().map(|(_, own)| own.revision).max();
        let mut stop = known.or((runs || view.pods().next().is_some()).then_some(Self {
            phase: Phase::Draining,
            since: view.now,
            revision: reported,
            can_flush: false,
            doubt: None,
        }))?;
        if stop.phase != Phase::Draining && reported.max(backup.revision) > stop.revision {
            stop.revision = stop.revision.max(reported);
            stop.doubt.get_or_insert(Doubt::LateWrites);
        }
        let waited = view.now.duration_since(stop.since);
        let has_leader = view.leader.is_some();
        let is_drained = has_leader && backup.is_current && backup.revision >= stop.revision;
        stop.phase = match stop.phase {
            Phase::Draining if is_drained || !runs || waited >= DRAIN_TIME_MAX => {
                (stop.revision, stop.can_flush) = (stop.revision.max(reported), backup.can_flush);
                stop.doubt = [
                    (!has_leader, Doubt::NoLeader),
                    (!backup.is_current, Doubt::NotCurrent),
                ]
                .into_iter()
                .find_map(|(holds, doubt)| holds.then_some(doubt));
                Phase::Ending
            }
            Phase::Ending if view.pods().next().is_none() || waited >= END_TIME_MAX => {
                Phase::Flushing
            }
            Phase::Flushing if waited >= FLUSH_TIME => Phase::Stopped,
            Phase::Draining | Phase::Ending | Phase::Flushing | Phase::Stopped => {
                return Some(stop);
            }
        };
        stop.since = view.now;
        Some(stop)
    }

    /// Returns whether the members must keep running.
    pub fn keeps_members(&self) -> bool {
        self.phase == Phase::Draining
    }

    /// Returns whether the backup's pod must keep running.
    pub fn keeps_pod(&self, backup: Backup) -> bool {
        match self.phase {
            Phase::Draining => true,
            Phase::Ending | Phase::Flushing => self.can_flush,
            Phase::Stopped => self.can_flush && backup.can_flush && backup.revision < self.revision,
        }
    }

    /// Returns whether the stop has no outcome yet.
    pub fn is_under_way(&self) -> bool {
        self.phase != Phase::Stopped
    }

    /// Judges a backup whose newest revision is `stored`, once the stop is over.
    pub fn outcome(&self, stored: Option<i64>) -> Option<Outcome> {
        (!self.is_under_way()).then_some(match self.doubt {
            _ if stored < self.revision => Outcome::Incomplete,
            Some(doubt) => Outcome::Unconfirmed(doubt),
            None => Outcome::Complete,
        })
    }
}
