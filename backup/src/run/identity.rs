//! Asks a cluster who it is, and where its data has come from.

use anyhow::Result;
use raftery_client::Session;
use raftery_proto::imports::import_client::ImportClient;
use raftery_proto::imports::{MoveRequest, Users};
use raftery_proto::insight::insight_client::InsightClient;
use raftery_proto::insight::{LogPosition, PositionRequest};
use tonic::{Code, Response, Status};

use super::receipt::Verified;
use super::recording::Job;
use crate::catalog::{Cluster, History, Owner, Raise};
use crate::client::Reads;
use crate::fault::Fault;
use crate::format::public_digest;

pub(super) async fn describe(cluster: &Session, owner: Option<&Owner>) -> Result<Cluster> {
    let seen = cluster.revision().await?;
    let look = async |channel| {
        if_implemented(
            ImportClient::new(channel)
                .r#move(MoveRequest::default())
                .await,
        )
    };
    let raise = match cluster
        .read("read the cluster's origin", look)
        .await?
        .and_then(|it| it.import)
    {
        Some(source) => Raise {
            from: (source.bump > 0).then_some(source.revision),
            to: source.revision.saturating_add_unsigned(source.bump),
        },
        None => Raise {
            from: None,
            to: cluster.compact_revision(-1).await?,
        },
    };
    Ok(Cluster {
        id: seen.cluster_id,
        lineage: lineage(cluster).await?,
        revision: seen.revision,
        raise: Some(raise),
        owner: owner.cloned(),
    })
}

/// Returns `None` for etcd.
pub(super) async fn lineage(cluster: &Session) -> Result<Option<u64>> {
    let ask = async |channel| raftery_client::lineage(&channel).await;
    cluster.read("read the cluster's lineage", ask).await
}

/// Identifies the cluster's log up to `index`, or up to its end for 0. Returns `None` for etcd, and before cluster
/// version 8.
pub(super) async fn log_position(cluster: &Session, index: u64) -> Result<Option<LogPosition>> {
    let request = PositionRequest { index };
    let ask = async |channel| if_implemented(InsightClient::new(channel).position(request).await);
    let position = cluster.read("read the position of the log", ask).await?;
    Ok(position.filter(|it| it.leadership.is_some()))
}

/// Returns true if the cluster's log provably continues the one that was verified.
pub(super) async fn has_log_of(cluster: &Session, verified: &Verified) -> Result<bool> {
    let expected = LogPosition {
        index: verified.index,
        leadership: Some(verified.leadership),
    };
    Ok(log_position(cluster, verified.index).await? == Some(expected))
}

/// Returns true if the newest users of a history provably come from a copy of the cluster.
///
/// A cluster keeps no earlier states of its users, but it knows whether its log has led through their position.
pub(super) async fn has_users_of_copy(job: &Job<'_>, history: &History) -> Result<bool> {
    let Some(name) = history.users().last() else {
        return Ok(false);
    };
    let stored = match job.bucket.header(job.place, name).await {
        Ok(header) => header.position,
        Err(error) if error.is::<Fault>() => None,
        Err(error) => return Err(error),
    };
    let Some(stored) = stored else {
        return Ok(false);
    };
    let own = log_position(job.cluster, stored.index).await?;
    Ok(own.is_some_and(|it| it != stored))
}

/// Returns a digest of users and roles that is the same on all members of a cluster.
pub(super) fn users_digest(users: &Users, cluster: &Cluster) -> u64 {
    let mut users = users.clone();
    if cluster.lineage.is_none() {
        // Each member of etcd 3.4 hashes a password with its own salt, and keeps the result after an upgrade.
        for user in &mut users.users {
            user.password.clear();
            user.options.get_or_insert_default();
        }
    }
    public_digest(&users)
}

fn if_implemented<T>(answer: Result<Response<T>, Status>) -> Result<Option<T>, Status> {
    match answer {
        Err(status) if status.code() == Code::Unimplemented => Ok(None),
        answer => Ok(Some(answer?.into_inner())),
    }
}
