//! What the members promise about the data that a restore has taken from a volume. The checks use what the
//! simulation knows about each disk, and only the responses, votes and reports of the members.

use std::time::Duration;

use raftery_raft::{MemberId, Term};

use super::contact::{Contact, Knowledge};
use super::history::History;
use super::member::{Call, Process};
use super::properties::require;
use super::{Checked, Cluster, Occurrence, ProcessEvent, id, number};

const OLD_HISTORY_ENDS: &str = "a reached member does not serve its old history";
const LOSS_IS_REPORTED: &str = "no proven loss is silent";
const COPIES_WAIT: &str = "copies elect no leader that lacks a write";

/// A peer without a signed statement gets this time to convince a member, for example through its leader.
const CONVINCING_MAX: Duration = Duration::from_secs(1);
/// The members must report a loss within this time.
const REPORTING_MAX: Duration = Duration::from_secs(2);

impl Cluster<'_> {
    /// Returns what a member knows about `other`. A quarantined member has nothing that is newer.
    pub(super) fn knowledge(&mut self, at: usize, other: usize) -> Option<Knowledge> {
        let (committed, process) = (
            self.members[at].volume.committed,
            self.members[at].process(),
        );
        (process.node.driver.divergence().is_none()).then(|| Knowledge {
            process: process.number,
            committed,
            seen: process.links[other].seen,
            seen_in: process.links[other].seen_in,
        })
    }

    /// Returns the committed entries that are durable in a member's log.
    pub(super) fn held_by(&self, at: usize) -> History {
        let (member, histories) = (&self.members[at], &self.histories);
        let durable = &member.volume.disk.expected.durable;
        let held = histories.up_to(member.volume.committed, durable.last().index);
        // After a discard, the disk may have other entries with the same IDs.
        let held = Some(held).filter(|it| durable.holds(histories.end(*it)));
        let synced = member
            .live()
            .map(|it| it.node.driver.raft().durable_index());
        histories.up_to(
            held.unwrap_or_default(),
            synced.unwrap_or(durable.last().index),
        )
    }

    /// Called when the handshake of a peer, or its answer to one, has reached a member.
    pub(super) fn on_reached(&mut self, at: usize, peer: usize, theirs: Knowledge) {
        let (histories, volume) = (&self.histories, &self.members[at].volume);
        let is_witness = volume.was_restored && !histories.contains(volume.committed, theirs.seen);
        let newer =
            histories.last_acknowledged(histories.common(theirs.committed, volume.replaced));
        // A member without peers takes no stranger's word, so every later member must have its statement.
        let is_alone = histories.membership(volume.committed).members().count() == 1;
        if !histories.contains(volume.committed, newer) && !self.is_cut(at, peer) {
            let process = self.members[at].process();
            if !process.links[peer].is_wanted {
                self.tally.count(Occurrence::ReachedByUnknown);
            }
            process.contacts.push(Contact {
                peer,
                peer_process: theirs.process,
                since: self.now,
                newer,
                is_witness: is_witness || is_alone,
                stale_response: None,
            });
        }
        if is_witness {
            // A crash may come before the member has stored the proof.
            self.schedule(at, (300_000, 300_001), ProcessEvent::Proven(theirs.seen));
        }
    }

    /// A partition ends the contact, because a member may be right to go on without an unreachable peer.
    pub(super) fn end_contact(&mut self, at: usize, peer: usize) {
        if let Some(process) = &mut self.members[at].process {
            process.contacts.retain(|it| it.peer != peer);
        }
    }

    /// Checks a response from this history. If a restored majority has already gone on, the peer's quarantine or
    /// another report of the loss excuses it.
    pub(super) fn check_contacts(&mut self, at: usize, call: Call, history: History) -> Checked {
        let mut contacts = std::mem::take(&mut self.members[at].process().contacts);
        contacts.retain(|it| self.is_open_question(at, it));
        for contact in &mut contacts {
            let (grace, kind) = match contact.is_witness {
                true => (Duration::ZERO, "with"),
                false => (CONVINCING_MAX, "without"),
            };
            if call.began <= contact.since + grace {
                continue;
            }
            let (first_at, first) = *contact.stale_response.get_or_insert((self.now, history));
            require(
                self.now < first_at + REPORTING_MAX,
                OLD_HISTORY_ENDS,
                || {
                    format!(
                        "{} responds at {} and {}, although {} has reached it {:?} ago with the entries up to {} and \
                     {kind} its signed statement, and nobody reports a loss",
                        id(at),
                        self.histories.end(first),
                        self.histories.end(history),
                        id(contact.peer),
                        self.now.since(contact.since),
                        self.histories.end(contact.newer),
                    )
                },
            )?;
        }
        self.members[at].process().contacts = contacts;
        Ok(())
    }

    /// Returns true while the member lacks the data of a peer that still runs, and nobody reports that.
    fn is_open_question(&self, at: usize, contact: &Contact) -> bool {
        let peer = self.members[contact.peer].live();
        peer.is_some_and(|it| it.number == contact.peer_process)
            && !(self.histories).contains(self.members[at].volume.committed, contact.newer)
            && !self.is_loss_reported()
            && !self.was_given_up(contact.newer)
    }

    /// Called when all faults have ended, and the members have had their time to recover. They have served `history`
    /// last.
    pub(super) fn check_losses_are_reported(&mut self, history: History) -> Checked {
        // All handshakes are done by then.
        self.run_for(450, 500)?;
        self.run_until(CONVINCING_MAX + 2 * REPORTING_MAX, |cluster| {
            cluster.running().into_iter().all(|at| {
                let mut contacts = cluster.members[at]
                    .live()
                    .into_iter()
                    .flat_map(|it| &it.contacts);
                !contacts.any(|it| cluster.is_open_question(at, it))
            })
        })?;
        let membership = self.histories.membership(history).clone();
        for at in self.running() {
            let proven = std::mem::take(&mut self.members[at].volume.proven);
            let lost = (proven.into_iter())
                .find(|it| self.histories.differ(history, *it) && !self.was_given_up(*it));
            if let Some(lost) = lost.filter(|_| membership.contains(id(at))) {
                self.tally.count(Occurrence::ProvenLoss);
                let is_reported = self.run_until(REPORTING_MAX, Self::is_loss_reported)?;
                require(is_reported, LOSS_IS_REPORTED, || {
                    format!(
                        "a peer has proven to {} that it had held entry {}, but the cluster serves {} without it, \
                         and nobody reports a loss",
                        id(at),
                        self.histories.end(lost),
                        self.histories.end(history)
                    )
                })?;
            }
        }
        if self.is_loss_reported() {
            self.promises.accepted.push(history);
        }
        Ok(())
    }

    /// Returns true if the loss of this history was reported after an earlier restore.
    fn was_given_up(&self, history: History) -> bool {
        (self.promises.accepted.iter()).any(|it| self.histories.differ(*it, history))
    }

    pub(super) fn is_loss_reported(&self) -> bool {
        let mut processes = self.members.iter().filter_map(|it| it.live());
        self.promises.has_quarantined || processes.any(Process::reports_loss)
    }

    /// Called when a member has granted its vote.
    pub(super) fn on_voted(&mut self, at: usize, candidate: MemberId, term: Term) {
        if self.members[at].volume.is_copy
            && let Some(process) = &mut self.members[number(candidate)].process
        {
            process.votes_of_copies.push((term, at));
        }
    }

    /// Called when a member has won an election. It can know only the voters of its own membership, and a volume that
    /// was rolled back in place misleads even members that wait.
    pub(super) fn check_election(&mut self, at: usize, term: Term) -> Checked {
        let (member, histories) = (&self.members[at], &self.histories);
        let process = member.process.as_ref().expect("it runs");
        let votes = process.votes_of_copies.iter().filter(|it| it.0 == term);
        let mut copies = votes
            .map(|it| it.1)
            .chain(member.volume.is_copy.then_some(at));
        let Some(copy) = copies
            .next()
            .filter(|_| !self.promises.has_rollback_in_place)
        else {
            return Ok(());
        };
        self.tally.count(Occurrence::ElectedByCopy);
        let raft = process.node.driver.raft();
        for holder in raft.membership().voters.iter().copied().map(number) {
            let write = histories.last_acknowledged(self.held_by(holder));
            let (entry, other) = (histories.end(write), &self.members[holder]);
            let has_it = match entry.index <= raft.commit() {
                true => histories.contains(member.volume.committed, write),
                false => raft.term_at(entry.index) == Some(entry.term),
            };
            let is_lost = other.is_gone
                || other.volume.quarantine.is_some()
                || other.live().is_some_and(|it| it.is_quarantined)
                || self.promises.has_forked;
            require(has_it || is_lost, COPIES_WAIT, || {
                format!(
                    "the copy on {} has helped to elect {} in term {term}, whose log ends with {}, but voter {} has \
                     the acknowledged write {entry}",
                    id(copy),
                    id(at),
                    raft.last_id(),
                    id(holder)
                )
            })?;
        }
        Ok(())
    }
}
