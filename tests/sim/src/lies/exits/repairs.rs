//! Each of three members loses 100 values at one moment, and each value stays intact on only one of them. Clients go on
//! reading and comparing values, and the network fails now and then. The members take the steps of the server's
//! `handle/value_repair.rs`. None may fail, and all must have the same data in the end.

use raftery_driver::{Input, have_diverged};
use raftery_fs::MemFs;
use raftery_state::State;
use raftery_store::{HistoryPosition, LostValue};

use super::WAIT_MAX;
use crate::lies::history::LITERAL_BYTES;
use crate::lies::properties::{PROGRESS, require};
use crate::lies::{Checked, Cluster, Occurrence, disk_violation, id};
use crate::store_maintenance::StoreMaintenance;

const REPAIRED: &str = "a value that one member has is repaired on all";

/// Two of three members lose each of them.
const VALUES: usize = 150;
const ROUNDS_MAX: usize = 400;

impl Cluster<'_> {
    pub(super) fn run_with_repairs(&mut self) -> Checked {
        let members = self.running();
        let first = self.state(members[0]).store.revision() + 1;
        // A compaction that is on its way would make some of the first values dead.
        let last = first + 20 + VALUES as i64;
        let is_ready = self.run_until(4 * WAIT_MAX, |it| {
            let mut running = it.members.iter().flat_map(|it| &it.process);
            it.has_settled(last)
                && running.all(|it| matches!(it.node.maintenance, StoreMaintenance::Idle))
        })?;
        require(is_ready, PROGRESS, || "the writes have stopped".into())?;
        self.damage_newest_values(&members)?;

        let mut repaired = 0;
        for round in 0..ROUNDS_MAX {
            match self.rng.u8(0..8) {
                0 if round < 20 => self.isolate(members[round % 3]),
                0..4 => self.end_partitions(),
                _ => {}
            }
            self.run_for(20, 200)?;
            for at in members.clone() {
                // At first, only clients find the damage.
                if round >= 10 && self.rng.u8(0..4) == 0 {
                    self.scrub(at)?;
                }
                repaired += self.fetch_lost_values(at, &members)?;
            }
            let is_whole = |at: &usize| {
                let store = &self.state(*at).store;
                store.check().is_ok() && store.hash().is_ok()
            };
            if round >= 20 && members.iter().all(is_whole) {
                break;
            }
        }
        self.end_partitions();
        // A snapshot may have replaced the store of a member that was isolated.
        require(repaired >= VALUES / 2, REPAIRED, || {
            format!("only {repaired} values were fetched")
        })?;
        self.check_hashes_agree(&members)?;
        self.cut_power()?;
        self.check_hashes_agree(&members)?;
        self.tally.count(Occurrence::RepairFromPeers);
        Ok(())
    }

    fn state(&self, at: usize) -> &State<MemFs> {
        &self.members[at]
            .process
            .as_ref()
            .expect("it runs")
            .node
            .state
    }

    /// Returns true if all running members have applied the same entries, and reached this revision.
    fn has_settled(&self, revision: i64) -> bool {
        let running = self.running();
        let first = self.state(running[0]);
        first.store.revision() >= revision
            && (running.iter()).all(|at| self.state(*at).applied() == first.applied())
    }

    fn damage_newest_values(&mut self, members: &[usize]) -> Checked {
        let store = &self.state(members[0]).store;
        let from = HistoryPosition::start_of(store.revision() + 1 - VALUES as i64);
        let located = (store.locate_events(from, usize::MAX, |_| true)).expect("none is compacted");
        let read = located.events.iter().map(|it| it.read(false));
        let events = Vec::from_iter(read.map(|it| it.expect("nothing is damaged yet")));
        assert_eq!(events.len(), VALUES);
        for (number, at) in members.iter().enumerate() {
            self.sync_store(*at)?;
            for (_, event) in (events.iter().enumerate()).filter(|(it, _)| it % 3 != number) {
                let (bits, bytes) = (self.rng.u8(1..=8), event.kv.value[LITERAL_BYTES].to_vec());
                self.flip_bits(*at, bits, Some((bytes, Occurrence::RotInCurrentValue)));
            }
        }
        Ok(())
    }

    /// Asks one peer, and returns the number of values that are repaired.
    fn fetch_lost_values(&mut self, at: usize, members: &[usize]) -> Checked<usize> {
        let peer = members[self.rng.usize(0..members.len())];
        if peer == at || self.cuts.contains(&(at.min(peer), at.max(peer))) {
            return Ok(0);
        }
        let [own, theirs] = [at, peer].map(|it| self.state(it));
        let [a, b] = [own, theirs].map(|it| (&it.cluster.leaderships[..], it.applied()));
        require(!have_diverged(a, b), REPAIRED, || {
            format!("{} takes {} for a stranger", id(peer), id(at))
        })?;
        let lost = own.store.lost_values();
        let copy = |it: &LostValue<MemFs>| theirs.store.find_copy(&it.id())?.read();
        let copies = Vec::from_iter(lost.iter().filter_map(|it| Some((it, copy(it).ok()?))));
        let patched = LostValue::patch_all(&copies).map_err(disk_violation)?;
        require(patched.len() == copies.len(), REPAIRED, || {
            format!("{} refuses a copy of {}", id(at), id(peer))
        })?;
        let process = self.members[at].process();
        process.node.state.store.on_patched(&patched);
        if process.is_stalled && !patched.is_empty() {
            self.tally.count(Occurrence::StallEnded);
        }
        self.input(at, Input::ValuesRepaired(patched.len() as u32))?;
        Ok(patched.len())
    }

    /// Waits for further writes first.
    fn check_hashes_agree(&mut self, members: &[usize]) -> Checked {
        let newest = members
            .iter()
            .map(|at| self.state(*at).store.revision())
            .max();
        let has_settled = self.run_until(WAIT_MAX, |it| it.has_settled(newest.unwrap_or(0) + 1))?;
        require(has_settled, PROGRESS, || "a member stays stalled".into())?;
        let hashes = members.iter().map(|at| self.state(*at).store.hash());
        let hashes = hashes
            .collect::<Result<Vec<_>, _>>()
            .map_err(disk_violation)?;
        require(hashes.iter().all(|it| *it == hashes[0]), REPAIRED, || {
            format!("the hashes are {hashes:?}")
        })
    }
}
