//! What members tell each other in their answers to pings: their wall clocks, and their certificates for clients.

mod clocks;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use raftery_proto::peer::PeerNotice;
use raftery_raft::MemberId;

use self::clocks::{Clocks, READING_ERROR_MAX_MS};
use crate::clock;

/// The steady clock begins so late that it can express any time since 1970.
const STEADY_ORIGIN_MS: u64 = 1 << 48;
/// A peer's certificate counts for this long after its last answer.
const CERTIFICATE_KNOWN_MS: u64 = 3_000;

#[derive(Debug, Default)]
pub(crate) struct PeerReports {
    /// When this member's certificate for clients expires; 0 if it has no valid one.
    own_certificate_expiry_ms: AtomicU64,
    heard: Mutex<Heard>,
}

#[derive(Debug, Default)]
struct Heard {
    clocks: Clocks,
    /// The steady time of each peer's last answer, and the expiry of the certificate in it.
    certificates: BTreeMap<MemberId, (u64, u64)>,
    /// The steady time of the last answer from a release before 0.12.0.
    older_peer_ms: Option<u64>,
}

impl PeerReports {
    /// Returns the time of a clock that is never set, and that only this process can interpret.
    pub(crate) fn steady_ms() -> u64 {
        STEADY_ORIGIN_MS + clock::now_ms()
    }

    /// Records a peer's answer to a ping that was sent `round_trip` ago.
    pub(crate) fn on_answer(&self, peer: MemberId, answer: &PeerNotice, round_trip: Duration) {
        let (now_ms, mut heard) = (Self::steady_ms(), self.heard.lock());
        let expiry_ms = answer.client_certificate_expiry_unix_ms;
        heard.certificates.insert(peer, (now_ms, expiry_ms));
        if answer.wall_clock_unix_ms == 0 {
            heard.older_peer_ms = Some(now_ms);
        } else if round_trip <= Duration::from_millis(READING_ERROR_MAX_MS) {
            heard.clocks.record(peer, answer.wall_clock_unix_ms, now_ms);
        }
    }

    pub(crate) fn stamp_now(&self, me: MemberId) -> u64 {
        let (mut heard, wall_ms) = (self.heard.lock(), clock::wall_clock_ms());
        heard.clocks.record(me, wall_ms, Self::steady_ms());
        clocks::stamp(me, wall_ms)
    }

    pub(crate) fn steady_ms_of_stamp(&self, me: MemberId, stamp: u64) -> u64 {
        let (mut heard, now_ms) = (self.heard.lock(), Self::steady_ms());
        heard.clocks.record(me, clock::wall_clock_ms(), now_ms);
        heard.clocks.steady_time(stamp, me, now_ms)
    }

    /// Returns the time on a peer's wall clock, if that was read lately. This member's wall clock has no part in it.
    pub(crate) fn wall_clock_ms(&self, peer: MemberId) -> Option<u64> {
        self.heard.lock().clocks.wall_time(peer, Self::steady_ms())
    }

    pub(crate) fn older_peer_heard_ms(&self) -> Option<u64> {
        self.heard.lock().older_peer_ms
    }

    pub(crate) fn set_own_certificate_expiry(&self, unix_ms: u64) {
        (self.own_certificate_expiry_ms).store(unix_ms, Ordering::Relaxed);
    }

    pub(crate) fn own_certificate_expiry(&self) -> u64 {
        self.own_certificate_expiry_ms.load(Ordering::Relaxed)
    }

    /// This member's clock judges all certificates, so those that expire together never look different.
    pub(crate) fn has_valid_certificate(&self) -> bool {
        let (now_ms, wall_ms) = (Self::steady_ms(), clock::wall_clock_ms());
        let is_valid = |&(heard_ms, expiry_ms): &(u64, u64)| {
            now_ms < heard_ms + CERTIFICATE_KNOWN_MS && wall_ms < expiry_ms
        };
        self.heard.lock().certificates.values().any(is_valid)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: u64 = 3_600_000;

    #[test]
    fn answers_tell_clocks_certificates_and_older_releases() {
        let (reports, me, peer) = (PeerReports::default(), MemberId(1), MemberId(2));
        let (began_ms, wall_ms) = (PeerReports::steady_ms(), clock::wall_clock_ms());
        for (expiry_ms, is_valid) in [(wall_ms + HOUR_MS, true), (wall_ms, false), (0, false)] {
            let answer = PeerNotice {
                wall_clock_unix_ms: wall_ms - HOUR_MS,
                client_certificate_expiry_unix_ms: expiry_ms,
                ..PeerNotice::default()
            };
            reports.on_answer(peer, &answer, Duration::ZERO);
            assert_eq!(reports.has_valid_certificate(), is_valid);
        }
        for stamp in [
            reports.stamp_now(me),
            clocks::stamp(peer, wall_ms - HOUR_MS),
        ] {
            assert!(reports.steady_ms_of_stamp(me, stamp) > began_ms - HOUR_MS / 2);
        }
        let peer_ms = reports.wall_clock_ms(peer).unwrap();
        assert!((wall_ms - HOUR_MS..wall_ms - HOUR_MS / 2).contains(&peer_ms));
        assert_eq!(reports.older_peer_heard_ms(), None);
        reports.on_answer(peer, &PeerNotice::default(), Duration::ZERO);
        assert!(reports.older_peer_heard_ms() >= Some(began_ms));
    }
}
