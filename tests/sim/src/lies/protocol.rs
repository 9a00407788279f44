//! Stands in for all that the server exchanges about restored volumes: handshakes, pings, and the rounds in which a
//! member without a vote asks its peers about their logs. Module `handshake` has the contents of the first two.

use std::collections::BTreeMap;

use raftery_driver::{Input, LogReport, Question, VolumeStatus};
use raftery_raft::{DiskRollback, MemberId};

use super::member::{Call, Process};
use super::{Checked, Cluster, Occurrence, ProcessEvent, id, number};
use crate::handshake::Welcome;

/// The peers that will still be asked, and the reports of the others.
pub(super) struct Round {
    waiting: Vec<usize>,
    question: Question,
    reports: BTreeMap<MemberId, LogReport>,
}

impl Process {
    pub(super) fn question(&self) -> Option<&Question> {
        self.node.driver.volume_status().question.as_ref()
    }

    /// Returns true if the log has another leader's mark for a term that `other` has applied. Equal terms then prove nothing.
    pub(super) fn has_rival_of(&self, other: &Self) -> bool {
        self.marks.iter().any(|mark| {
            let mut theirs = other.node.state.cluster.leaderships.iter();
            theirs.any(|it| it.at().term == mark.at().term && it != mark)
        })
    }

    /// Returns true if the member tells its administrator that acknowledged writes may be missing.
    pub(super) fn reports_loss(&self) -> bool {
        let driver = &self.node.driver;
        driver.divergence().is_some() || driver.volume_status().missing.is_some()
    }
}

impl Cluster<'_> {
    /// The member `to` gets the statements that `from` has kept of it, in a handshake or with the notice of its removal.
    pub(super) fn return_statements(&mut self, from: usize, to: usize) -> Checked {
        let sender = self.members[from].process();
        let statements = sender.handshakes.statements(&sender.node.driver, id(to));
        let handshakes = &self.members[to].process().handshakes;
        let inputs = handshakes.verify::<Call>(id(from), statements, false);
        inputs
            .into_iter()
            .try_for_each(|it| self.input(to, it).map(drop))
    }

    /// The member `to` accepts the stream with this number, and answers its handshake.
    pub(super) fn accept(&mut self, from: usize, to: usize, stream: u64) -> Checked<Welcome> {
        let caller = self.members[from].process();
        let hello = caller.handshakes.hello(&caller.node.driver);
        let introductions = caller.handshakes.introductions(&caller.node.driver);
        let peer = self.members[to].process();
        if peer.node.driver.raft().last_index().0 == 0 {
            peer.handshakes.adopt(introductions);
            self.store_record(to);
        }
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

    pub(super) fn answer_ping(&mut self, from: usize, to: usize) -> Checked {
        let peer = self.members[to].process();
        let pong = peer.handshakes.pong(&peer.node.driver);
        let sender = self.members[from].process();
        let [holds, ..] = sender.handshakes.on_pong::<Call>(id(to), pong);
        let membership = sender.node.driver.raft().membership().index;
        if sender.handshakes.store(id(to), pong, membership) {
            self.schedule(from, (1_000, 20_000), ProcessEvent::StoreRecord);
        }
        self.input(from, holds).map(drop)
    }

    pub(super) fn on_volume_status(&mut self, at: usize, status: &VolumeStatus) -> Checked {
        self.print(format_args!("{} has {status:?}", id(at)));
        self.schedule(at, (1_000, 20_000), ProcessEvent::StoreRecord);
        if !self.members[at].process().is_asking {
            self.begin_round(at);
        }
        if let Some(missing) = status.missing {
            self.tally.count(match missing.is_overwritten {
                true => Occurrence::LossReported,
                false => Occurrence::WaitForMissingWrites,
            });
        }
        self.check_volume_status(at, status)
    }

    pub(super) fn store_record(&mut self, at: usize) {
        let member = &mut self.members[at];
        let process = member.process.as_ref().expect("it runs");
        let (status, record) = (
            process.node.driver.volume_status(),
            &mut member.volume.record,
        );
        record.shows_copy &= !status.is_current;
        record.statements.clone_from(&process.handshakes.stored);
        record.evidence.clone_from(&status.evidence);
    }

    /// A peer proves that it has seen a start which the member's restored volume has forgotten.
    pub(super) fn accuse(&mut self, at: usize) -> Checked {
        self.members[at].process().is_accused = true;
        self.tally.count(Occurrence::ForgottenStart);
        // This names no peer, so that it counts whatever the peers' histories are.
        let claim = Input::RollbackClaimed(id(at), DiskRollback::BootCounterWentBack);
        self.input(at, claim).map(drop)
    }

    fn begin_round(&mut self, at: usize) {
        let process = self.members[at].process();
        let question = process.question().cloned();
        process.is_asking = question.is_some();
        let Some(question) = question else {
            return;
        };
        let mut waiting = Vec::from_iter(question.members.iter().copied().map(number));
        self.rng.shuffle(&mut waiting);
        let round = Box::new(Round {
            waiting,
            question,
            reports: BTreeMap::new(),
        });
        self.schedule(at, (1_000, 200_000), ProcessEvent::Ask(round));
    }

    /// Each peer reports at another moment, and the reports take time to arrive.
    pub(super) fn continue_round(&mut self, at: usize, mut round: Box<Round>) -> Checked {
        if let Some(peer) = round.waiting.pop() {
            if !self.is_cut(at, peer) && self.members[peer].live().is_some() {
                let driver = &mut self.members[peer].process().node.driver;
                round
                    .reports
                    .insert(id(peer), driver.report_log(self.now, &round.question));
                self.end_turn(peer)?;
            }
            let pause = self.usually((100, 2_000), (20_000, 400_000));
            self.schedule(at, pause, ProcessEvent::Ask(round));
            return Ok(());
        }
        let (now, process) = (self.now, self.members[at].process());
        let before = process.node.driver.divergence();
        process.node.driver.on_log_reports(now, round.reports);
        if process.node.driver.divergence() != before {
            self.check_quarantine_by_report(at)?;
        }
        self.end_turn(at)?;
        self.begin_round(at);
        Ok(())
    }
}
