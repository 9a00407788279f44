//! Encodes notes as protobuf, and decodes them.

use raftery_behaviour::{Felt, Lapse, Mandate};
use raftery_driver::{Note, Service};
use raftery_proto::peer as proto;
use raftery_proto::peer::note::{self, Kind};
use raftery_raft::MemberId;

use super::codec::{decode_log_id, encode_log_id};

pub(super) fn encode_note(note: Note) -> proto::Note {
    let kind = match note {
        Note::Service(service) => Kind::Service(note::Service {
            load: service.load,
            wait_us: service.wait_micros,
            has_restarted: service.has_restarted,
            was_planned: service.was_planned,
            timer_delay_us: service.timer_delay_micros,
            paused_ms: match service.lapse {
                Some(Lapse::Process { paused_ms }) => Some(paused_ms),
                Some(Lapse::Disk { .. }) | None => None,
            },
            disk_stalled_ms: match service.lapse {
                Some(Lapse::Disk { stalled_ms }) => Some(stalled_ms),
                Some(Lapse::Process { .. }) | None => None,
            },
        }),
        Note::Stopping => Kind::Stopping(true),
        Note::Misses(peer) => Kind::Misses(peer.0),
        Note::Shed(felt) => Kind::Shed(note::Shed {
            delay_us: felt.delay_micros,
            usual_us: felt.usual_micros,
        }),
        Note::TakeOver(Mandate::Chosen(micros)) => Kind::ChosenUs(micros),
        Note::TakeOver(Mandate::Relieves(micros)) => Kind::RelievesUs(micros),
        Note::Durable(last) => Kind::Durable(encode_log_id(last)),
    };
    proto::Note { kind: Some(kind) }
}

/// Returns `None` for a note of a later release.
pub(super) fn decode_note(note: proto::Note) -> Option<Note> {
    Some(match note.kind? {
        Kind::Service(service) => Note::Service(Service {
            load: service.load,
            wait_micros: service.wait_us,
            has_restarted: service.has_restarted,
            was_planned: service.was_planned,
            timer_delay_micros: service.timer_delay_us,
            lapse: (service
                .paused_ms
                .map(|paused_ms| Lapse::Process { paused_ms }))
            .or((service.disk_stalled_ms).map(|stalled_ms| Lapse::Disk { stalled_ms })),
        }),
        Kind::Stopping(_) => Note::Stopping,
        Kind::Misses(peer) => Note::Misses(MemberId(peer)),
        Kind::Shed(shed) => Note::Shed(Felt {
            delay_micros: shed.delay_us,
            usual_micros: shed.usual_us,
        }),
        Kind::ChosenUs(micros) => Note::TakeOver(Mandate::Chosen(micros)),
        Kind::RelievesUs(micros) => Note::TakeOver(Mandate::Relieves(micros)),
        Kind::Durable(last) => Note::Durable(decode_log_id(Some(last)).ok()?),
    })
}
