//! Chooses the member for a snapshot, and downloads it.

use std::cmp::Reverse;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use bytes::Bytes;
use futures::stream::{self, LocalBoxStream};
use futures::{Stream, StreamExt, TryStreamExt};
use raftery_proto::etcdserverpb::kv_client::KvClient;
use raftery_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use raftery_proto::etcdserverpb::{RangeRequest, SnapshotRequest, SnapshotResponse};
use raftery_proto::{SNAPSHOT_MAY_LAG, SNAPSHOT_WITHOUT_KEYS};
use sha2::{Digest, Sha256};
use tokio::time::timeout;
use tonic::metadata::MetadataValue;
use tonic::{Request, Status};

use crate::connection::{Authorized, Connection, MESSAGE_BYTES_MAX, describe};
use crate::members::Members;

const SILENCE_TIMEOUT: Duration = Duration::from_secs(60);

/// A snapshot that a member has begun to send.
pub struct Download {
    messages: LocalBoxStream<'static, Result<SnapshotResponse, Status>>,
    silence_timeout: Duration,
    /// Covers all pieces but `last`.
    hash: Sha256,
    last: Bytes,
    /// The size of the pieces so far.
    pub done_bytes: u64,
    /// The size that the member has announced.
    pub total_bytes: u64,
    /// etcd does not send it.
    pub revision: Option<i64>,
}

impl Download {
    /// Waits for the first piece, without a time limit. Without `needs_keys`, Raftery sends only leases and users.
    pub async fn begin(channel: Authorized, needs_keys: bool) -> Result<Self, Status> {
        Self::request(channel, (!needs_keys).then_some(SNAPSHOT_WITHOUT_KEYS)).await
    }

    /// Like [`Download::begin`], and fails unless the snapshot has all writes that were acknowledged before. The
    /// linearizable read also makes etcd catch up.
    pub async fn begin_current(channel: Authorized) -> Result<Self, Status> {
        let read = RangeRequest {
            key: Bytes::from_static(b"\0"),
            count_only: true,
            ..RangeRequest::default()
        };
        KvClient::new(channel.clone()).range(read).await?;
        Self::request(channel, None).await
    }

    /// Like [`Download::begin`], and also takes the data of a member that cannot catch up.
    pub async fn begin_at_any_age(channel: Authorized) -> Result<Self, Status> {
        Self::request(channel, Some(SNAPSHOT_MAY_LAG)).await
    }

    async fn request(channel: Authorized, option: Option<&'static str>) -> Result<Self, Status> {
        let mut request = Request::new(SnapshotRequest {});
        if let Some(name) = option {
            request
                .metadata_mut()
                .insert(name, MetadataValue::from_static("true"));
        }
        let mut client =
            MaintenanceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
        let mut messages = client.snapshot(request).await?.into_inner();
        // A denial may arrive in place of the first message.
        let first = messages.message().await?;
        Ok(Self::new(stream::iter(first.map(Ok)).chain(messages)))
    }

    /// Returns the next piece of the file, or `None` once it is whole and its checksum is right. After an error,
    /// another member may do better.
    pub async fn next_piece(&mut self) -> Result<Option<Bytes>, String> {
        let limit = self.silence_timeout;
        let next = timeout(limit, self.messages.try_next()).await;
        let next = next.map_err(|_| format!("it has sent nothing for {limit:?}"))?;
        let Some(message) = next.map_err(|status| describe(&status))? else {
            let is_whole = self.hash.clone().finalize()[..] == self.last[..];
            let cause =
                "the snapshot arrived cut off or damaged: its SHA-256 doesn't match. Try again";
            return is_whole.then_some(None).ok_or_else(|| cause.to_owned());
        };
        self.hash.update(&self.last);
        self.last = message.blob;
        self.done_bytes += self.last.len() as u64;
        self.total_bytes = self.done_bytes.saturating_add(message.remaining_bytes);
        self.revision = self.revision.or(message.header.map(|it| it.revision));
        Ok(Some(self.last.clone()))
    }

    fn new(messages: impl Stream<Item = Result<SnapshotResponse, Status>> + 'static) -> Self {
        Self {
            messages: messages.boxed_local(),
            silence_timeout: SILENCE_TIMEOUT,
            hash: Sha256::new(),
            last: Bytes::new(),
            done_bytes: 0,
            total_bytes: 0,
            revision: None,
        }
    }
}

/// Returns the first member with a leader, or else the one with the highest revision. A quarantined member comes
/// last. Removes the chosen member from `untried`, and also the members that fail.
pub async fn snapshot_member(
    members: &impl Members,
    untried: &mut Vec<usize>,
    on_skip: impl Fn(&str),
) -> Result<(usize, Connection)> {
    let mut answered = Vec::new();
    for member in untried.clone() {
        match members.connect(member).await {
            Ok(connection) if connection.leaderless_revision.is_none() => {
                answered = vec![(member, connection)];
                break;
            }
            Ok(connection) => answered.push((member, connection)),
            Err(error) if untried.len() == 1 => return Err(anyhow!(error)),
            Err(error) => {
                on_skip(&error);
                untried.retain(|other| *other != member);
            }
        }
    }
    let best = answered
        .into_iter()
        .min_by_key(|(_, at)| (at.is_quarantined, Reverse(at.leaderless_revision)));
    let best = best.context("no member is left to try")?;
    untried.retain(|other| *other != best.0);
    Ok(best)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_stream_that_hangs_is_given_up() {
        let messages = stream::iter([Ok(SnapshotResponse::default())]).chain(stream::pending());
        let mut download = Download::new(messages);
        download.silence_timeout = Duration::from_millis(10);
        assert_eq!(download.next_piece().await, Ok(Some(Bytes::new())));
        let cause = download.next_piece().await.unwrap_err();
        assert_eq!(cause, "it has sent nothing for 10ms");
    }
}
