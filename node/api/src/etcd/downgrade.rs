//! etcd's Downgrade. No version of etcd can read Raftery's files, so there is no valid target.

use raftery_proto::etcdserverpb::DowngradeRequest;
use raftery_proto::etcdserverpb::downgrade_request::DowngradeAction;
use tonic::Status;

/// Returns the error that etcd has for a wrong target.
pub(super) fn refusal(request: &DowngradeRequest) -> Status {
    match DowngradeAction::try_from(request.action) {
        Ok(DowngradeAction::Validate | DowngradeAction::Enable) if is_version(&request.version) => {
            Status::invalid_argument("etcdserver: invalid downgrade target version")
        }
        Ok(DowngradeAction::Validate | DowngradeAction::Enable) => {
            Status::invalid_argument("etcdserver: wrong downgrade target version format")
        }
        Ok(DowngradeAction::Cancel) => {
            Status::failed_precondition("etcdserver: no inflight downgrade job")
        }
        Err(_) => Status::unknown("etcdserver: unknown method"),
    }
}

fn is_version(text: &str) -> bool {
    let numbers = text.split(['-', '+']).next().unwrap_or_default();
    let mut numbers = numbers.split('.');
    matches!(numbers.clone().count(), 2 | 3) && numbers.all(|it| it.parse::<u64>().is_ok())
}
