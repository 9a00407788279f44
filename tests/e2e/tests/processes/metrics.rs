//! docs/reference/metrics.md must list exactly the metrics that the programs have.

use std::time::Duration;

use anyhow::{Context, Result};
use raftery_e2e::bare::{Cluster, LOOPBACK};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{environment, http, wait};
use raftery_proto::admin::ConfigureRequest;
use raftery_proto::quotas::{Rule, Rules};

const PAGE: &str = "docs/reference/metrics.md";
const TIMEOUT: Duration = Duration::from_secs(30);

/// Returns name and type of each metric in the tables of a section of the page.
fn documented(section: &str) -> Result<Vec<(String, String)>> {
    let page = std::fs::read_to_string(environment::checkout(PAGE))?;
    let text = page.split("\n## ").find(|text| text.starts_with(section));
    let text = text.with_context(|| format!("{PAGE} has no section {section}"))?;
    let row = |line: &str| {
        let (name, rest) = line.strip_prefix("| `")?.split_once("` | ")?;
        let (kind, _) = rest.split_once(" | ")?;
        Some((name.to_owned(), kind.to_owned()))
    };
    Ok(text.lines().filter_map(row).collect())
}

#[track_caller]
fn assert_same(documented: &[String], actual: &[String]) {
    let missing = actual.iter().filter(|it| !documented.contains(it));
    let missing: Vec<_> = missing.collect();
    assert!(missing.is_empty(), "{PAGE} lacks {missing:?}");
    let unknown = documented.iter().filter(|it| !actual.contains(it));
    let unknown: Vec<_> = unknown.collect();
    assert!(unknown.is_empty(), "only {PAGE} has {unknown:?}");
    assert_eq!(documented.len(), actual.len(), "{PAGE} repeats a metric");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_manual_lists_exactly_the_metrics_of_a_node() -> Outcome {
    // The metrics of certificates appear only with TLS. Those of the export need no MongoDB.
    // Others need a peer, a client or a quota.
    let mut cluster = Cluster::with_tls(2)?;
    cluster.start().await?;
    let rules = vec![Rule {
        name: "any".to_owned(),
        prefix: "/".into(),
        keys_max: Some(1),
        ..Rule::default()
    }];
    let request = ConfigureRequest {
        cluster_config: None,
        prefix_quotas: Some(Rules { rules }),
    };
    wait::until("the leader accepts a quota", TIMEOUT, async || {
        let leader = cluster.nodes[cluster.leader(TIMEOUT).await?.0].admin()?;
        Ok(leader.client().configure(request.clone()).await?)
    })
    .await?;
    cluster.nodes[0]
        .client()
        .await?
        .put("key", "", None)
        .await?;
    let url = format!("{}/metrics", cluster.nodes[0].metrics_url());
    let tls = cluster.pki().user().tls()?;
    let (status, page) = http::get_with(&url, Some((&tls, LOOPBACK))).await?;
    assert_eq!(status, 200, "{page}");

    let families = page.lines().filter_map(|line| line.strip_prefix("# TYPE "));
    let families: Vec<String> = families.map(str::to_owned).collect();
    let rows = documented("Members")?.into_iter();
    let rows = rows.map(|(name, kind)| format!("{name} {kind}"));
    assert_same(&rows.collect::<Vec<_>>(), &families);
    Ok(())
}

/// The operator needs a Kubernetes, and shows a metric with labels only after it has counted one. So
/// this test reads the names that its source registers.
#[test]
fn the_manual_lists_exactly_the_metrics_of_the_operator() -> Outcome {
    let source = std::fs::read_to_string(environment::checkout("operator/src/metrics.rs"))?;
    let calls = source.split(".register(").skip(1);
    let names = calls.filter_map(|call| call.split('"').nth(1));
    let names = names.map(|name| format!("raftery_operator_{name}"));

    // The registry appends `_total` to the names of counters.
    let rows = documented("Operator")?.into_iter();
    let rows = rows.map(|(name, _)| name.trim_end_matches("_total").to_owned());
    assert_same(&rows.collect::<Vec<_>>(), &names.collect::<Vec<_>>());
    Ok(())
}
