//! Encodes the messages between members as protobuf, and decodes them.

use std::time::Duration;

use raftery_behaviour::{self as behaviour, LeaderRating, Link, Percentiles, Report};
use raftery_driver::{FollowerReport, Refusal, Stamp};
use raftery_proto::peer as proto;
use raftery_raft::{
    Entry, Heartbeat, LogId, LogIndex, MemberId, MessageBody, Payload, PeerMessage, ReadId, Term,
};
use raftery_state::Leadership;

use super::membership_codec::{CodecError, decode_change, encode_change};

/// Encodes a follower's report to its leader.
#[must_use]
pub fn encode_report(follower_report: FollowerReport) -> proto::Report {
    let FollowerReport {
        term,
        report,
        former_leader,
        repaired_values,
    } = follower_report;
    let link = |link: Link| proto::Link {
        peer: link.peer.0,
        min_us: link.min_micros,
        p95_us: link.p95_micros,
    };
    proto::Report {
        term: term.0,
        syncs: report.syncs.map(encode_times),
        oldest_write_us: report.oldest_write_micros,
        lateness: report.lateness.map(encode_times),
        commits: report.commits.map(encode_times),
        links: report.links.into_iter().map(link).collect(),
        heartbeat_interval_ms: report.heartbeat_interval_ms,
        election_timeout_ms: report.election_timeout_ms,
        repairs: report.repairs,
        repaired_values,
        former_leader: former_leader.map(|view| proto::LeaderRating {
            leader: view.leader.0,
            term: view.term,
            windows: view.windows,
            slow: view.slow,
        }),
    }
}

/// Decodes a follower's report. Every number is accepted: the leader only compares the reports of the
/// members with each other.
#[must_use]
pub fn decode_report(report: proto::Report) -> FollowerReport {
    let link = |link: proto::Link| Link {
        peer: behaviour::MemberId(link.peer),
        min_micros: link.min_us,
        p95_micros: link.p95_us,
    };
    FollowerReport {
        term: Term(report.term),
        repaired_values: report.repaired_values,
        former_leader: report.former_leader.map(|view| LeaderRating {
            leader: behaviour::MemberId(view.leader),
            term: view.term,
            windows: view.windows,
            slow: view.slow,
        }),
        report: Report {
            syncs: report.syncs.map(decode_times),
            oldest_write_micros: report.oldest_write_us,
            lateness: report.lateness.map(decode_times),
            commits: report.commits.map(decode_times),
            links: report
                .links
                .into_iter()
                .take(REPORT_LINKS_MAX)
                .map(link)
                .collect(),
            heartbeat_interval_ms: report.heartbeat_interval_ms,
            election_timeout_ms: report.election_timeout_ms,
            repairs: report.repairs,
        },
    }
}

fn encode_times(times: Percentiles) -> proto::Percentiles {
    proto::Percentiles {
        p50_us: times.p50_micros,
        p95_us: times.p95_micros,
        max_us: times.max_micros,
    }
}

fn decode_times(times: proto::Percentiles) -> Percentiles {
    Percentiles {
        p50_micros: times.p50_us,
        p95_micros: times.p95_us,
        max_micros: times.max_us,
    }
}

/// Returns the duration in whole microseconds, rounded down.
fn whole_micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

/// The most connections to other members that a report may describe. A cluster never has that many
/// members.
const REPORT_LINKS_MAX: usize = 64;

/// Encodes a Raft message.
#[must_use]
pub fn encode_message(message: PeerMessage) -> proto::Message {
    proto::Message {
        from: message.from.0,
        to: message.to.0,
        term: message.term.0,
        body: Some(encode_body(message.body)),
        stamp: None,
    }
}

pub(super) fn encode_stamped(message: PeerMessage, stamp: Option<Stamp>) -> proto::Message {
    proto::Message {
        stamp: stamp.map(encode_stamp),
        ..encode_message(message)
    }
}

