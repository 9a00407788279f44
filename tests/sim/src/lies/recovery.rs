//! After all faults have ended, every wait must end, unless the members need a person.

use std::time::Duration;

use raftery_driver::Input;
use raftery_raft::{Instant, MemberId, Membership};

use super::history::History;
use super::member::Process;
use super::properties::require;
use super::{Checked, Cluster, Occurrence, id, number};

pub(super) const WAITS_END: &str = "every wait ends";
const VOTES_RETURN: &str = "every member that is not quarantined votes again";

/// The members must agree within this time after all faults have ended.
pub(super) const RECOVERY_MAX: Duration = Duration::from_secs(20);
/// If no majority can elect a leader, they are watched for this time. It includes their wait for each other.
const STANDSTILL_TIME: Duration = Duration::from_secs(3);

impl Cluster<'_> {
    /// Ends all faults. Returns true if the members agree again, and false if they need a person for that.
    pub(super) fn recover(&mut self) -> Checked<bool> {
        self.end_faults()?;
        let mut since = self.now;
        let mut agree = true;
        while agree && !self.run_until(STANDSTILL_TIME, |it| it.has_recovered(since))? {
            if self.accept_loss_if_asked()? {
                since = self.now;
                continue;
            }
            agree = self.must_recover();
            require(
                !agree || self.now.since(since) < RECOVERY_MAX,
                WAITS_END,
                || format!("long after all faults have ended, {}", self.describe()),
            )?;
        }
        let (began, history) = self.promises.newest_response;
        if began > since && !self.promises.replaced.is_empty() {
            self.check_losses_are_reported(history)?;
        }
        if !agree {
            return Ok(false);
        }
        let has_ended = |it: &Self| it.all_vote() || it.awaits_person() || it.lacks_a_voter();
        let has_ended = self.run_until(RECOVERY_MAX, has_ended)?;
        require(has_ended, VOTES_RETURN, || {
            format!("long after the cluster has recovered, {}", self.describe())
        })?;
        // A removed member that knows no peer may run a cluster of its own. A person must stop it before the next change.
        Ok(!self.awaits_person() && !self.have_two_histories())
    }

    pub(super) fn end_faults(&mut self) -> Checked {
        self.end_partitions();
        for at in self.everybody() {
            let process = self.members[at].process.as_ref();
            if process.is_some_and(|it| it.is_disk_hanging || it.is_exiting) {
                self.crash(at);
            }
            self.start(at)?;
        }
        Ok(())
    }

    /// Runs the command that copies print while they wait for a member that will not return, or has another history.
    fn accept_loss_if_asked(&mut self) -> Checked<bool> {
        let is_waiting = |at: &usize| {
            let status = self.members[*at]
                .live()
                .map(|it| it.node.driver.volume_status());
            status.is_some_and(|it| it.is_waiting_copy) && self.waits_in_vain(*at)
        };
        let waiting = Vec::from_iter(self.running().into_iter().filter(is_waiting));
        for at in &waiting {
            self.print(format_args!(
                "the administrator accepts the loss on {}",
                id(*at)
            ));
            self.tally.count(Occurrence::LossAccepted);
            self.members[*at].volume.is_copy = false;
            (self.promises.must_keep, self.promises.must_stay_whole) = (None, false);
            self.promises.has_rollback_in_place = true;
            self.input(*at, Input::AcceptLoss)?;
        }
        Ok(!waiting.is_empty())
    }

    /// Returns true if a restored member asks a peer that is gone, or that has another history.
    fn waits_in_vain(&self, at: usize) -> bool {
        let member = &self.members[at];
        let question = member.live().and_then(Process::question);
        let mut awaited = question.into_iter().flat_map(|it| &it.members);
        awaited.any(|id| {
            let other = &self.members[number(*id)];
            other.live().is_none()
                || (self.histories).differ(member.volume.committed, other.volume.committed)
        })
    }

    /// Returns true if the members must recover without a person.
    fn must_recover(&self) -> bool {
        if self.promises.must_stay_whole {
            return true;
        }
        let is_nowhere = |history: &History| {
            (self.members.iter()).all(|it| !self.histories.contains(it.volume.committed, *history))
        };
        // The member that has proven such a loss may have been quarantined since.
        let is_blocked_by_loss =
            self.promises.has_quarantined && self.promises.replaced.iter().any(is_nowhere);
        if self.awaits_person() || is_blocked_by_loss {
            return false;
        }
        let is_excused = self.is_loss_reported()
            || self.have_two_histories()
            || (self.participants().into_iter()).any(|(at, history, process)| {
                let own = self.histories.membership(history);
                // A copy from before its first entry knows nobody to ask.
                let is_blank_copy = own.voters.is_empty() && process.question().is_some();
                self.waits_in_vain(at) || !self.all_run(own) || is_blank_copy
            })
            || self.is_newest_on_learner();
        // After a fork, the statements that peers return may stem from either history.
        let has_forked = self.promises.has_forked;
        !(is_excused || has_forked)
            || self.can_elect(false)
            || (!has_forked && self.can_elect(true))
    }

    /// Returns true if no member that takes itself for a voter has the newest committed entry.
    fn is_newest_on_learner(&self) -> bool {
        let newest = self.participants().into_iter().map(|(at, history, _)| {
            let is_voter = self.histories.membership(history).is_voter(id(at));
            (self.histories.end(history), is_voter)
        });
        newest.max().is_none_or(|(_, is_voter)| !is_voter)
    }

    /// Returns true if a member names a loss that needs a forced recovery.
    fn awaits_person(&self) -> bool {
        let is_lost = |history: History| {
            let voters = self.newest_membership().voters.into_iter().map(number);
            let mut voters = voters.filter(|at| self.members[*at].live().is_some());
            self.promises.has_forked
                || !voters
                    .any(|at| (self.histories).contains(self.members[at].volume.committed, history))
        };
        let is_loss_real = || self.promises.replaced.iter().copied().any(is_lost);
        self.members.iter().any(|member| {
            member.live().is_some_and(|it| {
                it.reports_loss() && it.node.driver.divergence().is_none() && is_loss_real()
            })
        })
    }

    /// Returns true if a voter is gone, or exits because it was removed in a history that the others have lost.
    fn lacks_a_voter(&self) -> bool {
        !self.all_run(&self.newest_membership())
    }

    /// A sole voter depends on its learners, because only they can tell whether the cluster has grown since its copy.
    fn all_run(&self, membership: &Membership) -> bool {
        let is_needed = |id: &MemberId| membership.is_voter(*id) || membership.voters.len() == 1;
        (membership.members().filter(is_needed)).all(|id| self.members[number(id)].live().is_some())
    }

    /// Returns true if a member's log contradicts the committed entries of another one.
    fn have_two_histories(&self) -> bool {
        let members = self.participants();
        members.iter().any(|(_, history, holder)| {
            let end = self.histories.end(*history);
            members.iter().any(|(_, other, process)| {
                let log = process.node.driver.raft();
                self.histories.differ(*history, *other)
                    || (log.last_id() > end
                        && !self.histories.contains(*other, *history)
                        && (log.term_at(end.index) != Some(end.term)
                            || process.has_rival_of(holder)))
            })
        })
    }

    /// Returns the running members that aren't quarantined, with their committed entries.
    fn participants(&self) -> Vec<(usize, History, &Process)> {
        let members = self.members.iter().enumerate().filter_map(|(at, member)| {
            let process = member.live().filter(|it| !it.is_quarantined)?;
            Some((at, member.volume.committed, process))
        });
        members.collect()
    }

    /// Returns the membership of the participant with the newest committed entry.
    pub(super) fn newest_membership(&self) -> Membership {
        let histories = self.participants().into_iter().map(|it| it.1);
        let newest = histories.max_by_key(|it| self.histories.end(*it));
        (self.histories.membership(newest.unwrap_or_default())).clone()
    }

    /// Returns true if a request that began after `since` has a response, and every participant that is a member in
    /// its history has that history.
    fn has_recovered(&self, since: Instant) -> bool {
        let (began, history) = self.promises.newest_response;
        began > since
            && self.participants().iter().all(|(at, own, _)| {
                !self.histories.membership(history).contains(id(*at))
                    || self.histories.contains(*own, history)
                    || (self.is_loss_reported() && self.shuns_leader(*own))
            })
    }

    /// Returns true if this history has removed the leader, whose messages therefore do not count in it.
    fn shuns_leader(&self, history: History) -> bool {
        let removed = &self.histories.membership(history).removed;
        self.leader().is_some_and(|at| removed.contains(&id(at)))
    }

    fn all_vote(&self) -> bool {
        let membership = self.histories.membership(self.promises.newest_response.1);
        self.participants().iter().all(|(at, _, process)| {
            !membership.is_voter(id(*at)) || !process.node.driver.raft().is_rolled_back()
        })
    }

    /// Returns true if the members need no person to elect a leader: one of them has all committed entries of a
    /// majority of its voters, and no member without a vote has more. A voter doesn't count if its uncommitted entries
    /// look newer than the candidate's committed ones, and contradict them. Nor does one that is also behind a voter
    /// with another, later history: it supports only the newest copy. With `readmits`, members without a vote count if
    /// all voters run, and can follow the one with the newest log.
    fn can_elect(&self, readmits: bool) -> bool {
        let members = self.participants();
        members.iter().any(|(at, history, candidate)| {
            let membership = self.histories.membership(*history);
            let (voters, others): (Vec<_>, Vec<_>) = (members.iter()).partition(|(at, _, it)| {
                membership.is_voter(id(*at)) && (readmits || !it.has_lost_vote)
            });
            let (end, last) = (
                self.histories.end(*history),
                candidate.node.driver.raft().last_id(),
            );
            let supporters = voters.iter().filter(|(_, other, voter)| {
                let log = voter.node.driver.raft();
                let agrees = other == history
                    || (log.term_at(end.index) == Some(end.term) && !voter.has_rival_of(candidate));
                // A restored member takes no word of a stranger that has brought no proof.
                let heeds = (voter.question()).is_none_or(|it| it.members.contains(&id(*at)))
                    || std::ptr::eq(*voter, *candidate);
                let awaits_longer_log = voter.question().is_some()
                    && (voters.iter()).any(|(_, _, it)| it.node.driver.raft().last_id() > last);
                let is_drawn_away = voters.iter().any(|(_, rival, _)| {
                    self.histories.differ(*rival, *history)
                        && self.histories.contains(*rival, *other)
                        && self.histories.end(*rival) > last
                });
                self.histories.contains(*history, *other)
                    && ((agrees && !readmits) || log.last_id() <= last)
                    && !is_drawn_away
                    && heeds
                    && !awaits_longer_log
            });
            let supporters = Vec::from_iter(supporters.map(|it| it.0));
            // A promotion that is only in the candidate's log may have been committed, and so may later writes.
            let possible = candidate.node.driver.raft().possible_voters();
            let all_run = self.all_run(membership)
                && (possible.into_iter()).all(|id| self.members[number(id)].live().is_some());
            supporters.contains(at)
                && membership.has_quorum(|id| supporters.contains(&number(id)))
                && (!readmits || (all_run && supporters.len() == voters.len()))
                && (others.iter()).all(|(_, other, _)| self.histories.contains(*history, *other))
        })
    }

    pub(super) fn describe(&self) -> String {
        let members = self
            .participants()
            .into_iter()
            .map(|(at, history, process)| {
                let raft = process.node.driver.raft();
                let vote = if raft.is_rolled_back() { "no" } else { "its" };
                let voters = Vec::from_iter(raft.membership().voters.iter().map(|id| id.0));
                let end = self.histories.end(history);
                format!(
                    "{} has {vote} vote, commit {end} and voters {voters:?}",
                    id(at)
                )
            });
        Vec::from_iter(members).join("; ")
    }
}
