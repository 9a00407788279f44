//! The users of the simulated clients, and the changes of their rights.
//!
//! No member checks a right before it proposes a write. So every refusal happens when the entry is applied, as
//! if a revocation had overtaken the write.

use std::sync::LazyLock;

use fastrand::Rng;
use raftery_state::auth::{
    Access, Auth, AuthChange, Login, PasswordHash, Permission, Proof, ROOT, TokenKey,
};

use crate::key::Key;

/// The user root comes first. It is never deleted, and never loses its role.
const USERS: [&str; 3] = [ROOT, "alice", "bob"];
const ROLES: [&str; 2] = ["left", "right"];
/// The registers that a permission can grant: the first one, and the one after the last. They overlap.
const RANGES: [(u8, u8); 2] = [(0, 5), (3, 8)];

/// The changes that grant everything and turn authentication on, in an order in which they succeed.
static GRANTING: LazyLock<Vec<AuthChange>> = LazyLock::new(|| {
    let mut changes = Vec::new();
    for role in ROLES {
        changes.push(AuthChange::AddRole { role: role.into() });
        changes.extend(RANGES.map(|range| grant(role, range, Access::ReadWrite)));
    }
    for name in USERS {
        changes.push(AuthChange::AddUser {
            name: name.into(),
            password: Some(PasswordHash(b"first".into())),
        });
        let roles = if name == ROOT { &[ROOT][..] } else { &ROLES };
        changes.extend(roles.iter().map(|role| grant_role(name, role)));
    }
    changes.push(AuthChange::Enable(TokenKey([7; 32])));
    changes
});

/// The other changes. Most of them take a right away.
static REVOKING: LazyLock<Vec<AuthChange>> = LazyLock::new(|| {
    let mut changes = vec![AuthChange::Disable, grant_role(USERS[1], ROOT)];
    for name in &USERS[1..] {
        let name = || (*name).to_owned();
        changes.push(AuthChange::DeleteUser { name: name() });
        changes.push(AuthChange::ChangePassword {
            name: name(),
            password: PasswordHash(b"second".into()),
        });
        for role in ROLES.into_iter().chain([ROOT]) {
            let (name, role) = (name(), role.into());
            changes.push(AuthChange::RevokeRole { name, role });
        }
    }
    for role in ROLES {
        changes.push(AuthChange::DeleteRole { role: role.into() });
        for range in RANGES {
            changes.extend([Access::Read, Access::Write].map(|access| grant(role, range, access)));
            changes.push(AuthChange::RevokePermission {
                role: role.into(),
                key: Key(range.0).name(),
                range_end: Key(range.1).name(),
            });
        }
    }
    changes
});

fn grant_role(name: &str, role: &str) -> AuthChange {
    let (name, role) = (name.into(), role.into());
    AuthChange::GrantRole { name, role }
}

fn grant(role: &str, (first, end): (u8, u8), access: Access) -> AuthChange {
    let permission = Permission {
        access,
        key: Key(first).name(),
        range_end: Key(end).name(),
    };
    let role = role.into();
    AuthChange::GrantPermission { role, permission }
}

/// A change of users or roles: its position in [`GRANTING`], followed by [`REVOKING`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct UserChange(usize);

impl UserChange {
    /// Returns a step towards turning authentication on. The steps begin again after the last one.
    pub(crate) fn granting(step: usize) -> Self {
        Self(step % GRANTING.len())
    }

    pub(crate) fn random(rng: &mut Rng) -> Self {
        match rng.u8(..3) {
            0 => Self(GRANTING.len() + rng.usize(..REVOKING.len())),
            _ => Self(rng.usize(..GRANTING.len())),
        }
    }

    pub(crate) fn of(change: &AuthChange) -> Option<Self> {
        Self::all().position(|known| known == change).map(Self)
    }

    pub(crate) fn get(self) -> &'static AuthChange {
        Self::all().nth(self.0).expect("a known change")
    }

    fn all() -> impl Iterator<Item = &'static AuthChange> {
        GRANTING.iter().chain(&*REVOKING)
    }
}

/// The user as whom a client writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct User {
    pub(crate) name: &'static str,
    /// The auth revision at which the client logged in; `None` if it has a certificate.
    pub(crate) token: Option<u64>,
}

impl User {
    pub(crate) const ROOT: Self = Self {
        name: ROOT,
        token: None,
    };
    pub(crate) const ALICE: Self = Self {
        name: USERS[1],
        token: None,
    };
    pub(crate) const BOB: Self = Self {
        name: USERS[2],
        token: None,
    };

    /// Returns the user's part of a caller.
    pub(crate) fn number(self) -> u64 {
        let place = USERS.iter().position(|name| *name == self.name);
        place.expect("a known user") as u64 + 1
    }

    /// Returns a user that has logged in at a member with these users, maybe a few changes ago. `None` stands
    /// for an anonymous client.
    pub(crate) fn random(rng: &mut Rng, auth: &Auth) -> Option<Self> {
        let name = USERS[rng.usize(..USERS.len())];
        let revision = auth.revision().saturating_sub(rng.u64(..4));
        let token = rng.bool().then_some(revision);
        (rng.u8(..20) > 0).then_some(Self { name, token })
    }

    pub(crate) fn of(login: &Login) -> Option<Self> {
        let Login::User { name, proof } = login else {
            return None;
        };
        let token = match *proof {
            Proof::Certificate => None,
            Proof::Token { revision } | Proof::Jwt { revision } => Some(revision),
        };
        let name = USERS.into_iter().find(|known| **known == **name)?;
        Some(Self { name, token })
    }

    pub(crate) fn login(self) -> Login {
        let token = self.token.map(|revision| Proof::Token { revision });
        Login::User {
            name: self.name.into(),
            proof: token.unwrap_or(Proof::Certificate),
        }
    }
}
