//! Changes of the membership, and transfers of leadership.

mod additions;

use std::time::Duration;

use raftery_proto::peer as proto;
use raftery_raft::{
    ConfChange, ConfChangeError, LogIndex, MemberChange, MemberId, RoleKind, Status,
};
use raftery_state::command::{Command, Outcome};
use raftery_state::{CommandError, MemberRecord, MembershipError, is_peer_url, peer_url_in_use};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout, timeout_at};
use tracing::{debug, info, warn};

use self::additions::check_addition;
use super::MemberChanges;
use super::forward::forward;
use crate::clock;
use crate::data::boots;
use crate::error::RequestError;
use crate::requests::DriverInput;
use crate::running::RunningMember;
use crate::tasks::driver::Input;
use crate::transport::membership_codec;

/// How long a stopping leader tries to hand over leadership.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(3);

/// How long to wait before a membership change is tried again, because another one or an election is in progress.
const BUSY_RETRY_AFTER: Duration = Duration::from_millis(20);

/// A membership change that a client or the operator requests.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MembershipChange {
    /// Adds a member that receives the log but doesn't vote.
    AddLearner {
        /// The ID of the new member.
        id: MemberId,
        /// The record of the new member.
        record: MemberRecord,
    },
    /// Makes a caught-up learner a voter.
    Promote {
        /// The learner that becomes a voter.
        id: MemberId,
    },
    /// Removes a member for ever.
    Remove {
        /// The member that is removed.
        id: MemberId,
    },
    /// Makes a caught-up learner a voter and removes a voter for ever, in one step.
    Swap {
        /// The learner that becomes a voter.
        promote: MemberId,
        /// The voter that is removed.
        remove: MemberId,
    },
}

