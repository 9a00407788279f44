//! Why the node stopped, and the exit code for each reason.

use std::io::{self, ErrorKind};
use std::path::PathBuf;

use raftery_api::ListenError;
use raftery_migrate::ConvertError;
use raftery_replica::data::refusal::DataDirError;
use raftery_replica::error::StartError;
use raftery_state::StateError;
use raftery_store::StoreIoError;
use raftery_wal::WalError;
use rustix::io::Errno;

use crate::discovery::DiscoveryError;
use crate::import::ImportStartError;

/// Exit code for invalid flags, environment variables or configuration files, as in most Unix programs.
pub(crate) const EXIT_USAGE: u8 = 2;
/// Exit code for data that another build has written. The operator never replaces a disk because of it.
const EXIT_UNKNOWN_VERSION: u8 = 14;

/// kubeadm deletes `member`, and copies its backup over the other files, among which newer ones stay.
const KUBEADM_ADVICE: &str = ". If a failed kubeadm upgrade has rolled back this directory, it has mixed old and new \
    files. Its copy from before the upgrade is in /etc/kubernetes/tmp/kubeadm-backup-etcd-* on the host, and can \
    replace the whole directory; see \"Recover from a failed upgrade\" in docs/guides/kubeadm.md";

/// Why the node stopped without being asked to.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RunError {
    #[error(transparent)]
    Listen(#[from] ListenError),
    #[error("invalid TLS settings")]
    Tls(#[from] raftery_tls::Error),
    #[error(transparent)]
    Jwt(#[from] raftery_login::JwtKeyError),
    #[error(transparent)]
    FirstStart(#[from] raftery_config::ConfigError),
    #[error(transparent)]
    Discovery(#[from] DiscoveryError),
    #[error("cannot read {path}")]
    File {
        path: String,
        source: std::io::Error,
    },
    /// The cause names the path; see [`raftery_fs::path_error`].
    #[error("cannot use the data directory{}", advice(.0))]
    DataDir(#[source] std::io::Error),
    #[error(transparent)]
    Refused(DataDirError),
    #[error(transparent)]
    Import(#[from] ImportStartError),
    #[error("cannot convert the data of the release e2a9e84")]
    Convert(#[source] ConvertError),
    /// The member's log or state can't be used.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The peers have bootstrapped the cluster, with another disk in this node's place.
    #[error(
        "the peer at {url} belongs to cluster {cluster_id:x}, which knows another disk under this \
         node's URLs: this disk was replaced or emptied, so it needs a new member ID"
    )]
    DiskReplaced { url: String, cluster_id: u64 },
    #[error("the member at {url} refused to let this node join: {reason}")]
    JoinRefused { url: String, reason: String },
    /// A removed member must never take part again.
    #[error("this member was removed from its cluster")]
    Removed,
    #[error(
        "another member has continued alone after the cluster lost its quorum, so this member's data is \
         out of date"
    )]
    LineageEnded,
    /// Another error with its causes, and the commands that cure it.
    #[error("{message}")]
    Advised { message: String, code: u8 },
    #[error("a task of the node failed; this is a bug")]
    Task(#[from] tokio::task::JoinError),
}

impl RunError {
    /// The exit code of the process. The operator and other supervisors decide by it.
    pub(crate) fn exit_code(&self) -> u8 {
        match self {
            // DNS may be right at the next start.
            Self::Discovery(_) => 1,
            Self::Listen(_) | Self::File { .. } | Self::DataDir(_) | Self::Task(_) => 1,
            // The operator blames this code on the settings. After most others it replaces the disk.
            Self::Tls(_)
            | Self::Jwt(_)
            | Self::FirstStart(_)
            | Self::Refused(_)
            | Self::Import(_) => EXIT_USAGE,
            Self::Removed | Self::LineageEnded => 10,
            Self::Start(error) => start_exit_code(error),
            Self::Convert(ConvertError::Io(_) | ConvertError::NoRoom { .. }) => 1,
            Self::Convert(ConvertError::FixedLog { .. }) => EXIT_USAGE,
            Self::Convert(ConvertError::Wal(error)) => wal_exit_code(error),
            Self::Convert(ConvertError::Damaged { .. }) => 12,
            Self::Convert(ConvertError::Unknown { .. }) => EXIT_UNKNOWN_VERSION,
            Self::DiskReplaced { .. } | Self::JoinRefused { .. } => 13,
            Self::Advised { code, .. } => *code,
        }
    }

    /// Appends sentences to the message. The exit code stays.
    pub(crate) fn with_advice(self, advice: &str) -> Self {
        let code = self.exit_code();
        // A last copy of damaged data needs the general advice too.
        let general = if code == 12 { self.remedy() } else { "" };
        let cause = format!("{:#}{general}", anyhow::Error::new(self));
        let message = format!("{}. {advice}", cause.trim_end_matches('.'));
        Self::Advised { message, code }
    }

    /// Returns the advice for damage if the node may be kubeadm's, which starts it under the name `etcd`.
    pub(crate) fn kubeadm_advice(&self) -> &'static str {
        let program = PathBuf::from(std::env::args_os().next().unwrap_or_default());
        match self.exit_code() == 12 && program.ends_with("etcd") {
            true => KUBEADM_ADVICE,
            false => "",
        }
    }

    /// Returns the general advice that follows an error without commands of its own.
    pub(crate) fn remedy(&self) -> &'static str {
        match self.exit_code() {
            _ if matches!(self, Self::Advised { .. }) => "",
            10 if matches!(self, Self::Removed | Self::LineageEnded) => {
                ". To use this node again, delete its data directory and add it as a new member"
            }
            12 if matches!(self, Self::Start(error) if error.is_unusable_log()) => "",
            11 => {
                ". If the disk is full, free space and start again. If it has failed, replace this member"
            }
            12 => {
                ". Check --data-dir and the disk, and replace this member. If no other member has the data, \
                 keep this directory and restore a backup or a snapshot, or save its intact keys with \
                 raftery-node salvage"
            }
            _ => "",
        }
    }
}

/// The search for old data is the first access to the log, so its errors may have nothing to do with a conversion.
impl From<ConvertError> for RunError {
    fn from(error: ConvertError) -> Self {
        match error {
            ConvertError::Io(error) => Self::DataDir(error),
            other => Self::Convert(other),
        }
    }
}

impl From<DataDirError> for RunError {
    fn from(error: DataDirError) -> Self {
        match error {
            DataDirError::Io(error) => Self::DataDir(error),
            DataDirError::Start(error) => Self::Start(error),
            refusal => Self::Refused(refusal),
        }
    }
}

fn advice(error: &io::Error) -> &'static str {
    match error.kind() {
        ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => {
            " (let this user write it, or choose another with --data-dir)"
        }
        _ => "",
    }
}

/// A directory is opened for its sync. If no descriptor is left for that, the disk isn't at fault.
fn lacks_descriptors(error: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(Errno::MFILE | Errno::NFILE)
    )
}

