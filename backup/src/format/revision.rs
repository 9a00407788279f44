//! The writes of one revision. One delete can have millions, so they are kept encoded, and decoded in pieces.

use std::collections::BTreeSet;
use std::io::{self, Read};

use bytes::Bytes;
use prost::Message;
use raftery_client::field_bytes;
use raftery_etcd_file::{Put, Record};
use raftery_proto::mvccpb::Event;
use raftery_proto::mvccpb::event::EventType;

use super::frames::{LENGTH_BYTES, read_length};

const PIECE_BYTES: usize = 256 << 10;
/// The number of the field [`Piece::events`].
const EVENTS_TAG: u32 = 4;

/// Consecutive writes of one revision, as a watch delivers them. An object has one such message for each revision.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Piece {
    #[prost(int64, tag = "1")]
    pub(crate) number: i64,
    /// The writes were made before this time.
    #[prost(int64, tag = "2")]
    pub(crate) arrived_unix_ms: i64,
    /// The backup was behind, so the writes may be much older than their arrival.
    #[prost(bool, tag = "3")]
    pub(crate) is_late: bool,
    #[prost(message, repeated, tag = "4")]
    events: Vec<Event>,
    /// The number of writes in earlier pieces. No object has this field.
    #[prost(uint32, tag = "14")]
    first_sub: u32,
    /// Another piece of the revision follows. No object has this field.
    #[prost(bool, tag = "15")]
    pub(crate) is_continued: bool,
}

/// A whole revision.
#[derive(Clone, Debug)]
pub(crate) struct Revision {
    pub(crate) number: i64,
    pub(crate) arrived_unix_ms: i64,
    /// A CRC-32C of the encoded events.
    pub(crate) digest: u32,
    /// The leases that its puts name.
    pub(crate) leases: BTreeSet<i64>,
    /// As an object has it.
    pub(crate) frame: Bytes,
}

/// A revision whose writes are arriving.
#[derive(Debug)]
pub(crate) struct OpenRevision {
    revision: Revision,
    frame: Vec<u8>,
}

impl Piece {
    /// Returns the writes as etcd stores them.
    pub(crate) fn into_records(self) -> impl Iterator<Item = Record> {
        (self.first_sub..)
            .zip(self.events)
            .map(move |(sub, event)| {
                let is_put = event.r#type() == EventType::Put;
                let pair = event.kv.unwrap_or_default();
                Record {
                    revision: self.number,
                    sub,
                    key: pair.key,
                    put: is_put.then_some(Put {
                        create_revision: pair.create_revision,
                        version: pair.version,
                        lease: pair.lease,
                        value: pair.value,
                    }),
                }
            })
    }

    /// Returns the [`Revision::digest`] so far. `before` is the result for the previous piece of any revision.
    pub(crate) fn digest(&self, before: u32) -> u32 {
        let start = if self.first_sub == 0 { 0 } else { before };
        (self.events.iter()).fold(start, |digest, event| {
            crc32c::crc32c_append(digest, &event.encode_to_vec())
        })
    }
}

impl OpenRevision {
    pub(crate) fn new(number: i64, arrived_unix_ms: i64, is_late: bool) -> Self {
        let head = Piece {
            number,
            arrived_unix_ms,
            is_late,
            ..Piece::default()
        };
        let mut frame = vec![0; LENGTH_BYTES];
        head.encode(&mut frame).expect("a vector grows");
        let revision = Revision {
            number,
            arrived_unix_ms,
            digest: 0,
            leases: BTreeSet::new(),
            frame: Bytes::new(),
        };
        Self { revision, frame }
    }

    pub(crate) fn number(&self) -> i64 {
        self.revision.number
    }

    pub(crate) fn bytes(&self) -> usize {
        self.frame.len()
    }

    pub(crate) fn push(&mut self, event: &Event) {
        let Self { revision, frame } = self;
        frame.reserve(prost::encoding::message::encoded_len(EVENTS_TAG, event));
        prost::encoding::message::encode(EVENTS_TAG, event, frame);
        let encoded = &frame[frame.len() - event.encoded_len()..];
        revision.digest = crc32c::crc32c_append(revision.digest, encoded);
        revision
            .leases
            .extend(event.kv.iter().map(|pair| pair.lease).filter(|id| *id != 0));
    }