pub(crate) fn encode_stamp(Stamp { at, mark }: Stamp) -> proto::Stamp {
    let marked = mark.map(Leadership::at).unwrap_or_default();
    proto::Stamp {
        term: at.term.0,
        index: at.index.0,
        mark_term: marked.term.0,
        mark_index: marked.index.0,
        mark_id: mark.map_or(0, Leadership::id),
    }
}

/// Returns `None` for a stamp that no log can have.
pub(crate) fn decode_stamp(stamp: proto::Stamp) -> Option<Stamp> {
    let entry = |term, index| LogId {
        term: Term(term),
        index: LogIndex(index),
    };
    let marked = entry(stamp.mark_term, stamp.mark_index);
    let is_valid =
        stamp.mark_term <= stamp.term && stamp.mark_index <= stamp.index && stamp.index < u64::MAX;
    is_valid.then(|| Stamp {
        at: entry(stamp.term, stamp.index),
        mark: (stamp.mark_term > 0).then(|| Leadership::new(marked, stamp.mark_id)),
    })
}

fn encode_body(body: MessageBody) -> proto::message::Body {
    use proto::message::Body;
    match body {
        MessageBody::PreVote { last } => Body::PreVote(proto::PreVote {
            last: Some(encode_log_id(last)),
        }),
        MessageBody::PreVoteResponse { granted } => {
            Body::PreVoteResponse(proto::VoteAnswer { granted })
        }
        MessageBody::Vote { last, transfer } => Body::Vote(proto::Vote {
            last: Some(encode_log_id(last)),
            asked_by: transfer.map(|leader| leader.0),
        }),
        MessageBody::VoteResponse { granted } => Body::VoteResponse(proto::VoteAnswer { granted }),
        MessageBody::Append {
            prev,
            entries,
            commit,
        } => Body::Append(proto::Append {
            prev: Some(encode_log_id(prev)),
            entries: entries.into_iter().map(encode_entry).collect(),
            commit: commit.0,
        }),
        MessageBody::AppendAccepted { matched } => {
            Body::AppendAccepted(proto::AppendAccepted { matched: matched.0 })
        }
        MessageBody::AppendRejected { rejected, hint } => {
            Body::AppendRejected(proto::AppendRejected {
                rejected: rejected.0,
                hint: Some(encode_log_id(hint)),
            })
        }
        MessageBody::Heartbeat(beat) => Body::Heartbeat(proto::Heartbeat {
            number: beat.number,
            commit: beat.commit.0,
            interval_us: whole_micros(beat.interval),
            stalled_us: whole_micros(beat.stalled),
            delay_us: whole_micros(beat.delay),
            asks_promise: beat.asks_promise,
        }),
        MessageBody::HeartbeatResponse { number, promise } => {
            Body::HeartbeatResponse(proto::HeartbeatResponse {
                number,
                // Rounded down: the leader must not rely on a longer promise than the follower has made.
                promise_us: whole_micros(promise),
            })
        }
        MessageBody::ReadIndex { id } => Body::ReadIndex(proto::ReadIndex { id: id.0 }),
        MessageBody::ReadIndexResponse { id, index } => {
            Body::ReadIndexResponse(proto::ReadIndexResponse {
                id: id.0,
                index: index.0,
            })
        }
        MessageBody::TimeoutNow => Body::TimeoutNow(proto::TimeoutNow {}),
        MessageBody::InstallSnapshot { .. } => {
            unreachable!("the receiver of a snapshot creates this message itself")
        }
    }
}

/// Decodes a Raft message.
///
/// # Errors
/// If a part is missing or has an unknown kind.
pub fn decode_message(message: proto::Message) -> Result<PeerMessage, CodecError> {
    Ok(PeerMessage {
        from: MemberId(message.from),
        to: MemberId(message.to),
        term: Term(message.term),
        body: decode_body(message.body.ok_or(CodecError("body"))?)?,
    })
}

