//! Reads a Raftery snapshot from a stream, without a file.

use std::io::{self, Read};

use bytes::Bytes;
use raftery_proto::imports::Users;

use crate::bolt::{Leaves, Scan};
use crate::buckets::Buckets;
use crate::error::FileError;
use crate::record::Record;
use crate::users;

/// The writes of a snapshot, oldest first. They are known to be intact only if the iterator ends without an error.
#[derive(Debug)]
pub struct RecordStream<R> {
    scan: Option<Scan<R>>,
    bytes: u64,
    trailer: Option<Trailer>,
}

/// The contents of a snapshot that follow its writes.
#[derive(Debug)]
pub struct Trailer(Leaves);

impl<R: Read> RecordStream<R> {
    /// Returns `None` for a snapshot of etcd, whose pages are in no order.
    ///
    /// # Errors
    /// If the input is unreadable or too short.
    pub fn open(input: R) -> io::Result<Option<Self>> {
        Ok(Scan::open(input)?.map(|scan| Self {
            bytes: scan.bytes,
            scan: Some(scan),
            trailer: None,
        }))
    }

    /// Returns the size of the snapshot without its checksum.
    #[must_use]
    pub fn database_bytes(&self) -> u64 {
        self.bytes
    }

    /// Saves the SHA-256, for an input that fails by itself if it is damaged. The input is still read to its end.
    pub fn skip_checksum(&mut self) {
        if let Some(scan) = &mut self.scan {
            scan.hash = None;
        }
    }

    /// Returns `None` unless the iterator has ended without an error.
    #[must_use]
    pub fn into_trailer(self) -> Option<Trailer> {
        self.trailer
    }
}

impl<R: Read> Iterator for RecordStream<R> {
    type Item = io::Result<Record>;

    fn next(&mut self) -> Option<Self::Item> {
        match self.scan.as_mut()?.next_pair() {
            // A tree with one leaf has no branch, so the IDs of the leases follow directly.
            Ok(Some((key, value))) if key.len() != size_of::<i64>() => {
                Some(Record::decode(&key, value).map_err(io::Error::other))
            }
            Ok(_) => {
                let finished = self.scan.take()?.finish();
                finished
                    .map(|leaves| self.trailer = Some(Trailer(leaves)))
                    .err()
                    .map(Err)
            }
            Err(error) => self.scan.take().map(|_| Err(error)),
        }
    }
}

impl Trailer {
    /// Returns all users and roles, sorted by their names.
    ///
    /// # Errors
    /// If they are malformed, or more than a cluster may have.
    pub fn users(&self) -> Result<Users, FileError> {
        users::read(self)
    }
}

impl Buckets for Trailer {
    fn pairs(&self, bucket: &str) -> impl Iterator<Item = Result<(Bytes, Bytes), FileError>> {
        let malformed = || FileError::damaged("a leaf is malformed");
        self.0
            .pairs(bucket)
            .map(move |pair| pair.ok_or_else(malformed))
    }
}

#[cfg(test)]
mod tests {
    use raftery_proto::authpb::{Role, User};

    use super::*;
    use crate::record::Lease;
    use crate::writer::{Contents, SnapshotWriter};

    fn read(bytes: &[u8]) -> io::Result<Vec<Record>> {
        RecordStream::open(bytes)?.unwrap().collect()
    }

    #[test]
    fn a_stream_has_all_records_or_fails() {
        for (count, leases) in [(0, 0), (0, 1), (1, 0), (1, 1), (200, 1), (1, 2_000)] {
            let record = |revision| Record {
                revision,
                sub: 0,
                key: vec![7; 500].into(),
                put: None,
            };
            let records = Vec::from_iter((2..2 + count).map(record));
            let contents = Contents {
                compact_revision: 1,
                index: 1,
                term: 1,
                leases: Vec::from_iter((1..=leases).map(|id| Lease { id, ttl_seconds: 5 })),
                users: Users {
                    is_enabled: true,
                    revision: 3,
                    users: Vec::from_iter((0..leases).map(|id| User {
                        name: format!("user{id:04}").into(),
                        ..User::default()
                    })),
                    roles: vec![Role {
                        name: "role".into(),
                        ..Role::default()
                    }],
                },
            };
            let write = |mut writer: SnapshotWriter| {
                for (key, value) in records.iter().map(Record::encode) {
                    writer.push(&key, &value);
                }
                writer.finish(&contents)
            };
            let (_, mut bytes, checksum) =
                write(SnapshotWriter::new(write(SnapshotWriter::measuring()).0));
            assert!(read(&bytes).is_err());
            bytes.extend(checksum);
            assert_eq!(read(&bytes).unwrap(), records);
            let mut stream = RecordStream::open(&bytes[..]).unwrap().unwrap();
            stream.skip_checksum();
            assert_eq!(stream.by_ref().count(), records.len());
            let trailer = stream.into_trailer().unwrap();
            assert!(trailer.leases().map(Result::unwrap).eq(contents.leases));
            assert_eq!(trailer.users().unwrap(), contents.users);
            assert_eq!(trailer.compact_revision().unwrap(), 1);
            for at in (8_192..8_300).step_by(7) {
                bytes[at] ^= 0x80;
                assert!(read(&bytes).is_err());
                bytes[at] ^= 0x80;
            }
        }
    }
}
