//! Why this member cannot connect to a peer, and how the peer's clock differs.

use std::time::{Duration, Instant};

use raftery_behaviour::{Obstacle, PLANNED_ABSENCE_MAX};

/// A peer's port counts as blocked if its pings still arrive after attempts have failed for so long.
const BLOCKED_AFTER: Duration = Duration::from_secs(2);
/// A ping, a refused certificate or a reading of a clock counts as present for so long.
const PRESENT_FOR: Duration = Duration::from_secs(2);
/// A clock is read only within this round trip. The reading is then wrong by at most half of it.
const CLOCK_ROUND_TRIP_MAX: Duration = Duration::from_millis(500);

/// How far an attempt to connect has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// Nothing has answered.
    Network,
    /// The TLS handshake was refused.
    Tls,
    /// The peer has answered, or an open connection has ended.
    Peer,
}

/// The state of failing attempts to connect to a peer.
#[derive(Debug, Clone)]
pub struct ConnectionFailure {
    /// The cause, if it is known.
    pub obstacle: Option<Obstacle>,
    /// Whether the peer has just announced its stop.
    pub is_planned: bool,
    /// The error of the last attempt.
    pub error: String,
    /// When the connection was lost, or the first attempt failed.
    pub since: Instant,
}

#[derive(Debug, Default)]
pub(super) struct Contact {
    failure: Option<ConnectionFailure>,
    pinged_at: Option<Instant>,
    refused_at: Option<Instant>,
    announced_at: Option<Instant>,
    clock: Option<(Instant, i64)>,
}

impl Contact {
    /// Called when a ping has arrived on the peer's own connection.
    pub(super) fn on_pinged(&mut self, now: Instant) {
        self.pinged_at = Some(now);
    }

    pub(super) fn on_stopping(&mut self, now: Instant) {
        self.announced_at = Some(now);
    }

    pub(super) fn on_connected(&mut self) {
        (self.failure, self.refused_at, self.announced_at) = (None, None, None);
    }

    /// Records a failed attempt, and returns its cause.
    pub(super) fn on_failed(
        &mut self,
        now: Instant,
        stage: Stage,
        error: &str,
    ) -> Option<Obstacle> {
        let since = self.failure.as_ref().map_or(now, |it| it.since);
        let is_within = |at: Option<Instant>, time| at.is_some_and(|at| now - at <= time);
        // With TLS 1.3, the peer sometimes closes the connection before its alert is read.
        if stage != Stage::Tls && is_within(self.refused_at, PRESENT_FOR) {
            return Some(Obstacle::Certificate);
        }
        let runs =
            is_within(self.pinged_at, PRESENT_FOR) && self.pinged_at >= Some(since + BLOCKED_AFTER);
        let obstacle = match stage {
            Stage::Tls => Some(Obstacle::Certificate),
            Stage::Network if runs => Some(Obstacle::BlockedPort),
            Stage::Network | Stage::Peer => None,
        };
        self.refused_at = (stage == Stage::Tls).then_some(now);
        self.failure = Some(ConnectionFailure {
            obstacle,
            is_planned: is_within(self.announced_at, PLANNED_ABSENCE_MAX),
            error: error.to_owned(),
            since,
        });
        obstacle
    }

    pub(super) fn failure(&self) -> Option<ConnectionFailure> {
        self.failure.clone()
    }

    /// Records the peer's wall clock in an answer that has just arrived, and returns how far it is ahead.
    pub(super) fn on_clock(
        &mut self,
        now: Instant,
        [own_ms, peer_ms]: [u64; 2],
        round_trip: Duration,
    ) -> Option<i64> {
        let then_ms = own_ms.saturating_sub(round_trip.as_millis() as u64 / 2);
        let is_exact = peer_ms > 0 && round_trip <= CLOCK_ROUND_TRIP_MAX;
        let offset_ms = peer_ms.checked_signed_diff(then_ms).filter(|_| is_exact)?;
        self.clock = Some((now, offset_ms));
        Some(offset_ms)
    }

    pub(super) fn clock_offset_ms(&self, now: Instant) -> Option<i64> {
        let (at, offset_ms) = self.clock?;
        (now - at <= PRESENT_FOR).then_some(offset_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_blocked_only_while_the_peer_pings() {
        let (mut contact, start) = (Contact::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        contact.on_pinged(at(0));
        assert_eq!(contact.on_failed(at(0), Stage::Peer, "lost"), None);
        assert_eq!(contact.on_failed(at(2), Stage::Network, "timeout"), None);
        contact.on_pinged(at(3));
        assert_eq!(contact.on_failed(at(4), Stage::Peer, "too old"), None);
        assert_eq!(
            contact.on_failed(at(4), Stage::Network, "timeout"),
            Some(Obstacle::BlockedPort)
        );
        assert_eq!(contact.on_failed(at(6), Stage::Network, "timeout"), None);
        assert_eq!(contact.failure().unwrap().since, at(0));
        contact.on_connected();
        assert!(contact.failure().is_none());
    }

    #[test]
    fn a_refused_certificate_outlasts_a_broken_pipe() {
        let (mut contact, start) = (Contact::default(), Instant::now());
        contact.on_failed(start, Stage::Tls, "UnknownCA");
        contact.on_failed(start, Stage::Network, "broken pipe");
        assert_eq!(contact.failure().unwrap().error, "UnknownCA");
        let later = start + Duration::from_secs(3);
        assert_eq!(contact.on_failed(later, Stage::Network, "refused"), None);
    }

    #[test]
    fn a_clock_is_read_only_within_a_short_round_trip() {
        let (mut contact, now) = (Contact::default(), Instant::now());
        let mut read = |peer_ms, millis| {
            contact.on_clock(now, [9_000, peer_ms], Duration::from_millis(millis))
        };
        assert_eq!(
            [read(5_900, 200), read(5_900, 900), read(0, 1)],
            [Some(-3_000), None, None]
        );
        assert_eq!(contact.clock_offset_ms(now + Duration::from_secs(3)), None);
    }
}
