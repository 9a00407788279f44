//! Ambushes: faults that wait for the moment at which they do the most harm.
//!
//! Random faults hardly ever isolate a leader at the very moment of a hand-over. Nor do they often
//! resume a suspended leader when only its expired lease prevents a stale read. A scenario waits for
//! such a moment. Then it uses the same faults that also happen at random: it cuts links, delays
//! messages, crashes or suspends members, damages a disk, and lets clients send requests where it
//! matters. It never changes what a member may do.
//!
//! Each scenario has a file of its own. Only one runs at a time, and other faults pause meanwhile, so
//! that they don't interfere.

mod figure_eight;
mod forgotten_promise;
mod halves;
mod hand_over;
mod lagging_store;
mod later_term;
mod new_half;
mod old_half;
mod outslept_lease;
mod parted_halves;
mod rotten_witness;

use std::time::Duration;

use raftery_raft::{ConfChange, Instant, MemberId, RoleKind};

use super::{BrokenProperty, World};
use crate::Reads;
use crate::faults::micros;
use crate::network::Envelope;
use crate::queue::Event;
use figure_eight::FigureEight;
use forgotten_promise::ForgottenPromise;
use hand_over::HandOver;
use lagging_store::LaggingStore;
use later_term::LaterTerm;
use new_half::NewHalf;
use old_half::OldHalf;
use outslept_lease::OutsleptLease;
use parted_halves::PartedHalves;
use rotten_witness::RottenWitness;

/// How many writes clients send.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Clients {
    #[default]
    Usual,
    Quiet,
    Busy,
}

/// The conditions that the current scenario requires.
#[derive(Debug, Default)]
pub(super) struct Conditions {
    pub(super) clients: Clients,
    /// The member that all clients read from.
    pub(super) reads_at: Option<MemberId>,
    /// The member whose state machine applies entries late.
    pub(super) slow_machine: Option<MemberId>,
    /// The member whose store takes long to sync.
    pub(super) slow_store: Option<MemberId>,
    /// Whether other faults and the operator pause.
    pub(super) are_faults_paused: bool,
    /// Whether the operator works even though other faults pause.
    pub(super) is_operator_active: bool,
    /// The last member that asked another one to campaign.
    pub(super) last_transfer_from: Option<MemberId>,
}

/// The current scenario and the time at which it ends.
#[derive(Debug)]
pub(super) struct Scenario {
    plot: Plot,
    until: Instant,
}

#[derive(Debug)]
enum Plot {
    FigureEight(FigureEight),
    ForgottenPromise(ForgottenPromise),
    HandOver(HandOver),
    LaggingStore(LaggingStore),
    LaterTerm(LaterTerm),
    NewHalf(NewHalf),
    OldHalf(OldHalf),
    OutsleptLease(OutsleptLease),
    PartedHalves(PartedHalves),
    RottenWitness(RottenWitness),
    /// Waits for the operator to make a joint change, while other faults pause and all members
    /// catch up.
    AwaitChange,
    /// The scenario was triggered. Its conditions stay for a while.
    Triggered,
}

/// How a scenario continues after checking its conditions.
#[derive(Debug)]
enum Next {
    Wait(Plot),
    /// It was triggered. Its conditions stay for this long.
    Triggered(Duration),
    Over,
}

