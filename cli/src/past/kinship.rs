//! Compares a backup with a cluster's data, because copies and equally configured etcds share their ID.

use anyhow::{Result, ensure};
use raftery_backup::excerpt::{Conclusion, Witness};
use raftery_client::{Revisions, Session, is_compacted, is_denial};
use raftery_proto::etcdserverpb::RangeRequest;

use super::cluster_keys::{explain, try_range};
use crate::progress::Progress;

/// `cluster` must have been read after the backup was listed.
pub(super) async fn check(
    session: &Session,
    cluster: Revisions,
    backup: &Conclusion,
    progress: &Progress,
) -> Result<()> {
    let agrees = match &backup.witness {
        _ if cluster.newest < backup.head_revision => Some(false),
        Some(witness) => compare(session, witness, cluster.oldest).await?,
        None => None,
    };
    let head = &backup.head;
    ensure!(
        agrees != Some(false),
        "it has writes that this cluster never had, so it belongs to another cluster with the same ID, or this cluster \
         has lost data. To use it anyway, add --history {head}"
    );
    let has_same_lineage = backup.has_lineage && cluster.lineage.is_some();
    if agrees.is_none() && !has_same_lineage {
        progress.note(&format!(
            "Warning: only the cluster ID shows that the history {head} belongs to this cluster. An etcd with the same \
             flags has the same ID, so check the backup's URL"
        ));
    }
    Ok(())
}

async fn compare(session: &Session, witness: &Witness, oldest: i64) -> Result<Option<bool>> {
    let revision = witness.revision.max(oldest);
    let request = RangeRequest {
        key: witness.key.clone(),
        revision,
        ..RangeRequest::default()
    };
    match try_range(session, request).await.map(|mut it| it.kvs.pop()) {
        Ok(Some(pair)) => Ok(witness.agrees_with(&pair)),
        Ok(None) => Ok((revision == witness.revision).then_some(false)),
        Err(status) if is_denial(&status) || is_compacted(&status) => Ok(None),
        Err(status) => Err(explain(&status)),
    }
}
