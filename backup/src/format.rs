//! The contents of all objects but bases: a [`Header`], and in `changes` one [`Revision`] after the other. Each
//! is a protobuf message that follows its length, in four bytes, big-endian.

use std::io::{self, Read};

use prost::Message;
use raftery_etcd_file::{Lease, Put, Record};
use raftery_proto::imports::Users;
use raftery_proto::mvccpb::Event;
use raftery_proto::mvccpb::event::EventType;

use crate::fault::Fault;
use crate::name::{AuthStamp, Kind, Name};

pub(crate) const FORMAT: u32 = 1;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Header {
    #[prost(uint32, tag = "1")]
    pub(crate) format: u32,
    /// The object's own name, so that it can't pass for another one.
    #[prost(string, tag = "2")]
    pub(crate) name: String,
    /// The cluster's compact revision when the object was written, or when the hash was taken.
    #[prost(int64, tag = "3")]
    pub(crate) compact_revision: i64,
    /// In `changes` and `point`: the [`Revision::digest`] of the newest revision, if it is known.
    #[prost(uint32, optional, tag = "4")]
    pub(crate) digest: Option<u32>,
    /// In `changes` and `point`: the names of the `users` that were current since the previous `changes`.
    #[prost(string, repeated, tag = "5")]
    pub(crate) users_names: Vec<String>,
    /// In `changes`: the leases that its puts name. A time to live of 0 is unknown.
    #[prost(message, repeated, tag = "6")]
    pub(crate) leases: Vec<Lease>,
    /// In `users`.
    #[prost(message, optional, tag = "7")]
    pub(crate) users: Option<Users>,
    /// In `verified` and `mismatch`: the cluster's HashKV.
    #[prost(uint32, tag = "8")]
    pub(crate) hash: u32,
}

/// All writes of one revision, as a watch delivers them.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Revision {
    #[prost(int64, tag = "1")]
    pub(crate) number: i64,
    /// The writes were made before this time.
    #[prost(int64, tag = "2")]
    pub(crate) arrived_unix_ms: i64,
    /// The watch was opened after the writes, so they may be much older than their arrival.
    #[prost(bool, tag = "3")]
    pub(crate) is_late: bool,
    #[prost(message, repeated, tag = "4")]
    pub(crate) events: Vec<Event>,
}

impl Revision {
    /// Returns the writes as etcd stores them.
    pub(crate) fn into_records(self) -> impl Iterator<Item = Record> {
        (0..).zip(self.events).map(move |(sub, event)| {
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

    /// Returns a CRC-32C of the events.
    pub(crate) fn digest(&self) -> u32 {
        (self.events.iter()).fold(0, |digest, event| {
            crc32c::crc32c_append(digest, &event.encode_to_vec())
        })
    }

    pub(crate) fn leases(&self) -> impl Iterator<Item = i64> {
        let pairs = self.events.iter().filter_map(|event| event.kv.as_ref());
        pairs.map(|pair| pair.lease).filter(|lease| *lease != 0)
    }
}

pub(crate) fn append_frame(message: &impl Message, out: &mut Vec<u8>) {
    let bytes = u32::try_from(message.encoded_len()).expect("no revision has 4 GiB");
    out.extend_from_slice(&bytes.to_be_bytes());
    message.encode(out).expect("a vector grows");
}

/// Returns `None` at the end of the input.
pub(crate) fn read_frame<M: Message + Default>(input: &mut impl Read) -> io::Result<Option<M>> {
    let mut length = [0; 4];
    if input.read(&mut length[..1])? == 0 {
        return Ok(None);
    }
    input.read_exact(&mut length[1..])?;
    let length = u32::from_be_bytes(length);
    // A damaged length must not allocate gigabytes.
    let mut frame = Vec::with_capacity(length.min(1 << 20) as usize);
    if input.take(length.into()).read_to_end(&mut frame)? < length as usize {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(Some(M::decode(bytes::Bytes::from(frame))?))
}

/// Reads a whole object, and checks that it has what its name says.
pub(crate) fn read_object<E: From<Fault>>(
    name: Name,
    mut plain: impl Read,
    mut each: impl FnMut(Revision) -> Result<(), E>,
) -> Result<Header, E> {
    let damaged = |error: io::Error| Fault::damaged(name, error);
    let header: Header = read_frame(&mut plain).map_err(damaged)?.unwrap_or_default();
    if header.format > FORMAT {
        // Only the checksum at the end tells a new format from a changed byte.
        io::copy(&mut plain, &mut io::sink()).map_err(damaged)?;
        return Err(Fault::NewerFormat {
            name,
            format: header.format,
        }
        .into());
    }
    let (mut expected, stamp) = match name.kind {
        Kind::Changes { first, last } => (first..last + 1, None),
        Kind::Users(stamp) => (0..0, Some(stamp)),
        Kind::Base { .. } | Kind::Point { .. } | Kind::Verified { .. } | Kind::Mismatch { .. } => {
            (0..0, None)
        }
    };
    let other = || Fault::damaged(name, "its contents don't match its name");
    if header.name != name.to_string() || header.users.as_ref().map(AuthStamp::of) != stamp {
        return Err(other().into());
    }
    while let Some(revision) = read_frame::<Revision>(&mut plain).map_err(damaged)? {
        if expected.next() != Some(revision.number) {
            return Err(other().into());
        }
        each(revision)?;
    }
    expected
        .is_empty()
        .then_some(header)
        .ok_or_else(|| other().into())
}