impl World<'_> {
    /// Prepares a random scenario, if the cluster's state allows it.
    pub(super) fn prepare_scenario(&mut self) -> Result<(), BrokenProperty> {
        if self.scenario.is_some() || self.importer.is_some() || !self.network.cuts().is_empty() {
            self.try_again();
            return Ok(());
        }
        // Prepare some of them more often, because the cluster is rarely in the required state.
        let prepared = match self.rng.u8(0..28) {
            // The others don't show whether clocks that stand still make reads stale.
            _ if self.options.reads != Reads::Correct => OutsleptLease::prepare(self),
            0..2 => HandOver::prepare(self)?,
            2..4 => ForgottenPromise::prepare(self),
            4..6 => OutsleptLease::prepare(self),
            6..8 => LaggingStore::prepare(self),
            8..12 => LaterTerm::prepare(self),
            12..20 => RottenWitness::prepare(self),
            20..24 => FigureEight::prepare(self),
            _ => self.await_change(),
        };
        if let Some((plot, patience)) = prepared {
            self.await_moment(plot, patience);
            self.schedule_next(Event::Scenario);
        } else {
            self.try_again();
        }
        Ok(())
    }

    /// Waits for a joint change, if the operator is about to make one.
    fn await_change(&mut self) -> Option<(Plot, Duration)> {
        let membership = &self.members[&self.leader()?].status()?.membership;
        let is_near = membership.voters.len() <= self.size
            && !membership.learners.is_empty()
            && !membership.is_joint();
        if !is_near {
            return None;
        }
        self.conditions.are_faults_paused = true;
        self.conditions.is_operator_active = true;
        Some((Plot::AwaitChange, Duration::from_millis(2500)))
    }

    /// Tries again soon, because the cluster wasn't in the required state.
    fn try_again(&mut self) {
        let pause = micros(&mut self.rng, 20_000, 100_000);
        self.schedule_in(pause, Event::Scenario);
    }

    /// Called after the leader accepted a membership change. If it leads to a joint configuration,
    /// a scenario may be prepared for it.
    pub(super) fn prepare_change_scenario(&mut self, leader: MemberId, change: &ConfChange) {
        let awaits = |scenario: &Scenario| matches!(scenario.plot, Plot::AwaitChange);
        let is_free = self.scenario.as_ref().is_none_or(awaits);
        if !is_free || !self.network.cuts().is_empty() {
            return;
        }
        let prepared = match self.rng.u8(0..3) {
            0 => PartedHalves::prepare(self, leader, change),
            1 => OldHalf::prepare(self, leader, change),
            _ => NewHalf::prepare(self, leader, change),
        };
        if let Some((plot, patience)) = prepared {
            self.conditions.is_operator_active = false;
            self.await_moment(plot, patience);
        }
    }

    fn await_moment(&mut self, plot: Plot, patience: Duration) {
        self.print(format_args!("scenario prepared: {plot:?}"));
        let until = self.now + patience;
        self.scenario = Some(Scenario { plot, until });
        self.check_again_in(patience);
    }

    /// Makes the scenario check its conditions at a later time, even if no other event happens then.
    fn check_again_in(&mut self, delay: Duration) {
        self.schedule_in(delay, Event::CheckScenario);
    }

    /// Checks after each event whether the scenario can continue.
    pub(super) fn check_scenario(&mut self) -> Result<(), BrokenProperty> {
        let Some(Scenario { plot, until }) = self.scenario.take() else {
            return Ok(());
        };
        if self.now >= until {
            self.end_scenario();
            return Ok(());
        }
        let next = match plot {
            Plot::FigureEight(plot) => plot.advance(self),
            Plot::ForgottenPromise(plot) => plot.advance(self),
            Plot::HandOver(plot) => plot.advance(self),
            Plot::LaggingStore(plot) => plot.advance(self),
            Plot::LaterTerm(plot) => plot.advance(self),
            Plot::NewHalf(plot) => plot.advance(self),
            Plot::OldHalf(plot) => plot.advance(self),
            Plot::OutsleptLease(plot) => plot.advance(self),
            Plot::PartedHalves(plot) => plot.advance(self),
            Plot::RottenWitness(plot) => plot.advance(self),
            Plot::AwaitChange => Next::Wait(Plot::AwaitChange),
            Plot::Triggered => Next::Wait(Plot::Triggered),
        };
        match next {
            Next::Wait(plot) => self.scenario = Some(Scenario { plot, until }),
            Next::Triggered(lasts) => self.await_moment(Plot::Triggered, lasts),
            Next::Over => self.end_scenario(),
        }
        Ok(())
    }

    /// Ends the scenario and all its conditions.
    pub(super) fn end_scenario(&mut self) {
        self.scenario = None;
        self.conditions = Conditions::default();
        let held = self.network.end_scenario();
        self.deliver_late(held);
    }

    /// Delivers messages that were held back, in any order.
    fn deliver_late(&mut self, held: Vec<Envelope>) {
        self.deliver_after(Duration::ZERO, held);
    }

    /// Like [`World::deliver_late`], after an additional delay.
    fn deliver_after(&mut self, delay: Duration, held: Vec<Envelope>) {
        for envelope in held {
            let member = envelope.message.to;
            let Some(process) = self.members.get(&member).map(|receiver| receiver.process) else {
                continue;
            };
            self.report.faults.delayed += 1;
            let takes = delay + micros(&mut self.rng, 300, 2_000);
            let event = Event::Deliver {
                member,
                process,
                envelope,
            };
            self.schedule_in(takes, event);
        }
    }

    /// Returns a leader and its other voters, if all of them are running and follow it. If leaders
    /// use leases, it has one.
    pub(super) fn calm_cluster(&self) -> Option<(MemberId, Vec<MemberId>)> {
        let leader = self.leader()?;
        let status = self.members[&leader].status()?;
        let membership = &status.membership;
        let is_calm = !membership.is_joint()
            && membership.voters.contains(&leader)
            && membership.voters.iter().all(|id| self.follows(*id, leader))
            && (self.has_lease(leader) || !self.settings.lease_reads);
        let others = membership.voters.iter().copied();
        is_calm.then(|| (leader, others.filter(|id| *id != leader).collect()))
    }

    /// Whether a member is running and not suspended, and considers `leader` its leader.
    fn follows(&self, id: MemberId, leader: MemberId) -> bool {
        let running = |id: MemberId| self.members.get(&id)?.running.as_ref();
        let (Some(member), Some(leading)) = (running(id), running(leader)) else {
            return false;
        };
        let (Some(own), Some(leads)) = (&member.status, &leading.status) else {
            return false;
        };
        !member.is_suspended() && own.term == leads.term && own.leader == Some(leader)
    }

    /// Like [`World::calm_cluster`] for exactly three voters: the leader and the others in random
    /// order.
    fn calm_three(&mut self) -> Option<(MemberId, MemberId, MemberId)> {
        let (leader, mut others) = self.calm_cluster()?;
        self.rng.shuffle(&mut others);
        match others[..] {
            [one, other] => Some((leader, one, other)),
            _ => None,
        }
    }

    fn has_lease(&self, id: MemberId) -> bool {
        let running = self.members[&id].running.as_ref();
        let until = running.and_then(|running| running.raft().lease_until());
        until.is_some_and(|until| self.local_time(id) < until)
    }

    /// Returns the simulated time of Raft's next deadline; `None` while the member is down.
    fn deadline(&self, id: MemberId) -> Option<Instant> {
        let member = self.members.get(&id)?;
        let running = member.running.as_ref()?;
        Some(member.clock.when(running.raft().next_deadline()))
    }

    fn role(&self, id: MemberId) -> Option<RoleKind> {
        self.members.get(&id)?.status().map(|status| status.role)
    }

    /// Cuts a member off from all others.
    pub(super) fn isolate(&mut self, id: MemberId) {
        let others: Vec<_> = self.members.keys().copied().collect();
        for other in others.into_iter().filter(|other| *other != id) {
            self.network.separate(id, other);
        }
    }
}
