//! The effects of judging members on Raft, beside those of the real scores: changed timers, requests to delay
//! campaigns, and leaders that resign. The values are random, so that unusual ones occur as well.

use std::collections::BTreeMap;
use std::time::Duration;

use raftery_behaviour::Obstacle;
use raftery_raft::{MemberId, Timers};

use super::{BrokenProperty, World};
use crate::faults::micros;
use crate::member::Input;

impl World<'_> {
    /// Changes the timers of a random member. If it leads, it may instead ask the others to delay
    /// their elections, or resign.
    pub(super) fn judge(&mut self) -> Result<(), BrokenProperty> {
        let awake = self.members.iter().filter(|(_, member)| {
            let running = member.running.as_ref();
            running.is_some_and(|running| !running.is_suspended())
        });
        let awake: Vec<_> = awake.map(|(id, _)| *id).collect();
        let Some(&id) = self.rng.choice(&awake) else {
            return Ok(());
        };
        let load = self.rng.u64(0..10_000);
        self.step(id, Input::ClientLoad(load));
        self.step(id, Input::ValuesRepaired(load as u32 % 2));
        // These only change verdicts.
        let peer = awake[load as usize % awake.len()];
        self.step(id, Input::TimerDelay(Duration::from_micros(load * 5)));
        self.step(id, Input::PeerClock(peer, load as i64));
        self.step(
            id,
            Input::Obstacle(
                peer,
                load.is_multiple_of(2).then_some(Obstacle::Certificate),
            ),
        );
        if load.is_multiple_of(4) {
            self.step(id, Input::Stopping);
        }
        if self.rng.bool() {
            return self.change_timers(id);
        }
        if !self.leads(id) {
            // A false alarm, at this member and at about half of the others.
            let leader = self.leader().unwrap_or(id);
            for other in awake.into_iter().filter(|other| *other >= id) {
                self.input(other, |it, now| it.raft_mut().on_peer_gone(now, leader))?;
            }
            return Ok(());
        }
        if self.rng.u8(0..8) == 0 {
            self.faults().resignations += 1;
            let to = self.input(id, |it, now| it.raft_mut().resign(now))?;
            self.print(format_args!("{id} resigns in favour of {to:?}"));
            return Ok(());
        }
        let members: Vec<_> = self.members.keys().copied().collect();
        let mut wishes = BTreeMap::new();
        for member in members {
            wishes.insert(member, self.random_delay());
        }
        self.faults().delays += 1;
        self.input(id, |it, _| it.raft_mut().set_election_delays(wishes))
            .map(drop)
    }

    fn change_timers(&mut self, id: MemberId) -> Result<(), BrokenProperty> {
        let election_timeout = micros(&mut self.rng, 150_000, 600_000);
        let timers = Timers {
            heartbeat_interval: micros(&mut self.rng, 10_000, 50_000),
            election_timeout,
        };
        self.faults().retimed += 1;
        self.input(id, |it, now| it.raft_mut().set_timers(now, timers))
            .map(drop)
    }

    /// Returns a random delay: often none, sometimes one that is longer than members accept.
    fn random_delay(&mut self) -> Duration {
        match self.rng.u8(0..8) {
            0..4 => Duration::ZERO,
            4..7 => micros(&mut self.rng, 0, 200_000),
            _ => Duration::from_secs(3600),
        }
    }
}
