//! Records which members' disks have space, and frees space when this member's disk is full.

use std::collections::BTreeSet;

use raftery_raft::{Instant, MemberId};
use tracing::{debug, info, warn};

use super::Driver;
use crate::clients::Clients;
use crate::effect::Effect;
use crate::input::SpaceUser;

/// Which members' disks have space, as far as this member knows.
#[derive(Debug)]
pub(super) struct DiskSpace {
    /// Whether the disk had space for the log's next segment.
    log_has_space: bool,
    /// Whether the disk had space for all entries that the store has applied.
    store_has_space: bool,
    has_reserve: bool,
    pub(super) full_peers: BTreeSet<MemberId>,
}

impl Default for DiskSpace {
    fn default() -> Self {
        Self {
            log_has_space: true,
            store_has_space: true,
            has_reserve: true,
            full_peers: BTreeSet::new(),
        }
    }
}

impl<C: Clients> Driver<C> {
    /// Returns true if this member's disk has space.
    #[must_use]
    pub fn has_space(&self) -> bool {
        self.space.log_has_space && self.space.store_has_space && self.space.has_reserve
    }

    /// Returns true if this leader may append entries that add data. The disks of a quorum must have
    /// space: otherwise the members couldn't store the entry, even if this member could.
    pub(super) fn accepts_new_data(&self) -> bool {
        let full = &self.space.full_peers;
        let has_space = |id| id == self.work.me || !full.contains(&id);
        self.has_space() && (full.is_empty() || self.raft.membership().has_quorum(has_space))
    }

    /// Returns true if writes that add data are refused, as far as this member knows.
    #[must_use]
    pub fn refuses_new_data(&self) -> bool {
        let is_refused_by_leader = match self.work.leader {
            Some(leader) if leader == self.work.me => !self.accepts_new_data(),
            Some(leader) => self.space.full_peers.contains(&leader),
            None => false,
        };
        is_refused_by_leader || !self.has_space()
    }

    pub(super) fn on_space_changed(&mut self, now: Instant, user: SpaceUser, has_space: bool) {
        let had_space = self.has_space();
        *match user {
            SpaceUser::Log => &mut self.space.log_has_space,
            SpaceUser::Store => &mut self.space.store_has_space,
            SpaceUser::Reserve => &mut self.space.has_reserve,
        } = has_space;
        let has_space = self.has_space();
        if !(self.space.log_has_space && self.space.store_has_space) {
            self.free_space(now);
        }
        if had_space && !has_space {
            warn!("disk full: only writes that free space are accepted");
        } else if !had_space && has_space {
            info!("the disk has space again: all writes are accepted");
        }
        self.transfer_tried_at = Instant::default();
    }

    /// Releases the disk space reserve and drops all old log entries. Members that still need those
    /// entries get a snapshot.
    pub fn free_space(&mut self, now: Instant) {
        let cut = self.work.retention.free_space(now, &mut self.raft);
        let effects = [Effect::ReleaseReserve, Effect::CutLog(cut)];
        self.work.effects.extend(effects);
    }

    /// If this leader's disk is full, transfers leadership to the best voter whose disk has
    /// space. Repeats this while no voter has space, since a member may also become leader with a full
    /// disk.
    pub(super) fn transfer_if_disk_full(&mut self, now: Instant) {
        let is_due = now.since(self.transfer_tried_at) >= self.config.election_timeout;
        if self.has_space() || !self.work.is_leader() || !is_due {
            return;
        }
        self.transfer_tried_at = now;
        let full = &self.space.full_peers;
        let to = self.successors().into_iter().find(|id| !full.contains(id));
        match to.map(|to| (to, self.raft.transfer_leader(now, to))) {
            Some((to, Ok(()))) => info!(%to, "transferring leadership: this member's disk is full"),
            Some((to, Err(error))) => debug!(%to, %error, "cannot transfer leadership"),
            None => debug!("cannot transfer leadership: the disks of all voters are full"),
        }
    }
}
