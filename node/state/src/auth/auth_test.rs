use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use raftery_store::{KeyRange, PutOp, WriteOp};

use super::merged_roles::{MERGED_BYTES_MAX, MERGED_ROLES_MIN};
use super::rights::{Rights, Use};
use super::*;
use crate::ClusterState;

const KEY: TokenKey = TokenKey([7; 32]);

fn changed(auth: &Auth, changes: impl IntoIterator<Item = AuthChange>) -> Auth {
    let apply = |auth: Auth, change| auth.apply(change).unwrap();
    changes.into_iter().fold(auth.clone(), apply)
}

fn add_user(name: &str) -> AuthChange {
    let (name, password) = (name.into(), Some(PasswordHash(b"hash".to_vec())));
    AuthChange::AddUser { name, password }
}

fn grant_role(name: &str, role: &str) -> AuthChange {
    let (name, role) = (name.into(), role.into());
    AuthChange::GrantRole { name, role }
}

fn add_role(role: &str) -> AuthChange {
    AuthChange::AddRole { role: role.into() }
}

/// Has root, and ann without roles.
fn enabled() -> Auth {
    let root = [
        add_user(ROOT),
        grant_role(ROOT, ROOT),
        AuthChange::Enable(KEY),
    ];
    changed(&changed(&Auth::default(), root), [add_user("ann")])
}

fn ann(proof: Proof) -> Login {
    let name = "ann".into();
    Login::User { name, proof }
}

fn check(auth: &Auth, login: &Login, need: Need<'_>) -> Result<(), AuthError> {
    auth.check(login, need).map(|rest| assert!(rest.is_none()))
}

fn may_read(auth: &Auth, name: &str, key: &'static str) -> bool {
    let range = KeyRange::Key(key.into());
    check(auth, &Login::of_certificate(name), Need::Read(&range)).is_ok()
}

