//! Reads RaftClusters together with the evidence for their status.

use std::time::Duration;

use anyhow::Result;

use super::api::ClusterApi;
use super::evidence::Evidence;
use super::freshness::Freshness;
use super::namespace::Namespace;
use super::resource::RaftCluster;

/// How often a status is read again, a second apart, if it may only be a moment behind.
const REREADS_MAX: usize = 4;

/// Reads the RaftClusters, and the evidence for those that `subjects` selects.
pub(super) async fn look(
    api: &ClusterApi,
    subjects: impl Fn(&Namespace) -> Result<Vec<&RaftCluster>>,
) -> Result<(Namespace, Evidence)> {
    let mut rereads = 0;
    loop {
        let (namespace, now) = api.list().await?;
        let subjects = subjects(&namespace)?;
        let evidence = api.evidence(&subjects, now).await;
        let is_unsure = |cluster| Freshness::new(cluster, &evidence).may_be_momentary();
        if rereads == REREADS_MAX || !subjects.into_iter().any(is_unsure) {
            return Ok((namespace, evidence));
        }
        rereads += 1;
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// Like [`look`], for one RaftCluster.
pub(super) async fn look_at(api: &ClusterApi, name: &str) -> Result<(RaftCluster, Evidence)> {
    let (namespace, evidence) = look(api, |all| Ok(vec![all.cluster(Some(name))?])).await?;
    Ok((namespace.into_cluster(name)?, evidence))
}
