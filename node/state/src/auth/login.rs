//! Who makes a request.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// The common name of certificates for monitoring.
pub const MONITORING_NAME: &str = "raftery:monitoring";
/// The common name of certificates for backups.
pub const BACKUP_NAME: &str = "raftery:backup";
/// The names of the operator's RaftUsers begin with this.
const TEAM_PREFIX: &str = "raftery:team:";

/// Who makes a request, as the member that received it has established. Log entries contain it, so new
/// variants go at the end.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum Login {
    /// A client without a token and without a common name.
    #[default]
    Anonymous,
    /// A client whose token is forged or has expired.
    InvalidToken,
    /// The member itself. It may do everything.
    Member,
    /// A certificate with [`MONITORING_NAME`]. It reaches no data, even while authentication is off.
    Monitoring,
    /// A certificate with [`BACKUP_NAME`]. It may read everything and import, and nothing else.
    Backup,
    /// A client that has proved a name. No such user may exist.
    User {
        /// The name of the user.
        name: Arc<str>,
        /// How the client has proved it.
        proof: Proof,
    },
}

/// How a client has proved its name. This decides which changes end its login.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Proof {
    /// The common name of a verified certificate.
    Certificate,
    /// A token that lasts until the user's password changes.
    Token {
        /// The auth revision of the login.
        revision: u64,
    },
    /// A JSON web token. As in etcd, it reaches no key after any change of users or roles.
    Jwt {
        /// The auth revision that the token names.
        revision: u64,
    },
}

impl Login {
    /// Returns the login of a verified certificate.
    #[must_use]
    pub fn of_certificate(common_name: &str) -> Self {
        match common_name {
            "" => Self::Anonymous,
            MONITORING_NAME => Self::Monitoring,
            BACKUP_NAME => Self::Backup,
            name => Self::User {
                name: name.into(),
                proof: Proof::Certificate,
            },
        }
    }

    /// Returns true if the rights are limited even while authentication is off.
    #[must_use]
    pub fn has_fixed_rights(&self) -> bool {
        matches!(self, Self::Monitoring | Self::Backup)
    }

    /// Returns true for a RaftUser. Its certificate goes to another team and cannot be revoked, so it has no
    /// permission while authentication is off.
    #[must_use]
    pub fn is_of_team(&self) -> bool {
        matches!(self, Self::User { name, .. } if name.starts_with(TEAM_PREFIX))
    }

    /// Returns the login for a stream that begins at this auth revision. A stream can't renew its token, so
    /// it outlasts changes that don't concern its user.
    #[must_use]
    pub fn for_stream(mut self, auth_revision: u64) -> Self {
        if let Self::User { proof, .. } = &mut self
            && let Proof::Jwt { revision } = *proof
            && revision >= auth_revision
        {
            *proof = Proof::Token { revision };
        }
        self
    }
}