fn declaration(users: &[(&str, &'static str, &[u8])]) -> AuthChange {
    let user = |(name, prefix, hash): &(&str, &'static str, &[u8])| DeclaredUser {
        name: (*name).into(),
        password: Some(PasswordHash(hash.to_vec())),
        read: vec![(*prefix).into()],
        write: Vec::new(),
        is_root: false,
    };
    AuthChange::Declare(Declaration {
        users: users.iter().map(user).collect(),
        enable: Some(KEY),
        digest: "digest".into(),
    })
}

/// Returns all keys of up to `length` bytes from 0 to 2.
fn keys(length: usize) -> Vec<Bytes> {
    let mut all = vec![Vec::new()];
    for at in 0.. {
        if all[at].len() == length {
            break;
        }
        all.extend([0, 1, 2].map(|byte| [&all[at][..], &[byte]].concat()));
    }
    all.into_iter().skip(1).map(Bytes::from).collect()
}

#[test]
fn a_range_is_allowed_exactly_if_all_its_keys_are() {
    let (bounds, all) = (keys(2), keys(3));
    let mut rng = fastrand::Rng::with_seed(1);
    let mut pick = |also_empty: bool| match also_empty && rng.u8(..4) == 0 {
        true => Bytes::new(),
        false => rng.choice(&bounds).unwrap().clone(),
    };
    let mut counts = [0; 2];
    for round in 0..600 {
        let (mut auth, mut granted) = (enabled(), Vec::new());
        // With these, the roles are merged.
        for role in (0..round % 2 * MERGED_ROLES_MIN).map(|it| it.to_string()) {
            auth = changed(&auth, [add_role(&role), grant_role("ann", &role)]);
        }
        for role in ["a", "b"] {
            auth = changed(&auth, [add_role(role), grant_role("ann", role)]);
            for _ in 0..3 {
                let (key, range_end) = (pick(false), pick(true));
                let range = KeyRange::from_etcd(key.clone(), range_end.clone());
                let (role, access) = (role.into(), Access::Read);
                let permission = Permission {
                    access,
                    key,
                    range_end,
                };
                let next = auth.apply(AuthChange::GrantPermission { role, permission });
                assert_eq!(next.is_ok(), all.iter().any(|key| range.contains(key)));
                auth = next.unwrap_or(auth);
                granted.push(range);
            }
        }
        for _ in 0..30 {
            let range = KeyRange::from_etcd(pick(false), pick(true));
            let mut used = (all.iter()).filter(|key| range.contains(key) || *key == range.start());
            let expected = used.all(|key| granted.iter().any(|it| it.contains(key)));
            let found = check(&auth, &ann(Proof::Certificate), Need::Read(&range));
            assert_eq!(found.is_ok(), expected, "{range:?} in {granted:?}");
            counts[usize::from(expected)] += 1;
        }
    }
    assert!(counts.iter().all(|count| *count > 1_000), "{counts:?}");
}

fn grant_prefix(role: &str, prefix: &str) -> AuthChange {
    let (role, permission) = (
        role.into(),
        Permission::of_prefix(Access::Read, prefix.as_bytes()),
    );
    AuthChange::GrantPermission { role, permission }
}

/// ann has the roles `0/` to `99/`, and each may read its name as a prefix.
fn with_many_roles() -> Auth {
    let roles = (0..100).map(|number| format!("{number}/"));
    changed(
        &enabled(),
        roles.flat_map(|it| {
            [
                add_role(&it),
                grant_prefix(&it, &it),
                grant_role("ann", &it),
            ]
        }),
    )
}

#[test]
fn many_roles_take_one_search_unless_they_are_huge() {
    static SEARCHES: AtomicUsize = AtomicUsize::new(0);
    let counted: Use = |role| {
        SEARCHES.fetch_add(1, Ordering::Relaxed);
        &role.readable
    };
    let cost = |auth: &Auth| {
        let rights = Rights::new(auth, "ann", auth.user("ann").unwrap());
        assert!(rights.has_key(counted, b"7/key"));
        (SEARCHES.swap(0, Ordering::Relaxed), rights.visits_per_key())
    };
    let auth = with_many_roles();
    assert_eq!(cost(&auth), (1, 1));
    let huge = grant_prefix("1/", &"x".repeat(MERGED_BYTES_MAX));
    assert_eq!(cost(&changed(&auth, [huge])), (100, 26));
}

#[test]
fn merged_roles_follow_every_revocation() {
    let auth = with_many_roles();
    assert!(may_read(&auth, "ann", "7/key"));
    let (name, role) = ("ann".into(), || "7/".into());
    let (key, range_end) = ("7/".into(), "70".into());
    for change in [
        AuthChange::RevokeRole { name, role: role() },
        AuthChange::DeleteRole { role: role() },
        AuthChange::RevokePermission {
            role: role(),
            key,
            range_end,
        },
    ] {
        let next = changed(&auth, [change]);
        assert!(!may_read(&next, "ann", "7/key") && may_read(&next, "ann", "8/key"));
    }
}

#[test]
fn a_token_ends_with_its_password_user_or_authentication() {
    let auth = enabled();
    let revision = auth.revision();
    let token = ann(Proof::Token { revision });
    let (name, password) = (String::from("ann"), PasswordHash(b"other".to_vec()));
    let delete = AuthChange::DeleteUser { name: name.clone() };
    for changes in [
        vec![AuthChange::ChangePassword { name, password }],
        vec![delete.clone()],
        vec![delete, add_user("ann")],
        vec![AuthChange::Disable, AuthChange::Enable(KEY)],
    ] {
        let found = check(&changed(&auth, changes), &token, Need::AnyName);
        assert_eq!(found, Err(AuthError::InvalidToken));
    }
    let unrelated = changed(&auth, [add_user("bob")]);
    assert_eq!(check(&unrelated, &token, Need::AnyUser), Ok(()));
}

#[test]
fn a_jwt_reaches_keys_after_a_change_only_in_streams() {
    let auth = changed(&enabled(), [grant_role("ann", ROOT)]);
    let revision = auth.revision();
    let (jwt, range) = (ann(Proof::Jwt { revision }), KeyRange::Key("k".into()));
    let (auth, read) = (changed(&auth, [add_user("bob")]), Need::Read(&range));
    assert_eq!(check(&auth, &jwt, read), Err(AuthError::OldRevision));
    assert_eq!(check(&auth, &jwt, Need::Root), Ok(()));
    assert_eq!(
        check(&auth, &jwt.clone().for_stream(revision), read),
        Ok(())
    );
    let late = jwt.for_stream(auth.revision());
    assert_eq!(check(&auth, &late, read), Err(AuthError::OldRevision));
}

#[test]
fn fixed_rights_hold_with_and_without_authentication() {
    let put = WriteOp::Put(PutOp {
        key: "k".into(),
        ..PutOp::default()
    });
    for auth in [Auth::default(), enabled()] {
        assert!(!may_read(&auth, MONITORING_NAME, "k"));
        assert!(may_read(&auth, BACKUP_NAME, "k"));
        for login in [Login::Monitoring, Login::Backup] {
            for need in [Need::Write(&put), Need::Root, Need::AnyUser] {
                assert_eq!(check(&auth, &login, need), Err(AuthError::PermissionDenied));
            }
        }
    }
}

#[test]
fn a_declaration_changes_only_the_declared_users() {
    let both = declaration(&[("app", "/app/", b"1"), ("all", "", b"1")]);
    let auth = changed(&enabled(), [both.clone()]);
    assert!(may_read(&auth, "app", "/app/k") && !may_read(&auth, "app", "/app0"));
    assert!(may_read(&auth, "all", "\0") && may_read(&auth, "all", "z"));
    assert_eq!(changed(&auth, [both]), auth);

    let (name, revision) = ("app".into(), auth.revision());
    let token = Login::User {
        name,
        proof: Proof::Token { revision },
    };
    let moved = changed(&auth, [declaration(&[("app", "/other/", b"1")])]);
    assert_eq!(moved.user_names().collect::<Vec<_>>(), ["ann", "app", ROOT]);
    assert!(!may_read(&moved, "app", "/app/k"));
    assert_eq!(check(&moved, &token, Need::AnyUser), Ok(()));
    let renewed = changed(&auth, [declaration(&[("app", "/app/", b"2")])]);
    assert_eq!(
        check(&renewed, &token, Need::AnyUser),
        Err(AuthError::InvalidToken)
    );
}

#[test]
fn the_digest_ends_when_others_change_what_was_declared() {
    let auth = changed(&enabled(), [declaration(&[("app", "/app/", b"1")])]);
    let role = String::from("raftery:user:app");
    for (change, digest) in [
        (grant_role("ann", ROOT), "digest"),
        (grant_role("app", ROOT), ""),
        (AuthChange::DeleteUser { name: "app".into() }, ""),
        (AuthChange::DeleteRole { role }, ""),
        (AuthChange::Disable, ""),
    ] {
        assert_eq!(changed(&auth, [change]).declared_digest(), digest);
    }
}

#[test]
fn a_prefix_ends_where_etcd_ends_it() {
    for (prefix, end) in [(&b"a"[..], &b"b"[..]), (b"a\xff", b"b"), (b"\xff", b"\0")] {
        assert_eq!(Permission::of_prefix(Access::Read, prefix).range_end, end);
    }
}

#[test]
fn users_and_their_names_are_limited_in_size() {
    let long = |number: usize| add_user(&format!("{number:04096}"));
    let auth = changed(&enabled(), (0..991).map(long));
    assert_eq!(auth.apply(long(991)).err(), Some(AuthError::TooLarge));
    let name = "n".repeat(4_097);
    for change in [add_user(&name), add_role(&name)] {
        assert_eq!(enabled().apply(change).err(), Some(AuthError::NameTooLong));
    }
}

#[test]
fn only_a_state_with_users_has_the_new_layout() {
    assert_eq!(ClusterState::default().encode().unwrap()[0], 1);
    let auth = Arc::new(changed(
        &enabled(),
        [declaration(&[("app", "/app/", b"1")])],
    ));
    let state = ClusterState {
        auth,
        ..ClusterState::default()
    };
    let encoded = state.encode().unwrap();
    assert_eq!(encoded[0], 10);
    assert_eq!(ClusterState::decode(&encoded).unwrap().auth, state.auth);
    let shown = format!("{:?}", state.auth);
    assert!(
        !shown.contains("7, 7") && !shown.contains("104, 97"),
        "{shown}"
    );
}

#[test]
fn a_raft_user_has_no_permission_without_authentication() {
    let name = "raftery:team:shop:1";
    let auth = changed(&enabled(), [declaration(&[(name, "/shop/", b"hash")])]);
    assert!(may_read(&auth, name, "/shop/a") && !may_read(&auth, name, "/other"));
    let listed = auth.check(&Login::of_certificate(name), Need::ReadAllLeases);
    assert_eq!(listed.err(), Some(AuthError::PermissionDenied));
    let disabled = changed(&auth, [AuthChange::Disable]);
    assert!(!may_read(&disabled, name, "/shop/a") && may_read(&disabled, "ann", "/other"));
}

#[test]
fn a_kept_user_is_declared_as_it_was() {
    let user = DeclaredUser {
        name: "bob".into(),
        password: None,
        read: vec!["/a/".into(), "/b/".into()],
        write: vec!["/b/".into(), "/c/".into()],
        is_root: false,
    };
    let declaration = Declaration {
        users: vec![user.clone()],
        enable: None,
        digest: "digest".into(),
    };
    let auth = changed(&enabled(), [AuthChange::Declare(declaration)]);
    assert_eq!(
        ["bob", "ann"].map(|it| auth.declared_user(it)),
        [Some(user), None]
    );
}

#[test]
fn a_change_copies_only_a_few_users() {
    let add = |auth: Auth, number: usize| {
        let (name, password) = (format!("user-{number}"), None);
        auth.apply(AuthChange::AddUser { name, password }).unwrap()
    };
    let [few, many] = [500, 5_000].map(|users| {
        let auth = (0..users).fold(Auth::default(), add);
        let stored = postcard::to_vec(&auth).unwrap();
        assert_eq!(postcard::from_bytes::<Auth>(&stored).unwrap(), auth);
        allocation_counter::measure(|| drop(add(auth, users))).bytes_total
    });
    assert!(many < 2 * few, "{few} and {many} bytes");
}
