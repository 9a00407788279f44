//! Finds out whose fault a bad link is.
//!
//! Two members cannot tell which of them is at fault if their link fails. A third one can:
//!
//! - A member is at fault if all its links lose packets, and those between the others don't.
//! - A follower that the leader misses is at fault only if the other followers miss it, too.
//! - Otherwise the link is recorded, and nobody pays.
//!
//! A lost packet shows as a ping that takes far longer than the others of its window. So does a queue or a paused
//! process. Therefore lateness counts as loss only without such an explanation, and only if both ends measure it.

use std::collections::{BTreeMap, BTreeSet};

use crate::circumstances::{Circumstances, Presence};
use crate::observation::{LOST_PACKET_MICROS, Link, MemberId, Observation, pair};
use crate::placement::LIGHT_BYTES_MAX;
use crate::recent::{Recent, count_run};
use crate::scoring::Scoring;
use crate::verdict::{Reason, Verdict};

/// A link is lossy if it was late in so many of the last [`LOSS_WINDOWS`].
const LOSSY_WINDOWS_MIN: usize = 4;
const LOSS_WINDOWS: usize = 10;
/// The loss must have begun so many windows ago, so that the other links have had the time to show theirs.
const TRIAL_WINDOWS: usize = 6;
/// A loss counts as present for so many windows.
const PRESENT_WINDOWS: usize = 5;
/// Round trips that are all late, but differ by less than this, show a longer distance.
const SPREAD_MICROS_MIN: u64 = LOST_PACKET_MICROS / 4;
/// A link is clean if it was late in none of [`TRIAL_WINDOWS`], of which most have measured it,
/// and in at most so many of the last [`HISTORY_WINDOWS`]. Loss that all links share hits the idle ones more rarely.
const CLEAN_LATE_MAX: usize = 2;
const HISTORY_WINDOWS: usize = 40;
/// If the leader's own links are in doubt, the other followers must miss a follower in so many windows in a row.
const DOUBT_WINDOWS: usize = 4;
/// A follower that acknowledges entries in so many windows, and stays far behind, lacks more than a lost packet.
const BACKLOG_WINDOWS: usize = 3;
/// The link between two followers is down after this time without an answer to a ping.
const DOWN_MS: u64 = 3_000;

/// One link in one window.
#[derive(Debug, Clone, Copy, Default)]
struct Sample {
    is_measured: bool,
    /// Whether a ping was late, or is overdue.
    is_late: bool,
    /// Whether nothing but a loss explains that.
    is_lost: bool,
    /// Whether each end has had such a round trip, including heartbeats. The one with the lower ID comes first.
    late_ends: [bool; 2],
}

#[derive(Debug, Clone, Default)]
struct History {
    samples: Recent<Sample, HISTORY_WINDOWS>,
    shortest_micros: Option<u64>,
    /// The time since both ends have reached each other, if both have run since.
    down_ms: u64,
}

impl History {
    fn count(&self, windows: usize, counts: impl Fn(&Sample) -> bool) -> usize {
        self.samples.iter().take(windows).filter(counts).count()
    }

    fn has_lost_lately(&self) -> bool {
        self.count(PRESENT_WINDOWS, |it| it.late_ends.contains(&true)) > 0
    }

    fn is_lossy(&self) -> bool {
        self.count(LOSS_WINDOWS, |it| it.is_lost) >= LOSSY_WINDOWS_MIN
            && self.has_lost_lately()
            && self.samples.iter().skip(TRIAL_WINDOWS).any(|it| it.is_lost)
            && (0..2).all(|end| self.count(LOSS_WINDOWS, |it| it.late_ends[end]) > 0)
    }

    fn shows_no_loss(&self) -> bool {
        self.count(TRIAL_WINDOWS, |it| it.is_late) == 0
            && self.count(HISTORY_WINDOWS, |it| it.is_lost) <= CLEAN_LATE_MAX
    }

    fn is_clean(&self) -> bool {
        self.shows_no_loss() && self.count(TRIAL_WINDOWS, |it| it.is_measured) > TRIAL_WINDOWS / 2
    }
}

