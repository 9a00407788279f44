//! Reads the summary of the last ten minutes of the ledger.

use raftery_behaviour::Reason;
use raftery_proto::insight::RecentVerdicts;

use super::Sightings;
use super::histories::is_quarantined;

/// A busy machine causes single verdicts. A fault causes at least so many in a row.
const STREAK_MIN: u32 = 3;

impl Sightings {
    /// Returns the recent verdicts on a member, each kind with its last reason.
    pub(super) fn recent(&self, id: u64) -> impl Iterator<Item = (Reason, &RecentVerdicts)> {
        // A member dates each verdict when it applies it, so the one that has run longest knows the ages best.
        let views = self.views().filter(|it| !is_quarantined(it));
        let witness = views.max_by_key(|it| {
            let uptime = it.process.map(|it| it.uptime_seconds);
            (!it.recent_verdicts.is_empty(), it.has_quorum, uptime)
        });
        let all = witness.into_iter().flat_map(|it| &it.recent_verdicts);
        // A later release may have reasons that this one cannot read.
        (all.filter(move |it| it.member == id))
            .filter_map(|it| Some((serde_json::from_str(&it.reason_json).ok()?, it)))
    }

    /// Returns the verdicts that a member keeps getting. Without a leader, nobody is judged.
    pub(super) fn lasting(&self, id: u64) -> impl Iterator<Item = (Reason, &RecentVerdicts)> {
        let is_judged = self.confirmed().is_some();
        self.recent(id).filter(move |(reason, seen)| {
            // The leader names a loss only after it has seen several.
            let is_loss = matches!(reason, Reason::PacketLoss { .. } | Reason::LinkLossy { .. });
            is_judged && seen.streak >= if is_loss { 1 } else { STREAK_MIN }
        })
    }

    /// Returns for how long a member has kept getting a verdict with this reason.
    pub(super) fn lasting_ms(&self, id: u64, reason: &str) -> Option<u64> {
        let found = self.lasting(id).filter(|(it, _)| it.name() == reason);
        found.map(|(_, it)| it.streak_ms).max()
    }
}
