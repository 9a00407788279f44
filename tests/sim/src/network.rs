//! The network: decides whether and when a message arrives.

use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;
use raftery_driver::Stamp;
use raftery_raft::{Instant, MemberId, MessageBody, PeerMessage};

use crate::FaultCounts;
use crate::faults::{FaultRates, happens, micros};

/// Late messages per thousand that ask a member to campaign. They are so rare that they need a
/// higher rate.
const LATE_TIMEOUT_NOW: u32 = 200;

/// A Raft message with its stamp.
#[derive(Clone, Debug)]
pub(crate) struct Envelope {
    pub(crate) message: PeerMessage,
    pub(crate) stamp: Option<Stamp>,
}

/// The links between members, and which of them are cut.
#[derive(Debug, Default)]
pub(crate) struct Network {
    /// Cut links, as pairs of sender and receiver.
    cut: BTreeSet<(MemberId, MemberId)>,
    /// Links that a scenario cut. They are restored when it ends.
    scenario_cuts: BTreeSet<(MemberId, MemberId)>,
    /// Links whose messages are held back.
    holding: BTreeSet<(MemberId, MemberId)>,
    held: Vec<Envelope>,
    /// Arrival time of the latest message on each link.
    latest: BTreeMap<(MemberId, MemberId), Instant>,
}

impl Network {
    /// Returns the arrival times of a message: none, one or two.
    pub(crate) fn route(
        &mut self,
        rng: &mut Rng,
        fault_rates: &FaultRates,
        faults: &mut FaultCounts,
        now: Instant,
        envelope: &Envelope,
    ) -> [Option<Instant>; 2] {
        let message = &envelope.message;
        let link = (message.from, message.to);
        if self.is_cut(message.from, message.to) {
            faults.partitioned += 1;
            return [None, None];
        }
        if self.holding.contains(&link) {
            self.held.push(envelope.clone());
            return [None, None];
        }
        if happens(rng, fault_rates.dropped) {
            faults.dropped += 1;
            return [None, None];
        }
        let late = match &message.body {
            MessageBody::TimeoutNow if fault_rates.late > 0 => LATE_TIMEOUT_NOW,
            _ => fault_rates.late,
        };
        if happens(rng, late) {
            faults.late += 1;
            faults.late_timeout_now += u64::from(message.body == MessageBody::TimeoutNow);
            // Later messages on this link don't wait for the late one.
            let late = now + micros(rng, 400_000, 5_000_000);
            let prompt = rng.bool().then(|| {
                faults.duplicated += 1;
                self.arrival(rng, fault_rates, faults, now, link)
            });
            return [prompt, Some(late)];
        }
        let first = self.arrival(rng, fault_rates, faults, now, link);
        let second = happens(rng, fault_rates.duplicated).then(|| {
            faults.duplicated += 1;
            self.arrival(rng, fault_rates, faults, now, link)
        });
        [Some(first), second]
    }

    fn arrival(
        &mut self,
        rng: &mut Rng,
        fault_rates: &FaultRates,
        faults: &mut FaultCounts,
        now: Instant,
        link: (MemberId, MemberId),
    ) -> Instant {
        let delay = if happens(rng, fault_rates.delayed) {
            faults.delayed += 1;
            micros(rng, 5_000, 400_000)
        } else {
            micros(rng, 300, 1_000)
        };
        let latest = self.latest.entry(link).or_default();
        let mut at = now + delay;
        if at < *latest {
            // Like on a TCP stream, messages usually stay in order.
            if happens(rng, fault_rates.delayed * 4) {
                faults.reordered += 1;
            } else {
                at = *latest;
            }
        }
        *latest = at.max(*latest);
        at
    }

    /// Splits the members into two groups: in both directions, in one direction, or with one member
    /// that both groups still reach. Sometimes isolates `leader`.
    pub(crate) fn split(
        &mut self,
        rng: &mut Rng,
        faults: &mut FaultCounts,
        members: &[MemberId],
        leader: Option<MemberId>,
    ) -> &'static str {
        let side: BTreeSet<_> = match (rng.u8(0..4), leader) {
            (0, Some(leader)) => [leader].into(),
            (0 | 1, _) => rng.choice(members).copied().into_iter().collect(),
            (_, _) => members.iter().copied().filter(|_| rng.bool()).collect(),
        };
        let kind = rng.u8(0..4);
        let bridge = rng.choice(members).copied().filter(|_| kind == 0);
        let is_one_way = kind == 1;
        for a in members.iter().filter(|id| side.contains(id)) {
            for b in members.iter().filter(|id| !side.contains(id)) {
                if bridge == Some(*a) || bridge == Some(*b) {
                    continue;
                }
                let (from, to) = if rng.bool() && is_one_way {
                    (b, a)
                } else {
                    (a, b)
                };
                self.cut.insert((*from, *to));
                if !is_one_way {
                    self.cut.insert((*to, *from));
                }
            }
        }
        let (count, text) = match kind {
            0 => (
                &mut faults.bridges,
                "except for one member that reaches both groups",
            ),
            1 => (&mut faults.one_way, "in one direction"),
            _ => (&mut faults.two_way, "in both directions"),
        };
        *count += u64::from(!self.cut.is_empty());
        text
    }

    pub(crate) fn cuts(&self) -> &BTreeSet<(MemberId, MemberId)> {
        &self.cut
    }

    pub(crate) fn is_cut(&self, from: MemberId, to: MemberId) -> bool {
        self.cut.contains(&(from, to)) || self.scenario_cuts.contains(&(from, to))
    }

    /// Ends the partitions that no scenario created.
    pub(crate) fn heal(&mut self) {
        self.cut.clear();
    }

    /// Cuts a link in one direction, for a scenario.
    pub(crate) fn cut_one_way(&mut self, from: MemberId, to: MemberId) {
        self.scenario_cuts.insert((from, to));
    }

    /// Cuts two members off from each other, for a scenario.
    pub(crate) fn separate(&mut self, one: MemberId, other: MemberId) {
        self.cut_one_way(one, other);
        self.cut_one_way(other, one);
    }

    /// Connects two members again.
    pub(crate) fn reconnect(&mut self, one: MemberId, other: MemberId) {
        self.scenario_cuts.remove(&(one, other));
        self.scenario_cuts.remove(&(other, one));
    }

    /// Holds back all messages on a link from now on.
    pub(crate) fn hold(&mut self, from: MemberId, to: MemberId) {
        self.holding.insert((from, to));
    }

    /// Stops holding back messages on a link. Returns those held back, to be delivered in any
    /// order.
    pub(crate) fn release(&mut self, from: MemberId, to: MemberId) -> Vec<Envelope> {
        self.holding.remove(&(from, to));
        let is_of_link = |it: &mut Envelope| (it.message.from, it.message.to) == (from, to);
        self.held.extract_if(.., is_of_link).collect()
    }

    /// Returns the messages that are held back on a link.
    pub(crate) fn held_back(
        &self,
        from: MemberId,
        to: MemberId,
    ) -> impl Iterator<Item = &PeerMessage> {
        let is_of_link = move |message: &&PeerMessage| (message.from, message.to) == (from, to);
        self.held.iter().map(|it| &it.message).filter(is_of_link)
    }

    /// Ends all cuts and delays of a scenario. Returns the messages that are still held back.
    pub(crate) fn end_scenario(&mut self) -> Vec<Envelope> {
        self.scenario_cuts.clear();
        self.holding.clear();
        std::mem::take(&mut self.held)
    }
}
