//! The trial period after an upgrade, during which the cluster version stays and the upgrade can be rolled back.
//!
//! Each member counts its own running time with a build, and withholds its consent to a higher cluster version until
//! that time reaches its own setting. Nothing of this is in the log, because a new kind of entry would itself need the
//! higher version. No wall clock is read, so a clock that jumps cannot end a trial.

use std::time::Duration;

use raftery_raft::{MemberId, Membership};

use crate::cluster_version::ClusterVersion;
use crate::leader_work::highest_common_version;
use crate::members::Members;

/// The trial period if none is set.
const TRIAL_DEFAULT: Duration = Duration::from_hours(24);
/// The highest version that the first log of a new cluster can contain.
const HIGHEST_AT_BOOTSTRAP: ClusterVersion = ClusterVersion::USERS;
const SAVE_PERIOD_MIN: Duration = Duration::from_millis(250);
const SAVE_PERIOD_MAX: Duration = Duration::from_mins(1);

/// How long a member has run builds with the same highest cluster version. It is stored in the data directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TrialClock {
    highest: ClusterVersion,
    /// The number of the member's start that wrote this value.
    boot: u64,
    has_run: Duration,
    /// The member has never run another build.
    is_new: bool,
}

impl TrialClock {
    /// Returns the clock for the start that follows `boots_before` earlier ones. `stored` is the text of
    /// [`Self::encode`]. It no longer counts if another build has started since, as after a rollback.
    #[must_use]
    pub fn resume(stored: Option<&str>, highest: ClusterVersion, boots_before: u64) -> Self {
        let boot = boots_before + 1;
        // The clock is stored before a start is counted, so a crash can leave it one start ahead.
        let stored = stored.and_then(Self::decode);
        match stored.filter(|it| it.highest == highest && (boots_before..=boot).contains(&it.boot))
        {
            Some(stored) => Self { boot, ..stored },
            None => Self {
                highest,
                boot,
                has_run: Duration::ZERO,
                is_new: boots_before == 0,
            },
        }
    }

    /// Returns the clock after the member has run for this much longer.
    #[must_use]
    pub fn after(self, uptime: Duration) -> Self {
        let has_run = self.has_run.saturating_add(uptime);
        Self { has_run, ..self }
    }

    /// Returns the running time.
    #[must_use]
    pub fn has_run(self) -> Duration {
        self.has_run
    }

    /// Returns the time until the clock is stored again. It is short at first, so that a member makes progress
    /// even if it restarts often.
    #[must_use]
    pub fn save_period(uptime: Duration) -> Duration {
        uptime.clamp(SAVE_PERIOD_MIN, SAVE_PERIOD_MAX)
    }

    /// Returns the member's consent. `period` is its setting, and [`Duration::MAX`] stands for a trial without end.
    #[must_use]
    pub fn consent(self, period: Option<Duration>) -> VersionConsent {
        let remaining = match period.unwrap_or(TRIAL_DEFAULT) {
            Duration::MAX => None,
            period => Some(period.saturating_sub(self.has_run)),
        };
        VersionConsent {
            highest: self.highest,
            // No release below this version can be rolled back to.
            without_trial: ClusterVersion::OLDEST_PEER,
            remaining,
            is_new: self.is_new,
        }
    }

    /// Returns the text that is stored.
    #[must_use]
    pub fn encode(self) -> String {
        let millis = self.has_run.as_millis();
        format!("{} {} {millis} {}\n", self.highest, self.boot, self.is_new)
    }

    fn decode(text: &str) -> Option<Self> {
        let mut words = text.split_whitespace();
        Some(Self {
            highest: ClusterVersion(words.next()?.parse().ok()?),
            boot: words.next()?.parse().ok()?,
            has_run: Duration::from_millis(words.next()?.parse().ok()?),
            is_new: words.next()?.parse().ok()?,
        })
    }
}

/// The cluster versions that a member supports, and when it consents to them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct VersionConsent {
    /// The highest version that it supports.
    pub highest: ClusterVersion,
    /// It consents to the versions up to this one at once.
    pub without_trial: ClusterVersion,
    /// The running time after which it consents to all. `None`: never.
    pub remaining: Option<Duration>,
    /// It has never run another build, so a cluster that it bootstraps needs no trial.
    pub is_new: bool,
}

impl VersionConsent {
    /// Returns the consent of a member whose build knows no trial.
    #[must_use]
    pub fn at_once(highest: ClusterVersion) -> Self {
        Self {
            highest,
            without_trial: highest,
            remaining: Some(Duration::ZERO),
            is_new: false,
        }
    }

    /// Returns the consent after the member has run for this much longer.
    #[must_use]
    pub fn after(self, time: Duration) -> Self {
        let remaining = self.remaining.map(|it| it.saturating_sub(time));
        Self { remaining, ..self }
    }

    /// Returns the highest version to which the member consents in a cluster that has the version `current`.
    fn limit(self, current: ClusterVersion) -> ClusterVersion {
        let is_bootstrap = self.is_new && current <= HIGHEST_AT_BOOTSTRAP;
        match is_bootstrap || self.remaining == Some(Duration::ZERO) {
            true => self.highest,
            false => self.highest.min(self.without_trial),
        }
    }
}

/// What the consent of all members means for the cluster version.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct VersionPlan {
    /// The higher version that the leader proposes now.
    pub raise_to: Option<ClusterVersion>,
    /// Present while the version is held below what all connected members support.
    pub trial: Option<Trial>,
}

/// An open trial.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Trial {
    /// The versions above this one are withheld.
    pub held_at: ClusterVersion,
    /// The version after the trial.
    pub next: ClusterVersion,
    /// The running time that the slowest member still needs. `None`: only a person ends the trial.
    pub remaining: Option<Duration>,
    /// A member is not connected, so the trial cannot end at present.
    pub awaits_member: bool,
}

impl VersionPlan {
    /// `consent_of` returns the consent of this member, `me`, and of each connected peer.
    #[must_use]
    pub fn new(
        current: ClusterVersion,
        me: MemberId,
        membership: &Membership,
        records: &Members,
        consent_of: impl Fn(MemberId) -> Option<VersionConsent>,
    ) -> Self {
        let known = Vec::from_iter(membership.members().chain([me]).filter_map(&consent_of));
        let next = known.iter().map(|it| it.highest).min().unwrap_or(current);
        let limits = known.iter().map(|it| it.limit(current));
        let held_at = limits.min().unwrap_or(current).max(current);
        let of_peer = |id| Some(consent_of(id)?.highest);
        let awaits_member =
            highest_common_version(me, next, membership, records, of_peer).is_none();
        let mut holders = known.iter().filter(|it| it.limit(current) < next);
        let is_held = held_at < next || (awaits_member && current < next);
        Self {
            raise_to: (current < held_at && !awaits_member).then_some(held_at),
            trial: is_held.then(|| Trial {
                held_at,
                next,
                remaining: holders
                    .try_fold(Duration::ZERO, |most, it| Some(most.max(it.remaining?))),
                awaits_member,
            }),
        }
    }
}

#[cfg(test)]
mod trial_test;
