//! Several members of a healthy cluster lose a value at the same time, and ask the leader whether they may exit.
//!
//! No peer supplies the values here, as below cluster version 11. Module `repairs` has the runs in which peers do.
//!
//! The members take the steps of the server's `handle/damage.rs`, and the product decides and replicates each
//! permission. Only one bit flips in each store, so no member may fail, not even at the start after a power failure.

mod repairs;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raftery_driver::Input;
use raftery_raft::{Entry, MemberId, Payload, PeerState};
use raftery_state::command::{self, Command};
use raftery_state::{ExitRefusal, ExitRequest, StoreCondition, unless_damaged};

use super::history::{LITERAL_BYTES, value_of};
use super::member::Process;
use super::properties::{PROGRESS, require};
use super::{Checked, Cluster, Occurrence, disk_violation, id, number};
use crate::key::Key;
use crate::store_maintenance::StoreMaintenance;

const QUORUM_KEPT: &str = "exits never cost the quorum";
const ONE_EXIT: &str = "one member exits at a time";
const REPLACEABLE: &str = "only an intact leader grants an exit";
const SAME_RESULT: &str = "a lost value changes no entry's result";
const DAMAGE_REMEMBERED: &str = "known damage survives a restart";
const DEAD_DAMAGE_REPAIRED: &str = "damage in dead data is rewritten away";

const ROUNDS: usize = 10;
const WAIT_MAX: Duration = Duration::from_secs(20);

#[derive(Default)]
pub(super) struct Exits {
    /// While this is set, clients compare values, and don't compact the damaged ones.
    pub(super) needs_values: bool,
    /// The members that have scrubbed their stores since the bits flipped.
    scrubbed: BTreeSet<usize>,
    /// The members whose permission is on its way to them.
    granted: BTreeSet<usize>,
    exited: Option<usize>,
    /// The revision after each entry, on the first member that applied it.
    revisions: BTreeMap<u64, i64>,
}

impl Process {
    fn condition(&self) -> StoreCondition {
        match self.node.state.store.damage().segments {
            _ if self.is_stalled => StoreCondition::Stalled,
            0 => StoreCondition::Intact,
            _ => StoreCondition::Damaged,
        }
    }

    /// Reads all live values, whatever the store believes about them.
    fn has_all_values(&self) -> bool {
        self.node.state.store.hash().is_ok()
    }
}

