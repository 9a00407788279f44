//! Finds the revisions that a cluster can still read, and their approximate times.

use std::time::UNIX_EPOCH;

use bytes::Bytes;
use futures::{StreamExt, stream};
use raftery_proto::Failure;
use raftery_proto::etcdserverpb as pb;
use raftery_proto::etcdserverpb::kv_client::KvClient;
use raftery_proto::etcdserverpb::watch_client::WatchClient;
use raftery_proto::insight::insight_client::InsightClient;
use raftery_proto::insight::{MemberRequest, Sample, ServedRequest};
use tonic::{Code, Status};

use crate::connection::Authorized;
use crate::selection::Selection;

/// The revisions at which a cluster can be read.
#[derive(Clone, Copy, Debug)]
pub struct Revisions {
    /// The ID of the cluster.
    pub cluster_id: u64,
    /// `None` for etcd.
    pub lineage: Option<u64>,
    /// The compact revision, or 1. Only the changes after it can be replayed.
    pub oldest: i64,
    /// It includes all acknowledged writes.
    pub newest: i64,
}

/// The times at which a member had certain revisions, oldest first.
#[derive(Clone, Debug, Default)]
pub struct RevisionTimes(Vec<(i64, i64)>);

impl Revisions {
    /// Needs only the permission to read the selection.
    pub async fn read(channel: &Authorized, selection: &Selection) -> Result<Self, Status> {
        let key = selection.ranges().swap_remove(0).key;
        let oldest = compact_revision(channel, key.clone(), 1).await?;
        let request = pb::RangeRequest {
            key,
            count_only: true,
            ..Default::default()
        };
        let response = KvClient::new(channel.clone()).range(request).await?;
        let header = response.into_inner().header.unwrap_or_default();
        Ok(Self {
            cluster_id: header.cluster_id,
            lineage: lineage(channel).await?,
            oldest,
            newest: header.revision,
        })
    }
}

impl RevisionTimes {
    /// Reads a member's samples. etcd has none.
    pub async fn read(channel: &Authorized) -> Result<Self, Status> {
        let (mut client, mut samples) = (InsightClient::new(channel.clone()), Vec::<Sample>::new());
        loop {
            let after_unix_ms = samples.last().map_or(0, |it| it.at_unix_ms);
            let page = match client.served(ServedRequest { after_unix_ms }).await {
                Err(status) if status.code() == Code::Unimplemented => Vec::new(),
                response => response?.into_inner().samples,
            };
            if page.last().is_none_or(|it| it.at_unix_ms <= after_unix_ms) {
                break;
            }
            samples.extend(page);
        }
        let known = samples.iter().filter(|it| it.revision > 0);
        let known = known.map(|it| (it.at_unix_ms.cast_signed(), it.revision));
        let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as i64;
        Ok(Self(known.chain([(now, i64::MAX)]).collect()))
    }

    /// Returns the end of the sample in which a revision was written, in milliseconds since 1970.
    pub fn time_of(&self, revision: i64) -> Option<i64> {
        let at = self.0.partition_point(|it| it.1 < revision);
        Some(self.0.get(at).filter(|_| at > 0)?.0)
    }

    /// Returns the newest revision that is known to be no later than a time.
    pub fn revision_at(&self, unix_ms: i64) -> Option<i64> {
        let (_now, samples) = self.0.split_last()?;
        Some(samples.iter().take_while(|it| it.0 <= unix_ms).last()?.1)
    }
}

/// Returns `None` for etcd.
pub async fn lineage(channel: &Authorized) -> Result<Option<u64>, Status> {
    match InsightClient::new(channel.clone())
        .member(MemberRequest {})
        .await
    {
        Err(status) if status.code() == Code::Unimplemented => Ok(None),
        response => Ok(Some(response?.get_ref().lineage)),
    }
}

/// Returns true if a read or a replay has failed because its revision is compacted.
pub fn is_compacted(status: &Status) -> bool {
    Failure::of(status) == Failure::Compacted
}

/// Returns the compact revision if it is above `known`, and otherwise `known`. `key` is any readable key.
pub async fn compact_revision(channel: &Authorized, key: Bytes, known: i64) -> Result<i64, Status> {
    let revision = known.max(1);
    let request = pb::RangeRequest {
        key: key.clone(),
        count_only: true,
        serializable: true,
        revision,
        ..Default::default()
    };
    match KvClient::new(channel.clone()).range(request).await {
        Err(status) if is_compacted(&status) => {}
        Err(status) if status.code() != Code::OutOfRange => return Err(status),
        Ok(_) | Err(_) => return Ok(known),
    }
    // Only a watch is told the number. Without the read above, etcd might scan all its history for it.
    let create = pb::WatchCreateRequest {
        key,
        start_revision: revision,
        ..Default::default()
    };
    let request = pb::WatchRequest {
        request_union: Some(pb::watch_request::RequestUnion::CreateRequest(create)),
    };
    // The member keeps the stream until the requests end, which they do when this function returns.
    let (_open, mut more) = tokio::sync::mpsc::channel(1);
    let requests =
        stream::iter([request]).chain(stream::poll_fn(move |context| more.poll_recv(context)));
    let mut answers = WatchClient::new(channel.clone())
        .watch(requests)
        .await?
        .into_inner();
    while let Some(answer) = answers.message().await? {
        match answer.compact_revision {
            0 if answer.canceled => return Err(Status::unknown(answer.cancel_reason)),
            0 => {}
            compact_revision => return Ok(compact_revision),
        }
    }
    Err(Status::unavailable("the watch has ended"))
}
