//! Reads the writes of a Raftery snapshot from a stream, without a file.

use std::io::{self, Read};

use crate::bolt::Scan;
use crate::record::Record;

/// The writes of a snapshot, oldest first. They are known to be intact only if the iterator ends without an error.
#[derive(Debug)]
pub struct RecordStream<R>(Option<Scan<R>>);

impl<R: Read> RecordStream<R> {
    /// Returns `None` for a snapshot of etcd, whose pages are in no order.
    ///
    /// # Errors
    /// If the input is unreadable or too short.
    pub fn open(input: R) -> io::Result<Option<Self>> {
        Ok(Scan::open(input)?.map(|scan| Self(Some(scan))))
    }
}

impl<R: Read> Iterator for RecordStream<R> {
    type Item = io::Result<Record>;

    fn next(&mut self) -> Option<Self::Item> {
        match self.0.as_mut()?.next_pair() {
            // A tree with one leaf has no branch, so the IDs of the leases follow directly.
            Ok(Some((key, value))) if key.len() != size_of::<i64>() => {
                Some(Record::decode(&key, value).map_err(io::Error::other))
            }
            Ok(_) => self.0.take()?.finish().err().map(Err),
            Err(error) => self.0.take().map(|_| Err(error)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::Lease;
    use crate::writer::{Contents, SnapshotWriter};

    fn read(bytes: &[u8]) -> io::Result<Vec<Record>> {
        RecordStream::open(bytes)?.unwrap().collect()
    }

    #[test]
    fn a_stream_has_all_records_or_fails() {
        for (count, leases) in [(0, 0), (0, 1), (1, 0), (1, 1), (200, 1)] {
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
                leases: vec![
                    Lease {
                        id: 1,
                        ttl_seconds: 5
                    };
                    leases
                ],
                users: Default::default(),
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
            for at in (8_192..8_300).step_by(7) {
                bytes[at] ^= 0x80;
                assert!(read(&bytes).is_err());
                bytes[at] ^= 0x80;
            }
        }
    }
}
