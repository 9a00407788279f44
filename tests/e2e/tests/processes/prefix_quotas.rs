//! Tests of quotas by prefix.

mod kubernetes;
mod rules;
mod writes;

use std::fmt::Debug;
use std::time::Duration;

use anyhow::{Result, ensure};
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::wait;
use raftery_proto::QUOTA_TRAILER;
use raftery_proto::quotas::quotas_client::QuotasClient;
use raftery_proto::quotas::{ListRequest, Report, Rule};
use tonic::Code;
use tonic::transport::{Channel, Endpoint};

const TIMEOUT: Duration = Duration::from_secs(60);
const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";
const COMPACTIONS: &str = "raftery_quota_compactions_total";

/// Returns a rule for each child of `/`.
fn tenants(bytes_max: Option<u64>, keys_max: Option<u64>) -> Rule {
    Rule {
        name: "tenants".to_owned(),
        prefix: "/".into(),
        each: true,
        bytes_max,
        keys_max,
    }
}

fn channel(node: &Node) -> Result<Channel> {
    Ok(Endpoint::from_shared(node.client_url())?.connect_lazy())
}

fn quotas(node: &Node) -> Result<QuotasClient<Channel>> {
    Ok(QuotasClient::new(channel(node)?))
}

/// Sets a rule, and waits until all members enforce it.
async fn set(cluster: &Cluster, rule: Rule) -> Result<()> {
    let set = async || Ok(quotas(&cluster.nodes[0])?.set(rule.clone()).await?);
    wait::until("the rule is accepted", TIMEOUT, set).await?;
    for node in &cluster.nodes {
        counted(node).await?;
    }
    Ok(())
}

/// Returns the report of a member once it has applied all writes and counted all keys.
async fn counted(node: &Node) -> Result<Report> {
    let list = async || {
        node.client().await?.get("any", None).await?;
        let report = quotas(node)?
            .list(ListRequest::default())
            .await?
            .into_inner();
        ensure!(report.rules.iter().all(|it| !it.is_counting), "{report:?}");
        Ok(report)
    };
    Ok(wait::until("the keys are counted", TIMEOUT, list).await?.0)
}

/// Returns each prefix of a report as `RULE PREFIX KEYS`.
fn key_counts(report: &Report) -> Vec<String> {
    let mut lines = Vec::new();
    for usage in &report.rules {
        let name = usage.rule.as_ref().map_or("", |rule| &rule.name);
        for it in &usage.prefixes {
            lines.push(format!("{name} {} {}", it.prefix.escape_ascii(), it.keys));
        }
    }
    lines
}

#[track_caller]
fn assert_refused<T: Debug>(result: Result<T, etcd_client::Error>) {
    assert_refused_as(Code::ResourceExhausted, result);
}

#[track_caller]
fn assert_refused_as<T: Debug>(code: Code, result: Result<T, etcd_client::Error>) {
    let status = match result {
        Err(etcd_client::Error::GRpcStatus(status)) => status,
        other => panic!("the write was not refused: {other:?}"),
    };
    assert_eq!((status.code(), status.message()), (code, NO_SPACE));
    let rule = status.metadata().get(QUOTA_TRAILER);
    assert!(rule.is_some_and(|it| it == "tenants"), "{status:?}");
}

/// Returns a cluster whose retention alone would let the history fill its quota.
fn keeping_an_hour(size: usize, quota_bytes: usize) -> Result<Cluster> {
    let mut cluster = Cluster::new(size)?;
    cluster.set("quota-backend-bytes", &quota_bytes.to_string());
    cluster.set("auto-compaction-retention", "1h");
    Ok(cluster)
}

async fn check_compacted_without_alarm(cluster: &Cluster) -> Result<()> {
    let mut compactions = 0;
    for node in &cluster.nodes {
        ensure!(
            !node.log().contains("NoSpace"),
            "{} saw an alarm",
            node.name
        );
        compactions += node.metric(COMPACTIONS).await?;
    }
    ensure!(compactions > 0, "no member has compacted");
    Ok(())
}