fn decode_body(body: proto::message::Body) -> Result<MessageBody, CodecError> {
    use proto::message::Body;
    Ok(match body {
        Body::PreVote(b) => MessageBody::PreVote {
            last: decode_log_id(b.last)?,
        },
        Body::PreVoteResponse(b) => MessageBody::PreVoteResponse { granted: b.granted },
        Body::Vote(b) => MessageBody::Vote {
            last: decode_log_id(b.last)?,
            transfer: b.asked_by.map(MemberId),
        },
        Body::VoteResponse(b) => MessageBody::VoteResponse { granted: b.granted },
        Body::Append(b) => MessageBody::Append {
            prev: decode_log_id(b.prev)?,
            entries: b
                .entries
                .into_iter()
                .map(decode_entry)
                .collect::<Result<_, _>>()?,
            commit: LogIndex(b.commit),
        },
        Body::AppendAccepted(b) => MessageBody::AppendAccepted {
            matched: LogIndex(b.matched),
        },
        Body::AppendRejected(b) => MessageBody::AppendRejected {
            rejected: LogIndex(b.rejected),
            hint: decode_log_id(b.hint)?,
        },
        Body::Heartbeat(b) => MessageBody::Heartbeat(Heartbeat {
            number: b.number,
            commit: LogIndex(b.commit),
            interval: Duration::from_micros(b.interval_us),
            stalled: Duration::from_micros(b.stalled_us),
            delay: Duration::from_micros(b.delay_us),
            asks_promise: b.asks_promise,
        }),
        // The promise needs no check: Raft shortens it to the longest promise that members make.
        Body::HeartbeatResponse(b) => MessageBody::HeartbeatResponse {
            number: b.number,
            promise: Duration::from_micros(b.promise_us),
        },
        Body::ReadIndex(b) => MessageBody::ReadIndex { id: ReadId(b.id) },
        Body::ReadIndexResponse(b) => MessageBody::ReadIndexResponse {
            id: ReadId(b.id),
            index: LogIndex(b.index),
        },
        Body::TimeoutNow(proto::TimeoutNow {}) => MessageBody::TimeoutNow,
    })
}

fn encode_entry(entry: Entry) -> proto::Entry {
    use proto::entry::Payload as P;
    let payload = match entry.payload {
        Payload::Blank => P::Blank(proto::Blank {}),
        Payload::Data(data) => P::Data(data),
        Payload::ConfChange(change) => P::ConfChange(encode_change(change)),
    };
    proto::Entry {
        id: Some(encode_log_id(entry.id)),
        payload: Some(payload),
    }
}

fn decode_entry(entry: proto::Entry) -> Result<Entry, CodecError> {
    use proto::entry::Payload as P;
    let payload = match entry.payload.ok_or(CodecError("payload"))? {
        P::Blank(proto::Blank {}) => Payload::Blank,
        P::Data(data) => Payload::Data(data),
        P::ConfChange(change) => Payload::ConfChange(decode_change(change)?),
    };
    Ok(Entry {
        id: decode_log_id(entry.id)?,
        payload,
    })
}

/// Encodes the reason why a command wasn't appended.
#[must_use]
pub fn encode_refusal(refusal: Refusal) -> proto::refusal::Reason {
    match refusal {
        Refusal::NotLeader => proto::refusal::Reason::NotLeader,
        Refusal::TooManyRequests => proto::refusal::Reason::TooManyRequests,
        Refusal::NoSpace => proto::refusal::Reason::NoSpace,
    }
}

/// Decodes the reason why a command wasn't appended.
///
/// # Errors
/// If this build doesn't know the reason.
pub fn decode_refusal(reason: i32) -> Result<Refusal, CodecError> {
    match proto::refusal::Reason::try_from(reason) {
        Ok(proto::refusal::Reason::NotLeader) => Ok(Refusal::NotLeader),
        Ok(proto::refusal::Reason::TooManyRequests) => Ok(Refusal::TooManyRequests),
        Ok(proto::refusal::Reason::NoSpace) => Ok(Refusal::NoSpace),
        Ok(proto::refusal::Reason::Unspecified) | Err(_) => Err(CodecError("refusal reason")),
    }
}

