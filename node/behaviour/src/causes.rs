//! Replaces a symptom in a member's verdicts by its cause, where the member or the leader knows it.

use crate::circumstances::{Circumstances, Lapse, Obstacle, Presence, Restart};
use crate::observation::Observation;
use crate::scoring::Scoring;
use crate::verdict::{Reason, Verdict};

/// Names the cause of a member's absence, restart or lateness.
pub(crate) fn explain(
    one: &Observation,
    around: &Circumstances,
    scoring: &Scoring,
    own: &mut Vec<Verdict>,
) {
    let (member, situation) = (one.member, around.of(one.member));
    let verdict = |points, reason| Verdict::new(member, points, reason);
    let obstacle = situation
        .obstacle
        .filter(|_| one.heartbeats_acknowledged == 0);
    match situation.presence {
        // A member that is back with a wrong certificate is no longer absent as planned. A blocked port is no such
        // proof, because the name of a new pod resolves late.
        _ if obstacle == Some(Obstacle::Certificate) => {}
        Presence::Stopped { absent_ms } => {
            own.retain(|it| {
                !(it.reason.is_slowness()
                    || it.reason.is_health()
                    || it.reason == Reason::NotMeasured)
            });
            own.push(verdict(0, Reason::PlannedStop { absent_ms }));
        }
        Presence::Returned => {
            own.retain(|it| {
                !(it.reason.is_slowness() || matches!(it.reason, Reason::SnapshotNeeded { .. }))
            });
        }
        Presence::Usual => {}
    }
    if let Some(at) = own
        .iter()
        .position(|it| matches!(it.reason, Reason::Restarted { .. }))
    {
        match situation.last_restart {
            Restart::Crash => {}
            Restart::Planned => own[at] = verdict(0, Reason::PlannedRestart),
            Restart::Loop {
                restarts,
                within_ms,
            } => {
                own.insert(
                    at,
                    verdict(
                        -scoring.points.restarted,
                        Reason::CrashLoop {
                            restarts,
                            within_ms,
                        },
                    ),
                );
            }
        }
    }
    let starvation = around.starvation(member, scoring);
    // A pause of the process is twice as long as the usual delay of its timers, and a sync can span two.
    let paused_sync_micros = situation.timer_delay_micros.saturating_mul(4);
    for found in own.iter_mut().filter(|it| it.is_slow()) {
        let cause = match (&found.reason, obstacle) {
            (Reason::Unreachable { .. } | Reason::HeartbeatsMissed { .. }, Some(obstacle)) => {
                Some(match obstacle {
                    Obstacle::Certificate => Reason::CertificateRefused {
                        last_heard_ms: one.last_heard_ms,
                    },
                    Obstacle::BlockedPort => Reason::PeerPortBlocked,
                })
            }
            (Reason::Unreachable { .. }, None) => None,
            (Reason::SlowDisk { sync_micros, .. }, _) if *sync_micros > paused_sync_micros => None,
            _ => starvation.clone(),
        };
        if let Some(cause) = cause {
            found.reason = cause;
        }
    }
    // Several symptoms of one cause cost as much as the worst of them.
    own.dedup_by(|next, first| {
        let is_same = next.reason == first.reason;
        first.points = if is_same {
            first.points.min(next.points)
        } else {
            first.points
        };
        is_same
    });
}

/// Returns the verdict on a former leader that has reported why it was replaced. It pays only once.
pub(crate) fn judge_lapse(lapse: Lapse, has_paid: bool, scoring: &Scoring) -> (i32, Reason) {
    let reason = match lapse {
        Lapse::Process { paused_ms } => Reason::Paused { paused_ms },
        Lapse::Disk { stalled_ms } => Reason::DiskStalled { stalled_ms },
    };
    (
        if has_paid {
            0
        } else {
            -scoring.points.unreachable
        },
        reason,
    )
}

/// Returns the nearest reason that [`Rules::FIRST`](crate::Rules::FIRST) has, if any.
pub(crate) fn in_first_rules(reason: Reason) -> Option<Reason> {
    Some(match reason {
        Reason::PlannedRestart => Reason::Restarted { times: 1 },
        Reason::PacketLoss { lossy, links } => Reason::SlowLinks {
            slow: lossy,
            links,
            fast_micros: 0,
        },
        Reason::CpuStarved {
            delay_micros,
            median_micros,
        } => Reason::SlowAcknowledgements {
            append_micros: delay_micros,
            median_micros,
        },
        Reason::Paused { paused_ms: ms } | Reason::DiskStalled { stalled_ms: ms } => {
            Reason::Unreachable {
                last_heard_ms: Some(ms),
            }
        }
        Reason::CertificateRefused { last_heard_ms } => Reason::Unreachable { last_heard_ms },
        Reason::PeerPortBlocked => Reason::Unreachable {
            last_heard_ms: None,
        },
        Reason::ValuesRepaired { .. }
        | Reason::PlannedStop { .. }
        | Reason::CrashLoop { .. }
        | Reason::LinkDown { .. }
        | Reason::LinkLossy { .. }
        | Reason::WrongClock { .. } => return None,
        Reason::AcknowledgedInTime { .. }
        | Reason::Led
        | Reason::HeartbeatsMissed { .. }
        | Reason::Unreachable { .. }
        | Reason::NotMeasured
        | Reason::SlowDisk { .. }
        | Reason::SlowAcknowledgements { .. }
        | Reason::SlowLinks { .. }
        | Reason::FarBehind { .. }
        | Reason::CaughtUp
        | Reason::TookOver
        | Reason::Campaigned { .. }
        | Reason::Restarted { .. }
        | Reason::SnapshotNeeded { .. }
        | Reason::Repaired { .. }
        | Reason::DiskFull { .. }
        | Reason::JudgedByFollowers { .. } => reason,
    })
}
