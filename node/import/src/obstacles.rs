//! The limits of an import that etcd doesn't have. Backups and migrations check them while etcd still runs.

use raftery_etcd_file::{Buckets, EtcdFile, FileError, Record};
use raftery_proto::imports::Users;

/// The largest key with its value. With it, a step still fits into one entry of the log.
pub const RECORD_BYTES_MAX: usize = 11 << 20;
/// The most leases that a cluster may have.
pub(crate) const LEASES_MAX: usize = 1_000_000;
const REVISION_MAX: i64 = 1 << 62;
/// A cluster's limit for all users and roles, and what it adds for each of them and for each grant.
const USERS_BYTES_MAX: usize = 4 << 20;
const USER_OVERHEAD_BYTES: usize = 128;
const GRANT_OVERHEAD_BYTES: usize = 32;
const KEYS_NAMED_MAX: usize = 10;
const KEY_BYTES_SHOWN_MAX: usize = 256;

/// Data of etcd that no cluster of Raftery imports. The text includes the remedy.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Obstacle {
    /// A write exceeds [`RECORD_BYTES_MAX`].
    #[error(
        "the key \"{key}\" with its value has {bytes} bytes at revision {revision}, but the limit is 11 MiB. Delete or \
         shrink it in etcd, and then run `etcdctl compact --physical` with the newest revision"
    )]
    LargeWrite {
        /// The escaped start of the key.
        key: String,
        /// The revision of the write.
        revision: i64,
        /// The size of its key and value.
        bytes: usize,
    },
    /// Stands for the large writes whose keys aren't named.
    #[error(
        "more than {KEYS_NAMED_MAX} keys have values above 11 MiB. Check again after you have removed those named"
    )]
    MoreLargeWrites,
    /// The revision could overflow.
    #[error("the revision is above 2^62. Copy the keys with `etcdctl make-mirror` instead")]
    HighRevision,
    /// The number of leases exceeds that of a cluster.
    #[error("there are {0} leases, but the limit is {LEASES_MAX}. Revoke some in etcd")]
    ManyLeases(usize),
    /// The users and roles exceed the size that a cluster holds.
    #[error(
        "the users and roles take more than 4 MiB. Delete some in etcd, or import a snapshot with --drop-users"
    )]
    ManyUsers,
    /// A name can't be sent in a request. It is escaped.
    #[error(
        "the name of the user or role \"{0}\" is not UTF-8. Delete it in etcd, or import a snapshot with --drop-users"
    )]
    UserName(String),
}

impl Obstacle {
    /// Checks one write.
    #[must_use]
    pub fn of_record(record: &Record) -> Option<Self> {
        let (revision, bytes) = (record.revision, record.bytes());
        if bytes <= RECORD_BYTES_MAX {
            return (revision > REVISION_MAX).then_some(Self::HighRevision);
        }
        let key = &record.key[..record.key.len().min(KEY_BYTES_SHOWN_MAX)];
        Some(Self::LargeWrite {
            key: key.escape_ascii().to_string(),
            revision,
            bytes,
        })
    }

    /// Checks writes, and names each key once.
    ///
    /// # Errors
    /// The first error among the records.
    pub fn of_records<E>(records: impl Iterator<Item = Result<Record, E>>) -> Result<Vec<Self>, E> {
        let mut found: Vec<Self> = Vec::new();
        for record in records {
            let is_new = |new: &Self| found.iter().all(|it| it.key() != new.key());
            match (Self::of_record(&record?).filter(is_new), found.len()) {
                (Some(obstacle), ..KEYS_NAMED_MAX) => found.push(obstacle),
                (Some(_), KEYS_NAMED_MAX) => found.push(Self::MoreLargeWrites),
                _ => {}
            }
        }
        Ok(found)
    }

    /// Checks the number of leases.
    #[must_use]
    pub fn of_leases(count: usize) -> Option<Self> {
        (count > LEASES_MAX).then_some(Self::ManyLeases(count))
    }

    /// Checks the size of users and roles as a cluster counts it, which is more than they take in a file.
    #[must_use]
    pub fn of_users(all: &Users) -> Option<Self> {
        let users = all.users.iter().map(|user| {
            let grants = user.roles.iter().map(|it| GRANT_OVERHEAD_BYTES + it.len());
            user.name.len() + user.password.len() + grants.sum::<usize>()
        });
        let roles = all.roles.iter().map(|role| {
            let grants = role.key_permission.iter();
            let grants = grants.map(|it| GRANT_OVERHEAD_BYTES + it.key.len() + it.range_end.len());
            role.name.len() + grants.sum::<usize>()
        });
        let bytes = users.chain(roles).map(|bytes| USER_OVERHEAD_BYTES + bytes);
        (bytes.sum::<usize>() > USERS_BYTES_MAX).then_some(Self::ManyUsers)
    }

