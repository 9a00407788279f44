//! Simulates the contents of handshakes and ping responses, as the server's transport sends them.

use std::collections::BTreeMap;

use raftery_driver::{Clients, Driver, Input, OwnStatement, Response, Stamp};
use raftery_raft::{DiskRollback, LogId, LogIndex, MemberId};

/// The statement of a process that it has stored this committed entry.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Held {
    process: u64,
    stamp: Stamp,
}

/// The statements of a peer that a member has in its memory, and on its volume.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Statements {
    latest: Option<Held>,
    stored: Option<Held>,
}

/// The answer to a ping.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pong {
    held: Held,
    is_full: bool,
    is_quarantined: bool,
    pub(crate) is_damaged: bool,
}

/// The handshake with which a member opens a data stream.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Hello {
    from: MemberId,
    last_index: LogIndex,
}

/// The answer to a [`Hello`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Welcome {
    from: MemberId,
    process: u64,
    leader_log_end: Option<LogId>,
    committed: Option<Stamp>,
    statements: Statements,
    rollback: Option<DiskRollback>,
}

/// One process's side of these exchanges.
#[derive(Debug, Default)]
pub(crate) struct Handshakes {
    me: MemberId,
    process: u64,
    /// The highest statement of each peer.
    witnessed: BTreeMap<MemberId, Held>,
    /// The statement of each peer that it has the last membership.
    pub(crate) stored: BTreeMap<MemberId, Held>,
}

impl Handshakes {
    pub(crate) fn new(me: MemberId, process: u64) -> Self {
        Self {
            me,
            process,
            ..Self::default()
        }
    }

    pub(crate) fn hello(&self, driver: &Driver<impl Clients>) -> Hello {
        Hello {
            from: self.me,
            last_index: driver.raft().last_index(),
        }
    }

    /// Answers a handshake, given the driver's response to `Input::StreamOpened`.
    pub(crate) fn welcome(
        &self,
        driver: &Driver<impl Clients>,
        hello: Hello,
        response: &Response,
    ) -> Welcome {
        let Response::Accepted {
            leader_log_end,
            committed,
        } = *response
        else {
            unreachable!("a driver accepts every stream");
        };
        let status = driver.raft().status();
        let matched = status.progress.get(&hello.from).map(|peer| peer.matched);
        let lost = matched.filter(|matched| *matched > hello.last_index);
        Welcome {
            from: self.me,
            process: self.process,
            leader_log_end,
            committed,
            statements: self.statements(driver, hello.from),
            rollback: lost.map(|acknowledged| DiskRollback::LogEndsEarly {
                term: status.term,
                acknowledged,
            }),
        }
    }

    pub(crate) fn on_welcome<C: Clients>(&self, welcome: &Welcome) -> Vec<Input<C>> {
        let peer = welcome.from;
        let committed = (welcome.committed).map(|stamp| Input::PeerCommitted(peer, stamp));
        let mut inputs = Vec::from_iter(committed);
        inputs.extend(self.verify(peer, welcome.statements, true));
        inputs.push(Input::Connected(
            peer,
            welcome.process,
            welcome.leader_log_end,
        ));
        inputs.extend((welcome.rollback).map(|evidence| Input::RollbackClaimed(peer, evidence)));
        inputs
    }

    pub(crate) fn pong(&self, driver: &Driver<impl Clients>) -> Pong {
        let (process, stamp) = (self.process, driver.held());
        Pong {
            held: Held { process, stamp },
            is_full: !driver.has_space(),
            is_quarantined: driver.divergence().is_some(),
            is_damaged: false,
        }
    }

    pub(crate) fn on_pong<C: Clients>(&mut self, peer: MemberId, pong: Pong) -> [Input<C>; 3] {
        let known = self.witnessed.entry(peer).or_insert(pong.held);
        if pong.held.stamp.at.index >= known.stamp.at.index {
            *known = pong.held;
        }
        [
            Input::PeerHolds(peer, (!pong.is_quarantined).then_some(pong.held.stamp)),
            Input::PeerSpace(peer, pong.is_full),
            Input::PeerDamage(peer, pong.is_damaged),
        ]
    }

    /// Returns true if this is the peer's first statement that it has the membership with this index.
    pub(crate) fn store(&mut self, peer: MemberId, pong: Pong, membership: LogIndex) -> bool {
        let has_it = |held: &Held| held.stamp.at.index >= membership;
        let is_new = has_it(&pong.held) && !self.stored.get(&peer).is_some_and(has_it);
        if is_new {
            self.stored.insert(peer, pong.held);
        }
        is_new
    }

    /// Returns the statements that a caller brings to a member with an empty log.
    pub(crate) fn introductions(&self, driver: &Driver<impl Clients>) -> Vec<(MemberId, Held)> {
        let all = (self.stored.clone().into_iter()).chain([(self.me, self.pong(driver).held)]);
        Vec::from_iter(all.filter(|_| driver.divergence().is_none()))
    }

    pub(crate) fn adopt(&mut self, introductions: Vec<(MemberId, Held)>) {
        for (id, held) in introductions {
            let known = self.stored.entry(id).or_insert(held);
            if known.stamp.at.index < held.stamp.at.index {
                *known = held;
            }
        }
    }

    /// A quarantined member reports no rollbacks, because its evidence is from an abandoned history.
    pub(crate) fn statements(&self, driver: &Driver<impl Clients>, peer: MemberId) -> Statements {
        if driver.divergence().is_some() {
            return Statements::default();
        }
        Statements {
            latest: self.witnessed.get(&peer).copied(),
            stored: self.stored.get(&peer).copied(),
        }
    }

    /// Only the statements of earlier processes are evidence. Only an accepted handshake `may_vouch`.
    pub(crate) fn verify<C: Clients>(
        &self,
        by: MemberId,
        statements: Statements,
        may_vouch: bool,
    ) -> Vec<Input<C>> {
        let all = [(statements.latest, may_vouch), (statements.stored, false)];
        let inputs = all.into_iter().filter_map(|(held, is_latest)| {
            let stamp = held.filter(|it| it.process != self.process)?.stamp;
            let statement = OwnStatement {
                index: stamp.at.index,
                stamp: Some(stamp),
                is_latest,
            };
            Some(Input::Witnessed(by, statement))
        });
        inputs.collect()
    }
}