impl MemberChanges<'_> {
    /// Changes the membership, through the leader if another member leads, and waits until the change is
    /// applied here. Returns the index of the new configuration.
    ///
    /// # Errors
    /// See [`MembershipError`]. `NoLeader` if no leader has taken the change within the request timeout.
    pub async fn change_membership(&self, change: MembershipChange) -> Result<u64, RequestError> {
        let running = self.running_and_serving()?;
        let deadline = Instant::now() + running.request_timeout;
        loop {
            match self.change_through_leader(running, change.clone()).await {
                // The change isn't in any log, so it waits for the next leader like a write.
                Err(RequestError::NoLeader | RequestError::NotLeader { .. }) => {
                    if Instant::now() >= deadline {
                        return Err(RequestError::NoLeader);
                    }
                    tokio::time::sleep(BUSY_RETRY_AFTER).await;
                }
                changed => return changed,
            }
        }
    }

    async fn change_through_leader(
        &self,
        running: &RunningMember,
        change: MembershipChange,
    ) -> Result<u64, RequestError> {
        let leader = running.driver.status.borrow().leader;
        match leader {
            None => Err(RequestError::NoLeader),
            Some(leader) if leader == running.me.id => {
                self.change_membership_here(change, None).await
            }
            Some(leader) => {
                let change = membership_codec::encode_change(into_conf_change(change)?);
                let request = proto::forward_request::Request::ConfChange(change);
                let sent = forward(running, leader, request);
                let index = tokio::time::timeout(running.request_timeout, sent)
                    .await
                    .map_err(|_| RequestError::TimedOut)??;
                // The change is committed. It is no error if it isn't applied here in time: this member
                // may be the one that was removed, and may never receive the entry.
                if let Err(error) = self.view().overview().await {
                    debug!(%error, "the membership change is committed, but not applied here yet");
                }
                Ok(index.0)
            }
        }
    }

    /// Changes the membership for a client of another member, which has forwarded the change.
    ///
    /// # Errors
    /// As `change_membership_here`. Also if a client can't request such a change.
    pub async fn change_membership_for(&self, change: ConfChange) -> Result<u64, RequestError> {
        let change = match change {
            ConfChange::AddLearner { id, context } => {
                let record = MemberRecord::decode(&context);
                let record = record.map_err(|e| MembershipError::Malformed(e.to_string()))?;
                MembershipChange::AddLearner { id, record }
            }
            ConfChange::Promote { id } => MembershipChange::Promote { id },
            ConfChange::Remove { id } => MembershipChange::Remove { id },
            ConfChange::Bootstrap { .. } => {
                return Err(MembershipError::Conf(ConfChangeError::AlreadyBootstrapped).into());
            }
            ConfChange::Change { .. } | ConfChange::LeaveJoint => {
                let why = "a client can change only one member at a time";
                return Err(MembershipError::Malformed(why.to_owned()).into());
            }
        };
        self.change_membership_here(change, None).await
    }

    /// Changes the membership if this member leads. If `expected` is set, the change is refused unless
    /// the present configuration has that index. Otherwise waits while another change is in progress: the
    /// leader may be promoting a member that was added before.
    ///
    /// # Errors
    /// See [`MembershipError`]. `NotLeader` if this member doesn't lead.
    pub async fn change_membership_here(
        &self,
        change: MembershipChange,
        expected: Option<u64>,
    ) -> Result<u64, RequestError> {
        let running = self.running()?;
        let deadline = Instant::now() + running.request_timeout;
        loop {
            match self.try_change(running, &change, expected).await {
                Err(RequestError::Membership(MembershipError::Busy))
                    if expected.is_none() && Instant::now() + BUSY_RETRY_AFTER < deadline =>
                {
                    tokio::time::sleep(BUSY_RETRY_AFTER).await;
                }
                changed => return changed,
            }
        }
    }

    async fn try_change(
        &self,
        running: &RunningMember,
        change: &MembershipChange,
        expected: Option<u64>,
    ) -> Result<u64, RequestError> {
        // Members that have answered earlier may be dead by now.
        let asked_at = clock::now();
        self.wait_for_quorum_check(running, change, asked_at).await;
        self.check_change(running, change, asked_at).await?;
        let change = into_conf_change(change.clone())?;
        let expected = expected.map(LogIndex);
        let index = running.propose_membership_change(change, expected).await?;
        Ok(index.0)
    }

    /// Waits until this leader can tell whether a membership change would cost the quorum. A new leader
    /// must first commit an entry of its term. Then enough of the members that remain after the change must
    /// answer it after `asked_at`. The wait ends after an election timeout, since members that are still silent then count
    /// as dead.
    async fn wait_for_quorum_check(
        &self,
        running: &RunningMember,
        change: &MembershipChange,
        asked_at: raftery_raft::Instant,
    ) {
        let election_timeout = self.shared.config.election_timeout;
        let mut status = running.driver.status.clone();
        let is_ready = |status: &Status| {
            status.role != RoleKind::Leader
                || (status.has_committed_in_term
                    && check_quorum(status, asked_at, change, self.is_managed()).is_ok())
        };
        // If the time runs out, the following checks return the reason.
        let _ = timeout(election_timeout, status.wait_for(is_ready)).await;
    }

    /// Checks the conditions for a membership change that Raft itself doesn't check. Only the leader can
    /// do this.
    async fn check_change(
        &self,
        running: &RunningMember,
        change: &MembershipChange,
        asked_at: raftery_raft::Instant,
    ) -> Result<(), MembershipError> {
        let status = running.driver.status.borrow().clone();
        match change {
            MembershipChange::AddLearner { id, record } => {
                if let Some(url) = record.peer_urls.iter().find(|url| !is_peer_url(url)) {
                    return Err(MembershipError::InvalidUrl(url.clone()));
                }
                let state = running.read_state().await;
                // The members' records are up to date only once the last configuration is applied.
                if state.applied().index < status.membership.index {
                    return Err(MembershipError::Busy);
                }
                if let Some(url) =
                    peer_url_in_use(&state.cluster.members, Some(*id), &record.peer_urls)
                {
                    return Err(MembershipError::PeerUrlTaken(url));
                }
                let members = &state.cluster.members;
                check_addition(&self.shared.config, &status.membership, members, record)
            }
            MembershipChange::Promote { .. }
            | MembershipChange::Remove { .. }
            | MembershipChange::Swap { .. } => {
                if !self.shared.config.strict_reconfig_check {
                    return Ok(());
                }
                check_quorum(&status, asked_at, change, self.is_managed())
            }
        }
    }

    /// Changes the peer URLs of a member.
    ///
    /// # Errors
    /// If `id` isn't a member, or if a URL is invalid or belongs to another member.
    pub async fn update_member(
        &self,
        id: MemberId,
        peer_urls: Vec<String>,
    ) -> Result<(), RequestError> {
        if let Some(url) = peer_urls.iter().find(|url| !is_peer_url(url)) {
            return Err(MembershipError::InvalidUrl(url.clone()).into());
        }
        let running = self.running_and_serving()?;
        let command = Command::UpdateMember {
            id: id.0,
            peer_urls,
        };
        match running.proposer.replicate(&command).await? {
            (_, Outcome::Updated(result)) => Ok(result?),
            _ => Err(RequestError::LeaderChanged),
        }
    }

    /// Transfers leadership to `to`, or to the best other voter, and waits until it leads. `to` counts as a
    /// person's choice: it keeps leadership although other voters are nearer to a majority.
    ///
    /// # Errors
    /// `NotLeader` if this member doesn't lead, `BadTransferee` if `to` isn't a voter, or `TimedOut`.
    pub async fn transfer_leader(&self, to: Option<MemberId>) -> Result<MemberId, RequestError> {
        self.transfer(to, to.is_some()).await
    }

    /// Like `transfer_leader`, for a transfer that no person has asked for.
    ///
    /// # Errors
    /// As `transfer_leader`.
    pub async fn pass_leadership(&self, to: Option<MemberId>) -> Result<MemberId, RequestError> {
        self.transfer(to, false).await
    }

    async fn transfer(
        &self,
        to: Option<MemberId>,
        is_chosen: bool,
    ) -> Result<MemberId, RequestError> {
        let running = self.running()?;
        let mut status = running.driver.status.clone();
        let to = match to {
            Some(to) => to,
            None => {
                let leader = status.borrow().leader;
                let best = successors(running).await.into_iter().next();
                best.ok_or(RequestError::NotLeader { leader })?
            }
        };
        let election_timeout = self.shared.config.election_timeout;
        let transferred = async {
            request_transfer(running, to, is_chosen).await?;
            // Raft cancels the transfer after an election timeout, so ask again. The target may have been
            // unreachable or behind for that long.
            loop {
                let leads = status.wait_for(|status| status.leader == Some(to));
                let waited = tokio::time::timeout(election_timeout, leads).await;
                match waited.map(|leads| leads.is_ok()) {
                    Ok(true) => return Ok(to),
                    Ok(false) => return Err(RequestError::Stopped),
                    Err(_) if running.is_leader() => {
                        request_transfer(running, to, is_chosen).await?;
                    }
                    Err(_) => {}
                }
            }
        };
        tokio::time::timeout(running.request_timeout, transferred)
            .await
            .unwrap_or(Err(RequestError::TimedOut))
    }

    /// Tells the other members and the next process that this one stops as it was asked to.
    pub fn announce_stop(&self) {
        if let Ok(running) = self.running() {
            let _ = running.driver.inputs.send(DriverInput::Stopping.into());
            let (dir, boot) = (self.shared.config.data_dir.clone(), running.me.boot);
            drop(tokio::task::spawn_blocking(move || {
                boots::note_planned_stop(&dir, boot);
            }));
        }
    }

    /// Transfers leadership before this node stops, so that clients don't have to wait for an election.
    /// Returns once another member leads, if there is no other voter, or after [`HAND_OVER_TIMEOUT`].
    /// Returns at once if this member doesn't lead.
    pub async fn hand_over_leadership(&self) {
        let Ok(running) = self.running() else {
            return;
        };
        // A transfer takes a fraction of this time, besides its round trips.
        let attempt_timeout = self.shared.config.election_timeout / 4;
        let deadline = Instant::now() + HAND_OVER_TIMEOUT;
        while running.is_leader() {
            let targets = timeout_at(deadline, successors(running)).await;
            let targets = targets.unwrap_or_default();
            if targets.is_empty() {
                return;
            }
            // Try each voter: one that is down or has just started can't take over.
            for to in targets {
                let round_trips = self.view().round_trip(to).unwrap_or_default() * 4;
                let until = deadline.min(Instant::now() + attempt_timeout + round_trips);
                match timeout_at(until, self.pass_leadership(Some(to))).await {
                    Ok(Ok(to)) => {
                        info!(%to, "transferred leadership before stopping");
                        return;
                    }
                    Ok(Err(error)) => {
                        debug!(%error, "this member is no longer the leader");
                        return;
                    }
                    Err(_) if Instant::now() >= deadline => {
                        warn!("no other voter took over leadership; stopping anyway");
                        return;
                    }
                    Err(_) => {}
                }
            }
        }
    }
}

