//! Chooses when to spend messages on saving a round trip. Each choice is safe.

use std::collections::{BTreeSet, VecDeque};
use std::ops::RangeInclusive;
use std::time::Duration;

use raftery_raft::{Instant, LogIndex, MemberId, ReadShortcuts};

use super::Driver;
use crate::clients::Clients;
use crate::link::Outgoing;
use crate::reports::Note;

/// Limits the heartbeats for reads that a slow link has to carry in a round trip.
const OVERLAPPING_ROUNDS_MAX: usize = 7;
/// With shorter round trips an announcement saves less than it costs. With longer ones, a follower's admission would
/// take the writes that get none for a queue.
const ANNOUNCING_ROUND_TRIPS: RangeInclusive<Duration> =
    Duration::from_micros(500)..=Duration::from_millis(30);

#[derive(Debug, Default)]
pub(super) struct Announcements {
    /// The entries with commands of peers that aren't durable at this leader, oldest first.
    planned: VecDeque<(LogIndex, MemberId)>,
    too_near_or_far: BTreeSet<MemberId>,
}

impl Announcements {
    pub(super) fn on_round_trip(&mut self, peer: MemberId, took: Duration) {
        if ANNOUNCING_ROUND_TRIPS.contains(&took) {
            self.too_near_or_far.remove(&peer);
        } else {
            self.too_near_or_far.insert(peer);
        }
    }
}

impl<C: Clients> Driver<C> {
    /// Lets batches and read rounds always wait for earlier ones. Simulations compare the results.
    pub fn forgo_shortcuts(&mut self) {
        self.work.takes_shortcuts = false;
    }

    pub(super) fn choose_read_shortcuts(&mut self, now: Instant) {
        self.read_rush
            .count(now, std::mem::take(&mut self.new_reads));
        let overlaps = self.work.takes_shortcuts && !self.read_rush.is_on(now);
        self.raft.set_read_shortcuts(ReadShortcuts {
            overlapping_rounds: if overlaps { OVERLAPPING_ROUNDS_MAX } else { 0 },
            counts_questions: self.work.takes_shortcuts,
        });
    }

    /// Called when the command of `peer` has become the last entry of the log.
    pub(super) fn plan_announcement(&mut self, now: Instant, peer: MemberId) {
        if self.work.takes_shortcuts
            && !self.group_commit.rush.is_on(now)
            && !self.announcements.too_near_or_far.contains(&peer)
        {
            (self.announcements.planned).push_back((self.raft.last_index(), peer));
        }
    }

    pub(super) fn announce_durable_entries(&mut self) {
        let planned = &mut self.announcements.planned;
        if !self.work.is_leader() || self.work.admission.has_waiting() {
            // On full links, reads would wait behind data.
            planned.clear();
        }
        let (done, mut told) = (self.raft.durable_index().max(self.raft.commit()), None);
        while let Some((_, peer)) = planned.pop_front_if(|(index, _)| *index <= done) {
            if told.replace(peer) != Some(peer)
                && let Some(last) = self.raft.announce(peer)
            {
                (self.work).send_to(peer, Outgoing::Note(Note::Durable(last)));
            }
        }
    }
}
