//! The cluster version, the trial period after an upgrade, and a peer port that checks less than it could.

use std::time::Duration;

use jiff::{Timestamp, Unit};
use raftery_proto::upgrade::{Trial, Versions};

use super::{Sightings, own_name};
use crate::finding::{Finding, Level};

const DAY_SECONDS: u64 = 86_400;
/// As in the alert `RafteryUpgradeNotFinalized`.
const TRIAL_SECONDS_MAX: u64 = 7 * DAY_SECONDS;

/// Returns when a trial ends if all members keep running, to the second. `None`: only a person ends it.
#[must_use]
pub fn trial_end(trial: &Trial, now: Timestamp) -> Option<Timestamp> {
    let end = now.checked_add(Duration::from_millis(trial.remaining_ms?));
    end.and_then(|end| end.round(Unit::Second)).ok()
}

impl Sightings {
    /// Prefers the leader's view, because the leader decides. Returns `None` for members before 0.12.0.
    pub fn versions(&self) -> Option<&Versions> {
        let view = self.leader().or_else(|| self.views().next())?;
        view.versions.as_ref()
    }

    pub(super) fn trial(&self) -> Option<Finding> {
        let versions = self.versions()?;
        let trial = versions.trial.as_ref()?;
        let now = Timestamp::from_millisecond(self.now_unix_ms.cast_signed()).ok()?;
        let command = self.finalize_command()?;
        let end = match trial_end(trial, now) {
            _ if trial.awaits_member => {
                "The trial cannot end until all members are connected.".to_owned()
            }
            Some(end) => format!("The trial ends at {end}. To end it now, run {command}."),
            None => format!("The trial does not end by itself. To end it, run {command}."),
        };
        let text = format!(
            "The members can still be rolled back to {} or later, and the features of cluster version {} must wait. {end}",
            versions.oldest_release, trial.next_version
        );
        Some(Finding::new(Level::Plain, "An upgrade is on trial", text))
    }

    /// Also reports a rolling upgrade that has stopped halfway, which has no trial yet.
    pub(super) fn forgotten_upgrade(&self) -> Option<Finding> {
        let seconds = self
            .views()
            .filter_map(|it| Some(it.versions.as_ref()?.trial_seconds));
        let days = seconds.max().filter(|it| *it > TRIAL_SECONDS_MAX)? / DAY_SECONDS;
        let text = format!(
            "A member has run a newer release for {days} days, but its new features are still off. When all \
             members run that release, run {}.",
            self.finalize_command()?
        );
        let finding = Finding::new(Level::Warning, "An upgrade is not finalized", text);
        Some(finding.with_runbook("RafteryUpgradeNotFinalized"))
    }

    fn finalize_command(&self) -> Option<String> {
        let view = self.leader().or_else(|| self.views().next())?;
        Some(self.invocation.finalize_command(self.address(view.id)?))
    }

    /// This is no problem for `status --exit-code`, because service meshes and NAT need the setting.
    pub(super) fn unverified_peer_names(&self) -> Option<Finding> {
        let views = self.members_that_respond().into_iter();
        let names = Vec::from_iter(views.filter(|it| it.skips_peer_names).map(own_name));
        let setting = match self.supervision.has_operator {
            true => "spec.tls.verifyPeerAddresses",
            false => {
                "--peer-skip-client-san-verification, also as an environment variable or a key of the \
                 configuration file, and with the prefix experimental-"
            }
        };
        let text = format!(
            "Whoever has a peer certificate can connect to {} as a member, from any address. Unless that is \
             intended, remove {setting}.",
            names.join(", ")
        );
        let title = "Warning: the names of peers are not verified";
        (!names.is_empty()).then(|| Finding::new(Level::Plain, title, text))
    }
}
