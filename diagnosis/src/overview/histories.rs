//! Diagnoses members that do not vote because of their data: quarantined and rolled-back ones.

use raftery_proto::insight::MemberResponse;

use super::{Sightings, own_name};
use crate::finding::{Finding, Level};

const QUARANTINE_RUNBOOK: &str = "RafteryMemberQuarantined";
pub(super) const ROLLBACK_RUNBOOK: &str = "RafteryMemberCannotVote";

pub(super) fn is_quarantined(view: &MemberResponse) -> bool {
    !view.quarantined.is_empty()
}

pub(super) fn may_vote(view: &MemberResponse) -> bool {
    !is_quarantined(view) && !view.is_rolled_back
}

impl Sightings {
    /// Returns the state of a member that doesn't vote because of its data.
    pub(super) fn state_of_history(&self, own: &MemberResponse) -> Option<Finding> {
        if is_quarantined(own) {
            return Some(
                Finding::new(Level::Bad, "Quarantined", "").with_runbook(QUARANTINE_RUNBOOK),
            );
        }
        let remedy = match (self.confirmed(), self.supervision.has_operator) {
            (None, _) => "",
            (Some(_), true) => " The operator may replace it before that.",
            (Some(_), false) => " If one of them is lost, remove that member.",
        };
        own.is_rolled_back.then(|| {
            let text = format!(
                "Its disk was restored from an older copy. It votes again once it has caught up, and all other voters \
                 have responded to it.{remedy}"
            );
            Finding::new(Level::Warning, "Rolled back", text).with_runbook(ROLLBACK_RUNBOOK)
        })
    }

    pub(super) fn quarantines(&self) -> impl Iterator<Item = Finding> {
        let members = self.members_that_respond().into_iter();
        members.filter(|view| is_quarantined(view)).map(|view| {
            let text = format!(
                "Its history has diverged from the cluster's: {}. It serves no keys and does not vote, but may hold the \
                 only copy of acknowledged writes. {}",
                view.quarantined,
                self.advice_on_quarantine(view)
            );
            let title = format!("{}: quarantined", own_name(view));
            Finding::new(Level::Bad, title, text).with_runbook(QUARANTINE_RUNBOOK)
        })
    }
}