/// Follows the links between the members during one term.
#[derive(Debug, Clone, Default)]
pub(crate) struct Links {
    me: MemberId,
    histories: BTreeMap<(MemberId, MemberId), History>,
    /// The members that run, as far as any member knows.
    present: BTreeSet<MemberId>,
    /// The followers that another follower reaches in time, and those that the other followers miss.
    vouched: BTreeSet<MemberId>,
    missed: BTreeSet<MemberId>,
    missed_windows: BTreeMap<MemberId, usize>,
    /// The windows in which each follower has acknowledged entries since it fell far behind.
    backlog_windows: BTreeMap<MemberId, usize>,
    /// The followers with which the leader has no contact, although another follower reaches them.
    cut: BTreeSet<MemberId>,
    /// The members that are at fault for a loss of packets.
    lossy: BTreeSet<MemberId>,
    /// [`Circumstances::misses`] of the previous window.
    earlier_misses: BTreeSet<(MemberId, MemberId)>,
    /// The most bytes a second that have passed the leader's links without a delay.
    proven_bytes: u64,
    last_bytes: u64,
}

impl Links {
    pub(crate) fn new(me: MemberId) -> Self {
        Self {
            me,
            ..Self::default()
        }
    }

    pub(crate) fn on_window(
        &mut self,
        seen: &[Observation],
        around: &Circumstances,
        scoring: &Scoring,
    ) {
        let mut misses = std::mem::replace(&mut self.earlier_misses, around.misses.clone());
        misses.extend(&around.misses);
        self.hear_witnesses(seen, &misses);
        let runs = |it: &&Observation| {
            let situation = around.of(it.member);
            let may_run = !self.missed.contains(&it.member) && self.present.contains(&it.member);
            (responds(it)
                || may_run
                || self.vouched.contains(&it.member)
                || self.lossy.contains(&it.member))
                && situation.excuse.is_none()
                && situation.presence == Presence::Usual
                && it.events.restarts == 0
        };
        let running = Vec::from_iter(seen.iter().filter(runs));
        self.present = running.iter().map(|it| it.member).collect();
        let is_cut =
            |id: &MemberId| self.vouched.contains(id) && around.misses.contains(&(self.me, *id));
        self.cut = (seen.iter().filter(|it| !responds(it)).map(|it| it.member))
            .filter(is_cut)
            .collect();
        let is_member = |id: &MemberId| seen.iter().any(|it| it.member == *id);
        (self.histories).retain(|(a, b), _| is_member(a) && is_member(b));
        // The last entries of a window arrive in the next one.
        let bytes = [around.bytes_per_second, self.last_bytes];
        self.last_bytes = around.bytes_per_second;
        let may_queue = bytes[0].max(bytes[1]) > LIGHT_BYTES_MAX.max(self.proven_bytes / 4 * 5)
            || around.feeds_a_member(seen);
        let is_loaded = |id| {
            around.is_busy(id, scoring) || around.of(id).timer_delay_micros >= SPREAD_MICROS_MIN
        };
        for (place, a) in seen.iter().enumerate() {
            for b in &seen[..place] {
                let (low, high) = if a.member < b.member { (a, b) } else { (b, a) };
                let both_run = [a, b].iter().all(|it| self.present.contains(&it.member));
                let history = self.histories.entry((low.member, high.member)).or_default();
                let trips = [link(a, b.member), link(b, a.member)];
                let shortest = trips.iter().flatten().map(|it| it.min_micros);
                history.shortest_micros = shortest.chain(history.shortest_micros).min();
                let mut sample = measure(low, high, history.shortest_micros, &misses);
                if !both_run || may_queue || is_loaded(a.member) || is_loaded(b.member) {
                    (sample.is_lost, sample.late_ends) = Default::default();
                }
                history.samples.add(sample);
                let lacks =
                    |end: &Observation, trip: Option<_>| end.report.is_some() && trip.is_none();
                history.down_ms = match both_run && (lacks(a, trips[0]) || lacks(b, trips[1])) {
                    true => history.down_ms + scoring.window_ms,
                    false => 0,
                };
            }
        }
        if (self.links_of(self.me)).all(|(_, it)| it.count(2, |sample| sample.is_late) == 0) {
            self.proven_bytes = self.proven_bytes.max(bytes[1]);
        }
        self.lossy = (self.present.iter().copied())
            .filter(|id| self.is_at_fault(*id))
            .collect();
    }

