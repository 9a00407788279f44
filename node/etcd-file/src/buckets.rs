//! Decodes the small buckets, whether they are in a file or at the end of a stream.

use bytes::Bytes;
use prost::Message;

use crate::error::FileError;
use crate::record::{Lease, decode_revision};

/// The small buckets of a snapshot. Each method fails if they are unreadable or damaged.
pub trait Buckets {
    /// A missing bucket has no pairs.
    fn pairs(&self, bucket: &str) -> impl Iterator<Item = Result<(Bytes, Bytes), FileError>>;

    /// Returns the value of a key.
    fn get(&self, bucket: &str, key: &str) -> Result<Option<Bytes>, FileError> {
        for pair in self.pairs(bucket) {
            let (found, value) = pair?;
            if found == key {
                return Ok(Some(value));
            }
        }
        Ok(None)
    }

    /// Returns all leases.
    fn leases(&self) -> impl Iterator<Item = Result<Lease, FileError>> {
        self.pairs("lease").map(|pair| {
            let (id, value) = pair?;
            let lease = Lease::decode(value).ok();
            let lease = lease.filter(|lease| lease.id != 0 && id[..] == lease.id.to_be_bytes());
            lease.ok_or_else(|| FileError::damaged("a lease is malformed"))
        })
    }

    /// Returns the compact revision, even if etcd hasn't finished that compaction; −1 if there is none.
    fn compact_revision(&self) -> Result<i64, FileError> {
        let mut newest = -1;
        for name in ["scheduledCompactRev", "finishedCompactRev"] {
            if let Some(value) = self.get("meta", name)? {
                let malformed = || FileError::damaged("the compact revision is malformed");
                newest = newest.max(decode_revision(&value).ok_or_else(malformed)?.0);
            }
        }
        Ok(newest)
    }
}
