//! Describes the users and roles of a source.

use crc32c::crc32c;
use prost::Message;
use raftery_proto::authpb::UserAddOptions;
use raftery_proto::imports::Users;

pub(crate) fn exist(all: &Users) -> bool {
    all.is_enabled || !all.users.is_empty() || !all.roles.is_empty()
}

/// Returns a hash that is equal for the members of one cluster at one auth revision.
///
/// Each member of etcd 3.4 salts a password itself, and upgrades keep these hashes. So passwords don't count;
/// the auth revision counts their changes.
pub(crate) fn hash(all: &Users) -> u32 {
    let mut all = all.clone();
    for user in &mut all.users {
        user.password.clear();
        user.options.get_or_insert_with(UserAddOptions::default);
    }
    crc32c(&all.encode_to_vec())
}

#[cfg(test)]
mod tests {
    use raftery_proto::authpb::User;

    use super::*;

    #[test]
    fn the_hash_counts_revision_and_rights_but_no_salt() {
        let hash_of = |revision, password: &'static str, role: &str| {
            let user = User {
                name: "app".into(),
                password: password.into(),
                roles: vec![role.to_owned()],
                options: None,
            };
            hash(&Users {
                revision,
                users: vec![user],
                ..Users::default()
            })
        };
        assert_eq!(hash_of(5, "salt", "a"), hash_of(5, "other salt", "a"));
        assert_ne!(hash_of(5, "salt", "a"), hash_of(6, "salt", "a"));
        assert_ne!(hash_of(5, "salt", "a"), hash_of(5, "salt", "b"));
    }
}
