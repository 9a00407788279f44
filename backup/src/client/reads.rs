//! The calls with which a backup or a move reads a cluster.

use std::fs::File;
use std::io::Write;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use jiff::Timestamp;
use raftery_etcd_file::{EtcdFile, Lease};
use raftery_proto::SNAPSHOT_WITHOUT_KEYS;
use raftery_proto::etcdserverpb as pb;
use raftery_proto::etcdserverpb::auth_client::AuthClient;
use raftery_proto::etcdserverpb::kv_client::KvClient;
use raftery_proto::etcdserverpb::lease_client::LeaseClient;
use raftery_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use raftery_proto::etcdserverpb::watch_client::WatchClient;
use tokio::time::timeout;
use tonic::metadata::MetadataValue;
use tonic::{Code, Request, Status};

use super::connection::{Authorized, describe};
use super::session::{CALL_TIMEOUT, LONG_CALL_TIMEOUT, MESSAGE_BYTES_MAX, Session};
use crate::name::{AuthStamp, now_rounded_down, now_rounded_up};
use crate::workplace::{Unit, Workplace};

/// An election ends within this time.
const PATIENCE: Duration = Duration::from_secs(3);
const SNAPSHOT_SILENCE_MAX: Duration = Duration::from_secs(60);
const LEASE_CALLS_AT_ONCE: usize = 32;
/// The least key. Its contents don't matter.
const ANY_KEY: &[u8] = b"\0";

/// The result of a linearizable read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Seen {
    pub(crate) cluster_id: u64,
    pub(crate) revision: i64,
    /// All writes that were acknowledged before this time have at most that revision.
    pub(crate) time: Timestamp,
}

/// A cluster's answer to HashKV.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Hash {
    pub(crate) revision: i64,
    pub(crate) compact_revision: i64,
    pub(crate) hash: u32,
}

/// A snapshot in a temporary file, whose checksum is right.
pub(crate) struct Snapshot {
    pub(crate) file: EtcdFile,
    /// The same file.
    pub(crate) bytes: File,
    pub(crate) cluster_id: u64,
    /// It contains no later write.
    pub(crate) time: Timestamp,
}

/// Afterwards the member has applied all acknowledged writes.
pub(crate) async fn read_revision(channel: &Authorized) -> Result<Seen, Status> {
    let time = now_rounded_down();
    let request = pb::RangeRequest {
        key: ANY_KEY.into(),
        count_only: true,
        ..Default::default()
    };
    let header = KvClient::new(channel.clone())
        .range(request)
        .await?
        .into_inner()
        .header
        .unwrap_or_default();
    Ok(Seen {
        cluster_id: header.cluster_id,
        revision: header.revision,
        time,
    })
}

