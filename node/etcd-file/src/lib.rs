//! Reads and writes etcd's snapshot files, and reads the data directory of a stopped etcd 3.4 to 3.7.
//!
//! Such a file is a database of bbolt. A snapshot ends with the SHA-256 of all that precedes it. Numbers
//! in the buckets are big-endian:
//!
//! | bucket | key | value |
//! |---|---|---|
//! | `key` | revision (8), `_`, sub-revision (8), `t` for a delete | `mvccpb.KeyValue` |
//! | `meta` | `scheduledCompactRev`, `finishedCompactRev` | a revision, as above |
//! | `meta` | `consistent_index` | the last Raft entry in the file (8) |
//! | `lease` | ID (8) | protobuf: ID 1, time to live 2 |
//! | `auth` | `authEnabled` | one byte |
//! | `auth` | `authRevision` | the auth revision (8) |
//! | `authUsers`, `authRoles` | name | `authpb.User`, `authpb.Role` |
//! | `members` | ID in hexadecimal | JSON |
//!
//! Files are untrusted: the reader checks each offset, and its time and memory are bounded. Everything in
//! this crate blocks.

mod bolt;
mod buckets;
mod data_dir;
mod error;
mod file;
mod record;
mod stream;
mod unsaved;
mod users;
mod wal;
mod writer;

#[cfg(test)]
mod file_test;

pub use self::buckets::Buckets;
pub use self::data_dir::{DataDir, EtcdMember, EtcdMembers};
pub use self::error::FileError;
pub use self::file::EtcdFile;
pub use self::record::{Lease, Put, Record};
pub use self::stream::{RecordStream, Trailer};
pub use self::writer::{Contents, Layout, SnapshotWriter};
