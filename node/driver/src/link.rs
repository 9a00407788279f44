//! Messages between members, their connections, and the rule for dead connections.

use std::time::Duration;

use bytes::Bytes;
use raftery_raft::{MessageBody, PeerMessage, Term};

use crate::divergence::Stamp;
use crate::reports::{FollowerReport, Note, VerdictNotice};

/// The interval between pings on each connection. While pings wait behind data, their receiver gives another
/// sign of life as often.
pub const PING_INTERVAL: Duration = Duration::from_millis(250);
/// A connection is dead after so many election timeouts without a sign of life,
const SILENCE_TIMEOUTS: u32 = 3;
/// but not before this time.
const SILENCE_MIN: Duration = Duration::from_secs(3);
/// The approximate size of a message without its payload, and of an entry without its command.
const OVERHEAD_BYTES: usize = 32;

/// One of the two connections that a member opens to each peer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Lane {
    /// Carries entries and forwarded commands, in order. While there is no control connection, it carries
    /// everything.
    Data,
    /// Carries the small messages that must not queue behind data.
    Control,
}

/// A message to a peer.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "most values are Raft messages")]
pub enum Outgoing {
    /// A Raft message, and the verdict that is sent with it.
    /// The receiver compares the stamp with its log.
    Raft(PeerMessage, Option<VerdictNotice>, Option<Stamp>),
    /// This member's measurements, for the leader.
    Report(Box<FollowerReport>),
    /// A command of this member's client that the leader may append in the given term.
    Command(Bytes, Term),
    /// A copy of a command with renewals that has no result yet. It overtakes other commands.
    LateRenewals(Bytes),
    /// The command with this number wasn't appended.
    Refusal(u64, Refusal),
    /// The leader has applied the renewals with this number. These are their times to live.
    Renewed(u64, Vec<u64>),
    /// A note.
    Note(Note),
}

/// The reason why a member didn't append a command that was forwarded to it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// The member isn't the leader, or is transferring leadership.
    NotLeader,
    /// Too many requests are waiting.
    TooManyRequests,
    /// The leader's disk or those of a majority are full.
    NoSpace,
}

impl Outgoing {
    /// Returns the connection for this message.
    #[must_use]
    pub fn lane(&self) -> Lane {
        match self {
            Self::Raft(message, ..) => lane_of(&message.body),
            // The fate of a command follows from the order on its stream.
            // A mandate must arrive before the request to campaign.
            Self::Command(..) | Self::Note(Note::TakeOver(_)) => Lane::Data,
            Self::Report(_)
            | Self::Note(_)
            | Self::Refusal(..)
            | Self::LateRenewals(_)
            | Self::Renewed(..) => Lane::Control,
        }
    }

    /// Returns the approximate encoded size.
    #[must_use]
    pub fn approximate_bytes(&self) -> usize {
        let payload = match self {
            Self::Raft(message, ..) => match &message.body {
                MessageBody::Append { entries, .. } => entries
                    .iter()
                    .map(|entry| OVERHEAD_BYTES + entry.payload.len())
                    .sum(),
                _ => 0,
            },
            Self::Command(command, _) | Self::LateRenewals(command) => command.len(),
            Self::Renewed(_, ttls) => ttls.len() * 2,
            Self::Report(_) | Self::Note(_) | Self::Refusal(..) => 0,
        };
        OVERHEAD_BYTES + payload
    }
}

fn lane_of(body: &MessageBody) -> Lane {
    match body {
        // A member that is asked to campaign needs all earlier entries to win.
        MessageBody::Append { .. }
        | MessageBody::TimeoutNow
        | MessageBody::InstallSnapshot { .. } => Lane::Data,
        MessageBody::PreVote { .. }
        | MessageBody::PreVoteResponse { .. }
        | MessageBody::Vote { .. }
        | MessageBody::VoteResponse { .. }
        | MessageBody::AppendAccepted { .. }
        | MessageBody::AppendRejected { .. }
        | MessageBody::Heartbeat(_)
        | MessageBody::HeartbeatResponse { .. }
        | MessageBody::ReadIndex { .. }
        | MessageBody::ReadIndexResponse { .. } => Lane::Control,
    }
}

/// Tells a dead connection from a slow one. It counts pings instead of time, so that a pause of this process is
/// no silence of the peer.
#[derive(Clone, Copy, Debug)]
pub struct Liveness {
    silent_pings: u128,
    silent_pings_max: u128,
}

impl Liveness {
    /// Begins to watch a new connection. `election_timeout` is the configured one.
    #[must_use]
    pub fn new(election_timeout: Duration) -> Self {
        let silence = (election_timeout * SILENCE_TIMEOUTS).max(SILENCE_MIN);
        Self {
            silent_pings: 0,
            silent_pings_max: silence.as_millis() / PING_INTERVAL.as_millis(),
        }
    }

    /// Called when anything arrives from the peer on this connection.
    pub fn on_sign_of_life(&mut self) {
        self.silent_pings = 0;
    }

    /// Called every [`PING_INTERVAL`]. Returns false if the connection must be replaced.
    #[must_use]
    pub fn survives_interval(&mut self) -> bool {
        self.silent_pings += 1;
        self.silent_pings <= self.silent_pings_max
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silence_counts_from_the_last_sign_of_life() {
        for (election_timeout_ms, intervals) in [(100, 12), (1_000, 12), (5_000, 60)] {
            let mut liveness = Liveness::new(Duration::from_millis(election_timeout_ms));
            assert!((0..intervals).all(|_| liveness.survives_interval()));
            liveness.on_sign_of_life();
            assert!((0..intervals).all(|_| liveness.survives_interval()));
            assert!(!liveness.survives_interval());
        }
    }
}