/// Returns the compact revision if it is above `known`, and otherwise `known`.
pub(super) async fn read_compact_revision(channel: &Authorized, known: i64) -> Result<i64, Status> {
    let revision = known.max(1);
    let request = pb::RangeRequest {
        key: ANY_KEY.into(),
        count_only: true,
        serializable: true,
        revision,
        ..Default::default()
    };
    match KvClient::new(channel.clone()).range(request).await {
        Err(status) if status.message().ends_with("has been compacted") => {}
        Err(status) if status.code() != Code::OutOfRange => return Err(status),
        Ok(_) | Err(_) => return Ok(known),
    }
    // Only a watch is told the number. Without the read above, etcd might scan all its history for it.
    let create = pb::WatchCreateRequest {
        key: ANY_KEY.into(),
        start_revision: revision,
        ..Default::default()
    };
    let request = pb::WatchRequest {
        request_union: Some(pb::watch_request::RequestUnion::CreateRequest(create)),
    };
    let requests = stream::iter([request]).chain(stream::pending());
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

impl Session {
    pub(crate) async fn revision(&self) -> Result<Seen> {
        self.read("read the revision", async |channel| {
            read_revision(&channel).await
        })
        .await
    }

    /// Returns the compact revision if it is above `known`, and otherwise `known`.
    pub(crate) async fn compact_revision(&self, known: i64) -> Result<i64> {
        self.read("read the compact revision", async |channel| {
            read_compact_revision(&channel, known).await
        })
        .await
    }

    /// Returns `None` for etcd 3.4, which lacks the call.
    pub(crate) async fn auth_stamp(&self) -> Result<Option<AuthStamp>> {
        let read = async |channel| match AuthClient::new(channel)
            .auth_status(pb::AuthStatusRequest {})
            .await
        {
            Ok(answer) => Ok(Some(AuthStamp {
                revision: answer.get_ref().auth_revision,
                is_enabled: answer.get_ref().enabled,
            })),
            Err(status) if status.code() == Code::Unimplemented => Ok(None),
            Err(status) => Err(status),
        };
        self.read("read the state of authentication", read).await
    }

    /// Returns the IDs of all leases.
    pub(crate) async fn lease_ids(&self) -> Result<Vec<i64>> {
        let read = async |channel: Authorized| {
            read_revision(&channel).await?;
            let mut client = LeaseClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
            let answer = client
                .lease_leases(pb::LeaseLeasesRequest {})
                .await?
                .into_inner();
            Ok(answer.leases.iter().map(|lease| lease.id).collect())
        };
        self.read("list the leases", read).await
    }

    /// Returns the leases with their whole times to live; 0 for those that have ended.
    pub(crate) async fn leases(&self, ids: impl IntoIterator<Item = i64>) -> Result<Vec<Lease>> {
        let lease = async |id| {
            let request = pb::LeaseTimeToLiveRequest { id, keys: false };
            let read = async |channel| LeaseClient::new(channel).lease_time_to_live(request).await;
            Ok(Lease {
                id,
                ttl_seconds: self
                    .read("read a lease", read)
                    .await?
                    .get_ref()
                    .granted_ttl
                    .max(0),
            })
        };
        stream::iter(ids)
            .map(lease)
            .buffer_unordered(LEASE_CALLS_AT_ONCE)
            .try_collect()
            .await
    }

    /// Asks for the newest revision, since etcd answers for that of a recent compaction from a cache.
    pub(crate) async fn hash(&self) -> Result<(u64, Hash)> {
        let read = async |channel: Authorized| {
            read_revision(&channel).await?;
            MaintenanceClient::new(channel)
                .hash_kv(pb::HashKvRequest { revision: 0 })
                .await
        };
        let answer = self.call(LONG_CALL_TIMEOUT, PATIENCE, read).await;
        let answer = answer
            .map_err(|status| failure("read the hash", &status))?
            .into_inner();
        let header = answer.header.unwrap_or_default();
        // etcd names the hash's revision from 3.6 on.
        let revision = Some(answer.hash_revision)
            .filter(|it| *it > 0)
            .unwrap_or(header.revision);
        Ok((
            header.cluster_id,
            Hash {
                revision,
                compact_revision: answer.compact_revision,
                hash: answer.hash,
            },
        ))
    }

    /// Takes a snapshot with all acknowledged writes. Without `needs_keys`, Raftery sends only leases and users.
    pub(crate) async fn snapshot(&self, place: &Workplace, needs_keys: bool) -> Result<Snapshot> {
        let begin = async |channel: Authorized| {
            let seen = read_revision(&channel).await?;
            let mut request = Request::new(pb::SnapshotRequest {});
            if !needs_keys {
                request
                    .metadata_mut()
                    .insert(SNAPSHOT_WITHOUT_KEYS, MetadataValue::from_static("true"));
            }
            let mut client =
                MaintenanceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
            let mut messages = client.snapshot(request).await?.into_inner();
            // A denial may arrive in place of the first message.
            Ok((seen.cluster_id, messages.message().await?, messages))
        };
        place.wait("Waiting for a snapshot");
        let failed = |status: Status| failure("take a snapshot", &status);
        let (cluster_id, mut next, mut messages) = self
            .call(LONG_CALL_TIMEOUT, PATIENCE, begin)
            .await
            .map_err(failed)?;
        let (time, mut bytes, mut done) = (now_rounded_up(), place.file()?, 0);
        while let Some(message) = next {
            bytes
                .write_all(&message.blob)
                .with_context(|| place.cannot_write())?;
            done += message.blob.len() as u64;
            place.report(
                "Receiving a snapshot",
                Unit::Bytes,
                done,
                done.saturating_add(message.remaining_bytes),
            );
            let received = timeout(SNAPSHOT_SILENCE_MAX, messages.message()).await;
            let received = received
                .unwrap_or_else(|_| Err(Status::unavailable("the member has stopped sending")));
            next = received
                .inspect_err(|_| self.leave_member())
                .map_err(failed)?;
        }
        let check = move |place: &Workplace| {
            let file = EtcdFile::from_file(bytes.try_clone()?, place.dir())?;
            ensure!(file.has_checksum(), "it is cut off");
            file.verify_checksum(|_| {})?;
            Ok(Snapshot {
                file,
                bytes,
                cluster_id,
                time,
            })
        };
        place
            .blocking(check)
            .await
            .inspect_err(|_| self.leave_member())
            .context("cannot use the cluster's snapshot")
    }

    /// Makes a small call. An error begins with "cannot", which `what` continues.
    pub(crate) async fn read<T>(
        &self,
        what: &str,
        call: impl AsyncFn(Authorized) -> Result<T, Status>,
    ) -> Result<T> {
        self.call(CALL_TIMEOUT, PATIENCE, call)
            .await
            .map_err(|status| failure(what, &status))
    }
}

fn failure(what: &str, status: &Status) -> anyhow::Error {
    match status.code() {
        Code::Unimplemented => anyhow!(
            "cannot {what}: this needs etcd 3.4 or Raftery 0.5.0, or later ones, at a client port"
        ),
        _ => anyhow!("cannot {what}: {}", describe(status)),
    }
}