impl Cluster<'_> {
    /// Ends a run, if all members vote and agree.
    pub(super) fn run_with_exits(&mut self) -> Checked {
        let votes = |it: &Process| !it.is_quarantined && !it.has_lost_vote;
        let all_vote = (self.members.iter()).all(|it| it.process.as_deref().is_some_and(votes));
        if !all_vote {
            return Ok(());
        }
        self.exits.needs_values = true;
        if self.running().len() == 3 && self.rng.u8(0..6) == 0 {
            return self.run_with_repairs();
        }
        for _ in 0..self.rng.usize(0..=self.members.len() / 2) {
            let at = self.rng.usize(0..self.members.len());
            self.crash(at);
        }
        for at in self.running() {
            if self.rng.bool() {
                self.damage_current_value(at)?;
            }
        }
        for _ in 0..ROUNDS {
            self.run_for(50, 300)?;
            for at in self.running() {
                self.respond_to_damage(at)?;
            }
        }
        if self.exits.exited.is_some() {
            let since = self.now;
            let serves = self.run_until(WAIT_MAX, |it| it.promises.newest_response.0 > since)?;
            require(serves, PROGRESS, || "nobody responds after an exit".into())?;
        }
        self.cut_power()?;
        self.exits.needs_values = false;
        self.run_for(500, 2_000)?;
        self.check_dead_damage_is_repaired()
    }

    /// A member that guessed the outcome of a comparison would arrive at another revision.
    pub(super) fn check_revision(&mut self, at: usize) -> Checked {
        if !self.exits.needs_values {
            return Ok(());
        }
        let store = &self.members[at].process().node.state.store;
        let (index, own) = (store.applied().index, store.revision());
        let first = *self.exits.revisions.entry(index).or_insert(own);
        require(own == first, SAME_RESULT, || {
            format!(
                "{} has revision {own} after entry {index}, not {first}",
                id(at)
            )
        })
    }

    /// Called when a member has applied an entry that it has proposed.
    pub(super) fn answer_exit_request(&mut self, at: usize, entry: &Entry) {
        if let Some(holder) = self.members[at].process().node.state.cluster.exit_grant
            && let Payload::Data(data) = &entry.payload
            && matches!(command::decode(data), Ok(Command::GrantExit { id, .. }) if id == holder.0)
        {
            self.exits.granted.insert(number(holder));
        }
    }

    fn damage_current_value(&mut self, at: usize) -> Checked {
        // Only data that has reached the disk can rot.
        let is_idle = |it: &Process| matches!(it.node.maintenance, StoreMaintenance::Idle);
        self.run_until(WAIT_MAX, |it| {
            it.members[at].process.as_deref().is_some_and(is_idle)
        })?;
        self.sync_store(at)?;
        let key = Key::random(&mut self.rng);
        if let Some(write) = self.histories.value(self.members[at].volume.committed, key) {
            let bytes = value_of(write)[LITERAL_BYTES].to_vec();
            self.flip_bits(at, 1, Some((bytes, Occurrence::RotInCurrentValue)));
        }
        Ok(())
    }

    fn sync_store(&mut self, at: usize) -> Checked {
        let state = &mut self.members[at].process().node.state;
        if let Some(sync_point) = state.next_sync().map_err(disk_violation)? {
            (state.store).on_synced(sync_point.run().map_err(disk_violation)?);
        }
        Ok(())
    }

    fn respond_to_damage(&mut self, at: usize) -> Checked {
        if self.rng.u8(0..8) == 0 {
            self.scrub(at)?;
        }
        let (process, is_granted) = (self.members[at].process(), self.exits.granted.remove(&at));
        if process.node.state.store.damage().lost_values == 0 {
            return Ok(());
        }
        let condition = process.condition();
        match self.leader() {
            _ if is_granted => self.exit(at),
            Some(leader) if leader == at => {
                let best = self.conditions(at).into_iter().min_by_key(|it| it.1);
                match best.filter(|(_, theirs)| *theirs < condition) {
                    Some((to, _)) => self.input(at, Input::TransferLeader(to)).map(drop),
                    None => Ok(()),
                }
            }
            Some(leader) => self.decide_exit(leader, at, condition),
            None => Ok(()),
        }
    }

    fn scrub(&mut self, at: usize) -> Checked {
        let (store, mut previous) = (&self.members[at].process().node.state.store, None);
        while let Some(mut scan) = store.next_scrub(previous.as_ref()) {
            while unless_damaged(scan.step())
                .map_err(disk_violation)?
                .is_some()
            {}
            previous = Some(scan);
        }
        self.exits.scrubbed.insert(at);
        Ok(())
    }

    /// Returns the conditions of the leader, and of the running members to which it replicates its log.
    fn conditions(&mut self, leader: usize) -> BTreeMap<MemberId, StoreCondition> {
        let raft = self.members[leader].process().node.driver.raft();
        let mut peers = raft.status().progress;
        peers.retain(|_, peer| peer.state == PeerState::Replicate);
        let answer = |id| Some((id, self.members[number(id)].process.as_ref()?.condition()));
        peers
            .into_keys()
            .chain([id(leader)])
            .filter_map(answer)
            .collect()
    }

    fn decide_exit(&mut self, leader: usize, at: usize, condition: StoreCondition) -> Checked {
        let others = self.conditions(leader);
        let process = self.members[leader].process();
        let request = ExitRequest {
            member: id(at),
            condition,
            others,
            is_leader_damaged: process.node.state.store.check().is_err(),
            is_leader_scrubbed: self.exits.scrubbed.contains(&leader),
        };
        match request.decide(&process.node.state.cluster) {
            Ok(command) => {
                let is_repeated = process.node.state.cluster.exit_grant == Some(id(at));
                require(is_repeated || process.has_all_values(), REPLACEABLE, || {
                    format!("{} has lost a value, but lets {} exit", id(leader), id(at))
                })?;
                let (call, request) = (self.new_call(), self.next_number());
                self.propose(leader, request, &command, call)?;
            }
            Err(ExitRefusal::NotScrubbed) => self.scrub(leader)?,
            Err(ExitRefusal::LeaderDamaged) => self.tally.count(Occurrence::StayForLeader),
            Err(ExitRefusal::Taken(_)) => self.tally.count(Occurrence::StayForOther),
            Err(ExitRefusal::VoteNeeded) => self.tally.count(Occurrence::StayForQuorum),
        }
        Ok(())
    }

    fn exit(&mut self, at: usize) -> Checked {
        self.tally.count(Occurrence::Exit);
        self.crash(at);
        let (left, all) = (self.running().len(), self.members.len());
        let what = format!("{} exits, which leaves {left} of {all} members", id(at));
        self.print(format_args!("{what}"));
        require(left > all / 2, QUORUM_KEPT, || what.clone())?;
        require(self.exits.exited.replace(at).is_none(), ONE_EXIT, || what)
    }

    /// All members crash, and must start again.
    fn cut_power(&mut self) -> Checked {
        let mut settled = self.running();
        settled.retain(|at| {
            let damage = self.members[*at].process().node.state.store.damage();
            damage.lost_values > 0 && !damage.is_repairing
        });
        for at in self.everybody() {
            self.crash(at);
        }
        for at in self.everybody() {
            self.start(at)?;
        }
        settled.into_iter().try_for_each(|at| {
            let remembers = self.members[at].process().condition() != StoreCondition::Intact;
            require(remembers, DAMAGE_REMEMBERED, || {
                format!("{} starts as intact", id(at))
            })
        })
    }

    fn check_dead_damage_is_repaired(&mut self) -> Checked {
        for at in self.everybody() {
            self.scrub(at)?;
            if !self.members[at].process().has_all_values() {
                continue;
            }
            let is_intact = |it: &Process| it.node.state.store.check().is_ok();
            let is_repaired = self.run_until(WAIT_MAX, |it| {
                it.members[at].process.as_deref().is_some_and(is_intact)
            })?;
            let damage = self.members[at].process().node.state.store.damage();
            require(is_repaired, DEAD_DAMAGE_REPAIRED, || {
                format!("{} has {damage:?}", id(at))
            })?;
            if damage.repaired_segments > 0 {
                self.tally.count(Occurrence::Repair);
            }
        }
        Ok(())
    }
}
