//! A person ends a wait with the forced recovery that `raftery status` prints whenever no leader has a majority.

use std::time::Duration;

use raftery_raft::LogId;

use super::member::{MEMBERS_MAX, Process, Record};
use super::properties::{Promises, require};
use super::recovery::{RECOVERY_MAX, WAITS_END};
use super::{Checked, Cluster, Occurrence, disk_violation, id};

/// A cluster counts as serving if it responds to a request within this time.
const RESPONSE_MAX: Duration = Duration::from_secs(2);

impl Cluster<'_> {
    /// Unless the cluster serves, the best survivor continues alone. It must keep its writes, and take a new member.
    pub(super) fn force_recovery(&mut self) -> Checked {
        if self.responds_within(RESPONSE_MAX)? {
            return Ok(());
        }
        let state = self.describe();
        let Some(at) = self.best_survivor() else {
            // All that is left are copies from before their members had joined. Only a backup has the data then.
            return Ok(());
        };
        let kept = self.histories.last_acknowledged(self.held_by(at));
        self.print(format_args!(
            "the administrator forces {} to continue",
            id(at)
        ));
        for other in self.everybody() {
            self.crash(other);
            self.members[other].is_gone = other != at;
        }
        let volume = &mut self.members[at].volume;
        let continues = volume.disk.continue_alone().map_err(disk_violation)?;
        require(continues, WAITS_END, || {
            format!("{} refuses to continue: {state}", id(at))
        })?;
        // These files count only in their own lineage.
        (volume.quarantine, volume.record, volume.is_copy) = (None, Record::default(), false);
        self.promises = Promises::after_forced_recovery(kept);
        self.histories.begin_lineage();
        self.start(at)?;
        if self.members.len() < MEMBERS_MAX {
            self.add_voter()?;
        }
        let serves = self.responds_within(RECOVERY_MAX)?;
        require(serves, WAITS_END, || {
            format!("after a forced recovery, {}", self.describe())
        })?;
        self.tally.count(Occurrence::ForcedRecovery);
        Ok(())
    }

    fn responds_within(&mut self, limit: Duration) -> Checked<bool> {
        let since = self.now;
        self.run_until(limit, |it| it.promises.newest_response.0 > since)
    }

    /// Returns the member that `raftery status` names: the one with the newest log among the voters and the holders of
    /// missing writes, or else among the learners.
    fn best_survivor(&self) -> Option<usize> {
        let missing =
            (self.members.iter()).filter_map(|it| it.live()?.node.driver.volume_status().missing);
        let holders = Vec::from_iter(missing.map(|it| it.holder));
        let rank = |at: usize, process: &Process| -> Option<(bool, bool, LogId)> {
            let (driver, raft) = (&process.node.driver, process.node.driver.raft());
            let membership = raft.membership();
            let is_preferred = membership.is_voter(id(at)) || holders.contains(&id(at));
            (membership.contains(id(at)))
                .then(|| (driver.divergence().is_none(), is_preferred, raft.last_id()))
        };
        let ranked = |at: usize| Some((rank(at, self.members[at].live()?)?, at));
        Some(self.running().into_iter().filter_map(ranked).max()?.1)
    }
}
