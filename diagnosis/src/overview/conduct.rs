//! Says what the verdicts on a serving member mean for it.

use raftery_behaviour::{DEFECTIVE_SLOW_MAX, FAST_SLOW_MIN};
use raftery_proto::insight::{MemberResponse, Peer};

use super::Sightings;
use crate::evidence::describe_reason;
use crate::finding::{Finding, Level};

/// A follower is distant if it needs so long to reach a majority, and so many times as long as the leader.
const DISTANT_MICROS_MIN: u64 = 20_000;
const DISTANT_RATIO_MIN: u64 = 4;
/// The reasons without points that say nothing against a member's speed.
const EXCUSED: [&str; 6] = [
    "not_measured",
    "planned_stop",
    "planned_restart",
    "link_down",
    "link_lossy",
    "wrong_clock",
];

impl Sightings {
    pub(super) fn judge(&self, peer: &Peer, own: &MemberResponse) -> Finding {
        let standing = peer.standing.clone().unwrap_or_default();
        let last = standing.last_verdict.unwrap_or_default();
        let is_slow = standing.fast >= FAST_SLOW_MIN;
        let reach = reach_micros(own);
        let is_distant = (self.leader().and_then(reach_micros)).is_some_and(|near| {
            reach >= Some(DISTANT_MICROS_MIN.max(near.saturating_mul(DISTANT_RATIO_MIN)))
        });
        let trips = reach.map_or_else(String::new, |micros| {
            format!(
                " Its round trip to a majority takes {:.1} ms.",
                micros as f64 / 1e3
            )
        });
        match &*last.reason {
        "not_measured" if peer.is_learner => joining(peer),
        "slow_links" if own.leader == peer.id => Finding::new(
            Level::Warning,
            "Slow leader",
            format!(
                "Its network or its CPU is slow, and another voter would reach a majority much faster.{trips} If this persists, it transfers leadership."
            ),
        )
        .with_runbook("RafteryMemberSlow"),
        "slow_links" if is_slow && standing.slow > DEFECTIVE_SLOW_MAX => Finding::new(
            Level::Plain,
            "Slow links",
            format!("Its network latency is high, so it should not be the leader. It is not defective, and loses no points.{trips}"),
        ),
        "restarted" if !is_slow => Finding::new(
            Level::Plain,
            "Restarted",
            "It has just restarted, which costs points. If that was not intended, read its log.",
        ),
        reason if last.points < 0 || (is_slow && last.points == 0 && !EXCUSED.contains(&reason)) => {
            let age_ms = self.lasting_ms(peer.id, reason);
            let mut text = format!("Its last verdict is \"{}\".", reason.replace('_', " "));
            let recent = self.recent(peer.id).filter(|(it, _)| it.name() == reason);
            let latest = recent.min_by_key(|(_, seen)| seen.last_ago_ms);
            text.extend(latest.map(|(it, _)| format!(" {}.", describe_reason(&it, |id| format!("member {id}")))));
            // A busy machine causes a single penalty now and then.
            let level = match is_slow || age_ms.is_some() {
                true => Level::Warning,
                false => Level::Plain,
            };
            let finding = Finding::new(level, "Penalised", text).with_cause(reason, age_ms);
            finding.with_runbook("RafteryMemberSlow")
        }
        _ if is_slow => Finding::new(
            Level::Plain,
            "Recovering",
            "It was slow or unreachable. It is healthy again, but should not be the leader yet.",
        ),
        _ if is_distant => Finding::new(
            Level::Plain,
            "Distant",
            format!("It is farther from the other members than the leader is, but it is not defective.{trips}"),
        ),
        _ => Finding::new(Level::Good, "Healthy", ""),
    }
    }
}

/// Returns the round trip within which a member reaches a majority of the voters.
pub(super) fn reach_micros(view: &MemberResponse) -> Option<u64> {
    let voters = view.members.iter().filter(|it| !it.is_learner);
    let trip = |it: &Peer| (it.id == view.id).then_some(0).or(it.round_trip_micros);
    let mut trips = Vec::from_iter(voters.clone().filter_map(trip));
    trips.sort_unstable();
    trips.get(voters.count() / 2).copied()
}

pub(super) fn joining(peer: &Peer) -> Finding {
    let lag = (peer.progress).map_or_else(String::new, |it| {
        format!(" It is {} entries behind the leader.", it.lag_entries)
    });
    let text =
        format!("It is receiving the data, and loses no points while it makes progress.{lag}");
    Finding::new(Level::Plain, "Joining", text)
}
