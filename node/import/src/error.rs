//! The failures of an import, and which of them another attempt may overcome.

use raftery_etcd_file::FileError;
use raftery_proto::Failure;
use tonic::{Code, Status};

use crate::obstacles::Obstacle;
use crate::patience::PATIENCE;

/// Why an import has ended before it was finished.
#[derive(Debug, thiserror::Error)]
pub enum SendError {
    /// The file was changed, or became unreadable, after it was checked.
    #[error(transparent)]
    File(#[from] FileError),
    /// The cluster will never take this file.
    #[error("{}", .0.message())]
    Refused(Status),
    /// The cluster may take the rest later.
    #[error("no progress for {PATIENCE:?}: {}. {}Repeat the import to continue it", .0.message(), remedy(.0))]
    Stalled(Status),
}

/// Like [`SendError`], for a source whose reads fail with `E`.
#[derive(Debug, thiserror::Error)]
pub enum SourceError<E> {
    /// The source is unreadable or damaged.
    #[error(transparent)]
    Read(E),
    /// No cluster imports this data.
    #[error(transparent)]
    Obstacle(Obstacle),
    /// The cluster version is too low for a stage, or some records have already gone through the Raft log.
    #[error("the cluster takes this import only through the Raft log")]
    NeedsLog,
    /// The cluster has refused the data, or makes no progress.
    #[error(transparent)]
    Send(#[from] SendError),
}

impl From<SourceError<FileError>> for SendError {
    fn from(error: SourceError<FileError>) -> Self {
        match error {
            SourceError::Read(error) => Self::File(error),
            SourceError::Send(error) => error,
            SourceError::Obstacle(_) => Self::Refused(Status::out_of_range(error.to_string())),
            SourceError::NeedsLog => Self::Refused(Status::unimplemented(error.to_string())),
        }
    }
}

/// etcd's error for a lack of space reads as if only the quota could cause it.
fn remedy(status: &Status) -> &'static str {
    match Failure::of(status) {
        Failure::NoSpace | Failure::MemoryFull => {
            "A member's disk or the quota is full, and `raftery status` says which. Make room there. "
        }
        Failure::DiskFull => {
            "A quorum with enough space is sufficient if --endpoints lists its members. "
        }
        _ => "",
    }
}

pub(crate) fn classify(status: Status) -> SendError {
    match status.code() {
        Code::InvalidArgument
        | Code::FailedPrecondition
        | Code::OutOfRange
        | Code::DataLoss
        | Code::Unimplemented
        | Code::PermissionDenied
        | Code::Unauthenticated => SendError::Refused(status),
        _ => SendError::Stalled(status),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lack_of_space_is_blamed_on_the_disk() {
        let text = |cause| classify(Status::resource_exhausted(cause)).to_string();
        assert!(text("etcdserver: mvcc: database space exceeded").contains("disk or the quota"));
        assert!(text("member 1: its disk is full").contains("--endpoints"));
        assert!(text("etcdserver: too many requests").contains("requests. Repeat"));
    }
}
