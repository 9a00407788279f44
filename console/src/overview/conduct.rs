//! Says what the verdicts on a serving member mean for it.

use raftery_behaviour::{DEFECTIVE_SLOW_MAX, FAST_SLOW_MIN};
use raftery_proto::insight::Peer;

use crate::cluster::{Finding, Level};

/// `links` are the members as this one sees them.
pub(super) fn judge(peer: &Peer, leads: bool, links: &[Peer]) -> Finding {
    let standing = peer.standing.clone().unwrap_or_default();
    let last = standing.last_verdict.unwrap_or_default();
    let is_slow = standing.fast >= FAST_SLOW_MIN;
    let shortest = links.iter().filter_map(|it| it.round_trip_micros).min();
    let trips = shortest.map_or_else(String::new, |micros| {
        format!(
            " The nearest member is a round trip of {:.1} ms away.",
            micros as f64 / 1e3
        )
    });
    match &*last.reason {
        "not_measured" if peer.is_learner => joining(peer),
        "slow_links" if leads => Finding::new(
            Level::Warning,
            "Slow leader",
            format!(
                "Its network or its CPU is slow: another voter would reach a majority far sooner.{trips} If this lasts, it hands over."
            ),
        ),
        "slow_links" if is_slow && standing.slow > DEFECTIVE_SLOW_MAX => Finding::new(
            Level::Plain,
            "Slow links",
            format!("It should not lead, but it is not defective and keeps its rewards.{trips}"),
        ),
        reason if last.points < 0 || (is_slow && last.points == 0 && reason != "not_measured") => {
            Finding::new(
                Level::Warning,
                "Penalised",
                format!(
                    "Its last verdict is {}. `raftery ledger why` has the evidence.",
                    reason.replace('_', " ")
                ),
            )
        }
        _ if is_slow => Finding::new(
            Level::Plain,
            "Recovering",
            "It was slow or away. It is well again, but should not lead yet.",
        ),
        _ => Finding::new(Level::Good, "Healthy", ""),
    }
}

pub(super) fn joining(peer: &Peer) -> Finding {
    let lag = (peer.progress).map_or_else(String::new, |it| {
        format!(" Entries that it lacks: {}.", it.lag_entries)
    });
    let text = format!("It receives the data, and loses no points while it makes progress.{lag}");
    Finding::new(Level::Plain, "Joining", text)
}
