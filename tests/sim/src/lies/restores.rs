//! The course of a run: ordinary faults, volume snapshots, and the kinds of restores.

use std::time::Duration;

use raftery_driver::Input;
use raftery_state::ClusterVersion;

use super::changes::VOTERS_MAX;
use super::history::History;
use super::properties::PROGRESS;
use super::{Checked, Cluster, Occurrence, id, number};

const ELECTION_MAX: Duration = Duration::from_secs(3);

/// The way in which a volume goes back.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Restore {
    /// The block device goes back to a snapshot. That looks like a power failure.
    InPlace,
    /// The files are copied, so their inodes are new.
    Files,
}

impl Cluster<'_> {
    pub(super) fn run_phases(&mut self) -> Checked {
        self.has_changes = self.rng.bool();
        let (size, kind) = match self.rng.u8(0..3) {
            0 if self.has_changes => (1, Occurrence::SoleMember),
            _ if self.has_changes => (self.rng.usize(2..=VOTERS_MAX), Occurrence::ChangingMembers),
            0 => (5, Occurrence::FiveMembers),
            _ => (3, Occurrence::ThreeMembers),
        };
        self.tally.count(kind);
        self.bootstrap(size)?;
        self.raise_version(ClusterVersion::HIGHEST)?;
        if self.has_changes && self.rng.u8(0..6) == 0 {
            return self.run_without_restore();
        }
        for round in 0..self.rng.u8(1..=3) {
            self.run_with_faults()?;
            // Later rounds may restore copies of an abandoned history, for which less is promised.
            match self.rng.u8(if round == 0 { 0..9 } else { 4..9 }) {
                0 => self.restore_while_all_are_down()?,
                _ if self.everybody().len() == 1 => self.restore_anyhow()?,
                1 => self.restore_beside_lagging_members()?,
                2 | 3 => self.restore_beside_intact_member()?,
                4 | 5 => self.restore_anyhow()?,
                6 => self.restore_all_holders()?,
                _ => self.repeat_a_term()?,
            }
            if !self.recover()? {
                self.tally.count(Occurrence::LeftToPeople);
                return self.force_recovery();
            }
            self.tally.count(Occurrence::Recovered);
        }
        if self.has_changes {
            return Ok(());
        }
        if self.rng.u8(0..3) == 0 {
            self.run_with_rot()?;
        } else {
            self.run_with_exits()?;
        }
        Ok(())
    }

    pub(super) fn raise_version(&mut self, version: ClusterVersion) -> Checked {
        let has_risen = |cluster: &Self| {
            cluster.newest_membership().members().map(number).all(|at| {
                let process = cluster.members[at].live();
                process.is_none_or(|it| it.node.state.cluster.settings.cluster_version >= version)
            })
        };
        for _ in 0..100 {
            if let Some(leader) = self.leader() {
                let raft = self.members[leader].process().node.driver.raft();
                let members = raft.membership().index;
                self.input(leader, Input::RaiseClusterVersion(version, members))?;
            }
            if self.run_until(Duration::from_millis(200), has_risen)? {
                return Ok(());
            }
        }
        Err((
            PROGRESS,
            format!("the cluster version stays below {version}"),
        ))
    }

    /// Runs through a few ordinary faults, and copies volumes meanwhile. Each one gets at least one copy.
    fn run_with_faults(&mut self) -> Checked {
        self.run_for(50, 300)?;
        self.copy_volumes(&self.everybody());
        for _ in 0..self.rng.u8(0..4) + u8::from(self.has_changes) {
            let at = self.victim();
            match self.rng.u8(0..4) {
                0 => self.crash(at),
                1 => self.isolate(at),
                2 => self.transfer_leadership(None)?,
                _ => {}
            }
            if self.has_changes && self.rng.u8(0..4) == 0 {
                self.change_members()?;
            }
            self.run_for(1, 600)?;
            let some = self.some_members();
            self.copy_volumes(&some);
            self.end_faults()?;
            if self.has_changes && self.rng.u8(0..4) > 0 {
                self.change_members()?;
            }
            self.run_for(1, 400)?;
        }
        Ok(())
    }

    /// Members restart, lose power all at once and die for good. None of that may look like a restore.
    fn run_without_restore(&mut self) -> Checked {
        self.tally.count(Occurrence::NoRestore);
        for _ in 0..self.rng.u8(1..=3) {
            self.run_with_faults()?;
            let victim = self.victim();
            self.lose_for_good(victim)?;
            let failed = match self.rng.bool() {
                true => self.everybody(),
                false => self.some_members(),
            };
            for at in &failed {
                self.crash(*at);
            }
            for at in failed {
                self.run_for(0, 700)?;
                self.start(at)?;
            }
            self.recover()?;
        }
        Ok(())
    }

    /// One member hears all others except the leader, so it sees that they hold entries which it lacks. They all get
    /// old volumes.
    fn restore_all_holders(&mut self) -> Checked {
        let (leader, mut restored) = (self.victim_or_leader(true), self.everybody());
        restored.retain(|at| *at != leader);
        let witness = restored.swap_remove(self.rng.usize(0..restored.len()));
        restored.push(leader);
        self.cut(leader, witness);
        self.run_for(300, 1_000)?;
        for at in &restored {
            self.crash(*at);
        }
        if self.rng.bool() {
            self.end_partitions();
        }
        self.restore_unnoticed(&restored)
    }

    /// An old copy can't wait for voters that it doesn't know, so this is promised only for a fixed membership.
    fn promise_to_keep(&mut self, history: History) {
        self.promises.must_keep = (!self.has_changes).then_some(history);
    }

    /// All members stop, get volumes of any age, and start while they still wait for each other. The newest copy must
    /// win, and nobody may be quarantined.
    fn restore_while_all_are_down(&mut self) -> Checked {
        let mut everybody = self.everybody();
        self.rng.shuffle(&mut everybody);
        for at in &everybody {
            self.crash(*at);
            self.run_for(0, 20)?;
        }
        let intact = usize::from(self.rng.u8(0..3) == 0);
        self.tally.count(match intact {
            0 => Occurrence::AllRestored,
            _ => Occurrence::MajorityBesideRestarted,
        });
        self.restore(&everybody[intact..]);
        self.promise_to_keep(History::default());
        self.rng.shuffle(&mut everybody);
        // Copies that were taken far apart know starts that the others have forgotten.
        let are_far_apart = self.rng.bool();
        // Often the last member starts long after the others could have elected a leader.
        for at in everybody.iter().copied() {
            if Some(&at) == everybody.last() {
                self.run_for(0, 1_000)?;
            }
            self.start_restored(at)?;
            if are_far_apart && self.members[at].volume.was_restored && self.rng.u8(0..4) > 0 {
                self.accuse(at)?;
            }
            let (kept, own) = (self.promises.must_keep, self.members[at].volume.committed);
            self.promises.must_keep = kept.map(|kept| self.histories.longer(kept, own));
            self.run_for(0, 40)?;
        }
        Ok(())
    }

    /// A member knows that its volume was restored, and is a majority together with members that lack the newest
    /// entries. The members that have them return one by one, and may fail again. No acknowledged write may get lost.
    fn restore_beside_lagging_members(&mut self) -> Checked {
        let mut current = self.everybody();
        self.rng.shuffle(&mut current);
        for at in current.split_off(current.len() / 2 + 1) {
            self.isolate(at);
        }
        self.tally.count(Occurrence::RestoreBesideLagging);
        // An isolated leader has stepped down by then.
        self.run_for(1_500, 2_000)?;
        for at in &current {
            self.crash(*at);
        }
        self.end_partitions();
        self.restore(&current[..1]);
        self.start_restored(current[0])?;
        if self.members[current[0]].volume.was_restored {
            self.accuse(current[0])?;
        }
        for at in &current[1..] {
            self.run_for(0, 3_000)?;
            self.start(*at)?;
        }
        self.run_for(0, 700)?;
        for at in &current[1..] {
            self.crash(*at);
        }
        self.run_for(0, 2_500)
    }

    /// Some members get old volumes while a member that has the newest data is reachable for them. Others may lag.
    fn restore_beside_intact_member(&mut self) -> Checked {
        let mut others = self.everybody();
        self.rng.shuffle(&mut others);
        let restored = others.split_off(self.rng.usize(1..others.len()));
        let lagging = others.get(1).copied().filter(|_| self.rng.bool());
        if let Some(lagging) = lagging {
            self.tally.count(Occurrence::RestoreBesideLagging);
            self.isolate(lagging);
            self.run_for(100, 1_000)?;
        }
        for at in &restored {
            self.crash(*at);
        }
        self.run_for(0, 1_000)?;
        let end = |at: &usize| self.histories.end(self.members[*at].volume.committed);
        let intact = others.iter().copied().max_by_key(end).expect("not empty");
        // Without the witness in its memory, only its log protects the data.
        let restarts = self.rng.bool();
        if restarts {
            self.crash(intact);
            self.start(intact)?;
        }
        if restored.len() > others.len() {
            self.tally.count(match restarts {
                true => Occurrence::MajorityBesideRestarted,
                false => Occurrence::MajorityBesideRunning,
            });
        }
        self.end_partitions();
        if let Some(lagging) = lagging {
            self.cut(lagging, intact);
        }
        self.restore(&restored);
        self.promises.must_stay_whole = false;
        self.promise_to_keep(self.members[intact].volume.committed);
        for at in restored {
            self.start_restored(at)?;
            self.run_for(0, 200)?;
        }
        // The leader may fail before the restored members have caught up.
        if let Some(leader) = self.leader().filter(|at| *at != intact && self.rng.bool()) {
            self.crash(leader);
        }
        self.run_for(300, 2_000)
    }

    /// Any members get old volumes, while the others run, restart, are down or are isolated.
    fn restore_anyhow(&mut self) -> Checked {
        let restored = self.some_members();
        if self.rng.bool() {
            let lagging = self.victim();
            self.tally.count(Occurrence::RestoreBesideLagging);
            self.isolate(lagging);
            self.run_for(100, 1_000)?;
            self.end_partitions();
        }
        for at in self.everybody() {
            match self.rng.u8(0..6) {
                _ if restored.contains(&at) => self.crash(at),
                0 | 1 => self.crash(at),
                2 | 3 => self.isolate(at),
                4 => {
                    self.crash(at);
                    self.start(at)?;
                }
                _ => {}
            }
        }
        self.restore_unnoticed(&restored)?;
        self.run_for(0, 1_000)
    }

    /// A leader is elected and isolated. All others go back to before its election, and elect another one.
    fn repeat_a_term(&mut self) -> Checked {
        let everybody = self.everybody();
        for member in &mut self.members {
            member.copies.clear();
        }
        self.copy_volumes(&everybody);
        let before = self.leader();
        self.transfer_leadership(None)?;
        self.run_until(ELECTION_MAX, |it| {
            it.leader().is_some_and(|at| Some(at) != before)
        })?;
        let hidden = self.victim_or_leader(true);
        if self.rng.u8(0..3) == 0 {
            self.run_for(0, 500)?;
        }
        self.isolate(hidden);
        for _ in 0..self.rng.u8(0..60) {
            if self.members[hidden].live().is_some() {
                self.write(hidden)?;
            }
        }
        self.run_for(0, 50)?;
        let restored = Vec::from_iter(everybody.into_iter().filter(|at| *at != hidden));
        for at in &restored {
            self.crash(*at);
        }
        // Otherwise the member will prove the rollback.
        if self.rng.u8(0..4) > 0 {
            self.crash(hidden);
        }
        self.restore_unnoticed(&restored)?;
        // The returning member may then serve the entries that it has replaced to one that has missed them.
        let lagging = self
            .rng
            .choice(restored)
            .filter(|at| self.leader() != Some(*at));
        self.end_partitions();
        if let Some(lagging) = lagging {
            self.crash(lagging);
        }
        self.has_ambushes = true;
        self.start(hidden)?;
        self.run_for(300, 1_500)?;
        self.has_ambushes = false;
        self.transfer_leadership(Some(hidden))?;
        self.run_for(0, 100)
    }

    /// Restores and starts members that are down, and gives them time to elect a leader without the others.
    fn restore_unnoticed(&mut self, restored: &[usize]) -> Checked {
        self.run_for(0, 500)?;
        self.restore(restored);
        (self.promises.must_keep, self.promises.must_stay_whole) = (None, false);
        for at in restored {
            self.start_restored(*at)?;
            self.run_for(0, 200)?;
        }
        self.run_until(ELECTION_MAX, |it| {
            it.leader().is_some_and(|at| restored.contains(&at))
        })?;
        let longest_ms = if self.rng.bool() { 100 } else { 1_500 };
        self.run_for(0, longest_ms)?;
        // Heartbeats only tell of the latest leadership, so entries or a snapshot must reveal an earlier fork.
        if self.rng.u8(0..3) == 0 {
            self.run_for(0, 1_500)?;
            let to = self.rng.choice(restored).copied();
            self.transfer_leadership(to)?;
            self.run_for(0, 500)?;
        }
        Ok(())
    }

    pub(super) fn copy_volumes(&mut self, members: &[usize]) {
        for at in members {
            let member = &mut self.members[*at];
            member.copies.push(member.volume.copy(&mut self.rng));
            self.print(format_args!("the volume of {} is copied", id(*at)));
        }
    }

    /// Replaces the volumes of members that are down by random copies, usually all in the same way.
    fn restore(&mut self, members: &[usize]) {
        let (first, second) = match self.rng.u8(0..5) {
            0 | 1 => (Restore::InPlace, Restore::InPlace),
            2 | 3 => (Restore::Files, Restore::Files),
            _ => (Restore::InPlace, Restore::Files),
        };
        let (some, others) = members.split_at(self.rng.usize(0..=members.len()));
        self.restore_as(some, first);
        self.restore_as(others, second);
    }

    /// A member that is too new to have a copy keeps its volume.
    pub(super) fn restore_as(&mut self, members: &[usize], how: Restore) {
        for at in members {
            let member = &mut self.members[*at];
            let Some(copy) = self.rng.choice(&member.copies) else {
                continue;
            };
            let replaced = member.volume.committed;
            member.volume = copy.copy(&mut self.rng);
            member.volume.replaced = replaced;
            member.volume.is_copy |= how == Restore::Files;
            member.volume.record.shows_copy |= how == Restore::Files;
            self.promises.has_rollback_in_place |= !member.volume.is_copy;
            self.promises.replaced.push(replaced);
            let [old, new] =
                [member.volume.committed, replaced].map(|it| self.histories.membership(it));
            if old.voters != new.voters {
                self.tally.count(Occurrence::RestoreBeforeChange);
            }
            self.print(format_args!(
                "the volume of {} is restored: {how:?}",
                id(*at)
            ));
            self.tally.count(match how {
                Restore::InPlace => Occurrence::Restore,
                Restore::Files => Occurrence::RestoreOfFiles,
            });
        }
        self.promises.restored_at = self.now;
        self.promises.has_quarantined = false;
        if self.has_changes {
            (self.promises.must_keep, self.promises.must_stay_whole) = (None, false);
        }
    }

    pub(super) fn start_restored(&mut self, at: usize) -> Checked {
        self.start(at)?;
        self.promises.restored_at = self.now;
        Ok(())
    }

    /// Asks the leader to transfer leadership to this member, or to a random other one.
    pub(super) fn transfer_leadership(&mut self, to: Option<usize>) -> Checked {
        let Some(leader) = self.leader() else {
            return Ok(());
        };
        let raft = self.members[leader].process().node.driver.raft();
        let voters = raft.membership().voters.iter().copied().map(number);
        let others = Vec::from_iter(voters.filter(|at| *at != leader));
        match to.or(self.rng.choice(others)) {
            Some(to) => self.input(leader, Input::TransferLeader(id(to))).map(drop),
            None => Ok(()),
        }
    }

    /// Selects a member. The leader is as likely as all others together.
    fn victim(&mut self) -> usize {
        let prefers_leader = self.rng.bool();
        self.victim_or_leader(prefers_leader)
    }

    fn victim_or_leader(&mut self, prefers_leader: bool) -> usize {
        let leader = self.leader().filter(|_| prefers_leader);
        let everybody = self.everybody();
        leader.unwrap_or_else(|| everybody[self.rng.usize(0..everybody.len())])
    }

    /// Selects at least one member.
    fn some_members(&mut self) -> Vec<usize> {
        let mut members = self.everybody();
        self.rng.shuffle(&mut members);
        members.truncate(self.rng.usize(1..=members.len()));
        members
    }
}
