//! Generates the table of reasons in the manual.

use raftery_behaviour::{MemberId, Reason, Scoring};

use super::{assert_content, checkout};

const PAGE: &str = "docs/scores.md";
const HEADER: &str = "| Reason | Points | Meaning |\n|---|---|---|\n";

/// Returns an example of each reason: rewards, then penalties, then verdicts without points.
#[rustfmt::skip]
pub(crate) fn all() -> Vec<Reason> {
    vec![
        Reason::AcknowledgedInTime { acknowledged: 10 },
        Reason::Led,
        Reason::CaughtUp,
        Reason::TookOver,
        Reason::SlowDisk { sync_micros: 9, median_micros: 1 },
        Reason::SlowAcknowledgements { append_micros: 9, median_micros: 1 },
        Reason::CpuStarved { delay_micros: 9, median_micros: 1 },
        Reason::PacketLoss { lossy: 2, links: 2 },
        Reason::FarBehind { lag_ms: 5, limit_ms: 4 },
        Reason::HeartbeatsMissed { missed: 1, acknowledged: 9 },
        Reason::Unreachable { last_heard_ms: None },
        Reason::CertificateRefused { last_heard_ms: None },
        Reason::PeerPortBlocked,
        Reason::Paused { paused_ms: 700 },
        Reason::DiskStalled { stalled_ms: 500 },
        Reason::JudgedByFollowers { windows: 3, slow: 2, term: 1 },
        Reason::Restarted { times: 1 },
        Reason::CrashLoop { restarts: 3, within_ms: 9 },
        Reason::SnapshotNeeded { times: 1 },
        Reason::Campaigned { times: 1 },
        Reason::DiskFull { times: 1 },
        Reason::Repaired { times: 1 },
        Reason::SlowLinks { slow: 1, links: 2, fast_micros: 3 },
        Reason::LinkDown { peer: MemberId(2) },
        Reason::LinkLossy { peer: MemberId(2) },
        Reason::PlannedStop { absent_ms: 900 },
        Reason::PlannedRestart,
        Reason::WrongClock { offset_ms: -9 },
        Reason::NotMeasured,
        Reason::ValuesRepaired { values: 1 },
    ]
}

#[rustfmt::skip]
fn row(reason: &Reason) -> String {
    let points = Scoring::default().points;
    let reward = |points: i32| format!("+{points}");
    let penalty = |points: i32| format!("−{points}");
    let share = |points: i32| format!("up to −{points}");
    let by_ratio = format!("0, −{} or −{}", points.slow, points.very_slow);
    let (points, meaning) = match reason {
        Reason::AcknowledgedInTime { .. } => (reward(points.healthy), "The follower acknowledged every heartbeat, and had no other problem."),
        Reason::Led => (reward(points.healthy), "The leader had no problem. It gets 0 points if most followers find it slow."),
        Reason::CaughtUp => (reward(points.caught_up), "The member is no longer far behind."),
        Reason::TookOver => (reward(points.took_over), "The member became the leader through a leader transfer."),
        Reason::SlowDisk { .. } => (by_ratio, "The member's fsync latency is much higher than the median."),
        Reason::SlowAcknowledgements { .. } => (by_ratio, "The follower acknowledges log entries much later than the median follower."),
        Reason::FarBehind { .. } => (penalty(points.far_behind), "The member has left log entries unacknowledged for more than two election timeouts."),
        Reason::HeartbeatsMissed { .. } => (share(points.missed), "The follower missed some heartbeats. If other followers miss it too, the penalty is proportional to their share."),
        Reason::Unreachable { .. } => (penalty(points.unreachable), "The leader received nothing from the member for an election timeout."),
        Reason::JudgedByFollowers { .. } => (share(points.judged), "The followers found the previous leader slow. The penalty is proportional to how often."),
        Reason::Restarted { .. } => (penalty(points.restarted), "The member reconnected as a new process, without having announced its stop."),
        Reason::SnapshotNeeded { .. } => (penalty(points.snapshot), "The member needed log entries that the leader no longer had."),
        Reason::Campaigned { .. } => (penalty(points.campaigned), "The member started elections although the cluster had a leader."),
        Reason::DiskFull { .. } => (penalty(points.full), "The member's disk became full."),
        Reason::Repaired { .. } => (penalty(points.repaired), "The member started to repair its log."),
        Reason::SlowLinks { .. } => ("0".to_owned(), "The member [should not be the leader](#who-leads). The verdict raises its Slowness."),
        Reason::NotMeasured => ("0".to_owned(), "No heartbeat was due, or the member is joining or is catching up after a restart."),
        Reason::ValuesRepaired { .. } => ("0".to_owned(), "The member [fetched damaged values from its peers](guides/damaged-store.md)."),
        Reason::PlannedStop { .. } => ("0".to_owned(), "The member has announced its stop within the last minute."),
        Reason::PlannedRestart => ("0".to_owned(), "The member has started again after an announced stop."),
        Reason::CrashLoop { .. } => (penalty(points.restarted), "The member restarts too often. It also gets `restarted`."),
        Reason::PacketLoss { .. } => (format!("−{} to −{}", points.slow, points.missed), "The member's links lose packets, and the other links don't."),
        Reason::CpuStarved { .. } => (share(points.missed), "The member is late because it lacks CPU time."),
        Reason::Paused { .. } => (format!("0 or −{}", points.unreachable), "The member lost its leadership because its process was paused. It pays only if it has not paid for its absence."),
        Reason::DiskStalled { .. } => (format!("0 or −{}", points.unreachable), "The member lost its leadership because its disk hung. It pays as for `paused`."),
        Reason::CertificateRefused { .. } => (penalty(points.unreachable), "The member is unreachable because a certificate is refused."),
        Reason::PeerPortBlocked => (penalty(points.unreachable), "The member connects to the leader, but nobody can connect to it."),
        Reason::LinkDown { .. } => ("0".to_owned(), "The member and one peer can't reach each other."),
        Reason::LinkLossy { .. } => ("0".to_owned(), "The link between the member and one peer loses packets."),
        Reason::WrongClock { .. } => ("0".to_owned(), "The member's clock differs from those of a majority."),
    };
    format!("| `{}` | {points} | {meaning} |\n", reason.name())
}

#[test]
fn the_table_of_reasons_has_the_default_points() {
    let table: String = all().iter().map(row).collect();
    // This error lists all variants, as "expected one of `a`, `b`".
    let error = serde_json::from_str::<Reason>("\"?\"")
        .unwrap_err()
        .to_string();
    let names = error.split('`').skip(3).step_by(2);
    assert_eq!(names.count(), all().len(), "`all` lacks a reason: {error}");
    let page = std::fs::read_to_string(checkout(PAGE)).unwrap();
    let (before, rest) = page.split_once(HEADER).unwrap();
    let (_, after) = rest.split_once("\n\n").unwrap();
    assert_content(PAGE, &format!("{before}{HEADER}{table}\n{after}"));
}