/// Returns none if the driver has ended.
pub(super) async fn successors(running: &RunningMember) -> Vec<MemberId> {
    let (reply, answer) = oneshot::channel();
    let _ = running.driver.inputs.send(Input::Successors(reply));
    answer.await.unwrap_or_default()
}

async fn request_transfer(
    running: &RunningMember,
    to: MemberId,
    is_chosen: bool,
) -> Result<(), RequestError> {
    let (reply, answer) = oneshot::channel();
    let input = Input::Transfer {
        to,
        is_chosen,
        reply,
    };
    running
        .driver
        .inputs
        .send(input)
        .map_err(|_| RequestError::Stopped)?;
    match answer.await.map_err(|_| RequestError::Stopped)? {
        Ok(()) => Ok(()),
        Err(raftery_raft::TransferError::NotLeader { leader }) => {
            Err(RequestError::NotLeader { leader })
        }
        Err(raftery_raft::TransferError::NotVoter(id)) => Err(RequestError::BadTransferee(id)),
    }
}

/// Refuses a change if too few of the voters after it have answered since `asked_at` to form a quorum,
/// like etcd's strict reconfiguration check.
///
/// A promotion can raise the quorum. It is only checked if the node `is_managed`, because etcd's clients
/// expect another error for a learner that doesn't answer.
fn check_quorum(
    status: &Status,
    asked_at: raftery_raft::Instant,
    change: &MembershipChange,
    is_managed: bool,
) -> Result<(), MembershipError> {
    let (leaves, joins) = match change {
        MembershipChange::Promote { id } if is_managed => (None, Some(id)),
        MembershipChange::AddLearner { .. } | MembershipChange::Promote { .. } => return Ok(()),
        MembershipChange::Remove { id } => (Some(id), None),
        MembershipChange::Swap { promote, remove } => (Some(remove), Some(promote)),
    };
    let mut voters = status.membership.voters.clone();
    voters.retain(|id| Some(id) != leaves);
    voters.extend(joins.filter(|id| status.membership.learners.contains(id)));
    if status.role != RoleKind::Leader || voters == status.membership.voters {
        return Ok(());
    }
    let is_active = |voter: &MemberId| {
        *voter == status.id
            || status
                .progress
                .get(voter)
                .and_then(|progress| progress.last_heard)
                .is_some_and(|at| at >= asked_at)
    };
    let active = voters.iter().filter(|voter| is_active(voter)).count();
    let remaining = voters.len();
    if remaining > 0 && active < remaining / 2 + 1 {
        return Err(MembershipError::Unhealthy {
            active,
            voters: remaining,
        });
    }
    Ok(())
}