pub(crate) fn encode_log_id(id: LogId) -> proto::LogId {
    proto::LogId {
        term: id.term.0,
        index: id.index.0,
    }
}

pub(crate) fn decode_log_id(id: Option<proto::LogId>) -> Result<LogId, CodecError> {
    let id = id.ok_or(CodecError("log position"))?;
    Ok(LogId {
        term: Term(id.term),
        index: LogIndex(id.index),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use raftery_raft::{ConfChange, MemberChange};

    fn at(term: u64, index: u64) -> LogId {
        LogId {
            term: Term(term),
            index: LogIndex(index),
        }
    }

    #[test]
    fn every_message_survives_encoding() {
        let found = ConfChange::Bootstrap {
            members: vec![(MemberId(3), Bytes::from_static(b"c"))],
        };
        let payloads = [
            Payload::Blank,
            Payload::Data(Bytes::from_static(b"d")),
            Payload::ConfChange(found),
            Payload::ConfChange(ConfChange::AddLearner {
                id: MemberId(4),
                context: Bytes::new(),
            }),
            Payload::ConfChange(ConfChange::Promote { id: MemberId(4) }),
            Payload::ConfChange(ConfChange::Remove { id: MemberId(4) }),
            Payload::ConfChange(ConfChange::Change {
                changes: vec![
                    MemberChange::AddLearner {
                        id: MemberId(5),
                        context: Bytes::from_static(b"e"),
                    },
                    MemberChange::Promote { id: MemberId(4) },
                    MemberChange::Demote { id: MemberId(3) },
                    MemberChange::Remove { id: MemberId(2) },
                ],
            }),
            Payload::ConfChange(ConfChange::LeaveJoint),
        ];
        let entries = (6..).zip(payloads).map(|(i, payload)| Entry {
            id: at(2, i),
            payload,
        });
        let bodies = [
            MessageBody::PreVote { last: at(1, 2) },
            MessageBody::PreVoteResponse { granted: true },
            MessageBody::Vote {
                last: at(1, 2),
                transfer: Some(MemberId(2)),
            },
            MessageBody::Vote {
                last: at(1, 2),
                transfer: None,
            },
            MessageBody::VoteResponse { granted: false },
            MessageBody::Append {
                prev: at(1, 5),
                entries: entries.collect(),
                commit: LogIndex(4),
            },
            MessageBody::AppendAccepted {
                matched: LogIndex(7),
            },
            MessageBody::AppendRejected {
                rejected: LogIndex(7),
                hint: at(1, 3),
            },
            MessageBody::Heartbeat(Heartbeat {
                number: 3,
                commit: LogIndex(4),
                interval: Duration::from_micros(30_001),
                stalled: Duration::from_millis(7),
                delay: Duration::from_micros(12),
                asks_promise: true,
            }),
            MessageBody::HeartbeatResponse {
                number: 3,
                promise: Duration::from_micros(1_000_001),
            },
            MessageBody::ReadIndex { id: ReadId(5) },
            MessageBody::ReadIndexResponse {
                id: ReadId(5),
                index: LogIndex(9),
            },
            MessageBody::TimeoutNow,
        ];
        for body in bodies {
            let message = PeerMessage {
                from: MemberId(1),
                to: MemberId(2),
                term: Term(3),
                body,
            };
            assert_eq!(decode_message(encode_message(message.clone())), Ok(message));
        }
    }

    #[test]
    fn a_message_without_a_body_is_refused() {
        assert!(decode_message(proto::Message::default()).is_err());
    }

    #[test]
    fn encoding_never_makes_a_promise_longer() {
        let promise = Duration::from_nanos(1_999);
        let message = PeerMessage {
            from: MemberId(1),
            to: MemberId(2),
            term: Term(3),
            body: MessageBody::HeartbeatResponse { number: 1, promise },
        };
        let arrived = decode_message(encode_message(message)).unwrap().body;
        let promise = Duration::from_micros(1);
        assert_eq!(
            arrived,
            MessageBody::HeartbeatResponse { number: 1, promise }
        );
    }
}
