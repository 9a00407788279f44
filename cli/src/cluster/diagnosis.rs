//! Adds the members' own view to the status of a RaftCluster: latency, errors, memory and certificates.

use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use raftery_client::User;
use raftery_diagnosis::{Level, Overview};
use raftery_status::names::conditions::WRITABLE;

use super::freshness::Freshness;
use super::resource::RaftCluster;
use super::supervised::{self, SupervisedCluster};
use crate::args::{DirectArgs, Failure, KubeArgs};

/// The operator's view is shown without the members' after this time.
const TIMEOUT: Duration = Duration::from_secs(12);

/// Returns `None` if no member is expected to respond. The error says why the members could not be queried.
pub(super) async fn diagnose(
    cluster: &RaftCluster,
    kube: &KubeArgs,
    direct: &DirectArgs,
    user: Option<User>,
) -> Option<Result<Overview, String>> {
    if cluster.is_stopped() || !cluster.status.members.iter().any(|it| it.is_voter()) {
        return None;
    }
    let ask = async {
        let name = Some(cluster.metadata.name.as_str());
        let mut pods = SupervisedCluster::find(name, kube, &direct.node(), user).await?;
        let is_writable = cluster.condition(WRITABLE, "True").is_some();
        let backup = pods.unverified_backup(cluster);
        pods.supervision = Some(supervised::supervision(is_writable, Vec::new(), backup));
        let overview = raftery_console::overview(Rc::new(pods)).await?;
        if overview.members.is_empty() {
            bail!(
                "{}",
                overview.findings.first().unwrap_or(&overview.writes).text
            );
        }
        anyhow::Ok(overview)
    };
    let result = tokio::time::timeout(TIMEOUT, ask).await;
    let result = result
        .with_context(|| {
            format!("asking the members through a port-forward took more than {TIMEOUT:?}")
        })
        .flatten();
    Some(result.map_err(|error| format!("{error:#}")))
}

/// Returns what `--exit-code` checks.
pub(super) fn failure(cluster: &RaftCluster, freshness: &Freshness<'_>) -> Option<Failure> {
    let is_writable = match freshness.overview() {
        Some(overview) => overview.writes.level == Level::Good,
        None => !freshness.is_stale() && cluster.condition(WRITABLE, "True").is_some(),
    };
    if !is_writable {
        return Some(Failure::Unwritable);
    }
    let (status, conditions) = (&cluster.status, cluster.status.conditions.iter());
    let has_problem = freshness.is_stale()
        || freshness.overview().is_some_and(Overview::has_problem)
        || (conditions.filter(|it| !it.is_normal()))
            .any(|it| supervised::level(it) >= Level::Warning)
        || !status.alarms.is_empty()
        || (status.members.iter())
            .any(|it| it.problem.is_some() || it.shedding.is_some() || it.slow_since.is_some());
    has_problem.then_some(Failure::Problem)
}
