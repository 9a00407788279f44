//! The buckets `auth`, `authUsers` and `authRoles`.

use bytes::Bytes;
use prost::Message;
use raftery_proto::authpb::{Role, User};
use raftery_proto::imports::Users;

use crate::buckets::Buckets;
use crate::error::FileError;
use crate::file::EtcdFile;
use crate::record::field_numbers;

/// The largest size of all encoded users and roles. No cluster of Raftery holds more.
const USERS_BYTES_MAX: usize = 4 << 20;
/// The same for the number of their fields. A field of two bytes takes 72 when it is decoded.
const FIELDS_MAX: usize = 1 << 17;

/// The bytes and fields that were read so far.
#[derive(Default)]
struct Used {
    bytes: usize,
    fields: usize,
}

impl EtcdFile {
    /// Returns true if clients of the file's cluster had to log in.
    ///
    /// # Errors
    /// If the file is unreadable or damaged.
    pub fn has_authentication(&self) -> Result<bool, FileError> {
        has_authentication(self)
    }

    /// Returns the numbers of users and of roles, however large they are.
    ///
    /// # Errors
    /// If the file is unreadable or damaged.
    pub fn count_users_and_roles(&self) -> Result<(u64, u64), FileError> {
        let count = |bucket| {
            let ones = self.pairs(bucket).map(|pair| pair.map(|_| 1));
            ones.sum::<Result<u64, _>>()
        };
        Ok((count("authUsers")?, count("authRoles")?))
    }

    /// Returns all users and roles, sorted by their names.
    ///
    /// # Errors
    /// If the file is unreadable or damaged, or has more of them than a cluster may have.
    pub fn users(&self) -> Result<Users, FileError> {
        read(self)
    }
}

pub(crate) fn read(file: &impl Buckets) -> Result<Users, FileError> {
    let revision = file.get("auth", "authRevision")?;
    let revision = revision.map_or(Ok([0; 8]), |bytes| bytes[..].try_into());
    let revision = revision.map_err(|_| FileError::damaged("the auth revision is malformed"))?;
    let used = &mut Used::default();
    Ok(Users {
        is_enabled: has_authentication(file)?,
        revision: u64::from_be_bytes(revision),
        users: named(file, "authUsers", used, |user: &User| &user.name)?,
        roles: named(file, "authRoles", used, |role: &Role| &role.name)?,
    })
}

fn has_authentication(file: &impl Buckets) -> Result<bool, FileError> {
    let flag = file.get("auth", "authEnabled")?;
    Ok(flag.is_some_and(|flag| flag[..] == [1]))
}

/// Decodes a bucket whose values repeat their keys as names.
fn named<M: Message + Default>(
    file: &impl Buckets,
    bucket: &str,
    used: &mut Used,
    name_of: impl Fn(&M) -> &Bytes,
) -> Result<Vec<M>, FileError> {
    let malformed = || FileError::damaged(format!("an entry of {bucket} is malformed"));
    let decode = |pair: Result<(Bytes, Bytes), FileError>| {
        let (name, value) = pair?;
        used.bytes += value.len();
        used.fields += field_numbers(&value).take(FIELDS_MAX + 1).count();
        if used.bytes > USERS_BYTES_MAX || used.fields > FIELDS_MAX {
            return Err(FileError::TooManyUsers);
        }
        if str::from_utf8(&name).is_err() {
            return Err(FileError::UserName(
                name[..name.len().min(64)].escape_ascii().to_string(),
            ));
        }
        // Decoding a slice copies the fields, so they don't keep a large page in memory.
        let decoded = M::decode(&value[..]).ok();
        let decoded = decoded.filter(|it| !name.is_empty() && *name_of(it) == name);
        decoded.ok_or_else(malformed)
    };
    file.pairs(bucket).map(decode).collect()
}
