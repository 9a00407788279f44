//! The calls with which a backup or a move reads a cluster.

use std::fs::File;
use std::io::Write;

use anyhow::{Context, Result, anyhow};
use futures::{StreamExt, TryStreamExt, stream};
use jiff::Timestamp;
use raftery_client::{
    Authorized, Download, LONG_CALL_TIMEOUT, MESSAGE_BYTES_MAX, Session, ensure_room,
};
use raftery_etcd_file::{EtcdFile, Lease};
use raftery_proto::etcdserverpb as pb;
use raftery_proto::etcdserverpb::auth_client::AuthClient;
use raftery_proto::etcdserverpb::kv_client::KvClient;
use raftery_proto::etcdserverpb::lease_client::LeaseClient;
use raftery_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use tonic::{Code, Status};

use crate::name::{AuthStamp, now_rounded_down, now_rounded_up};
use crate::workplace::{Unit, Workplace};

const LEASE_CALLS_AT_ONCE: usize = 32;
/// The least key. Its contents don't matter.
pub(super) const ANY_KEY: &[u8] = b"\0";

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

/// Each read goes to whichever member works.
pub(crate) trait Reads {
    async fn revision(&self) -> Result<Seen>;
    /// Returns the compact revision if it is above `known`, and otherwise `known`.
    async fn compact_revision(&self, known: i64) -> Result<i64>;
    /// Returns `None` for etcd 3.4, which lacks the call.
    async fn auth_stamp(&self) -> Result<Option<AuthStamp>>;
    async fn lease_ids(&self) -> Result<Vec<i64>>;
    /// Returns the leases with their whole times to live; 0 for those that have ended.
    async fn leases(&self, ids: impl IntoIterator<Item = i64>) -> Result<Vec<Lease>>;
    /// Asks for the newest revision, since etcd answers for that of a recent compaction from a cache.
    async fn hash(&self) -> Result<(u64, Hash)> {
        self.hash_at(0).await
    }
    /// Returns the cluster's ID and the hash of a revision. 0 is the newest one.
    async fn hash_at(&self, revision: i64) -> Result<(u64, Hash)>;
    /// Takes a snapshot with all acknowledged writes. Without `needs_keys`, Raftery sends only leases and users.
    async fn snapshot(&self, place: &Workplace, needs_keys: bool) -> Result<Snapshot>;
}

impl Reads for Session {
    async fn revision(&self) -> Result<Seen> {
        self.read("read the revision", async |channel| {
            read_revision(&channel).await
        })
        .await
    }

    async fn compact_revision(&self, known: i64) -> Result<i64> {
        self.read("read the compact revision", async |channel| {
            raftery_client::compact_revision(&channel, ANY_KEY.into(), known).await
        })
        .await
    }

    async fn auth_stamp(&self) -> Result<Option<AuthStamp>> {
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

    async fn lease_ids(&self) -> Result<Vec<i64>> {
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

    async fn leases(&self, ids: impl IntoIterator<Item = i64>) -> Result<Vec<Lease>> {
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

    async fn hash_at(&self, revision: i64) -> Result<(u64, Hash)> {
        let read = async |channel: Authorized| {
            read_revision(&channel).await?;
            MaintenanceClient::new(channel)
                .hash_kv(pb::HashKvRequest { revision })
                .await
        };
        let answer = self.read_within(LONG_CALL_TIMEOUT, "read the hash", read);
        let answer = answer.await?.into_inner();
        let header = answer.header.unwrap_or_default();
        // etcd names the hash's revision from 3.6 on.
        let revision = [answer.hash_revision, revision]
            .into_iter()
            .find(|it| *it > 0)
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

    async fn snapshot(&self, place: &Workplace, needs_keys: bool) -> Result<Snapshot> {
        let begin = async |channel: Authorized| {
            let seen = read_revision(&channel).await?;
            Ok((seen.cluster_id, Download::begin(channel, needs_keys).await?))
        };
        place.wait("Waiting for a snapshot");
        let begun = self.read_within(LONG_CALL_TIMEOUT, "take a snapshot", begin);
        let (cluster_id, mut download) = begun.await?;
        let (time, mut bytes, member) = (now_rounded_up(), place.file()?, self.member_name());
        let give_up = |cause| {
            self.leave_member();
            anyhow!("cannot take a snapshot: {member}: {cause}")
        };
        while let Some(piece) = download.next_piece().await.map_err(give_up)? {
            if download.done_bytes == piece.len() as u64 {
                ensure_room(&bytes, download.total_bytes).with_context(|| place.cannot_write())?;
            }
            bytes
                .write_all(&piece)
                .with_context(|| place.cannot_write())?;
            let (done, total) = (download.done_bytes, download.total_bytes);
            place.report("Receiving a snapshot", Unit::Bytes, done, total);
        }
        let open = move |place: &Workplace| {
            let file = EtcdFile::from_file(bytes.try_clone()?, &place.dir)?;
            Ok(Snapshot {
                file,
                bytes,
                cluster_id,
                time,
            })
        };
        place
            .blocking(open)
            .await
            .inspect_err(|_| self.leave_member())
            .context("cannot use the cluster's snapshot")
    }
}
