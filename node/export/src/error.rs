//! Errors of the export to MongoDB, worded for the cluster's status. No message contains the
//! connection string, because it may contain a password.

use std::path::PathBuf;
use std::time::Duration;

use mongodb::error::{Error as DriverError, ErrorKind};

/// [`crate::ExportStatus::is_denied`] recognises these words.
pub(crate) const DENIED: &str = "denied access";
/// [`crate::ExportStatus::full_volume_mib`] reads the size after these words. Operators before 0.12.0 also do.
pub(crate) const VOLUME_OF: &str = "MongoDB's volume of";

/// Why an export failed. Retrying can cure every variant except [`ExportError::ForeignDocument`].
#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    /// The file with the connection string can't be read.
    #[error("cannot read the MongoDB URI file {}", path.display())]
    UriFile {
        /// Path of the file.
        path: PathBuf,
        /// The error of the file system.
        #[source]
        source: std::io::Error,
    },
    /// The connection string is malformed, or something that it names (a DNS record, a certificate
    /// file) is unusable.
    #[error("invalid MongoDB URI: {why}")]
    Uri {
        /// The reason, without the connection string itself.
        why: String,
    },
    /// A file of [`crate::MongodbTls`] can't be read.
    #[error("cannot read the TLS file {} for MongoDB", path.display())]
    TlsFile {
        /// Path of the file.
        path: PathBuf,
        /// The error of the file system.
        #[source]
        source: std::io::Error,
    },
    /// The connection string contradicts [`crate::MongodbTls`].
    #[error(
        "the MongoDB URI turns off TLS or its verification, but both are required; remove \
         tls=false, ssl=false, tlsInsecure and tlsAllowInvalidCertificates from it"
    )]
    TlsRequired,
    /// The driver found no server that accepts writes.
    #[error("cannot reach MongoDB at {servers}: {why}")]
    Unreachable {
        /// Host and port of each server in the connection string.
        servers: String,
        /// What the driver knows of each server.
        why: String,
    },
    /// A server accepted the connection but did not respond to an operation.
    #[error("MongoDB at {servers} did not respond within {} s", after.as_secs())]
    TimedOut {
        /// Host and port of each server in the connection string.
        servers: String,
        /// The timeout of the operation.
        after: Duration,
    },
    /// User or password are wrong, or the user lacks the permission to write.
    #[error(
        "MongoDB at {servers} {DENIED}: {why}; check user and password, and grant the role \
         readWrite"
    )]
    Auth {
        /// Host and port of each server in the connection string.
        servers: String,
        /// The server's error message.
        why: String,
    },
    /// MongoDB holds a document with the same `_id` but another hash. Somebody must look at it:
    /// the document was edited, or the export did not write it.
    #[error(
        "collection {collection} contains a different document with the _id {id}; inspect it, then \
         delete it"
    )]
    ForeignDocument {
        /// Name of the collection.
        collection: &'static str,
        /// The `_id` of the stored document.
        id: String,
    },
    /// The documents are written, but not yet journaled by a majority of the replica set.
    #[error("MongoDB has not confirmed that the documents are durable: {why}")]
    NotDurable {
        /// The server's error message.
        why: String,
    },
    /// The server's disk is full, or the account's quota is used up.
    #[error("MongoDB at {servers} is full: {why} (code {code}); free or add space there")]
    Full {
        /// Host and port of each server in the connection string.
        servers: String,
        /// MongoDB's error code.
        code: i32,
        /// The server's error message.
        why: String,
    },
    /// More documents would take the space that MongoDB needs to keep running.
    #[error(
        "the export pauses until there is room: {VOLUME_OF} {total_mib} MiB is nearly \
         full, and {reserve_mib} MiB must stay free. {remedy}"
    )]
    NearlyFull {
        /// Size of the file system.
        total_mib: u64,
        /// What the export leaves free.
        reserve_mib: u64,
        /// What a user can do.
        remedy: &'static str,
    },
    /// The server rejected a document, for example because of a validator.
    #[error("MongoDB rejected a document in collection {collection}: {why} (code {code})")]
    Rejected {
        /// Name of the collection.
        collection: &'static str,
        /// MongoDB's error code.
        code: i32,
        /// The server's error message.
        why: String,
    },
    /// Any other error of the MongoDB driver.
    #[error("the MongoDB driver reported an error")]
    Driver(#[source] Box<DriverError>),
}