    /// Takes the points out of the verdicts on a follower that its link to the leader may have caused.
    pub(crate) fn excuse(&mut self, follower: &Observation, verdicts: &mut Vec<Verdict>) {
        let id = follower.member;
        let is_behind =
            |it: &Verdict| it.member == id && matches!(it.reason, Reason::FarBehind { .. });
        let earlier = self.backlog_windows.remove(&id).unwrap_or(0);
        let backlog = earlier + usize::from(follower.appends.is_some());
        if verdicts.iter().any(is_behind) {
            self.backlog_windows.insert(id, backlog);
        }
        let has_backlog = self.backlog_windows.get(&id) >= Some(&BACKLOG_WINDOWS);
        let (is_vouched, is_missed) = (self.vouched.contains(&id), self.missed.contains(&id));
        let is_cut = self.cut.contains(&id);
        let is_troubled = !is_missed && self.are_own_links_troubled();
        // Without a report, the first window of a term shows only whom the followers miss.
        let is_unknown = !is_vouched && !is_missed && self.has_witness(id);
        verdicts.retain_mut(|verdict| match verdict.reason {
            _ if verdict.member != id => true,
            Reason::Unreachable { .. } => !(is_unknown || is_cut || is_vouched && is_troubled),
            Reason::HeartbeatsMissed { .. } if !is_missed => {
                verdict.points = 0;
                !is_cut
            }
            Reason::SlowAcknowledgements { .. } | Reason::FarBehind { .. } => {
                !(is_troubled && !has_backlog || is_cut)
            }
            _ => true,
        });
    }

    /// Returns the verdict on a member whose links all lose packets, or those on its single bad links.
    pub(crate) fn verdicts(&self, member: MemberId, scoring: &Scoring) -> Vec<Verdict> {
        let verdict = |points, reason| Verdict::new(member, points, reason);
        if self.loses_packets(member) {
            let reason = Reason::PacketLoss {
                lossy: self
                    .links_of(member)
                    .filter(|(_, it)| it.has_lost_lately())
                    .count() as u32,
                links: self.links_of(member).count() as u32,
            };
            return vec![verdict(-scoring.points.slow, reason)];
        }
        let has_clean_link = |id| self.links_of(id).any(|(_, it)| it.is_clean());
        let bad = self.links_of(member).filter_map(|(peer, history)| {
            let is_down = match [member, peer].contains(&self.me) {
                true => self.cut.contains(&member) || self.cut.contains(&peer),
                false => history.down_ms >= DOWN_MS,
            };
            if is_down && !self.lossy.contains(&peer) {
                return Some(Reason::LinkDown { peer });
            }
            (history.is_lossy() && has_clean_link(member) && has_clean_link(peer))
                .then_some(Reason::LinkLossy { peer })
        });
        bad.map(|reason| verdict(0, reason)).collect()
    }

    pub(crate) fn loses_packets(&self, member: MemberId) -> bool {
        self.lossy.contains(&member)
    }

    /// Returns true if the member's links lose packets, and those between the members without that fault don't. Once
    /// that is established, it takes less to uphold it.
    fn is_at_fault(&self, member: MemberId) -> bool {
        let is_other =
            |id: &MemberId| *id != member && self.present.contains(id) && !self.is_suspect(*id);
        let between = (self.histories.iter()).filter(|((a, b), _)| is_other(a) && is_other(b));
        let between = Vec::from_iter(between.map(|(_, it)| it));
        if self.lossy.contains(&member) {
            let losing = self.links_of(member).filter(|(_, it)| it.has_lost_lately());
            return losing.count() * 2 > self.links_of(member).count() && !between.is_empty();
        }
        // A leader that loses packets also lacks some of the reports on the other links.
        self.is_suspect(member)
            && between.iter().all(|it| it.shows_no_loss())
            && between.iter().any(|it| it.is_clean())
    }

    /// Returns true if most of the member's links are lossy, and none is clean.
    fn is_suspect(&self, member: MemberId) -> bool {
        let lossy = self
            .links_of(member)
            .filter(|(_, it)| it.is_lossy())
            .count();
        lossy * 2 > self.links_of(member).count()
            && !self.links_of(member).any(|(_, it)| it.is_clean())
    }

    fn has_witness(&self, follower: MemberId) -> bool {
        (self.present.iter()).any(|id| ![self.me, follower].contains(id))
    }

    /// Returns true if a link of the leader has just lost a packet through no fault of the other end, or if all of
    /// them are late.
    fn are_own_links_troubled(&self) -> bool {
        let all = || self.links_of(self.me);
        let has_lost =
            |(peer, it): (_, &History)| !self.missed.contains(&peer) && it.has_lost_lately();
        all().any(has_lost)
            || all().count() > 1
                && all().all(|(_, it)| it.count(PRESENT_WINDOWS, |sample| sample.is_late) > 1)
    }

    /// Returns the links of a member that runs to the others that run.
    fn links_of(&self, member: MemberId) -> impl Iterator<Item = (MemberId, &History)> {
        let peers = (self.present.iter()).filter(move |_| self.present.contains(&member));
        peers.filter_map(move |&peer| Some((peer, self.histories.get(&pair(member, peer))?)))
    }

