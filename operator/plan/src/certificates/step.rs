//! The writes that keep certificates up to date.

use super::observed::{Holder, Port};
use crate::spec::Spec;

/// One write to a Secret, or one new certificate for a node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    /// Creates the CAs. Those that `<name>-admin` still lists become retired ones.
    CreateCa,
    /// Writes `<name>-admin`.
    PublishAdmin {
        /// Also replaces its certificate.
        reissues: bool,
    },
    /// Writes `<name>-client`.
    PublishClient {
        /// Also replaces its certificate.
        reissues: bool,
    },
    /// Writes the Secret of a user, of the monitoring or of the backup.
    PublishLimited {
        /// Whose Secret it is.
        holder: Holder,
        /// Also replaces its certificate.
        reissues: bool,
    },
    /// Deletes the Secret of a user that has left the spec.
    DeleteUserSecret {
        /// The name of the user.
        user: String,
    },
    /// Signs a new key of a node.
    Issue {
        /// The ordinal of its pod.
        ordinal: u32,
        /// The peer port or the client port.
        port: Port,
    },
    /// Creates the next CAs.
    TrustNewCa,
    /// Notes that clients can get what they need for the next phase.
    StartOverlap,
    /// Lets the new CAs sign all certificates.
    SwitchCa,
    /// Forgets the retired CAs.
    DropOldCa,
}

impl Step {
    /// Returns the name for events, metrics and logs.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::CreateCa => "CreateCA",
            Self::PublishAdmin { .. }
            | Self::PublishClient { .. }
            | Self::PublishLimited { .. } => "WriteSecret",
            Self::DeleteUserSecret { .. } => "DeleteSecret",
            Self::Issue { .. } => "IssueCertificate",
            Self::TrustNewCa => "TrustNewCA",
            Self::StartOverlap => "StartCAOverlap",
            Self::SwitchCa => "SwitchCA",
            Self::DropOldCa => "DropOldCA",
        }
    }

    /// Returns a text for users.
    pub fn describe(&self, spec: &Spec) -> String {
        let name = &spec.name;
        match self {
            Self::CreateCa => format!("create the CAs in Secret {name}-ca"),
            Self::PublishAdmin { .. } => format!("write Secret {name}-admin"),
            Self::PublishClient { .. } => format!("write Secret {name}-client"),
            Self::PublishLimited { holder, .. } => {
                format!("write Secret {}", holder.secret_name(name))
            }
            Self::DeleteUserSecret { user } => format!(
                "delete Secret {}",
                Holder::User(user.clone()).secret_name(name)
            ),
            Self::Issue { ordinal, port } => format!(
                "issue a certificate for the {port} of {}",
                spec.pod_name(*ordinal)
            ),
            Self::TrustNewCa => "trust new CAs in addition to the old ones".to_owned(),
            Self::StartOverlap => "start the wait of spec.tls.caOverlap".to_owned(),
            Self::SwitchCa => "reissue all certificates with the new CAs".to_owned(),
            Self::DropOldCa => "stop trusting the old CAs".to_owned(),
        }
    }
}
