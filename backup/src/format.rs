//! The contents of all objects but bases: a [`Header`], and in `changes` one [`Revision`] after the other. Each
//! is a protobuf message that follows its length, in four bytes, big-endian.

mod bitmap;
mod continuity;
mod fingerprint;
mod frames;
mod revision;

use std::io::{self, Read};

use prost::Message;
use raftery_etcd_file::Lease;
use raftery_proto::imports::Users;
use raftery_proto::insight::LogPosition;

pub(crate) use self::bitmap::Bitmap;
pub(crate) use self::continuity::Continuity;
pub(crate) use self::fingerprint::{Fingerprint, public_digest};
pub(crate) use self::frames::{append_frame, read_frame};
pub(crate) use self::revision::{OpenRevision, Piece, PieceReader, Revision};
use crate::fault::Fault;
use crate::name::{Kind, Name, stamp_of};

/// Formats 2 to 6 only add labels and fields that a reader of format 1 can ignore, so objects keep this number.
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
    /// Since format 3, in `changes`: the fingerprint of the revision before the first one.
    #[prost(message, optional, tag = "9")]
    pub(crate) continues: Option<Fingerprint>,
    /// Since format 3, in `changes`, `point` and `users`: the fingerprint of the newest stored revision.
    #[prost(message, optional, tag = "10")]
    pub(crate) fingerprint: Option<Fingerprint>,
    /// Since format 4, in `users`: a place in the cluster's log at which it had these users or later ones.
    #[prost(message, optional, tag = "11")]
    pub(crate) position: Option<LogPosition>,
}

/// Like [`read_object`], but also returns the digest of each revision.
pub(crate) fn read_with_digests<E: From<Fault>>(
    name: Name,
    plain: impl Read,
    mut each: impl FnMut(&Piece) -> Result<(), E>,
) -> Result<(Header, Vec<u32>), E> {
    let (mut digests, mut digest) = (Vec::new(), 0);
    let header = read_object(name, plain, |piece| {
        digest = piece.digest(digest);
        digests.extend((!piece.is_continued).then_some(digest));
        each(&piece)
    })?;
    Ok((header, digests))
}

/// Reads a whole object, and checks that it has what its name says.
pub(crate) fn read_object<E: From<Fault>>(
    name: Name,
    mut plain: impl Read,
    mut each: impl FnMut(Piece) -> Result<(), E>,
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
    if header.name != name.to_string() || header.users.as_ref().map(stamp_of) != stamp {
        return Err(other().into());
    }
    let mut pieces = PieceReader::new(plain);
    while let Some(piece) = pieces.read().map_err(damaged)? {
        if expected.is_empty() || expected.start != piece.number {
            return Err(other().into());
        }
        expected.start += i64::from(!piece.is_continued);
        each(piece)?;
    }
    expected
        .is_empty()
        .then_some(header)
        .ok_or_else(|| other().into())
}