    fn hear_witnesses(&mut self, seen: &[Observation], misses: &BTreeSet<(MemberId, MemberId)>) {
        let (mut vouched, mut missed) = (BTreeSet::new(), BTreeSet::new());
        let followers = || seen.iter().filter(|it| !it.is_leader);
        for id in followers().map(|it| it.member) {
            let views = followers()
                .filter(|it| it.member != id)
                .filter_map(|witness| {
                    if misses.contains(&(witness.member, id)) {
                        return Some(false);
                    }
                    // The last report of a member that has died says nothing about the present.
                    (witness.report.as_ref()).filter(|_| responds(witness))?;
                    let history = self.histories.get(&pair(witness.member, id));
                    Some(link(witness, id).is_some_and(|trips| {
                        let shortest = history
                            .and_then(|it| it.shortest_micros)
                            .unwrap_or(u64::MAX);
                        trips
                            .p95_micros
                            .saturating_sub(shortest.min(trips.min_micros))
                            < LOST_PACKET_MICROS
                    }))
                });
            let is_reached = views.max();
            let windows = count_run(&mut self.missed_windows, id, is_reached == Some(false));
            // A witness may be late by chance.
            let was_cut = self.cut.contains(&id);
            let is_in_doubt = was_cut
                || self.lossy.contains(&self.me)
                || (self.links_of(self.me)).any(|(peer, it)| peer != id && it.has_lost_lately());
            if windows >= if is_in_doubt { DOUBT_WINDOWS } else { 1 } {
                missed.insert(id);
            } else if is_reached == Some(true) || was_cut {
                vouched.insert(id);
            }
        }
        (self.vouched, self.missed) = (vouched, missed);
    }
}

fn measure(
    low: &Observation,
    high: &Observation,
    shortest_micros: Option<u64>,
    misses: &BTreeSet<(MemberId, MemberId)>,
) -> Sample {
    let ends = [(low, high), (high, low)];
    let is_late = |min: u64, max: u64| {
        max.saturating_sub(shortest_micros.unwrap_or(min)) >= LOST_PACKET_MICROS
            && max.saturating_sub(min) >= SPREAD_MICROS_MIN
    };
    let pings = ends
        .map(|(from, to)| link(from, to.member).map(|it| is_late(it.min_micros, it.p95_micros)));
    // The leader's pings share a connection with its heartbeats, which make TCP repeat a packet sooner.
    let heartbeats = ends.map(|(from, to)| {
        let times = to.round_trip_min_micros.zip(to.round_trips);
        from.is_leader && times.is_some_and(|(min, times)| is_late(min, times.max_micros))
    });
    let is_lost = pings.contains(&Some(true))
        || (ends.iter()).any(|(from, to)| misses.contains(&(from.member, to.member)));
    Sample {
        is_measured: pings.iter().all(Option::is_some),
        is_late: is_lost,
        is_lost,
        late_ends: [0, 1].map(|end| pings[end] == Some(true) || heartbeats[end]),
    }
}

fn link(from: &Observation, to: MemberId) -> Option<&Link> {
    from.report.as_ref()?.links.iter().find(|it| it.peer == to)
}

fn responds(one: &Observation) -> bool {
    one.is_leader || one.heartbeats_acknowledged > 0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observation::Percentiles;

    #[test]
    fn a_loss_at_the_leader_excuses_a_stall_but_no_lasting_backlog() {
        let (leader, follower) = (MemberId(1), MemberId(2));
        let mut links = Links::new(leader);
        links.present = [leader, follower].into();
        let lost = Sample {
            late_ends: [true; 2],
            ..Sample::default()
        };
        links
            .histories
            .entry((leader, follower))
            .or_default()
            .samples
            .add(lost);
        let mut is_charged = |is_behind: bool, has_acknowledged: bool| {
            let times = Percentiles {
                p50_micros: 1,
                p95_micros: 1,
                max_micros: 1,
            };
            let seen = Observation {
                appends: has_acknowledged.then_some(times),
                ..Observation::blank(follower)
            };
            let reason = Reason::FarBehind {
                lag_ms: 3_000,
                limit_ms: 2_000,
            };
            let mut verdicts =
                Vec::from_iter(is_behind.then(|| Verdict::new(follower, -4, reason)));
            links.excuse(&seen, &mut verdicts);
            !verdicts.is_empty()
        };
        let stall = [false, false, true, false, true].map(|it| is_charged(true, it));
        assert_eq!(stall, [false; 5]);
        assert!(!is_charged(false, true));
        let backlog = [true, true, true, false].map(|it| is_charged(true, it));
        assert_eq!(backlog, [false, false, true, true]);
    }
}
