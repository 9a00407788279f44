//! etcd's Downgrade. No version of etcd can read Raftery's files, so there is no valid target.

use raftery_config::ETCD_CLUSTER_VERSION;
use raftery_proto::etcdserverpb::DowngradeRequest;
use raftery_proto::etcdserverpb::downgrade_request::DowngradeAction;
use tonic::Status;

/// Returns the error that etcd has for a wrong target. Cancelling succeeds, as in etcd without a downgrade, and
/// returns the cluster's version.
pub(super) fn answer(request: &DowngradeRequest) -> Result<&'static str, Status> {
    match DowngradeAction::try_from(request.action) {
        Ok(DowngradeAction::Validate | DowngradeAction::Enable) if is_version(&request.version) => {
            Err(Status::invalid_argument(
                "etcdserver: invalid downgrade target version",
            ))
        }
        Ok(DowngradeAction::Validate | DowngradeAction::Enable) => Err(Status::invalid_argument(
            "etcdserver: wrong downgrade target version format",
        )),
        Ok(DowngradeAction::Cancel) => Ok(ETCD_CLUSTER_VERSION
            .strip_suffix(".0")
            .unwrap_or(ETCD_CLUSTER_VERSION)),
        Err(_) => Err(Status::unknown("etcdserver: unknown method")),
    }
}

/// Accepts two numbers, or three with an optional suffix.
fn is_version(text: &str) -> bool {
    let numbers = text.split(['-', '+']).next().unwrap_or_default();
    let counts = if numbers == text { 2..=3 } else { 3..=3 };
    let mut numbers = numbers.split('.');
    counts.contains(&numbers.clone().count()) && numbers.all(|it| it.parse::<u64>().is_ok())
}