    /// Checks a whole file, and shows each write to `inspect`. This blocks.
    ///
    /// # Errors
    /// If the file is unreadable or damaged.
    pub fn of_file(
        file: &EtcdFile,
        mut inspect: impl FnMut(&Record),
    ) -> Result<Vec<Self>, FileError> {
        let mut found = Self::of_records(file.records().map(|it| it.inspect(&mut inspect)))?;
        let leases = file.leases().map(|lease| lease.map(|_| 1));
        found.extend(Self::of_leases(leases.sum::<Result<_, _>>()?));
        found.extend(match file.users() {
            Ok(users) => Self::of_users(&users),
            Err(FileError::TooManyUsers) => Some(Self::ManyUsers),
            Err(FileError::UserName(name)) => Some(Self::UserName(name)),
            Err(error) => return Err(error),
        });
        Ok(found)
    }

    fn key(&self) -> Option<&str> {
        let Self::LargeWrite { key, .. } = self else {
            return None;
        };
        Some(key)
    }
}

/// The error of a command whose import has finished with `exceeds_quota`.
pub const OVER_QUOTA: &str = "the cluster has all the data, but it exceeds the quota, so the cluster rejects writes with \
    NOSPACE. Raise --quota-backend-bytes or spec.storage.quota, or delete keys and compact";

/// A cluster accepts an import that exceeds its quota a little. Returns the warning for a node that imports a file.
#[must_use]
pub fn quota_warning(bytes: u64, quota_bytes: u64) -> Option<String> {
    (1..bytes).contains(&quota_bytes).then(|| {
        format!(
            "Warning: the data takes {bytes} bytes, but the quota is {quota_bytes}, so the cluster rejects writes with \
             NOSPACE. Raise --quota-backend-bytes or spec.storage.quota, or delete keys and compact"
        )
    })
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use raftery_etcd_file::{Contents, Put, SnapshotWriter};
    use raftery_proto::authpb::User;

    use super::*;

    fn put(key: &[u8], value_bytes: usize) -> Record {
        let value = vec![0; value_bytes].into();
        Record {
            revision: 2,
            sub: 0,
            key: key.to_vec().into(),
            put: Some(Put {
                value,
                create_revision: 2,
                version: 1,
                lease: 0,
            }),
        }
    }

    fn check_file(record: &Record, users: Vec<User>) -> Result<Vec<Obstacle>, FileError> {
        let contents = Contents {
            compact_revision: -1,
            index: 1,
            term: 1,
            leases: Vec::new(),
            users: Users {
                users,
                ..Users::default()
            },
        };
        let (key, value) = record.encode();
        let write = |mut writer: SnapshotWriter| {
            writer.push(&key, &value);
            writer.finish(&contents)
        };
        let (_, bytes, _) = write(SnapshotWriter::new(write(SnapshotWriter::measuring()).0));
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(&bytes).unwrap();
        Obstacle::of_file(&EtcdFile::from_file(file, "test".as_ref())?, |_| {})
    }

    #[test]
    fn ten_large_keys_are_named_once_and_escaped() {
        assert_eq!(Obstacle::of_record(&put(b"a", RECORD_BYTES_MAX - 1)), None);
        let records = (0..26).map(|n| Ok::<_, ()>(put(&[n / 2], RECORD_BYTES_MAX)));
        let found = Obstacle::of_records(records).unwrap();
        assert!(found[1].to_string().starts_with(r#"the key "\x01" with"#));
        assert_eq!(found[KEYS_NAMED_MAX..], [Obstacle::MoreLargeWrites]);
    }

    #[test]
    fn a_value_above_the_largest_page_is_not_called_damage() {
        let error = check_file(&put(b"/huge", 64 << 20), Vec::new()).unwrap_err();
        assert!(
            error.to_string().starts_with("the key \"/huge\""),
            "{error}"
        );
    }

    #[test]
    fn revisions_users_and_leases_have_limits() {
        let user = |name: Vec<u8>| User {
            name: name.into(),
            ..User::default()
        };
        let many = (10_000..42_000).map(|n| user(format!("{n}").into()));
        let late = Record {
            revision: REVISION_MAX + 1,
            ..put(b"a", 1)
        };
        assert_eq!(
            check_file(&late, many.collect()).unwrap(),
            [Obstacle::HighRevision, Obstacle::ManyUsers]
        );
        assert_eq!(
            check_file(&put(b"a", 1), vec![user(vec![0xff])]).unwrap(),
            [Obstacle::UserName(r"\xff".to_owned())]
        );
        assert_eq!(Obstacle::of_leases(LEASES_MAX), None);
        assert!(Obstacle::of_leases(LEASES_MAX + 1).is_some());
    }
}