fn into_conf_change(change: MembershipChange) -> Result<ConfChange, RequestError> {
    let encode = |record: &MemberRecord| -> Result<bytes::Bytes, CommandError> { record.encode() };
    Ok(match change {
        MembershipChange::AddLearner { id, record } => {
            let context = encode(&record).map_err(|_| RequestError::Stopped)?;
            ConfChange::AddLearner { id, context }
        }
        MembershipChange::Promote { id } => ConfChange::Promote { id },
        MembershipChange::Remove { id } => ConfChange::Remove { id },
        MembershipChange::Swap { promote, remove } => ConfChange::Change {
            changes: vec![
                MemberChange::Promote { id: promote },
                MemberChange::Remove { id: remove },
            ],
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftery_driver::followers;
    use raftery_raft::{Instant as RaftInstant, LogId, Membership, PeerProgress, PeerState, Term};

    const ASKED_AT: RaftInstant = RaftInstant(Duration::from_millis(99_500));

    /// Returns the status of leader 1 with voters 2 and 3 and learner 4. It has heard from the members
    /// `heard` since the request, and from the others just before.
    fn leader(heard: &[u64]) -> Status {
        let [before, now] = [99, 100].map(|secs| RaftInstant(Duration::from_secs(secs)));
        let progress = [2, 3, 4].map(|id| {
            let last_heard = Some(if heard.contains(&id) { now } else { before });
            (
                MemberId(id),
                PeerProgress {
                    matched: LogIndex(9),
                    state: PeerState::Replicate,
                    lost: None,
                    last_heard,
                },
            )
        });
        Status {
            id: MemberId(1),
            role: RoleKind::Leader,
            term: Term(2),
            leader: Some(MemberId(1)),
            commit: LogIndex(9),
            applied: LogIndex(9),
            base: LogId::default(),
            last_index: LogIndex(9),
            last_term: Term(2),
            repairing: false,
            rolled_back: None,
            has_committed_in_term: true,
            membership: Membership {
                voters: [1, 2, 3].map(MemberId).into(),
                learners: [MemberId(4)].into(),
                ..Membership::default()
            },
            progress: progress.into(),
            lease_until: None,
            transferee: None,
        }
    }

    #[test]
    fn a_leader_is_established_by_its_first_commit() {
        let shared = crate::shared_status::SharedStatus::default();
        for has_committed_in_term in [true, false] {
            shared.set_raft(&Status {
                has_committed_in_term,
                ..leader(&[])
            });
            assert_eq!(shared.is_established_leader(), has_committed_in_term);
        }
    }

    fn removal(heard: &[u64], id: u64) -> Result<(), MembershipError> {
        let change = MembershipChange::Remove { id: MemberId(id) };
        check_quorum(&leader(heard), ASKED_AT, &change, false)
    }

    #[test]
    fn a_managed_promotion_needs_a_quorum_of_the_new_voters() {
        let change = MembershipChange::Promote { id: MemberId(4) };
        let promote =
            |heard: &[u64], is_managed| check_quorum(&leader(heard), ASKED_AT, &change, is_managed);
        let refused = Err(MembershipError::Unhealthy {
            active: 2,
            voters: 4,
        });
        assert_eq!(promote(&[2, 4], true), Ok(()));
        assert_eq!(promote(&[2], true), refused);
        assert_eq!(promote(&[4], true), refused);
        assert_eq!(promote(&[2], false), Ok(()));
    }

    #[test]
    fn a_swap_is_one_change() {
        let swap = MembershipChange::Swap {
            promote: MemberId(4),
            remove: MemberId(3),
        };
        let change = into_conf_change(swap).expect("has no record to encode");
        let ConfChange::Change { changes } = &change else {
            panic!("{change:?}");
        };
        assert_eq!(
            changes[..],
            [
                MemberChange::Promote { id: MemberId(4) },
                MemberChange::Remove { id: MemberId(3) },
            ]
        );
    }

    #[test]
    fn a_learner_that_is_swapped_in_counts_for_the_quorum() {
        let change = MembershipChange::Swap {
            promote: MemberId(4),
            remove: MemberId(3),
        };
        let swap = |heard: &[u64]| check_quorum(&leader(heard), ASKED_AT, &change, true);
        assert_eq!(swap(&[4]), Ok(()));
        assert_eq!(swap(&[2]), Ok(()));
        assert_eq!(
            swap(&[3]),
            Err(MembershipError::Unhealthy {
                active: 1,
                voters: 3
            })
        );
    }

    #[test]
    fn a_live_member_can_not_be_removed_while_another_is_dead() {
        assert_eq!(removal(&[2], 3), Ok(()));
        assert_eq!(
            removal(&[2], 2),
            Err(MembershipError::Unhealthy {
                active: 1,
                voters: 2
            })
        );
        assert_eq!(removal(&[2, 3], 2), Ok(()));
    }

    #[test]
    fn the_most_caught_up_other_voter_takes_over() {
        let mut status = leader(&[2, 3]);
        status
            .progress
            .entry(MemberId(3))
            .and_modify(|p| p.matched = LogIndex(10));
        assert_eq!(followers(&status), [MemberId(3), MemberId(2)]);
    }

    #[test]
    fn among_equally_caught_up_voters_one_that_answers_takes_over() {
        for alive in [2, 3] {
            assert_eq!(followers(&leader(&[alive]))[0], MemberId(alive));
        }
    }
}