// MongoDB's error codes.
const UNAUTHORIZED: i32 = 13;
const AUTHENTICATION_FAILED: i32 = 18;
/// Hosted MongoDB services use this code for several errors of their own, such as a used-up quota.
const HOSTED_SERVICE_ERROR: i32 = 8_000;
const FILE_QUOTA_EXCEEDED: i32 = 12_501;
const OUT_OF_DISK_SPACE: i32 = 14_031;

impl ExportError {
    /// Classifies an error of the MongoDB driver.
    pub(crate) fn from_driver(error: DriverError, servers: &str) -> Self {
        let servers = servers.to_owned();
        match error.kind.as_ref() {
            ErrorKind::Authentication { message, .. } => Self::Auth {
                servers,
                why: message.clone(),
            },
            ErrorKind::Command(failed)
                if [UNAUTHORIZED, AUTHENTICATION_FAILED].contains(&failed.code) =>
            {
                Self::Auth {
                    servers,
                    why: failed.message.clone(),
                }
            }
            ErrorKind::Command(failed) if is_full(failed.code, &failed.message) => Self::Full {
                servers,
                code: failed.code,
                why: failed.message.clone(),
            },
            ErrorKind::InvalidTlsConfig { message, .. } => Self::Uri {
                why: message.clone(),
            },
            ErrorKind::ServerSelection { message, .. }
            | ErrorKind::ConnectionPoolCleared { message, .. } => Self::Unreachable {
                servers,
                why: without_details(message),
            },
            ErrorKind::Io(source) => Self::Unreachable {
                servers,
                why: source.to_string(),
            },
            _ => Self::Driver(Box::new(error)),
        }
    }
}

/// Returns true if this error code and message mean that the server has no space left.
pub(crate) fn is_full(code: i32, message: &str) -> bool {
    match code {
        OUT_OF_DISK_SPACE | FILE_QUOTA_EXCEEDED => true,
        HOSTED_SERVICE_ERROR => message.to_lowercase().contains("quota"),
        _ => false,
    }
}

/// Reduces the driver's description of all servers to their addresses, and their errors or roles. The rest is long,
/// and has figures that would change the status at each attempt.
fn without_details(message: &str) -> String {
    let before = |text: &str, end: &str| text.split(end).next().unwrap_or(text).to_owned();
    let field = |text: &str, name: &str, end: &str| Some(before(text.split_once(name)?.1, end));
    let describe = |server: &str| {
        let role = field(server, "Type: ", ",").map(|role| before(&role, " "));
        let state = field(server, "Error: Kind: ", ", labels: ").or(role);
        let state = state.filter(|it| it != "Unknown");
        let state = state.as_deref().unwrap_or("no response");
        format!("{}: {state}", before(server, ","))
    };
    let mut servers = Vec::from_iter(message.split("{ Address: ").skip(1).map(describe));
    // The driver describes its servers in no order, and forgets those of another replica set.
    servers.sort();
    let set = field(message, "Set Name: ", ",").map(|name| before(&name, " }"));
    match (set, servers.join("; ")) {
        (Some(set), all) if all.is_empty() => {
            format!("no server belongs to the replica set {set}; check the option replicaSet")
        }
        (Some(set), all) => format!("found no primary of the replica set {set}; {all}"),
        (None, all) if all.is_empty() => before(message, ", labels: "),
        (None, all) => all,
    }
}

/// Returns the error's message followed by those of its causes, in one line.
pub(crate) fn with_causes(error: &dyn std::error::Error) -> String {
    let chain = std::iter::successors(Some(error), |error| error.source());
    Vec::from_iter(chain.map(ToString::to_string)).join(": ")
}
