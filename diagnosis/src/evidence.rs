//! The measurements behind a verdict, as a sentence with units.

use raftery_behaviour::{MemberId, Reason};

use crate::text::{count, format_duration as micros};

/// Returns a sentence without a final period, or an empty string if the reason has no measurements. `name`
/// names the other end of a link.
#[must_use]
pub fn describe_reason(reason: &Reason, name: impl Fn(MemberId) -> String) -> String {
    let repeated = |what: &str, times: u32| format!("{what} {}", count(times.into(), "time"));
    match *reason {
        Reason::Led | Reason::NotMeasured | Reason::TookOver => String::new(),
        Reason::CaughtUp => "It lagged far behind the leader, and has caught up".to_owned(),
        Reason::AcknowledgedInTime { acknowledged } => format!(
            "It acknowledged {} in time",
            count(acknowledged.into(), "heartbeat")
        ),
        Reason::HeartbeatsMissed {
            missed,
            acknowledged,
        } => format!(
            "It missed {missed} of {}",
            count(u64::from(missed) + u64::from(acknowledged), "heartbeat")
        ),
        Reason::Unreachable { last_heard_ms } => match last_heard_ms {
            Some(ms) => format!("The leader has received nothing from it for {}", millis(ms)),
            None => "The leader has received nothing from it since its election".to_owned(),
        },
        Reason::SlowDisk {
            sync_micros,
            median_micros,
        } => format!(
            "An fsync takes {}; the median of all members is {}",
            micros(sync_micros),
            micros(median_micros)
        ),
        Reason::SlowAcknowledgements {
            append_micros,
            median_micros,
        } => format!(
            "An acknowledgement takes {}; the median of all followers is {}",
            micros(append_micros),
            micros(median_micros)
        ),
        Reason::SlowLinks {
            slow,
            links,
            fast_micros,
        } => {
            let which = match (slow, links) {
                (1, 1) => "Its peer link is".to_owned(),
                (2, 2) => "Both peer links are".to_owned(),
                (1, _) => format!("1 of {links} peer links is"),
                _ => format!("{slow} of {links} peer links are"),
            };
            format!("{which} slow; a fast one takes {}", micros(fast_micros))
        }
        Reason::FarBehind { lag_ms, limit_ms } => format!(
            "It lags {} behind the leader; the limit is {}",
            millis(lag_ms),
            millis(limit_ms)
        ),
        Reason::Campaigned { times } => {
            repeated("Although there was a leader, it requested votes", times)
        }
        Reason::Restarted { times } => repeated("It restarted", times),
        Reason::SnapshotNeeded { times } => repeated("It needed a snapshot", times),
        Reason::Repaired { times } => repeated("It repaired its log", times),
        Reason::ValuesRepaired { values } => format!(
            "It fetched {} from its peers",
            count(values.into(), "damaged value")
        ),
        Reason::DiskFull { times } => repeated("Its disk became full", times),
        Reason::JudgedByFollowers {
            windows,
            slow,
            term,
        } => format!(
            "As the leader of term {term}, it was slow in {slow} of {}",
            count(windows.into(), "window")
        ),
        Reason::PlannedStop { absent_ms } => {
            format!("It announced its stop {} ago", millis(absent_ms))
        }
        Reason::PlannedRestart => "It started again after an announced stop".to_owned(),
        Reason::CrashLoop {
            restarts,
            within_ms,
        } => format!("It restarted {restarts} times within {}", millis(within_ms)),
        Reason::PacketLoss { lossy, links } => {
            format!("{lossy} of its {links} peer links lose packets")
        }
        Reason::CpuStarved {
            delay_micros,
            median_micros,
        } => format!(
            "Its timers fire {} late; those of the other members {}",
            micros(delay_micros),
            micros(median_micros)
        ),
        Reason::Paused { paused_ms } => {
            format!("It lost its leadership in a pause of {}", millis(paused_ms))
        }
        Reason::DiskStalled { stalled_ms } => format!(
            "It lost its leadership because its disk hung for {}",
            millis(stalled_ms)
        ),
        Reason::CertificateRefused { .. } => {
            "It or the leader refuses the other's certificate".to_owned()
        }
        Reason::PeerPortBlocked => {
            "It connects to the leader, but nobody can connect to its peer URL".to_owned()
        }
        Reason::LinkDown { peer } => format!("It and {} cannot reach each other", name(peer)),
        Reason::LinkLossy { peer } => format!("Its link to {} loses packets", name(peer)),
        Reason::WrongClock { offset_ms } => format!(
            "Its clock is {} {}",
            millis(offset_ms.unsigned_abs()),
            if offset_ms > 0 { "ahead" } else { "behind" }
        ),
    }
}

fn millis(millis: u64) -> String {
    match millis / 60_000 {
        ..2 => micros(millis * 1_000),
        minutes @ 2..120 => format!("{minutes} min"),
        minutes @ 120..2_880 => format!("{} h", (minutes + 30) / 60),
        minutes => format!("{} days", (minutes + 720) / 1_440),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn measurements_become_sentences_with_units() {
        let links = |slow, links| Reason::SlowLinks {
            slow,
            links,
            fast_micros: 350,
        };
        for (reason, sentence) in [
            (
                links(2, 2),
                "Both peer links are slow; a fast one takes 0.4 ms",
            ),
            (
                links(3, 4),
                "3 of 4 peer links are slow; a fast one takes 0.4 ms",
            ),
            (
                Reason::SlowDisk {
                    sync_micros: 209_453,
                    median_micros: 5_320,
                },
                "An fsync takes 209 ms; the median of all members is 5.3 ms",
            ),
            (
                Reason::FarBehind {
                    lag_ms: 12_340,
                    limit_ms: 500,
                },
                "It lags 12.3 s behind the leader; the limit is 500 ms",
            ),
            (
                Reason::HeartbeatsMissed {
                    missed: 3,
                    acknowledged: 7,
                },
                "It missed 3 of 10 heartbeats",
            ),
            (Reason::Restarted { times: 2 }, "It restarted 2 times"),
            (
                Reason::LinkLossy { peer: MemberId(3) },
                "Its link to node-3 loses packets",
            ),
            (
                Reason::WrongClock {
                    offset_ms: -3_455_999_000,
                },
                "Its clock is 40 days behind",
            ),
            (Reason::Led, ""),
        ] {
            assert_eq!(
                describe_reason(&reason, |id| format!("node-{}", id.0)),
                sentence
            );
        }
    }
}