    /// Adds a write to the digest, but not to the frame.
    pub(crate) fn skip(&mut self, event: &Event) {
        let bytes = self.frame.len();
        self.push(event);
        self.frame.truncate(bytes);
    }

    pub(crate) fn finish(mut self) -> Revision {
        let bytes = u32::try_from(self.frame.len() - LENGTH_BYTES)
            .expect("followers limit the size of a revision");
        self.frame[..LENGTH_BYTES].copy_from_slice(&bytes.to_be_bytes());
        Revision {
            frame: self.frame.into(),
            ..self.revision
        }
    }
}

/// Reads the frames of whole revisions.
pub(crate) struct PieceReader<R> {
    input: R,
    /// The bytes of the present frame that are still in `input`.
    unread: usize,
    /// The start of a field.
    rest: Vec<u8>,
    /// The next piece of the present frame, without events.
    head: Piece,
}

impl<R: Read> PieceReader<R> {
    pub(crate) fn new(input: R) -> Self {
        Self {
            input,
            unread: 0,
            rest: Vec::new(),
            head: Piece::default(),
        }
    }

    /// Returns `None` at the end of the input.
    pub(crate) fn read(&mut self) -> io::Result<Option<Piece>> {
        if self.unread == 0 {
            let Some(length) = read_length(&mut self.input)? else {
                return Ok(None);
            };
            (self.unread, self.head) = (length as usize, Piece::default());
        }
        let mut piece = self.head.clone();
        while piece.events.is_empty() && self.unread > 0 {
            piece.merge(self.read_fields()?)?;
        }
        piece.is_continued = self.unread > 0;
        self.head = Piece {
            events: Vec::new(),
            first_sub: piece.first_sub.saturating_add(piece.events.len() as u32),
            ..piece
        };
        Ok(Some(piece))
    }

    /// Reads on, and returns the fields that are whole then.
    fn read_fields(&mut self) -> io::Result<Bytes> {
        let (start, added) = (self.rest.len(), self.unread.min(PIECE_BYTES));
        self.rest.resize(start + added, 0);
        self.input.read_exact(&mut self.rest[start..])?;
        self.unread -= added;
        if self.unread == 0 {
            return Ok(std::mem::take(&mut self.rest).into());
        }
        let mut end = 0;
        while let Some(bytes) = field_bytes(&self.rest[end..])? {
            end += bytes;
        }
        Ok(self.rest.drain(..end).collect())
    }
}

#[cfg(test)]
mod tests {
    use raftery_proto::mvccpb::KeyValue;

    use super::super::frames::append_frame;
    use super::*;

    #[test]
    fn a_revision_is_stored_whole_and_read_in_pieces() {
        let event = |bytes: usize| Event {
            kv: Some(KeyValue {
                value: vec![7; bytes].into(),
                ..KeyValue::default()
            }),
            ..Event::default()
        };
        let events = Vec::from_iter([3 * PIECE_BYTES].into_iter().chain(0..2_000).map(event));
        let mut open = OpenRevision::new(5, 9, true);
        events.iter().for_each(|event| open.push(event));
        let whole = Piece {
            number: 5,
            arrived_unix_ms: 9,
            is_late: true,
            events,
            ..Piece::default()
        };
        let (revision, mut frame) = (open.finish(), Vec::new());
        append_frame(&whole, &mut frame);
        assert!(revision.frame == frame);

        let read = |bytes| {
            let mut reader = PieceReader::new(bytes);
            std::iter::from_fn(|| reader.read().transpose()).collect::<io::Result<Vec<_>>>()
        };
        let pieces = read(&frame[..]).unwrap();
        assert!(pieces.len() > 5 && pieces.iter().all(|it| it.is_late));
        assert_eq!(
            pieces.iter().position(|it| !it.is_continued),
            Some(pieces.len() - 1)
        );
        assert_eq!(
            pieces.iter().fold(1, |digest, it| it.digest(digest)),
            revision.digest
        );
        assert!(
            pieces
                .into_iter()
                .flat_map(Piece::into_records)
                .eq(whole.into_records())
        );
        assert!(read(&frame[..frame.len() - 1]).is_err());
    }
}
