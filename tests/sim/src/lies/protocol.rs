//! Stands in for all that the server exchanges about restored volumes: handshakes, pings, and the rounds in which a
//! member without a vote asks its peers about their logs. Module `handshake` has the contents of the first two.

use std::collections::BTreeMap;

use raftery_driver::{Input, LogReport};
use raftery_raft::{DiskRollback, MemberId};

use super::member::{Call, Process};
use super::{Checked, Cluster, Occurrence, ProcessEvent, id, number};
use crate::handshake::Welcome;

/// The peers that will still be asked, and the reports of the others.
pub(super) struct Round {
    waiting: Vec<usize>,
    reports: BTreeMap<MemberId, LogReport>,
}

impl Process {
    /// Returns true if the member tells its administrator that acknowledged writes may be missing.
    pub(super) fn reports_loss(&self) -> bool {
        self.node.driver.divergence().is_some()
    }
}

impl Cluster<'_> {
    /// The member `to` accepts the stream with this number, and answers its handshake.
    pub(super) fn accept(&mut self, from: usize, to: usize, stream: u64) -> Checked<Welcome> {
        let caller = self.members[from].process();
        let hello = caller.handshakes.hello(&caller.node.driver);
        let response = self.input(to, Input::StreamOpened(id(from), stream))?;
        let peer = self.members[to].process();
        Ok(peer.handshakes.welcome(&peer.node.driver, hello, &response))
    }

    pub(super) fn on_welcome(&mut self, at: usize, peer: usize, welcome: &Welcome) -> Checked {
        let handshakes = &self.members[at].process().handshakes;
        for input in handshakes.on_welcome::<Call>(welcome) {
            if matches!(input, Input::Connected(..)) {
                self.on_connected(at, peer);
            }
            self.input(at, input)?;
        }
        Ok(())
    }

    pub(super) fn answer_ping(&mut self, from: usize, to: usize) {
        let peer = self.members[to].process();
        let pong = peer.handshakes.pong(&peer.node.driver);
        let sender = self.members[from].process();
        sender.handshakes.witness(id(to), pong);
    }

    /// A peer proves that it has seen a start which the member's restored volume has forgotten.
    pub(super) fn accuse(&mut self, at: usize) -> Checked {
        self.members[at].process().is_accused = true;
        self.tally.count(Occurrence::ForgottenStart);
        // This names no peer, so that it counts whatever the peers' histories are.
        let claim = Input::RollbackClaimed(id(at), DiskRollback::BootCounterWentBack);
        self.input(at, claim).map(drop)
    }

    /// A member can ask only those whose URLs it knows.
    pub(super) fn begin_round(&mut self, at: usize) {
        let node = &self.members[at].process().node;
        let members = node.driver.raft().membership().members();
        let known =
            members.filter(|it| *it != id(at) && node.state.cluster.members.contains_key(it));
        let mut waiting = Vec::from_iter(known.map(number));
        self.rng.shuffle(&mut waiting);
        let reports = BTreeMap::new();
        let round = ProcessEvent::Ask(Round { waiting, reports });
        self.schedule(at, (1_000, 200_000), round);
    }

    /// Each peer reports at another moment, and the reports take time to arrive.
    pub(super) fn continue_round(&mut self, at: usize, mut round: Round) -> Checked {
        if let Some(peer) = round.waiting.pop() {
            if !self.is_cut(at, peer) && self.members[peer].live().is_some() {
                let report = self.members[peer].process().node.driver.report_log();
                round.reports.insert(id(peer), report);
            }
            let pause = self.usually((100, 2_000), (20_000, 400_000));
            self.schedule(at, pause, ProcessEvent::Ask(round));
            return Ok(());
        }
        let (now, process) = (self.now, self.members[at].process());
        if process.has_lost_vote {
            process.node.driver.on_log_reports(now, round.reports);
            self.begin_round(at);
        }
        self.end_turn(at)
    }
}
