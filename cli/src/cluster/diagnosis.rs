//! Adds the members' own view to the status of a RaftCluster: latency, errors, memory and certificates.

use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use futures::future::LocalBoxFuture;
use futures::{FutureExt, future};
use raftery_client::{Connection, User};
use raftery_console::{Cluster, Invocation, Level, Overview, Supervision};

use super::freshness::Freshness;
use super::resource::RaftCluster;
use super::supervised::{self, SupervisedCluster};
use crate::args::{DirectArgs, Failure, KubeArgs};

/// The operator's view is shown without the members' after this time.
const TIMEOUT: Duration = Duration::from_secs(8);

/// The pods of a RaftCluster, without the operator's findings, which `status` shows by itself.
struct Members(SupervisedCluster, Supervision);

/// Returns `None` if no member is expected to respond. The error says why the members could not be queried.
pub(super) async fn diagnose(
    cluster: &RaftCluster,
    kube: &KubeArgs,
    direct: &DirectArgs,
    user: Option<User>,
    program: &'static str,
) -> Option<Result<Overview, String>> {
    if cluster.is_stopped() || !cluster.status.members.iter().any(|it| it.is_voter()) {
        return None;
    }
    let ask = async {
        let name = Some(cluster.metadata.name.as_str());
        let pods = SupervisedCluster::find(name, kube, &direct.node(), user, program).await?;
        let supervision = Supervision {
            has_operator: true,
            is_writable: cluster.condition("Writable", "True").is_some(),
            remedy: supervised::REMEDY,
            findings: Vec::new(),
            backup: pods.unverified_backup(cluster),
        };
        let overview = raftery_console::overview(Rc::new(Members(pods, supervision))).await?;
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
        .context("no member responds through a port-forward")
        .flatten();
    Some(result.map_err(|error| format!("{error:#}")))
}

/// Returns what `--exit-code` checks.
pub(super) fn failure(cluster: &RaftCluster, freshness: &Freshness<'_>) -> Option<Failure> {
    let is_writable = match freshness.overview() {
        Some(overview) => overview.writes.level == Level::Good,
        None => !freshness.is_stale() && cluster.condition("Writable", "True").is_some(),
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

impl Cluster for Members {
    fn title(&self) -> String {
        self.0.title()
    }

    fn addresses(&self, advertised: Vec<String>) -> Vec<String> {
        self.0.addresses(advertised)
    }

    fn user(&self) -> Option<&User> {
        self.0.user()
    }

    fn connect<'a>(&'a self, pod: &'a str) -> LocalBoxFuture<'a, Result<Connection>> {
        self.0.connect(pod)
    }

    fn supervise(&self) -> LocalBoxFuture<'_, Supervision> {
        future::ready(self.1.clone()).boxed_local()
    }

    fn invocation(&self) -> Invocation {
        self.0.invocation()
    }
}
