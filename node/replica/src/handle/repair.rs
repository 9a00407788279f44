//! Warns while this member's log waits for a repair and no leader appears. If all voters are in that state, none of
//! them may campaign.

use raftery_config::Remedy;

use super::Handle;
use crate::running::RunningMember;

const TITLE: &str = "no leader repairs the write-ahead log";

impl Handle {
    /// Raises or withdraws the notice.
    pub(super) fn report_repair(&self, running: &RunningMember) {
        let is_repairing = running.raft_status().repairing;
        let is_leaderless = *running.is_leaderless.borrow();
        if is_repairing && is_leaderless {
            let (revision, remedies) = (running.shared.revision(), self.repair_remedies(running));
            let text = format!(
                "This member has lost entries of its log, and cannot lead until a leader has sent them again. If all \
                 voters are running and show this warning, they wait forever. In that case, force a recovery on only \
                 one of them, preferably the one with the highest revision. This member keeps at least revision \
                 {revision}, and then logs whether it drops later writes. {remedies}"
            );
            self.view().raise_notice(TITLE, text);
        } else {
            self.view().withdraw_notice(TITLE);
        }
    }

    fn repair_remedies(&self, running: &RunningMember) -> String {
        if self.is_managed() {
            return "The command `kubectl raftery recover` does that.".to_owned();
        }
        let mut others = running.shared.members().borrow().clone();
        others.retain(|id, it| *id != running.me.id && !it.name.is_empty());
        let force = Remedy::to("continue alone if all voters show this warning")
            .stop([self.name()])
            .force_new_cluster(self.name(), &self.config().data_dir);
        if others.is_empty() {
            return force.to_string();
        }
        let start = Remedy::to("repair the log if other members are stopped")
            .start(others.values().map(|it| &it.name));
        format!("{start} {force}")
    }
}