fn start_exit_code(error: &StartError) -> u8 {
    match error {
        StartError::State(StateError::Store(StoreIoError::Sync { cause, .. }))
            if lacks_descriptors(cause) =>
        {
            1
        }
        StartError::Io(_) if error.is_unusable_log() => 12,
        StartError::Wal(error) => wal_exit_code(error),
        StartError::State(StateError::Store(StoreIoError::Sync { .. } | StoreIoError::Failed)) => {
            11
        }
        // The checksums are right, so the disk isn't at fault.
        StartError::State(
            StateError::Command(_)
            | StateError::Block(_)
            | StateError::Store(StoreIoError::Unsupported { .. }),
        ) => EXIT_UNKNOWN_VERSION,
        // The files are intact. The disk may be full, for example.
        StartError::Io(_) | StartError::State(StateError::Store(StoreIoError::Io { .. })) => 1,
        StartError::NotMember(_) => 10,
        StartError::BumpTooLate => EXIT_USAGE,
        StartError::State(_)
        | StartError::StateBehindLog { .. }
        | StartError::LogMissing { .. } => 12,
    }
}

fn wal_exit_code(error: &WalError) -> u8 {
    match error {
        WalError::Io { .. } => 1,
        WalError::Sync { cause, .. } if lacks_descriptors(cause) => 1,
        WalError::Sync { .. } | WalError::Failed => 11,
        WalError::Unsupported { .. } => EXIT_UNKNOWN_VERSION,
        _ => 12,
    }
}

#[cfg(test)]
mod tests {
    use raftery_state::{ClusterVersion, CommandError};

    use super::*;

    #[test]
    fn a_cluster_version_that_is_too_new_has_an_exit_code_of_its_own() {
        let unknown = StateError::Command(CommandError::ClusterVersion {
            version: ClusterVersion(99),
            supported: ClusterVersion::HIGHEST,
        });
        let error = RunError::from(StartError::State(unknown));
        assert_eq!(error.exit_code(), 14);
        let text = error.to_string();
        assert!(
            text.contains("version is 99") && text.contains("upgrade"),
            "{text}"
        );
    }

    #[test]
    fn a_lack_of_descriptors_is_not_blamed_on_the_disk() {
        for (errno, code) in [(Errno::MFILE, 1), (Errno::NFILE, 1), (Errno::IO, 11)] {
            let (path, cause) = (PathBuf::new(), errno.into());
            let log = StartError::Wal(WalError::Sync { path, cause });
            let (path, cause) = (PathBuf::new(), errno.into());
            let store = StartError::State(StoreIoError::Sync { path, cause }.into());
            for error in [log, store] {
                let error = RunError::from(error);
                assert_eq!(error.exit_code(), code);
                assert_eq!(error.remedy().contains("free space"), code == 11);
            }
        }
    }

    #[test]
    fn an_unreadable_log_is_not_called_old() {
        let error = RunError::from(ConvertError::Io(Errno::ACCESS.into())).to_string();
        assert!(error.starts_with("cannot use the data directory (let this user"));
    }

    #[test]
    fn data_of_an_unknown_version_is_not_called_damaged() {
        let (what, value, offset) = ("segment format", 9, 0);
        let (file, path) = (PathBuf::new(), PathBuf::new());
        let log = WalError::Unsupported {
            file,
            offset,
            what,
            value,
        };
        let store = StoreIoError::Unsupported {
            path,
            offset,
            what,
            value,
        };
        for error in [
            StartError::Wal(log),
            StartError::State(store.into()),
            StartError::State(CommandError::StateLayout(Some(9)).into()),
            StartError::State(CommandError::Layout(Some(9)).into()),
        ] {
            assert_eq!(RunError::from(error).exit_code(), 14);
        }
        let damaged = WalError::FirstFrame {
            file: PathBuf::new(),
        };
        assert_eq!(RunError::from(StartError::Wal(damaged)).exit_code(), 12);
    }
}
